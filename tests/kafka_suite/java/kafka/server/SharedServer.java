package kafka.server;

import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.LongSupplier;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.properties.MetaPropertiesEnsemble;
import org.apache.kafka.server.ServerSocketFactory;
import ottla.suite.Cluster;
import ottla.suite.View;

/** Replaces Kafka's class of the same name. It carries a node's settings to its servers. */
public class SharedServer {
    final KafkaConfig config;
    final Cluster cluster;
    LongSupplier metadataOffset;
    private final MetaPropertiesEnsemble folders;

    public SharedServer(
            KafkaConfig config,
            MetaPropertiesEnsemble folders,
            Time time,
            Metrics metrics,
            CompletableFuture<?> voters,
            Collection<?> bootstrapServers,
            FaultHandlerFactory faultHandlers,
            ServerSocketFactory sockets) {
        // Tests read this setting to choose their versions. Ottla serves only stable ones.
        Map<String, Object> properties = new HashMap<>(config.originals());
        properties.put("unstable.api.versions.enable", "false");
        this.config = new KafkaConfig(properties, false);
        this.folders = folders;
        this.cluster = Cluster.withId(folders.clusterId().orElseThrow());
    }

    public MetaPropertiesEnsemble metaPropsEnsemble() {
        return folders;
    }

    public MetadataLoader loader() {
        return View.of(MetadataLoader.class, new Object() {
            long lastAppliedOffset() {
                return metadataOffset.getAsLong();
            }
        });
    }

    public void stopForBroker() {}

    public void stopForController() {}
}
