package ottla.suite;

import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.Type;
import org.apache.kafka.common.test.junit.RaftClusterInvocationContext;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.commons.support.ReflectionSupport;

/**
 * Skips the second of two runs that differ only in whether a broker is also a controller.
 *
 * <p>The controller always has its own process here, because tests stop such a broker and expect
 * its controller to continue. Both runs would therefore be the same.
 */
public final class OneTopology implements ExecutionCondition {
    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        if (field(field(context, "testDescriptor"), "invocationContext") instanceof RaftClusterInvocationContext run
                && (Boolean) field(run, "isCombined")
                && ((ClusterConfig) field(run, "clusterConfig")).clusterTypes().contains(Type.KRAFT)) {
            return ConditionEvaluationResult.disabled("the same as the run with a separate controller");
        }
        return ConditionEvaluationResult.enabled(null);
    }

    /** The value of a private field, or null if the object has no such field. */
    private static Object field(Object owner, String name) {
        for (Class<?> type = owner.getClass(); type != null; type = type.getSuperclass()) {
            try {
                return ReflectionSupport.tryToReadFieldValue(type.getDeclaredField(name), owner)
                        .getOrThrow(IllegalStateException::new);
            } catch (NoSuchFieldException inSuperclass) {
                continue;
            }
        }
        return null;
    }
}
