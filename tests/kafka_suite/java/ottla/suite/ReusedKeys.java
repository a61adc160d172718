package ottla.suite;

import java.security.GeneralSecurityException;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyPairGeneratorSpi;
import java.security.Provider;
import java.security.SecureRandom;
import java.security.Security;
import java.util.ArrayList;
import java.util.List;

/**
 * Gives each run the RSA keys of the run before. Within a run, all keys differ.
 *
 * <p>A test of TLS generates about eight keys, which takes longer than the rest of the test.
 */
public final class ReusedKeys extends KeyPairGeneratorSpi {
    private static final int KEY_BITS = 2048;
    private static final List<KeyPair> keys = new ArrayList<>();
    private static int usedCount;

    static void install() {
        Provider provider = new Provider("ReusedKeys", "1", "RSA keys for tests") {};
        provider.put("KeyPairGenerator.RSA", ReusedKeys.class.getName());
        Security.insertProviderAt(provider, 1);
    }

    static synchronized void endRun() {
        usedCount = 0;
    }

    private static synchronized KeyPair nextKey() throws GeneralSecurityException {
        if (usedCount == keys.size()) {
            var generator = KeyPairGenerator.getInstance("RSA", "SunRsaSign");
            generator.initialize(KEY_BITS);
            keys.add(generator.generateKeyPair());
        }
        return keys.get(usedCount++);
    }

    /** After the exception, Java uses its own generator. */
    @Override
    public void initialize(int bits, SecureRandom random) {
        if (bits != KEY_BITS) {
            throw new UnsupportedOperationException("only keys of " + KEY_BITS + " bits are reused");
        }
    }

    @Override
    public KeyPair generateKeyPair() {
        try {
            return nextKey();
        } catch (GeneralSecurityException error) {
            throw new IllegalStateException(error);
        }
    }
}
