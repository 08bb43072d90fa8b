//! Has the logs rebuild the derived files in which reads, compaction or the scrub have found damage.

use thalweg_log::disk::Disk;
use thalweg_log::disk::cached_only::may_wait;
use thalweg_log::partition::{DerivedFileCheck, TermsAt};
use thalweg_log::{DamagedFiles, GroupId};
use thalweg_model::{LogIndex, Offset, Term};

use crate::limits::REBUILD_RETRY_MS;
use crate::{Effect, Shard};

impl<D: Disk> Shard<D> {
    /// The job that checks the derived files of a replica's first segment at or after `from`.
    #[must_use]
    pub fn check_derived_files(&self, group: GroupId, from: Offset) -> Option<DerivedFileCheck<D>> {
        self.replicas.get(&group)?.log.check_derived_files(from)
    }

    /// Rebuilds all reported files. Returns whether a failed read of `group` is worth repeating.
    pub(crate) fn rebuild_files_of(&mut self, group: GroupId) -> bool {
        self.rebuild_files().contains(&group)
    }

    /// Rebuilds all reported files, and returns the replicas that had any.
    pub(crate) fn rebuild_files(&mut self) -> Vec<GroupId> {
        let mut rebuilt = Vec::new();
        if self.files.damage().is_empty() || self.failed.is_some() {
            return rebuilt;
        }
        if self.latest.tick >= self.rebuild_retry_at {
            self.rebuild_retry_at = self.latest.tick.after_ms(REBUILD_RETRY_MS);
            self.files.damage().retry_failed();
        }

        if let Some(damaged) = self.files.damage().take_pending() {
            let replicas = self.replicas.values();
            let affected = replicas.filter(|replica| replica.log.has_any_of(&damaged));
            rebuilt.extend(affected.map(|replica| replica.id));
            rebuilt.retain(|&group| may_wait(|| self.rebuild_replica(group, &damaged)));
        }

        for (path, result) in self.files.damage().take_outcomes() {
            let path = path.display();
            self.effects.push(Effect::Warning(match result {
                Ok(()) => format!("{path} was damaged or missing, and was rebuilt from the log"),
                Err(error) => {
                    format!("{path} is damaged or missing, and cannot be rebuilt now: {error}")
                }
            }));
        }
        rebuilt
    }

    fn rebuild_replica(&mut self, group: GroupId, damaged: &DamagedFiles) -> bool {
        let has_one_member = self.members(group).len() == 1;
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let raft = &replica.group;
        // After an unclean election, the other replicas may return with the entries that they have.
        let is_only_replica = has_one_member
            && raft.is_alone()
            && replica.unclean.is_none_or(|election| !election.is_pending);

        let terms = |index: LogIndex| {
            let known = raft.term_at(index.max(raft.known_from()));
            let lowest = if index < raft.known_from() {
                Term(0)
            } else {
                known
            };
            lowest..=known
        };
        let terms: TermsAt<'_> = &terms;
        replica
            .log
            .rebuild(damaged, is_only_replica.then_some(terms))
    }
}
