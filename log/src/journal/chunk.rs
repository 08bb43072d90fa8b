//! The journal's files: fixed-size chunks that are filled with zeros before first use.
//!
//! Overwriting existing space changes neither the file's extents nor its length, so a durable write
//! costs only one device write.

use std::io;
use std::path::{Path, PathBuf};

use thalweg_model::defect::{self, Defect};

use super::ShardId;
use super::erase::erase;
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

/// Whether a file name is that of a chunk that was never finished.
pub(super) fn is_temp_file(name: &Path) -> bool {
    name.extension().is_some_and(|extension| extension == "new")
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

/// Zeros are written in pieces of this size.
const PREWRITE_BYTES: usize = 1 << 20;

/// Creates a chunk under a temporary name and renames it when it is complete.
pub(super) fn create<D: Disk>(
    disk: &D,
    dir: &Path,
    id: ChunkId,
    bytes: u64,
) -> io::Result<Chunk<D>> {
    let temp = id.temp_path(dir);
    prewrite(disk, &temp, bytes).inspect_err(|_| {
        // Best effort: the partial file takes space that other files may need.
        disk.remove_file(&temp).ok();
    })?;
    let path = id.path(dir);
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

fn prewrite<D: Disk>(disk: &D, path: &Path, bytes: u64) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Create)?;
    let zeros = vec![0; PREWRITE_BYTES];
    let mut position = 0;
    while position < bytes {
        let remaining = usize::try_from(bytes - position).unwrap_or(usize::MAX);
        let piece = &zeros[..remaining.min(PREWRITE_BYTES)];
        file.write_all_at(piece, position)?;
        position += u64::try_from(piece.len()).expect("a length fits 64 bits");
    }
    file.sync_data()
}

/// A job for an I/O thread that prepares one chunk: it adds a new one, or erases a free one.
#[derive(Debug)]
pub struct GrowJob<D: Disk> {
    pub(super) disk: D,
    pub(super) dir: PathBuf,
    pub(super) id: ChunkId,
    pub(super) task: Task,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Task {
    Create { bytes: u64 },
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
            Task::Create { bytes } => Outcome::Created(create(&disk, &dir, id, bytes)),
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
    Created(io::Result<Chunk<D>>),
    Erased(io::Result<()>),
}

impl<D: Disk> GrowResult<D> {
    /// What the journal was to do, for a message.
    #[must_use]
    pub fn task(&self) -> &'static str {
        match self.outcome {
            Outcome::Created(_) => "grow",
            Outcome::Erased(_) => "erase old records",
        }
    }
}
