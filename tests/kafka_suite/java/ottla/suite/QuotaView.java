package ottla.suite;

import com.fasterxml.jackson.databind.JsonNode;
import java.net.InetAddress;
import java.util.Optional;
import kafka.server.ClientRequestQuotaManager;
import kafka.server.QuotaFactory.QuotaManagers;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.server.quota.ClientQuotaManager;
import org.apache.kafka.server.quota.ControllerMutationQuotaManager;

/** Kafka's quota managers and ConnectionQuotas, from the quotas that one broker knows. */
public record QuotaView(Broker broker) {
    public QuotaManagers managers() {
        return new QuotaManagers(
                View.of(ClientQuotaManager.class, new Manager(broker, "consumer_byte_rate")),
                View.of(ClientQuotaManager.class, new Manager(broker, "producer_byte_rate")),
                View.of(ClientRequestQuotaManager.class, new Manager(broker, "request_percentage")),
                View.of(ControllerMutationQuotaManager.class, new Manager(broker, "controller_mutation_rate")),
                null,
                null,
                null,
                Optional.empty());
    }

    int connectionRateForIp(InetAddress address) {
        return broker.ask("connection_rate", "host", address.getHostAddress()).asInt(Integer.MAX_VALUE);
    }

    private record Manager(Broker broker, String kind) {
        Quota quota(KafkaPrincipal principal, String clientId) {
            return quota(principal.getName(), clientId);
        }

        Quota quota(String user, String clientId) {
            JsonNode limit = broker.ask("quota", "kind", kind, "user", user, "client_id", clientId);
            return Quota.upperBound(limit.asDouble(Long.MAX_VALUE));
        }
    }
}
