package kafka.security.minikdc;

import java.util.Properties;

/** Replaces Kafka's Kerberos server, which every test of SASL loads. Ottla has no Kerberos. */
public class MiniKdc {
    public static Properties createConfig() {
        return new Properties();
    }
}
