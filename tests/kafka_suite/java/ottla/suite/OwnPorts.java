package ottla.suite;

import static net.bytebuddy.matcher.ElementMatchers.nameStartsWith;
import static net.bytebuddy.matcher.ElementMatchers.named;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.channels.ServerSocketChannel;
import java.security.Permission;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.agent.builder.AgentBuilder;
import net.bytebuddy.asm.Advice;

/**
 * Lets the JVM connect only to the loopback ports of the current job's clusters.
 *
 * <p>Kafka's tools default to localhost:9092, where a developer's own cluster may listen.
 */
@SuppressWarnings("removal")
public final class OwnPorts extends SecurityManager {
    private static final Set<String> LOOPBACK = Set.of("localhost", "127.0.0.1", "0:0:0:0:0:0:0:1");
    private static final int NAME_LOOKUP = -1;
    private static final Set<Integer> allowed = ConcurrentHashMap.newKeySet();

    private OwnPorts() {}

    static void install() {
        new AgentBuilder.Default()
                .disableClassFormatChanges()
                .type(nameStartsWith("org.apache.kafka.server.ServerSocketFactory$"))
                .transform((type, description, loader, module, domain) ->
                        type.visit(Advice.to(KafkasListener.class).on(named("openServerSocket"))))
                .installOn(ByteBuddyAgent.install());
        System.setSecurityManager(new OwnPorts());
    }

    public static void allow(int port) {
        allowed.add(port);
    }

    static void forgetAll() {
        allowed.clear();
    }

    @Override
    public void checkConnect(String host, int port) {
        if (!LOOPBACK.contains(host) || !(port == NAME_LOOKUP || allowed.contains(port))) {
            throw new SecurityException(host + ":" + port + " is not a port of the test's cluster");
        }
    }

    @Override
    public void checkConnect(String host, int port, Object context) {
        checkConnect(host, port);
    }

    @Override
    public void checkPermission(Permission permission) {}

    @Override
    public void checkPermission(Permission permission, Object context) {}

    /** The ports that Kafka's harness opens in this JVM. It would listen on all addresses. */
    static final class KafkasListener {
        @Advice.OnMethodEnter
        static void useLoopback(@Advice.Argument(value = 1, readOnly = false) InetSocketAddress address) {
            address = new InetSocketAddress(InetAddress.getLoopbackAddress(), address.getPort());
        }

        @Advice.OnMethodExit
        static void note(@Advice.Return ServerSocketChannel channel) {
            allow(channel.socket().getLocalPort());
        }
    }
}
