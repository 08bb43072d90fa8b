//! A replica whose files are damaged is replaced like one on a lost disk.

use thalweg_log::disk::Disk;
use thalweg_model::Now;
use thalweg_replica::{OpenError, Shard, ShardConfig};

use crate::Follower;
use crate::message::{Damaged, DamagedReplica};
use crate::metadata_log::METADATA_PARTITION;

/// Most replicas in one report to the controller: about 300 kB.
const REPORTS_MAX: usize = 10_000;

/// Opens a node's shard, without the damaged replicas that other nodes can restore.
///
/// # Errors
/// As [`Shard::open`], for any other damage. The metadata log is among that: without it the node cannot report anything.
pub fn open<D: Disk>(disk: D, config: ShardConfig, now: Now) -> Result<Shard<D>, OpenError> {
    Shard::open_around_damage(disk, config, now, |of| of != METADATA_PARTITION)
}

/// Forgets the damaged replicas that the image has given up, and returns the report about the others.
pub fn report<D: Disk>(shard: &mut Shard<D>, follower: &Follower) -> Option<Damaged> {
    if !follower.is_current() {
        return None;
    }
    let image = follower.image();
    let damaged = shard.damaged().map(|of| (of.partition, of.replica));
    let (counted_on, given_up): (Vec<_>, Vec<_>) = damaged.partition(|&(partition, replica)| {
        let mut replicas = image
            .partition(partition)
            .into_iter()
            .flat_map(|of| &of.replicas);
        replicas.any(|of| of.id == replica && !image.is_lost(of))
    });
    for (partition, replica) in given_up {
        shard.forget_damaged(partition, replica);
    }
    let reported = counted_on.into_iter().take(REPORTS_MAX);
    let replicas: Vec<_> = reported.map(DamagedReplica::from).collect();
    (!replicas.is_empty()).then_some(Damaged { replicas })
}
