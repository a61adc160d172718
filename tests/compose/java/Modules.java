import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.Network;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Runs an image under each Kafka module of Testcontainers, and prints the record that it reads. */
public class Modules {
    public static void main(String[] arguments) {
        var image = DockerImageName.parse(arguments[0]);
        try (var network = Network.newNetwork();
                var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"))) {
            kafka.withNetwork(network).withListener("kafka:19092");
            kafka.withImagePullPolicy(name -> false).start();
            sendAndRead(kafka.getBootstrapServers(), "apache");
        }
        var confluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        try (var kafka = new ConfluentKafkaContainer(confluent)) {
            kafka.withImagePullPolicy(name -> false).start();
            sendAndRead(kafka.getBootstrapServers(), "confluent");
        }
        try (var kafka = new org.testcontainers.containers.KafkaContainer(confluent)) {
            kafka.withImagePullPolicy(name -> false).start();
            sendAndRead(kafka.getBootstrapServers(), "deprecated");
        }
    }

    static void sendAndRead(String bootstrap, String value) {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", bootstrap,
                "transactional.id", "writer",
                "group.id", "readers",
                "isolation.level", "read_committed",
                "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("orders", value));
            producer.commitTransaction();
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            consumer.poll(Duration.ofSeconds(60)).forEach(one -> System.out.println(one.value()));
        }
    }
}
