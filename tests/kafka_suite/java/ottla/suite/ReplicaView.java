package ottla.suite;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.File;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import kafka.cluster.Partition;
import kafka.log.LogManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.DescribeProducersRequestData;
import org.apache.kafka.common.message.DescribeProducersRequestData.TopicRequest;
import org.apache.kafka.common.requests.DescribeProducersRequest;
import org.apache.kafka.common.requests.DescribeProducersResponse;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.storage.internals.log.ProducerStateEntry;
import org.apache.kafka.storage.internals.log.ProducerStateManager;
import org.apache.kafka.storage.internals.log.ProducerStateManagerConfig;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.collection.Seq;
import scala.jdk.javaapi.CollectionConverters;

/** Kafka's ReplicaManager and LogManager, from the replicas of one broker. */
public record ReplicaView(Broker broker) {
    Option<Partition> onlinePartition(TopicPartition partition) {
        return exists(partition) ? Option.apply(View.of(Partition.class, new Replica(broker, partition))) : Option.empty();
    }

    Option<UnifiedLog> localLog(TopicPartition partition) {
        return exists(partition) ? Option.apply(new Replica(broker, partition).log()) : Option.empty();
    }

    Option<UnifiedLog> getLog(TopicPartition partition, boolean isFuture) {
        if (isFuture) {
            throw View.needsInternals("a future log");
        }
        return localLog(partition);
    }

    LogManager logManager() {
        return View.of(LogManager.class, this);
    }

    MetadataCache metadataCache() {
        return View.of(MetadataCache.class, new MetadataView(broker));
    }

    Seq<File> liveLogDirs() {
        return CollectionConverters.asScala(broker.logDirs());
    }

    ProducerStateManagerConfig producerStateManagerConfig() {
        int expirationMs = Integer.parseInt(new MetadataView(broker).brokerSetting("producer.id.expiration.ms"));
        return new ProducerStateManagerConfig(expirationMs, true);
    }

    private boolean exists(TopicPartition partition) {
        return !new Replica(broker, partition).state().isNull();
    }

    /** Kafka's Partition, UnifiedLog and ProducerStateManager. */
    private record Replica(Broker broker, TopicPartition partition) {
        JsonNode state() {
            return broker.ask("replica", "topic", partition.topic(), "index", partition.partition());
        }

        UnifiedLog log() {
            return View.of(UnifiedLog.class, this);
        }

        Option<Object> leaderIdIfLocal() {
            return state().path("is_leader").asBoolean() ? Option.apply(broker.id()) : Option.empty();
        }

        Option<UnifiedLog> leaderLogIfLocal() {
            return leaderIdIfLocal().isDefined() ? Option.apply(log()) : Option.empty();
        }

        Option<Object> leaderReplicaIdOpt() {
            JsonNode leaderId = state().path("leader_id");
            return leaderId.isInt() ? Option.apply(leaderId.asInt()) : Option.empty();
        }

        int getLeaderEpoch() {
            return state().get("leader_epoch").asInt();
        }

        long logStartOffset() {
            return state().get("log_start_offset").asLong();
        }

        long logEndOffset() {
            return state().get("log_end_offset").asLong();
        }

        long highWatermark() {
            return state().get("high_watermark").asLong();
        }

        File dir() {
            return new File(state().get("folder").asText());
        }

        ProducerStateManager producerStateManager() {
            return View.of(ProducerStateManager.class, this);
        }

        Map<Long, ProducerStateEntry> activeProducers() {
            var topic = new TopicRequest().setName(partition.topic()).setPartitionIndexes(List.of(partition.partition()));
            DescribeProducersResponse response = broker.send(
                    new DescribeProducersRequest.Builder(new DescribeProducersRequestData().setTopics(List.of(topic))));
            Map<Long, ProducerStateEntry> producers = new HashMap<>();
            for (var producer : response.data().topics().get(0).partitions().get(0).activeProducers()) {
                long firstOffset = producer.currentTxnStartOffset();
                producers.put(producer.producerId(), new ProducerStateEntry(
                        producer.producerId(),
                        (short) producer.producerEpoch(),
                        producer.coordinatorEpoch(),
                        producer.lastTimestamp(),
                        firstOffset < 0 ? OptionalLong.empty() : OptionalLong.of(firstOffset)));
            }
            return producers;
        }
    }
}
