package ottla.suite;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.ApiError;
import org.apache.kafka.common.requests.IncrementalAlterConfigsRequest;
import org.apache.kafka.common.requests.IncrementalAlterConfigsResponse;
import org.apache.kafka.controller.ControllerRequestContext;
import org.apache.kafka.controller.ResultOrError;

/** Kafka's Controller, from the responses of a live broker. */
public record ControllerView(Cluster cluster) {
    /** Tests ask this to choose a controller, and each one forwards to the same broker. */
    boolean isActive() {
        return true;
    }

    CompletableFuture<Void> waitForReadyBrokers(int count) {
        Broker.await(() -> metadata().liveBrokerIds().size() >= count);
        return completedFuture(null);
    }

    CompletableFuture<Map<String, Uuid>> findAllTopicIds(ControllerRequestContext context) {
        return completedFuture(metadata().topicIds());
    }

    CompletableFuture<Map<String, ResultOrError<Uuid>>> findTopicIds(
            ControllerRequestContext context, Collection<String> names) {
        Map<String, Uuid> ids = metadata().topicIds();
        Map<String, ResultOrError<Uuid>> found = new HashMap<>();
        for (String name : names) {
            found.put(name, ids.containsKey(name)
                    ? ResultOrError.of(ids.get(name))
                    : new ResultOrError<>(new ApiError(Errors.UNKNOWN_TOPIC_OR_PARTITION)));
        }
        return completedFuture(found);
    }

    CompletableFuture<Map<ConfigResource, ApiError>> incrementalAlterConfigs(
            ControllerRequestContext context,
            Map<ConfigResource, Map<String, Map.Entry<AlterConfigOp.OpType, String>>> changes,
            boolean validateOnly,
            boolean isForwarded) {
        Map<ConfigResource, Collection<AlterConfigOp>> operations = new HashMap<>();
        changes.forEach((resource, byName) -> byName.forEach((name, change) -> operations
                .computeIfAbsent(resource, key -> new ArrayList<>())
                .add(new AlterConfigOp(new ConfigEntry(name, change.getValue()), change.getKey()))));
        IncrementalAlterConfigsResponse response = cluster.liveBroker().send(
                new IncrementalAlterConfigsRequest.Builder(operations.keySet(), operations, validateOnly));
        return completedFuture(IncrementalAlterConfigsResponse.fromResponseData(response.data()));
    }

    /** The broker that knows the latest change. */
    private MetadataView metadata() {
        Broker broker = cluster.liveBroker();
        long offset = cluster.highestMetadataOffset();
        Broker.await(() -> broker.metadataOffset() >= offset);
        return new MetadataView(broker);
    }
}
