//! The journal's files: fixed-size chunks that are filled with zeros before first use.
//!
//! Overwriting existing space changes neither the file's extents nor its length, so a durable write
//! costs only one device write.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use thalweg_model::defect::{self, Defect};

use super::ShardId;
use super::erase::erase;
use crate::aligned::AlignedBuf;
use crate::disk::{Disk, DiskFile, OpenMode};

/// Number of a chunk file. Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChunkId(pub(super) u64);

impl ChunkId {
    pub(super) fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{:020}.journal", self.0))
    }

    fn temp_path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{:020}.new", self.0))
    }

    /// Parses a chunk's file name.
    pub(super) fn from_name(name: &Path) -> Option<Self> {
        let digits = name.to_str()?.strip_suffix(".journal")?;
        (digits.len() == 20).then_some(Self(digits.parse().ok()?))
    }
}

/// A chunk, ready to be written.
#[derive(Clone, Debug)]
pub(super) struct Chunk<D: Disk> {
    pub(super) id: ChunkId,
    pub(super) payloads: OldPayloads,
    pub(super) bytes: u64,
    /// Opened so that a write is durable when it returns.
    pub(super) file: D::File,
}

/// Whether a chunk has payloads, of this lap or of an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OldPayloads {
    Absent,
    Present,
    /// They are erased as soon as the chunk is free.
    Due,
    /// A job is erasing them, so the chunk takes no block.
    Erasing,
}

impl<D: Disk> Chunk<D> {
    pub(super) fn schedule_erasure(&mut self) {
        if self.payloads == OldPayloads::Present {
            self.payloads = OldPayloads::Due;
        }
    }
}

/// The most zeros in one write.
const PREWRITE_BYTES_MAX: usize = 1 << 20;

/// Creates a chunk at once.
pub(super) fn create<D: Disk>(
    disk: &D,
    dir: &Path,
    id: ChunkId,
    bytes: u64,
) -> io::Result<Chunk<D>> {
    complete(disk, dir, id, 0..bytes)
}

/// Writes the last zeros of a chunk under its temporary name, and renames it.
fn complete<D: Disk>(disk: &D, dir: &Path, id: ChunkId, rest: Range<u64>) -> io::Result<Chunk<D>> {
    let (temp, path, bytes) = (id.temp_path(dir), id.path(dir), rest.end);
    let synced = prewrite(disk, &temp, rest).and_then(|file| file.sync_data());
    synced.inspect_err(|_| discard(disk, &temp))?;
    disk.rename(&temp, &path)?;
    if !defect::is_on(Defect::ChunkNameNotSynced) {
        disk.sync_dir(dir)?;
    }
    let file = disk.open(&path, OpenMode::DirectSync)?;
    Ok(Chunk {
        id,
        payloads: OldPayloads::Absent,
        bytes,
        file,
    })
}

/// Writes zeros past the page cache, where they would take memory and reach the device all at once.
fn prewrite<D: Disk>(disk: &D, temp: &Path, range: Range<u64>) -> io::Result<D::File> {
    let piece_bytes = |from: u64| {
        let remaining = usize::try_from(range.end - from).unwrap_or(usize::MAX);
        remaining.min(PREWRITE_BYTES_MAX)
    };
    let file = disk.open(temp, OpenMode::Direct)?;
    if range.start == 0 && file.len()? > 0 {
        file.set_len(0)?; // An earlier process has left it.
    }
    let mut zeros = AlignedBuf::with_capacity(piece_bytes(range.start));
    zeros.resize(piece_bytes(range.start));
    for position in range.clone().step_by(PREWRITE_BYTES_MAX) {
        file.write_all_at(&zeros[..piece_bytes(position)], position)?;
    }
    Ok(file)
}

/// Tries to remove a partial chunk, which takes space that other files may need.
fn discard<D: Disk>(disk: &D, temp: &Path) {
    disk.remove_file(temp).ok();
}

/// A job for an I/O thread that prepares one chunk: it fills a part of a new one, or erases a free one.
#[derive(Debug)]
pub struct GrowJob<D: Disk> {
    pub(super) disk: D,
    pub(super) dir: PathBuf,
    pub(super) id: ChunkId,
    pub(super) task: Task,
}

#[derive(Debug)]
pub(super) enum Task {
    /// Writes zeros to this range of a new chunk, which is not its last.
    Prewrite(Range<u64>),
    /// Writes them to the rest, and makes the chunk durable.
    Complete(Range<u64>),
    Erase(ShardId),
}

impl<D: Disk> GrowJob<D> {
    /// Prepares the chunk, which takes a few milliseconds. Pass the result to
    /// [`super::Journal::grown`].
    #[must_use]
    pub fn perform(self) -> GrowResult<D> {
        let Self {
            disk,
            dir,
            id,
            task,
        } = self;
        let outcome = match task {
            Task::Prewrite(range) => {
                let (temp, end) = (id.temp_path(&dir), range.end);
                match prewrite(&disk, &temp, range) {
                    Ok(_file) => Outcome::Prewritten(end),
                    Err(error) => {
                        discard(&disk, &temp);
                        Outcome::Created(Err(error))
                    }
                }
            }
            Task::Complete(rest) => Outcome::Created(complete(&disk, &dir, id, rest)),
            Task::Erase(shard) => Outcome::Erased(erase(&disk, &id.path(&dir), shard)),
        };
        GrowResult { outcome }
    }
}

/// The result of a [`GrowJob`].
#[derive(Debug)]
pub struct GrowResult<D: Disk> {
    pub(super) outcome: Outcome<D>,
}

#[derive(Debug)]
pub(super) enum Outcome<D: Disk> {
    /// The new chunk has zeros up to this position.
    Prewritten(u64),
    Created(io::Result<Chunk<D>>),
    Erased(io::Result<()>),
}

impl<D: Disk> GrowResult<D> {
    /// What the journal was to do, for a message.
    #[must_use]
    pub fn task(&self) -> &'static str {
        match self.outcome {
            Outcome::Prewritten(_) | Outcome::Created(_) => "grow",
            Outcome::Erased(_) => "erase old records",
        }
    }
}
