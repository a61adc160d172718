package ottla.suite;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.UnixDomainSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.Channels;
import java.nio.channels.SocketChannel;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;

/** Calls the Python process that started this JVM. worker.py describes the protocol. */
public final class Host {
    static final ObjectMapper JSON = new ObjectMapper();
    static final Path FOLDER = Path.of(System.getProperty("ottla.suite.folder"));

    private Host() {}

    /** {@code arguments} are names and values in turn. */
    public static JsonNode call(String command, Object... arguments) {
        Map<String, Object> request = Map.of("command", command, "arguments", named(arguments));
        boolean wasInterrupted = Thread.interrupted(); // an interrupted thread cannot use a channel
        try (var channel = SocketChannel.open(UnixDomainSocketAddress.of(FOLDER.resolve("host.sock")))) {
            channel.write(ByteBuffer.wrap(JSON.writeValueAsBytes(request)));
            channel.shutdownOutput();
            JsonNode response = JSON.readTree(Channels.newInputStream(channel));
            if (response.has("error")) {
                throw new IllegalStateException(command + ": " + response.get("error").asText());
            }
            return response.get("result");
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    static Map<String, Object> named(Object... namesAndValues) {
        Map<String, Object> named = new HashMap<>();
        for (int i = 0; i < namesAndValues.length; i += 2) {
            named.put((String) namesAndValues[i], namesAndValues[i + 1]);
        }
        return named;
    }
}
