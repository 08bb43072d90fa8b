//! Receives a log from another replica, file by file, into a staging directory.
//!
//! The copy takes effect only when the journal records it. Until then it is outside the directories
//! that hold logs, and the next process removes any leftovers.

mod chunk_write;
mod position_codec;
mod validate;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use thalweg_model::{Offset, Uuid};

pub use chunk_write::{ChunkWrite, ChunkWritten, IncomingError};

use crate::disk::Disk;
use crate::partition::{LogState, ObsoleteFile};
use crate::segment::{FileKind, SegmentId, SegmentState};

/// The `.log` file comes last, so its final chunk completes the segment for validation.
const TRANSFER_ORDER: [FileKind; 6] = [
    FileKind::Entries,
    FileKind::Offsets,
    FileKind::Times,
    FileKind::Aborted,
    FileKind::Snapshot,
    FileKind::Log,
];

/// A position in a segment file of another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilePosition {
    /// The segment, as that replica has it.
    pub segment: SegmentState,
    /// Which of its files.
    pub kind: FileKind,
    /// Byte position in the file.
    pub position: u64,
}

/// The progress of a log transfer from another replica.
#[derive(Debug)]
pub struct IncomingLog<D: Disk> {
    disk: D,
    dir: PathBuf,
    topic: Uuid,
    /// The target state of the log.
    state: LogState,
    /// Segments that were received and validated.
    complete: BTreeMap<Offset, SegmentState>,
    /// The next position in the first incomplete segment.
    next: Option<FilePosition>,
    /// A chunk write is in flight.
    is_writing: bool,
    /// Segments written for an earlier target, which may have to be deleted.
    obsolete: Vec<SegmentId>,
}

impl<D: Disk> IncomingLog<D> {
    /// Starts a transfer of the log that `state` describes, which must be portable. Does no I/O.
    #[must_use]
    pub fn new(disk: D, dir: PathBuf, topic: Uuid, state: LogState) -> Self {
        let mut incoming = Self {
            disk,
            dir,
            topic,
            state,
            complete: BTreeMap::new(),
            next: None,
            is_writing: false,
            obsolete: Vec::new(),
        };
        incoming.update_next();
        incoming
    }

    /// The staging directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Changes the target after the sender's log has advanced or the sender has changed. Segments
    /// that were already received and still match are kept.
    pub fn retarget(&mut self, state: LogState) {
        self.obsolete
            .extend(self.complete.values().map(SegmentState::id));
        self.obsolete
            .extend(self.next.map(|location| location.segment.id()));
        self.state = state;
        let wanted = &self.state.segments;
        self.complete
            .retain(|_, complete| wanted.contains(complete));
        if !self.is_writing {
            self.update_next();
        }
    }

    /// The position to request next; `None` if a write is in flight or nothing is missing.
    #[must_use]
    pub fn next_request(&self) -> Option<FilePosition> {
        self.next.filter(|_| !self.is_writing)
    }

    /// Whether a chunk write is in flight.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.is_writing
    }

    /// Whether the whole log has been received.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.next.is_none() && !self.is_writing
    }

    /// Accepts a chunk of a file of `total` bytes and returns the write for an I/O thread. Returns
    /// `None` for an unexpected chunk, such as a duplicate or a late one.
    pub fn accept_chunk(
        &mut self,
        location: &FilePosition,
        total: u64,
        bytes: Bytes,
    ) -> Option<ChunkWrite<D>> {
        let wanted = self.next_request()?;
        let expected = wanted.segment.file_bytes(wanted.kind).unwrap_or(total);
        let length = u64::try_from(bytes.len()).ok()?;
        let end = wanted.position.checked_add(length)?;
        if wanted != *location || total != expected || length == 0 || end > total {
            return None;
        }

        let after = FilePosition {
            position: end,
            ..wanted
        };
        let next = if end < total {
            Some(after)
        } else {
            next_file(&wanted)
        };

        self.is_writing = true;
        Some(ChunkWrite {
            disk: self.disk.clone(),
            dir: self.dir.clone(),
            topic: self.topic,
            target: wanted,
            bytes,
            next,
        })
    }

    /// Handles the result of a chunk write.
    ///
    /// # Errors
    /// The write or sync failed, or the segment is invalid.
    pub fn on_written(&mut self, written: ChunkWritten) -> Result<(), IncomingError> {
        self.is_writing = false;
        written.result?;
        if written.next.is_none() {
            let segment = written.target.segment;
            self.complete.insert(segment.base, segment);
        }
        self.next = written.next;
        self.update_next();
        Ok(())
    }

    /// The initial state of the received log. Obsolete files are deleted with its first checkpoint.
    #[must_use]
    pub fn state(&self) -> LogState {
        let wanted = |id: &SegmentId| self.state.segments.iter().any(|s| s.id() == *id);
        let mut obsolete: Vec<_> = self.obsolete.iter().filter(|id| !wanted(id)).collect();
        obsolete.sort_unstable();
        obsolete.dedup();
        LogState {
            doomed: obsolete
                .into_iter()
                .copied()
                .map(ObsoleteFile::Segment)
                .collect(),
            ..self.state.clone()
        }
    }

    /// Keeps the current position if it is still needed, or else starts the first missing segment.
    fn update_next(&mut self) {
        let missing = |segment: &&SegmentState| self.complete.get(&segment.base) != Some(*segment);
        let first = self.state.segments.iter().find(missing);
        let is_wanted = |location: &FilePosition| first == Some(&location.segment);
        let current = self.next.filter(is_wanted);
        self.next = current.or_else(|| first.map(first_file));
    }
}

/// Moves a complete log from staging to its final directory. Idempotent.
///
/// # Errors
/// An I/O error.
pub fn install<D: Disk>(disk: &D, from: &Path, to: &Path) -> io::Result<()> {
    match disk.rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        moved => moved,
    }
}

fn first_file(segment: &SegmentState) -> FilePosition {
    first_non_empty(segment, &TRANSFER_ORDER).expect("a segment has entries")
}

/// The file after this one, if the segment has more.
fn next_file(location: &FilePosition) -> Option<FilePosition> {
    let at = TRANSFER_ORDER
        .iter()
        .position(|kind| *kind == location.kind)?;
    first_non_empty(&location.segment, &TRANSFER_ORDER[at + 1..])
}

fn first_non_empty(segment: &SegmentState, kinds: &[FileKind]) -> Option<FilePosition> {
    let kind = kinds
        .iter()
        .find(|kind| segment.file_bytes(**kind) != Some(0));
    kind.map(|&kind| FilePosition {
        segment: *segment,
        kind,
        position: 0,
    })
}
