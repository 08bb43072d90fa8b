package thalweg;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.function.UnaryOperator;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.catalog.DataTypeFactory;
import org.apache.flink.table.data.conversion.DataStructureConverters;
import org.apache.flink.table.expressions.ValueLiteralExpression;
import org.apache.flink.table.functions.FunctionDefinition;
import org.apache.flink.table.types.DataType;
import org.apache.flink.table.types.inference.CallContext;
import org.apache.flink.table.types.inference.TypeInferenceUtil;
import org.apache.flink.table.types.logical.LogicalTypeRoot;
import org.apache.flink.table.types.utils.DataTypeUtils;

/** What a script passes to a function, as Flink's type inference wants to see it. */
final class Arguments implements CallContext {
    private final DataTypeFactory factory;
    private final FunctionDefinition function;
    private final List<DataType> types = new ArrayList<>();
    /** Null for an argument that is no literal. */
    private final List<Optional<Object>> literals = new ArrayList<>();

    Arguments(DataTypeFactory factory, FunctionDefinition function, Request request) {
        this.factory = factory;
        this.function = function;
        for (int left = request.count(); left > 0; left--) {
            var type = factory.createDataType(request.text());
            var codec = new Codec(type.getLogicalType());
            types.add(type);
            literals.add(request.flag() ? Optional.ofNullable(codec.read(request)) : null);
        }
    }

    /**
     * The worker cannot tell of every expression that it is never NULL. So if no signature takes
     * NULL, the arguments are assumed to have none, first at the top and then at any depth.
     */
    TypeInferenceUtil.Result infer() {
        List<UnaryOperator<DataType>> assumptions = List.of(
                type -> type,
                Arguments::required,
                type -> DataTypeUtils.transform(type, Arguments::required));
        ValidationException first = null;
        for (var assumption : assumptions) {
            types.replaceAll(assumption);
            try {
                var inference = function.getTypeInference(factory);
                return TypeInferenceUtil.runTypeInference(inference, this, null);
            } catch (ValidationException error) {
                first = first == null ? error : first;
            }
        }

        var causes = new ArrayList<String>();
        for (Throwable cause = first; cause != null; cause = cause.getCause()) {
            causes.add(cause.getMessage());
        }
        throw new Driver.Refusal(String.join("\n", causes));
    }

    private static DataType required(DataType type) {
        return type.getLogicalType().is(LogicalTypeRoot.NULL) ? type : type.notNull();
    }

    @Override
    public DataTypeFactory getDataTypeFactory() {
        return factory;
    }

    @Override
    public FunctionDefinition getFunctionDefinition() {
        return function;
    }

    @Override
    public boolean isArgumentLiteral(int position) {
        return literals.get(position) != null;
    }

    @Override
    public boolean isArgumentNull(int position) {
        return isArgumentLiteral(position) && literals.get(position).isEmpty();
    }

    @Override
    public <T> Optional<T> getArgumentValue(int position, Class<T> wanted) {
        if (!isArgumentLiteral(position)) {
            return Optional.empty();
        }
        return literals.get(position)
                .map(it -> DataStructureConverters.getConverter(types.get(position)).toExternal(it))
                .flatMap(value -> new ValueLiteralExpression(value).getValueAs(wanted));
    }

    @Override
    public String getName() {
        return function.getClass().getSimpleName();
    }

    @Override
    public List<DataType> getArgumentDataTypes() {
        return types;
    }

    @Override
    public Optional<DataType> getOutputDataType() {
        return Optional.empty();
    }

    @Override
    public boolean isGroupedAggregation() {
        return false;
    }
}
