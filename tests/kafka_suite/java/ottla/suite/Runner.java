package ottla.suite;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.test.api.DetectThreadLeak;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * With names of classes as arguments, prints their test methods. Without arguments, runs the
 * jobs that the host names, one after another.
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
            runJobs(Map.of("junit.jupiter.extensions.autodetection.enabled", "true"), () -> {
                ReusedKeys.endRun();
                Cluster.forgetAll();
            });
        }
        Runtime.getRuntime().halt(0); // Kafka's tests leave threads and shutdown hooks
    }

    private static void printMethods(String className) {
        var request = LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(className));
        TestPlan plan = JUNIT.discover(request.build());
        for (TestIdentifier test : plan.getDescendants(plan.getRoots().iterator().next())) {
            if (test.getSource().orElse(null) instanceof MethodSource method) {
                System.out.printf("%s %s %s%n", className, method.getMethodName(), test.getUniqueId());
            }
        }
    }

    /** Returns early if a test leaves a client running, since later tests would fail by it. */
    static void runJobs(Map<String, String> junitSettings, Runnable afterRun) {
        DetectThreadLeak clients = DetectThreadLeak.of(thread -> thread.getName().matches("(kafka|consumer)[-_].*"));
        while (clients.newThreads().isEmpty()) {
            JsonNode uniqueIds = Host.call("next_job");
            if (uniqueIds.isNull()) {
                return;
            }
            var request = LauncherDiscoveryRequestBuilder.request().configurationParameters(junitSettings);
            uniqueIds.forEach(id -> request.selectors(DiscoverySelectors.selectUniqueId(id.asText())));
            JUNIT.execute(request.build(), new Reporter(afterRun));
            // Otherwise JaasUsers would add this test's users to the clusters of later tests.
            System.clearProperty("java.security.auth.login.config");
            OwnPorts.forgetAll();
            Host.call("end_job");
        }
    }

    private record Reporter(Runnable afterRun) implements TestExecutionListener {
        @Override
        public void executionFinished(TestIdentifier test, TestExecutionResult result) {
            boolean hasFailed = result.getStatus() == TestExecutionResult.Status.FAILED;
            if (test.isTest() || hasFailed) {
                StringWriter trace = new StringWriter();
                result.getThrowable().ifPresent(failure -> failure.printStackTrace(new PrintWriter(trace)));
                Host.call(
                        "end_run",
                        "method_name",
                        test.getSource().orElse(null) instanceof MethodSource method ? method.getMethodName() : null,
                        "status", result.getStatus(),
                        "title", test.getDisplayName(),
                        "trace", trace.toString(),
                        "has_other_wording", Wording.endRun());
                afterRun.run();
            }
        }
    }
}
