//! Deployed jobs.

use serde_json::Value;
use thalweg_model::batch::NewRecord;

use crate::broker::{Broker, batches, record};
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
    let agent: ureq::Agent = ureq::Agent::config_builder().proxy(None).build().into();
    wait_until("the metrics show the input", || {
        let text = agent
            .get(format!("http://{metrics}/metrics"))
            .call()
            .unwrap()
            .body_mut()
            .read_to_string()
            .unwrap();
        text.contains("thalweg_flow_job_rows_in_total{job_name=\"job\"} 200")
            && text.contains("thalweg_flow_operator_back_pressure_ratio{")
            && text.lines().any(|line| {
                line.starts_with("thalweg_flow_operator_state_bytes{")
                    && line.contains("Aggregate")
                    && !line.ends_with(" 0")
            })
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
    flow("deploy job.sql").fails_with("--reset");
    flow("deploy job.sql --reset").succeeds();
    wait_until("the job has started over", || {
        broker.values("totals").len() == 800
    });

    let store = workspace.path("thalweg-flow-state/job/0.db");
    assert!(store.exists());
    flow("delete job").succeeds();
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
    flow("delete other").succeeds();
    flow("delete other").fails_with("not deployed");
}
