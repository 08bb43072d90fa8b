package thalweg;

import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.util.Arrays;
import org.apache.commons.lang3.ClassUtils;

/** Chooses among the methods named eval as a compiler does, since Flink compiles its calls. */
final class Overloads {
    /** What a call may need. A later phase is tried only if the earlier ones find nothing. */
    private enum Phase { SUBTYPES, BOXING, VARARGS }

    private Overloads() {}

    /** Returns a handle from an array of arguments to the result. */
    static MethodHandle find(Object function, Class<?>[] arguments) throws IllegalAccessException {
        for (var phase : Phase.values()) {
            Method best = null;
            Class<?>[] narrowest = null;
            for (var method : function.getClass().getMethods()) {
                var parameters = parameters(method, phase, arguments.length);
                if (method.getName().equals("eval")
                        && ClassUtils.isAssignable(arguments, parameters, phase != Phase.SUBTYPES)
                        && (best == null || ClassUtils.isAssignable(parameters, narrowest, false))) {
                    best = method;
                    narrowest = parameters;
                }
            }
            if (best != null) {
                best.setAccessible(true);
                return MethodHandles.lookup().unreflect(best)
                        .bindTo(function)
                        .withVarargs(phase == Phase.VARARGS)
                        .asType(MethodType.methodType(Object.class, arguments))
                        .asSpreader(Object[].class, arguments.length);
            }
        }
        throw new Driver.Refusal("it has no public method eval for " + Arrays.toString(arguments));
    }

    private static Class<?>[] parameters(Method method, Phase phase, int count) {
        var declared = method.getParameterTypes();
        int last = declared.length - 1;
        if (phase != Phase.VARARGS || !method.isVarArgs() || count < last) {
            return declared;
        }
        var expanded = Arrays.copyOf(declared, count);
        Arrays.fill(expanded, last, count, declared[last].getComponentType());
        return expanded;
    }
}
