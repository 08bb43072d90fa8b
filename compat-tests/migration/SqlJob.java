import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableEnvironment;

/** A job for `flink run`: submits the statements of an SQL file. */
public final class SqlJob {
    private SqlJob() {}

    public static void main(String[] arguments) throws Exception {
        var tables = TableEnvironment.create(EnvironmentSettings.inStreamingMode());
        for (var statement : Files.readString(Path.of(arguments[0])).split(";\n")) {
            tables.executeSql(statement);
        }
    }
}
