//! The group coordinator for one `__consumer_offsets` partition.
//!
//! [`GroupShard`] has one file per request type. `step.rs` is their shared context, `rebalance.rs`
//! drives classic rebalances, and `pending.rs` and `append_result.rs` track and complete in-flight
//! appends.

mod append_result;
mod consumer;
mod delete_groups;
mod describe;
mod expiry;
mod join;
mod leave;
mod load;
mod mixed_group;
mod modern;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod pending;
mod rebalance;
mod share;
mod static_member;
mod step;
mod streams;
mod subscriptions;
mod sync;
mod tick;
mod timers;

use std::collections::BTreeMap;

use thalweg_model::Now;

use self::modern::ModernGroups;
use self::pending::PendingAppends;
use self::step::Step;
use self::timers::Timers;
use crate::classic::ClassicGroup;
use crate::effects::Effects;
use crate::stored::DurableState;
use crate::{GroupConfig, GroupId};

pub use load::ShardLoader;
pub use offset_delete::DeletedTopic;

pub(crate) type Groups = BTreeMap<GroupId, ClassicGroup>;

/// Coordinates the groups of one partition, as its leader.
///
/// A request returns `Effects { appends, replies }`. The broker writes each append as one batch and
/// reports it back as committed or failed, in log order.
///
/// The broker calls [`Self::on_tick`] no later than [`Self::next_deadline`], which may change with
/// every call, and [`Self::unload`] when it loses leadership.
#[derive(Debug)]
pub struct GroupShard {
    config: GroupConfig,
    durable: DurableState,
    groups: Groups,
    modern_groups: ModernGroups,
    timers: Timers,
    pending: PendingAppends,
}

impl GroupShard {
    /// The committed state, equal to a replay of the log.
    #[must_use]
    pub fn durable(&self) -> &DurableState {
        &self.durable
    }

    /// Applies new settings. Operations in progress keep the old ones.
    pub fn set_config(&mut self, config: GroupConfig) {
        self.config = config;
    }

    fn modern_step(
        &mut self,
        now: Now,
    ) -> (&mut ModernGroups, &mut Groups, &DurableState, Step<'_>) {
        let step = Step {
            now,
            config: &self.config,
            timers: &mut self.timers,
            pending: &mut self.pending,
            effects: Effects::default(),
        };
        (
            &mut self.modern_groups,
            &mut self.groups,
            &self.durable,
            step,
        )
    }

    fn step(&mut self, now: Now) -> (&mut Groups, &DurableState, Step<'_>) {
        let (_, groups, durable, step) = self.modern_step(now);
        (groups, durable, step)
    }
}
