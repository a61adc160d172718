package ottla.suite;

import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.util.Map;
import java.util.TreeMap;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import org.apache.kafka.common.message.AlterUserScramCredentialsRequestData;
import org.apache.kafka.common.message.AlterUserScramCredentialsRequestData.ScramCredentialUpsertion;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AlterUserScramCredentialsRequest;
import org.apache.kafka.common.requests.AlterUserScramCredentialsResponse;
import org.apache.kafka.common.security.JaasUtils;
import org.apache.kafka.common.security.scram.internals.ScramFormatter;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;

/** Creates the users of a broker's JAAS file. Ottla keeps all users in its metadata. */
final class JaasUsers {
    private static final String USER_PREFIX = "user_";

    private JaasUsers() {}

    static void create(Broker broker) {
        var request = new AlterUserScramCredentialsRequestData();
        passwords().forEach((user, password) -> {
            for (ScramMechanism mechanism : ScramMechanism.values()) {
                request.upsertions().add(credential(user, password, mechanism));
            }
        });
        if (!request.upsertions().isEmpty()) {
            AlterUserScramCredentialsResponse response = broker.send(new AlterUserScramCredentialsRequest.Builder(request));
            response.data().results().forEach(result -> Errors.forCode(result.errorCode()).maybeThrow());
        }
    }

    private static Map<String, String> passwords() {
        Map<String, String> passwords = new TreeMap<>();
        if (System.getProperty(JaasUtils.JAVA_LOGIN_CONFIG_PARAM) == null) {
            return passwords;
        }
        AppConfigurationEntry[] modules = Configuration.getConfiguration().getAppConfigurationEntry("KafkaServer");
        for (AppConfigurationEntry module : modules == null ? new AppConfigurationEntry[0] : modules) {
            Map<String, ?> options = module.getOptions();
            if (options.containsKey("username")) {
                passwords.put((String) options.get("username"), (String) options.get("password"));
            }
            options.forEach((name, value) -> {
                if (name.startsWith(USER_PREFIX)) {
                    passwords.put(name.substring(USER_PREFIX.length()), (String) value);
                }
            });
        }
        return passwords;
    }

    private static ScramCredentialUpsertion credential(String user, String password, ScramMechanism mechanism) {
        byte[] salt = ("salt of " + user).getBytes(StandardCharsets.UTF_8);
        int iterations = mechanism.minIterations();
        try {
            return new ScramCredentialUpsertion()
                    .setName(user)
                    .setMechanism(mechanism.type())
                    .setIterations(iterations)
                    .setSalt(salt)
                    .setSaltedPassword(new ScramFormatter(mechanism).saltedPassword(password, salt, iterations));
        } catch (GeneralSecurityException error) {
            throw new IllegalStateException(error);
        }
    }
}
