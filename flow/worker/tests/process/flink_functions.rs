//! Functions in Java classes and PyFlink modules, with what `scripts/setup.sh functions` installs.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::broker::{Broker, EARLIEST};
use crate::cache;
use crate::connectors::installed;
use crate::harness::{Process, Workspace, wait_until};

const JAVA: &str = "CREATE FUNCTION obey AS 'Samples$Obey' USING JAR 'samples.jar';";
const PYTHON: &str =
    "SET 'python.files' = 'samples.py'; CREATE FUNCTION obey AS 'samples.obey' LANGUAGE PYTHON;";

pub(crate) fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// `FLINK_HOME` chooses another release.
pub(crate) fn flink_home() -> PathBuf {
    std::env::var_os("FLINK_HOME").map_or_else(|| installed("pyflink/flink"), PathBuf::from)
}

fn files(directory: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(directory).expect("`scripts/setup.sh functions` installs Flink");
    entries.map(|entry| entry.unwrap().path()).collect()
}

pub(crate) fn add_samples(workspace: &Workspace) {
    let (sources, lib) = (source("flink/functions"), flink_home().join("lib"));
    let texts = Vec::from_iter(files(&sources).iter().map(|it| fs::read(it).ok()));
    // The names of the jars have Flink's version.
    let built = cache::directory("flink-samples", (texts, files(&lib)), |directory| {
        let mut build = Command::new(sources.join("build.sh"));
        Process::spawn(build.arg(lib.join("*")).current_dir(directory)).succeeds();
    });
    for name in ["samples.jar", "samples.py"] {
        workspace.write(name, fs::read(built.join(name)).unwrap());
    }
}

fn flow(workspace: &Workspace, arguments: &str) -> Process {
    Process::spawn(
        workspace
            .command(arguments)
            .env("PATH", std::env::var_os("PATH").unwrap())
            .env("FLINK_HOME", flink_home())
            .env("THALWEG_FLOW_PYTHON", installed("pyflink/bin/python")),
    )
}

#[track_caller]
fn assert_logged(process: &Process, texts: &[&str]) {
    for text in texts {
        assert!(process.stderr().contains(text), "expected: {text}");
    }
}

/// Passes the topic `name` through the function `obey` into `name_out`.
fn obeying(broker: &Broker, declaration: &str, name: &str) -> String {
    let output = format!("{name}_out");
    broker.create(name, 1);
    broker.create(&output, 1);
    let tables = broker.table(name, "v STRING", EARLIEST) + &broker.table(&output, "v STRING", "");
    format!("{declaration}{tables}INSERT INTO {output} SELECT obey(v) FROM {name} WHERE v <> ''")
}

fn order(broker: &Broker, topic: &str, orders: &[&str]) {
    let records = Vec::from_iter(orders.iter().map(|it| format!(r#"{{"v":"{it}"}}"#)));
    broker.produce(topic, &Vec::from_iter(records.iter().map(String::as_str)));
}

#[test]
fn the_driver_is_compiled_from_its_sources() {
    let script = "grep -q sources-$(cat *.java | sha256sum | cut -c 1-64) driver.jar";
    let mut shell = Command::new("sh");
    shell
        .args(["-c", script])
        .env("LC_ALL", "C")
        .current_dir(source("udf/java"));
    assert_eq!(
        Process::spawn(&mut shell).exit_code(),
        Some(0),
        "run flow/udf/java/build.sh"
    );
}

#[test]
fn results_equal_those_of_flink() {
    crate::flink::compare("functions", "", |workspace| {
        add_samples(workspace);
        // This leaves the JVM without a compiler.
        flow(
            workspace,
            "run job.sql -e JDK_JAVA_OPTIONS=--limit-modules=java.se,jdk.unsupported",
        )
    });
}

#[test]
fn a_function_that_fails_stops_only_its_job_with_its_stack_and_the_offset() {
    let (broker, workspace) = (Broker::start(), Workspace::new(""));
    add_samples(&workspace);
    let command = |text: &str| flow(&workspace, &format!("{text} -b {}", broker.address));
    let deploy = |declaration, name: &str| {
        workspace.write("job.sql", obeying(&broker, declaration, name));
        command(&format!("deploy job.sql --name {name}")).succeeds();
    };
    let logged = |job: &str, text: &str| {
        let logs = || command(&format!("logs {job}")).succeeds();
        wait_until(text, || logs().contains(text));
        logs()
    };

    deploy(JAVA, "bystander");
    let forbidding = command("worker --allow-python");
    logged("bystander", "--allow-java");
    forbidding.stops();

    let failures = [
        (
            JAVA,
            "throw",
            [
                "IllegalStateException: as ordered",
                "Obey.eval(Samples.java:",
            ],
        ),
        (
            JAVA,
            "hang",
            ["--operator-timeout", "Obey.eval(Samples.java:"],
        ),
        (JAVA, "exit", ["System.exit", "Obey.eval(Samples.java:"]),
        (JAVA, "halt", ["Java process ended", "exit status: 4"]),
        (
            PYTHON,
            "throw",
            ["ValueError: as ordered", "samples.py\", line"],
        ),
        (PYTHON, "hang", ["--operator-timeout", "time.sleep"]),
        (PYTHON, "exit", ["SystemExit: 3", "sys.exit"]),
        (PYTHON, "halt", ["Python process ended", "exit status: 4"]),
    ];
    for (index, (declaration, how, _)) in failures.iter().enumerate() {
        deploy(declaration, &format!("t{index}"));
        order(&broker, &format!("t{index}"), &["", "a", how, "b"]);
    }
    let mut worker = command("worker --allow-java --allow-python --operator-timeout 8s");
    for (index, (_, _, texts)) in failures.iter().enumerate() {
        wait_until("the job fails", || {
            worker.stderr().contains(&format!("job 't{index}' failed"))
        });
        let logs = logged(&format!("t{index}"), "offset 2: function obey: ");
        // What a function throws may quote a record, so only the worker's own log has it.
        assert!(!logs.contains(": as ordered"), "{logs}");
        let log = worker.stderr();
        let own = log.split(&format!("job 't{index}' failed")).nth(1).unwrap();
        let own = own.split("job 't").next().unwrap();
        assert!(texts.iter().all(|text| own.contains(text)), "{log}");
    }

    order(&broker, "bystander", &["print"]);
    logged("bystander", "printed as ordered");
    wait_until("the result", || {
        broker.values("bystander_out") == [r#"{"v":"print"}"#]
    });
    worker.signal("TERM");
    assert_eq!(worker.exit_code(), Some(0));
    assert_logged(&worker, &["bystander/Java: closed"]);

    workspace.write("samples.jar", "another build");
    let _worker = command("worker --allow-java");
    logged(
        "bystander",
        "samples.jar is not the file with which the job was deployed",
    );
}

#[test]
fn check_refuses_what_a_loaded_function_cannot_do() {
    let workspace = Workspace::new(&format!(
        "{JAVA} SET 'python.files' = 'samples.py';
         CREATE FUNCTION total AS 'Aggregates$Total';
         CREATE FUNCTION summed AS 'samples.total' LANGUAGE PYTHON;
         CREATE FUNCTION countdown AS 'Samples$Countdown';
         CREATE VIEW t (k, v) AS VALUES (1, 2);
         SELECT k FROM t WHERE total(v) > 1; SELECT total('a') FROM t; SELECT summed(v) FROM t;
         SELECT obey(v) FROM t; SELECT countdown(v) FROM t"
    ));
    add_samples(&workspace);
    let mut check = flow(&workspace, "check job.sql");
    assert_eq!(check.exit_code(), Some(1));
    assert_logged(
        &check,
        &[
            "the aggregate TOTAL is not allowed here",
            "Total(CHAR(1) NOT NULL)",
            "function summed: samples.total is an aggregate function",
            "Obey(INT)",
            "function countdown: it is a table function",
        ],
    );
}

/// Flink refuses both queries.
#[test]
fn an_aggregate_needs_neither_retract_nor_merge_and_may_have_legacy_types() {
    let workspace = Workspace::new(
        "CREATE FUNCTION best AS 'Aggregates$Best' USING JAR 'samples.jar';
         CREATE FUNCTION legacy AS 'Aggregates$Legacy';
         CREATE TABLE t (k STRING, v INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '1' HOUR)
           WITH ('connector' = 'filesystem', 'path' = 't.csv', 'format' = 'csv');
         SELECT 'best', best(v, k) FROM (SELECT k, SUM(v) AS v FROM t GROUP BY k);
         SELECT 'session', legacy(v, ts) FROM t GROUP BY SESSION(ts, INTERVAL '3' SECOND)",
    );
    add_samples(&workspace);
    let rows = [("a", 5, 1), ("b", 3, 5), ("c", 4, 3), ("a", -4, 9)];
    let rows = rows.map(|(k, v, second)| format!("{k},{v},2024-01-01 00:00:0{second}\n"));
    workspace.write("t.csv", rows.concat());
    let printed = flow(&workspace, "run job.sql").succeeds();
    let mut results = crate::flink::final_table(&printed);
    results.sort();
    assert_eq!(
        results,
        [
            "[best, +I[4, c]]",
            "[session, +I[-4, 2024-01-01 00:00:09.0]]",
            "[session, +I[12, 2024-01-01 00:00:05.0]]",
        ]
    );
}

#[test]
fn what_is_missing_is_a_warning_for_check_and_an_error_for_run() {
    let workspace = Workspace::new("");
    let bare: fn(&Workspace, &str) -> Process =
        |workspace, arguments| Process::spawn(workspace.command(arguments).env("PATH", "/none"));
    let without_jars = format!("SET 'thalweg.flink.lib' = '.'; {JAVA}");
    let remote = format!("ADD JAR 's3://key:secret@bucket/f.jar?token=secret'; {JAVA}");
    for (start, declaration, cause) in [
        (bare, JAVA, "set FLINK_HOME"),
        (bare, &without_jars, "cannot run java"),
        (bare, PYTHON, "cannot run python3"),
        (flow, &without_jars, "flink-dist jar is missing"),
        (flow, &remote, "no local file s3://…/f.jar or samples.jar"),
        (flow, PYTHON, "No module named 'samples'"),
    ] {
        workspace.write("job.sql", format!("{declaration} SELECT obey('a')"));
        let mut check = start(&workspace, "check job.sql");
        assert_eq!(check.exit_code(), Some(0));
        assert_logged(
            &check,
            &["warning: job.sql: the types of function obey", cause],
        );
        start(&workspace, "run job.sql").fails_with(cause);
    }

    // It may be an aggregate function.
    let grouped = "SELECT k, obey(v), obey(DISTINCT v) FILTER (WHERE k > 1) FROM t GROUP BY k;
        SELECT obey(v) OVER (ORDER BY k) FROM t";
    let script = format!("{JAVA} CREATE VIEW t (k, v) AS VALUES (1, 2); {grouped}");
    workspace.write("job.sql", script);
    bare(&workspace, "check job.sql").succeeds();

    workspace.write("job.sql", format!("{JAVA} SELECT 1"));
    assert!(bare(&workspace, "run job.sql").succeeds().contains("[1]"));
}
