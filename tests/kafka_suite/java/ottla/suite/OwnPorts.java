package ottla.suite;

import static net.bytebuddy.matcher.ElementMatchers.nameStartsWith;
import static net.bytebuddy.matcher.ElementMatchers.named;
import static net.bytebuddy.matcher.ElementMatchers.none;
import static net.bytebuddy.matcher.ElementMatchers.takesArguments;

import java.io.FileDescriptor;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ProtocolFamily;
import java.net.SocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.ObjIntConsumer;
import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.agent.builder.AgentBuilder;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.description.method.MethodDescription;
import net.bytebuddy.matcher.ElementMatcher;

/**
 * Lets the JVM connect only to the loopback ports of the current job's clusters.
 *
 * <p>Kafka's tools default to localhost:9092, where a developer's own cluster may listen. The check
 * is inserted into the JDK's own methods that connect, send datagrams and look up names.
 */
public final class OwnPorts {
    /** The JDK's classes cannot link to this class, so the inserted code finds the check by reflection. */
    public static final ObjIntConsumer<String> CHECK = OwnPorts::check;

    private static final String NAME = "ottla.suite.OwnPorts";
    private static final Set<String> LOOPBACK = Set.of("localhost", "127.0.0.1", "0:0:0:0:0:0:0:1");
    private static final int NAME_LOOKUP = -1;
    private static final Set<Integer> allowed = ConcurrentHashMap.newKeySet();

    private OwnPorts() {}

    static void install() {
        var connect = named("connect")
                .and(takesArguments(ProtocolFamily.class, FileDescriptor.class, InetAddress.class, int.class));
        var send = named("send").and(takesArguments(ByteBuffer.class, SocketAddress.class));
        new AgentBuilder.Default()
                .disableClassFormatChanges()
                .with(AgentBuilder.RedefinitionStrategy.RETRANSFORMATION)
                .with(AgentBuilder.Listener.StreamWriting.toSystemError().withErrorsOnly())
                .ignore(none())
                .type(nameStartsWith("org.apache.kafka.server.ServerSocketFactory$"))
                .transform(inserting(KafkasListener.class, named("openServerSocket")))
                .type(named("sun.nio.ch.Net"))
                .transform(inserting(Connection.class, connect))
                .type(named("sun.nio.ch.DatagramChannelImpl"))
                .transform(inserting(Datagram.class, send))
                .type(named("java.net.InetAddress"))
                .transform(inserting(NameLookup.class, named("getAllByName0")))
                .transform(inserting(LocalHost.class, named("getLocalHost")))
                .installOn(ByteBuddyAgent.install());
        requireRefusal();
    }

    public static void allow(int port) {
        allowed.add(port);
    }

    static void forgetAll() {
        allowed.clear();
    }

    private static AgentBuilder.Transformer inserting(
            Class<?> advice, ElementMatcher<? super MethodDescription> methods) {
        return (type, _, _, _, _) -> type.visit(Advice.to(advice).on(methods));
    }

    private static void check(String host, int port) {
        if (!LOOPBACK.contains(host) || !(port == NAME_LOOKUP || allowed.contains(port))) {
            throw new SecurityException(host + ":" + port + " is not a port of the test's cluster");
        }
    }

    /** Stops the run if the check has no effect, because another JDK can rename its internal methods. */
    private static void requireRefusal() {
        try (var listener = ServerSocketChannel.open()) {
            listener.bind(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0));
            SocketChannel.open(listener.getLocalAddress()).close();
        } catch (SecurityException _) {
            return;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        throw new IllegalStateException("connections are not checked; adapt OwnPorts.java to this JDK");
    }

    /** Every socket and socket channel connects through this method. */
    static final class Connection {
        @Advice.OnMethodEnter
        @SuppressWarnings("unchecked")
        static void check(@Advice.Argument(2) InetAddress address, @Advice.Argument(3) int port) throws Exception {
            Object check = ClassLoader.getSystemClassLoader().loadClass(NAME).getField("CHECK").get(null);
            ((ObjIntConsumer<String>) check).accept(address.getHostAddress(), port);
        }
    }

    /** A datagram needs no connection. */
    static final class Datagram {
        @Advice.OnMethodEnter
        @SuppressWarnings("unchecked")
        static void check(@Advice.Argument(1) SocketAddress target) throws Exception {
            if (target instanceof InetSocketAddress address && !address.isUnresolved()) {
                Object check = ClassLoader.getSystemClassLoader().loadClass(NAME).getField("CHECK").get(null);
                ((ObjIntConsumer<String>) check).accept(address.getAddress().getHostAddress(), address.getPort());
            }
        }
    }

    /** A look-up of another name than localhost would contact a name server. */
    static final class NameLookup {
        @Advice.OnMethodEnter
        @SuppressWarnings("unchecked")
        static void check(@Advice.Argument(0) String host) throws Exception {
            Object check = ClassLoader.getSystemClassLoader().loadClass(NAME).getField("CHECK").get(null);
            ((ObjIntConsumer<String>) check).accept(host, NAME_LOOKUP);
        }
    }

    /** The machine's own name is not looked up either: its address is the loopback address. */
    static final class LocalHost {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean skip() {
            return true;
        }

        @Advice.OnMethodExit
        static void useLoopback(@Advice.Return(readOnly = false) InetAddress address) {
            address = InetAddress.getLoopbackAddress();
        }
    }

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
