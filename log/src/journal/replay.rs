//! The entries that a journal replays when it is opened.

use std::path::{Path, PathBuf};

use thalweg_model::{LogIndex, Term};

use super::chunk::ChunkId;
use super::format::Row;
use super::{BlockSequence, EntryKind};
use crate::GroupId;

/// The entries since the last checkpoint, in the order they were made durable.
#[derive(Clone, Debug, Default)]
pub struct Replay {
    /// The entries. All that were ever acknowledged are there, and maybe some that were not.
    pub entries: Vec<ReplayedEntry>,
}

/// One entry found in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplayedEntry {
    /// The block it is in.
    pub sequence: BlockSequence,
    /// The Raft group.
    pub group: GroupId,
    /// Index in the group's Raft log.
    pub index: LogIndex,
    /// The Raft term.
    pub term: Term,
    /// The kind of change.
    pub kind: EntryKind,
    /// Length of its payload.
    pub payload_bytes: u32,
    /// CRC-32C of its payload.
    pub payload_crc: u32,
    /// The location of its payload; `None` if it is stored only in the segment.
    pub location: Option<PayloadLocation>,
}

/// Where the journal holds a payload, until the block is released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PayloadLocation {
    pub(super) source: Source,
    pub(super) position: u64,
    pub(super) bytes: u32,
    pub(super) crc: u32,
}

/// The file that holds a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Chunk(ChunkId),
    Saved(GroupId),
}

impl Source {
    pub(super) fn path(self, journal: &Path) -> PathBuf {
        match self {
            Self::Chunk(chunk) => chunk.path(journal),
            Self::Saved(group) => super::saved::path(journal, group),
        }
    }
}

impl PayloadLocation {
    pub(super) fn len(&self) -> usize {
        usize::try_from(self.bytes).expect("at least 32 bits")
    }
}

impl ReplayedEntry {
    pub(super) fn new(sequence: BlockSequence, row: &Row, chunk: ChunkId, position: u64) -> Self {
        Self::at(sequence, row, Source::Chunk(chunk), position)
    }

    pub(super) fn row(&self) -> Row {
        Row {
            group: self.group,
            index: self.index,
            term: self.term,
            kind: self.kind,
            inline: self.location.is_some(),
            bytes: self.payload_bytes,
            crc: self.payload_crc,
        }
    }

    pub(super) fn at(sequence: BlockSequence, row: &Row, source: Source, position: u64) -> Self {
        let location = PayloadLocation {
            source,
            position,
            bytes: row.bytes,
            crc: row.crc,
        };
        Self {
            sequence,
            group: row.group,
            index: row.index,
            term: row.term,
            kind: row.kind,
            payload_bytes: row.bytes,
            payload_crc: row.crc,
            location: row.inline.then_some(location),
        }
    }
}
