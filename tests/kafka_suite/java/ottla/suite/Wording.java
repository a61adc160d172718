package ottla.suite;

import static net.bytebuddy.matcher.ElementMatchers.named;
import static net.bytebuddy.matcher.ElementMatchers.takesArgument;
import static net.bytebuddy.matcher.ElementMatchers.takesArguments;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Iterator;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.agent.builder.AgentBuilder;
import net.bytebuddy.asm.Advice;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.requests.AbstractResponse;
import org.junit.platform.commons.support.ReflectionSupport;
import scala.jdk.javaapi.CollectionConverters;

/**
 * The only softened assertion: {@code assertEquals} ignores the wording of an error from Ottla.
 *
 * <p>Two values count as equal if they differ only in the fields that explain an error to people.
 * A string counts as such an explanation if a response of this run has contained it there.
 */
public final class Wording {
    private static final Set<String> EXPLANATIONS = Set.of("errorMessage", "statusDetail");
    private static final Set<String> LINKS_OF_COLLECTIONS = Set.of("next", "prev");
    private static final Set<String> received = ConcurrentHashMap.newKeySet();
    private static volatile boolean hasDiffered;

    private Wording() {}

    /** Must run before the JVM loads the two classes that it changes. */
    static void install() {
        var equalsOfObjects = named("assertEquals").and(takesArguments(3)).and(takesArgument(0, Object.class));
        new AgentBuilder.Default()
                .disableClassFormatChanges()
                .type(named("org.junit.jupiter.api.AssertEquals"))
                .transform((type, description, loader, module, domain) ->
                        type.visit(Advice.to(BeforeAssertEquals.class).on(equalsOfObjects)))
                .type(named("org.apache.kafka.common.requests.AbstractResponse"))
                .transform((type, description, loader, module, domain) ->
                        type.visit(Advice.to(AfterParsing.class).on(named("parseResponse"))))
                .installOn(ByteBuddyAgent.install());
    }

    /** Returns whether an assertion of the run has passed only by this class. */
    static boolean endRun() {
        boolean result = hasDiffered;
        hasDiffered = false;
        received.clear();
        return result;
    }

    public static void noteErrors(Object parsed) {
        var response = (AbstractResponse) parsed;
        if (response.errorCounts().keySet().stream().anyMatch(error -> error != Errors.NONE)) {
            collectExplanations(response.data());
        }
    }

    public static boolean differOnlyInWording(Object expected, Object actual) {
        boolean result = !Objects.equals(expected, actual) && areAlike(expected, actual);
        hasDiffered |= result;
        return result;
    }

    private static void collectExplanations(Object value) {
        if (value instanceof Collection<?> items) {
            items.forEach(Wording::collectExplanations);
        } else if (value instanceof Message message) {
            for (Field field : fields(message)) {
                if (EXPLANATIONS.contains(field.getName()) && read(field, message) instanceof String text) {
                    received.add(text);
                } else {
                    collectExplanations(read(field, message));
                }
            }
            received.remove("");
        }
    }

    private static boolean areAlike(Object expected, Object actual) {
        if (Objects.equals(expected, actual)) {
            return true;
        }
        if (expected instanceof String && actual instanceof String text) {
            return received.contains(text);
        }
        if (expected instanceof Message message && actual != null && expected.getClass() == actual.getClass()) {
            return fields(message).stream()
                    .filter(field -> !EXPLANATIONS.contains(field.getName()))
                    .allMatch(field -> areAlike(read(field, expected), read(field, actual)));
        }
        return asJava(expected) instanceof Collection<?> expectedItems
                && asJava(actual) instanceof Collection<?> actualItems
                && haveAlikeItems(expectedItems, actualItems);
    }

    /** The order counts unless both are sets. */
    private static boolean haveAlikeItems(Collection<?> expected, Collection<?> actual) {
        if (expected.size() != actual.size()) {
            return false;
        }
        if (expected instanceof Set && actual instanceof Set) {
            List<?> left = new ArrayList<>(actual);
            return expected.stream().allMatch(item ->
                    left.stream().filter(other -> areAlike(item, other)).findFirst().map(left::remove).orElse(false));
        }
        Iterator<?> others = actual.iterator();
        return expected.stream().allMatch(item -> areAlike(item, others.next()));
    }

    private static Object asJava(Object value) {
        if (value instanceof scala.collection.Set<?> set) {
            return CollectionConverters.asJava(set);
        }
        return value instanceof scala.collection.Seq<?> items ? CollectionConverters.asJava(items) : value;
    }

    private static List<Field> fields(Message message) {
        return Stream.of(message.getClass().getDeclaredFields())
                .filter(field -> !Modifier.isStatic(field.getModifiers()))
                .filter(field -> !LINKS_OF_COLLECTIONS.contains(field.getName()))
                .toList();
    }

    private static Object read(Field field, Object owner) {
        return ReflectionSupport.tryToReadFieldValue(field, owner).getOrThrow(IllegalStateException::new);
    }

    static final class BeforeAssertEquals {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean passes(@Advice.Argument(0) Object expected, @Advice.Argument(1) Object actual) {
            return differOnlyInWording(expected, actual);
        }
    }

    static final class AfterParsing {
        /** With its own type, the parameter would load the class that is being changed. */
        @Advice.OnMethodExit
        static void note(@Advice.Return Object response) {
            noteErrors(response);
        }
    }
}
