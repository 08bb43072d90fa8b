package thalweg;

import java.lang.invoke.MethodHandle;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import java.util.Map;
import java.util.Set;
import org.apache.flink.api.common.TaskInfoImpl;
import org.apache.flink.api.common.functions.RuntimeContext;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.PipelineOptions;
import org.apache.flink.metrics.groups.UnregisteredMetricsGroup;
import org.apache.flink.table.data.conversion.DataStructureConverter;
import org.apache.flink.table.data.conversion.DataStructureConverters;
import org.apache.flink.table.functions.FunctionContext;
import org.apache.flink.table.functions.TableFunction;
import org.apache.flink.table.functions.UserDefinedFunction;
import org.apache.flink.table.types.DataType;
import org.apache.flink.util.Collector;

/** An instance of a function, bound to the arguments of a call. */
final class Site implements Collector<Object> {
    private final ClassLoader loader;
    private final UserDefinedFunction function;
    private final Slot[] parameters;
    private final Slot result;
    private final MethodHandle eval;
    /** Takes the results of the current call. */
    private Reply output;

    /** A parameter or the result. */
    private final class Slot {
        final Class<?> external;
        final Codec codec;
        final DataStructureConverter<Object, Object> converter;

        Slot(DataType type) {
            external = type.getConversionClass();
            codec = new Codec(type.getLogicalType());
            converter = DataStructureConverters.getConverter(type);
            converter.open(loader);
        }
    }

    Site(Jars jars, Request request) throws Exception {
        for (int left = request.count(); left > 0; left--) {
            jars.add(request.text());
        }
        loader = jars.loader;
        function = jars.instantiate(request.text());

        var types = new Arguments(jars.types, function, request).infer();
        parameters = types.getExpectedArgumentTypes().stream().map(Slot::new).toArray(Slot[]::new);
        result = new Slot(types.getOutputDataType());
        var classes = Arrays.stream(parameters).map(it -> it.external).toArray(Class<?>[]::new);
        eval = Overloads.find(function, classes);
    }

    void describe(Reply reply) {
        reply.flag(function instanceof TableFunction).flag(function.isDeterministic());
        reply.text(result.codec.sql());
        for (var parameter : parameters) {
            reply.text(parameter.codec.sql());
        }
    }

    @SuppressWarnings("unchecked")
    void open(Map<String, String> settings) throws Exception {
        var job = Configuration.fromMap(settings).getOptional(PipelineOptions.GLOBAL_JOB_PARAMETERS);
        Map<String, Object> answers = Map.of(
                "getGlobalJobParameters", job.orElse(Map.of()),
                "getMetricGroup", UnregisteredMetricsGroup.createOperatorMetricGroup(),
                "getUserCodeClassLoader", loader,
                "getTaskInfo", new TaskInfoImpl("thalweg-flow", 1, 0, 1, 0),
                "getExternalResourceInfos", Set.of());
        InvocationHandler handler = (proxy, method, arguments) -> {
            if (!answers.containsKey(method.getName())) {
                throw new UnsupportedOperationException(method.getName() + " is not supported");
            }
            return answers.get(method.getName());
        };
        var context = Proxy.newProxyInstance(loader, new Class<?>[] {RuntimeContext.class}, handler);

        function.open(new FunctionContext((RuntimeContext) context));
        if (function instanceof TableFunction) {
            ((TableFunction<Object>) function).setCollector(this);
        }
    }

    void call(Request request, Reply reply) throws Throwable {
        var arguments = new Object[parameters.length];
        for (int index = 0; index < arguments.length; index++) {
            var parameter = parameters[index];
            arguments[index] = parameter.converter.toExternalOrNull(parameter.codec.read(request));
            if (arguments[index] == null && parameter.external.isPrimitive()) {
                throw new Driver.Refusal("it takes " + parameter.external + " and got NULL");
            }
        }

        if (function instanceof TableFunction) {
            output = reply.flag(true);
            eval.invoke(arguments);
            output = null;
            reply.flag(false);
        } else {
            Object value = eval.invokeExact(arguments);
            result.codec.write(result.converter.toInternalOrNull(value), reply);
        }
    }

    @Override
    public void collect(Object row) {
        if (output == null) {
            throw new IllegalStateException("a table function can collect rows only during eval");
        }
        result.codec.write(result.converter.toInternalOrNull(row), output.flag(true));
    }

    @Override
    public void close() {
        try {
            function.close();
        } catch (Exception error) {
            error.printStackTrace();
        }
    }
}
