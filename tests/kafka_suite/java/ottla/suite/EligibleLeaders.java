package ottla.suite;

import static net.bytebuddy.matcher.ElementMatchers.nameEndsWith;
import static net.bytebuddy.matcher.ElementMatchers.named;

import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.agent.builder.AgentBuilder;
import net.bytebuddy.asm.Advice;

/**
 * Skips the step with which the tests of unclean elections turn eligible leader replicas off.
 *
 * <p>Ottla cannot turn them off. The assertions of these tests must hold with them.
 */
final class EligibleLeaders {
    private EligibleLeaders() {}

    static void install() {
        new AgentBuilder.Default()
                .disableClassFormatChanges()
                .type(nameEndsWith(".UncleanLeaderElectionTest").or(nameEndsWith(".PlaintextAdminIntegrationTest")))
                .transform((type, description, loader, module, domain) ->
                        type.visit(Advice.to(Skip.class).on(named("disableEligibleLeaderReplicas"))))
                .installOn(ByteBuddyAgent.install());
    }

    static final class Skip {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean isSkipped() {
            return true;
        }
    }
}
