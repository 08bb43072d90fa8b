//! The planner's view of a cluster, as it will be once the reassignments in progress have ended.

use thalweg_model::BrokerId;

/// No replica is placed on a disk that it would fill beyond this.
const DISK_PERCENT_LIMIT: u64 = 95;

/// A partition up to this size fits on any disk, and moving it relieves none.
const NEGLIGIBLE_BYTES: u64 = 1 << 20;

/// The brokers and topics of a cluster.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The brokers. One that has replicas and is not listed counts as unavailable.
    pub nodes: Vec<Node>,
    /// The topics that have replicas of their own.
    pub topics: Vec<Topic>,
    /// Replicas move off a disk that is fuller than this.
    pub disk_percent_max: u64,
}

/// A broker.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its id.
    pub id: BrokerId,
    /// Its rack.
    pub rack: Option<String>,
    /// Whether it takes, keeps or gives up replicas.
    pub state: NodeState,
    /// Its disk space. `None` means that space is not considered.
    pub disk: Option<Disk>,
}

/// Whether a broker takes, keeps or gives up replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// It takes replicas.
    Up,
    /// It takes no replicas, and gives them up only for a repair.
    Cordoned,
    /// It is expected back, so it keeps its replicas.
    Unavailable,
    /// It has been down for too long, and gives up all replicas.
    Dead,
    /// An operator wants it to give up all replicas.
    Draining {
        /// The operator accepts fewer replicas if too few brokers remain.
        may_shrink: bool,
    },
}

/// A broker's disk space in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// The space in use, by replicas or by anything else.
    pub used: u64,
    /// The used and the available space together.
    pub total: u64,
}

impl Disk {
    /// Whether a partition of this size may be added at all.
    #[must_use]
    pub fn fits(self, bytes: u64) -> bool {
        self.fits_below(bytes, DISK_PERCENT_LIMIT)
    }

    pub(crate) fn fits_below(self, bytes: u64, percent: u64) -> bool {
        disk_bytes(bytes) == 0 || self.used.saturating_add(bytes) <= self.bytes_at(percent)
    }

    pub(crate) fn bytes_at(self, percent: u64) -> u64 {
        self.total.div_ceil(100) * percent
    }
}

/// The disk space that a partition of this size is counted with.
pub(crate) fn disk_bytes(bytes: u64) -> u64 {
    if bytes > NEGLIGIBLE_BYTES { bytes } else { 0 }
}

/// A topic.
#[derive(Clone, Debug)]
pub struct Topic {
    /// Its partitions.
    pub partitions: Vec<Partition>,
    /// The replication factor that an operator has requested as a minimum, or 0.
    pub replicas_min: usize,
}

/// A partition.
#[derive(Clone, Debug)]
pub struct Partition {
    /// Its brokers, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The local size of one replica.
    pub bytes: u64,
    /// Whether it may be moved.
    pub mobility: Mobility,
}

/// Whether a partition may be moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mobility {
    /// For any goal.
    Free,
    /// The cluster itself is moving it, or an operator has placed it. Only a dead or draining
    /// broker is replaced.
    Moving,
    /// Not at all, because a user is reassigning it.
    Reassigning,
    /// Not at all, because it has no leader to copy from.
    Offline,
}
