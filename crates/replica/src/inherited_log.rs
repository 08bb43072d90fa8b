//! After an unclean election, a discarded replica passes its log to its *heir*, the new replica on
//! the same node (ADR 0036).
//!
//! The heir forgets what was committed, so Raft truncates the log where it differs from the new
//! leader's. If the log cannot be truncated that far, the heir starts empty.

use std::io;

use thalweg_consensus::{GroupConfig, GroupState, HardState, Membership, Message, Snapshot};
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::partition::LogState;
use thalweg_model::{LogIndex, Offset, ReplicaId, Term};

use crate::bulk::BulkStep;
use crate::log_start::decode_stored_note;
use crate::partition::{EntryEnd, PendingSnapshot, Replica, Role, Unwritten};
use crate::recovery::{committed_end, group_state};
use crate::{Effect, PartitionSpec, Shard};

/// How far a log has passed from a discarded replica to its heir.
#[derive(Debug, Default)]
pub(crate) struct Inheritance {
    /// The heir, while the log still belongs to the discarded replica.
    heir: Option<ReplicaId>,
    /// The manifest still names the discarded replica, so the heir must not write yet.
    pub(crate) is_unsaved: bool,
    /// A leader has shown that this process can follow it with this log.
    is_matched: bool,
}

/// What a leader's message shows about an inherited log.
enum Overlap {
    Unknown,
    /// The logs agree up to this entry, and the rest can be truncated.
    UpTo(LogIndex),
    Unusable,
}

impl<D: Disk> Shard<D> {
    /// Names the heir of a discarded replica, with the term of the election, or withdraws it.
    pub fn set_heir(&mut self, group: GroupId, heir: Option<(ReplicaId, Term)>) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        // Logs are compared by their terms, so those must not have been used twice.
        let heir =
            heir.filter(|(_, term)| replica.group.term().0 + 1 < term.0 && !replica.has_diverged);
        replica.inheritance.heir = heir.map(|(id, _)| id);
        if heir.is_some() && self.holds.is_starting() {
            // The disk may be from a backup that predates the heir's votes.
            self.hold_replica(group);
        }
    }

    /// Turns a discarded replica into its heir. Returns false if it has none, is still writing, or
    /// cannot read its log.
    pub fn pass_to_heir(&mut self, group: GroupId) -> bool {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return false;
        };
        let Some(heir) = replica.inheritance.heir else {
            return false;
        };
        replica.group.forget_leader();
        self.process_ready(group);
        if !self.is_idle(group) {
            return false;
        }

        self.abort_copy(group);
        let config = GroupConfig {
            replica: heir,
            ..self.group_config(group, &self.replicas[&group].spec)
        };
        let replica = self.replicas.get_mut(&group);
        let is_passed = replica.is_some_and(|replica| replica.become_heir(config).is_ok());
        if let Some(partition) = self.partition_of(group).filter(|_| is_passed) {
            // The heir is held already, since it was named.
            self.holds.successors.remove(&partition);
        }
        self.mark_replicated(group);
        is_passed
    }

    /// Gets an heir's id into the manifest.
    pub(crate) fn save_heir(&mut self, group: GroupId) {
        if self
            .replicas
            .get(&group)
            .is_some_and(|replica| replica.inheritance.is_unsaved)
        {
            self.request_checkpoint();
        }
    }

    /// Whether a replica has no write queued or in flight.
    pub(crate) fn is_idle(&self, group: GroupId) -> bool {
        let replica = &self.replicas[&group];
        replica.unwritten.is_empty()
            && replica.bulk == BulkStep::None
            && !self.group_commit.is_writing(group)
    }

    /// Compares a log that may be inherited with a leader's message. Returns whether Raft may have
    /// the message; the leader repeats any other.
    pub(crate) fn check_inherited_log(&mut self, group: GroupId, message: &Message) -> bool {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let inheritance = &replica.inheritance;
        if inheritance.heir.is_some() || inheritance.is_unsaved {
            return false;
        }
        if inheritance.is_matched {
            return true;
        }
        let own = replica.spec.replica;
        if !replica.is_configured {
            // Only the metadata shows whether there was an election, which skips terms.
            let (last_term, last) = replica.group.last_entry();
            return last == LogIndex(0)
                || message.term().0 <= last_term.0 + 1
                || self.members(group).contains(&own);
        }
        if !replica.predates_election()
            || replica
                .unclean
                .is_some_and(|election| election.replica == own)
        {
            // An heir may have been elected itself before any leader had matched its log.
            replica.group.hide_commit(false);
            return true;
        }

        match replica.overlap(message).unwrap_or(Overlap::Unusable) {
            Overlap::Unknown => replica.group.hide_commit(true),
            Overlap::UpTo(index) => {
                replica.group.hide_commit(false);
                replica.inheritance.is_matched = true;
                if index > LogIndex(0)
                    && let Ok(end) = committed_end(&replica.log, index)
                {
                    let notice = format!(
                        "{} keeps its records below offset {end}, which the new leader shares",
                        replica.dir
                    );
                    self.effects.push(match replica.log.log_end() - end {
                        0 => Effect::Notice(notice),
                        rest => Effect::Warning(format!(
                            "{notice}; the unclean election discards up to {rest} later ones"
                        )),
                    });
                }
            }
            Overlap::Unusable => {
                let spec = replica.spec.clone();
                if self.is_idle(group) {
                    let dir = self.reserve_directory(&spec);
                    self.restart_with_log(group, dir, &LogState::default());
                }
                return false;
            }
        }
        true
    }

    /// Replaces the log of an idle replica, as a snapshot does, with one that has no entries left.
    /// Its segments must be in the staging directory of `dir`.
    pub(crate) fn restart_with_log(&mut self, group: GroupId, dir: String, log: &LogState) {
        self.abort_copy(group);
        self.corrupt.remove(&group);
        let config = self.group_config(group, &self.replicas[&group].spec);
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let (index, term) = (log.last.index, log.last.term);
        let membership = Membership {
            voters: replica.spec.voters.iter().map(|&(id, _)| id).collect(),
            ..Membership::default()
        };
        let hard_state = HardState {
            term: term.max(replica.group.term()),
            commit: LogIndex(0),
            ..replica.group.hard_state()
        };
        let state = GroupState {
            hard_state,
            membership: membership.clone(),
            start: (index, term),
            last: index,
            ..GroupState::default()
        };
        replica.restart_group(config, state, Offset::ZERO);
        replica.pending_starts.clear();
        replica.corruption = None;

        let mut data = Vec::new();
        log.encode(&mut data);
        let snapshot = Snapshot {
            index,
            term,
            membership,
            membership_index: LogIndex(0),
            data: data.into(),
        };
        let pending = Box::new(PendingSnapshot {
            snapshot,
            dir,
            in_flight: false,
        });
        replica.unwritten.extend([
            Unwritten::HardState(hard_state),
            Unwritten::Snapshot(pending),
        ]);
        self.queue(group);
    }
}

impl<D: Disk> Replica<D> {
    fn become_heir(&mut self, config: GroupConfig) -> io::Result<()> {
        self.log.write_out()?;
        let spec = PartitionSpec {
            replica: config.replica,
            ..self.spec.clone()
        };
        let hard_state = HardState {
            // The higher term keeps a replay of the journal from restoring the old commit index.
            term: Term(self.group.term().0 + 1),
            vote: None,
            commit: self.truncation_floor()?.min(self.group.committed()),
        };
        let state = group_state(&spec, None, hard_state, &self.log)?;
        let committed = committed_end(&self.log, state.hard_state.commit)?;

        self.restart_group(config, state, committed.max(self.log.log_start()));
        if self.group.committed() < self.group.last_index() {
            self.uncommitted.push_back(EntryEnd {
                index: self.group.last_index(),
                end: self.log.log_end(),
                bytes: 0,
            });
        }
        if let Some(node) = self.peers.remove(&self.spec.replica) {
            self.peers.insert(spec.replica, node);
        }
        self.spec = spec;
        self.inheritance = Inheritance {
            is_unsaved: true,
            ..Inheritance::default()
        };
        (self.has_successor, self.is_preserved) = (false, false);
        Ok(())
    }

    fn restart_group(&mut self, config: GroupConfig, state: GroupState, high_watermark: Offset) {
        self.last_queued = state.last;
        self.group.restart(config, state);
        self.role = Role::Follower;
        self.high_watermark = high_watermark;
        self.replicated_start = Offset::ZERO;
        self.proposed = (Term(0), LogIndex(0));
        self.saved_hard_state = None;
        self.uncommitted.clear();
        self.reads.clear();
        self.tail.clear();
    }

    /// The last entry whose effects a truncation cannot undo.
    fn truncation_floor(&self) -> io::Result<LogIndex> {
        let floor = self.log.truncation_floor()?;
        let notes = self
            .log
            .internal_after(floor)
            .filter_map(|(index, payload)| decode_stored_note(index, payload));
        let last_tier_change = notes.filter(|note| note.tier.is_some()).last();
        Ok(last_tier_change.map_or(floor, |note| note.index))
    }

    /// A leader probes downwards, and never below the last entry that the logs share.
    fn overlap(&mut self, message: &Message) -> io::Result<Overlap> {
        let committed = self.group.committed();
        if self.group.last_index() == LogIndex(0) {
            return Ok(Overlap::UpTo(committed));
        }
        let (index, term) = match message.snapshot() {
            _ if message.term() < self.group.term() => return Ok(Overlap::Unknown),
            Some(snapshot) => (snapshot.index, snapshot.term),
            None if message.is_append() => message.prev_entry(),
            None => return Ok(Overlap::Unknown),
        };

        let floor = self.truncation_floor()?.max(committed);
        if index >= floor && self.group.has_entry(index, term) {
            self.log.write_out()?;
            self.log.check_truncation(index).map_err(io::Error::other)?;
            self.check_entries(message).map_err(io::Error::other)?;
            Ok(Overlap::UpTo(index))
        } else if index > floor && message.is_append() {
            Ok(Overlap::Unknown)
        } else {
            Ok(Overlap::Unusable)
        }
    }
}
