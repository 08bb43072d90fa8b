//! Handovers in which another job of the worker plays Flink. The target `handover` has the real
//! one.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_client::{Producer, TopicPartition};
use tiny_http::{Response, Server};

use crate::broker::{Broker, batches, record};
use crate::harness::{Process, TIME_LIMIT, Workspace, free_port, wait_until, watch_until};
use crate::sales::{
    self, COPIES, CUMULATING, DISTINCT, HOPPING, Output, RUNNING, TOTALS, TUMBLING,
};

const TAKE_OVER: &str = "run job.sql --take-over";
/// Shortens the wait for a commit of Flink.
const INTERVAL: &str = "SET 'execution.checkpointing.interval' = '500 ms';";

struct Rig {
    broker: Broker,
    workspace: Workspace,
    script: String,
}

impl Rig {
    fn new(outputs: &[Output], sales: i32) -> Self {
        let broker = Broker::start();
        sales::produce(&broker, 0..sales);
        let script = INTERVAL.to_owned() + &sales::script(&broker, "moved", outputs);
        let workspace = Workspace::new(&script);
        workspace.write("whole.sql", sales::script(&broker, "whole", outputs));
        Self {
            broker,
            workspace,
            script,
        }
    }

    /// Runs the script under a name, with further options of its source.
    fn start(&self, name: &str, options: &str) -> Process {
        let script = self.script.replace(
            "'properties.group.id'",
            &format!("{options}, 'properties.group.id'"),
        );
        self.workspace.write(&format!("{name}.sql"), script);
        self.workspace.flow(&format!("run {name}.sql"))
    }

    /// Runs it until it has written all results of so many sales.
    fn run(&self, name: &str, sales: i64) {
        let job = self.start(name, "'scan.watermark.emit.strategy' = 'on-event'");
        wait_until("the sales are read", || {
            self.broker.committed("moved") == sales
        });
        job.stops();
    }

    fn commit(&self, offset: i64) {
        let offsets = (0..sales::PARTITIONS).map(|it| (TopicPartition::new("sales", it), offset));
        let Broker {
            runtime, client, ..
        } = &self.broker;
        runtime
            .block_on(client.commit_offsets("moved", &offsets.collect()))
            .unwrap();
    }

    fn assert_as_uninterrupted(&self, sales: i32, outputs: &[Output]) {
        let whole = self.workspace.flow("run whole.sql");
        sales::assert_same_results(&self.broker, sales, outputs);
        whole.stops();
    }

    /// Runs `submit` against a gateway, and also returns the script of each job that it starts.
    fn submit(&self, flags: &str) -> (Process, Vec<String>) {
        let gateway = Server::http("127.0.0.1:0").unwrap();
        let mut submit = self.workspace.flow(&format!(
            "submit job.sql --flink {} {flags}",
            gateway.server_addr()
        ));
        let (mut scripts, mut session, mut job) = (Vec::new(), String::new(), None);
        while submit.is_running() {
            let Some(mut request) = gateway.recv_timeout(Duration::from_millis(20)).unwrap() else {
                continue;
            };
            let body: Value = serde_json::from_reader(request.as_reader()).unwrap_or_default();
            if let Some(statement) = body["statement"].as_str() {
                session += &format!("{statement};\n");
                job = statement.starts_with("INSERT").then_some("42");
                scripts.extend(job.map(|_| session.clone()));
            } else if body["properties"].is_object() {
                session.clear();
            }
            let response = json!({ "sessionHandle": "s", "operationHandle": "o", "jobID": job });
            request
                .respond(Response::from_string(response.to_string()))
                .unwrap();
        }
        (submit, scripts)
    }
}

/// Marks the stopped job as one that was killed while it wrote windows.
pub(crate) fn interrupt_windows(broker: &Broker) {
    let mut mark = record("true");
    mark.key = Some(b"\xffchandover\0releasing");
    broker.send(batches("_flow-job-changelog", 0, [mark]));
}

fn wait_for_line(job: &Process, line: &str) {
    wait_until(line, || {
        assert!(!job.stderr().contains("error:"));
        job.stderr().contains(line)
    });
}

#[test]
fn a_takeover_in_the_middle_of_batches_survives_kills() {
    let outputs = [COPIES, TOTALS];
    let rig = Rig::new(&outputs, 44_994);
    let end = "'scan.bounded.mode' = 'specific-offsets', 'scan.bounded.specific-offsets' =
        'partition:0,offset:14001;partition:1,offset:13502;partition:2,offset:7'";
    rig.start("flink", end).succeeds();
    rig.workspace
        .flow(TAKE_OVER)
        .fails_with("may have read more of `sales` than its group shows");

    // Each run is killed when it has committed something: the cut, a part of the replay, or output.
    let commits = || {
        let keys = rig.broker.read("_flow-job-changelog", |it| {
            it.key.unwrap().starts_with(b"\xffc")
        });
        keys.into_iter()
            .filter(|is_checkpoint| *is_checkpoint)
            .count()
    };
    for id in 44_994..45_000 {
        sales::produce(&rig.broker, id..id + 1);
        let before = commits();
        let job = rig.workspace.flow(&format!("{TAKE_OVER} --allow-inexact"));
        watch_until("the job commits", || commits() > before);
        drop(job);
        rig.workspace.wipe_state();
        // Reading the changelog would wait for the open transaction.
        let successor = Producer::transactional(
            Arc::clone(&rig.broker.client),
            "thalweg-flow-job",
            TIME_LIMIT,
        );
        rig.broker.runtime.block_on(successor).unwrap();
    }

    let job = rig.workspace.run();
    rig.assert_as_uninterrupted(45_000, &outputs);
    job.stops();
    assert_eq!(rig.broker.values("moved_totals").len(), 45_000);
}

#[test]
fn a_savepoint_has_the_offsets_of_a_table_without_a_group() {
    let broker = Broker::start();
    let records = Vec::from_iter((0..52).map(|k| format!(r#"{{"k":{k}}}"#)));
    broker.produce("a", &Vec::from_iter(records.iter().map(String::as_str)));
    let options =
        ", 'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset'";
    let tables = broker.table("a", "k INT", options) + &broker.table("b", "k INT", "");
    let workspace = Workspace::new(&format!("{INTERVAL}{tables} INSERT INTO b SELECT * FROM a"));
    workspace.write(
        "saved/_metadata",
        include_bytes!("../../../flink/data/savepoint_metadata"),
    );

    workspace
        .flow(&format!("{TAKE_OVER} --savepoint job.sql"))
        .fails_with("job.sql is no uncompressed savepoint");
    workspace
        .flow(&format!("{TAKE_OVER} --savepoint saved"))
        .succeeds();
    assert_eq!(broker.values("b"), records[50..]);
}

#[test]
fn windows_continue_whether_flinks_watermark_was_behind_or_ahead() {
    for (offset, outputs) in [
        (400, &[TUMBLING, HOPPING, CUMULATING][..]),
        (250, &[TUMBLING, RUNNING]),
    ] {
        let rig = Rig::new(outputs, 1000);
        rig.run("flink", 1000);
        sales::produce(&rig.broker, 1000..2000);
        rig.commit(offset);

        let job = rig.workspace.flow(TAKE_OVER);
        wait_for_line(&job, "continues with output");
        rig.assert_as_uninterrupted(2000, outputs);
        job.stops();
    }
}

#[test]
fn verification_finds_a_difference_before_anything_is_written() {
    let outputs = [COPIES, TOTALS, TUMBLING, RUNNING];
    let rig = Rig::new(&outputs, 900);
    rig.run("flink", 900);
    let verify = || rig.workspace.flow(&format!("{TAKE_OVER} --verify"));

    rig.workspace.write(
        "job.sql",
        rig.script
            .replace("COUNT(*), SUM(id)", "COUNT(*), SUM(id) + k / 4"),
    );
    // An aggregate is compared without the flag.
    rig.workspace.flow(TAKE_OVER).fails_with(
        "`moved_totals` has 4 equal rows, and 1 that only Flink gives, such as +I[4, 180, 81270]",
    );
    sales::produce(&rig.broker, 900..1500);
    rig.workspace.write("job.sql", &rig.script);
    rig.commit(301);
    verify().fails_with("`moved_copies` has 900 equal rows, and 3 that only the replay gives");
    assert_eq!(rig.broker.values("moved_copies").len(), 900);

    rig.commit(300);
    let job = verify();
    wait_for_line(
        &job,
        "verified `moved_copies`: the replay gives the 900 rows",
    );
    rig.assert_as_uninterrupted(1500, &outputs);
    job.stops();
}

#[test]
fn a_takeover_needs_offsets_and_the_records_of_its_state() {
    let rig = Rig::new(&[TOTALS, TUMBLING], 900);
    rig.workspace
        .flow(TAKE_OVER)
        .fails_with("Flink has committed no offsets");
    rig.run("flink", 900);
    rig.workspace
        .flow("run flink.sql --take-over")
        .fails_with("it has run here before");
    rig.broker
        .admin("topic delete-records sales --partition 0 --before-offset 100 --yes");
    rig.workspace
        .flow(TAKE_OVER)
        .fails_with("sales-0 no longer has its records before offset 100");

    // The open windows are still complete.
    rig.workspace.write(
        "windows.sql",
        INTERVAL.to_owned() + &sales::script(&rig.broker, "moved", &[TUMBLING]),
    );
    wait_for_line(
        &rig.workspace.flow("run windows.sql --take-over"),
        "continues with output",
    );

    let deploy = format!("-b {} deploy job.sql", rig.broker.address);
    rig.workspace
        .flow(&format!("{deploy} --take-over --allow-inexact"))
        .succeeds();
    rig.workspace
        .flow(&deploy)
        .fails_with("has not taken over from Flink yet");
    let worker = rig
        .workspace
        .flow(&format!("-b {} worker", rig.broker.address));
    wait_for_line(&worker, "continues with output");
    assert!(worker.stderr().contains("warning: sales-0 no longer has"));
}

#[test]
fn explain_says_whether_a_handover_is_exact() {
    let Rig {
        broker, workspace, ..
    } = Rig::new(&[], 3);
    let ttl = "SET 'table.exec.state.ttl' = '1 h'; EXECUTE";
    for (output, from, to, expected) in [
        (
            COPIES,
            "SELECT id",
            "SELECT RAND_INTEGER(9)",
            "Takeover from Flink: exact\n",
        ),
        (
            COPIES,
            "EXECUTE",
            "SET 'execution.runtime-mode' = 'batch'; EXECUTE",
            "not possible\n  only a streaming job",
        ),
        (TOTALS, "", "", "exact, if the input is still retained\n"),
        (
            TOTALS,
            "SUM(id)",
            "SUM(RAND_INTEGER(9))",
            "depends on the current time or random",
        ),
        (
            Output {
                columns: "k INT, t TIMESTAMP_LTZ(3)",
                query: "SELECT k, ts FROM (SELECT *, \
                    ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts) n FROM sales) WHERE n = 1",
                ..TOTALS
            },
            "",
            "",
            "ahead of Flink's watermark",
        ),
        (
            Output {
                query: "SELECT RAND_INTEGER(9), 1, a.id FROM sales a JOIN sales b ON a.id = b.id",
                ..TOTALS
            },
            "",
            "",
            "under other keys",
        ),
        (TOTALS, "EXECUTE", ttl, "depends on a time to live"),
        (
            TOTALS,
            "earliest-offset",
            "latest-offset",
            "does not say where the job began",
        ),
        (
            TUMBLING,
            "earliest-offset",
            "latest-offset",
            "no row is late\n  moved_tumbling: muted up to its latest `t`",
        ),
        (
            CUMULATING,
            "k, window_end, total",
            "k, window_start, total",
            "has no timestamp column",
        ),
        (RUNNING, "", "", "Handover to Flink: needs --allow-inexact"),
    ] {
        workspace.write(
            "job.sql",
            sales::script(&broker, "moved", &[output]).replace(from, to),
        );
        let explained = workspace.flow("explain job.sql").succeeds();
        assert!(explained.contains(expected), "{expected}: {explained}");
    }

    let set = sales::script(&broker, "moved", &[COPIES, TOTALS]);
    workspace.write("job.sql", set.replace("EXECUTE STATEMENT SET BEGIN", ""));
    assert!(
        workspace
            .flow("explain job.sql")
            .succeeds()
            .contains("reads `sales` several times")
    );
}

#[test]
fn the_scripts_that_submit_sends_continue_the_job() {
    let outputs = [COPIES, TOTALS, TUMBLING, HOPPING, CUMULATING, DISTINCT];
    let rig = Rig::new(&outputs, 1234);
    rig.run("job", 1234);
    sales::produce(&rig.broker, 1234..2000);

    let (submit, scripts) = rig.submit("");
    submit.succeeds();
    assert!(scripts[0].contains("partition:0,offset:412;partition:1,offset:411"));
    assert!(!scripts[2].contains("offset:0"), "{}", scripts[2]);
    let mut jobs = Vec::new();
    for (index, script) in scripts.iter().enumerate() {
        assert!(script.contains("'exactly-once'") && script.contains("'read_committed'"));
        rig.workspace.write(&format!("{index}.sql"), script);
        jobs.push(rig.workspace.flow(&format!("run {index}.sql")));
    }
    rig.assert_as_uninterrupted(2000, &outputs);

    rig.submit("").0.fails_with("Flink job 42 was started");
    rig.workspace.run().fails_with("it was submitted to Flink");
    wait_for_line(
        &rig.workspace.flow("run job.sql --allow-inexact"),
        "goes on from where",
    );
}

#[test]
fn a_job_that_writes_files_is_verified_and_submitted_with_its_own_options() {
    let mut rig = Rig::new(&[], 900);
    let files = format!(
        "CREATE TABLE files ({}) WITH ('connector' = 'filesystem', 'path' = 'out', 'format' = 'avro');
        INSERT INTO files {}", TUMBLING.columns, TUMBLING.query);
    rig.script = rig
        .script
        .replace("EXECUTE STATEMENT SET BEGIN\nEND", &files);
    rig.workspace.write("job.sql", &rig.script);
    rig.run("flink", 900);

    let job = rig.workspace.flow(&format!("{TAKE_OVER} --verify"));
    wait_for_line(&job, "continues with output");
    assert!(job.stderr().contains("verified `files`") && !job.stderr().contains("the 0 rows"));
    job.stops();

    let (submit, scripts) = rig.submit("");
    submit.succeeds();
    assert!(scripts[0].contains("('connector' = 'filesystem', 'format' = 'avro', 'path' = 'out')"));
}

#[test]
fn submit_asks_before_it_repeats_rows() {
    let rig = Rig::new(&[RUNNING], 90);
    rig.run("job", 90);

    let (submit, scripts) = rig.submit("");
    submit.fails_with("it repeats every row of `moved_running`");
    assert!(scripts.is_empty());

    let (submit, scripts) = rig.submit("--allow-inexact");
    submit.succeeds();
    assert!(scripts[0].contains("'earliest-offset'"));
}

#[test]
fn submit_finds_the_state_of_a_script_that_only_flink_can_plan() {
    let rig = Rig::new(&[COPIES], 9);
    rig.run("job", 9);
    rig.workspace.write(
        "job.sql",
        rig.script.replace("SELECT id", "SELECT OF_FLINK(id)"),
    );
    let (submit, scripts) = rig.submit("");
    submit.fails_with("--as-written");
    assert!(scripts.is_empty());
}

#[test]
fn a_takeover_stops_if_flink_still_commits() {
    let rig = Rig::new(&[COPIES], 9);
    rig.run("flink", 9);
    rig.workspace
        .write("job.sql", rig.script.replace("500 ms", "1 h"));
    let job = rig.workspace.flow(TAKE_OVER);
    wait_for_line(&job, "makes sure that Flink is silent");
    sales::produce(&rig.broker, 9..12);
    rig.commit(3);
    job.fails_with("the Flink job still runs");
    assert_eq!(rig.broker.values("moved_copies").len(), 9);

    // Flink's next checkpoint comes later than the script says.
    rig.commit(4);
    rig.workspace.write("job.sql", &rig.script);
    let (mut job, mut offset) = (rig.workspace.flow(TAKE_OVER), 4);
    wait_for_line(&job, "continues with output");
    wait_until("the job stops", || {
        sales::produce(&rig.broker, offset * 3..offset * 3 + 3);
        offset += 1;
        rig.commit(offset.into());
        !job.is_running()
    });
    job.fails_with("the Flink job still runs");
}

#[test]
fn a_takeover_watches_the_sinks_if_flinks_interval_is_unknown() {
    let rig = Rig::new(&[COPIES], 9);
    rig.run("flink", 9);
    rig.workspace
        .write("job.sql", rig.script.replace(INTERVAL, ""));
    let mut job = rig.workspace.flow(TAKE_OVER);
    wait_until("the job stops", || {
        assert!(!job.stderr().contains("continues with output"));
        rig.broker
            .send(batches("moved_copies", 0, [record(r#"{"id":-1}"#)]));
        !job.is_running()
    });
    job.fails_with("`moved_copies` still gets records");
}

#[test]
fn submit_sends_a_changed_script_unless_it_harms_the_output() {
    let only_flink = ("SELECT id", "SELECT OF_FLINK(id)");
    let (other_state, from_group) = (("SUM(id)", "MAX(id)"), ("earliest-offset", "group-offsets"));
    for (output, edits, is_sent) in [
        (RUNNING, &[("moved_running", "new_topic")][..], true),
        (RUNNING, &[other_state], false),
        (TOTALS, &[other_state], true),
        (TOTALS, &[other_state, from_group], false),
        (COPIES, &[only_flink, from_group], true),
    ] {
        let rig = Rig::new(&[output], 90);
        rig.run("job", 90);
        let script = rig
            .script
            .replace("EXECUTE STATEMENT SET BEGIN\n", "")
            .replace("\nEND", "");
        rig.workspace.write(
            "job.sql",
            edits
                .iter()
                .fold(script, |it, (from, to)| it.replace(from, to)),
        );

        let (submit, scripts) = rig.submit("");
        assert_eq!(scripts.len(), usize::from(is_sent), "{edits:?}");
        if is_sent {
            if edits.contains(&from_group) {
                wait_for_line(&submit, "used those groups alone and stopped cleanly");
            }
            submit.succeeds();
            assert!(!scripts[0].contains("'read_committed'"));
        } else {
            submit.fails_with("--as-written");
        }
    }
}

#[test]
fn submit_finds_or_asks_for_state_in_another_cluster() {
    let (rig, home) = (Rig::new(&[COPIES], 9), Broker::start());
    let job = rig
        .workspace
        .flow(&format!("-b {} run job.sql", home.address));
    wait_until("the sales are read", || rig.broker.committed("moved") == 9);
    job.stops();

    for (cluster, message) in [
        (rig.broker.address.clone(), "add that job's -b and --name"),
        (
            format!("127.0.0.1:{}", free_port()),
            "cannot look for the state",
        ),
    ] {
        let (submit, scripts) = rig.submit(&format!("-b {cluster}"));
        submit.fails_with(message);
        assert!(scripts.is_empty());
    }

    let (submit, scripts) = rig.submit(&format!("-b {} --name job", home.address));
    submit.succeeds();
    assert!(scripts[0].contains("partition:0,offset:3;"));
    // This takes the job back from Flink.
    let job = rig
        .workspace
        .flow(&format!("-b {} run job.sql --allow-inexact", home.address));
    wait_for_line(&job, "goes on from where");
    job.stops();

    rig.workspace
        .write("job.sql", home.table("other", "k INT", "") + &rig.script);
    let (submit, scripts) = rig.submit("");
    submit.succeeds();
    assert!(scripts[0].contains("partition:0,offset:3;"));
}

#[test]
fn explain_and_submit_agree_on_windows_that_cannot_be_left_out() {
    let query = "SELECT DISTINCT * FROM (SELECT window_start, window_end, k
        FROM TABLE(TUMBLE(TABLE sales, DESCRIPTOR(ts), INTERVAL '10' SECOND)))";
    let rig = Rig::new(&[Output { query, ..DISTINCT }], 300);
    rig.run("job", 300);

    let explained = rig.workspace.flow("explain job.sql").succeeds();
    assert!(explained.contains("Handover to Flink: needs --allow-inexact"));
    rig.submit("").0.fails_with("must list `window_end`");
    rig.submit("--allow-inexact").0.succeeds();
}

#[test]
fn a_job_goes_to_flink_and_back_as_its_messages_advise() {
    let outputs = [COPIES, TOTALS];
    let rig = Rig::new(&outputs, 90);
    let job = rig.workspace.run();
    let list = format!("list -b {}", rig.broker.address);
    wait_until("the job is listed", || {
        rig.broker.committed("moved") == 90
            && rig.workspace.flow(&list).succeeds().contains("running")
    });
    rig.submit("").0.fails_with("stop it first");
    job.stops();
    rig.submit("").0.succeeds();

    // The gateway starts nothing, so Flink stops where it would have begun.
    sales::produce(&rig.broker, 90..180);
    rig.workspace
        .run()
        .fails_with("start it with --reset --take-over");
    rig.workspace
        .flow(&format!("{TAKE_OVER} --reset"))
        .fails_with("or --verify to find out");
    let job = rig.workspace.flow(&format!("{TAKE_OVER} --verify"));
    rig.assert_as_uninterrupted(180, &outputs);
    job.stops();
}

#[test]
fn two_jobs_of_flink_are_taken_over_with_their_savepoints_as_advised() {
    let broker = Broker::start();
    let records = Vec::from_iter((0..52).map(|k| format!(r#"{{"k":{k}}}"#)));
    broker.produce("a", &Vec::from_iter(records.iter().map(String::as_str)));
    let options =
        ", 'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset'";
    let source = format!(
        "SET 'execution.savepoint.path' = 'saved'; {INTERVAL}{}",
        broker.table("a", "k INT", options)
    );
    let copy =
        |name| broker.table(name, "k INT", "") + &format!("INSERT INTO {name} SELECT * FROM a;");
    let workspace = Workspace::new(&(source.clone() + &copy("b") + &copy("c")));
    let mut metadata = include_bytes!("../../../flink/data/savepoint_metadata").to_vec();
    workspace.write("saved/_metadata", &metadata);
    let split = [&b"a\0\0\0\0"[..], &50_i64.to_be_bytes()].concat();
    let at = metadata
        .windows(split.len())
        .position(|it| it == split)
        .unwrap();
    metadata[at + split.len() - 1] = 49;
    workspace.write("earlier/_metadata", &metadata);

    assert!(
        workspace
            .flow("explain job.sql")
            .succeeds()
            .contains("only --savepoint shows")
    );
    let take_over = |flags| workspace.flow(&format!("{TAKE_OVER} {flags}"));
    for (flags, message) in [
        ("", "use --take-over --savepoint"),
        ("", "no offsets for table `a`; add --savepoint"),
        ("--savepoint saved", "give a --savepoint for each"),
        (
            "--savepoint saved --savepoint earlier",
            "each INSERT as a job of its own",
        ),
    ] {
        take_over(flags).fails_with(message);
    }
    take_over("--savepoint saved --savepoint saved").succeeds();
    workspace.write("job.sql", source + &copy("d"));
    take_over("--savepoint earlier --name own").succeeds();
    for (topic, offset) in [("b", 50), ("c", 50), ("d", 49)] {
        assert_eq!(broker.values(topic), records[offset..]);
    }
}

#[test]
fn a_takeover_is_deployed_after_each_obstacle_is_removed_as_advised() {
    let outputs = [COPIES, TOTALS];
    let rig = Rig::new(&outputs, 90);
    rig.run("job", 90);
    rig.workspace
        .flow(TAKE_OVER)
        .fails_with("needs --reset or another --name");
    let flow = |arguments: &str| {
        rig.workspace
            .flow(&format!("-b {} {arguments}", rig.broker.address))
    };

    rig.workspace.write(
        "late.sql",
        rig.script.replace("earliest-offset", "latest-offset"),
    );
    flow("run late.sql --name late --take-over").fails_with("to 'earliest-offset'");
    rig.workspace
        .write("slow.sql", rig.script.replace("500 ms", "1 h"));
    let early = flow("run slow.sql --name other --take-over");
    wait_for_line(&early, "makes sure that Flink is silent");
    sales::produce(&rig.broker, 90..120);
    rig.run("job", 120);
    early.fails_with("stop it");

    flow("deploy job.sql --name other --take-over").succeeds();
    flow("deploy job.sql --name other").fails_with("add --take-over");
    flow("deploy job.sql --name other --take-over").succeeds();
    let worker = flow("worker");
    wait_for_line(&worker, "continues with output");
    sales::produce(&rig.broker, 120..180);
    rig.assert_as_uninterrupted(180, &outputs);
}

#[test]
fn a_job_is_submitted_after_each_obstacle_is_removed_as_advised() {
    let rig = Rig::new(&[TUMBLING], 300);
    let tables = rig.script.split("EXECUTE").next().unwrap();
    rig.workspace.write("job.sql", tables);
    rig.submit("--as-written")
        .0
        .fails_with("it needs an INSERT statement");
    rig.run("job", 300);
    rig.workspace
        .write("job.sql", format!("{}; SELECT id FROM sales", rig.script));
    rig.submit("").0.fails_with("use INSERT INTO");

    let edited = format!(
        "INSERT INTO moved_tumbling {}",
        TUMBLING.query.replace("SUM(", "MAX(")
    );
    rig.workspace.write("job.sql", format!("{tables}{edited}"));
    rig.submit("").0.fails_with("--as-written sends the script");
    assert!(rig.submit("--as-written").1[0].contains(&edited));

    rig.workspace.write("job.sql", &rig.script);
    interrupt_windows(&rig.broker);
    rig.submit("").0.fails_with("let it run for a moment");
    sales::produce(&rig.broker, 300..303);
    rig.run("job", 303);
    rig.workspace.write("flink.sql", &rig.submit("").1[0]);
    sales::produce(&rig.broker, 303..600);
    let _flink = rig.workspace.flow("run flink.sql");
    rig.assert_as_uninterrupted(600, &[TUMBLING]);
}
