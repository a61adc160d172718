package ottla.suite;

import java.util.Collection;
import java.util.List;
import org.apache.kafka.common.message.DescribeUserScramCredentialsRequestData;
import org.apache.kafka.common.requests.DescribeDelegationTokenRequest;
import org.apache.kafka.common.requests.DescribeDelegationTokenResponse;
import org.apache.kafka.common.requests.DescribeUserScramCredentialsRequest;
import org.apache.kafka.common.requests.DescribeUserScramCredentialsResponse;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;
import org.apache.kafka.common.security.token.delegation.DelegationToken;
import org.apache.kafka.common.security.token.delegation.TokenInformation;
import org.apache.kafka.security.CredentialProvider;

/** Kafka's caches of users and of delegation tokens. Tests wait until these have an entry. */
public record CredentialView(Broker broker) {
    /** The users that the broker knows at this moment. No request returns their keys. */
    public CredentialProvider provider() {
        var provider = new CredentialProvider(ScramMechanism.mechanismNames(), null);
        for (var user : users().data().results()) {
            for (var info : user.credentialInfos()) {
                var mechanism = org.apache.kafka.clients.admin.ScramMechanism.fromType(info.mechanism());
                provider.updateCredential(mechanism, user.user(), new ScramCredential(null, null, null, info.iterations()));
            }
        }
        return provider;
    }

    private DescribeUserScramCredentialsResponse users() {
        long offset = broker.cluster.highestMetadataOffset();
        Broker.await(() -> broker.metadataOffset() >= offset);
        return broker.send(new DescribeUserScramCredentialsRequest.Builder(new DescribeUserScramCredentialsRequestData()));
    }

    Collection<TokenInformation> tokens() {
        DescribeDelegationTokenResponse response = broker.send(new DescribeDelegationTokenRequest.Builder(null));
        List<DelegationToken> tokens = response.tokens();
        return tokens.stream().map(DelegationToken::tokenInfo).toList();
    }
}
