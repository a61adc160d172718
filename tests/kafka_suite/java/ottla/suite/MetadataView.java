package ottla.suite;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsRequestData.DescribeConfigsResource;
import org.apache.kafka.common.message.DescribeConfigsResponseData.DescribeConfigsResourceResult;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.DescribeConfigsRequest;
import org.apache.kafka.common.requests.DescribeConfigsResponse;
import org.apache.kafka.common.requests.DescribeConfigsResponse.ConfigSource;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.metadata.LeaderAndIsr;

/** Kafka's MetadataCache, from the responses of one broker to Metadata and DescribeConfigs. */
public record MetadataView(Broker broker) {
    boolean contains(String topic) {
        return topic(topic).isPresent();
    }

    Optional<Integer> numPartitions(String topic) {
        return topic(topic).map(found -> found.partitions().size());
    }

    Uuid getTopicId(String topic) {
        return topic(topic).map(MetadataResponseTopic::topicId).orElse(Uuid.ZERO_UUID);
    }

    Optional<LeaderAndIsr> getLeaderAndIsr(String topic, int index) {
        return partition(topic, index).map(found -> new LeaderAndIsr(found.leaderId(), found.isrNodes()));
    }

    boolean hasAliveBroker(int brokerId) {
        return liveBrokerIds().contains(brokerId);
    }

    List<Node> getAliveBrokerNodes(ListenerName listener) {
        return liveBrokerIds().stream().map(brokerId -> node(brokerId, listener)).toList();
    }

    Optional<Node> getPartitionLeaderEndpoint(String topic, int index, ListenerName listener) {
        return partition(topic, index)
                .map(found -> found.leaderId() < 0 ? Node.noNode() : node(found.leaderId(), listener));
    }

    Map<Integer, Node> getPartitionReplicaEndpoints(TopicPartition partition, ListenerName listener) {
        Map<Integer, Node> endpoints = new HashMap<>();
        partition(partition.topic(), partition.partition()).ifPresent(found -> found.replicaNodes().stream()
                .filter(this::hasAliveBroker)
                .forEach(brokerId -> endpoints.put(brokerId, node(brokerId, listener))));
        return endpoints;
    }

    Properties topicConfig(String topic) {
        Properties own = new Properties();
        settings(ConfigResource.Type.TOPIC, topic).stream()
                .filter(setting -> setting.configSource() == ConfigSource.TOPIC_CONFIG.id())
                .forEach(setting -> own.put(setting.name(), setting.value()));
        return own;
    }

    public boolean hasConsumerProtocol() {
        return broker.config.getList("group.coordinator.rebalance.protocols").contains("consumer");
    }

    /** The value that applies on the broker. */
    String brokerSetting(String name) {
        return settings(ConfigResource.Type.BROKER, String.valueOf(broker.id())).stream()
                .filter(setting -> setting.name().equals(name))
                .findFirst()
                .orElseThrow()
                .value();
    }

    Map<String, Uuid> topicIds() {
        Map<String, Uuid> ids = new HashMap<>();
        metadata(null).topics().forEach(topic -> ids.put(topic.name(), topic.topicId()));
        return ids;
    }

    List<Integer> liveBrokerIds() {
        return List.of(Host.JSON.convertValue(broker.orLiveBroker().ask("status").get("active"), Integer[].class));
    }

    private Node node(int brokerId, ListenerName listener) {
        Broker found = broker.cluster.broker(brokerId);
        return new Node(brokerId, "localhost", found.port(listener), found.config.rack().orElse(null));
    }

    private Optional<MetadataResponsePartition> partition(String topic, int index) {
        return topic(topic).stream()
                .flatMap(found -> found.partitions().stream())
                .filter(partition -> partition.partitionIndex() == index)
                .findFirst();
    }

    private Optional<MetadataResponseTopic> topic(String name) {
        return metadata(List.of(name)).topics().stream()
                .filter(topic -> !topic.partitions().isEmpty())
                .findFirst();
    }

    /** A null list means all topics. */
    private MetadataResponseData metadata(List<String> topics) {
        MetadataResponse response = broker.orLiveBroker().send(new MetadataRequest.Builder(topics, topics == null));
        return response.data();
    }

    private List<DescribeConfigsResourceResult> settings(ConfigResource.Type type, String name) {
        var resource = new DescribeConfigsResource()
                .setResourceType(type.id())
                .setResourceName(name)
                .setConfigurationKeys(null);
        DescribeConfigsResponse response = broker.orLiveBroker().send(
                new DescribeConfigsRequest.Builder(new DescribeConfigsRequestData().setResources(List.of(resource))));
        return response.data().results().get(0).configs();
    }
}
