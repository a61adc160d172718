import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Sends each input line "TOPIC VALUE" with default settings, and prints a line for each. */
public class SendLines {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
        var text = new StringSerializer();
        var input = new Scanner(System.in);
        try (var producer = new KafkaProducer<String, String>(settings, text, text)) {
            while (input.hasNext()) {
                producer.send(new ProducerRecord<>(input.next(), input.next())).get();
                System.out.println("acknowledged");
            }
        }
    }
}
