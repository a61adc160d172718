import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes and reads a topic, like ../clients/shared/python/traffic.py. Arguments: BOOTSTRAP NAME. */
public class Traffic {
    public static void main(String[] arguments) {
        String bootstrap = arguments[0];
        String name = arguments[1];
        System.out.println("started");
        var producer = new KafkaProducer<>(
                Map.of("bootstrap.servers", bootstrap), new StringSerializer(), new StringSerializer());
        Executors.newSingleThreadScheduledExecutor()
                .scheduleWithFixedDelay(() -> send(producer, name), 0, 100, TimeUnit.MILLISECONDS);
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", bootstrap,
                "group.id", name,
                "client.rack", System.getenv().getOrDefault("KAFKA_RACK", ""));
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        while (true) {
            try {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println("read " + record.offset()));
            } catch (KafkaException error) {
                System.out.println("error consumer: " + error);
            }
        }
    }

    private static void send(KafkaProducer<String, String> producer, String topic) {
        String value = String.valueOf(System.currentTimeMillis());
        producer.send(new ProducerRecord<>(topic, value), (place, error) ->
                System.out.println(error == null ? "acknowledged " + value : "error producer: " + error));
    }
}
