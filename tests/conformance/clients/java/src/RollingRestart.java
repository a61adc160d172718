import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.producer.ProducerRecord;

/** The scenario rolling-restart. ../../README.md describes the lines that it prints. */
final class RollingRestart {
    private interface Step {
        void run(int number) throws Exception;
    }

    private final Clients clients;

    RollingRestart(Clients clients) {
        this.clients = clients;
    }

    Contract.Passed run() throws IOException {
        String name = clients.prefix + "-group";
        var producer = clients.producer(Map.of());
        var consumer = clients.consumer(Map.of("group.id", name, "enable.auto.commit", "true"));
        consumer.subscribe(List.of(name));
        repeat("producer", 20, number -> producer.send(
                new ProducerRecord<>(name, number % 3, null, Sent.bytes(String.valueOf(number))),
                (place, error) -> report(error == null ? "acknowledged " + number : "error producer: " + error)));
        repeat("consumer", 100, number -> consumer.poll(Duration.ofMillis(100))
                .forEach(record -> report("read " + new String(record.value()))));
        repeat("admin", 500, number -> describeGroups());
        System.in.readAllBytes();
        return new Contract.Passed("the input has ended", Map.of());
    }

    private void describeGroups() throws Exception {
        try (Admin admin = clients.admin()) {
            var listed = admin.listGroups().all().get().stream().map(GroupListing::groupId);
            admin.describeConsumerGroups(listed.toList()).all().get();
        }
        report("described");
    }

    private static void repeat(String role, long everyMs, Step step) {
        new Thread(() -> {
            long next = System.nanoTime();
            for (int number = 0; ; number++) {
                try {
                    TimeUnit.NANOSECONDS.sleep(next - System.nanoTime());
                    next = System.nanoTime() + everyMs * 1_000_000;
                    step.run(number);
                } catch (Exception error) {
                    report("error " + role + ": " + error);
                }
            }
        }).start();
    }

    private static void report(String line) {
        System.out.println(line.replace('\n', ' '));
    }
}
