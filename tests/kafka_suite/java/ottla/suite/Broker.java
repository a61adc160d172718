package ottla.suite;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.File;
import java.nio.ByteBuffer;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.metadata.BrokerState;

/** One broker process of Ottla. Python starts and stops it (nodes.py). */
public final class Broker {
    /** The metadata offset of a stopped broker. It is so high that nobody waits for the broker. */
    static final long STOPPED = Long.MAX_VALUE;

    private static final long WAIT_NS_MAX = 60_000_000_000L;
    private static final long RECONNECT_BACKOFF_MS_MAX = 1_200;
    private static final long POLL_NS = 10_000_000L;

    final Cluster cluster;
    final KafkaConfig config;
    private volatile BrokerState state = BrokerState.NOT_RUNNING;
    private volatile JsonNode ports = Host.JSON.createObjectNode();

    Broker(Cluster cluster, KafkaConfig config) {
        this.cluster = cluster;
        this.config = config;
    }

    public int id() {
        return config.nodeId();
    }

    public BrokerState state() {
        return state;
    }

    public boolean isRunning() {
        return state == BrokerState.RUNNING;
    }

    /** Returns when the broker is unfenced, and knows every change that another broker knows. */
    public synchronized void start() {
        if (isRunning()) {
            return;
        }
        boolean isRestart = state == BrokerState.SHUTTING_DOWN;
        Map<String, String> properties = Cluster.properties(config);
        properties.remove("log.dir");
        properties.put("log.dirs", String.join(",", logDirs().stream().map(File::getPath).toList()));
        PemFiles.replaceKeyStores(properties);
        ports = Host.call("start_broker", "cluster_id", cluster.id(), "properties", properties);
        ports.forEach(port -> OwnPorts.allow(port.asInt()));
        cluster.format(this);
        state = BrokerState.RUNNING;
        long offset = cluster.highestMetadataOffset();
        await(() -> cluster.liveBrokers().stream().allMatch(one -> one.metadataOffset() >= offset));
        if (isRestart && cluster.areAllRunning()) {
            // Kafka accepts connections long before its start returns, so tests expect that their
            // clients have connected again. Only the last broker pauses: ConsumerBounceTest must
            // restart three within its consumer's max.poll.interval.ms of 6 s.
            Utils.sleep(RECONNECT_BACKOFF_MS_MAX);
        }
    }

    public synchronized void stop() {
        state = BrokerState.SHUTTING_DOWN;
        Host.call("stop", "cluster_id", cluster.id(), "node_id", id());
    }

    static void await(BooleanSupplier condition) {
        long deadlineNs = System.nanoTime() + WAIT_NS_MAX;
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() > deadlineNs) {
                throw new IllegalStateException("the brokers do not reach the same metadata");
            }
            LockSupport.parkNanos(POLL_NS);
        }
    }

    List<File> logDirs() {
        return config.logDirs().stream().map(path -> new File(path).getAbsoluteFile()).toList();
    }

    public int port(ListenerName listener) {
        return ports.path(listener.value()).asInt(-1);
    }

    public int firstPort() {
        return ports.elements().next().asInt();
    }

    /** Kafka's stopped broker still has its metadata in memory. Here a live broker replaces it. */
    public Broker orLiveBroker() {
        return isRunning() ? this : cluster.liveBroker();
    }

    public long metadataOffset() {
        return isRunning() ? ask("status").path("metadata_offset").asLong(STOPPED) : STOPPED;
    }

    /** Runs a command of server.py in the broker. The result is null if the process has ended. */
    public JsonNode ask(String command, Object... arguments) {
        return Host.call(
                "ask",
                "cluster_id", cluster.id(),
                "node_id", id(),
                "command", command,
                "arguments", Host.named(arguments));
    }

    /** Sends a Kafka request as a super user, without a connection that the test could notice. */
    @SuppressWarnings("unchecked")
    <R extends AbstractResponse> R send(AbstractRequest.Builder<?> builder) {
        AbstractRequest request = builder.build(builder.latestAllowedVersion());
        var header = new RequestHeader(request.apiKey(), request.version(), "ottla-suite", 0);
        ByteBuffer buffer = request.serializeWithHeader(header);
        byte[] frame = new byte[buffer.remaining()];
        buffer.get(frame);
        String response = ask("request", "frame", frame).asText();
        return (R) AbstractResponse.parseResponse(ByteBuffer.wrap(Base64.getDecoder().decode(response)), header);
    }
}
