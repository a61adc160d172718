import java.util.*;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.server.config.QuotaConfig;
import org.apache.kafka.storage.internals.log.LogConfig;

/** Prints values at the edges of what Kafka admits: a line has a kind, a name and a value. */
public class Admitted {
    public static void main(String[] arguments) {
        print("broker", KafkaConfig.configDef().configKeys());
        print("broker", QuotaConfig.brokerQuotaConfigs().configKeys());
        print("topic", LogConfig.configKeys());
        print("group", GroupConfig.CONFIG_DEF.configKeys());
    }

    static void print(String kind, Map<String, ConfigDef.ConfigKey> keys) {
        for (var key : keys.values())
            for (var text : candidates(key))
                if (admits(key, text)) System.out.println(kind + "\t" + key.name + "\t" + text);
    }

    /** The description of a validator names its bounds or its choices. */
    static Set<String> candidates(ConfigDef.ConfigKey key) {
        var found = new LinkedHashSet<String>();
        switch (key.type) {
            case SHORT, INT, LONG, DOUBLE -> {
                found.addAll(List.of("-2", "-1", "0", "1", "32767", "2147483647", "" + Long.MAX_VALUE));
                if (key.defaultValue instanceof Number usual) found.add(usual.toString());
            }
            case BOOLEAN -> found.addAll(List.of("true", "false", "TRUE"));
            default -> {
                if (admits(key, "any-text")) return found;
            }
        }
        for (var word : String.valueOf(key.validator).split("[\\[\\](), ]+"))
            found.addAll(List.of(word, word.toLowerCase(), word.toUpperCase()));
        return found;
    }

    static boolean admits(ConfigDef.ConfigKey key, String text) {
        try {
            var value = ConfigDef.parseType(key.name, text, key.type);
            if (key.validator != null) key.validator.ensureValid(key.name, value);
            return true;
        } catch (ConfigException | IllegalArgumentException refused) {
            return false;
        }
    }
}
