import java.io.FileReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Arguments: PROPERTIES TOPIC. Sends numbers, and reads each back in a group, until it receives
 * input. Prints each number. Any exception, or a wrong record, ends it with an error.
 */
public class RoundTrips {
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        settings.load(new FileReader(arguments[0]));
        String topic = arguments[1];
        settings.put("group.id", topic);
        settings.put("auto.offset.reset", "earliest");
        var out = new StringSerializer();
        var in = new StringDeserializer();
        try (var producer = new KafkaProducer<String, String>(settings, out, out);
                var consumer = new KafkaConsumer<String, String>(settings, in, in)) {
            consumer.subscribe(List.of(topic));
            for (int number = 0; System.in.available() == 0; number++) {
                producer.send(new ProducerRecord<>(topic, "" + number, "" + number)).get();
                var records = consumer.poll(Duration.ofMillis(100));
                while (records.isEmpty()) records = consumer.poll(Duration.ofMillis(100));
                if (records.count() != 1 || !records.iterator().next().value().equals("" + number))
                    throw new IllegalStateException("expected only record " + number);
                consumer.commitSync();
                System.out.println(number);
                Thread.sleep(50);
            }
        }
    }
}
