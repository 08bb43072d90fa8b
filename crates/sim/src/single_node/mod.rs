//! A single node with its transaction and group coordinators, tested with a power loss at every
//! disk operation.
//!
//! Clients send one request at a time, and retry it if the node crashed meanwhile. [`play_anomaly`]
//! runs a scenario once for each crash point, so that nothing depends on luck.

mod anomalies;
mod consumer;
mod groups;
mod transactions;

use std::collections::{BTreeMap, VecDeque};

use thalweg_coordinator::messages::Reply;
use thalweg_coordinator::runtime::ReplyToken;
use thalweg_coordinator::transaction::{
    ClientVersion, Markers, TransactionConfig, TransactionEffects, TransactionLoader,
    TransactionRecord, TransactionReply, TransactionShard,
};
use thalweg_coordinator::{Effects, GroupShard, ShardLoader};
use thalweg_log::disk::SimDisk;
use thalweg_log::{CompactionConfig, LogConfig};
use thalweg_model::{
    BrokerId, ErrorCode, LeaderEpoch, Now, PartitionIndex, ReplicaId, Timestamp, TopicPartition,
    Uuid,
};
use thalweg_replica::PartitionSpec;

use crate::group_session::group_config;
use crate::power_loss::journal_options;
use crate::sequential_node::{NOW, SequentialNode};
use crate::violation::Violation;

use transactions::TransactionalProducer;

/// The internal topics of the coordinators.
const TRANSACTIONS_TOPIC: &str = "__transaction_state";
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Topics of one partition; those that are compacted begin with an underscore.
const TOPICS: [&str; 5] = ["left", "right", "_table", OFFSETS_TOPIC, TRANSACTIONS_TOPIC];

/// Why a step of a scenario failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum ScenarioError {
    #[error("refused: {0}")]
    CoordinatorRejected(ErrorCode),
    #[error("not taken: {0}")]
    AppendRejected(String),
    /// The node has no power, or violated an invariant.
    #[error("{0}")]
    Violated(Violation),
}

impl ScenarioError {
    fn into_violation(self) -> Violation {
        match self {
            Self::Violated(violation) => violation,
            Self::CoordinatorRejected(_) | Self::AppendRejected(_) => {
                Violation::new("a client that asks again is served", self.to_string())
            }
        }
    }
}

impl From<Violation> for ScenarioError {
    fn from(violation: Violation) -> Self {
        Self::Violated(violation)
    }
}

/// The node under test, with its coordinators.
#[derive(Debug)]
struct SingleNode {
    disk: SimDisk,
    node: SequentialNode,
    transactions: TransactionShard,
    groups: GroupShard,
    now: Now,
    restarts: u64,
    /// The injected power cut has occurred.
    had_power_cut: bool,
    last_token: u64,
    /// Stands in for the controller, which never allocates a producer id twice.
    last_producer: i64,
    transaction_replies: BTreeMap<ReplyToken, TransactionReply>,
    group_replies: BTreeMap<ReplyToken, Reply>,
    /// Markers that are still to be written.
    markers: VecDeque<Markers>,
    holds_markers: bool,
    /// The markers that were written last.
    last_markers: Option<Markers>,
}

/// Runs an anomaly's scenario once for each of its disk operations, with a power loss during that
/// operation, and once more without. Returns the number of crash points, or `None` if there is no
/// such scenario.
#[must_use]
pub fn play_anomaly(number: u64) -> Option<Result<u64, Violation>> {
    let scenario = anomalies::scenario_of(number)?;
    let mut crash_point = 0;

    loop {
        let result = SingleNode::open(crash_point)
            .map_err(ScenarioError::from)
            .and_then(|mut node| {
                node.disk.cut_power_after(crash_point);
                scenario(&mut node)?;
                Ok(!node.had_power_cut && !node.disk.is_off())
            });
        match result {
            Ok(true) => return Some(Ok(crash_point)),
            Ok(false) => crash_point += 1,
            Err(error) => {
                let context = format!("A{number}, the power went at change {crash_point}");
                return Some(Err(error.into_violation().at(context)));
            }
        }
    }
}

impl SingleNode {
    /// Creates a node. `seed` decides which writes survive a power cut.
    fn open(seed: u64) -> Result<Self, Violation> {
        let disk = SimDisk::new(seed);
        let mut node = open(&disk)?;
        let ((transactions, _), (groups, _)) = load(&mut node, NOW)?;
        Ok(Self {
            disk,
            node,
            transactions,
            groups,
            now: NOW,
            restarts: 0,
            had_power_cut: false,
            last_token: 0,
            last_producer: 0,
            transaction_replies: BTreeMap::new(),
            group_replies: BTreeMap::new(),
            markers: VecDeque::new(),
            holds_markers: false,
            last_markers: None,
        })
    }

    /// Runs an operation as a retrying client would: if the power fails meanwhile, the node
    /// restarts and the operation is repeated.
    fn with_retry<T>(
        &mut self,
        mut operation: impl FnMut(&mut Self) -> Result<T, ScenarioError>,
    ) -> Result<T, ScenarioError> {
        let result = operation(self);
        if !self.disk.is_off() {
            return result;
        }
        self.had_power_cut = true;
        self.restart()?;
        // An operation that succeeded before the power failed is not repeated.
        if result.is_ok() {
            result
        } else {
            operation(self)
        }
    }

    /// Restarts the node from its disk. The power does not fail again.
    fn restart(&mut self) -> Result<(), ScenarioError> {
        self.restarts += 1;
        self.disk.cancel_power_cut();
        self.disk.crash(self.restarts);
        self.node = open(&self.disk)?;
        self.markers.clear();
        self.transaction_replies.clear();
        self.group_replies.clear();
        let ((transactions, transaction_effects), (groups, due)) = load(&mut self.node, self.now)?;
        (self.transactions, self.groups) = (transactions, groups);
        self.apply_transaction_effects(transaction_effects)?;
        self.apply_group_effects(due)
    }

    /// Advances the clocks and runs the coordinators' timers.
    fn advance_time(&mut self, millis: u64) -> Result<(), ScenarioError> {
        self.now.tick = self.now.tick.after_ms(millis);
        self.now.wall = Timestamp(self.now.wall.0 + i64::try_from(millis).unwrap_or(i64::MAX));
        let due = self.transactions.on_tick(self.now, self.now.wall);
        self.apply_transaction_effects(due)?;
        let due = self.groups.on_tick(self.now, self.now.wall);
        self.apply_group_effects(due)
    }

    /// Compacts the logs, and checks before and after that replaying them gives the coordinators'
    /// current state.
    fn compact(&mut self) -> Result<(), ScenarioError> {
        self.check_replay("before compaction")?;
        self.node.compact()?;
        self.check_replay("after compaction")
    }

    fn check_replay(&mut self, when: &str) -> Result<(), ScenarioError> {
        let (states, offsets) = replay(&mut self.node)?;
        let (states, _) = states.finish(self.now, transaction_config(), LeaderEpoch::ZERO);
        let (offsets, _) = offsets.finish(self.now, group_config());
        let same = states.durable() == self.transactions.durable()
            && offsets.durable() == self.groups.durable();
        if same {
            return Ok(());
        }
        let detail = format!(
            "{when}: {:?} and {:?} are loaded, {:?} and {:?} are known",
            states.durable(),
            offsets.durable(),
            self.transactions.durable(),
            self.groups.durable()
        );
        Err(Violation::new("a coordinator has what its log says", detail).into())
    }

    fn token(&mut self) -> ReplyToken {
        self.last_token += 1;
        ReplyToken(self.last_token)
    }
}

fn transaction_config() -> TransactionConfig {
    TransactionConfig {
        level: ClientVersion::Second,
        ..TransactionConfig::default()
    }
}

fn open(disk: &SimDisk) -> Result<SequentialNode, Violation> {
    let specs: Vec<_> = TOPICS.into_iter().map(spec).collect();
    SequentialNode::open(disk, journal_options(), &specs)
}

type Loaded = (TransactionLoader, ShardLoader);

fn replay(node: &mut SequentialNode) -> Result<Loaded, Violation> {
    let damaged = |detail: String| Violation::new("a coordinator can read its log", detail);
    let (mut states, mut offsets) = (TransactionLoader::default(), ShardLoader::default());
    for batch in node.read_all(partition(TRANSACTIONS_TOPIC), 0)?.1 {
        let mut outcome = Ok(());
        TransactionRecord::for_each_in_batch(&batch, |record| match record {
            Ok(record) => states.replay(record),
            Err(error) => outcome = Err(damaged(error.to_string())),
        });
        outcome?;
    }
    for batch in node.read_all(partition(OFFSETS_TOPIC), 0)?.1 {
        let replayed = offsets.replay_batch(&batch);
        replayed.map_err(|error| damaged(error.to_string()))?;
    }
    Ok((states, offsets))
}

type Coordinators = (
    (TransactionShard, TransactionEffects),
    (GroupShard, Effects),
);

/// Loads the coordinators from their logs, and returns them with their initial effects.
fn load(node: &mut SequentialNode, now: Now) -> Result<Coordinators, Violation> {
    let (states, offsets) = replay(node)?;
    let epoch = node
        .leader_epoch(partition(TRANSACTIONS_TOPIC))
        .unwrap_or_default();
    let transactions = states.finish(now, transaction_config(), epoch);
    Ok((transactions, offsets.finish(now, group_config())))
}

fn topic_id(name: &str) -> Uuid {
    let mut id = [7; 16];
    for (byte, name_byte) in id.iter_mut().zip(name.bytes()) {
        *byte = name_byte;
    }
    Uuid::from_bytes(id)
}

fn partition(topic: &str) -> TopicPartition {
    TopicPartition {
        topic: topic_id(topic),
        partition: PartitionIndex(0),
    }
}

fn spec(name: &str) -> PartitionSpec {
    let compaction = CompactionConfig {
        delete_retention_ms: 0,
        min_dirty_permille: 0,
        ..CompactionConfig::default()
    };

    PartitionSpec {
        topic: topic_id(name),
        topic_name: name.to_owned(),
        partition: PartitionIndex(0),
        replica: ReplicaId(1),
        voters: vec![(ReplicaId(1), BrokerId(1))],
        config: LogConfig {
            segment_bytes: 700,
            write_behind_bytes: 4 << 10,
            index_interval_bytes: 300,
            retention_ms: None,
            compaction: name.starts_with('_').then_some(compaction),
            ..LogConfig::default()
        },
        min_insync_replicas: 1,
    }
}
