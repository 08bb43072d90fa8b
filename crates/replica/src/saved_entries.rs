//! Saves the journal entries of damaged replicas in separate files, so that the journal can be
//! released for the other replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::journal::{ReplayedEntry, Saved};
use thalweg_log::manifest::{GroupManifest, ManifestChange};

use crate::damaged::DamagedReplica;
use crate::{Effect, Shard};

/// The entries that recovery replays, and the states that it starts from.
pub(crate) struct ReplayInput {
    /// The saved entries, then the journal's.
    pub(crate) entries: Vec<ReplayedEntry>,
    /// Index of the first journal entry in `entries`.
    journaled_from: usize,
    /// The groups in the manifest.
    pub(crate) checkpointed: BTreeMap<GroupId, GroupManifest>,
    /// The first states of the groups that only the journal knows.
    pub(crate) created: BTreeMap<GroupId, GroupManifest>,
    /// Groups whose saved entries cannot be read.
    pub(crate) unreadable: BTreeMap<GroupId, String>,
    /// Groups whose saved entries are no longer needed.
    obsolete: Vec<GroupId>,
}

impl ReplayInput {
    pub(crate) fn read<D: Disk>(
        saved: &Saved<D>,
        checkpointed: BTreeMap<GroupId, GroupManifest>,
        mut entries: Vec<ReplayedEntry>,
    ) -> io::Result<Self> {
        let first = entries.first().map(|entry| entry.sequence);
        let is_released = |entry: &ReplayedEntry| first.is_none_or(|first| entry.sequence < first);

        let (mut older, mut obsolete, mut unreadable) = (Vec::new(), Vec::new(), BTreeMap::new());
        for group in saved.groups()? {
            let state = checkpointed.get(&group);
            match state.map_or(Ok(None), |state| saved.read(group, state)) {
                Ok(Some(entries)) => older.extend(entries.into_iter().filter(is_released)),
                Ok(None) => obsolete.push(group),
                Err(error) => {
                    let reason = format!("journal.saved/{} cannot be read: {error}", group.0);
                    unreadable.insert(group, reason);
                }
            }
        }

        let journaled_from = older.len();
        entries.splice(..0, older);
        Ok(Self {
            entries,
            journaled_from,
            checkpointed,
            created: BTreeMap::new(),
            unreadable,
            obsolete,
        })
    }
}

impl<D: Disk> Shard<D> {
    /// Records the damaged replicas, and saves their journal entries.
    pub(crate) fn save_damaged(
        &mut self,
        saved: &Saved<D>,
        input: &ReplayInput,
        damaged: Vec<DamagedReplica>,
    ) -> io::Result<()> {
        for &group in &input.obsolete {
            // The state that made the file obsolete has to be durable first.
            self.manifest.settle()?;
            saved.remove(group)?;
        }

        let mut entries: BTreeMap<_, _> = damaged
            .iter()
            .map(|replica| (replica.group, Vec::new()))
            .collect();
        let mut in_journal = BTreeSet::new();
        for (position, entry) in input.entries.iter().enumerate() {
            if let Some(own) = entries.get_mut(&entry.group) {
                own.push(entry);
                if position >= input.journaled_from {
                    in_journal.insert(entry.group);
                }
            }
        }

        for mut replica in damaged {
            let group = replica.group;
            let stored = input
                .checkpointed
                .get(&group)
                .or_else(|| input.created.get(&group));
            replica.stored = stored.cloned().map(Box::new);
            if in_journal.contains(&group)
                && let Err(error) = self.save(saved, input, group, &entries[&group])
            {
                replica.holds_journal = true;
                replica.unsaved = entries[&group].iter().map(|&&entry| entry).collect();
                self.effects.push(Effect::Warning(format!(
                    "the journal entries of partition {} cannot be saved: {error}",
                    replica.directory
                )));
            }
            self.note_damaged(replica);
        }

        Ok(())
    }

    fn save(
        &mut self,
        saved: &Saved<D>,
        input: &ReplayInput,
        group: GroupId,
        entries: &[&ReplayedEntry],
    ) -> io::Result<()> {
        if let Some(reason) = input.unreadable.get(&group) {
            return Err(io::Error::other(reason.clone()));
        }
        if let Some(state) = input.created.get(&group) {
            let change = ManifestChange::Group(group, Box::new(state.clone()));
            self.manifest.commit(&[change])?;
            return saved.write(group, state, entries);
        }
        self.manifest.settle()?;
        saved.write(group, &input.checkpointed[&group], entries)
    }
}
