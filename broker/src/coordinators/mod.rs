//! Shells of the coordinators: they load a machine from its partition, append its records, send its
//! answers and do what it cannot do itself.

pub(crate) mod elsewhere;
pub(crate) mod groups;
mod markers;
mod producer_ids;
pub(crate) mod seats;
pub(crate) mod shares;
pub(crate) mod transactions;

use std::ops::Range;
use std::rc::Rc;

use thalweg_coordinator::GroupShard;
use thalweg_coordinator::share::ShareStateShard;
use thalweg_coordinator::transaction::TransactionShard;
use thalweg_metadata::image::TopicImage;
use tokio::sync::Mutex;

use self::seats::Seats;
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
    groups: Seats<GroupShard>,
    transactions: Seats<TransactionShard>,
    share_states: Seats<ShareStateShard>,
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
            groups: Seats::default(),
            transactions: Seats::default(),
            share_states: Seats::default(),
            producer_ids: Mutex::new(0..0),
        })
    }

    /// Starts the tasks that keep deadlines and follow leader changes.
    pub(crate) fn start(self: &Rc<Self>) {
        spawn_local(seats::keep_deadlines::<GroupShard>(Rc::clone(self)));
        spawn_local(seats::keep_deadlines::<TransactionShard>(Rc::clone(self)));
        spawn_local(seats::keep_deadlines::<ShareStateShard>(Rc::clone(self)));
        spawn_local(follow_leaders(Rc::clone(self)));
    }

    /// The group coordinators, for metrics.
    pub(crate) fn groups(&self) -> &Seats<GroupShard> {
        &self.groups
    }

    /// Deletes the committed offsets and the share state of a deleted topic.
    pub(crate) fn topic_removed(self: &Rc<Self>, topic: &TopicImage) {
        self.forget_topic_offsets(&topic.name, topic.id);
        self.forget_topic_shares(topic.id);
    }
}

/// A coordinator of groups begins with the first question. One of transactions begins as soon as its partition is led here:
/// it has decisions to carry out and transactions to abort that nobody asks about.
async fn follow_leaders(coordinators: Rc<Coordinators>) {
    loop {
        let changed = coordinators.cluster.leaders_changed();
        for partition in coordinators.groups.taken() {
            coordinators.leave_stale_seat::<GroupShard>(partition);
        }
        for partition in coordinators.share_states.taken() {
            coordinators.leave_stale_seat::<ShareStateShard>(partition);
        }
        coordinators.seat_transactions();
        changed.await;
    }
}
