package org.apache.kafka.storage.internals.checkpoint;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;

/** Replaces Kafka's class of the same name. Tests use it to make a stop look like a crash. */
public class CleanShutdownFileHandler {
    private final Path mark;

    public CleanShutdownFileHandler(String logDirectory) {
        this.mark = Path.of(logDirectory, "stop.mark");
    }

    public boolean exists() {
        return Files.exists(mark);
    }

    public void delete() throws IOException {
        Files.deleteIfExists(mark);
    }
}
