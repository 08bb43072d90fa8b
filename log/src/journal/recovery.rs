//! Recovers the live chain of blocks from the ring.
//!
//! Each block has a sequence number and the checksum of its predecessor, so a block left from an
//! earlier lap, or in flight when a process died, never continues the chain.
//!
//! Each block also records the durable prefix at the time it was planned. This distinguishes a torn
//! write from corruption. A block that no later block or manifest checkpoint confirms may be torn,
//! in which case it was never acknowledged. A confirmed block was durable, so if it is unreadable
//! the journal is corrupt.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;

use super::chunk::{Chunk, ChunkId, OldPayloads};
use super::repair::StartupRepair;
use super::replay::ReplayedEntry;
use super::ring::{Ring, UsedChunk};
use super::runs::read_runs;
use super::scan::{Block, ChunkReader};
use super::{BlockSequence, JournalError, JournalOptions, ShardId};
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::journal::format::PAGE_BYTES;

/// The end of the chain, which the next block continues.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tail {
    pub(super) sequence: BlockSequence,
    pub(super) checksum: u64,
    pub(super) incarnation: u64,
}

/// The result of recovery.
#[derive(Debug)]
pub(super) struct Recovered<D: Disk> {
    pub(super) ring: Ring<D>,
    pub(super) tail: Tail,
    pub(super) entries: Vec<ReplayedEntry>,
    pub(super) next_chunk: ChunkId,
    /// Chunks that may still be needed if a power cut loses the manifest's last commit.
    pub(super) unsettled: Vec<Chunk<D>>,
    pub(super) repair: StartupRepair<D>,
}

/// The journal blocks that the manifest covers.
#[derive(Clone, Copy, Debug)]
pub(super) struct ManifestCheckpoint {
    /// According to the last commit read, which may be only in the page cache.
    pub(super) checkpoint: BlockSequence,
    /// According to the last commit known to be durable.
    pub(super) settled: BlockSequence,
}

/// A directory's chunks while they are read.
struct Recovery<'a, D: Disk> {
    disk: &'a D,
    dir: &'a Path,
    readers: Vec<ChunkReader<D::File>>,
    /// The first block of each chunk.
    heads: Vec<Option<Block>>,
    /// The chain so far, each block with the number of its reader.
    chain: Vec<(usize, Block)>,
}

/// Reads a journal directory, and changes nothing. An unfinished chunk has the number of the next
/// one, so the journal overwrites it when it grows.
pub(super) fn recover<D: Disk>(
    disk: &D,
    dir: &Path,
    shard: ShardId,
    manifest: ManifestCheckpoint,
    options: &JournalOptions,
) -> Result<Recovered<D>, JournalError> {
    let mut recovery = Recovery::open(disk, dir, shard)?;
    recovery.check_chunks(options)?;
    recovery.build_chain(manifest.checkpoint)?;
    recovery.check_count()?;
    let known_durable = recovery.last_known_durable()?.max(manifest.checkpoint);
    recovery.drop_torn(known_durable)?;
    recovery.check_end(known_durable)?;
    let repair = recovery.plan_repair(known_durable)?;
    recovery.finish(manifest, repair)
}

fn io_at<'a>(path: &'a Path) -> impl FnOnce(std::io::Error) -> JournalError + 'a {
    |source| JournalError::Io {
        path: path.to_path_buf(),
        source,
    }
}

impl<'a, D: Disk> Recovery<'a, D> {
    fn open(disk: &'a D, dir: &'a Path, shard: ShardId) -> Result<Self, JournalError> {
        let mut readers = Vec::new();
        for name in disk.list(dir).map_err(io_at(dir))? {
            let path = dir.join(&name);
            if let Some(id) = ChunkId::from_name(&name) {
                let file = disk.open(&path, OpenMode::Read).map_err(io_at(&path))?;
                readers.push(ChunkReader::new(id, path, file, shard)?);
            }
        }

        for reader in &readers {
            reader.file.prefetch(0, PAGE_BYTES);
        }
        let heads = readers
            .iter_mut()
            .map(ChunkReader::head)
            .collect::<Result<_, _>>()?;

        Ok(Self {
            disk,
            dir,
            readers,
            heads,
            chain: Vec::new(),
        })
    }

    fn head_sequence(&self, reader: usize) -> Option<BlockSequence> {
        self.heads[reader].as_ref().map(|head| head.header.sequence)
    }

    /// Builds the chain, starting from the chunk that holds the checkpoint's block. That chunk may
    /// have been released and overwritten, but only after the next block was durable in another
    /// chunk.
    fn build_chain(&mut self, checkpoint: BlockSequence) -> Result<(), JournalError> {
        let [at, after] = [checkpoint, checkpoint.next()].map(|block| self.chunk_of(block));
        let Some(first) = at.or(after) else {
            return Ok(());
        };
        let from = self.head_sequence(first).unwrap_or_default();
        let mut runs = read_runs(&mut self.readers, &self.heads, from)?;
        self.link(&mut runs, first);
        if self.tail().sequence < checkpoint
            && let Some(other) = after.filter(|&after| after != first)
        {
            self.chain.clear();
            self.link(&mut runs, other);
        }
        Ok(())
    }

    /// The chunk that would contain `block`.
    fn chunk_of(&self, block: BlockSequence) -> Option<usize> {
        (0..self.readers.len())
            .filter(|&reader| self.head_sequence(reader).is_some_and(|head| head <= block))
            .max_by_key(|&reader| self.head_sequence(reader))
    }

    /// Joins the runs that continue each other, from the one of `first` on.
    fn link(&mut self, runs: &mut [Vec<Block>], first: usize) {
        let mut next = Some(first);
        while let Some(reader) = next {
            let run = std::mem::take(&mut runs[reader]);
            self.chain
                .extend(run.into_iter().map(|block| (reader, block)));
            next = self.chain.last().and_then(|(_, last)| {
                let follows = |head: &Block| head.follows(last);
                self.heads
                    .iter()
                    .position(|head| head.as_ref().is_some_and(follows))
            });
        }
    }

    /// Where the block after the chain would be.
    fn end(&self) -> Option<(usize, u64)> {
        self.chain
            .last()
            .map(|(reader, block)| (*reader, block.end()))
    }

    fn tail(&self) -> Tail {
        self.chain
            .last()
            .map_or_else(Tail::default, |(_, block)| Tail {
                sequence: block.header.sequence,
                checksum: block.checksum,
                incarnation: block.header.incarnation,
            })
    }

    /// The highest sequence that any block records as durable.
    fn last_known_durable(&mut self) -> Result<BlockSequence, JournalError> {
        let in_chain = self
            .chain
            .iter()
            .map(|(_, block)| block.header.durable_up_to);
        let mut known_durable = in_chain.max().unwrap_or_default();
        let incarnation = self.tail().incarnation;
        for reader in self.chunks_to_search() {
            let from = match self.end() {
                Some((last, end)) if last == reader => end,
                Some(_) | None => 0,
            };
            known_durable =
                known_durable.max(self.readers[reader].max_recorded_durable(from, incarnation)?);
        }
        Ok(known_durable)
    }

    /// Chunks that may hold blocks beyond the end of the chain: its last chunk, those that start
    /// with a later or an unreadable block, and the oldest, which is written next. Erasure can end
    /// a chunk at any block, so free space in the last one proves nothing.
    fn chunks_to_search(&self) -> BTreeSet<usize> {
        let all = 0..self.readers.len();
        let Some((last, _)) = self.end() else {
            return all.collect();
        };
        let tail = self.tail().sequence;
        let visited: BTreeSet<usize> = self.chain.iter().map(|(reader, _)| *reader).collect();
        let unvisited = all.filter(|reader| !visited.contains(reader));
        let oldest = unvisited
            .clone()
            .filter(|&reader| self.head_sequence(reader).is_some())
            .min_by_key(|&reader| self.head_sequence(reader));
        let is_candidate = |reader: &usize| {
            Some(*reader) == oldest || self.head_sequence(*reader).is_none_or(|head| head > tail)
        };
        unvisited.filter(is_candidate).chain([last]).collect()
    }

    /// Checks that no chunk is truncated or missing. A chunk is renamed only when complete, chunk
    /// numbers are consecutive, and the initial chunks exist before any block is written.
    /// `check_count` covers chunks added later.
    fn check_chunks(&self, options: &JournalOptions) -> Result<(), JournalError> {
        let page_bytes = u64::try_from(PAGE_BYTES).expect("a page is small");
        let is_truncated =
            |bytes: u64| bytes < options.chunk_bytes || !bytes.is_multiple_of(page_bytes);
        if let Some(reader) = self
            .readers
            .iter()
            .find(|reader| is_truncated(reader.bytes))
        {
            return Err(JournalError::CutOff {
                file: reader.path.clone(),
                bytes: reader.bytes,
            });
        }
        let holds_blocks = self.heads.iter().any(Option::is_some);
        let initial = if holds_blocks {
            options.chunks_initial
        } else {
            0
        };
        self.expect_chunks(self.readers.len().max(initial))
    }

    /// Checks that all chunks counted in block headers exist.
    fn check_count(&self) -> Result<(), JournalError> {
        let chain = self.chain.iter().map(|(_, block)| block);
        let blocks = chain.chain(self.heads.iter().flatten());
        let recorded = blocks.map(|block| block.header.chunks).max().unwrap_or(0);
        self.expect_chunks(usize::try_from(recorded).expect("at least 32 bits"))
    }

    /// Checks that chunks `0..expected` exist.
    fn expect_chunks(&self, expected: usize) -> Result<(), JournalError> {
        let present: BTreeSet<u64> = self.readers.iter().map(|reader| reader.id.0).collect();
        let expected = u64::try_from(expected).expect("there are few");
        match (0..expected).find(|id| !present.contains(id)) {
            Some(id) => Err(JournalError::Missing {
                file: ChunkId(id).path(self.dir),
            }),
            None => Ok(()),
        }
    }

    fn check_end(&self, known_durable: BlockSequence) -> Result<(), JournalError> {
        let sequence = self.tail().sequence.next();
        if sequence > known_durable {
            return Ok(());
        }
        // Without a chain, report a chunk whose first block is unreadable.
        let unreadable = || {
            self.readers
                .iter()
                .zip(&self.heads)
                .find(|(_, head)| head.is_none())
        };
        let (file, position) = self.end().map_or_else(
            || {
                let first = unreadable().map(|(reader, _)| &*reader.path);
                (first.unwrap_or(self.dir).to_path_buf(), 0)
            },
            |(reader, end)| (self.readers[reader].path.clone(), end),
        );

        Err(JournalError::Corrupt {
            file,
            position,
            sequence,
        })
    }

    /// Ends the chain before the first block that is not known to be durable and has a bad payload.
    fn drop_torn(&mut self, known_durable: BlockSequence) -> Result<(), JournalError> {
        let durable_count = self
            .chain
            .partition_point(|(_, block)| block.header.sequence <= known_durable);
        for (reader, block) in &self.chain[durable_count..] {
            let bytes = usize::try_from(block.header.block_bytes).unwrap_or(usize::MAX);
            self.readers[*reader].file.prefetch(block.position, bytes);
        }
        for at in durable_count..self.chain.len() {
            let (reader, block) = &self.chain[at];
            if !self.readers[*reader].payloads_are_intact(block)? {
                self.chain.truncate(at);
                break;
            }
        }
        Ok(())
    }

    /// Plans the repairs needed before the first write.
    fn plan_repair(&self, known_durable: BlockSequence) -> Result<StartupRepair<D>, JournalError> {
        let tail = self.tail().sequence;
        let unsynced: BTreeSet<usize> = self
            .chain
            .iter()
            .filter(|(_, block)| block.header.sequence > known_durable)
            .map(|(reader, _)| *reader)
            .collect();

        let mut repair = StartupRepair::default();
        for at in unsynced {
            let reader = &self.readers[at];
            let chunk = (reader.path.clone(), reader.file.clone());
            repair.unsynced.push(chunk);
        }

        for (reader, at) in self.readers.iter().zip(0..) {
            if self.head_sequence(at).is_some_and(|head| head > tail) {
                let file = self.disk.open(&reader.path, OpenMode::DirectSync);
                let file = file.map_err(io_at(&reader.path))?;
                repair.stale.push((reader.path.clone(), file));
            }
        }
        Ok(repair)
    }

    fn finish(
        self,
        manifest: ManifestCheckpoint,
        repair: StartupRepair<D>,
    ) -> Result<Recovered<D>, JournalError> {
        let tail = self.tail();
        let mut entries = Vec::new();
        for (reader, block) in &self.chain {
            let sequence = block.header.sequence;
            if sequence > manifest.checkpoint {
                let chunk = self.readers[*reader].id;
                entries.extend(
                    block
                        .payloads()
                        .map(|(row, position)| ReplayedEntry::new(sequence, row, chunk, position)),
                );
            }
        }

        let next_chunk = self.readers.iter().map(|reader| reader.id.0 + 1).max();
        let (ring, unsettled) = self.ring(manifest)?;
        Ok(Recovered {
            ring,
            tail,
            entries,
            next_chunk: ChunkId(next_chunk.unwrap_or(0)),
            unsettled,
            repair,
        })
    }

    /// Sorts the chunks into full, active and free. Returns those that cannot be reused yet
    /// separately.
    fn ring(&self, manifest: ManifestCheckpoint) -> Result<(Ring<D>, Vec<Chunk<D>>), JournalError> {
        let mut full: VecDeque<UsedChunk<D>> = VecDeque::new();
        let mut used = BTreeSet::new();
        for (at, (reader, block)) in self.chain.iter().enumerate() {
            let ends_chunk = self
                .chain
                .get(at + 1)
                .is_none_or(|(next, _)| next != reader);
            let is_last = at + 1 == self.chain.len();
            if ends_chunk && (is_last || block.header.sequence > manifest.checkpoint) {
                used.insert(*reader);
                full.push_back(UsedChunk {
                    chunk: self.chunk(*reader)?,
                    end: block.end(),
                    last: block.header.sequence,
                });
            }
        }

        let active = full.pop_back();
        let mut free: Vec<usize> = (0..self.readers.len())
            .filter(|reader| !used.contains(reader))
            .collect();
        free.sort_by_key(|&reader| self.head_sequence(reader));
        let (mut ready, mut unsettled) = (VecDeque::new(), Vec::new());
        for reader in free {
            let chunk = self.chunk(reader)?;
            if self.is_reusable(reader, manifest.settled) {
                ready.push_back(chunk);
            } else {
                unsettled.push(chunk);
            }
        }

        Ok((Ring::new(full, active, ready), unsettled))
    }

    /// Whether a durable checkpoint covers all blocks of a chunk, judging by the first block of the
    /// next chunk. False for an empty chunk, whose directory entry may not be durable.
    fn is_reusable(&self, reader: usize, settled: BlockSequence) -> bool {
        let heads = (0..self.readers.len()).filter_map(|other| self.head_sequence(other));
        self.head_sequence(reader).is_some_and(|head| {
            let next = heads.filter(|other| *other > head).min();
            next.is_some_and(|next| next <= settled.next())
        })
    }

    fn chunk(&self, reader: usize) -> Result<Chunk<D>, JournalError> {
        let reader = &self.readers[reader];
        let file = self.disk.open(&reader.path, OpenMode::DirectSync);
        Ok(Chunk {
            id: reader.id,
            payloads: OldPayloads::Present,
            bytes: reader.bytes,
            file: file.map_err(io_at(&reader.path))?,
        })
    }
}
