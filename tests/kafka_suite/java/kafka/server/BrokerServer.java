package kafka.server;

import java.net.InetAddress;
import java.time.Duration;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import kafka.log.LogManager;
import kafka.network.ConnectionQuotas;
import kafka.network.SocketServer;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.BrokerLifecycleManager;
import org.apache.kafka.server.authorizer.Authorizer;
import ottla.suite.AclView;
import ottla.suite.Broker;
import ottla.suite.CredentialView;
import ottla.suite.MetadataView;
import ottla.suite.MetricsView;
import ottla.suite.QuotaView;
import ottla.suite.ReplicaView;
import ottla.suite.View;
import scala.Option;

/** Replaces Kafka's class of the same name with a broker of Ottla. */
public class BrokerServer implements KafkaBroker {
    private final SharedServer shared;
    private final Broker broker;

    public BrokerServer(SharedServer shared) {
        this.shared = shared;
        this.broker = shared.cluster.addBroker(shared.config);
        shared.metadataOffset = broker::metadataOffset;
    }

    public void startup() {
        broker.start();
    }

    public void shutdown() {
        broker.stop();
    }

    public void shutdown(Duration timeout) {
        broker.stop();
    }

    /** Returns at once, because {@link #shutdown()} waits for the end of the process. */
    public void awaitShutdown() {}

    public boolean isShutdown() {
        return !broker.isRunning();
    }

    public BrokerState brokerState() {
        return broker.state();
    }

    public SharedServer sharedServer() {
        return shared;
    }

    public KafkaConfig config() {
        return shared.config;
    }

    public String clusterId() {
        return shared.cluster.id();
    }

    public int boundPort(ListenerName listener) {
        return broker.port(listener);
    }

    public SocketServer socketServer() {
        return View.of(SocketServer.class, new Object() {
            int boundPort(ListenerName listener) {
                return broker.port(listener);
            }

            int connectionCount(InetAddress address) {
                return broker.ask("connection_count", "host", address.getHostAddress()).asInt();
            }

            ConnectionQuotas connectionQuotas() {
                return View.of(ConnectionQuotas.class, new QuotaView(broker));
            }
        });
    }

    public KRaftMetadataCache metadataCache() {
        return View.of(KRaftMetadataCache.class, new MetadataView(broker));
    }

    public ReplicaManager replicaManager() {
        return View.of(ReplicaManager.class, new ReplicaView(broker));
    }

    public LogManager logManager() {
        return View.of(LogManager.class, new ReplicaView(broker));
    }

    public KafkaApis dataPlaneRequestProcessor() {
        BrokerServer server = this;
        return View.of(KafkaApis.class, new Object() {
            int brokerId() {
                return broker.id();
            }

            String clusterId() {
                return server.clusterId();
            }

            MetadataCache metadataCache() {
                return server.metadataCache();
            }

            Option<Plugin<Authorizer>> authorizerPlugin() {
                return server.authorizerPlugin();
            }

            QuotaFactory.QuotaManagers quotas() {
                return server.quotaManagers();
            }

            boolean isConsumerGroupProtocolEnabled() {
                return new MetadataView(broker).hasConsumerProtocol();
            }
        });
    }

    /** Tests create the topic of the offsets themselves, with these settings. */
    public GroupCoordinator groupCoordinator() {
        return View.of(GroupCoordinator.class, new Object() {
            Properties groupMetadataTopicConfigs() {
                Properties settings = new Properties();
                settings.put("cleanup.policy", "compact");
                return settings;
            }
        });
    }

    /** The future is complete, because {@link #startup()} waits until the broker is unfenced. */
    public BrokerLifecycleManager lifecycleManager() {
        return View.of(BrokerLifecycleManager.class, new Object() {
            CompletableFuture<Void> initialUnfenceFuture() {
                return CompletableFuture.completedFuture(null);
            }
        });
    }

    public Option<Plugin<Authorizer>> authorizerPlugin() {
        return AclView.plugin(config(), broker::orLiveBroker);
    }

    public CredentialProvider credentialProvider() {
        return new CredentialView(broker).provider();
    }

    public DelegationTokenCache tokenCache() {
        return View.of(DelegationTokenCache.class, new CredentialView(broker));
    }

    public QuotaFactory.QuotaManagers quotaManagers() {
        return new QuotaView(broker).managers();
    }

    public Metrics metrics() {
        return View.of(Metrics.class, new MetricsView(broker));
    }
}
