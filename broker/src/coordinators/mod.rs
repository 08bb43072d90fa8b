//! Runs the group, transaction and share coordinators. This module loads each state machine from
//! its partition, appends its records, sends its replies and performs its other I/O.

pub(crate) mod groups;
pub(crate) mod instances;
mod markers;
mod producer_ids;
pub(crate) mod remote;
pub(crate) mod shares;
pub(crate) mod transactions;

use std::ops::Range;
use std::rc::Rc;

use thalweg_coordinator::GroupShard;
use thalweg_coordinator::share::ShareStateShard;
use thalweg_coordinator::transaction::TransactionShard;
use thalweg_metadata::image::TopicImage;
use tokio::sync::Mutex;

use self::instances::Instances;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::BrokerConfig;
use crate::environment::Environment;
use crate::partition::Partitions;
use crate::peers::Peers;
use crate::task::spawn_local;

/// The group, transaction and share coordinators of the partitions that this node leads.
#[derive(Debug)]
pub(crate) struct Coordinators {
    clock: Clock,
    config: Rc<BrokerConfig>,
    peers: Rc<Peers>,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,
    groups: Instances<GroupShard>,
    transactions: Instances<TransactionShard>,
    share_states: Instances<ShareStateShard>,
    /// Producer ids that this node may assign.
    producer_ids: Mutex<Range<i64>>,
}

impl Coordinators {
    pub(crate) fn new(
        env: &Environment,
        peers: &Rc<Peers>,
        partitions: &Rc<Partitions>,
        cluster: &Rc<Cluster>,
    ) -> Rc<Self> {
        Rc::new(Self {
            clock: env.clock,
            config: Rc::clone(&env.config),
            peers: Rc::clone(peers),
            partitions: Rc::clone(partitions),
            cluster: Rc::clone(cluster),
            groups: Instances::default(),
            transactions: Instances::default(),
            share_states: Instances::default(),
            producer_ids: Mutex::new(0..0),
        })
    }

    /// Starts the tasks that fire timers and follow leader changes.
    pub(crate) fn start(self: &Rc<Self>) {
        spawn_local(instances::run_timers::<GroupShard>(Rc::clone(self)));
        spawn_local(instances::run_timers::<TransactionShard>(Rc::clone(self)));
        spawn_local(instances::run_timers::<ShareStateShard>(Rc::clone(self)));
        spawn_local(follow_leaders(Rc::clone(self)));
    }

    /// The group coordinators, for metrics.
    pub(crate) fn groups(&self) -> &Instances<GroupShard> {
        &self.groups
    }

    /// Deletes the committed offsets and the share state of a deleted topic.
    pub(crate) fn topics_removed(self: &Rc<Self>, topics: &[&TopicImage]) {
        self.forget_topic_offsets(topics);
        self.forget_topic_shares(&topics.iter().map(|topic| topic.id).collect());
    }
}

/// Loads and unloads coordinators as leaders change.
///
/// A group coordinator loads at its first request. A transaction coordinator loads at once, because
/// it has to complete and abort transactions even if no client sends a request.
async fn follow_leaders(coordinators: Rc<Coordinators>) {
    loop {
        let changed = coordinators.cluster.leaders_changed();
        for partition in coordinators.groups.partitions() {
            coordinators.unload_if_stale::<GroupShard>(partition);
        }
        for partition in coordinators.share_states.partitions() {
            coordinators.unload_if_stale::<ShareStateShard>(partition);
        }
        coordinators.load_transaction_coordinators();
        changed.await;
    }
}
