//! Workers that follow the changelogs of other workers' jobs.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::Value;
use thalweg_client::Producer;
use thalweg_model::batch::NewRecord;

use crate::broker::{Broker, EARLIEST, batches, record};
use crate::harness::{Process, TIME_LIMIT, Workspace, free_port, wait_until};
use crate::totals::{Totals, script};

const CHANGELOG: &str = "_flow-job-changelog";

struct Fleet {
    broker: Broker,
    workspace: Workspace,
}

impl Fleet {
    fn with_totals(keys: i64) -> (Self, Totals) {
        let broker = Broker::start();
        let (workspace, totals) = (Workspace::new(&script(&broker)), Totals::new(&broker, keys));
        (Self { broker, workspace }, totals)
    }

    fn flow(&self, arguments: &str) -> Process {
        self.workspace
            .flow(&format!("{arguments} -b {}", self.broker.address))
    }

    fn worker(&self, id: &str, flags: &str) -> Process {
        self.flow(&format!(
            "worker --id {id} --state-dir {id} --session-timeout 3s {flags}"
        ))
    }

    fn describe(&self) -> Value {
        serde_json::from_str(&self.flow("describe job -o json").succeeds()).unwrap()
    }

    /// Deploys the job on worker `a`, and starts `b` as its standby.
    fn start_pair(&self) -> (Process, Process) {
        self.flow("deploy job.sql").succeeds();
        let owner = self.worker("a", "--standby");
        self.await_owner("a");
        (owner, self.worker("b", "--standby"))
    }

    fn await_owner(&self, id: &str) {
        wait_until("the worker runs the job", || {
            let job = self.describe();
            job["worker"] == id && job["state"] == "running"
        });
    }

    fn await_workers(&self, count: usize) {
        wait_until("the group has the expected workers", || {
            let describe = "group describe thalweg-flow.workers --members -o json";
            self.broker.admin(describe).matches("\"member_id\"").count() == count
        });
    }

    /// Waits for a new report of a store without lag.
    fn await_standby(&self, id: &str) {
        let since_ms = UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
        wait_until("the standby has caught up", || {
            let standby = &self.describe()["standbys"][0];
            standby["worker"] == id
                && standby["lag"] == 0
                && standby["state_bytes"] != 0
                && standby["reported_at_ms"].as_u64() > Some(since_ms)
        });
    }

    fn process(&self, totals: &mut Totals, events: i64) {
        totals.feed(&self.broker, events);
        totals.verify(&self.broker);
    }

    /// Replaces the job's input and output topics by empty ones.
    fn new_totals(&self, keys: i64) -> Totals {
        self.broker.delete("events");
        self.broker.delete("totals");
        Totals::new(&self.broker, keys)
    }
}

/// The offset at which a worker's first restore of the job began.
fn restored_from(worker: &Process) -> u64 {
    let log = worker.stderr();
    let line = log
        .lines()
        .find(|line| line.contains(CHANGELOG) && line.contains("from offset"));
    line.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
}

fn keyed<'a>(key: &'a [u8], value: Option<&'a [u8]>) -> NewRecord<'a> {
    NewRecord {
        key: Some(key),
        value,
        ..record("")
    }
}

/// `FLOW_TAKEOVERS` and `FLOW_SEED` make a longer or a different campaign.
#[test]
fn standbys_take_over_from_killed_workers_with_exact_results() {
    let variable =
        |name, default| std::env::var(name).map_or(default, |value| value.parse().unwrap());
    let mut rng = fastrand::Rng::with_seed(variable("FLOW_SEED", 1));
    let (fleet, mut totals) = Fleet::with_totals(700);
    let (mut owner, mut standby) = fleet.start_pair();
    let mut ids = ["a", "b"];
    fleet.process(&mut totals, 700);

    for _ in 0..variable("FLOW_TAKEOVERS", 2) {
        fleet.await_standby(ids[1]);
        for _ in 0..rng.u8(1..15) {
            std::thread::sleep(Duration::from_millis(rng.u64(..20)));
            totals.feed(&fleet.broker, rng.i64(1..300));
        }
        drop(owner);
        fleet.process(&mut totals, 700);
        assert!(restored_from(&standby) > 0);

        (owner, standby) = (standby, fleet.worker(ids[0], "--standby"));
        ids.reverse();
    }
}

#[test]
fn a_standby_is_shown_and_is_removed_with_its_job() {
    let (fleet, mut totals) = Fleet::with_totals(20);
    fleet.flow("deploy job.sql").succeeds();
    let _owner = fleet.worker("a", "");
    fleet.process(&mut totals, 100);
    let metrics = format!("127.0.0.1:{}", free_port());
    let standby = fleet.worker("b", &format!("--standby --metrics {metrics}"));
    fleet.await_standby("b");

    assert!(fleet.flow("describe job").succeeds().contains("standby  0"));
    let text = crate::http::get(&format!("http://{metrics}/metrics"));
    assert!(text.contains("thalweg_flow_standby_lag{job_name=\"job\"} 0"));

    let store = fleet.workspace.path("b/job/0.db");
    assert!(store.exists());
    fleet.flow("delete job --yes").succeeds();
    wait_until("the standby has removed its store", || !store.exists());
    standby.stops();
}

#[test]
fn a_job_moves_to_a_new_worker_after_that_has_copied_its_state() {
    let (fleet, mut totals) = Fleet::with_totals(1000);
    let copy = fleet.broker.table("events", "v BIGINT", EARLIEST)
        + &fleet.broker.table("copies", "v BIGINT", "")
        + "INSERT INTO copies SELECT v FROM events;";
    fleet.workspace.write("copy.sql", copy);
    fleet.flow("deploy copy.sql").succeeds();
    fleet.flow("deploy job.sql").succeeds();
    let _first = fleet.worker("a", "");
    fleet.process(&mut totals, 1000);

    // A file in place of its directory keeps the target cold.
    fleet.workspace.write("b/job", "");
    let second = fleet.worker("b", "");
    wait_until("the target reports its error", || {
        let target = &fleet.describe()["standbys"][0];
        target["role"] == "target" && target["error"].is_string()
    });
    fleet.process(&mut totals, 1000);
    assert_eq!(fleet.describe()["worker"], "a");

    std::fs::remove_file(fleet.workspace.path("b/job")).unwrap();
    fleet.await_owner("b");
    fleet.process(&mut totals, 1000);
    assert!(restored_from(&second) > 0);
    wait_until("no copy is left", || {
        fleet.describe()["standbys"][0].is_null()
    });
}

#[test]
fn a_standby_skips_an_aborted_transaction_and_keeps_its_copy_across_a_claim() {
    let (fleet, mut totals) = Fleet::with_totals(100);
    let (owner, standby) = fleet.start_pair();
    fleet.process(&mut totals, 100);
    fleet.await_standby("b");

    // This fences the job, whose next claim then aborts the deletion of all its state.
    let broker = &fleet.broker;
    let keys = broker.read(CHANGELOG, |record| record.key.unwrap().to_vec());
    let deletions = batches(CHANGELOG, 0, keys.iter().map(|key| keyed(key, None)));
    let transaction = async {
        let client = Arc::clone(&broker.client);
        let mut producer = Producer::transactional(client, "thalweg-flow-job", TIME_LIMIT).await?;
        producer.send(deletions).await
    };
    broker.runtime.block_on(transaction).unwrap();
    fleet.process(&mut totals, 10);
    fleet.await_standby("b");

    owner.stops();
    fleet.process(&mut totals, 100);
    assert!(restored_from(&standby) > 0);
    assert!(!standby.stderr().contains("starts over"));
}

#[test]
fn a_standby_that_missed_the_deletion_of_a_job_starts_over_for_its_namesake() {
    let (fleet, mut totals) = Fleet::with_totals(20);
    let (owner, standby) = fleet.start_pair();
    fleet.process(&mut totals, 60);
    fleet.await_standby("b");

    // A rebalance that waited for the standby could give it the new job when it wakes up.
    standby.signal("STOP");
    fleet.await_workers(1);
    fleet.flow("delete job --yes").succeeds();
    let mut totals = fleet.new_totals(500);
    fleet.flow("deploy job.sql").succeeds();
    fleet.process(&mut totals, 500);
    standby.signal("CONT");
    fleet.await_standby("b");

    owner.stops();
    fleet.process(&mut totals, 500);
    assert!(restored_from(&standby) > 0);
}

#[test]
fn a_copy_from_before_a_reset_is_not_used() {
    let (fleet, mut totals) = Fleet::with_totals(20);
    let (owner, standby) = fleet.start_pair();
    fleet.process(&mut totals, 60);
    fleet.await_standby("b");

    // `run` replaces the changelog, and leaves the deployment as it is.
    standby.signal("STOP");
    drop(owner);
    let mut totals = fleet.new_totals(500);
    let reset = fleet.flow("run job.sql --reset");
    fleet.process(&mut totals, 500);
    reset.stops();

    standby.signal("CONT");
    fleet.process(&mut totals, 500);
}

#[test]
fn a_copy_that_is_ahead_of_restored_brokers_is_not_used() {
    let (mut fleet, mut totals) = Fleet::with_totals(500);
    let first = fleet.workspace.run();
    fleet.process(&mut totals, 10);
    first.stops();
    fleet.flow("deploy job.sql").succeeds();
    fleet.broker.copy_directory("data", "backup");
    let (owner, standby) = fleet.start_pair();
    fleet.process(&mut totals.clone(), 20);
    fleet.await_standby("b");

    standby.signal("STOP");
    drop(owner);
    fleet.broker.copy_directory("backup", "data");
    let second = fleet.workspace.run();
    fleet.process(&mut totals, 1000);
    second.stops();

    standby.signal("CONT");
    fleet.process(&mut totals, 500);
}

#[test]
fn a_standby_that_missed_a_tombstone_starts_over() {
    miss_a_tombstone("2000");
}

#[test]
fn a_standby_starts_over_also_if_the_retention_was_restored() {
    miss_a_tombstone("86400000");
}

/// A tombstone expires while a standby is suspended, which then sees this retention.
fn miss_a_tombstone(retention_ms: &str) {
    let broker = Broker::start_with("log.cleaner.backoff.ms=100");
    let script = broker.upsert_table("items", "k STRING, kind STRING", "")
        + &broker.upsert_table("counts", "k STRING, n BIGINT", "")
        + "INSERT INTO counts SELECT kind, COUNT(*) FROM items GROUP BY kind;";
    broker.create("items", 1);
    let workspace = Workspace::new(&script);
    let fleet = Fleet { broker, workspace };
    let broker = &fleet.broker;
    // Returns the one result of the change.
    let change = |item: &str, kind: Option<&str>| {
        let before = broker.values("counts").len();
        let key = format!(r#"{{"k":"{item}"}}"#);
        let value = kind.map(|kind| format!(r#"{{"k":"{item}","kind":"{kind}"}}"#));
        let change = keyed(key.as_bytes(), value.as_deref().map(str::as_bytes));
        broker.send(batches("items", 0, [change]));
        wait_until("the change is counted", || {
            broker.values("counts").len() > before
        });
        broker.values("counts").remove(before)
    };
    let has_tombstone = || {
        broker
            .read(CHANGELOG, |record| record.value.is_none())
            .contains(&true)
    };

    let (owner, standby) = fleet.start_pair();
    change("old", Some("rare"));
    fleet.await_standby("b");
    standby.signal("STOP");
    // This is the response to the fetch that the standby has left open.
    change("first", Some("usual"));
    change("old", None);
    assert!(has_tombstone());

    for config in [
        "delete.retention.ms=2000",
        "segment.ms=100",
        "min.cleanable.dirty.ratio=0",
    ] {
        broker.admin(&format!("topic alter {CHANGELOG} --set {config}"));
    }
    let mut items = 0;
    wait_until("compaction has removed the tombstones", || {
        items += 1;
        change(&items.to_string(), Some("usual"));
        !has_tombstone()
    });
    broker.admin(&format!(
        "topic alter {CHANGELOG} --set delete.retention.ms={retention_ms}"
    ));
    standby.signal("CONT");
    wait_until("the standby starts over", || {
        standby.stderr().contains("starts over")
    });

    owner.stops();
    assert_eq!(change("new", Some("rare")), r#"{"k":"rare","n":1}"#);
}
