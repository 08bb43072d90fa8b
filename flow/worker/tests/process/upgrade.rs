//! Jobs that earlier releases left in mid-stream continue with exact results.
//!
//! Each `job_format_N.tar.gz` holds the broker's directory and the job's local state after the
//! first half of the input. Release 0.3.0 wrote format 1, 0.4.0 format 3, and 0.5.0 format 4. The
//! archive of 0.6.0 has that release in its name. With `FLOW_RELEASED_BIN` set to such a worker and
//! `THALWEG_BIN` to its broker, the selected test records its archive again.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use thalweg_model::batch::NewRecord;

use crate::broker::{BOUNDED, Broker, EARLIEST, batches, record};
use crate::harness::{Process, Workspace, wait_until};

const ON_EVENT: &str = ", 'scan.watermark.emit.strategy' = 'on-event'";
const HALF: i64 = 60;
const WINDOW: &str = "DESCRIPTOR(ts), INTERVAL '5' SECOND";
const BOUNDS: &str = "window_start, window_end";

/// The settings under which the query with a group window fires early and late.
const FIRING: &str = "
    SET 'table.exec.emit.early-fire.enabled' = 'true'; SET 'table.exec.emit.early-fire.delay' = '1 s';
    SET 'table.exec.emit.late-fire.enabled' = 'true'; SET 'table.exec.emit.late-fire.delay' = '0 s';
    SET 'table.exec.emit.allow-lateness' = '1 min';";

/// Returns the queries of a stored job, each with two columns. Those of format 4 have every stateful
/// operator.
fn queries(format: u32) -> Vec<String> {
    let tumble = format!("TUMBLE(TABLE events, {WINDOW})");
    let overlapping =
        format!("(TABLE events, {WINDOW}, INTERVAL '20' SECOND) GROUP BY k, {BOUNDS}");
    let sessions = format!("SESSION(TABLE events PARTITION BY k, {WINDOW})");
    let first = |order: &str| format!("QUALIFY ROW_NUMBER() OVER ({order}) <= ");
    let mut queries = vec![
        "SELECT k, COUNT(DISTINCT v) FROM events GROUP BY k".to_owned(),
        "SELECT v, MIN(k) FROM upserts GROUP BY v".to_owned(),
        "SELECT v, SUM(k) FROM changes WHERE v > 0 GROUP BY v".to_owned(),
        format!("SELECT k, SUM(v) FROM {tumble} GROUP BY k, {BOUNDS}"),
        format!("SELECT k, SUM(v) FROM HOP{overlapping}"),
        format!("SELECT k, COUNT(DISTINCT v) FROM HOP{overlapping}"),
        format!("SELECT k, COUNT(DISTINCT v) FROM CUMULATE{overlapping}"),
        format!("SELECT k, SUM(v) FROM {sessions} GROUP BY k, {BOUNDS}"),
        format!("SELECT k, SECOND(window_end) FROM {sessions}"),
        format!("SELECT k, v FROM events {}2", first("PARTITION BY k ORDER BY v")),
        format!("SELECT k, v FROM events {}1", first("PARTITION BY k, v ORDER BY ts")),
        format!("SELECT k, v FROM {tumble} {}1", first(&format!("PARTITION BY {BOUNDS} ORDER BY v, k"))),
        "SELECT k, n FROM (SELECT k, SUM(v) AS n FROM events GROUP BY k) ORDER BY n DESC, k LIMIT 3".to_owned(),
        "SELECT k, position FROM stamped ORDER BY v, k LIMIT 4".to_owned(),
        "SELECT k, SUM(v) OVER (PARTITION BY k ORDER BY ts ROWS 2 PRECEDING) FROM events".to_owned(),
        "SELECT k, SUM(v) OVER (ORDER BY ts RANGE INTERVAL '9' SECOND PRECEDING) FROM events".to_owned(),
        "SELECT k, RANK() OVER (ORDER BY v) FROM upserts".to_owned(),
        "SELECT e.v, c.v FROM events e LEFT JOIN changes c ON e.k = c.k".to_owned(),
        "SELECT e.v, s.position FROM events e JOIN stamped s ON e.k = s.k".to_owned(),
        "SELECT e.k, s.position FROM events e JOIN stamped s ON e.v = s.v".to_owned(),
        "SELECT x.v, y.v FROM events x LEFT JOIN events y ON x.v = y.k AND y.ts BETWEEN x.ts AND x.ts + INTERVAL '4' SECOND".to_owned(),
        format!(
            "SELECT x.v, y.v FROM (SELECT * FROM {tumble}) x JOIN (SELECT * FROM {tumble}) y
            ON x.k = y.v AND x.window_start = y.window_start AND x.window_end = y.window_end"
        ),
        "SELECT e.v, u.v FROM events e JOIN upserts FOR SYSTEM_TIME AS OF e.ts u ON e.k = u.k".to_owned(),
        "SELECT k, v FROM (SELECT k, v, ts FROM events ORDER BY ts)".to_owned(),
        "SELECT n, MAX(SIGN(t)) FROM (SELECT COUNT(*) AS n, UNIX_TIMESTAMP() / 100000000 AS t FROM events) GROUP BY n".to_owned(),
        "VALUES (1, 2)".to_owned(),
    ];
    let added = [
        "SELECT k, n FROM events MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts, v MEASURES SUM(a.s) AS n
        PATTERN (a+ b) DEFINE a AS v > 0, b AS v = 0)",
        "SELECT k, SUM(v) FROM events GROUP BY k, TUMBLE(ts, INTERVAL '25' SECOND)",
    ];
    if format >= 4 {
        queries.extend(added.map(str::to_owned));
    }
    queries
}

/// Writes upserts with another key than that of the input, and with the same.
const UPSERT_QUERIES: [&str; 2] = ["SELECT v, k FROM upserts", "SELECT k, v FROM upserts"];

fn script(broker: &Broker, format: u32, prefix: &str, options: &str) -> String {
    let debezium = |table: String| table.replace("'json'", "'debezium-json'");
    let timed = "k BIGINT, v BIGINT, s BIGINT, ts AS TO_TIMESTAMP_LTZ(s, 0), WATERMARK FOR ts AS ts - INTERVAL '3' SECOND";
    let (keyed, from_start) = (
        "k BIGINT PRIMARY KEY NOT ENFORCED, v BIGINT",
        format!("{EARLIEST}{options}"),
    );
    let mut script = broker.table("events", timed, &from_start)
        + &broker.upsert_table("upserts", timed, options)
        + &debezium(broker.table("changes", keyed, &from_start))
        + &debezium(broker.table(
            "stamped",
            &format!("{keyed}, position BIGINT METADATA FROM 'offset'"),
            &from_start,
        ));
    for (index, query) in queries(format).iter().enumerate() {
        script += &debezium(broker.table(&format!("{prefix}{index}"), "k BIGINT, v BIGINT", ""));
        if query.contains("TUMBLE(ts") {
            script += FIRING;
        }
        script += &format!("INSERT INTO {prefix}{index} {query};\n");
    }
    for (index, query) in UPSERT_QUERIES.iter().enumerate() {
        script += &broker.upsert_table(&format!("{prefix}u{index}"), "k BIGINT, v BIGINT", "");
        script += &format!("INSERT INTO {prefix}u{index} {query};\n");
    }
    script
}

/// Sends one half of the input, and returns the number of records.
///
/// The first half has nothing that the earlier release got wrong, so `stamped` is only inserted
/// into.
fn send(broker: &Broker, half: i64) -> i64 {
    let value = |step: i64| step * 7 % 5;
    let row = |step: i64| json!({"k": step % 6, "v": value(step), "s": step});
    let mut topics: BTreeMap<_, Vec<(String, Option<Value>)>> = BTreeMap::new();
    let mut add = |topic, step: i64, value| {
        topics
            .entry(topic)
            .or_default()
            .push((json!({"k": step % 6}).to_string(), value));
    };
    for step in half * HALF..(half + 1) * HALF {
        // One event is late.
        let second = if step == 100 { 70 } else { step - step % 3 };
        add(
            "events",
            step,
            Some(json!({"k": step / 3 % 6, "v": value(step), "s": second})),
        );
        add("upserts", step, (step % 11 > 0).then(|| row(step)));

        let update = |old| json!({"before": row(old), "after": row(step), "op": "u"});
        let insert = json!({"after": row(step), "op": "r"});
        if (HALF..HALF + 3).contains(&step) {
            // A repeated snapshot row, of a key that only the earlier release has seen.
            add(
                "changes",
                step,
                Some(json!({"after": row(step - 6), "op": "r"})),
            );
        }
        if step == HALF + 3 {
            add(
                "changes",
                step,
                Some(json!({"before": {"k": step % 6}, "op": "d"})),
            );
        }
        add(
            "changes",
            step,
            Some(if step < 6 || step == HALF + 3 {
                insert.clone()
            } else {
                update(step - 6)
            }),
        );
        match step {
            0..6 => add("stamped", step, Some(insert)),
            60..63 => add("stamped", step, Some(update(step - 60))),
            65 => add("stamped", step, Some(json!({"before": row(5), "op": "d"}))),
            118.. => add("changes", step, Some(insert)),
            _ => {}
        }
    }

    for (topic, records) in &topics {
        let values: Vec<_> = records
            .iter()
            .map(|(_, value)| value.as_ref().map(Value::to_string))
            .collect();
        let records = records
            .iter()
            .zip(&values)
            .map(|((key, _), value)| NewRecord {
                key: Some(key.as_bytes()),
                value: value.as_deref().map(str::as_bytes),
                ..record("")
            });
        broker.create(topic, 1);
        broker.send(batches(topic, 0, records));
    }
    topics.values().flatten().count() as i64
}

/// What is left in each sink after all changes.
fn results(broker: &Broker, format: u32, prefix: &str) -> Vec<BTreeMap<String, i64>> {
    let counted = |index| {
        let mut counts = BTreeMap::new();
        for change in broker.values(&format!("{prefix}{index}")) {
            let change: Value = serde_json::from_str(&change).unwrap();
            let (member, weight) = if change["op"] == "c" {
                ("after", 1)
            } else {
                ("before", -1)
            };
            *counts.entry(change[member].to_string()).or_insert(0) += weight;
        }
        counts.retain(|_, count| *count != 0);
        counts
    };
    let latest = |index| {
        let upserts = broker.read(&format!("{prefix}u{index}"), |record| {
            (
                record.key.map(<[u8]>::to_vec),
                record.value.map(|value| crate::broker::text(Some(value))),
            )
        });
        BTreeMap::from_iter(upserts)
            .into_values()
            .flatten()
            .map(|row| (row, 1))
            .collect()
    };
    (0..queries(format).len())
        .map(counted)
        .chain((0..UPSERT_QUERIES.len()).map(latest))
        .collect()
}

fn archive(format: impl Display) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/process/job_format_{format}.tar.gz"))
}

pub(crate) fn tar(workspace: &Workspace, format: impl Display, mode: &str, members: &[&str]) {
    let mut tar = Command::new("tar");
    tar.args(["--sparse", "--owner=0", "--group=0", mode])
        .arg(archive(format))
        .args(members);
    Process::spawn(tar.current_dir(workspace.path(""))).succeeds();
}

fn manifest(broker: &Broker) -> Value {
    manifest_of(broker, "job")
}

pub(crate) fn manifest_of(broker: &Broker, job: &str) -> Value {
    let manifests = broker.read(&format!("_flow-{job}-changelog"), |record| {
        (record.key == Some(b"manifest")).then(|| crate::broker::text(record.value))
    });
    manifests
        .into_iter()
        .flatten()
        .next_back()
        .unwrap()
        .parse()
        .unwrap()
}

/// The digests of what each state and each sink holds.
fn fingerprints(manifest: &Value) -> Vec<u64> {
    let lineage = &manifest["lineage"];
    let states = lineage["states"].as_array().unwrap().iter();
    let all = states.chain(lineage["sinks"].as_object().unwrap().values());
    all.map(|it| it["contents"].as_u64().unwrap()).collect()
}

fn record_first_half(released: &Path, archive: &str, format: u32, options: &str) {
    let mut broker = Broker::start();
    let records = send(&broker, 0);
    let workspace = Workspace::new(&script(&broker, format, "out", options));
    let start = |flags: &[&str]| {
        let mut worker = Command::new(released);
        worker
            .args(["run", "job.sql"])
            .args(flags)
            .env("TZ", "UTC")
            .envs(crate::harness::FREE_QUERY_PORTS);
        Process::spawn(worker.current_dir(workspace.path("")))
    };
    let job = start(&[]);
    wait_until("the job has committed all input", || {
        broker.committed("thalweg-flow-job") == records
    });
    job.stops();
    if format == 4 {
        // In these releases, a job keeps format 3 until a change gives its states other prefixes.
        let mut job = start(&["--rebuild", "--allow-inexact"]);
        wait_until("the job is rebuilt", || {
            assert!(job.is_running());
            manifest(&broker)["format"] == format
        });
        job.stops();
    }

    broker.copy_directory("data", workspace.path("broker").to_str().unwrap());
    tar(
        &workspace,
        archive,
        "-czf",
        &["broker", "thalweg-flow-state"],
    );
}

#[test]
fn every_stateful_operator_continues_from_format_1_with_and_without_local_state() {
    assert_continues("1", 1, "");
}

#[test]
fn every_stateful_operator_continues_from_format_3_with_and_without_local_state() {
    // With periodic watermarks, timing would decide whether the late event is dropped.
    assert_continues("3", 3, ON_EVENT);
}

#[test]
fn every_stateful_operator_continues_from_format_4_with_and_without_local_state() {
    assert_continues("4", 4, ON_EVENT);
}

#[test]
fn every_stateful_operator_continues_from_release_0_6_0_with_and_without_local_state() {
    assert_continues("4_of_0_6_0", 4, ON_EVENT);
}

#[test]
fn a_job_of_format_3_is_edited_or_rebuilt_at_its_first_start() {
    // One query reads the clock.
    for flags in ["", "--rebuild --allow-inexact"] {
        let (mut broker, workspace) = (Broker::start(), Workspace::new(""));
        tar(&workspace, 3, "-xzf", &[]);
        broker.copy_directory(workspace.path("broker").to_str().unwrap(), "data");
        let savepoint = || workspace.flow(&format!("savepoint create job s -b {}", broker.address));
        savepoint().fails_with("start job 'job' first");
        send(&broker, 1);
        for (name, prefix, flags) in [("job", "out", flags), ("fresh", "fresh", "")] {
            let edited = script(&broker, 3, prefix, &format!("{BOUNDED}{ON_EVENT}"))
                .replace("SUM(v)", "MAX(v)");
            workspace.write(
                "job.sql",
                edited
                    .replace("TABLE out0 ", "TABLE renamed ")
                    .replace("INTO out0 ", "INTO renamed "),
            );
            workspace
                .flow(&format!("run job.sql --name {name} {flags}"))
                .succeeds();
        }
        let (continued, fresh) = (results(&broker, 3, "out"), results(&broker, 3, "fresh"));
        for (index, (continued, fresh)) in continued.iter().zip(&fresh).enumerate() {
            assert_eq!(continued, fresh, "query {index} with '{flags}'");
        }
        savepoint().succeeds();
    }
}

#[test]
fn a_job_of_format_1_that_cannot_recall_its_old_rows_starts_over_as_advised() {
    let (mut broker, workspace) = (Broker::start(), Workspace::new(""));
    tar(&workspace, 1, "-xzf", &[]);
    broker.copy_directory(workspace.path("broker").to_str().unwrap(), "data");
    let run = |prefix: &str, flags: &str| {
        let start = ", 'scan.startup.mode' = 'timestamp', 'scan.startup.timestamp-millis' = '0'";
        let text = script(&broker, 1, prefix, &format!("{BOUNDED}{ON_EVENT}"));
        workspace.write("job.sql", text.replace(EARLIEST, start));
        let mut job = workspace.flow(&format!("run job.sql {flags}"));
        assert_eq!(job.exit_code(), Some(0));
        job.stderr()
    };
    let log = run("out", "--no-replay");
    assert!(
        log.contains("cannot recognize a repeated change") && log.contains("--reset starts over")
    );
    send(&broker, 1);
    run("out", "--reset");
    run("fresh", "--name fresh");
    assert_eq!(results(&broker, 1, "out"), results(&broker, 1, "fresh"));
}

/// The job `job` of release 0.5.0, which has read the sales `a:1` and `b:2`, and has the savepoint `s`.
struct EarlierView {
    broker: Broker,
    workspace: Workspace,
}

impl EarlierView {
    const ARCHIVE: &str = "4_view";
    const SALES: &str = "sales /*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */";

    /// The stored job has the `mean` `avg(v)`, which was a double.
    fn script(table: &str, mean: &str) -> String {
        format!(
            "CREATE TABLE {table} AS SELECT k, {mean} AS mean, rank() OVER (ORDER BY sum(v)) AS place
            FROM {} GROUP BY k",
            Self::SALES
        )
    }

    fn empty() -> Self {
        Self {
            broker: Broker::start(),
            workspace: Workspace::new(""),
        }
    }

    fn restored() -> Self {
        let mut view = Self::empty();
        tar(&view.workspace, Self::ARCHIVE, "-xzf", &[]);
        let directory = view.workspace.path("broker");
        view.broker
            .copy_directory(directory.to_str().unwrap(), "data");
        view
    }

    fn record(released: &Path) {
        let mut view = Self::empty();
        view.workspace
            .write("job.sql", Self::script("means", "avg(v)"));
        view.broker.create("sales", 1);
        view.broker.admin("topic alter sales --set retention.ms=-1");
        view.sell("a", 1);
        view.sell("b", 2);
        for arguments in ["run job.sql --name job", "savepoint create job s"] {
            let mut worker = Command::new(released);
            worker
                .args(arguments.split(' '))
                .args(["-b", &view.broker.address])
                .envs(crate::harness::FREE_QUERY_PORTS);
            Process::spawn(worker.current_dir(view.workspace.path(""))).succeeds();
        }
        let directory = view.workspace.path("broker");
        view.broker
            .copy_directory("data", directory.to_str().unwrap());
        tar(&view.workspace, Self::ARCHIVE, "-czf", &["broker"]);
    }

    fn sell(&self, k: &str, v: i64) {
        let sale = json!({"k": k, "v": v}).to_string();
        self.broker.send(batches("sales", 0, [record(&sale)]));
    }

    fn flow(&self, command: &str) -> Process {
        self.workspace
            .flow(&format!("{command} -b {}", self.broker.address))
    }

    fn run(&self, script: &str, flags: &str) -> Process {
        self.workspace.write("job.sql", script);
        self.flow(&format!("run job.sql --name {flags}"))
    }

    fn ask(&self, query: &str) -> String {
        self.workspace.write("ask.sql", query);
        let mut shell = self.flow("sql -f ask.sql -o csv");
        shell.exit_code();
        Vec::from_iter(shell.stdout().lines().skip(1)).join(" ")
    }

    /// Returns the mean and the place of `a`, and whether that mean is a double.
    fn first(&self, table: &str) -> String {
        self.ask(&format!(
            "SELECT round(mean::numeric, 1), place, arrow_typeof(mean) = 'Float64' FROM {table} WHERE k = 'a'"
        ))
    }
}

#[test]
fn a_job_of_0_5_0_whose_column_gets_another_type_keeps_its_rows_until_it_is_reset() {
    if let Some(released) = std::env::var_os("FLOW_RELEASED_BIN") {
        return EarlierView::record(Path::new(&released));
    }
    let (view, script) = (
        EarlierView::restored(),
        EarlierView::script("means", "avg(v)"),
    );
    view.sell("a", 2);
    let mut refused = view.run(&script, "job");
    assert_eq!(refused.exit_code(), Some(1));
    for part in [
        "column `mean`",
        "--reset creates the table again",
        "rules of release 0.5.0",
    ] {
        assert!(refused.stderr().contains(part), "{}", refused.stderr());
    }
    assert_eq!(view.first("means"), "1.0,1,true");
    view.run(
        &EarlierView::script("restored", "avg(v)"),
        "restored --from-savepoint job/s",
    )
    .fails_with("does not have state");

    view.run(&script, "job --reset").succeeds();
    assert_eq!(view.first("means"), "1.5,2,false");
}

#[test]
fn a_deployed_view_of_0_5_0_is_computed_again_by_its_worker() {
    let view = EarlierView::restored();
    view.sell("a", 2);
    let worker = view.flow("worker");
    wait_until("the worker is ready", || {
        worker.stderr().contains("is ready")
    });
    let bundle = json!({"tables": manifest(&view.broker)["tables"]});
    let text = EarlierView::script("means", "avg(v)");
    let script = json!({"file": "job.sql", "text": text, "zone": "UTC", "bundle": bundle});
    let deployment = json!({"script": script, "revision": 1, "is_paused": false}).to_string();
    let deployment = NewRecord {
        key: Some(b"job"),
        ..record(&deployment)
    };
    view.broker.send(batches("_flow-jobs", 0, [deployment]));
    wait_until("the view has today's result", || {
        view.first("means") == "1.5,2,false"
    });
}

#[test]
fn a_job_of_0_5_0_is_rebuilt_in_its_topic_or_stops_if_its_input_has_expired() {
    let script = EarlierView::script("means", "avg(CAST(v AS DOUBLE))");
    let view = EarlierView::restored();
    view.sell("a", 2);
    view.run(&script, "job").succeeds();
    assert_eq!(view.first("means"), "1.5,2,true");

    let view = EarlierView::restored();
    view.broker.admin("topic delete-records sales --all --yes");
    view.sell("a", 2);
    view.run(&script, "job")
        .fails_with("--allow-inexact replays what there is");
    assert_eq!(view.first("means"), "1.0,1,true");
    view.run(&script, "job --allow-inexact").succeeds();
    assert_eq!(view.ask("SELECT * FROM means"), "a,2.0,1");
}

#[test]
fn a_view_of_0_5_0_whose_state_fits_continues_without_its_input() {
    let view = EarlierView::empty();
    let script = format!(
        "CREATE TABLE totals AS SELECT k, count(*) AS n, sum(v) AS v FROM {} GROUP BY k",
        EarlierView::SALES
    );
    view.broker.create("sales", 1);
    view.sell("a", 1);
    view.run(&script, "job").succeeds();

    // That release has the same aggregate, but no state in the sink and another digest of the script.
    let mut stored = manifest(&view.broker);
    (stored["format"], stored["lineage"]["script"]) = (4.into(), 1.into());
    for states in ["/states", "/lineage/states"] {
        let states = stored.pointer_mut(states).unwrap().as_array_mut().unwrap();
        states.retain(|it| it["name"] != "totals/Sink()");
        assert_eq!(states.len(), 1);
    }
    let stored = stored.to_string();
    let stored = NewRecord {
        key: Some(b"manifest"),
        ..record(&stored)
    };
    view.broker
        .send(batches("_flow-job-changelog", 1, [stored]));

    view.broker.admin("topic delete-records sales --all --yes");
    view.sell("a", 2);
    view.run(&script, "job").succeeds();
    assert_eq!(view.ask("SELECT k, n, v::bigint FROM totals"), "a,2,3");
}

/// `options` are those that the stored job has on its source tables.
fn assert_continues(archive: &str, format: u32, options: &str) {
    if let Some(released) = std::env::var_os("FLOW_RELEASED_BIN") {
        return record_first_half(Path::new(&released), archive, format, options);
    }
    for keeps_local_state in [true, false] {
        let mut broker = Broker::start();
        let workspace = Workspace::new(&script(
            &broker,
            format,
            "out",
            &format!("{BOUNDED}{options}"),
        ));
        tar(&workspace, archive, "-xzf", &[]);
        broker.copy_directory(workspace.path("broker").to_str().unwrap(), "data");
        let stored = manifest(&broker);
        assert_eq!(stored["format"], format);
        if !keeps_local_state {
            workspace.wipe_state();
        }

        // The migration is committed by a run of its own, so that the last one starts from the
        // current format.
        workspace.write("idle.sql", script(&broker, format, "out", options));
        let idle = workspace.flow("run idle.sql --name job");
        wait_until("the job has resumed", || {
            idle.stderr().contains("resumes from")
        });
        let records = send(&broker, 1);
        wait_until("the job has committed more input", || {
            broker.committed("thalweg-flow-job") > records + 3 * HALF
        });
        idle.stops();
        workspace.run().succeeds();
        if format >= 4 {
            // A replay would give the same results without reading the stored states.
            assert_eq!(manifest(&broker)["states"], stored["states"]);
            assert_eq!(fingerprints(&manifest(&broker)), fingerprints(&stored));
        }

        // The old job keeps its watermark strategy, and so drops the late event.
        let options = format!("{BOUNDED}{ON_EVENT}");
        workspace.write("fresh.sql", script(&broker, format, "fresh", &options));
        workspace.flow("run fresh.sql").succeeds();
        let (continued, fresh) = (
            results(&broker, format, "out"),
            results(&broker, format, "fresh"),
        );
        for (index, (continued, fresh)) in continued.iter().zip(&fresh).enumerate() {
            assert!(!fresh.is_empty(), "query {index}");
            assert_eq!(continued, fresh, "query {index}");
        }
    }
}
