//! Stops a job, does what its message says, and compares the results.

use std::collections::BTreeMap;

use crate::broker::{BOUNDED, Broker, EARLIEST, text};
use crate::connectors::rig::logs;
use crate::harness::{Process, Workspace, wait_until};

const SUMS: &str = "SELECT k, SUM(n) FROM events GROUP BY k";
const FIRST: [&str; 2] = [r#"{"k":1,"n":10}"#, r#"{"k":2,"n":20}"#];
const LATER: &str = r#"{"k":1,"n":5}"#;

/// A job that reads the topic `events`, and keeps a number for each key in `totals`.
struct Rig {
    broker: Broker,
    workspace: Workspace,
}

impl Rig {
    fn new() -> Self {
        let rig = Self {
            broker: Broker::start(),
            workspace: Workspace::new(""),
        };
        rig.edit("", EARLIEST, SUMS);
        rig
    }

    /// Writes the script, with further columns and the options of its source.
    fn edit(&self, columns: &str, options: &str, query: &str) {
        let source = self
            .broker
            .table("events", &format!("k INT, n INT{columns}"), options);
        let sink = self.broker.upsert_table("totals", "k INT, n INT", "");
        self.workspace.write(
            "job.sql",
            format!("{source}{sink}INSERT INTO totals {query}"),
        );
    }

    fn run(&self, flags: &str) -> Process {
        self.workspace
            .flow(&format!("run job.sql -b {} {flags}", self.broker.address))
    }

    fn totals(&self) -> String {
        let latest = BTreeMap::from_iter(
            self.broker
                .read("totals", |it| (text(it.key), text(it.value))),
        );
        let rows = latest
            .values()
            .map(|it| serde_json::from_str::<serde_json::Value>(it).unwrap());
        Vec::from_iter(
            rows.filter(|it| !it.is_null())
                .map(|it| format!("{}={}", it["k"], it["n"])),
        )
        .join(" ")
    }

    #[track_caller]
    fn gives(&self, flags: &str, expected: &str) {
        let mut job = self.run(flags);
        wait_until(expected, || self.totals() == expected || !job.is_running());
        job.stops();
        assert_eq!(self.totals(), expected);
    }

    fn with_first_results(self) -> Self {
        self.broker.produce("events", &FIRST);
        self.gives("", "1=10 2=20");
        self
    }
}

#[test]
fn a_job_starts_after_each_obstacle_is_removed_as_advised() {
    let rig = Rig::new();
    rig.broker.create("_flow-job-changelog", 1);
    rig.run("").fails_with("has not created it; delete it");
    rig.broker.delete("_flow-job-changelog");

    let group = ", 'properties.group.id' = 'g'";
    rig.edit("", "", SUMS);
    rig.run("").fails_with("requires 'properties.group.id'");
    rig.edit("", group, SUMS);
    rig.run("").fails_with("`thalweg topic create events`");
    rig.broker.admin("topic create events");
    rig.run("").fails_with("or 'properties.auto.offset.reset'");
    rig.edit(
        "",
        &format!("{group}, 'properties.auto.offset.reset' = 'earliest'"),
        SUMS,
    );
    rig.with_first_results();
}

#[test]
fn a_reset_after_the_loss_of_the_state_counts_the_whole_input() {
    let rig = Rig::new().with_first_results();
    rig.broker.delete("_flow-job-changelog");
    rig.broker.produce("events", &[LATER]);
    rig.run("").fails_with("is gone; --reset");
    rig.gives("--reset", "1=15 2=20");
}

#[test]
fn a_reset_after_the_loss_of_the_input_needs_consent_and_leaves_no_stale_key() {
    let rig = Rig::new().with_first_results();
    rig.broker.delete("events");
    rig.broker.produce("events", &[LATER]);
    rig.run("").fails_with("--reset");
    rig.run("--reset").fails_with("--allow-inexact");
    assert_eq!(rig.totals(), "1=10 2=20");
    rig.gives("--reset --allow-inexact", "1=5");
}

#[test]
fn a_reset_reopens_final_results() {
    let rig = Rig::new();
    let script = |options: &str| {
        rig.edit(", ts AS TO_TIMESTAMP_LTZ(n, 0), WATERMARK FOR ts AS ts - INTERVAL '1' MINUTE", options,
        "SELECT k, SUM(n) FROM TUMBLE(TABLE events, DESCRIPTOR(ts), INTERVAL '1' MINUTE) GROUP BY k, window_start, window_end")
    };
    script(&format!("{EARLIEST}{BOUNDED}"));
    rig.broker.produce("events", &FIRST);
    rig.run("").succeeds();
    rig.broker.produce("events", &[LATER, r#"{"k":3,"n":999}"#]);
    script(EARLIEST);
    let mut job = rig.run("");
    job.exit_code();
    assert!(job.stderr().contains("its results are final; --reset"));
    rig.gives("--reset", "1=15 2=20");
}

#[test]
fn both_options_continue_past_a_record_that_cannot_be_decoded() {
    for option in [
        "'scan.dead-letter-topic' = 'dead'",
        "'value.json.ignore-parse-errors' = 'true'",
    ] {
        let rig = Rig::new().with_first_results();
        rig.broker.produce("events", &["text", LATER]);
        rig.run("")
            .fails_with("set 'scan.dead-letter-topic' or the format's 'ignore-parse-errors'");
        rig.edit("", &format!("{EARLIEST}, {option}"), SUMS);
        rig.gives("", "1=15 2=20");
    }
}

#[test]
fn a_row_without_an_event_time_is_filtered_out_or_given_one() {
    for (time, filter, expected) in [
        ("n", "WHERE n IS NOT NULL", "1=1 2=1"),
        ("COALESCE(n, 30)", "", "1=2 2=1"),
    ] {
        let rig = Rig::new();
        let script = |time, filter| {
            rig.edit(&format!(", ts AS TO_TIMESTAMP_LTZ({time}, 0), WATERMARK FOR ts AS ts"), EARLIEST,
            &format!("SELECT k, CAST(COUNT(*) AS INT) FROM events {filter} GROUP BY k, TUMBLE(ts, INTERVAL '1' MINUTE)"))
        };
        script("n", "");
        rig.broker.produce("events", &FIRST);
        let job = rig.run("");
        wait_until("the job has state", || {
            rig.broker.committed("thalweg-flow-job") == 2
        });
        rig.broker
            .produce("events", &[r#"{"k":1}"#, r#"{"k":3,"n":999}"#]);
        job.fails_with("filter such rows out or give them a time with COALESCE");
        script(time, filter);
        rig.gives("", expected);
    }
}

#[test]
fn a_result_table_is_computed_again_and_takes_a_wider_type() {
    let rig = Rig::new();
    let create = "CREATE TABLE totals WITH ('value.format' = 'json') AS SELECT k, SUM(n) AS n FROM events GROUP BY k";
    rig.workspace.write("job.sql", create);
    let rig = rig.with_first_results();
    rig.broker.delete("totals");
    rig.run("").fails_with("--reset computes them again");
    rig.gives("--reset", "1=10 2=20");

    rig.broker
        .produce("events", &[r#"{"k":1,"n":0.5}"#, r#"{"k":2,"n":0.5}"#]);
    rig.run("").fails_with("declare a table with a wider type");
    let declare = |kind: &str| {
        let source = rig.broker.table(
            "events",
            &format!("k BIGINT, n {kind}"),
            &format!("{EARLIEST}{BOUNDED}"),
        );
        rig.workspace.write("job.sql", source + create);
    };
    declare("DOUBLE");
    rig.run("").succeeds();
    assert_eq!(rig.totals(), "1=10.5 2=20.5");

    // A decimal cannot hold every stored double.
    declare("DECIMAL(10, 1)");
    rig.broker.produce("events", &[LATER]);
    rig.run("").fails_with("--reset creates the table again");
    rig.run("--reset").succeeds();
    assert_eq!(rig.totals(), "1=15.5 2=20.5");
}

#[test]
fn an_integer_that_an_inferred_double_would_round_needs_a_declared_table_or_a_cast() {
    const HUGE: &str = r#"{"k":1,"n":100000000000000000001}"#;
    let view = |n: &str| {
        format!(
            "CREATE TABLE totals WITH ('value.format' = 'json') AS
            SELECT k, CAST(max({n}) - 100000000000000000000 AS INT) AS n FROM events WHERE {n} > 1000 GROUP BY k"
        )
    };
    for is_declared in [true, false] {
        let rig = Rig::new();
        rig.broker
            .produce("events", &[r#"{"k":1,"n":0.5}"#, r#"{"k":2,"n":1e20}"#]);
        rig.workspace.write("job.sql", view("n"));
        rig.gives("", "2=0");
        rig.broker.produce("events", &[HUGE]);
        rig.run("").fails_with("declare a table with a wider type");

        if is_declared {
            let columns = "k BIGINT, n DECIMAL(38, 2)";
            let source = rig.broker.table("events", columns, EARLIEST);
            rig.workspace.write("job.sql", source + &view("n"));
            rig.gives("", "1=1 2=0");
        } else {
            // The reset creates the topic again, so it is read only after the job has ended.
            let bounded = "events /*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */";
            let cast = view("CAST(n AS DOUBLE PRECISION)").replace("events", bounded);
            rig.workspace.write("job.sql", cast);
            rig.run("--reset").succeeds();
            assert_eq!(rig.totals(), "1=0 2=0");
        }
    }
}

#[test]
fn a_job_continues_without_the_records_that_expired_unread() {
    let rig = Rig::new().with_first_results();
    rig.broker.produce("events", &[FIRST[1], LATER]);
    rig.broker
        .admin("topic delete-records events --before-offset 3 --yes");
    rig.run("")
        .fails_with("'earliest' to continue without them");
    rig.edit(
        "",
        &format!("{EARLIEST}, 'properties.auto.offset.reset' = 'earliest'"),
        SUMS,
    );
    rig.gives("", "1=15 2=20");
}

#[test]
fn a_longer_time_to_live_removes_the_result_of_an_expired_row() {
    let rig = Rig::new();
    let script = |ttl| {
        let source = rig
            .broker
            .table("events", "k INT, n INT", EARLIEST)
            .replace("'json'", "'debezium-json'");
        let sink = rig.broker.upsert_table("totals", "k INT, n INT", "");
        rig.workspace.write(
            "job.sql",
            format!(
                "SET 'table.exec.state.ttl' = '{ttl}'; {source}{sink}INSERT INTO totals {SUMS}"
            ),
        );
    };
    script("1 ms");
    for row in FIRST {
        rig.broker
            .produce("events", &[&format!(r#"{{"op":"c","after":{row}}}"#)]);
    }
    rig.gives("", "1=10 2=20");
    rig.broker.produce(
        "events",
        &[&format!(r#"{{"op":"d","before":{}}}"#, FIRST[0])],
    );
    let job = rig.run("");
    wait_until("the job warns", || {
        job.stderr().contains("raise table.exec.state.ttl")
    });
    job.stops();
    script("1 d");
    rig.gives("", "2=20");
}

#[test]
fn a_result_table_gets_a_name_that_is_free() {
    let rig = Rig::new();
    rig.broker.produce("events", &FIRST);
    let create = |name: &str, topic: &str| {
        let source = rig
            .broker
            .table("events", "k INT, n INT", &format!("{EARLIEST}{BOUNDED}"));
        rig.workspace.write("job.sql", format!("{source} CREATE TABLE {name} WITH ('value.format' = 'json', 'topic' = '{topic}') AS SELECT k, SUM(n) AS n FROM events GROUP BY k"));
    };
    create("theirs", "taken");
    rig.run("--name other").succeeds();
    rig.broker.produce("totals", &[LATER]);
    for (name, topic, message) in [
        (
            "mine",
            "events",
            "reads topic 'events' too; choose another name",
        ),
        ("mine", "taken", "writes topic 'taken'; choose another name"),
        (
            "theirs",
            "free",
            "has a table of this name; choose another name",
        ),
        (
            "totals",
            "free",
            "would hide topic 'totals'; choose another name",
        ),
        ("mine", "totals", "or delete the topic"),
    ] {
        create(name, topic);
        rig.run("").fails_with(message);
    }
    rig.broker.delete("totals");
    rig.broker.create("totals", 1);
    rig.run("").fails_with("needs cleanup.policy=compact");
    rig.broker
        .admin("topic alter totals --set cleanup.policy=compact");
    rig.run("").succeeds();
    assert_eq!(rig.totals(), "1=10 2=20");
}

#[test]
fn a_job_is_deployed_after_each_obstacle_is_removed_as_advised() {
    let rig = Rig::new();
    let flow = |arguments: &str| {
        rig.workspace
            .flow(&format!("{arguments} -b {}", rig.broker.address))
    };
    rig.broker.produce("events", &FIRST);
    rig.edit("", EARLIEST, &format!("{SUMS}; SELECT * FROM events"));
    flow("deploy job.sql").fails_with("use CREATE TABLE … AS or INSERT INTO");
    rig.edit(
        "",
        EARLIEST,
        &format!(
            "{SUMS}; CREATE TABLE seen WITH ('value.format' = 'json') AS SELECT * FROM events"
        ),
    );
    flow("deploy job.sql --name sums").succeeds();
    flow("pause job").fails_with("`thalweg-flow list` shows those that are");
    let mut list = flow("list");
    list.exit_code();
    let text = list.stdout() + &list.stderr();
    assert!(
        text.contains("sums") && text.contains("`thalweg-flow worker` starts one"),
        "{text}"
    );
    let _worker = flow("worker");
    wait_until("the job has its results", || {
        rig.totals() == "1=10 2=20" && rig.broker.values("seen") == FIRST
    });
}

/// Replaces a part of a script for each `[message, right, wrong]`, and expects that message. The
/// script itself has all remedies applied, and its output is returned.
fn with_remedies(workspace: &Workspace, script: &str, faults: &[[&str; 3]]) -> String {
    for [message, right, wrong] in faults {
        assert!(script.contains(right), "{right}");
        workspace.write("job.sql", script.replacen(right, wrong, 1));
        workspace.run().fails_with(message);
    }
    workspace.write("job.sql", script);
    workspace.run().succeeds()
}

#[test]
fn topics_are_read_and_written_with_the_advised_declarations() {
    let Rig { broker, workspace } = Rig::new();
    broker.produce(
        "events",
        &[r#"{"op":"c","after":{"k":1},"source":{"table":"t"}}"#],
    );
    let source = broker.table(
        "events",
        "k INT, o BIGINT METADATA FROM 'offset', t STRING METADATA FROM 'value.source.table'",
        &format!("{EARLIEST}{BOUNDED}"),
    );
    let sink = broker.upsert_table(
        "totals",
        "k INT, m MAP<STRING, BIGINT>, p INT METADATA FROM 'partition' VIRTUAL",
        ", 'value.json.map-null-key.mode' = 'DROP'",
    );
    let script = source.replace("'json'", "'debezium-json'")
        + &sink
        + "INSERT INTO totals SELECT k, MAP[t, o, NULLIF(t, t), o] FROM events";
    with_remedies(
        &workspace,
        &script,
        &[
            [
                "connector 'kafak' is not supported; use one of",
                "'kafka'",
                "'kafak'",
            ],
            [
                "'position' is not supported; use one of",
                "'offset'",
                "'position'",
            ],
            ["has no metadata key", "source.table", "source.name"],
            [
                "use 'upsert-kafka'",
                "'upsert-kafka'",
                "'kafka', 'key.fields' = 'k'",
            ],
            ["declare the column VIRTUAL", " VIRTUAL", ""],
            ["to DROP or LITERAL", "'DROP'", "'FAIL'"],
        ],
    );
    assert_eq!(broker.values("totals"), [r#"{"k":1,"m":{"t":0}}"#]);
}

#[test]
fn files_are_read_and_written_with_the_advised_declarations() {
    let workspace = Workspace::new("");
    workspace.write("in/a.csv", "k,amount,d\nx,7,2024-01-31\n");
    let table = "CREATE TABLE copies (f STRING, n DOUBLE, d STRING, s BIGINT METADATA FROM 'file.size' VIRTUAL) PARTITIONED BY (d)
        WITH ('connector' = 'filesystem', 'path' = 'out', 'format' = 'csv', 'sink.partition-commit.policy.kind' = 'success-file',
        'sink.partition-commit.trigger' = 'partition-time', 'partition.time-extractor.timestamp-pattern' = '$d 00:00:00');";
    let script = format!(
        "{table} CREATE TABLE lines (k STRING, n INT, d STRING, f STRING METADATA FROM 'file.name')
         WITH ('connector' = 'filesystem', 'path' = 'in', 'format' = 'csv', 'csv.header' = 'true');
         INSERT INTO copies SELECT f, n, d FROM lines"
    );
    with_remedies(
        &workspace,
        &script,
        &[
            ["use one of: file.path, file.name", "'file.name'", "'name'"],
            ["declare the column VIRTUAL", " VIRTUAL", ""],
            ["use a string, integer", "BY (d)", "BY (d, n)"],
            ["must give one such as", "$d 00:00:00", "day $d"],
            ["set 'csv.header'", ", 'csv.header' = 'true'", ""],
        ],
    );
    assert_eq!(
        with_remedies(
            &workspace,
            &format!("{table} SELECT f, n, d FROM copies"),
            &[]
        ),
        "+I[a.csv, 7.0, 2024-01-31]\n"
    );
}

#[test]
fn a_bounded_job_starts_over_after_its_input_was_truncated() {
    let (rig, mut source) = (Rig::new(), Broker::start());
    let tables = source.table("events", "k INT, n INT", &format!("{EARLIEST}{BOUNDED}"))
        + &rig.broker.upsert_table("totals", "k INT, n INT", "");
    rig.workspace
        .write("job.sql", format!("{tables}INSERT INTO totals {SUMS}"));
    source.produce("events", &FIRST[..1]);
    source.copy_directory("data", "backup");
    source.produce("events", &FIRST[1..]);
    rig.run("").succeeds();

    // The restored log gets a later leader epoch than the lost record had.
    source.copy_directory("backup", "data");
    assert_eq!(source.values("events"), FIRST[..1]);
    source.stop();
    source.restart();
    source.produce("events", &[LATER, LATER]);
    rig.run("").fails_with("--reset starts over");
    rig.run("--reset").succeeds();
    assert_eq!(rig.totals(), "1=20");
}

#[test]
fn a_group_of_its_own_shows_the_lag_of_a_job() {
    let rig = Rig::new();
    let edit = |group| {
        rig.edit(
            "",
            &format!("{EARLIEST}, 'properties.group.id' = '{group}'"),
            SUMS,
        )
    };
    edit("shared");
    rig.broker.produce("events", &[LATER]);
    let (job, mut records) = (rig.run(""), 1);
    wait_until("the job warns", || {
        let offsets = [(thalweg_client::TopicPartition::new("events", 0), records)].into();
        rig.broker
            .runtime
            .block_on(rig.broker.client.commit_offsets("shared", &offsets))
            .unwrap();
        rig.broker.produce("events", &[LATER]);
        records += 1;
        job.stderr().contains("give the job a group of its own")
    });
    job.stops();
    edit("own");
    rig.broker.produce("events", &[LATER]);
    rig.gives("", &format!("1={}", 5 * (records + 1)));
    assert_eq!(rig.broker.committed("own"), records + 1);
}

#[test]
fn a_worker_runs_a_job_after_its_file_settings_and_topics_are_corrected_as_advised() {
    let rig = Rig::new();
    let command = |arguments: &str| {
        rig.workspace
            .command(&format!("{arguments} -b {}", rig.broker.address))
    };
    let flow = |arguments: &str| Process::spawn(&mut command(arguments));
    let deploy = || flow("deploy a+b.sql --name job");
    let script = std::fs::read_to_string(rig.workspace.path("job.sql")).unwrap();
    rig.broker.produce("events", &FIRST);

    rig.workspace.write(
        "a+b.sql",
        [b"SET 'pipeline.name' = '\xe9';", script.as_bytes()].concat(),
    );
    deploy().fails_with("save the file as UTF-8");
    rig.workspace
        .write("a+b.sql", format!("SET 'thalweg.heap' = '64MB'; {script}"));
    deploy().fails_with("there are 'thalweg.memory'");
    rig.workspace.write(
        "a+b.sql",
        format!("SET 'thalweg.memory' = '64MB'; -- é\n{script}"),
    );
    flow("deploy a+b.sql --name .job").fails_with("set one with --name");
    rig.broker.create("_flow-jobs", 1);
    deploy().fails_with("must have cleanup.policy=compact");
    rig.broker
        .admin("topic alter _flow-jobs --set cleanup.policy=compact");
    deploy().succeeds();

    let worker = |level, timeout| {
        Process::spawn(
            command(&format!("worker --session-timeout {timeout}")).env("THALWEG_FLOW_LOG", level),
        )
    };
    worker("loud", "6s").fails_with("use info, warn, error or off");
    worker("warn", "1h").fails_with("--session-timeout must be between");
    let _worker = worker("warn", "6s");
    wait_until("the job has its results", || rig.totals() == "1=10 2=20");
}

#[test]
fn a_connector_reads_earlier_records_as_advised() {
    let Rig { broker, workspace } = Rig::new();
    broker.produce("events", &FIRST);
    let run = |meta: &str, flags: &str| {
        let address = &broker.address;
        workspace.write("copy.yaml", format!(
            "meta: {{name: copy, type: kafka-sink, topic: events{meta}}}\nkafka: {{url: '{address}', topic: copies, create-topic: true}}"
        ));
        workspace.flow(&format!("run copy.yaml -b {address} {flags}"))
    };
    let mut job = run("", "");
    logs(&mut job, "`meta.consumer.offset.start: beginning`");
    job.stops();
    let beginning = ", consumer: {offset: {start: beginning}}";
    run(beginning, "--rebuild").fails_with("--reset starts over");
    let _job = run(beginning, "--reset");
    wait_until("the records are copied", || {
        broker.values("copies") == FIRST
    });
}

#[test]
fn a_deployed_job_gets_the_registrys_credentials_from_its_worker() {
    let ((broker, address), workspace) = (crate::registry::start(""), Workspace::new(""));
    let flow = |arguments: &str| workspace.flow(&format!("{arguments} -b {}", broker.address));
    let deploy = |options: &str| {
        let options = format!(", '.url' = 'http://{address}'{options}")
            .replace("'.", "'value.avro-confluent.");
        let table = broker
            .table("words", "v STRING", &options)
            .replace("'json'", "'avro-confluent'");
        workspace.write("job.sql", table + "INSERT INTO words VALUES ('hello')");
        flow("deploy job.sql")
    };
    deploy(", '.basic-auth.credentials-source' = 'USER_INFO', '.basic-auth.user-info' = 'alice:secret'").fails_with("with --command-config instead");
    deploy("").succeeds();
    workspace.write(
        "client.properties",
        format!("schema.registry.url=http://{address}\nbasic.auth.user.info=alice:secret"),
    );
    let _worker = flow("worker --command-config client.properties");
    wait_until("the row is written", || {
        broker.values("words") == ["\0\0\0\0\x01\x02\nhello"]
    });
}

#[test]
fn a_null_in_a_required_column_is_skipped_with_the_advised_setting() {
    let rig = Rig::new();
    rig.broker
        .produce("events", &[FIRST[0], r#"{"k":3}"#, FIRST[1]]);
    let script = rig.broker.table("events", "k INT, n INT", EARLIEST)
        + &rig
            .broker
            .upsert_table("totals", "k INT, n INT NOT NULL", "")
        + "INSERT INTO totals SELECT k, n FROM events";
    let setting = "SET 'table.exec.sink.not-null-enforcer' = 'DROP'";
    rig.workspace.write("job.sql", &script);
    rig.run("").fails_with(setting);
    rig.workspace
        .write("job.sql", format!("{setting}; {script}"));
    rig.gives("", "1=10 2=20");
}

#[cfg(feature = "query")]
#[test]
fn a_table_name_of_two_jobs_is_queried_with_the_name_of_one() {
    let rig = Rig::new().with_first_results();
    let script = rig
        .broker
        .table("events", "k INT, n INT", &format!("{EARLIEST}{BOUNDED}"))
        + &rig
            .broker
            .upsert_table("totals", "k INT, n INT", "")
            .replace("'totals'", "'doubled'")
        + "INSERT INTO totals SELECT k, 2 * n FROM events";
    rig.workspace.write("job.sql", script);
    rig.run("--name other").succeeds();
    let query = |table: &str| {
        let mut command = rig
            .workspace
            .command(&format!("sql -b {} -o csv -e", rig.broker.address));
        Process::spawn(command.arg(format!("SELECT sum(n) AS n FROM {table}")))
    };
    let reader = |table: &str| {
        let script = format!(
            "SELECT SUM(n) FROM {table} /*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */"
        );
        rig.workspace.write("job.sql", script);
        rig.run("--name reader")
    };
    reader("totals").fails_with("several jobs write it; name one");
    assert!(reader("`other`.`totals`").succeeds().ends_with("[60]\n"));
    query("totals").fails_with("name one, as in");
    assert_eq!(query("`job`.`totals`").succeeds(), "n\n30\n");
    assert_eq!(query("`other`.`totals`").succeeds(), "n\n60\n");
}

#[test]
fn a_truncate_of_many_rows_is_applied_with_more_memory() {
    let rig = Rig::new();
    let event =
        |op: &str, row: &str| format!(r#"{{"op":"{op}","after":{row},"source":{{"table":"t"}}}}"#);
    let text = "x".repeat(10_000);
    let row = |k| format!(r#"{{"k":{k},"n":1,"s":"{text}"}}"#);
    let mut events = Vec::from_iter((0..1_000).map(|k| event("c", &row(k))));
    events.extend([event("t", "null"), event("c", &row(7))]);
    for chunk in events.chunks(50) {
        rig.broker
            .produce("events", &Vec::from_iter(chunk.iter().map(String::as_str)));
    }
    let source = rig.broker.table(
        "events",
        "k INT PRIMARY KEY NOT ENFORCED, n INT, s STRING",
        &format!("{EARLIEST}{BOUNDED}"),
    );
    let script = source.replace("'json'", "'debezium-json'")
        + &rig.broker.upsert_table("totals", "k INT, n INT", "")
        + "INSERT INTO totals SELECT k, CHAR_LENGTH(s) FROM events";
    rig.workspace.write("job.sql", script);
    rig.run("--memory 16MB")
        .fails_with("need a larger --memory");
    rig.run("--memory 256MB").succeeds();
    assert_eq!(rig.totals(), "7=10000");
}
