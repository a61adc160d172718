package ottla.suite;

import java.util.Map;

/** Runs the tests of Kafka Streams (tests/streams_suite). They need none of Runner's changes. */
public final class StreamsRunner {
    private StreamsRunner() {}

    public static void main(String[] unused) {
        OwnPorts.install();
        if (!Boolean.getBoolean("ottla.suite.kafka")) {
            SmallSegments.install();
        }
        Runner.runJobs(Map.of(), () -> {});
        Runtime.getRuntime().halt(0); // Kafka's tests leave threads and shutdown hooks
    }
}
