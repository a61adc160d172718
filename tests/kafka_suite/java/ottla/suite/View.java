package ottla.suite;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import org.mockito.invocation.InvocationOnMock;

/** Lets one of our objects take the place of an internal object of Kafka's broker. */
public final class View {
    private View() {}

    /**
     * Returns a {@code type} whose methods call those of {@code target} with the same name and
     * parameters. Every other method throws, so that no test passes with an invented value.
     */
    public static <T> T of(Class<T> type, Object target) {
        return Mockito.mock(type, Mockito.withSettings()
                .mockMaker(Modifier.isFinal(type.getModifiers()) ? MockMakers.INLINE : MockMakers.SUBCLASS)
                .stubOnly()
                .defaultAnswer(call -> forward(call, type, target)));
    }

    private static Object forward(InvocationOnMock call, Class<?> type, Object target) throws Throwable {
        Method called = call.getMethod();
        if (called.getName().contains("$default$")) { // Scala's default value of an argument
            return call.callRealMethod();
        }
        Method ours;
        try {
            ours = target.getClass().getDeclaredMethod(called.getName(), called.getParameterTypes());
        } catch (NoSuchMethodException missing) {
            throw needsInternals(type.getSimpleName() + "." + called.getName());
        }
        ours.setAccessible(true);
        try {
            return ours.invoke(target, call.getRawArguments());
        } catch (InvocationTargetException failure) {
            throw failure.getCause();
        }
    }

    /** An error, and no exception: the tests' helpers would retry after an exception. */
    public static NoSuchMethodError needsInternals(String what) {
        return new NoSuchMethodError("the test needs Kafka's internals: " + what);
    }
}
