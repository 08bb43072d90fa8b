//! Drives a node's [`Guard`], which detects disk rollbacks: exchanges statuses and log ends, and
//! saves the history file.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_cluster::rollback::{Guard, STATUS_INTERVAL_MS, Status};
use thalweg_cluster::unclean::LogEnds;
use thalweg_model::{BrokerId, Now, Term, Tick, TopicPartition, Uuid};

use super::{Output, Running, SimNode};
use crate::control_message::ControlMessage;

/// A guard, and the state of its message exchange.
#[derive(Debug)]
pub(super) struct GuardState {
    guard: Guard,
    incarnation: Uuid,
    status_due: Tick,
    /// The nodes that have sent a status or log ends.
    reached: BTreeSet<BrokerId>,
    /// See [`SimNode::trusted_after`]; with the term of the last entry at that moment.
    trusted: BTreeMap<TopicPartition, (BTreeSet<BrokerId>, Option<Term>)>,
}

impl GuardState {
    pub(super) fn given_up(&self) -> BTreeSet<BrokerId> {
        self.guard.given_up()
    }
}

impl SimNode {
    /// The nodes that this node had reached when it let a replica vote, assuming that the replica
    /// was not rolled back. `None` if it made no such assumption.
    pub(crate) fn trusted_after(&self, partition: TopicPartition) -> Option<&BTreeSet<BrokerId>> {
        let guard_state = self
            .running
            .as_ref()
            .and_then(|process| process.guard_state.as_ref());
        let current = guard_state.and_then(|state| Some(&state.trusted.get(&partition)?.0));
        self.trusted_before.get(&partition).or(current)
    }

    /// An operator makes this node stop waiting for another one.
    pub(crate) fn give_up(&mut self, node: BrokerId) {
        let running = self.running.as_mut();
        if let Some(guard_state) = running.and_then(|process| process.guard_state.as_mut()) {
            guard_state.guard.give_up([node]);
        }
    }

    /// Forgets earlier assumptions, because they do not apply to the next rollback.
    pub(super) fn forget_trusted(&mut self) {
        self.trusted_before.clear();
        if let Some(guard_state) = self
            .running
            .as_mut()
            .and_then(|process| process.guard_state.as_mut())
        {
            guard_state.trusted.clear();
        }
    }

    /// Keeps an assumption across a crash if the replica has since stored an entry of a newer term,
    /// because that entry can win elections after the restart too.
    pub(super) fn retain_trusted(&mut self) {
        let Some(Running {
            shard,
            guard_state: Some(guard_state),
            ..
        }) = &self.running
        else {
            return;
        };

        for (&partition, (reached, last_term)) in &guard_state.trusted {
            let end = shard
                .local_replica(partition)
                .and_then(|(group, _)| shard.log_end(group));
            if end.map(|end| end.last.0) > *last_term {
                let kept = self.trusted_before.entry(partition);
                kept.or_insert_with(|| reached.clone());
            }
        }
    }
}

impl Running {
    pub(super) fn start_guard(&mut self, incarnation: Uuid, now: Now) {
        let Some(profile) = self.member.as_mut().map(|member| &mut member.profile) else {
            return;
        };

        let ids = (self.id, profile.directory, incarnation);
        let mut guard = Guard::start(&mut self.shard, ids, profile.history.as_ref(), now.tick);
        guard.skip_terms(self.random.clone().between(100, 4_195));
        guard.wait_for_quorum(profile.quorum_wait_ms);
        self.guard_state = Some(GuardState {
            guard,
            incarnation,
            status_due: Tick(0),
            reached: BTreeSet::new(),
            trusted: BTreeMap::new(),
        });
    }

    pub(super) fn tick_guard(&mut self, now: Now) {
        let (Some(guard_state), Some(member)) = (&mut self.guard_state, &mut self.member) else {
            return;
        };

        let follower = self.metadata.as_ref().map(|metadata| &metadata.follower);
        let actions = guard_state.guard.act(&mut self.shard, follower, now);
        for group in guard_state.guard.trusted() {
            if let Some(partition) = self.shard.partition_of(group) {
                let trusted = guard_state.trusted.entry(partition);
                let last_term = self.shard.log_end(group).map(|end| end.last.0);
                trusted.or_insert_with(|| (guard_state.reached.clone(), last_term));
            }
        }
        if let Some(bytes) = actions.save {
            member.profile.save_history(bytes);
            guard_state.guard.saved(true);
        }
        for (to, partitions) in actions.requests {
            let message = ControlMessage::EndsRequest(guard_state.incarnation, partitions);
            self.outputs.push(Output::Control { to, message });
        }

        if now.tick >= guard_state.status_due {
            guard_state.status_due = now.tick.after_ms(STATUS_INTERVAL_MS);
            for to in self.shard.linked_nodes() {
                let message = ControlMessage::Status(guard_state.guard.status(&self.shard, to));
                self.outputs.push(Output::Control { to, message });
            }
        }
    }

    pub(super) fn on_status(&mut self, from: BrokerId, status: Status, now: Now) {
        let (Some(guard_state), Some(member)) = (&mut self.guard_state, &self.member) else {
            return;
        };

        guard_state.reached.insert(from);
        if guard_state
            .guard
            .on_status(&mut self.shard, from, status, now.tick)
        {
            let notice = format!("{from} shows a rollback");
            if !member.profile.was_restored {
                self.failed = Some(notice.clone());
            }
            self.outputs.push(Output::Notice(notice));
        }
    }

    pub(super) fn send_log_ends(
        &mut self,
        to: BrokerId,
        requester: Uuid,
        partitions: Vec<TopicPartition>,
    ) {
        let ends = LogEnds::of(&self.shard, &partitions);
        let message = ControlMessage::Ends(requester, partitions, ends);
        self.outputs.push(Output::Control { to, message });
    }

    pub(super) fn on_log_ends(
        &mut self,
        from: BrokerId,
        requester: Uuid,
        partitions: &[TopicPartition],
        ends: &LogEnds,
    ) {
        // A response goes to the connection of its request, which a restart closes.
        if let Some(guard_state) = self
            .guard_state
            .as_mut()
            .filter(|state| state.incarnation == requester)
        {
            guard_state.reached.insert(from);
            guard_state.guard.on_log_ends(from, partitions, ends);
        }
    }
}
