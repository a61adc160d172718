package ottla.suite;

import static net.bytebuddy.matcher.ElementMatchers.any;
import static net.bytebuddy.matcher.ElementMatchers.nameContains;

import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.agent.builder.AgentBuilder;
import net.bytebuddy.asm.AsmVisitorWrapper;
import net.bytebuddy.jar.asm.MethodVisitor;
import net.bytebuddy.jar.asm.Opcodes;

/**
 * Replaces internal.segment.bytes with segment.bytes in the test of purged repartition topics.
 *
 * <p>Kafka's tests need the former for segments below 1 MiB. Ottla's segment.bytes allows them.
 */
final class SmallSegments extends MethodVisitor {
    private SmallSegments(MethodVisitor next) {
        super(Opcodes.ASM9, next);
    }

    static void install() {
        var renaming = new AsmVisitorWrapper.ForDeclaredMethods()
                .method(any(), (type, method, next, context, types, writing, reading) -> new SmallSegments(next));
        new AgentBuilder.Default()
                .disableClassFormatChanges()
                .type(nameContains(".PurgeRepartitionTopicIntegrationTest"))
                .transform((type, description, loader, module, domain) -> type.visit(renaming))
                .installOn(ByteBuddyAgent.install());
    }

    @Override
    public void visitLdcInsn(Object constant) {
        super.visitLdcInsn("internal.segment.bytes".equals(constant) ? "segment.bytes" : constant);
    }
}
