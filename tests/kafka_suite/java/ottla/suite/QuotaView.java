package ottla.suite;

import com.fasterxml.jackson.databind.JsonNode;
import java.net.InetAddress;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import kafka.server.ClientRequestQuotaManager;
import kafka.server.QuotaFactory.QuotaManagers;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.Measurable;
import org.apache.kafka.common.metrics.MetricConfig;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.metrics.KafkaMetricsGroup;
import org.apache.kafka.server.quota.ClientQuotaManager;
import org.apache.kafka.server.quota.ControllerMutationQuotaManager;

/**
 * Kafka's quota managers, and its metrics of throttled clients.
 *
 * <p>Ottla counts the throttle time for each kind of quota, and Kafka for each client. The tests
 * use one client for each kind, so both are the same.
 */
public record QuotaView(Broker broker) {
    private static final Map<String, String> QUOTA_OF_METRIC_GROUP =
            Map.of("Produce", "producer_byte_rate", "Fetch", "consumer_byte_rate", "Request", "request_percentage");
    private static final Map<String, String> REQUEST_OF_METRIC_GROUP =
            Map.of("Produce", "Produce", "Fetch", "FetchConsumer");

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

    MetricName metricName(String name, String group, Map<String, String> tags) {
        if (!name.equals("throttle-time")) {
            throw View.needsInternals("the metric " + name);
        }
        return new MetricName(name, group, "", Map.of());
    }

    Map<MetricName, KafkaMetric> metrics() {
        Map<MetricName, KafkaMetric> metrics = new HashMap<>();
        for (String group : QUOTA_OF_METRIC_GROUP.keySet()) {
            MetricName name = metricName("throttle-time", group, Map.of());
            Measurable throttleMs = (config, nowMs) -> throttleMs(group);
            metrics.put(name, new KafkaMetric(new Object(), name, throttleMs, new MetricConfig(), Time.SYSTEM));
        }
        return metrics;
    }

    /** NaN without a throttle, as in Kafka. Tests read the same value from JMX afterwards. */
    private double throttleMs(String group) {
        long throttledMs = broker.ask("throttled_ms", "kind", QUOTA_OF_METRIC_GROUP.get(group)).asLong();
        if (REQUEST_OF_METRIC_GROUP.containsKey(group)) {
            var histogram = new KafkaMetricsGroup("kafka.network", "RequestMetrics")
                    .newHistogram("ThrottleTimeMs", true, Map.of("request", REQUEST_OF_METRIC_GROUP.get(group)));
            histogram.clear();
            histogram.update(throttledMs);
        }
        return throttledMs == 0 ? Double.NaN : throttledMs;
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
