import org.apache.flink.table.functions.ScalarFunction;

/** The function of the benchmark scenario `functions`. */
@SuppressWarnings("serial")
public class Mask extends ScalarFunction {
    public String eval(String text, Integer shown) {
        int hidden = text.length() - shown;
        return "*".repeat(hidden) + text.substring(hidden);
    }
}
