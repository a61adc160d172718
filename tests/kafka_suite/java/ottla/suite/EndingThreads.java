package ottla.suite;

import java.lang.reflect.Method;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;

/**
 * Lets the threads of a test's executor end before Kafka looks for leaked threads.
 *
 * <p>An executor reports its termination from its last thread, which is then still alive. A thread
 * that really leaks outlasts the wait.
 */
public final class EndingThreads implements InvocationInterceptor {
    private static final long WAIT_MS = 1_000;

    @Override
    public void interceptAfterEachMethod(
            Invocation<Void> tearDown, ReflectiveInvocationContext<Method> method, ExtensionContext context)
            throws Throwable {
        tearDown.proceed();
        for (Thread thread : Thread.getAllStackTraces().keySet()) {
            if (thread.getName().startsWith("pool-") && thread.getState() == Thread.State.RUNNABLE) {
                thread.join(WAIT_MS);
            }
        }
    }
}
