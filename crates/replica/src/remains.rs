//! Finds what a node has left of a partition besides its open replica: replicas that cannot be
//! opened, directories that were kept, and those that were set aside with a damaged journal.

use std::io;
use std::path::{Path, PathBuf};

use thalweg_log::GroupId;
use thalweg_log::adopted::salvage::{DamagedLog, Salvage, Wanted, topic_of};
use thalweg_log::disk::Disk;
use thalweg_log::journal::{EntryKind, ReplayedEntry, Saved};
use thalweg_log::manifest::GroupManifest;
use thalweg_log::partition::is_marked_for_deletion;
use thalweg_log::write_cache::EntryId;
use thalweg_model::batch::StoredBatch;
use thalweg_model::{TopicPartition, Uuid};

use crate::Shard;
use crate::corrupt::is_unreadable;
use crate::log_start::decode_stored_note;
use crate::recovery::find_superseded;
use crate::write_caching::{consecutive_after, read_in_order};

/// Begins the name of a folder with the files of an earlier data directory.
const SET_ASIDE_PREFIX: &str = "damaged.";

/// A search for the readable records of one partition, for a thread that may block for long.
#[derive(Debug)]
pub struct Remains<D: Disk> {
    pub(crate) disk: D,
    pub(crate) topic: Uuid,
    root: PathBuf,
    /// The usual name of the partition's directory.
    name: String,
    /// The directory of the open replica.
    open: Option<PathBuf>,
    unopened: Vec<Unopened>,
    /// Without the mark, the write cache has no entry that is not durable elsewhere.
    has_cache_mark: bool,
}

/// The [`Remains`] of a partition after they were read.
#[derive(Debug)]
pub struct Lender<D: Disk> {
    disk: D,
    logs: Vec<Salvage>,
}

impl<D: Disk> Lender<D> {
    /// As [`Salvage::lend`], from the log that has the earliest of the wanted batches.
    ///
    /// # Errors
    /// A file cannot be read any more.
    pub fn lend(&self, wanted: &Wanted) -> io::Result<Vec<StoredBatch>> {
        let mut offers = Vec::new();
        for log in self.logs.iter().rev() {
            offers.extend(unless_damaged(log.lend(&self.disk, wanted))?);
        }
        offers.retain(|batches| !batches.is_empty());
        let earliest = offers
            .into_iter()
            .min_by_key(|batches| batches[0].header().first_offset());
        Ok(earliest.unwrap_or_default())
    }
}

/// A replica that the manifest still knows.
#[derive(Debug)]
struct Unopened {
    group: GroupId,
    directory: String,
    stored: Box<GroupManifest>,
    unsaved: Vec<ReplayedEntry>,
}

impl<D: Disk> Shard<D> {
    /// Prepares a search for a partition's records outside the replica `open`.
    #[must_use]
    pub fn remains(
        &self,
        partition: TopicPartition,
        topic_name: &str,
        open: Option<GroupId>,
    ) -> Remains<D> {
        let damaged = self
            .damaged()
            .filter(|damaged| damaged.partition == partition);
        let unopened = damaged.filter_map(|damaged| {
            Some(Unopened {
                group: damaged.group,
                directory: damaged.directory.clone(),
                stored: damaged.stored.clone()?,
                unsaved: damaged.unsaved.clone(),
            })
        });
        Remains {
            disk: self.disk.clone(),
            topic: partition.topic,
            root: self.config.dir.clone(),
            name: format!("{topic_name}-{}", partition.partition),
            open: open
                .and_then(|group| Some(self.config.dir.join(&self.replicas.get(&group)?.dir))),
            unopened: unopened.collect(),
            has_cache_mark: self.has_cache_mark(),
        }
    }
}

impl<D: Disk> Remains<D> {
    /// Reads all that is left, and returns the most recent log that has records.
    ///
    /// # Errors
    /// A file cannot be read for another reason than damage.
    pub fn scan(&self) -> io::Result<Option<Salvage>> {
        Ok(self.scan_all()?.pop())
    }

    /// Reads all that is left, for replicas that lack some of it.
    ///
    /// # Errors
    /// As [`Self::scan`].
    pub fn into_lender(self) -> io::Result<Lender<D>> {
        Ok(Lender {
            logs: self.scan_all()?,
            disk: self.disk,
        })
    }

    /// The logs that have records. The most recent one is the last.
    pub(crate) fn scan_all(&self) -> io::Result<Vec<Salvage>> {
        self.check_mounted()?;
        let logs = self.unopened.iter().map(|replica| self.log_of(replica));
        let mut logs = logs.collect::<io::Result<Vec<_>>>()?;
        for dir in self.directories()? {
            if self.open.as_ref() != Some(&dir) && logs.iter().all(|log| log.dir != dir) {
                logs.push(DamagedLog::kept(&self.disk, dir));
            }
        }

        let mut found = Vec::new();
        for log in logs.into_iter().rev() {
            found.extend(log.scan(&self.disk)?);
        }
        found.sort_by_key(|salvage| (salvage.readable.epoch, salvage.readable.kept()));
        Ok(found)
    }

    /// Fails if a replica's directory is listed but not found. It is then a link into another log
    /// directory, whose volume may still have all the records.
    fn check_mounted(&self) -> io::Result<()> {
        for replica in &self.unopened {
            let dir = self.root.join(&replica.directory);
            let listing = self.disk.list(&dir);
            if listing.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
                && self
                    .disk
                    .list(&self.root)?
                    .contains(&PathBuf::from(&replica.directory))
            {
                return Err(io::Error::other(format!(
                    "{} links to a missing directory; mount its volume and restart the node, or remove the link if the volume is lost",
                    dir.display()
                )));
            }
        }
        Ok(())
    }

    fn directories(&self) -> io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for name in self.disk.list(&self.root)? {
            let is_set_aside = name
                .to_str()
                .and_then(|name| name.strip_prefix(SET_ASIDE_PREFIX))
                .is_some_and(|id| id.parse::<Uuid>().is_ok());
            if is_set_aside {
                let folder = self.root.join(&name);
                let inside = self
                    .disk
                    .list(&folder)?
                    .into_iter()
                    .filter(|name| self.is_own(name));
                paths.extend(inside.map(|name| folder.join(name)));
            } else if self.is_own(&name) {
                paths.push(self.root.join(name));
            }
        }
        paths.retain(|dir| self.is_of_topic(dir));
        Ok(paths)
    }

    /// A directory with the usual name counts unless it names another topic.
    fn is_of_topic(&self, dir: &Path) -> bool {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let stored = topic_of(&self.disk, dir);
        name.contains(&self.topic.to_string())
            || stored.map_or_else(|| name == self.name, |topic| topic == self.topic)
    }

    fn is_own(&self, name: &Path) -> bool {
        let suffix = name.to_str().and_then(|name| name.strip_prefix(&self.name));
        suffix.is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('.'))
            && !is_marked_for_deletion(name)
    }

    /// Adds the intact entries of the journal and of the write cache to a replica's last checkpoint.
    fn log_of(&self, replica: &Unopened) -> io::Result<DamagedLog> {
        let saved = Saved::new(self.disk.clone(), self.root.join("journal"));
        let mut entries = replica.unsaved.clone();
        if entries.is_empty() {
            let read = unless_damaged(saved.read(replica.group, &replica.stored))?;
            entries = read.flatten().unwrap_or_default();
        }

        // A snapshot may have replaced the log since the checkpoint.
        let mut state =
            (replica.stored.directory == replica.directory).then(|| replica.stored.log.clone());
        let (mut journaled, mut payloads) = (Vec::new(), saved.payloads());
        for (entry, is_superseded) in entries.iter().zip(find_superseded(&entries)) {
            let (EntryKind::Append { base_offset }, Some(location), false) =
                (entry.kind, entry.location, is_superseded)
            else {
                continue;
            };
            let mut payload = unless_damaged(payloads.read(&location))?.unwrap_or_default();
            if base_offset.is_some() {
                journaled.extend(std::iter::from_fn(|| {
                    StoredBatch::split_first(&mut payload).ok()
                }));
            } else if let Some((state, note)) = state
                .as_mut()
                .zip(decode_stored_note(entry.index, &payload))
            {
                state.log_start = state.log_start.max(note.start);
            }
        }
        journaled.extend(self.cached_batches(&replica.stored, &entries)?);
        Ok(DamagedLog {
            dir: self.root.join(&replica.directory),
            state,
            journaled,
        })
    }

    /// The copies of the cached entries that directly continue a replica's durable log.
    fn cached_batches(
        &self,
        stored: &GroupManifest,
        entries: &[ReplayedEntry],
    ) -> io::Result<Vec<StoredBatch>> {
        let mut last = Some((stored.log.last.term, stored.log.last.index));
        for entry in entries {
            match entry.kind {
                EntryKind::Append { .. } => last = Some((entry.term, entry.index)),
                // A replica caches again only after a durable entry.
                EntryKind::Truncate | EntryKind::Begin => last = None,
                EntryKind::HardState { .. }
                | EntryKind::Membership
                | EntryKind::Checkpoint { .. } => {}
            }
        }
        let Some((term, last)) = last.filter(|_| self.has_cache_mark) else {
            return Ok(Vec::new());
        };

        let is_wanted = |id: &EntryId| {
            (id.partition.topic, id.partition.partition) == (stored.topic, stored.partition)
                && (id.replica, id.term) == (stored.replica, term)
                && id.index > last
        };
        let cached = read_in_order(&self.disk, &self.root, is_wanted);
        let cached = unless_damaged(cached)?.unwrap_or_default();
        let consecutive = consecutive_after(last, &cached).iter();
        let copies = consecutive.filter_map(|entry| entry.batches.clone());
        let split =
            |mut bytes| std::iter::from_fn(move || StoredBatch::split_first(&mut bytes).ok());
        Ok(copies.flat_map(split).collect())
    }
}

fn unless_damaged<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if is_unreadable(&error) => Ok(None),
        other => other.map(Some),
    }
}
