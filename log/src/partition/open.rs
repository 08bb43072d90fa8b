//! Creates a log, or opens it from its state in the manifest.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_model::batch::{HEADER_BYTES, StoredBatch};
use thalweg_model::defect::{self, Defect};

use super::bulk::{Anchor, named_segment};
use super::log::DirSync;
use super::write_behind::WriteBehind;
use super::{LogState, OpenError, PartitionLog, Removals};
use crate::config::LogConfig;
use crate::disk::{Disk, DiskFile};
use crate::epochs::LeaderEpochs;
use crate::index::EntryFile;
use crate::partition_files::PartitionFiles;
use crate::producers::ProducerStates;
use crate::segment::{FileKind, Segment};

impl<D: Disk> PartitionLog<D> {
    /// An empty log. Touches no disk: the directory is made by the first append.
    #[must_use]
    pub fn create(files: PartitionFiles<D>, config: LogConfig) -> Self {
        let mut log = Self::restore(files, config, &LogState::default());
        log.anchor = Anchor::Anchored;
        log
    }

    /// Makes a new log create its directory only when it first writes to it, and not with its first
    /// append. The directory must not exist.
    pub fn defer_files(&mut self) {
        self.defers_files = true;
    }

    /// Opens the log as of a checkpoint, without I/O. The caller then replays later journal entries
    /// in order with [`Self::recover_append`] and [`Self::recover_truncate`], and must always end
    /// with [`Self::finish_recovery`].
    #[must_use]
    pub fn open(files: PartitionFiles<D>, config: LogConfig, state: &LogState) -> Self {
        let mut log = Self::restore(files, config, state);
        log.recovering = true;
        log.producers_current = false;
        if !state.segments.is_empty() {
            log.dir_sync = DirSync::Synced;
        }
        log.named_segment = named_segment(state);
        // Obsolete files wait for the next checkpoint, because this state may not be durable yet.
        log.changed = !log.obsolete.is_empty();
        log
    }

    /// Like [`Self::open`], for a `state` that was received from another replica into a new
    /// directory.
    #[must_use]
    pub fn begin(files: PartitionFiles<D>, config: LogConfig, state: &LogState) -> Self {
        let mut log = Self::open(files, config, state);
        if !state.segments.is_empty() {
            log.dir_sync = DirSync::NewDirectory;
        }
        log.named_segment = None;
        log.changed = true;
        log
    }

    fn restore(files: PartitionFiles<D>, config: LogConfig, state: &LogState) -> Self {
        let mut segments: Vec<_> = state.segments.iter().map(Segment::restore).collect();
        for segment in &mut segments {
            segment.may_have_gaps = state
                .mirroring
                .is_some_and(|mirror| mirror.covers(segment.base));
        }

        // A copied log may end with a compacted segment, which takes no appends. Add an active
        // segment, whose file the first append creates.
        if let Some(last) = segments.last().filter(|last| last.compacted.is_some()) {
            let first_index = state.before.index.next();
            let mut active = Segment::begin(state.next_offset, first_index, last.created);
            active.needs_trim = true;
            segments.push(active);
        }
        let mut segmentless_entries = EntryFile::default();
        let newest = match segments.last_mut() {
            Some(active) => &mut active.entries,
            None => &mut segmentless_entries,
        };
        for &record in &state.tail {
            newest.push(record);
        }
        let (removals, passes) = Removals::restore(state);
        Self {
            files,
            config,
            log_start: if defect::is_on(Defect::LogStartMovedBack) {
                let first = state.segments.first();
                first.map_or(state.log_start, |first| first.base)
            } else {
                state.log_start
            },
            local_start: state.tier.map_or(state.log_start, |tier| tier.local_start),
            tier: state.tier.map(|state| state.tier),
            mirroring: state.mirroring,
            next_offset: state.next_offset,
            before_first: state.before,
            last: state.last,
            segments,
            write_behind: WriteBehind::default(),
            anchor: Anchor::Unanchored,
            named_segment: None,
            segmentless_entries,
            internal: state.internal.iter().cloned().collect::<BTreeMap<_, _>>(),
            epochs: LeaderEpochs::restore(&state.epochs),
            producers: ProducerStates::default(),
            producer_base: state.producers.clone(),
            obsolete: state.doomed.clone(),

            passes,
            removals,
            last_folder: 0,
            unsynced_snapshots: Vec::new(),
            dir_sync: DirSync::NoDirectory,
            defers_files: false,
            preallocates: true,
            checkpoint_dir_sync: DirSync::Synced,
            block_dir_sync: DirSync::Synced,
            changed: false,
            recovering: false,
            truncated_segments: Vec::new(),
            producers_current: true,
        }
    }

    /// Reads one whole batch and checks it.
    pub(super) fn read_batch(
        &self,
        segment: &Segment,
        position: u64,
        length: usize,
    ) -> Result<StoredBatch, OpenError> {
        debug_assert!(length >= HEADER_BYTES, "a batch has a header");
        let mut bytes = vec![0; length];
        let file = self.files.file(segment.id(), FileKind::Log)?;
        file.read_exact_at(&mut bytes, position)?;
        Ok(StoredBatch::split_first(&mut Bytes::from(bytes))?)
    }
}
