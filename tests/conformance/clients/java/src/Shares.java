import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Share consumers and a producer that obey commands: "Share groups" in ../../README.md. */
final class Shares {
    private final Clients clients;
    private final Map<String, BlockingQueue<List<String>>> actions = new HashMap<>();
    private KafkaProducer<byte[], byte[]> plain;
    private KafkaProducer<byte[], byte[]> transactional;
    private boolean inTransaction;

    Shares(Clients clients) {
        this.clients = clients;
    }

    /** Ends the process when standard input ends, or when a client reports an error. */
    void serve() {
        try (BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                obey(List.of(line.split(" ")));
            }
        } catch (Exception error) {
            fail(error);
        }
        Runtime.getRuntime().halt(0);
    }

    private void obey(List<String> words) throws Exception {
        switch (words.get(0)) {
            case "join" -> join(words.get(1), words.get(2), words.get(3), Integer.parseInt(words.get(4)));
            case "acknowledge" -> actions.get(words.get(1)).add(words.subList(2, words.size()));
            case "send" -> send(words.get(1), words.get(2), words.subList(3, words.size()));
            case "begin", "commit", "abort" -> transact(words.get(0));
            default -> throw new IllegalArgumentException("no such command: " + words);
        }
    }

    private void send(String topic, String partition, List<String> values) throws Exception {
        if (plain == null) {
            plain = clients.producer(Map.of("linger.ms", "1000"));
        }
        KafkaProducer<byte[], byte[]> producer = inTransaction ? transactional : plain;
        List<Future<RecordMetadata>> sent = new ArrayList<>();
        for (String value : values) {
            sent.add(producer.send(new ProducerRecord<>(
                    topic, Integer.valueOf(partition), partition.getBytes(UTF_8), value.getBytes(UTF_8))));
        }
        producer.flush();
        List<String> offsets = new ArrayList<>();
        for (Future<RecordMetadata> each : sent) {
            offsets.add(Long.toString(each.get().offset()));
        }
        report("producer", offsets);
    }

    private void transact(String step) {
        if (transactional == null) {
            transactional = clients.producer(Map.of("transactional.id", clients.prefix + "-producer"));
            transactional.initTransactions();
        }
        switch (step) {
            case "begin" -> transactional.beginTransaction();
            case "commit" -> transactional.commitTransaction();
            default -> transactional.abortTransaction();
        }
        inTransaction = step.equals("begin");
        report("producer", List.of());
    }

    private void join(String worker, String group, String topic, int recordLimit) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", clients.bootstrap);
        settings.put("group.id", group);
        settings.put("share.acknowledgement.mode", "explicit");
        if (recordLimit > 0) {
            settings.put("share.acquire.mode", "record_limit");
            settings.put("max.poll.records", recordLimit);
        }
        BlockingQueue<List<String>> own = new LinkedBlockingQueue<>();
        actions.put(worker, own);
        new Thread(() -> {
            try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(topic));
                work(worker, consumer, own);
            } catch (Exception error) {
                fail(error);
            }
        }).start();
    }

    private static void work(
            String worker, KafkaShareConsumer<String, String> consumer, BlockingQueue<List<String>> actions)
            throws InterruptedException {
        List<String> renewed = List.of();
        while (true) {
            List<ConsumerRecord<String, String>> records = new ArrayList<>();
            consumer.poll(Duration.ofMillis(200)).forEach(records::add);
            if (records.isEmpty()) {
                continue;
            }
            List<String> described = records.stream().map(Shares::describe).toList();
            // The client returns renewed records from the next poll, which is not a new delivery.
            if (renewed.isEmpty()) {
                report(worker, described);
            } else {
                Mismatch.expect(described.equals(renewed), "renewed " + renewed + ", but polled " + described);
            }
            List<String> chosen = actions.take();
            for (int index = 0; index < records.size(); index++) {
                consumer.acknowledge(records.get(index), AcknowledgeType.valueOf(chosen.get(index)));
            }
            List<String> results = new ArrayList<>();
            consumer.commitSync().forEach((place, error) -> results.add(
                    place.partition() + ":" + error.map(cause -> cause.getClass().getSimpleName()).orElse("ok")));
            report(worker, results);
            renewed = chosen.contains("RENEW") ? described : List.of();
        }
    }

    private static String describe(ConsumerRecord<String, String> record) {
        return record.partition() + ":" + record.offset() + ":" + record.deliveryCount().orElseThrow()
                + ":" + record.key() + ":" + record.value();
    }

    private static void report(String sender, List<String> words) {
        System.out.println(sender + " " + String.join(" ", words));
    }

    private static void fail(Exception error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
