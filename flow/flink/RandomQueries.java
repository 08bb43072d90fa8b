import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.dag.Pipeline;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.PipelineExecutor;
import org.apache.flink.core.execution.PipelineExecutorFactory;
import org.apache.flink.core.execution.PipelineExecutorServiceLoader;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.runtime.minicluster.MiniClusterJobClient;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.graph.StreamGraph;
import org.apache.flink.table.api.Schema;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.types.Row;
import org.apache.flink.types.RowKind;

/**
 * Runs the exported cases of a folder on Flink, and prints one line for each, as README.md
 * describes. Its argument is that folder.
 */
public class RandomQueries {
    private static final String COLUMNS = "a BIGINT, b BIGINT, c BIGINT, m BIGINT";

    /** What a query runs on. The last is the final tables in Flink's batch mode. */
    private enum Mode { CHANGES, FINAL_TABLES, BATCH }

    private static SharedCluster cluster;

    public static void main(String[] args) throws Exception {
        // Flink prints generated code that it cannot compile.
        var recording = System.out;
        System.setOut(System.err);

        cluster = new SharedCluster();
        var names = Files.list(Path.of(args[0])).map(file -> file.getFileName().toString());
        for (int seed : names.mapToInt(Integer::parseInt).sorted().toArray()) {
            var text = Files.readString(Path.of(args[0], "" + seed));
            var parts = new HashMap<String, List<String>>();
            for (var line : text.lines().toList()) {
                var fields = line.split("\t", 2);
                parts.computeIfAbsent(fields[0], name -> new ArrayList<>()).add(fields[1]);
            }
            var stream = attempt(seed, parts, Mode.CHANGES);
            var expected = parts.getOrDefault("expected", List.of(stream)).get(0);
            var finalTables = stream.equals(expected) ? "-" : attempt(seed, parts, Mode.FINAL_TABLES);
            if (!stream.equals(expected) && !finalTables.equals(expected)) {
                finalTables = attempt(seed, parts, Mode.BATCH);
            }
            recording.println(seed + " " + digest(text) + " " + stream + " " + finalTables);
        }
        System.exit(0);
    }

    private static String digest(String text) {
        return String.format("%08x", text.hashCode());
    }

    private static String attempt(int seed, Map<String, List<String>> parts, Mode mode) throws Exception {
        try {
            return digest(String.join(";", run(parts, mode)));
        } catch (Exception | AssertionError error) {
            Throwable cause = error;
            while (cause.getCause() != null) {
                cause = cause.getCause();
            }
            var firstLine = cause.toString().lines().findFirst().orElse("");
            System.err.println(seed + " " + mode + ": " + firstLine);

            // A task that fails can take its task manager with it.
            cluster.running.closeAsync();
            cluster = new SharedCluster();
            return "FAILED";
        }
    }

    private static List<String> run(Map<String, List<String>> parts, Mode mode) throws Exception {
        var isFinal = mode != Mode.CHANGES;
        var configuration = new Configuration();
        configuration.setString("execution.runtime-mode", mode == Mode.BATCH ? "batch" : "streaming");
        configuration.setString("parallelism.default", "1");
        // These need the stream graph, and the shared cluster is given a job graph.
        configuration.setString("table.optimizer.adaptive-broadcast-join.strategy", "none");
        configuration.setString("table.optimizer.skewed-join-optimization.strategy", "none");
        configuration.setString("execution.target", SharedCluster.NAME);
        configuration.setString("collect-sink.batch-size.max", "64kb");
        var environment = new StreamExecutionEnvironment(cluster, configuration, RandomQueries.class.getClassLoader());
        var tables = StreamTableEnvironment.create(environment);

        // On the final tables no row is late.
        var delay = isFinal ? "59" : parts.get("delay").get(0);
        var time = ", ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '" + delay + "' SECOND";
        for (var name : List.of("s1", "s2", "cdc", "keyless", "ups")) {
            var lines = parts.getOrDefault(isFinal ? "final_" + name : name, List.of());
            if (name.startsWith("s")) {
                declare(tables, name, COLUMNS + time, "json", lines);
            } else if (isFinal) {
                declare(tables, name, COLUMNS, "json", lines);
            } else if (name.equals("ups")) {
                declareUpserts(environment, tables, lines);
            } else {
                var key = name.equals("cdc") ? ", PRIMARY KEY (a) NOT ENFORCED" : "";
                declare(tables, name, COLUMNS + key, "debezium-json", lines);
            }
        }

        var statements = parts.get("sql");
        statements.subList(0, statements.size() - 1).forEach(tables::executeSql);
        var rows = new ArrayList<String>();
        try (var changes = tables.executeSql(statements.get(statements.size() - 1)).collect()) {
            changes.forEachRemaining(change -> apply(rows, change));
        }
        rows.sort(Comparator.naturalOrder());
        return rows;
    }

    private static void apply(List<String> rows, Row change) {
        var row = IntStream.range(0, change.getArity())
                .mapToObj(index -> String.valueOf(change.getField(index)))
                .collect(Collectors.joining(","));
        if (change.getKind() == RowKind.INSERT || change.getKind() == RowKind.UPDATE_AFTER) {
            rows.add(row);
        } else {
            rows.remove(row);
        }
    }

    private static void declare(
            StreamTableEnvironment tables, String name, String columns, String format, List<String> lines)
            throws IOException {
        var file = Files.write(Path.of(name + ".json").toAbsolutePath(), lines);
        tables.executeSql(String.format(
                "CREATE TABLE %s (%s) WITH ('connector' = 'filesystem', 'path' = '%s', 'format' = '%s')",
                name, columns, file, format));
    }

    /** The changelog of 'upsert-kafka', without a broker. */
    private static void declareUpserts(
            StreamExecutionEnvironment environment, StreamTableEnvironment tables, List<String> lines) {
        var rows = new ArrayList<Row>();
        for (var line : lines) {
            var cells = line.split(",", -1);
            var row = new Row(cells[0].equals("+") ? RowKind.UPDATE_AFTER : RowKind.DELETE, 4);
            for (int index = 0; index < 3; index++) {
                row.setField(index, cells[index + 1].isEmpty() ? null : Long.valueOf(cells[index + 1]));
            }
            row.setField(3, 0L);
            rows.add(row);
        }
        var names = new String[] {"a", "b", "c", "m"};
        var type = Types.ROW_NAMED(names, Types.LONG, Types.LONG, Types.LONG, Types.LONG);
        var schema = Schema.newBuilder()
                .column("a", "BIGINT NOT NULL")
                .column("b", "BIGINT")
                .column("c", "BIGINT")
                .column("m", "BIGINT")
                .primaryKey("a")
                .build();
        var changes = environment.fromData(rows, type);
        tables.createTemporaryView("ups", tables.fromChangelogStream(changes, schema, ChangelogMode.upsert()));
    }

    /** Runs all jobs on one cluster. Starting a cluster costs more than a case does. */
    private static class SharedCluster
            implements PipelineExecutorServiceLoader, PipelineExecutorFactory, PipelineExecutor {
        static final String NAME = "shared";

        private final MiniCluster running;

        SharedCluster() throws Exception {
            var configuration = new Configuration();
            configuration.setString("rest.bind-address", "127.0.0.1");
            configuration.setString("rest.bind-port", "0");
            configuration.setString("jobmanager.bind-host", "127.0.0.1");
            configuration.setString("taskmanager.bind-host", "127.0.0.1");
            configuration.setString("taskmanager.memory.managed.size", "512mb");
            configuration.setString("heartbeat.timeout", "10 min");
            configuration.setString("pekko.ask.timeout", "10 min");
            running = new MiniCluster(new MiniClusterConfiguration.Builder()
                    .setConfiguration(configuration)
                    .setNumSlotsPerTaskManager(4)
                    .build());
            running.start();
        }

        @Override
        public CompletableFuture<JobClient> execute(Pipeline pipeline, Configuration unused, ClassLoader loader) {
            var keepsCluster = MiniClusterJobClient.JobFinalizationBehavior.NOTHING;
            return running.submitJob(((StreamGraph) pipeline).getJobGraph())
                    .thenApply(job -> new MiniClusterJobClient(job.getJobID(), running, loader, keepsCluster));
        }

        @Override
        public PipelineExecutorFactory getExecutorFactory(Configuration unused) {
            return this;
        }

        @Override
        public PipelineExecutor getExecutor(Configuration unused) {
            return this;
        }

        @Override
        public Stream<String> getExecutorNames() {
            return Stream.of(NAME);
        }

        @Override
        public String getName() {
            return NAME;
        }

        @Override
        public boolean isCompatibleWith(Configuration unused) {
            return true;
        }
    }
}
