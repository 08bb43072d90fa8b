//! Fuzzes a whole data directory by corrupting a few bytes. The shard must open or return an error,
//! and may serve only batches that were appended.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use bytes::Bytes;
use thalweg_log::disk::{Disk, DiskFile, OpenMode, SimDisk};
use thalweg_log::journal::JournalOptions;
use thalweg_log::{GroupId, LogConfig};
use thalweg_model::batch::{BatchBuilder, BatchOptions, CheckedBatch, NewRecord, StoredBatch};
use thalweg_model::{BrokerId, Now, Offset, PartitionIndex, ReplicaId, Tick, Timestamp, Uuid};
use thalweg_replica::{
    Acks, AppendError, Appended, Effect, Isolation, Origin, PartitionSpec, Piece, ReadRequest,
    Shard, ShardConfig, Ticket,
};

use super::{Target, no_checksum};
use crate::{Rng, with_memory_limit};

pub(super) const DIRECTORY: Target = Target {
    name: "directory",
    make: generate_corruptions,
    repair: no_checksum,
    take: check,
};

pub(super) const NOW: Now = Now {
    tick: Tick(1_000),
    wall: Timestamp(1_000_000),
};

/// Memory for opening a shard: the journal's buffers, and the files that recovery writes to the
/// simulated disk.
const OPEN_BYTES: usize = 24 << 20;

/// The position of a batch's checksum, which covers all the bytes after it.
const CHECKED_FROM: usize = 17;

/// The input bytes of one corruption: the file, the position in 65,536ths of its length, and an XOR
/// mask, where 0 truncates.
const CORRUPTION_BYTES: usize = 4;

/// A valid directory, its files, and the batches of each partition.
struct Fixture {
    disk: SimDisk,
    files: Vec<PathBuf>,
    appended: BTreeMap<(GroupId, i64), Bytes>,
}

fn generate_corruptions(rng: &mut Rng) -> Vec<u8> {
    let count = CORRUPTION_BYTES * (1 + rng.below(4));
    rng.bytes(count)
}

pub(super) fn config() -> ShardConfig {
    ShardConfig {
        dir: "/data".into(),
        directory: Uuid::from_bytes([9; 16]),
        seed: 7,
        journal: JournalOptions {
            chunk_bytes: 1280 << 10,
            ..JournalOptions::default()
        },
        manifest_bytes_min: 60_000, // Small, so that it is sometimes rewritten.
    }
}

/// Performs effects until none remain. Returns false if the storage failed.
fn run_effects(shard: &mut Shard<SimDisk>) -> bool {
    run_effects_with(shard, |_, _| {})
}

/// Performs effects until none remain, and passes each append's result to `on_complete`. Returns
/// false if the storage failed.
pub(super) fn run_effects_with(
    shard: &mut Shard<SimDisk>,
    mut on_complete: impl FnMut(Ticket, Result<Appended, AppendError>),
) -> bool {
    loop {
        shard.flush(NOW);
        let effects = shard.take_effects(Vec::new());
        if effects.is_empty() {
            return true;
        }
        for effect in effects {
            match effect {
                Effect::WriteBlock(write) => shard.block_written(write.perform()),
                Effect::Checkpoint(job) => shard.checkpointed(job.perform()),
                Effect::Grow(job) => shard.journal_grown(job.perform()),
                Effect::Copy(job) => shard.copied(job.perform()),
                Effect::Compact(job) => shard.compacted(job.perform(&mut |_| ()), NOW),
                Effect::WriteBulk(job) => shard.bulk_written(job.perform()),
                Effect::WriteStretches(job) => shard.ranges_written(job.perform(), NOW),
                Effect::RemoveLog(removal) => shard.log_removed(removal.perform()),
                Effect::Failed(_) => return false,
                Effect::Complete { ticket, result } => on_complete(ticket, result),
                Effect::Wake(_)
                | Effect::LeaderChanged(_)
                | Effect::Notice(_)
                | Effect::Warning(_)
                | Effect::Remove(_)
                | Effect::InSyncChanged(_)
                | Effect::Beat { .. }
                | Effect::Send { .. } => {}
            }
        }
    }
}

pub(super) fn batch(number: u8) -> CheckedBatch {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let value = vec![number; 200];
    for _ in 0..3 {
        builder.push(&NewRecord {
            timestamp: Timestamp(i64::from(number)),
            key: None,
            value: Some(&value),
            headers: &[],
        });
    }
    builder.finish().expect("the batch is small")
}

fn fixture() -> &'static Fixture {
    static FIXTURE: OnceLock<Fixture> = OnceLock::new();
    FIXTURE.get_or_init(|| {
        let disk = SimDisk::new(3);
        let opened = Shard::open(disk.clone(), config(), NOW);
        let mut shard = opened.expect("an empty directory opens");
        let groups: Vec<GroupId> = ["a", "b"].map(|name| shard.add(spec(name), NOW)).into();
        run_effects(&mut shard);
        let mut appended = BTreeMap::new();
        for number in 0..24 {
            let group = groups[usize::from(number % 2)];
            let batch = batch(number);
            let ticket = Ticket {
                request: u64::from(number),
                part: 0,
            };
            let accepted = shard.append(group, batch, Origin::CLIENT, Acks::All, ticket);
            accepted.expect("the shard leads");
            run_effects(&mut shard);
            if number == 12 {
                shard.start_checkpoint();
                run_effects(&mut shard);
            }
        }
        for &group in &groups {
            for batch in read_all(&mut shard, group, Offset::ZERO).expect("nothing is damaged yet")
            {
                let base = batch.header().base_offset;
                appended.insert((group, base), batch.bytes().clone());
            }
        }
        drop(shard);
        let files = files(&disk, Path::new("/data"));
        Fixture {
            disk,
            files,
            appended,
        }
    })
}

pub(super) fn spec(name: &str) -> PartitionSpec {
    PartitionSpec {
        topic: Uuid::from_bytes([name.as_bytes()[0]; 16]),
        topic_name: name.to_owned(),
        partition: PartitionIndex(0),
        replica: ReplicaId(1),
        voters: vec![(ReplicaId(1), BrokerId(1))],
        config: LogConfig::default(),
        min_insync_replicas: 1,
    }
}

fn files(disk: &SimDisk, dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for name in disk.list(dir).unwrap_or_default() {
        let path = dir.join(name);
        if disk.open(&path, OpenMode::Read).is_ok() {
            found.push(path);
        } else {
            found.extend(files(disk, &path));
        }
    }
    found
}

/// Reads a partition's batches from `start`. Returns `None` if one is unreadable or corrupt.
pub(super) fn read_all(
    shard: &mut Shard<SimDisk>,
    group: GroupId,
    start: Offset,
) -> Option<Vec<StoredBatch>> {
    let mut batches: Vec<StoredBatch> = Vec::new();
    let mut from = start;

    loop {
        let request = ReadRequest {
            group,
            from,
            bytes_max: 4_000,
            at_least_one: true,
            isolation: Isolation::Uncommitted,
            epoch: None,
            from_files: true,
        };
        let read = shard.read(&request).ok()?;
        if read.pieces.is_empty() {
            return Some(batches);
        }
        for piece in read.pieces {
            let mut bytes = match piece {
                Piece::Bytes(bytes) => bytes,
                Piece::Extent(extent) => {
                    let mut buffer = vec![0; usize::try_from(extent.length).ok()?];
                    extent
                        .file
                        .read_exact_at(&mut buffer, extent.position)
                        .ok()?;
                    buffer.into()
                }
            };
            while !bytes.is_empty() {
                // A client would detect this corruption by the checksum.
                let batch = StoredBatch::split_first(&mut bytes).ok()?;
                if batch.header().next_offset() <= from {
                    return None;
                }
                from = batch.header().next_offset();
                batches.push(batch);
            }
        }
    }
}

fn check(input: &[u8]) {
    let base = fixture();
    let disk = base.disk.fork();

    for corruption in input.chunks_exact(CORRUPTION_BYTES) {
        let path = &base.files[usize::from(corruption[0]) % base.files.len()];
        let file = disk.open(path, OpenMode::Write).expect("the file exists");
        let length = file.len().expect("the file exists");
        // Most of a journal file is unwritten, so only the start of a file is corrupted.
        let length = length.min(32 << 10);
        if length == 0 {
            continue;
        }

        let position =
            u64::from(u16::from_be_bytes([corruption[1], corruption[2]])) * length / 65_536;
        if corruption[3] == 0 {
            file.set_len(position).expect("the disk has space");
        } else {
            let mut byte = [0];
            file.read_exact_at(&mut byte, position)
                .expect("the position is within the file");
            byte[0] ^= corruption[3];
            file.write_all_at(&byte, position)
                .expect("the disk has space");
        }
    }

    let opened = with_memory_limit(OPEN_BYTES, || Shard::open(disk, config(), NOW));
    let Ok(mut shard) = opened else {
        return;
    };
    for name in ["a", "b"] {
        shard.add(spec(name), NOW);
    }
    if !run_effects(&mut shard) {
        return;
    }

    let groups: Vec<GroupId> = shard.partitions().map(|(group, _)| group).collect();
    for group in groups {
        for batch in read_all(&mut shard, group, Offset::ZERO).unwrap_or_default() {
            // Kafka's checksum excludes the base offset and leader epoch, so only corruption of the
            // other bytes is sure to be detected.
            let appended = base
                .appended
                .iter()
                .filter(|((owner, _), _)| *owner == group);
            let covered = &batch.bytes()[CHECKED_FROM..];
            let mut sent = appended.map(|(_, bytes)| &bytes[CHECKED_FROM..]);
            assert!(
                sent.any(|sent| sent == covered),
                "every served batch was appended"
            );
        }
    }
}
