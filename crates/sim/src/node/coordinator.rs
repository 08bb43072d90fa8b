//! A node's group coordinators: one for each offsets partition that it leads.

use std::collections::{BTreeMap, VecDeque};

use thalweg_cluster::coordinator_epoch::is_current;
use thalweg_coordinator::stored::{DurableState, Record};
use thalweg_coordinator::{AppendFailure, AppendId, Effects, GroupShard, ReplyToken, ShardLoader};
use thalweg_log::GroupId;
use thalweg_model::{LeaderEpoch, Now, Offset, TopicPartition};
use thalweg_replica::{Acks, AppendError, Appended, Origin, Ticket};

use super::scan::ReadSource;
use super::serve::Caller;
use super::{Running, SimNode};
use crate::group_session::{GroupCall, Handled, group_config};
use crate::request::Reply;

/// Coordinates the groups of one partition in one epoch.
#[derive(Debug)]
pub(super) struct Coordinator {
    epoch: LeaderEpoch,
    shard: GroupShard,
    last_token: u64,
    pending: BTreeMap<ReplyToken, Caller>,
    appends: BTreeMap<Ticket, AppendId>,
}

impl Coordinator {
    /// The coordinator's durable state. `None` while an append is in flight.
    fn durable_state(&self) -> Option<&DurableState> {
        self.appends.is_empty().then(|| self.shard.durable())
    }
}

impl SimNode {
    /// Loads and unloads coordinators as leadership changes, and runs their timers.
    pub(super) fn tick_coordinators(&mut self, now: Now) {
        let Some(running) = &mut self.running else {
            return;
        };
        for group in running.offsets_partitions.clone() {
            running.reconcile_coordinator(group, now);
            let Some(coordinator) = running.coordinators.get_mut(&group) else {
                continue;
            };
            let due = coordinator.shard.next_deadline();
            if due.is_some_and(|due| due <= now.tick) {
                let effects = coordinator.shard.on_tick(now, now.wall);
                running.apply_group_effects(group, effects, now);
            }
        }
    }

    /// The group state that results from replaying this node's replica of an offsets partition.
    pub(crate) fn group_state_from_log(
        &mut self,
        partition: TopicPartition,
    ) -> Option<DurableState> {
        let running = self.running.as_mut()?;
        let group = *running.groups.get(&partition)?;
        let now = Now::default();
        let loader = running.replay(group, ReadSource::AnyReplica).ok()?;
        Some(loader.finish(now, group_config()).0.durable().clone())
    }

    /// The durable state of this node's coordinator, if it has one with no append in flight.
    pub(crate) fn group_state_from_coordinator(
        &self,
        partition: TopicPartition,
    ) -> Option<&DurableState> {
        let running = self.running.as_ref()?;
        let group = running.groups.get(&partition)?;
        running.coordinators.get(group)?.durable_state()
    }
}

impl Running {
    pub(super) fn handle_group_request(
        &mut self,
        caller: Caller,
        group: GroupId,
        call: &GroupCall,
        now: Now,
    ) {
        self.reconcile_coordinator(group, now);
        let Some(coordinator) = self.coordinators.get_mut(&group) else {
            return self.respond(caller, Reply::NotHere);
        };
        coordinator.last_token += 1;
        let token = ReplyToken(coordinator.last_token);
        match call.dispatch(&mut coordinator.shard, now, token) {
            Handled::Heartbeat(error) => self.respond(caller, Reply::Heartbeat(error)),
            Handled::Deferred(effects) => {
                coordinator.pending.insert(token, caller);
                self.apply_group_effects(group, effects, now);
            }
        }
    }

    /// Reports an append's result to its coordinator. Returns false if the append was not a
    /// coordinator's.
    pub(super) fn group_append_completed(
        &mut self,
        ticket: Ticket,
        result: &Result<Appended, AppendError>,
        now: Now,
    ) -> bool {
        let owner = self.coordinators.iter_mut().find_map(|(&group, instance)| {
            let id = instance.appends.remove(&ticket)?;
            Some((group, id))
        });
        let Some((group, id)) = owner else {
            return false;
        };

        let coordinator = self
            .coordinators
            .get_mut(&group)
            .expect("it was just found");
        let effects = match result {
            Ok(_) => coordinator.shard.committed(now, id),
            // The append was accepted and may still commit. The next coordinator finds out from the
            // log.
            Err(AppendError::NotLeader | AppendError::StorageFailed) => {
                self.unload(group, now);
                return true;
            }
            Err(error) => coordinator.shard.failed(now, id, append_failure(error)),
        };

        self.apply_group_effects(group, effects, now);
        true
    }

    /// Ensures that an offsets partition has a coordinator here exactly while this replica leads
    /// it.
    fn reconcile_coordinator(&mut self, group: GroupId, now: Now) {
        let leader_epoch = self.shard.leader_epoch(group);
        let is_current = match self.coordinators.get(&group) {
            Some(coordinator) => is_current(coordinator.epoch, leader_epoch),
            None => leader_epoch.is_none(),
        };
        if is_current {
            return;
        }

        self.unload(group, now);
        let Some(epoch) = leader_epoch else {
            return;
        };

        match self.replay(group, ReadSource::Leader) {
            Ok(loader) => {
                let (shard, effects) = loader.finish(now, group_config());
                let coordinator = Coordinator {
                    epoch,
                    shard,
                    last_token: 0,
                    pending: BTreeMap::new(),
                    appends: BTreeMap::new(),
                };
                self.coordinators.insert(group, coordinator);
                self.apply_group_effects(group, effects, now);
            }
            Err(reason) => self.failed = Some(reason),
        }
    }

    pub(super) fn unload(&mut self, group: GroupId, now: Now) {
        let Some(Coordinator {
            shard, mut pending, ..
        }) = self.coordinators.remove(&group)
        else {
            return;
        };
        for (token, reply) in shard.unload(now).replies {
            if let Some(caller) = pending.remove(&token) {
                self.respond(caller, Reply::Group(reply));
            }
        }
        if !pending.is_empty() {
            self.failed = Some(format!(
                "a coordinator left {} calls unanswered",
                pending.len()
            ));
        }
    }

    /// Replays the committed records of an offsets partition.
    fn replay(&mut self, group: GroupId, source: ReadSource) -> Result<ShardLoader, String> {
        let mut loader = ShardLoader::default();
        self.scan(group, source, Offset::ZERO, |batch| {
            let mut damage = None;
            Record::for_each_in_batch(batch, |record| match record {
                Ok(record) => loader.replay(record),
                Err(error) => damage = Some(error.to_string()),
            });
            damage.map_or(Ok(()), Err)
        })?;
        Ok(loader)
    }

    fn apply_group_effects(&mut self, group: GroupId, effects: Effects, now: Now) {
        let mut queue = VecDeque::from([effects]);
        while let Some(effects) = queue.pop_front() {
            for append in effects.appends {
                self.next_ticket += 1;
                let ticket = Ticket {
                    request: self.next_ticket,
                    part: 0,
                };
                let batch = Record::to_batch(&append.records, now.wall);
                let batch = batch.expect("simulated names are short");
                let appended =
                    self.shard
                        .append(group, batch, Origin::Coordinator, Acks::All, ticket);
                let Some(coordinator) = self.coordinators.get_mut(&group) else {
                    return;
                };
                match appended {
                    Ok(()) => {
                        coordinator.appends.insert(ticket, append.id);
                    }
                    Err(error) => {
                        queue.push_back(coordinator.shard.failed(
                            now,
                            append.id,
                            append_failure(&error),
                        ));
                    }
                }
            }
            for (token, reply) in effects.replies {
                let coordinator = self.coordinators.get_mut(&group);
                if let Some(caller) =
                    coordinator.and_then(|instance| instance.pending.remove(&token))
                {
                    self.respond(caller, Reply::Group(reply));
                }
            }
        }
    }
}

fn append_failure(error: &AppendError) -> AppendFailure {
    match error {
        AppendError::UnknownPartition | AppendError::NotLeader | AppendError::Producer(_) => {
            AppendFailure::NotLeader
        }
        AppendError::NotEnoughReplicas | AppendError::NotEnoughReplicasAfterAppend => {
            AppendFailure::NotEnoughReplicas
        }
        AppendError::Overloaded => AppendFailure::TimedOut,
        AppendError::Write(_) | AppendError::StorageFailed => AppendFailure::Storage,
    }
}
