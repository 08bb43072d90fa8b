import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Scanner;
import java.util.regex.Pattern;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;

/**
 * Flink's side of the benchmark. Each input line is the path of a script to run, or empty to collect garbage.
 * One output line follows when that is done.
 */
public class ScriptRunner {
    private static final Pattern SET = Pattern.compile("SET '(.*)' = '(.*)';\n");

    public static void main(String[] args) {
        try (var input = new Scanner(System.in)) {
            while (input.hasNextLine()) {
                var path = input.nextLine();
                if (path.isEmpty()) {
                    System.gc();
                } else {
                    run(Files.readString(Path.of(path)).replaceAll("(?m)^--.*\n", ""));
                }
                System.out.println("done");
            }
        } catch (Exception | Error error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    private static void run(String script) throws Exception {
        var settings = new Configuration();
        settings.setString("rest.bind-address", "127.0.0.1");
        settings.setString("jobmanager.bind-host", "127.0.0.1");
        settings.setString("restart-strategy.type", "none");
        settings.setString("execution.checkpointing.dir", Path.of("checkpoints").toUri().toString());
        SET.matcher(script).results().forEach(set -> settings.setString(set.group(1), set.group(2)));
        var tables = TableEnvironment.create(settings);
        for (var statement : SET.matcher(script).replaceAll("").split(";\n")) {
            tables.executeSql(statement).await();
        }
    }
}
