//! One wrong clock deletes nothing that the majority would keep.

use std::fs;
use std::path::PathBuf;

use thalweg_testkit::concurrently;
use thalweg_wire::messages::InitProducerIdRequest;

use crate::balancing::{assert_prints, growing};
use crate::bucket::Bucket;
use crate::commands::{cli, cli_beside_retention, run, run_ok};
use crate::harness::{Broker, eventually};
use crate::moves::{assert_health_fails, create_on};
use crate::moving_clock::moving_clock;
use crate::trio::TestCluster;

/// Enough groups and transactional ids for every node to coordinate one.
const IDS: [&str; 3] = ["a", "b", "c"];

/// The third node follows the first topic, leads the second, and is alone with the last.
const TOPICS: [(&str, &[i32]); 3] = [("t", &[1, 2, 3]), ("led", &[3, 1, 2]), ("single", &[3])];

struct Fixture {
    cluster: TestCluster,
    clocks: tempfile::TempDir,
    library: PathBuf,
}

impl Fixture {
    fn start(added: &[String]) -> Self {
        let mut settings = vec![
            "log.cleaner.backoff.ms=50",
            "log.retention.check.interval.ms=100",
            "offsets.retention.check.interval.ms=100",
            "transaction.remove.expired.transaction.cleanup.interval.ms=100",
            "transaction.state.log.num.partitions=3",
            "offsets.topic.num.partitions=3",
            "group.initial.rebalance.delay.ms=0",
            "log.message.timestamp.type=LogAppendTime",
        ];
        settings.extend(added.iter().map(String::as_str));
        let clocks = tempfile::tempdir().unwrap();
        let mut fixture = Self {
            cluster: growing(3, &settings),
            library: moving_clock(clocks.path()),
            clocks,
        };
        fixture.start_missing();
        for (topic, nodes) in TOPICS {
            create_on(&fixture.cluster, topic, nodes);
        }
        create_on(&fixture.cluster, "brief", &[3]);
        cli(
            fixture.node(),
            "config set topic brief retention.ms=500 --yes",
        );
        fixture
    }

    fn node(&self) -> &Broker {
        self.cluster.node(0)
    }

    fn set_clock(&self, node: usize, days: i64) {
        let path = self.clocks.path().join(node.to_string());
        fs::write(path, (days * 86_400).to_string()).unwrap();
    }

    fn start_missing(&mut self) {
        let all = self
            .cluster
            .running
            .iter_mut()
            .zip(&self.cluster.settings)
            .enumerate();
        let missing = all.filter(|(_, (running, _))| running.is_none());
        let started = concurrently(missing, |(node, (running, (data, port, settings)))| {
            let settings: Vec<_> = settings.iter().map(String::as_str).collect();
            let mut command = Broker::command(data, *port, &settings);
            command.env("LD_PRELOAD", &self.library).env(
                "MOVED_SECONDS_FILE",
                self.clocks.path().join(node.to_string()),
            );
            Broker::await_ready(command, data, *port).map(|broker| *running = Some(broker))
        });
        started.unwrap();
    }

    fn fill(&self) {
        for (topic, _) in TOPICS {
            cli(self.node(), &format!("produce {topic} -v kept"));
        }
        for id in IDS {
            cli(
                self.node(),
                &format!("consume t -g {id} --from-beginning -n 1"),
            );
            crate::shares::coordinator_id(&mut self.node().connect(), 1, id);
            let request = InitProducerIdRequest {
                transactional_id: Some(id.into()),
                transaction_timeout_ms: 60_000,
                ..InitProducerIdRequest::default()
            };
            let is_coordinator = |node| {
                self.cluster
                    .node(node)
                    .connect()
                    .call(&request, 1)
                    .unwrap()
                    .error_code
                    == 0
            };
            assert!(eventually(|| (0..3).any(is_coordinator)));
        }
    }

    /// Counts the records of each topic, the groups and the transactional ids.
    fn counts(&self) -> [usize; 5] {
        [
            "consume t --from-beginning",
            "consume led --from-beginning",
            "consume single --from-beginning",
            "group list",
            "transaction list",
        ]
        .map(|line| cli_beside_retention(self.node(), line).lines().count())
    }

    /// Lets the third node lead and expire something, and checks that all else is still there.
    fn assert_kept(&self) {
        assert!(eventually(|| run(self.node(), &["cluster", "elect"], b"")
            .code
            == Some(0)));
        cli(self.node(), "produce brief -v gone");
        assert!(eventually(|| cli_beside_retention(
            self.node(),
            "consume brief --from-beginning"
        )
        .is_empty()));
        assert_eq!(self.counts(), [1, 1, 1, 3, 3]);
    }

    fn has_segment(&self, node: usize) -> bool {
        let (data, ..) = &self.cluster.settings[node];
        data.join("t-0/00000000000000000000.log").exists()
    }
}

#[test]
fn only_the_clocks_of_a_majority_expire_data() {
    let mut fixture = Fixture::start(&[]);
    fixture.set_clock(2, -30);
    assert_health_fails(&fixture.cluster, "clock of node 3 is 30 days behind");
    fixture.fill();

    fixture.set_clock(2, 30);
    assert_health_fails(&fixture.cluster, "clock of node 3 is 30 days ahead");
    fixture.assert_kept();

    fixture.cluster.kill(2);
    fixture.start_missing();
    assert_health_fails(&fixture.cluster, "clock of node 3 is 30 days ahead");
    fixture.assert_kept();

    fixture.set_clock(2, 0);
    assert_prints(&fixture.cluster, "health --wait", "");
    fixture.assert_kept();
    assert!((0..3).all(|node| fixture.has_segment(node)));

    (0..3).for_each(|node| fixture.set_clock(node, 30));
    assert!(
        eventually(|| fixture.counts() == [0; 5]),
        "{:?}",
        fixture.counts()
    );
    assert!(eventually(|| !(0..3).any(|node| fixture.has_segment(node))));
}

#[test]
fn only_the_clocks_of_a_majority_expire_tombstones_and_tiered_segments() {
    let bucket = Bucket::start();
    let fixture = Fixture::start(&bucket.settings());
    let node = fixture.node();
    for (topic, settings) in [
        (
            "single",
            "cleanup.policy=compact min.cleanable.dirty.ratio=0",
        ),
        ("led", "remote.storage.enable=true local.retention.bytes=1"),
    ] {
        cli(
            node,
            &format!("config set topic {topic} internal.segment.bytes=1024 {settings} --yes"),
        );
    }
    let count = |topic, text| {
        let records =
            cli_beside_retention(node, &format!("consume {topic} --from-beginning -o json"));
        records.matches(text).count()
    };
    // Each filler begins a segment. The third node compacts or uploads the earlier ones.
    let roll = || {
        let before = bucket.names(".segment");
        for topic in ["single", "led"].repeat(3) {
            cli(
                node,
                &format!("produce {topic} -k filler -v {}", "x".repeat(700)),
            );
        }
        assert!(eventually(|| count("single", "filler") <= 2));
        assert!(eventually(|| bucket
            .names(".segment")
            .iter()
            .any(|name| !before.contains(name))));
        [count("single", "deleted"), count("led", "tiered")]
    };

    fixture.set_clock(2, -30);
    assert_health_fails(&fixture.cluster, "clock of node 3 is 30 days behind");
    let tombstone = ["produce", "single", "--key-separator", ":", "--tombstones"];
    run_ok(node, &tombstone, b"deleted:value\ndeleted:\n");
    cli(node, "produce led -v tiered");
    assert_eq!(roll(), [1, 1]);
    for days in [30, 0] {
        fixture.set_clock(2, days);
        assert_eq!(roll(), [1, 1], "{days} days");
    }

    (0..3).for_each(|node| fixture.set_clock(node, 30));
    // Until the leader follows the jump, fillers get the old time, and expire before `roll` sees them.
    assert!(eventually(|| count("led", "tiered") == 0));
    assert!(eventually(|| roll() == [0, 0]));
}
