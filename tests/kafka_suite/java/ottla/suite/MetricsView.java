package ottla.suite;

import java.util.HashMap;
import java.util.Map;
import java.util.function.DoubleSupplier;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.Measurable;
import org.apache.kafka.common.metrics.MetricConfig;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.metrics.KafkaMetricsGroup;

/**
 * Kafka's metrics of throttles and of authentications, from the counters of one broker.
 *
 * <p>Ottla counts the throttle time for each kind of quota, and Kafka for each client. The tests
 * use one client for each kind, so both are the same.
 */
public record MetricsView(Broker broker) {
    private static final String THROTTLE_TIME = "throttle-time";
    private static final Map<String, String> QUOTA_OF_GROUP =
            Map.of("Produce", "producer_byte_rate", "Fetch", "consumer_byte_rate", "Request", "request_percentage");
    private static final Map<String, String> REQUEST_OF_GROUP = Map.of("Produce", "Produce", "Fetch", "FetchConsumer");

    /** Tests read this metric from JMX, where Kafka has one for all brokers of the JVM. */
    static void publishExpiredConnections(Cluster cluster) {
        var group = new KafkaMetricsGroup("kafka.network", "SocketServer");
        group.removeMetric("ExpiredConnectionsKilledCount");
        group.newGauge("ExpiredConnectionsKilledCount", () -> cluster.liveBrokers().stream()
                .mapToDouble(broker -> new MetricsView(broker).authentications("expired"))
                .sum());
    }

    MetricName metricName(String name, String group, String description, Map<String, String> tags) {
        if (!name.equals(THROTTLE_TIME)) {
            throw View.needsInternals("the metric " + name);
        }
        return new MetricName(name, group, "", Map.of());
    }

    MetricName metricName(String name, String group, Map<String, String> tags) {
        return metricName(name, group, "", tags);
    }

    Map<MetricName, KafkaMetric> metrics() {
        Map<MetricName, KafkaMetric> metrics = new HashMap<>();
        QUOTA_OF_GROUP.keySet().forEach(group -> add(metrics, THROTTLE_TIME, group, () -> throttleMs(group)));
        add(metrics, "successful-authentication-total", "", () -> authentications("succeeded"));
        add(metrics, "failed-authentication-total", "", () -> authentications("failed"));
        add(metrics, "failed-reauthentication-total", "", () -> authentications("failed"));
        add(metrics, "expired-connections-killed-count", "", () -> authentications("expired"));
        return metrics;
    }

    private static void add(Map<MetricName, KafkaMetric> metrics, String name, String group, DoubleSupplier value) {
        var key = new MetricName(name, group, "", Map.of());
        Measurable measurable = (config, nowMs) -> value.getAsDouble();
        metrics.put(key, new KafkaMetric(new Object(), key, measurable, new MetricConfig(), Time.SYSTEM));
    }

    private double authentications(String outcome) {
        return broker.ask("authentications").get(outcome).asDouble();
    }

    /** NaN without a throttle, as in Kafka. Tests read the same value from JMX afterwards. */
    private double throttleMs(String group) {
        long throttledMs = broker.ask("throttled_ms", "kind", QUOTA_OF_GROUP.get(group)).asLong();
        if (REQUEST_OF_GROUP.containsKey(group)) {
            var histogram = new KafkaMetricsGroup("kafka.network", "RequestMetrics")
                    .newHistogram("ThrottleTimeMs", true, Map.of("request", REQUEST_OF_GROUP.get(group)));
            histogram.clear();
            histogram.update(throttledMs);
        }
        return throttledMs == 0 ? Double.NaN : throttledMs;
    }
}
