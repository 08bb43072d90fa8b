//! Jobs that move between the worker and Apache Flink, compared with uninterrupted runs on Flink.
//!
//! `scripts/setup.sh handover` installs Java and Maven, which fetches Flink.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests fail by panicking, and have time limits"
)]

#[path = "../process/broker.rs"]
#[expect(dead_code, reason = "shared with the other process tests")]
mod broker;
mod flink;
#[path = "../process/harness.rs"]
#[expect(dead_code, reason = "shared with the other process tests")]
mod harness;
#[path = "../process/http.rs"]
mod http;
#[path = "../process/sales.rs"]
mod sales;

use broker::Broker;
use flink::Flink;
use harness::{Workspace, wait_until};
use sales::{COPIES, CUMULATING, DISTINCT, HOPPING, Output, RUNNING, TOTALS, TUMBLING};

/// Has the scripts `moved.sql` and `whole.sql`.
fn workspace(broker: &Broker, outputs: &[Output]) -> Workspace {
    let workspace = Workspace::new("");
    for run in ["moved", "whole"] {
        let script = sales::script(broker, run, outputs);
        workspace.write(
            &format!("{run}.sql"),
            format!("SET 'execution.checkpointing.interval' = '2 s';\n{script}"),
        );
    }
    workspace
}

#[test]
fn a_stateful_job_moves_from_flink_to_the_worker() {
    let (broker, flink) = (Broker::start_with("log.retention.ms=-1"), Flink::start());
    let copies = Output {
        query: "SELECT id FROM sales",
        ..COPIES
    };
    let outputs = [copies, TOTALS, TUMBLING, HOPPING, CUMULATING, RUNNING];
    let workspace = workspace(&broker, &outputs);
    sales::produce(&broker, 0..1000);
    flink.submit(&workspace, "whole.sql --as-written");
    let job = &flink.submit(&workspace, "moved.sql --as-written")[0];
    wait_until("Flink has a checkpoint", || {
        broker.committed("moved") == 1000
    });

    // Flink has nothing to read, so its offsets stay the same.
    let script = std::fs::read_to_string(workspace.path("moved.sql")).unwrap();
    workspace.write("early.sql", script.replace("'2 s'", "'1 min'"));
    workspace
        .flow("run early.sql --take-over")
        .fails_with("the Flink job still runs");

    // Sales keep arriving while Flink stops, so its watermark is behind its offsets.
    let mut end = 1000;
    let mut sell = |count| {
        sales::produce(&broker, end..end + count);
        end += count;
    };
    (0..10).for_each(|_| sell(40));
    flink.stop_with_savepoint(job);
    wait_until("Flink has stopped", || {
        sell(40);
        flink.state(job) == "FINISHED"
    });
    sell(1000);

    let worker = workspace.flow(&format!(
        "run moved.sql --take-over --savepoint {} --verify",
        flink.savepoint()
    ));
    wait_until("the worker has taken over", || {
        assert!(!worker.stderr().contains("error:"));
        worker.stderr().contains("continues with output")
    });
    assert_eq!(worker.stderr().matches("verified `").count(), outputs.len());
    drop(worker);
    workspace.wipe_state();

    let worker = workspace.flow("run moved.sql");
    sales::assert_same_results(&broker, end, &outputs);
    worker.stops();
    // Each sale has updated its total once.
    assert_eq!(broker.values("moved_totals").len(), end as usize);
}

#[test]
fn a_windowed_job_moves_from_the_worker_to_two_task_managers() {
    let (broker, flink) = (Broker::start_with("log.retention.ms=-1"), Flink::start());
    let outputs = [COPIES, TOTALS, TUMBLING, HOPPING, CUMULATING, DISTINCT];
    let (workspace, address) = (workspace(&broker, &outputs), &broker.address);
    sales::produce(&broker, 0..1234);
    flink.submit(&workspace, "whole.sql --as-written");
    let _worker = workspace.flow(&format!("-b {address} worker"));
    workspace
        .flow(&format!("-b {address} deploy moved.sql"))
        .succeeds();
    sales::assert_same_results(&broker, 1234, &outputs);

    let jobs = flink.submit(&workspace, "moved.sql");
    assert_eq!(jobs.len(), outputs.len());
    assert!(
        workspace
            .flow(&format!("-b {address} list"))
            .succeeds()
            .contains("paused")
    );

    sales::produce(&broker, 1234..3000);
    sales::assert_same_results(&broker, 3000, &outputs);
    for job in &jobs {
        assert_eq!(
            (flink.state(job).as_str(), flink.task_managers(job)),
            ("RUNNING", 2)
        );
    }
}
