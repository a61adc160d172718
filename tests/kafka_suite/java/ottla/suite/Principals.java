package ottla.suite;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.net.InetAddress;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.security.Principal;
import javax.net.ssl.SSLSession;
import javax.security.auth.x500.X500Principal;
import javax.security.sasl.SaslServer;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.AuthenticationContext;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.security.auth.SaslAuthenticationContext;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.security.auth.SslAuthenticationContext;
import org.apache.kafka.common.utils.Utils;

/**
 * Runs a test's principal.builder.class for the brokers, which cannot load it.
 *
 * <p>A broker sends what it knows of a connection as JSON (server.py), and receives the principal.
 * The response is empty if the client has yet to authenticate.
 */
final class Principals {
    private static final String BUILDER = "principal.builder.class";

    private Principals() {}

    static void serve() throws IOException {
        var server = ServerSocketChannel.open(StandardProtocolFamily.UNIX)
                .bind(UnixDomainSocketAddress.of(Host.FOLDER.resolve("principals.sock")));
        Thread thread = new Thread(() -> respondForever(server), "ottla-principals");
        thread.setDaemon(true);
        thread.start();
    }

    private static void respondForever(ServerSocketChannel server) {
        while (true) {
            try (SocketChannel channel = server.accept()) {
                JsonNode connection = Host.JSON.readTree(Channels.newInputStream(channel).readAllBytes());
                channel.write(StandardCharsets.UTF_8.encode(principal(connection)));
            } catch (Exception | LinkageError error) {
                error.printStackTrace();
            }
        }
    }

    private static String principal(JsonNode connection) throws ClassNotFoundException {
        var config = Cluster.withId(connection.get("cluster_id").asText())
                .broker(connection.get("node_id").asInt())
                .config;
        var listener = new ListenerName(connection.get("listener").asText());
        SecurityProtocol protocol = config.effectiveListenerSecurityProtocolMap().get(listener);
        if (protocol != SecurityProtocol.PLAINTEXT && connection.get("name").isNull()) {
            return "";
        }
        var type = (Class<?>) config.valuesWithPrefixOverride(listener.configPrefix()).get(BUILDER);
        if (type.getName().endsWith(".DefaultKafkaPrincipalBuilder")) {
            return "";
        }
        var builder = (KafkaPrincipalBuilder) Utils.newInstance(type);
        return builder.build(context(protocol, listener.value(), connection.get("name").asText())).toString();
    }

    /** {@code name} is the user of SASL, or the subject of the client's certificate. */
    private static AuthenticationContext context(SecurityProtocol protocol, String listener, String name) {
        InetAddress address = InetAddress.getLoopbackAddress();
        Object peer = new Object() {
            Principal getPeerPrincipal() {
                return new X500Principal(name);
            }

            String getAuthorizationID() {
                return name;
            }
        };
        return switch (protocol) {
            case PLAINTEXT -> new PlaintextAuthenticationContext(address, listener);
            case SSL -> new SslAuthenticationContext(View.of(SSLSession.class, peer), address, listener);
            case SASL_PLAINTEXT, SASL_SSL ->
                new SaslAuthenticationContext(View.of(SaslServer.class, peer), protocol, address, listener);
        };
    }
}
