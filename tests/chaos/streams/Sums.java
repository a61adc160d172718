import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * {@code Sums SETTINGS INPUT OUTPUT}: an instance of a Kafka Streams application that runs until it is ended.
 *
 * <p>It adds each number of the input to two sums, and writes both: the sum of the record's key (in
 * memory), and the sum of the number's remainder modulo 7 (in RocksDB, after a repartition).
 * It prints a line "state STATE ACTIVE STANDBY ENDPOINTS" whenever one of these changes.
 */
public final class Sums {
    private Sums() {}

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.load(Files.newBufferedReader(Path.of(arguments[0])));
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> numbers = builder.stream(arguments[1]);
        numbers.groupByKey()
                .reduce(Sums::add, Materialized.as(Stores.inMemoryKeyValueStore("by-key")))
                .toStream()
                .to(arguments[2]);
        numbers.groupBy((key, number) -> "r" + Long.parseLong(number) % 7, Grouped.as("remainders"))
                .reduce(Sums::add, Materialized.as("by-remainder"))
                .toStream()
                .to(arguments[2]);
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
        for (String printed = ""; ; Thread.sleep(100)) {
            String state = state(streams);
            if (!state.equals(printed)) {
                System.out.println(state);
                printed = state;
            }
        }
    }

    private static String add(String sum, String number) {
        return String.valueOf(Long.parseLong(sum) + Long.parseLong(number));
    }

    private static String state(KafkaStreams streams) {
        var threads = streams.metadataForLocalThreads();
        int active = threads.stream().mapToInt(thread -> thread.activeTasks().size()).sum();
        int standby = threads.stream().mapToInt(thread -> thread.standbyTasks().size()).sum();
        KafkaStreams.State state = streams.state();
        int endpoints = state.isRunningOrRebalancing() ? streams.streamsMetadataForStore("by-remainder").size() : 0;
        return "state " + state + " " + active + " " + standby + " " + endpoints;
    }
}
