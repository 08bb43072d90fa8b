//! Exactly-once results across crashes, takeovers and upgrades.

use std::fs;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::sync::Arc;
use std::time::Duration;

use thalweg_client::Producer;

use crate::broker::{Broker, EARLIEST, text};
use crate::harness::{Workspace, wait_until};
use crate::totals::{Totals, script};

fn setup(keys: i64) -> (Broker, Workspace, Totals) {
    let broker = Broker::start();
    let (workspace, totals) = (Workspace::new(&script(&broker)), Totals::new(&broker, keys));
    (broker, workspace, totals)
}

#[test]
fn group_by_is_exact_after_kill_9() {
    let (broker, workspace, mut totals) = setup(100);
    for wipe in [false, false, true] {
        if wipe {
            workspace.wipe_state();
        }
        totals.feed(&broker, 1000);
        let job = workspace.run();
        totals.verify(&broker);
        totals.feed(&broker, 3000);
        drop(job);
    }
}

#[test]
fn a_second_signal_exits_at_once_and_the_next_run_is_exact() {
    let (broker, workspace, mut totals) = setup(100);
    let job = workspace.run();
    totals.feed(&broker, 1000);
    totals.verify(&broker);
    totals.feed(&broker, 3000);
    // A clean stop waits for the broker, and the job finds both signals when it continues.
    broker.signal("STOP");
    for signal in ["STOP", "INT", "TERM", "CONT"] {
        job.signal(signal);
    }
    job.fails_with("a second signal exits at once");
    broker.signal("CONT");
    let _job = workspace.run();
    totals.feed(&broker, 500);
    totals.verify(&broker);
}

/// `FLOW_KILLS` and `FLOW_SEED` make a longer or a different campaign.
#[test]
fn random_kills_of_job_and_broker_do_not_change_the_output() {
    let variable =
        |name, default| std::env::var(name).map_or(default, |value| value.parse().unwrap());
    let mut rng = fastrand::Rng::with_seed(variable("FLOW_SEED", 1));
    let (mut broker, workspace, mut totals) = setup(700);
    let mut job = workspace.run();
    totals.feed(&broker, 100);
    totals.verify(&broker);
    for _ in 0..variable("FLOW_KILLS", 10) {
        for _ in 0..rng.u8(1..25) {
            totals.feed(&broker, rng.i64(1..300));
            std::thread::sleep(Duration::from_millis(rng.u64(..20)));
        }
        assert!(job.is_running());
        let fault = rng.u8(..10);
        if fault < 3 {
            // A job that has never reached its broker gives up at once.
            wait_until("the job has connected", || {
                job.stderr().contains("job 'job'")
            });
            broker.restart();
        }
        if fault >= 2 {
            if fault == 3 {
                // A clean stop leaves a local copy, which later crashes then make stale.
                job.signal("TERM");
                wait_until("the job has stopped", || !job.is_running());
            }
            drop(job);
            if fault >= 8 {
                workspace.wipe_state();
            }
            job = workspace.run();
        }
    }
    totals.verify(&broker);
}

#[test]
fn a_paused_runner_that_returns_is_fenced_and_leaves_its_successor_alone() {
    let (broker, workspace, mut totals) = setup(50);
    let zombie = workspace.run();
    totals.feed(&broker, 500);
    totals.verify(&broker);
    totals.feed(&broker, 2000);
    zombie.signal("STOP");
    totals.feed(&broker, 500);
    let successor = workspace.run();
    totals.verify(&broker);
    zombie.signal("CONT");
    zombie.fails_with("fenced");
    totals.feed(&broker, 500);
    totals.verify(&broker);
    assert!(!successor.stderr().contains("interrupted"));
}

/// As after a transaction timeout.
#[test]
fn a_runner_that_is_fenced_without_a_successor_restarts() {
    let (broker, workspace, mut totals) = setup(50);
    let job = workspace.run();
    totals.feed(&broker, 500);
    totals.verify(&broker);
    broker
        .runtime
        .block_on(Producer::transactional(
            Arc::clone(&broker.client),
            "thalweg-flow-job",
            Duration::from_secs(10),
        ))
        .unwrap();
    totals.feed(&broker, 500);
    totals.verify(&broker);
    assert!(job.stderr().contains("restarts from its last commit"));
}

#[test]
fn state_larger_than_the_cache_is_exact_on_several_threads() {
    let (broker, workspace, mut totals) = setup(50_000);
    totals.feed(&broker, 70_000);
    let _job = workspace.flow("run job.sql --memory 16MB --threads 3");
    totals.verify(&broker);
}

#[test]
fn a_different_job_of_the_same_name_is_refused_without_disturbing_the_first() {
    let (broker, workspace, mut totals) = setup(10);
    let job = workspace.run();
    totals.feed(&broker, 100);
    totals.verify(&broker);
    for (from, to, cause) in [
        ("totals", "sums", "writes to topic 'totals'"),
        ("events", "clicks", "from topic 'events'"),
        ("KEY (k)", "KEY (k, n)", "the primary key of `totals`"),
    ] {
        Workspace::new(&script(&broker).replace(from, to))
            .run()
            .fails_with(cause);
    }
    totals.feed(&broker, 100);
    totals.verify(&broker);
    assert!(!job.stderr().contains("interrupted"));
}

#[test]
fn an_upgrade_deletes_the_state_that_it_drops() {
    let (broker, workspace, mut totals) = setup(10);
    let source = broker
        .table("events", "k STRING, v BIGINT", EARLIEST)
        .replace("TABLE events", "TABLE originals");
    let copy = source
        + &broker.table("copies", "k STRING, v BIGINT", "")
        + "INSERT INTO copies SELECT * FROM originals;\n";
    workspace.write("job.sql", script(&broker) + &copy);
    totals.feed(&broker, 100);
    let job = workspace.run();
    wait_until("both statements have committed", || {
        broker.values("copies").len() == 100 && broker.values("totals").len() == 100
    });
    drop(job);

    workspace.write(
        "job.sql",
        script(&broker).split("INSERT").next().unwrap().to_owned() + &copy,
    );
    totals.feed(&broker, 1);
    let _job = workspace.flow("run job.sql --allow-drop");
    wait_until("the upgraded job has committed", || {
        broker.values("copies").len() == 101
    });
    let values = broker.read("_flow-job-changelog", |record| text(record.value));
    assert!(values.iter().filter(|value| *value == "null").count() >= 10);
}

#[test]
fn a_store_with_a_damaged_block_is_rebuilt() {
    let (broker, workspace, mut totals) = setup(3000);
    totals.feed(&broker, 3000);
    let job = workspace.run();
    totals.verify(&broker);
    job.stops();
    let directory = workspace.path("thalweg-flow-state/job");
    let mode = fs::metadata(&directory).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
    for entry in fs::read_dir(directory.join("0.db")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "sst") {
            let file = fs::File::options().write(true).open(path).unwrap();
            file.write_all_at(b"bit rot", 100).unwrap();
        }
    }
    totals.feed(&broker, 3000);
    let job = workspace.run();
    totals.verify(&broker);
    assert!(job.stderr().contains("the local state is damaged"));
}

#[test]
fn a_store_from_before_the_brokers_were_restored_is_rebuilt() {
    let (mut broker, workspace, mut totals) = setup(1000);
    let run = |directory| workspace.flow(&format!("run job.sql --state-dir {directory}"));
    let catch_up = |broker: &Broker, totals: &mut Totals, directory, events| {
        totals.feed(broker, events);
        let job = run(directory);
        totals.verify(broker);
        job.stops();
    };
    catch_up(&broker, &mut totals, "a", 10);
    broker.copy_directory("data", "backup");
    catch_up(&broker, &mut totals.clone(), "a", 20);
    broker.copy_directory("backup", "data");

    // Small commits take the changelog beyond the position of `a`, with fewer events than it has
    // seen.
    let job = run("b");
    for count in 11..=25 {
        totals.feed(&broker, 1);
        wait_until("the event is committed", || {
            broker.values("totals").len() == count
        });
    }
    job.stops();
    catch_up(&broker, &mut totals, "a", 20);
}

#[test]
fn a_job_whose_changelog_is_gone_or_foreign_does_not_start_over_by_itself() {
    let (broker, workspace, mut totals) = setup(10);
    totals.feed(&broker, 100);
    let job = workspace.run();
    totals.verify(&broker);
    job.stops();
    broker.delete("_flow-job-changelog");
    workspace.run().fails_with("with its state is gone");
    workspace
        .flow(&format!("deploy job.sql -b {}", broker.address))
        .fails_with("with its state is gone");
    for (partitions, cause) in [(1, "too few partitions"), (2, "cleanup.policy=compact")] {
        broker.create("_flow-job-changelog", partitions);
        workspace.run().fails_with(cause);
        broker.delete("_flow-job-changelog");
    }
    assert_eq!(broker.values("totals").len(), 100);
    let job = workspace.flow("run job.sql --reset");
    wait_until("the job has started over", || {
        job.stderr().contains("resumes from")
    });
    // The earlier columns are unknown, so each key gets its final row once more.
    let values = broker.values("totals");
    assert_eq!(values.len(), 110);
    for k in 0..10 {
        let last = format!(r#"{{"k":"{k}","n":10,"total":{}}}"#, 450 + 10 * k);
        assert_eq!(values.iter().filter(|it| **it == last).count(), 2);
    }
}

#[test]
fn the_topics_of_a_pattern_may_be_hidden_at_a_start_and_deleted_later() {
    let broker = Broker::start_with(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        allow.everyone.if.no.acl.found=true
        super.users=User:ANONYMOUS",
    );
    // A changelog is never open to all.
    broker.admin("acl allow alice create,read,write,describe-configs --topic _flow-job-changelog");
    let discovery = format!("{EARLIEST}, 'scan.topic-partition-discovery.interval' = '100 ms'");
    let script = broker.table("src", "v BIGINT", &discovery)
        + &broker.table("dst", "v BIGINT", "")
        + "INSERT INTO dst SELECT * FROM src;";
    let workspace = Workspace::new(
        &script
            .replace("'topic' = 'src'", "'topic-pattern' = 'src-.*'")
            .replace(&broker.address, &broker.sasl_address),
    );
    workspace.write(
        "alice",
        r#"security.protocol=SASL_PLAINTEXT
        sasl.mechanism=PLAIN
        sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="secret";"#,
    );
    let mut sent = Vec::new();
    let mut copies = |topic| {
        let value = format!(r#"{{"v":{}}}"#, sent.len());
        broker.produce(topic, &[&value]);
        wait_until("the record is copied", || {
            broker.values("dst").contains(&value)
        });
        sent.push(value);
        assert_eq!(broker.values("dst"), sent);
    };
    let run = || workspace.flow("run job.sql --command-config alice");
    let job = run();
    copies("src-b");
    job.stops();
    // With an ACL for somebody else, metadata leaves the topic out.
    broker.admin("acl allow bob read --topic src-b");
    let _job = run();
    copies("src-a");
    broker.admin("acl allow alice read --topic src-b");
    copies("src-b");
    broker.delete("src-b");
    copies("src-c");
    copies("src-a");
}
