//! Checkpoints of a partition log: the files to sync and the state to store in the manifest before
//! journal space can be released.

use std::io;
use std::path::PathBuf;

use super::log::DirSync;
use super::{AppendError, LogState, ObsoleteFile, PartitionLog, RangeWrite};
use crate::disk::{Disk, DiskFile};
use crate::index::checksums_path;
use crate::segment::{FileKind, Segment, SegmentId};

/// A log's state and the syncs that it depends on. Commit it to the manifest only after every file
/// and then every directory was synced successfully. It holds descriptors, so take few at a time.
#[derive(Debug)]
pub struct Checkpoint<D: Disk> {
    /// Files to sync.
    pub files: Vec<D::File>,
    /// Directories to sync after them.
    pub dirs: Vec<PathBuf>,
    /// The state to store in the manifest.
    pub state: LogState,
}

/// A checkpoint, and the write that it leaves to an I/O thread.
type Prepared<D> = (Checkpoint<D>, Option<RangeWrite<D>>);

/// How much a checkpoint writes to the log's own files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Depth {
    /// As little as possible: buffered data goes into the manifest state.
    Minimal,
    /// The same, but an I/O thread writes the ends of the active segment's files.
    Deferred,
    /// Everything, so that the next start needs no scan.
    Complete,
}

impl<D: Disk> PartitionLog<D> {
    /// Prepares a checkpoint. Writes little and syncs nothing.
    ///
    /// # Errors
    /// The disk is full or failed. The log remains usable, but the journal must not be released.
    pub fn checkpoint(&mut self) -> Result<Checkpoint<D>, AppendError> {
        Ok(self.checkpoint_to(Depth::Minimal, &mut 0)?.0)
    }

    /// As [`Self::checkpoint`], but leaves the writes to the caller if it can. They must succeed
    /// before the files are synced, and [`Self::collect_writes`] follows them.
    ///
    /// `producers_room` is the number of further [busy producers](Self::busy_producers) that the
    /// manifest takes, and is updated.
    ///
    /// # Errors
    /// As [`Self::checkpoint`].
    pub fn checkpoint_with_write(
        &mut self,
        producers_room: &mut usize,
    ) -> Result<Prepared<D>, AppendError> {
        // The files that exceed a part's descriptors are synced at once, which must follow the write.
        let files_max = self.files.disk().thresholds().checkpoint_files_max();
        let can_defer = self.takes_range_writes()
            && files_max >= FileKind::OF_SEGMENT.len()
            && self.active_bytes() > 0;
        let depth = if can_defer {
            Depth::Deferred
        } else {
            Depth::Minimal
        };
        Ok(self.checkpoint_to(depth, producers_room)?)
    }

    /// Prepares the checkpoint for a clean shutdown, writing all indexes and producer states.
    ///
    /// # Errors
    /// As [`Self::checkpoint`].
    pub fn close(mut self) -> Result<Checkpoint<D>, AppendError> {
        let (checkpoint, _) = self.checkpoint_to(Depth::Complete, &mut 0)?;
        self.files.close_all();
        Ok(checkpoint)
    }

    /// Returns the file and the directories to sync, in that order, to make the last append
    /// durable. For entries too large for the journal.
    ///
    /// # Errors
    /// The file cannot be written or opened.
    ///
    /// # Panics
    /// If nothing was ever appended.
    pub fn sync_of_last_append(&mut self) -> io::Result<(D::File, Vec<PathBuf>)> {
        self.write_out()?;
        let active = self.segments.last().expect("something was appended");
        let file = self.files.file(active.id(), FileKind::Log)?;
        // A checkpoint in flight may sync its directories long after this block is acknowledged.
        let taken = self.take_dir_sync().min(self.checkpoint_dir_sync);
        self.block_dir_sync = self.block_dir_sync.min(taken);
        Ok((file, self.dirs_to_sync(taken)))
    }

    /// Call after `state` is committed to the manifest. Returns the files that a background thread
    /// can now remove. Some may not exist. That thread may be late, so files whose names the log
    /// can use again are removed here.
    pub fn checkpointed(&mut self, state: &LogState) -> Vec<PathBuf> {
        self.checkpoint_dir_sync = DirSync::Synced;
        self.note_named_segment(state);
        for segment in &mut self.segments {
            if let Ok(at) = state
                .segments
                .binary_search_by_key(&segment.base, |stored| stored.base)
            {
                segment.checkpointed_entries = state.segments[at].entries;
            }
        }

        // No truncation takes the log end below this offset, and new files are named for the end.
        let uncompacted = self.segments.iter().find(|it| it.compacted.is_none());
        let lowest_end = uncompacted.map_or(self.next_offset, |segment| segment.base);

        let mut paths = Vec::new();
        for &obsolete in &state.doomed {
            let Some(at) = self.obsolete.iter().position(|&other| other == obsolete) else {
                continue; // The name is in use again.
            };
            self.obsolete.swap_remove(at);
            self.mark_dir_dirty();

            let name = match obsolete {
                ObsoleteFile::Segment(id) => id,
                ObsoleteFile::Snapshot(at) => SegmentId::plain(at),
            };
            // Compaction must not choose this folder again.
            self.last_folder = self.last_folder.max(name.folder);
            if name.folder == 0 && name.base >= lowest_end {
                // A file that stays is harmless, because the next use of its name overwrites it.
                let _stays = self.remove_now(obsolete);
                continue;
            }

            match obsolete {
                ObsoleteFile::Segment(id) => {
                    for kind in FileKind::OF_SEGMENT {
                        self.files.close(id, kind);
                        paths.push(self.files.path(id, kind));
                    }
                    paths.push(checksums_path(self.files.dir(), id));
                }
                ObsoleteFile::Snapshot(at) => {
                    self.files.close(SegmentId::plain(at), FileKind::Snapshot);
                    paths.push(self.files.path(SegmentId::plain(at), FileKind::Snapshot));
                }
            }
        }
        paths
    }

    fn checkpoint_to(
        &mut self,
        depth: Depth,
        producers_room: &mut usize,
    ) -> io::Result<Prepared<D>> {
        assert!(
            !self.recovering,
            "recovery ends before a checkpoint is taken"
        );
        self.try_checkpoint(depth, producers_room)
            .inspect_err(|_failed| {
                // The dirty flags were cleared, but no sync will follow.
                self.dir_sync = self.dir_sync.min(DirSync::NewFiles);
                for segment in &mut self.segments {
                    segment.mark_unsynced();
                }
            })
    }

    fn try_checkpoint(
        &mut self,
        depth: Depth,
        producers_room: &mut usize,
    ) -> io::Result<Prepared<D>> {
        self.create_deferred_files()?;
        if depth == Depth::Minimal || depth == Depth::Complete {
            self.write_out()?;
        } else if let Some(active) = self.segments.last().filter(|_| self.file_end() == 0) {
            // The segment that follows copied ones gets its file with its first write.
            self.files.file_to_write(active.id(), FileKind::Log)?;
        }
        if depth == Depth::Complete {
            self.save_all_producers()?;
        } else {
            self.save_producers_if_due(producers_room)?;
        }

        let last = self.segments.len().saturating_sub(1);
        let (mut written, mut indexes) = (Vec::new(), None);
        let mut has_new_files = false;
        // The active segment comes first, so that its files are among those that the caller syncs.
        for (at, segment) in self.segments.iter_mut().enumerate().rev() {
            match depth {
                Depth::Complete if at == last => {
                    segment.seal(&self.files)?;
                    segment.release_reserved(&self.files);
                }
                Depth::Minimal if at == last => segment.save_due_indexes(&self.files)?,
                Depth::Deferred if at == last => indexes = segment.index_appends(&self.files)?,
                Depth::Complete | Depth::Minimal | Depth::Deferred => {}
            }
            // Recovery may have found aborted transactions after it had sealed the segment.
            segment.save_aborted(&self.files)?;
            has_new_files |= std::mem::take(&mut segment.has_new_files);
            let id = segment.id();
            written.extend(unsynced(segment).into_iter().map(|kind| (id, kind)));
        }
        if has_new_files {
            self.mark_dir_dirty();
        }

        // A snapshot may have been replaced and removed meanwhile.
        let snapshots = self.unsynced_snapshots.iter();
        let snapshots = snapshots.filter(|&&at| self.needs_snapshot(at));
        written.extend(snapshots.map(|&at| (SegmentId::plain(at), FileKind::Snapshot)));
        let mut files = self.files_to_sync(&written)?;
        if depth == Depth::Complete && self.dir_sync != DirSync::NoDirectory {
            self.write_epochs()?;
        }

        let mut state = self.state();
        if let Some((appends, segment)) = indexes.as_ref().zip(state.segments.last_mut()) {
            state.tail.drain(..appends.apply_to(segment));
        }
        let has_write = indexes.is_some() || self.write_behind.bytes > 0;
        let write = has_write.then(|| self.prepare_write(self.active_bytes(), indexes));
        let write = write.transpose()?;
        if let Some(write) = &write {
            let active = self.segments[last].id();
            self.files.mark_clean(active, FileKind::Log);
            if !written.contains(&(active, FileKind::Log)) {
                files.push(write.own.file.clone());
            }
        }

        self.unsynced_snapshots.clear();
        self.changed = false;
        let blocks = std::mem::replace(&mut self.block_dir_sync, DirSync::Synced);
        let taken = self.take_dir_sync().min(blocks);
        self.checkpoint_dir_sync = self.checkpoint_dir_sync.min(taken);
        let dirs = self.dirs_to_sync(taken);
        Ok((Checkpoint { files, dirs, state }, write))
    }

    /// Opens the written files for the caller to sync. If they need too many descriptors, the rest
    /// are synced here.
    fn files_to_sync(&self, written: &[(SegmentId, FileKind)]) -> io::Result<Vec<D::File>> {
        let files_max = self.files.disk().thresholds().checkpoint_files_max();
        let mut files = Vec::new();
        for &(id, kind) in written {
            let file = if kind == FileKind::Log {
                self.files.file(id, kind)?
            } else {
                // A derived file that was deleted must not block checkpoints.
                self.files.file_to_write(id, kind)?
            };
            if files.len() < files_max {
                files.push(file);
            } else {
                file.sync_data()?;
            }
            self.files.mark_clean(id, kind);
            if kind == FileKind::Snapshot {
                self.files.close(id, kind);
            }
        }
        Ok(files)
    }

    /// Takes the pending directory syncs, which the caller must then perform.
    fn take_dir_sync(&mut self) -> DirSync {
        if self.dir_sync == DirSync::NoDirectory {
            return DirSync::Synced; // There is none.
        }
        std::mem::replace(&mut self.dir_sync, DirSync::Synced)
    }

    pub(super) fn dirs_to_sync(&self, dir_sync: DirSync) -> Vec<PathBuf> {
        let dir = self.files.dir().to_path_buf();
        match dir_sync {
            DirSync::NoDirectory | DirSync::Synced => Vec::new(),
            DirSync::NewFiles => vec![dir],
            DirSync::NewDirectory => {
                let parent = dir.parent().map(PathBuf::from);
                [Some(dir), parent].into_iter().flatten().collect()
            }
        }
    }

    fn state(&self) -> LogState {
        LogState {
            log_start: self.log_start,
            next_offset: self.next_offset,
            before: self.before_first,
            last: self.last,
            segments: self.segments.iter().map(Segment::state).collect(),
            tail: self.newest_entries().unsaved().to_vec(),
            internal: self
                .internal
                .iter()
                .map(|(&index, payload)| (index, payload.clone()))
                .collect(),
            epochs: self.epochs.starts().to_vec(),
            producers: self.producer_base.clone(),
            doomed: self.obsolete.clone(),
            passes: self.stored_passes(),
            tier: self.tier_state(),
            mirroring: self.mirroring,
        }
    }
}

fn unsynced(segment: &mut Segment) -> Vec<FileKind> {
    let mut kinds = Vec::new();
    if std::mem::take(&mut segment.unsynced) {
        kinds.push(FileKind::Log);
    }
    if segment.entries.take_unsynced() {
        kinds.push(FileKind::Entries);
    }
    if segment.offsets.take_unsynced() {
        kinds.push(FileKind::Offsets);
    }
    if segment.times.take_unsynced() {
        kinds.push(FileKind::Times);
    }
    if segment.aborted.take_unsynced() {
        kinds.push(FileKind::Aborted);
    }
    kinds
}
