//! Deployed jobs.

use serde_json::Value;
use thalweg_model::batch::NewRecord;

use crate::broker::{Broker, EARLIEST, batches, record};
use crate::harness::{Process, Workspace, free_port, wait_until};
use crate::totals::{Totals, script};

#[test]
fn a_job_is_deployed_paused_resumed_reset_and_deleted() {
    let broker = Broker::start();
    let (workspace, mut totals) = (Workspace::new(&script(&broker)), Totals::new(&broker, 20));
    let flow = |arguments: &str| workspace.flow(&format!("{arguments} -b {}", broker.address));
    assert!(
        flow("deploy job.sql --dry-run")
            .succeeds()
            .starts_with("create")
    );
    flow("pause job").fails_with("not deployed");
    flow("deploy job.sql").succeeds();
    assert!(flow("list").succeeds().contains("pending"));

    let metrics = format!("127.0.0.1:{}", free_port());
    let worker = flow(&format!("worker --metrics {metrics}"));
    totals.feed(&broker, 200);
    totals.verify(&broker);
    wait_until("the metrics show the input", || {
        let text = crate::http::get(&format!("http://{metrics}/metrics"));
        text.contains("thalweg_flow_job_rows_in_total{job_name=\"job\"} 200")
            && text.contains("thalweg_flow_operator_back_pressure_ratio{")
            && text.lines().any(|line| {
                line.starts_with("thalweg_flow_operator_state_bytes{")
                    && line.contains("Aggregate")
                    && !line.ends_with(" 0")
            })
    });
    wait_until("the worker is ready", || {
        crate::http::request("GET", &format!("http://{metrics}/readyz"), &[], "")
            .is_some_and(|it| it.0 == 200)
    });
    wait_until("describe shows the operators", || {
        flow("describe job").succeeds().contains("BACK-PRESSURE")
    });
    assert!(
        flow("explain job")
            .succeeds()
            .contains("_flow-job-changelog")
    );
    assert!(
        flow("deploy job.sql --dry-run")
            .succeeds()
            .starts_with("keep")
    );

    flow("pause job").succeeds();
    totals.feed(&broker, 200);
    assert!(flow("describe job").succeeds().contains("paused"));
    assert_eq!(broker.values("totals").len(), 200);
    flow("resume job").succeeds();
    totals.verify(&broker);

    workspace.write(
        "job.sql",
        script(&broker).replace("COUNT(*), SUM(v)", "COUNT(*), MAX(v)"),
    );
    flow("deploy job.sql --reset --yes").succeeds();
    wait_until("the job has started over", || {
        broker.values("totals").len() == 420
    });
    let last = broker.values("totals");
    assert!(
        (0..20).all(|k| last.contains(&format!(r#"{{"k":"{k}","n":20,"total":{}}}"#, 380 + k)))
    );

    let store = workspace.path("thalweg-flow-state/job/0.db");
    assert!(store.exists());
    flow("delete job --yes").succeeds();
    wait_until("the worker has removed its store", || !store.exists());
    assert_eq!(flow("list -o json").succeeds(), "[]\n");
    assert!(broker.values("_flow-job-changelog").is_empty());
    worker.stops();
}

#[test]
fn workers_take_over_from_a_paused_and_from_a_killed_worker() {
    let broker = Broker::start();
    let (workspace, mut totals) = (Workspace::new(&script(&broker)), Totals::new(&broker, 20));
    let flow = |arguments: &str| workspace.flow(&format!("{arguments} -b {}", broker.address));
    let worker = |id| {
        flow(&format!(
            "worker --id {id} --state-dir {id} --session-timeout 2s"
        ))
    };
    let mut runs_on = |id: &str| {
        totals.feed(&broker, 500);
        totals.verify(&broker);
        wait_until("the owner reports", || {
            serde_json::from_str::<Value>(&flow("describe job -o json").succeeds()).unwrap()["worker"]
                == id
        });
    };
    flow("worker --session-timeout 500ms").fails_with("group.min.session.timeout.ms");
    let first = worker("a");
    flow("deploy job.sql").succeeds();
    runs_on("a");
    let second = worker("b");
    first.signal("STOP");
    runs_on("b");
    first.signal("CONT");
    runs_on("b");
    drop(second);
    runs_on("a");
}

#[test]
fn deployments_are_kept_apart_and_keep_their_time_zone() {
    let broker = Broker::start();
    let workspace = Workspace::new(&script(&broker));
    let command =
        |arguments: &str| workspace.command(&format!("{arguments} -b {}", broker.address));
    let flow = |arguments| Process::spawn(&mut command(arguments));
    // As a consumer auto-creates it.
    broker.create("_flow-jobs", 1);
    flow("deploy job.sql").fails_with("cleanup.policy=compact");
    broker.delete("_flow-jobs");

    Process::spawn(command("deploy job.sql").env("TZ", "Asia/Tokyo")).succeeds();
    workspace.write("job.sql", script(&broker) + "-- Another revision.\n");
    flow("deploy job.sql").succeeds();
    let stored = broker.read("_flow-jobs", |record| {
        serde_json::from_slice::<Value>(record.value.unwrap()).unwrap()["script"]["zone"].clone()
    });
    assert_eq!(stored, ["Asia/Tokyo"; 2]);

    let damaged = NewRecord {
        key: Some(b"other"),
        ..record("{")
    };
    broker.send(batches("_flow-jobs", 0, [damaged]));
    assert!(flow("list").succeeds().contains("job  pending"));
    flow("delete other").fails_with("pass --yes");
    flow("delete other --yes").succeeds();
    flow("delete other --yes").fails_with("not deployed");
}

fn events(job: &Value) -> Vec<&str> {
    let history = job["history"].as_array().unwrap().iter().rev();
    history.map(|it| it["event"].as_str().unwrap()).collect()
}

#[test]
fn a_failed_job_has_no_lag_and_its_history_outlives_the_worker() {
    let broker = Broker::start();
    broker.produce("events", &[&["{"][..], &[r#"{"v":1}"#; 2999]].concat());
    let script = broker.table("events", "v INT", EARLIEST)
        + &broker.table("copy", "v INT", "")
        + "INSERT INTO copy SELECT v FROM events;";
    let workspace = Workspace::new(&script);
    let flow = |arguments: &str| workspace.flow(&format!("{arguments} -b {}", broker.address));
    let describe =
        || serde_json::from_str::<Value>(&flow("describe job -o json").succeeds()).unwrap();
    flow("deploy job.sql").succeeds();
    let first = flow("worker --id a");
    wait_until("the job fails", || describe()["state"] == "failed");
    let failed = describe();
    assert_eq!(failed.get("lag"), Some(&Value::Null));
    assert_eq!(failed["sources"][0].get("lag"), Some(&Value::Null));
    assert!(flow("list").succeeds().contains("unknown"));
    first.stops();

    let lenient = format!("{EARLIEST}, 'value.json.ignore-parse-errors' = 'true'");
    workspace.write("job.sql", script.replace(EARLIEST, &lenient));
    flow("deploy job.sql").succeeds();
    let _second = flow("worker --id b");
    wait_until("the job has caught up", || describe()["lag"] == 0);
    flow("pause job").succeeds();
    let job = describe();
    let mut seen = events(&job);
    // The first run may be too short to be seen.
    assert_eq!(
        seen.split_off(seen.len() - 5),
        ["failed", "upgraded", "running", "paused", "stopped"]
    );
    assert_eq!(seen[0], "deployed");
    assert_eq!(job["history"][4]["by"], "a");
    assert_eq!(job["history"][4]["error"], failed["error"]);

    flow("delete job --yes").succeeds();
    flow("deploy job.sql").succeeds();
    assert!(!events(&describe()).contains(&"failed"));
}

#[test]
fn a_job_of_run_is_listed_until_it_stops_or_is_killed() {
    let broker = Broker::start();
    let (workspace, _totals) = (Workspace::new(&script(&broker)), Totals::new(&broker, 20));
    let flow = |arguments: &str| workspace.flow(&format!("{arguments} -b {}", broker.address));
    for signal in ["TERM", "KILL"] {
        let mut job = workspace.run();
        wait_until("the job is listed", || {
            let list = flow("list").succeeds();
            list.contains("job  running") && list.contains("(run)")
        });
        assert!(flow("describe job").succeeds().contains("Aggregate"));
        flow("pause job").fails_with("not deployed");
        job.signal(signal);
        job.exit_code();
        wait_until("the job is gone", || {
            flow("list -o json").succeeds() == "[]\n"
        });
    }
}

#[test]
fn explain_recognizes_the_cluster_of_a_deployed_job_by_another_address() {
    let broker = Broker::start();
    let workspace = Workspace::new(&script(&broker).replace("127.0.0.1", "localhost"));
    let flow = |arguments: &str| workspace.flow(&format!("{arguments} -b {}", broker.address));
    flow("deploy job.sql").succeeds();
    let explained = flow("explain job").succeeds();
    let (plan, _) = explained.split_once("Takeover from Flink").unwrap();
    assert!(plan.trim_end().ends_with("exactly once"));
}

#[test]
fn a_job_counts_its_killed_workers_but_not_one_that_was_stopped() {
    let broker = Broker::start();
    let (workspace, _totals) = (Workspace::new(&script(&broker)), Totals::new(&broker, 20));
    let flow = |arguments: &str| workspace.flow(&format!("{arguments} -b {}", broker.address));
    flow("deploy job.sql").succeeds();
    for (id, restarts) in [("a", 0), ("b", 1), ("c", 2), ("d", 0)] {
        let worker = flow(&format!("worker --id {id} --session-timeout 6s"));
        wait_until("the worker reports", || {
            let described = flow("describe job -o json").succeeds();
            serde_json::from_str::<Value>(&described).unwrap()["worker"] == id
        });
        let described = flow("describe job -o json").succeeds();
        let job: Value = serde_json::from_str(&described).unwrap();
        assert_eq!(job["restarts"], restarts, "{job}");
        assert_eq!(
            described.contains("was lost while it ran"),
            restarts > 0,
            "{job}"
        );
        if id == "c" {
            worker.stops();
        }
    }
}

#[test]
fn a_worker_takes_no_jobs_until_those_of_0_5_0_have_stopped() {
    let broker = Broker::start();
    let (workspace, mut totals) = (Workspace::new(&script(&broker)), Totals::new(&broker, 20));
    let flow = |arguments: &str| workspace.flow(&format!("{arguments} -b {}", broker.address));
    flow("deploy job.sql").succeeds();
    // A report of 0.5.0 lists no inputs. The time keeps it recent during the test.
    let report = |phase: &str| {
        let report = serde_json::json!({
            "worker": "old", "revision": 1, "reported_at_ms": flow_state::clock::now_ms() + 600_000,
            "topics": ["events"], "phase": phase, "error": null, "sources": [], "operators": [],
        });
        let text = report.to_string();
        let keyed = NewRecord {
            key: Some(b"job"),
            ..record(&text)
        };
        broker.send(batches("_flow-status", 0, [keyed]));
    };
    report("running");

    let waiting = || {
        let worker = flow("worker");
        wait_until("the worker says why it waits", || {
            let log = worker.stderr();
            log.contains("worker 'old', which is older than 0.6.0, runs job 'job'; stop all")
        });
        worker
    };
    waiting().stops();
    let worker = waiting();
    totals.feed(&broker, 200);
    assert!(!worker.stderr().contains("is ready"));
    let changelog = broker.client.find_topic("_flow-job-changelog");
    assert!(broker.runtime.block_on(changelog).unwrap().is_none());

    report("stopped");
    totals.verify(&broker);
    worker.stops();
}
