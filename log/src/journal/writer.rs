//! The journal writer: plans blocks, allocates their space and tracks which are durable.

use std::io;
use std::path::{Path, PathBuf};

use super::block::{BlockBody, BlockBuilder, BlockWrite};
use super::chunk::{self, Chunk, ChunkId, GrowJob, GrowResult, Outcome, Task};
use super::format::Header;
use super::payloads::Payloads;
use super::progress::Progress;
use super::recovery::{ManifestCheckpoint, Recovered, Tail, recover};
use super::repair::StartupRepair;
use super::replay::Replay;
use super::ring::Ring;
use super::{BlockSequence, JournalError, JournalOptions, ShardId};
use crate::aligned::AlignedBuf;
use crate::disk::{DIRECT_ALIGNMENT, Disk};
use crate::limits::{CHUNK_SLICES, CONFINED_BLOCK_BYTES_MIN, SMALL_BLOCK_BYTES, SPARE_BLOCKS_MAX};

/// The journal of one shard.
///
/// ```text
/// begin_block -> BlockBuilder -> seal -> BlockWrite -> perform (any thread) -> completed, recycle
/// ```
/// Planning never touches the disk; only [`BlockWrite::perform`] and [`GrowJob::perform`] do.
#[derive(Debug)]
pub struct Journal<D: Disk> {
    disk: D,
    dir: PathBuf,
    shard: ShardId,
    options: JournalOptions,
    ring: Ring<D>,
    /// Free chunks that are not used before [`Self::settled`].
    unsettled: Vec<Chunk<D>>,
    /// Performed by [`Self::start`].
    repair: StartupRepair<D>,
    tail: Tail,
    progress: Progress,
    released: BlockSequence,
    spare: Vec<AlignedBuf>,
    spare_builder: Option<BlockBuilder>,
    next_chunk: ChunkId,
    /// The bytes of that chunk which are filled with zeros.
    prewritten: u64,
    growth: GrowthState,
}

/// The bytes of the next chunk that should have their zeros while the ring has `free` bytes. They
/// keep pace with the blocks, so that the device gets no burst: with chunks of 4 MiB, the first
/// 256 KiB are due below 6 MiB, the next 128 KiB later, and all at 4 MiB.
fn prewritten_due(chunk_bytes: u64, free: u64) -> u64 {
    let slice = (chunk_bytes / CHUNK_SLICES).next_multiple_of(DIRECT_ALIGNMENT as u64);
    let lacking = (chunk_bytes + chunk_bytes / 2).saturating_sub(free);
    (2 * lacking).next_multiple_of(slice).min(chunk_bytes)
}

fn io_at(path: &Path) -> impl FnOnce(io::Error) -> JournalError {
    let path = path.to_path_buf();
    move |source| JournalError::Io { path, source }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GrowthState {
    Idle,
    /// A job is in flight.
    Running,
    /// The last job failed. It is retried after space has been released.
    Failed,
}

impl<D: Disk> Journal<D> {
    /// Opens or creates the journal in `dir`, whose parent must be durable. Replays the entries
    /// after block `checkpoint`, which must come from a durable manifest.
    ///
    /// A block torn by a crash is dropped: it was never acknowledged. One block is written to
    /// record the new incarnation.
    ///
    /// # Errors
    /// See [`JournalError`]. A journal that fails to open is unchanged.
    ///
    /// # Panics
    /// If the options are inconsistent.
    pub fn open(
        disk: &D,
        dir: &Path,
        shard: ShardId,
        checkpoint: BlockSequence,
        options: JournalOptions,
    ) -> Result<(Self, Replay), JournalError> {
        let (mut journal, replay) =
            Self::load(disk, dir, shard, (checkpoint, checkpoint), options)?;
        journal.settle()?;
        journal.start()?;
        Ok((journal, replay))
    }

    /// Reads the journal like [`Self::open`], but writes and syncs nothing. Call [`Self::start`]
    /// before writing blocks.
    ///
    /// `checkpoint` is the manifest's latest checkpoint and `settled` the latest one known to be
    /// durable. Space freed only by the former is not reused before [`Self::settled`].
    ///
    /// # Errors
    /// See [`JournalError`].
    ///
    /// # Panics
    /// If the options are inconsistent.
    pub fn load(
        disk: &D,
        dir: &Path,
        shard: ShardId,
        (checkpoint, settled): (BlockSequence, BlockSequence),
        options: JournalOptions,
    ) -> Result<(Self, Replay), JournalError> {
        options.check();
        let manifest = ManifestCheckpoint {
            checkpoint,
            settled,
        };

        disk.create_dir_all(dir).map_err(io_at(dir))?;
        let Recovered {
            ring,
            tail,
            entries,
            next_chunk,
            unsettled,
            repair,
        } = recover(disk, dir, shard, manifest, &options)?;

        let journal = Self {
            disk: disk.clone(),
            dir: dir.to_path_buf(),
            shard,
            options,
            ring,
            unsettled,
            repair,
            tail: Tail {
                incarnation: tail.incarnation + 1,
                ..tail
            },
            progress: Progress::new(tail.sequence),
            released: checkpoint,
            spare: Vec::new(),
            spare_builder: None,
            next_chunk,
            prewritten: 0,
            growth: GrowthState::Idle,
        };
        Ok((journal, Replay { entries }))
    }

    /// Syncs the recovered blocks and writes one block to record the new incarnation.
    ///
    /// # Errors
    /// An I/O error.
    pub fn start(&mut self) -> Result<(), JournalError> {
        std::mem::take(&mut self.repair).perform()?;
        let dir = self.dir.clone();
        if self.ring.chunks() + self.unsettled.len() == 0
            && let Some(parent) = dir.parent()
        {
            // The directory itself must be durable before its first chunk is created.
            self.disk.sync_dir(parent).map_err(io_at(&dir))?;
        }
        self.make_room().map_err(io_at(&dir))?;
        self.write_opening_block().map_err(io_at(&dir))
    }

    /// Whether some chunks cannot be reused until [`Self::settled`].
    #[must_use]
    pub fn is_unsettled(&self) -> bool {
        !self.unsettled.is_empty()
    }

    /// Whether no block can be written until [`Self::settled`].
    #[must_use]
    pub fn must_settle(&self) -> bool {
        self.is_unsettled() && self.next_block_bytes_max().is_none()
    }

    /// Whether the chunks that wait for [`Self::settled`] will be needed soon.
    #[must_use]
    pub fn wants_settling(&self) -> bool {
        self.is_unsettled()
            && (!self.has_room() || self.ring.free_bytes() < self.options.chunk_bytes / 2)
    }

    /// The journal's directory. It and the manifest must be synced before [`Self::settled`].
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Records that the manifest's checkpoint and the directory entries of all chunks are durable.
    pub fn settled(&mut self) {
        for chunk in std::mem::take(&mut self.unsettled) {
            self.ring.add(chunk);
        }
    }

    /// Syncs the directory and calls [`Self::settled`]. The manifest's checkpoint must be durable.
    ///
    /// # Errors
    /// An I/O error.
    pub fn settle(&mut self) -> Result<(), JournalError> {
        if self.is_unsettled() {
            self.disk.sync_dir(&self.dir).map_err(io_at(&self.dir))?;
        }
        self.settled();
        Ok(())
    }

    /// The last block covered by a durable checkpoint.
    #[must_use]
    pub fn released(&self) -> BlockSequence {
        self.released
    }

    /// Creates the initial chunks of a new journal, or one more if a crash left the ring full.
    fn make_room(&mut self) -> io::Result<()> {
        let page = u64::try_from(super::format::PAGE_BYTES).expect("a page is small");
        while self.ring.chunks() + self.unsettled.len() < self.options.chunks_initial
            || !self.ring.has_room(page)
        {
            let bytes = self.options.chunk_bytes;
            let chunk = chunk::create(&self.disk, &self.dir, self.next_chunk, bytes)?;
            self.next_chunk = ChunkId(self.next_chunk.0 + 1);
            self.ring.add(chunk);
        }
        Ok(())
    }

    /// Writes an empty block with nothing else in flight, so that the next recovery is sure to see
    /// the incarnation of all later blocks.
    fn write_opening_block(&mut self) -> io::Result<()> {
        let (sequence, buffer, result) = self.seal(self.new_builder()).perform();
        result?;
        self.recycle(buffer);
        let durable = self.completed(sequence);
        assert_eq!(durable, Some(sequence), "nothing else is in flight");
        Ok(())
    }

    /// Starts a block, unless as many as allowed are in flight or the ring is full: then wait for
    /// [`Self::completed`], [`Self::release`] or [`Self::grown`]. A block that is not sealed costs
    /// nothing.
    #[must_use]
    pub fn begin_block(&mut self) -> Option<BlockBuilder> {
        if self.progress.in_flight() >= self.options.depth {
            return None;
        }
        let room = self.next_block_bytes_max()?;
        let spare = self.spare_builder.take();
        let mut builder = spare.unwrap_or_else(|| self.new_builder());
        builder.set_bytes_max(room);
        Some(builder)
    }

    /// While chunks are unsettled, the rest of the active chunk is used, because startup needs only
    /// small blocks.
    fn next_block_bytes_max(&self) -> Option<usize> {
        if self.has_room() {
            return Some(self.options.block_bytes_max);
        }
        let remaining = usize::try_from(self.ring.active_remaining()).unwrap_or(usize::MAX);
        (self.is_unsettled() && remaining >= CONFINED_BLOCK_BYTES_MIN).then_some(remaining)
    }

    fn new_builder(&self) -> BlockBuilder {
        BlockBuilder::new(self.options.block_bytes_target)
    }

    /// Whether a block of the maximum size fits.
    fn has_room(&self) -> bool {
        let largest = u64::try_from(self.options.block_bytes_max).expect("a block is small");
        self.ring.has_room(largest)
    }

    /// Assigns the block its position and sequence. Every sealed block must be written and
    /// completed.
    ///
    /// # Panics
    /// If more blocks are sealed than [`Self::begin_block`] allowed.
    pub fn seal(&mut self, builder: BlockBuilder) -> BlockWrite<D> {
        let (mut write, body) = self.seal_without_copy(builder);
        body.copy_into(&mut write);
        write
    }

    /// As [`Self::seal`], but leaves the copy of the payloads to the thread that writes the block.
    ///
    /// # Panics
    /// As [`Self::seal`].
    pub fn seal_without_copy(&mut self, mut builder: BlockBuilder) -> (BlockWrite<D>, BlockBody) {
        assert!(
            self.progress.in_flight() < self.options.depth,
            "a block is sealed before another begins"
        );

        let durable_up_to = self.progress.durable();
        let sequence = self.progress.plan();
        assert_eq!(
            sequence,
            self.tail.sequence.next(),
            "a block links to the checksum of its direct predecessor"
        );

        let mut header = Header {
            shard: self.shard,
            incarnation: self.tail.incarnation,
            sequence,
            durable_up_to,
            previous_checksum: self.tail.checksum,
            block_bytes: 0,
            entries: 0,
            payload_bytes: 0,
            // Excludes unsettled chunks: the directory entry of the newest may not be durable.
            chunks: u32::try_from(self.ring.chunks()).expect("the ring is bounded"),
        };
        builder.fill_sizes(&mut header);
        let mut bytes = self.buffer(builder.block_bytes());
        let (checksum, body) = builder.write_table(&header, &mut bytes);

        self.tail.checksum = checksum;
        self.tail.sequence = sequence;
        let slot = self.ring.allocate(&header);

        let entries = builder.entries();
        builder.clear();
        self.spare_builder = Some(builder);

        let write = BlockWrite {
            sequence,
            file: slot.file,
            position: slot.position,
            entries,
            bytes,
        };
        (write, body)
    }

    fn buffer(&mut self, bytes: usize) -> AlignedBuf {
        let fitting = self
            .spare
            .iter()
            .position(|buffer| buffer.capacity() >= bytes);
        match fitting {
            Some(at) => self.spare.swap_remove(at),
            None if bytes <= SMALL_BLOCK_BYTES => AlignedBuf::with_capacity(SMALL_BLOCK_BYTES),
            None => AlignedBuf::with_capacity(bytes.max(self.options.block_bytes_target)),
        }
    }

    /// Takes a block's buffer back.
    pub fn recycle(&mut self, mut buffer: AlignedBuf) {
        buffer.clear();
        if self.spare.len() < SPARE_BLOCKS_MAX {
            self.spare.push(buffer);
        } else if let Some(smallest) = self.spare.iter_mut().min_by_key(|spare| spare.capacity())
            && smallest.capacity() < buffer.capacity()
        {
            *smallest = buffer;
        }
    }

    /// Records that a block is durable. Returns the end of the durable prefix if it advanced.
    ///
    /// # Panics
    /// If the block is not in flight.
    pub fn completed(&mut self, sequence: BlockSequence) -> Option<BlockSequence> {
        let durable = self.progress.complete(sequence)?;
        self.free_chunks();
        Some(durable)
    }

    /// The last block of the durable prefix.
    #[must_use]
    pub fn durable(&self) -> BlockSequence {
        self.progress.durable()
    }

    /// Blocks that are sealed and not completed.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.progress.in_flight()
    }

    /// Releases the blocks up to `up_to`, which a durable manifest checkpoint covers.
    ///
    /// # Panics
    /// If they are not all durable.
    pub fn release(&mut self, up_to: BlockSequence) {
        assert!(
            up_to <= self.progress.durable(),
            "only durable blocks are checkpointed"
        );
        self.released = self.released.max(up_to);
        self.free_chunks();
    }

    fn free_chunks(&mut self) {
        let freed = self.ring.free_up_to(self.released, self.progress.durable());
        if freed && self.growth == GrowthState::Failed {
            self.growth = GrowthState::Idle;
        }
    }

    /// Free space in the ring.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        self.ring.free_bytes()
    }

    /// Size of the files.
    #[must_use]
    pub fn capacity_bytes(&self) -> u64 {
        self.ring.capacity()
    }

    /// Whether a checkpoint is due, because enough was written since the last one or the ring is
    /// full.
    #[must_use]
    pub fn wants_checkpoint(&self) -> bool {
        // Reserve half of the ring for writes during the checkpoint.
        let threshold = self
            .options
            .checkpoint_bytes
            .min(self.options.ring_bytes_max / 2);
        self.ring.held_bytes(self.released) > threshold || !self.has_room()
    }

    /// Changes [`JournalOptions::checkpoint_bytes`] and [`JournalOptions::ring_bytes_max`]. The ring
    /// never shrinks.
    pub fn set_limits(&mut self, checkpoint_bytes: u64, ring_bytes_max: u64) {
        self.options.checkpoint_bytes = checkpoint_bytes;
        self.options.ring_bytes_max = ring_bytes_max;
    }

    /// A job that works on a new chunk, if the limit allows one and its next slice is due.
    #[must_use]
    pub fn wants_growth(&mut self) -> Option<GrowJob<D>> {
        let bytes = self.options.chunk_bytes;
        if self.growth != GrowthState::Idle || self.is_unsettled() {
            return None;
        }
        let zeros = self.prewritten..prewritten_due(bytes, self.ring.free_bytes());
        if zeros.is_empty() || self.ring.capacity() + bytes > self.options.ring_bytes_max {
            return None;
        }
        self.growth = GrowthState::Running;
        Some(GrowJob {
            disk: self.disk.clone(),
            dir: self.dir.clone(),
            // Only one job runs at a time, and the number advances only after the chunk exists, so
            // chunk numbers have no gaps.
            id: self.next_chunk,
            task: if zeros.end < bytes {
                Task::Prewrite(zeros)
            } else {
                Task::Complete(zeros)
            },
        })
    }

    /// Has every payload that was written so far erased, once a checkpoint has released it.
    pub fn schedule_erasure(&mut self) {
        self.ring.schedule_erasure();
        self.unsettled.iter_mut().for_each(Chunk::schedule_erasure);
    }

    /// Whether erasure waits for another block, which may be empty, to end the active chunk.
    #[must_use]
    pub fn wants_roll(&self) -> bool {
        self.ring.wants_roll()
    }

    /// A job that erases a chunk. The checkpoint with which the journal was loaded must be durable,
    /// and no block may be begun and not yet sealed.
    #[must_use]
    pub fn wants_erasure(&mut self) -> Option<GrowJob<D>> {
        Some(GrowJob {
            id: self.ring.begin_erasure()?,
            disk: self.disk.clone(),
            dir: self.dir.clone(),
            task: Task::Erase(self.shard),
        })
    }

    /// Takes the chunk that a job prepared. After a failure the journal continues in its existing
    /// space and retries when some is released.
    ///
    /// # Errors
    /// The job's error. A full disk means back-pressure; anything else means a failed directory.
    pub fn grown(&mut self, growth: GrowResult<D>) -> io::Result<()> {
        match growth.outcome {
            Outcome::Erased(result) => {
                self.ring.end_erasure(result.is_ok());
                result
            }
            Outcome::Prewritten(end) => {
                self.prewritten = end;
                self.growth = GrowthState::Idle;
                Ok(())
            }
            Outcome::Created(Ok(chunk)) => {
                self.prewritten = 0;
                self.next_chunk = ChunkId(self.next_chunk.0 + 1);
                self.ring.add(chunk);
                self.growth = GrowthState::Idle;
                Ok(())
            }
            Outcome::Created(Err(error)) => {
                self.prewritten = 0;
                self.growth = GrowthState::Failed;
                Err(error)
            }
        }
    }

    /// Whether the journal failed to grow and no space was released since. Appends may then wait
    /// indefinitely.
    #[must_use]
    pub fn lacks_room(&self) -> bool {
        matches!(self.growth, GrowthState::Failed)
    }

    /// The payloads of replayed entries.
    #[must_use]
    pub fn payloads(&self) -> Payloads<'_, D> {
        Payloads::new(&self.disk, &self.dir)
    }
}
