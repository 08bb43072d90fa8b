//! Performs the actions of a node's [`Recovery`], as the broker does.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_cluster::message::ControllerCommand;
use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_cluster::node_recovery::{Action, Event, NodeStart, Notice, Recovery};
use thalweg_model::{BrokerId, Now, Term, Tick, TopicPartition, Uuid};

use super::membership::RequestKind;
use super::trust::Contacts;
use super::{Output, Running, SimNode};
use crate::control_message::ControlMessage;

const REVIEW_INTERVAL_MS: u64 = 1_000;

/// The state machine, and what the checks need to know of its past.
#[derive(Debug)]
pub(super) struct RecoveryDriver {
    pub(super) machine: Recovery,
    review_due: Tick,
    /// The nodes that have sent a status or log ends.
    pub(super) reached: BTreeSet<BrokerId>,
    /// See [`SimNode::trusted_after`]; with the term of the last entry at that moment.
    pub(super) trusted: BTreeMap<TopicPartition, (BTreeSet<BrokerId>, Option<Term>)>,
    pub(super) contacts: Contacts,
    /// A witness has proven a rollback to this process.
    pub(super) has_proof: bool,
}

impl SimNode {
    pub(crate) fn recovery(&self) -> Option<&Recovery> {
        Some(&self.running.as_ref()?.recovery.as_ref()?.machine)
    }

    pub(crate) fn on_recovery_event(&mut self, event: Event, at: Tick) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            running.on_recovery_event(event, now);
        }
        self.persist_profile();
    }

    /// Once a second, returns the partitions whose leaders an [`Event::Review`] has to look up.
    pub(crate) fn take_review(&mut self, at: Tick) -> Option<BTreeSet<TopicPartition>> {
        let now = self.clock(at).tick;
        let running = self.running.as_mut().filter(|it| it.metadata.is_some())?;
        let driver = running
            .recovery
            .as_mut()
            .filter(|it| it.review_due <= now)?;
        driver.review_due = now.after_ms(REVIEW_INTERVAL_MS);
        Some(driver.machine.overruled(&running.shard))
    }
}

impl Running {
    pub(super) fn start_recovery(&mut self, incarnation: Uuid, now: Now) {
        let Some(profile) = self.member.as_ref().map(|member| &member.profile) else {
            return;
        };
        let start = NodeStart {
            node: self.id,
            directory: profile.directory,
            incarnation,
            stored: profile.history.as_ref(),
            random: self.random.clone().roll(),
        };
        self.recovery = Some(RecoveryDriver {
            machine: Recovery::start(&mut self.shard, start, now.tick),
            review_due: now.tick,
            reached: BTreeSet::new(),
            trusted: BTreeMap::new(),
            contacts: Contacts::default(),
            has_proof: false,
        });
    }

    pub(super) fn on_recovery_event(&mut self, event: Event, now: Now) {
        let Some(driver) = &mut self.recovery else {
            return;
        };
        if let Event::Status(from, _) | Event::LogEnds(from, ..) = &event {
            driver.reached.insert(*from);
        }
        let follower = self.metadata.as_ref().map(|metadata| &metadata.follower);
        for action in (driver.machine).on_event(&mut self.shard, follower, event, now) {
            self.perform(action, now);
        }
    }

    fn perform(&mut self, action: Action, now: Now) {
        let (Some(driver), Some(member)) = (&mut self.recovery, &mut self.member) else {
            return;
        };
        match action {
            Action::Save(bytes) => self.begin_save(bytes, now),
            Action::RequestLogEnds(to, lists) => {
                for partitions in lists {
                    let message = ControlMessage::EndsRequest(member.incarnation, partitions);
                    self.outputs.push(Output::Control { to, message });
                }
            }
            Action::SendStatuses => {
                for (to, status) in driver.machine.statuses(&self.shard) {
                    if !self.shard.linked_nodes().any(|node| node == to) {
                        let text = format!("reports to the unlinked node {to}");
                        self.outputs.push(Output::Notice(text));
                    }
                    let message = ControlMessage::Status(status);
                    self.outputs.push(Output::Control { to, message });
                }
            }
            Action::RequestSoleVoters(wanted) => self.request_sole_voters(wanted, now),
            Action::ReplaceOverruled(replicas) | Action::ReplaceDamaged(replicas) => {
                self.request_once(
                    RequestKind::Damaged,
                    ControllerCommand::Damaged(replicas),
                    now,
                );
            }
            Action::ProbeVoters => self.outputs.push(Output::ProbeVoters),
            Action::PollMetadataEnds => self.outputs.push(Output::PollMetadataEnds),
            Action::Rejoin(cause) => {
                let own = self.shard.local_replica(METADATA_PARTITION);
                member.profile.discarded_replica = own.map(|(_, replica)| replica);
                self.outputs.push(Output::Restart(cause));
            }
            Action::RecoverQuorum { given_up, cause } => {
                member.profile.recovers_without = Some(given_up);
                self.outputs.push(Output::Restart(cause));
            }
            Action::Report(notice) => {
                let text = match notice {
                    Notice::RolledBack(witness) => {
                        driver.has_proof = true;
                        if !member.profile.was_restored {
                            self.failed = Some(format!("{witness} shows a false rollback"));
                        }
                        format!("{witness} shows a rollback")
                    }
                    Notice::TookOver(count) => format!("{count} replicas take over"),
                    Notice::Stranded => "it cannot follow the controller".to_owned(),
                    Notice::QuorumObstacle(obstacle) => obstacle,
                };
                self.outputs.push(Output::Notice(text));
            }
        }
    }
}
