package kafka.server;

import java.time.Duration;
import kafka.log.LogManager;
import kafka.network.SocketServer;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

/** Replaces Kafka's interface of the same name. It has only the methods that the tests call. */
public interface KafkaBroker {
    void startup();

    void shutdown();

    void shutdown(Duration timeout);

    void awaitShutdown();

    boolean isShutdown();

    BrokerState brokerState();

    KafkaConfig config();

    String clusterId();

    int boundPort(ListenerName listener);

    SocketServer socketServer();

    MetadataCache metadataCache();

    ReplicaManager replicaManager();

    LogManager logManager();

    KafkaApis dataPlaneRequestProcessor();

    GroupCoordinator groupCoordinator();

    Option<Plugin<Authorizer>> authorizerPlugin();

    CredentialProvider credentialProvider();

    DelegationTokenCache tokenCache();

    QuotaFactory.QuotaManagers quotaManagers();

    Metrics metrics();
}
