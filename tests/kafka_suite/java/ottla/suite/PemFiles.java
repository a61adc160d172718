package ottla.suite;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.util.Base64;
import java.util.Collections;
import java.util.Map;

/** Exports a broker's key stores as the PEM files that Ottla reads. */
final class PemFiles {
    private PemFiles() {}

    static void replaceKeyStores(Map<String, String> properties) {
        try {
            if (properties.containsKey("ssl.keystore.location")) {
                exportAsText(properties);
            }
            if (properties.containsKey("ssl.keystore.key")) {
                properties.put("ssl.key.location", write(properties.get("ssl.keystore.key")));
                properties.put("ssl.certificate.location", write(properties.get("ssl.keystore.certificate.chain")));
                properties.put("ssl.ca.location", write(properties.get("ssl.truststore.certificates")));
                properties.keySet().removeIf(name -> name.matches("ssl\\.(keystore|truststore)\\..*"));
            }
        } catch (IOException | GeneralSecurityException error) {
            throw new IllegalStateException("cannot export the broker's key stores", error);
        }
    }

    /** Kafka has these settings for PEM text, and some tests use them directly. */
    private static void exportAsText(Map<String, String> properties) throws IOException, GeneralSecurityException {
        KeyStore keys = load(properties, "ssl.keystore");
        String alias = keys.aliases().nextElement();
        byte[] key = keys.getKey(alias, properties.remove("ssl.key.password").toCharArray()).getEncoded();
        KeyStore trusted = load(properties, "ssl.truststore");
        StringBuilder authorities = new StringBuilder();
        for (String name : Collections.list(trusted.aliases())) {
            authorities.append(certificates(trusted.getCertificate(name)));
        }
        properties.put("ssl.keystore.key", pem("PRIVATE KEY", key));
        properties.put("ssl.keystore.certificate.chain", certificates(keys.getCertificateChain(alias)));
        properties.put("ssl.truststore.certificates", authorities.toString());
    }

    private static KeyStore load(Map<String, String> properties, String store)
            throws IOException, GeneralSecurityException {
        File file = new File(properties.get(store + ".location"));
        return KeyStore.getInstance(file, properties.get(store + ".password").toCharArray());
    }

    private static String certificates(Certificate... chain) throws GeneralSecurityException {
        StringBuilder text = new StringBuilder();
        for (Certificate certificate : chain) {
            text.append(pem("CERTIFICATE", certificate.getEncoded()));
        }
        return text.toString();
    }

    private static String pem(String label, byte[] content) {
        String lines = Base64.getMimeEncoder(64, new byte[] {'\n'}).encodeToString(content);
        return "-----BEGIN %s-----\n%s\n-----END %s-----\n".formatted(label, lines, label);
    }

    private static String write(String text) throws IOException {
        Path file = Files.createTempFile("ottla", ".pem");
        return Files.writeString(file, text).toString();
    }
}
