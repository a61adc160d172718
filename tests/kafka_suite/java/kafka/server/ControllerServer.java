package kafka.server;

import java.util.concurrent.CompletableFuture;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.metadata.KafkaConfigSchema;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.server.authorizer.Authorizer;
import ottla.suite.AclView;
import ottla.suite.Cluster;
import ottla.suite.ControllerView;
import ottla.suite.Host;
import ottla.suite.QuotaView;
import ottla.suite.View;
import scala.Option;

/**
 * Replaces Kafka's class of the same name with a controller of Ottla.
 *
 * <p>Ottla's controllers do not speak Kafka's protocol. A broker therefore serves what a test asks
 * of a controller.
 */
public class ControllerServer {
    private final SharedServer shared;
    private final Cluster cluster;
    private final int nodeId;
    private final int port;

    public ControllerServer(SharedServer shared, KafkaConfigSchema schema, BootstrapMetadata bootstrap) {
        this.shared = shared;
        this.cluster = shared.cluster;
        cluster.requestFeatures(bootstrap);
        var added = Host.call(
                "add_controller",
                "cluster_id", cluster.id(),
                "properties", Cluster.properties(shared.config));
        this.nodeId = added.get("node_id").asInt();
        this.port = added.get("port").asInt();
    }

    public void startup() {
        Host.call("start_controller", "cluster_id", cluster.id(), "node_id", nodeId);
    }

    public void shutdown() {
        Host.call("stop", "cluster_id", cluster.id(), "node_id", nodeId);
    }

    public void awaitShutdown() {}

    public SharedServer sharedServer() {
        return shared;
    }

    public KafkaConfig config() {
        return shared.config;
    }

    public String clusterId() {
        return cluster.id();
    }

    public CompletableFuture<Integer> socketServerFirstBoundPortFuture() {
        return CompletableFuture.completedFuture(port);
    }

    public SocketServer socketServer() {
        return View.of(SocketServer.class, new Object() {
            int boundPort(ListenerName listener) {
                if (isCalledFrom("bootstrapControllers")) {
                    throw View.needsInternals("--bootstrap-controller");
                }
                return cluster.liveBroker().firstPort();
            }
        });
    }

    private static boolean isCalledFrom(String method) {
        return StackWalker.getInstance().walk(frames -> frames.anyMatch(frame -> frame.getMethodName().equals(method)));
    }

    public Controller controller() {
        return View.of(Controller.class, new ControllerView(cluster));
    }

    public KafkaRaftManager<?> raftManager() {
        RaftLog log = View.of(RaftLog.class, new Object() {
            LogOffsetMetadata endOffset() {
                return new LogOffsetMetadata(cluster.highestMetadataOffset() + 1);
            }
        });
        return View.of(KafkaRaftManager.class, new Object() {
            RaftLog raftLog() {
                return log;
            }
        });
    }

    public Option<Plugin<Authorizer>> authorizerPlugin() {
        return AclView.plugin(config(), cluster::liveBroker);
    }

    public QuotaFactory.QuotaManagers quotaManagers() {
        return new QuotaView(cluster.liveBroker()).managers();
    }
}
