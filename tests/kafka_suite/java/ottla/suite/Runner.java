package ottla.suite;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.List;
import org.apache.kafka.common.test.api.DetectThreadLeak;
import org.junit.platform.engine.DiscoverySelector;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.LauncherDiscoveryRequest;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * With names of classes as arguments, prints their test methods. Without arguments, runs the
 * methods that the host names, one after another.
 */
public final class Runner {
    private static final Launcher JUNIT = LauncherFactory.create();

    private Runner() {}

    public static void main(String[] classes) throws IOException {
        if (classes.length > 0) {
            List.of(classes).forEach(Runner::printMethods);
        } else {
            Wording.install();
            EligibleLeaders.install();
            ReusedKeys.install();
            Principals.serve();
            runMethods();
        }
        Runtime.getRuntime().halt(0); // Kafka's tests leave threads and shutdown hooks
    }

    private static void printMethods(String className) {
        TestPlan plan = JUNIT.discover(request(DiscoverySelectors.selectClass(className)));
        for (TestIdentifier test : plan.getDescendants(plan.getRoots().iterator().next())) {
            if (test.getSource().orElse(null) instanceof MethodSource method) {
                System.out.printf("%s %s %s%n", className, method.getMethodName(), test.getUniqueId());
            }
        }
    }

    /** Returns early if a test leaves a client running, since later tests would fail by it. */
    private static void runMethods() {
        DetectThreadLeak clients = DetectThreadLeak.of(thread -> thread.getName().matches("(kafka|consumer)[-_].*"));
        while (clients.newThreads().isEmpty()) {
            JsonNode uniqueId = Host.call("next_method");
            if (uniqueId.isNull()) {
                return;
            }
            JUNIT.execute(request(DiscoverySelectors.selectUniqueId(uniqueId.asText())), new Reporter());
            // Otherwise JaasUsers would add this test's users to the clusters of later tests.
            System.clearProperty("java.security.auth.login.config");
            Host.call("end_method");
        }
    }

    private static LauncherDiscoveryRequest request(DiscoverySelector selector) {
        return LauncherDiscoveryRequestBuilder.request()
                .selectors(selector)
                .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
                .build();
    }

    private static final class Reporter implements TestExecutionListener {
        @Override
        public void executionFinished(TestIdentifier test, TestExecutionResult result) {
            boolean hasFailed = result.getStatus() == TestExecutionResult.Status.FAILED;
            if (test.isTest() || hasFailed) {
                StringWriter trace = new StringWriter();
                result.getThrowable().ifPresent(failure -> failure.printStackTrace(new PrintWriter(trace)));
                Host.call(
                        "end_run",
                        "status", result.getStatus(),
                        "title", test.getDisplayName(),
                        "trace", trace.toString(),
                        "has_other_wording", Wording.endRun());
                ReusedKeys.endRun();
                Cluster.forgetAll();
            }
        }
    }
}
