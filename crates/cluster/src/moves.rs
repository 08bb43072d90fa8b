//! Partitions that move: when a leader may change who its replicas are, and when those that are given up go.
//!
//! A leader brings its group to the replicas that its node's image names. Were that image old, it might take in replicas that
//! were given up since. So it changes nothing unless the controller was asked a moment ago and this node had read all that the
//! controller had; and a replica that is given up stays for longer than any such answer counts.

use std::collections::BTreeMap;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{Tick, TopicPartition, Uuid};
use thalweg_replica::Shard;

/// How long after a word of the controller leaders may change who their replicas are: many times what it takes to ask again.
pub const ALLOWED_MS: u64 = 1_000;

/// How long a replica stays that its partition gave up: leaders that may not know of that yet have stopped changing anything
/// by then, also those that heard of it from a controller that did not know that it was none any more, for 2 s at most.
pub const KEPT_MS: u64 = 4_000;

const _: () = assert!(
    KEPT_MS > ALLOWED_MS + 2_000,
    "no leader changes anything when replicas go"
);

/// No leader here changes its group before [`allow`] lets it. A node that starts begins with this.
pub fn forbid<D: Disk>(shard: &mut Shard<D>) {
    if !defect::is_on(Defect::OldMoveCarriedOut) {
        shard.allow_changes(Tick(0));
    }
}

/// Lets leaders here change their groups for a while: at `asked` the controller was asked how far it is, and this node has read
/// as much since.
pub fn allow<D: Disk>(shard: &mut Shard<D>, asked: Tick) {
    shard.allow_changes(asked.after_ms(ALLOWED_MS));
}

/// Replicas that belong to their partitions no more, and since when that is known.
#[derive(Debug, Default)]
pub struct Obsolete(BTreeMap<GroupId, Tick>);

impl Obsolete {
    /// These replicas are to go in a while.
    pub fn give_up(&mut self, groups: &[GroupId], now: Tick) {
        for &group in groups {
            self.0.entry(group).or_insert(now);
        }
    }

    /// The replicas.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.0.keys().copied()
    }

    /// Removes replicas whose time has come; their partitions may get new ones here then.
    pub fn drop_due<D: Disk>(&mut self, shard: &mut Shard<D>, now: Tick) -> Vec<TopicPartition> {
        self.drop_if(shard, |_, since| since.after_ms(KEPT_MS) <= now)
    }

    /// Removes those of a topic that is gone.
    pub fn drop_of<D: Disk>(&mut self, shard: &mut Shard<D>, topic: Uuid) -> Vec<TopicPartition> {
        self.drop_if(shard, |of, _| of.topic == topic)
    }

    fn drop_if<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        goes: impl Fn(TopicPartition, Tick) -> bool,
    ) -> Vec<TopicPartition> {
        let mut gone = Vec::new();
        self.0.retain(|&group, &mut since| {
            // One that is gone already needs nothing more.
            let Some(of) = shard.partition_of(group) else {
                return false;
            };
            let is_kept = !goes(of, since);
            if !is_kept {
                shard.remove(group);
                gone.push(of);
            }
            is_kept
        });
        gone
    }
}
