package ottla.suite;

import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListMap;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.FeatureUpdate.UpgradeType;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.message.UpdateFeaturesRequestData;
import org.apache.kafka.common.message.UpdateFeaturesRequestData.FeatureUpdateKey;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.UpdateFeaturesRequest;
import org.apache.kafka.common.requests.UpdateFeaturesResponse;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;

/** The brokers of one test's cluster, and what Kafka would write when it formats the cluster. */
public final class Cluster {
    private static final String TRANSACTION_VERSION = "transaction.version";
    private static final short TRANSACTION_VERSION_DEFAULT = 2;
    private static final Map<String, Cluster> BY_ID = new ConcurrentHashMap<>();

    private final String id;
    private final Map<Integer, Broker> brokers = new ConcurrentSkipListMap<>();
    private short transactionVersion = TRANSACTION_VERSION_DEFAULT;
    private boolean isFormatted;

    private Cluster(String id) {
        this.id = id;
    }

    public static Cluster withId(String id) {
        return BY_ID.computeIfAbsent(id, Cluster::new);
    }

    static void forgetAll() {
        BY_ID.clear();
    }

    /** The properties that the test has set, as text. */
    public static Map<String, String> properties(KafkaConfig config) {
        Map<String, String> texts = new TreeMap<>();
        config.originals().forEach((name, value) -> texts.put(name, text(value)));
        return texts;
    }

    private static String text(Object value) {
        if (value instanceof Password password) {
            return password.value();
        }
        if (value instanceof Class<?> type) {
            return type.getName();
        }
        if (value instanceof List<?> items) {
            return String.join(",", items.stream().map(Cluster::text).toList());
        }
        return value == null ? "" : value.toString();
    }

    public String id() {
        return id;
    }

    /** Of the features, Ottla can lower only transaction.version. The others keep their levels. */
    public void requestFeatures(BootstrapMetadata bootstrap) {
        transactionVersion = bootstrap.featureLevel(TRANSACTION_VERSION);
    }

    public Broker addBroker(KafkaConfig config) {
        Broker broker = new Broker(this, config);
        brokers.put(broker.id(), broker);
        return broker;
    }

    Broker broker(int brokerId) {
        return brokers.get(brokerId);
    }

    List<Broker> liveBrokers() {
        return brokers.values().stream().filter(Broker::isRunning).toList();
    }

    boolean areAllRunning() {
        return brokers.values().stream().allMatch(Broker::isRunning);
    }

    public Broker liveBroker() {
        return liveBrokers().stream()
                .findFirst()
                .orElseThrow(() -> View.needsInternals("a controller without a broker"));
    }

    /** A broker applies a change before it responds, so this covers every completed request. */
    public long highestMetadataOffset() {
        return liveBrokers().stream()
                .mapToLong(Broker::metadataOffset)
                .filter(offset -> offset != Broker.STOPPED)
                .max()
                .orElse(-1);
    }

    /** Sets the features and creates the users, through the first broker that runs. */
    synchronized void format(Broker first) {
        if (isFormatted) {
            return;
        }
        isFormatted = true;
        if (transactionVersion != TRANSACTION_VERSION_DEFAULT) {
            var update = new UpdateFeaturesRequestData();
            update.featureUpdates().add(new FeatureUpdateKey()
                    .setFeature(TRANSACTION_VERSION)
                    .setMaxVersionLevel(transactionVersion)
                    .setUpgradeType(UpgradeType.SAFE_DOWNGRADE.code()));
            UpdateFeaturesResponse response = first.send(new UpdateFeaturesRequest.Builder(update));
            Errors.forCode(response.data().errorCode()).maybeThrow();
        }
        JaasUsers.create(first);
        MetricsView.publishExpiredConnections(this);
    }
}
