//! Exchanges messages with other replicas, ticks the Raft groups, and reads entries for lagging
//! followers.

use std::io::ErrorKind;

use thalweg_consensus::{Entry, EntryKind, Message, ReadRequest};
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::disk::cached_only::Attempts;
use thalweg_log::partition::{EntriesRead, ReadError, StoredEntry};
use thalweg_model::{BrokerId, LogIndex, Now, TopicPartition};

use crate::limits::{RAFT_TICK_MS, READ_BACK_BYTES_MAX};
use crate::message::PeerMessage;
use crate::partition::Replica;
use crate::segment_copy::{CatchUpRead, CopyJob};
use crate::snapshot::is_snapshot_valid;
use crate::validate::InvalidEntry;
use crate::{Effect, Shard};

/// A read of entries for lagging followers that is in flight.
#[derive(Debug, Default)]
pub(crate) struct ReadBack {
    requests: Vec<ReadRequest>,
    attempts: Attempts,
}

impl<D: Disk> Shard<D> {
    /// Handles a message from another replica. A message for a replica that is not here is dropped;
    /// its sender will retry or learn of the change. A message for an unknown partition is buffered
    /// briefly, because its metadata may be about to arrive.
    pub fn receive(
        &mut self,
        from: BrokerId,
        partition: TopicPartition,
        message: PeerMessage,
        now: Now,
    ) {
        if self.failed.is_some() {
            return;
        }

        self.latest = now;
        let Some(&group) = self.by_partition.get(&partition) else {
            self.early_messages.push(from, partition, message, now);
            return;
        };
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };

        replica.has_successor |= message.to() > replica.spec.replica;
        let replica = &self.replicas[&group];
        let is_known = replica.peers.contains_key(&message.from());
        // Until the metadata is read, an initial voter that is not a member may have been discarded
        // by an unclean election.
        let may_be_discarded =
            !replica.is_configured && !self.members(group).contains(&message.from());
        if message.to() != replica.spec.replica || !is_known || may_be_discarded {
            return;
        }

        self.links.note_message(from);
        match message {
            PeerMessage::Raft(message) => self.receive_raft(group, message),
            PeerMessage::FileRequest(request) => self.on_file_request(group, request),
            PeerMessage::FilePart(part) => self.on_file_part(group, part),
            PeerMessage::Rest(quiesce) => self.on_quiesce(group, quiesce),
        }
    }

    /// Whether other nodes have addressed a later replica of the partition on this node than the
    /// one that is here.
    #[must_use]
    pub fn has_successor(&self, partition: TopicPartition) -> bool {
        let group = self.by_partition.get(&partition);
        let replica = group.and_then(|group| self.replicas.get(group));
        replica.is_some_and(|replica| replica.has_successor)
    }

    /// Reports that a message was not sent, because the connection is down or its queue is full.
    /// Raft then only probes the receiver until it responds.
    pub fn on_send_failed(&mut self, partition: TopicPartition, message: &PeerMessage) {
        let group = self.by_partition.get(&partition).copied();
        if let Some(replica) = group.and_then(|group| self.replicas.get_mut(&group))
            && message.is_bulk()
            && message.from() == replica.spec.replica
        {
            replica.group.unreachable(message.to());
        }
    }

    pub(crate) fn receive_raft(&mut self, group: GroupId, message: Message) {
        if let Some(index) = message.cached_index() {
            return self.on_cache_report(group, &message, index);
        }
        if self.is_held(group) || !self.check_inherited_log(group, &message) {
            return;
        }
        if self.replicas[&group].group.replaces_committed(&message) {
            return self.note_divergence(group);
        }
        if self.refuses_conflict(group, &message) {
            return;
        }
        if !is_snapshot_valid(&message) {
            let dir = &self.replicas[&group].dir;
            let notice = format!("a snapshot of {dir} is malformed");
            self.effects.push(Effect::Notice(notice));
            return;
        }

        if !message.is_snapshot() {
            if let Err(invalid) = self.replicas[&group].check_entries(&message) {
                // A deposed leader's entries need not continue those that its successor has committed.
                if message.term() < self.replicas[&group].group.term() {
                    return;
                }
                // The leader has other entries of the same terms, which only a rollback causes.
                if matches!(invalid, InvalidEntry::Offset { .. }) {
                    return self.note_divergence(group);
                }
                let dir = &self.replicas[&group].dir;
                let warning = format!("rejected Raft entries from the leader of {dir}: {invalid}");
                self.effects.push(Effect::Warning(warning));
                return;
            }
            self.step(group, message);
        } else if let Some(message) = self.copy_before_snapshot(group, message) {
            self.step(group, message);
        }
    }

    /// Gives a message to Raft.
    pub(crate) fn step(&mut self, group: GroupId, message: Message) {
        self.confirm_follower(group, &message);
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };

        let wakes = message.wakes();
        if let Err(error) = replica.group.step(message) {
            if error.is_divergence() {
                return self.note_divergence(group);
            }
            let notice = format!("rejected a Raft message for {}: {error}", replica.dir);
            self.effects.push(Effect::Notice(notice));
            return;
        }

        if wakes {
            self.wake_group(group);
        }
        self.process_ready(group);
        if !self.schedule.is_replicated(group) && self.members(group).len() > 1 {
            // The replica began alone and its target is to be alone, so it only now learns of other
            // members.
            self.mark_replicated(group);
        }
        self.check_min_isr(group);
    }

    pub(crate) fn note_divergence(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group)
            && !std::mem::replace(&mut replica.has_diverged, true)
        {
            self.effects.push(Effect::Warning(format!(
                "{} has diverged from its leader, because a node was restored from a backup or \
                 given up: committed records exist only on this node. Do not wipe its directory: \
                 `thalweg cluster health` says how to keep them",
                replica.dir
            )));
        }
    }

    /// Ticks the Raft groups that are awake.
    pub(crate) fn tick_groups(&mut self, now: Now) {
        if now.tick < self.schedule.next_tick() || self.failed.is_some() {
            return;
        }

        // After a pause of the process, do not make up the missed ticks: messages from the other
        // nodes may be waiting to be read.
        self.schedule.postpone_tick(now.tick.after_ms(RAFT_TICK_MS));
        self.tick_links(now);
        self.check_disk_health(now);
        self.catch_up_limiter.next_tick();
        self.schedule.age_campaigns();

        for group in self.schedule.awake().collect::<Vec<_>>() {
            if !self.waits_for_campaigns(group)
                && let Some(replica) = self.replicas.get_mut(&group)
            {
                if replica.is_configured
                    && !replica.is_stalled()
                    && !replica.has_busy_leader(&self.links)
                {
                    let (peers, links) = (&replica.peers, &self.links);
                    // A live node vouches only for its newest replica. An older one has been lost.
                    replica.group.tick(|id| {
                        peers.get(&id).is_some_and(|&node| {
                            let mut newer = peers.iter().filter(|(other, _)| **other > id);
                            links.is_live(node) && newer.all(|(_, &at)| at != node)
                        })
                    });
                }
                self.save_heir(group);
                self.reset_if_elected(group);
                self.change_members(group);
                self.replicate_log_start(group);
                self.tick_copy(group);
                self.yield_if_unhealthy(group, now);
                self.transfer_if_corrupt(group, now);
                self.advance_leader_transfer(group, now.tick);
                self.process_ready(group);
                self.update_isr(group, now);
                self.quiesce_if_idle(group);
            }
        }
    }

    pub(crate) fn send_all(&mut self, group: GroupId, messages: Vec<Message>) {
        if !messages.is_empty()
            && let Some(replica) = self.replicas.get(&group)
        {
            for message in messages {
                replica.send(PeerMessage::Raft(message), &mut self.effects);
            }
        }
    }

    /// Sends a message to its receiver's node.
    pub(crate) fn send(&mut self, group: GroupId, message: PeerMessage) {
        if let Some(replica) = self.replicas.get(&group) {
            replica.send(message, &mut self.effects);
        }
    }

    /// Starts a read of entries that a follower lacks and that are no longer in memory.
    pub(crate) fn read_back(&mut self, group: GroupId, request: ReadRequest) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };

        let from = request.from;
        let waiting = &mut replica.reads.entry(from).or_default().requests;
        waiting.push(request);
        // Otherwise the same read is already in flight.
        if waiting.len() == 1 {
            self.prepare_read_back(group, from);
        }
    }

    fn prepare_read_back(&mut self, group: GroupId, from: LogIndex) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        let Some(ReadBack { requests, attempts }) = replica.reads.get_mut(&from) else {
            return;
        };

        let end = requests[0].to.min(replica.log.last_entry().index.next());
        let bytes_max = self.throttle.read_size(group, READ_BACK_BYTES_MAX);
        let prepared = attempts.run(|| replica.log.entries(from, end, bytes_max));
        match prepared.unwrap_or_else(|miss| Ok(EntriesRead::loading(miss))) {
            Ok(entries) => {
                let read = CatchUpRead {
                    group,
                    from,
                    entries,
                };
                self.read_throttled(group, CopyJob::Entries(Box::new(read)));
            }
            Err(error) => self.finish_read_back(group, from, Err(error)),
        }
    }

    /// Handles the result of a job that has read entries, or has only loaded their index.
    pub(crate) fn entries_read(
        &mut self,
        group: GroupId,
        from: LogIndex,
        result: Result<Vec<StoredEntry>, ReadError>,
    ) {
        if matches!(&result, Err(ReadError::Io(error)) if error.kind() == ErrorKind::WouldBlock) {
            self.prepare_read_back(group, from);
        } else {
            self.finish_read_back(group, from, result);
        }
    }

    /// Passes the entries that were read to Raft. After an error, the next heartbeat triggers a
    /// retry.
    fn finish_read_back(
        &mut self,
        group: GroupId,
        from: LogIndex,
        result: Result<Vec<StoredEntry>, ReadError>,
    ) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };

        let waiting = replica.reads.remove(&from).unwrap_or_default();
        match result {
            Ok(entries) => {
                let entries: Vec<_> = entries.into_iter().map(entry_of).collect();
                for request in waiting.requests {
                    replica.group.read_back(request, &entries);
                }
                self.process_ready(group);
            }
            Err(error) => {
                let notice = format!("cannot read {} for a follower: {error}", replica.dir);
                if !self.confirm_damage(group, from, &error) {
                    self.effects.push(Effect::Notice(notice));
                } else if let ReadError::Damaged { index } = error {
                    self.discard_damaged_tail(group, index);
                }
            }
        }
    }
}

impl<D: Disk> Replica<D> {
    /// Adds the effect that sends a message, if the receiver's node is known.
    #[inline]
    pub(crate) fn send(&self, message: PeerMessage, effects: &mut Vec<Effect<D>>) {
        if let Some(&to) = self.peers.get(&message.to()) {
            effects.push(Effect::Send {
                to,
                partition: self.spec.topic_partition(),
                message,
            });
        }
    }
}

fn entry_of(stored: StoredEntry) -> Entry {
    let kind = match stored.base_offset {
        Some(_) => EntryKind::Data,
        None => EntryKind::of_stored(&stored.payload),
    };
    Entry {
        index: stored.index,
        term: stored.term,
        kind,
        data: stored.payload,
    }
}
