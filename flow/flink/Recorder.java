import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableDescriptor;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.util.FileUtils;

/**
 * Runs each case NAME.sql on Flink and writes its result to NAME.out, as README.md describes.
 * Arguments: this folder, and a regular expression for names. The working directory holds data/.
 */
public class Recorder {
    private static final Pattern SET = Pattern.compile("SET '(.*)' = '(.*)'");
    private static final Pattern CHANGE = Pattern.compile("(\\w+> |)([+-])[IUD](\\[.*)");
    private static final Path OUTPUT = Path.of("out");

    public static void main(String[] args) throws Exception {
        var prelude = Files.readString(Path.of(args[0], "prelude.sql"));
        int status = 0;
        for (var file : files(Path.of(args[0]))) {
            var name = file.getFileName().toString();
            var isCase = name.endsWith(".sql") && !name.equals("prelude.sql");
            if (!isCase || !Pattern.compile(args[1]).matcher(name).find()) {
                continue;
            }
            List<String> result = List.of("FAILED");
            Throwable failure = null;
            try {
                result = run(prelude + Files.readString(file), name.startsWith("changes_"));
            } catch (Exception | AssertionError error) {
                failure = error;
                while (failure.getCause() != null) {
                    failure = failure.getCause();
                }
            }
            if (name.startsWith("fails_") == (failure != null) && !result.isEmpty()) {
                Files.write(file.resolveSibling(name.replace(".sql", ".out")), result);
            } else {
                System.err.print("NOT RECORDED ");
                status = 1;
            }
            System.err.println(name + ": " + (failure == null ? result.size() + " rows" : failure));
        }
        System.exit(status);
    }

    private static List<String> run(String script, boolean keepsChanges) throws Exception {
        FileUtils.deleteDirectory(OUTPUT.toFile());
        Files.createDirectory(OUTPUT);
        var printed = new ByteArrayOutputStream();
        System.setOut(new PrintStream(printed, true, UTF_8));
        boolean batch = script.contains("'execution.runtime-mode' = 'batch'");
        var tables = TableEnvironment.create(batch ? EnvironmentSettings.inBatchMode() : EnvironmentSettings.inStreamingMode());
        tables.getConfig().set("parallelism.default", "1");
        tables.getConfig().set("rest.bind-address", "127.0.0.1");
        // A statement ends at a semicolon, unless an indented line or the END of a set follows.
        for (var text : script.replaceAll("(?m)^--.*\n", "").split(";\n(?! |END)")) {
            var statement = text.strip();
            var set = SET.matcher(statement);
            if (set.matches()) {
                tables.getConfig().set(set.group(1), set.group(2));
            } else if (statement.matches("(?is)(SELECT|WITH)\\b.*")) {
                var print = TableDescriptor.forConnector("print").build();
                tables.sqlQuery(statement).executeInsert(print).await();
            } else {
                tables.executeSql(statement).await();
            }
        }
        if (keepsChanges) {
            var changes = new ArrayList<String>();
            printed.toString(UTF_8).lines().forEach(line -> changes.add(changes.size() + 1 + ": " + line));
            return changes;
        }
        var rows = finalTable(printed.toString(UTF_8));
        for (var file : files(OUTPUT)) {
            Files.readAllLines(file).forEach(line -> rows.add(file.getParent() + ": " + line));
        }
        rows.sort(null);
        return rows;
    }

    private static List<String> finalTable(String changes) {
        var rows = new ArrayList<String>();
        for (var line : changes.lines().toList()) {
            var change = CHANGE.matcher(line);
            if (!change.matches()) {
                throw new IllegalStateException("not a row: " + line);
            }
            var row = change.group(1) + change.group(3);
            if (change.group(2).equals("+")) {
                rows.add(row);
            } else if (!rows.remove(row)) {
                throw new IllegalStateException("retracts an absent row: " + line);
            }
        }
        return rows;
    }

    private static List<Path> files(Path folder) throws IOException {
        try (var paths = Files.walk(folder)) {
            return paths.filter(Files::isRegularFile).sorted().toList();
        }
    }
}
