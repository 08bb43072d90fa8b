//! Tests that a start after a crash makes no disk call that blocks until the file system has
//! written back other data.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use thalweg_log::disk::{Disk, DiskFile, OpenMode, SimDisk, SimFile};
use thalweg_log::journal::{GrowJob, JournalOptions};
use thalweg_log::{GroupId, LogConfig};
use thalweg_model::batch::{BatchBuilder, BatchOptions, CheckedBatch, NewRecord};
use thalweg_model::{BrokerId, Now, Offset, PartitionIndex, ReplicaId, Tick, Timestamp, Uuid};
use thalweg_replica::{
    Acks, CheckpointJob, Effect, Origin, PartitionSpec, Shard, ShardConfig, Ticket,
};

const NOW: Now = Now {
    tick: Tick(1_000),
    wall: Timestamp(1_000_000),
};

/// A disk that records all operations except reads.
#[derive(Clone, Debug)]
struct RecordingDisk {
    disk: SimDisk,
    operations: Arc<Mutex<Vec<String>>>,
}

#[derive(Clone, Debug)]
struct RecordingFile {
    file: SimFile,
    name: String,
    operations: Arc<Mutex<Vec<String>>>,
}

impl RecordingDisk {
    fn new(disk: &SimDisk) -> Self {
        Self {
            disk: disk.clone(),
            operations: Arc::default(),
        }
    }

    fn record(&self, operation: &str, path: &Path) {
        let entry = format!("{operation} {}", path.display());
        self.operations.lock().unwrap().push(entry);
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.operations.lock().unwrap())
    }

    /// The operations other than writes, which wait at most for the journal's device.
    fn take_blocking(&self) -> Vec<String> {
        let all = self.take().into_iter();
        all.filter(|entry| !entry.starts_with("write")).collect()
    }
}

impl RecordingFile {
    fn record(&self, operation: &str) {
        let entry = format!("{operation} {}", self.name);
        self.operations.lock().unwrap().push(entry);
    }
}

impl Disk for RecordingDisk {
    type File = RecordingFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<RecordingFile> {
        let may_create = matches!(
            mode,
            OpenMode::Create | OpenMode::Direct | OpenMode::DirectSync
        );
        if may_create && self.disk.open(path, OpenMode::Read).is_err() {
            self.record("create", path);
        }
        Ok(RecordingFile {
            file: self.disk.open(path, mode)?,
            name: path.display().to_string(),
            operations: Arc::clone(&self.operations),
        })
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if self.disk.list(path).is_err() {
            self.record("create", path);
        }
        self.disk.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.record("rename", from);
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.record("remove", path);
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.record("remove", path);
        self.disk.remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        self.disk.list(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.record("sync", path);
        self.disk.sync_dir(path)
    }
}

impl DiskFile for RecordingFile {
    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, position)
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.record("write");
        self.file.write_all_at(bytes, position)
    }

    fn write_vectored_at(&self, pieces: &[io::IoSlice<'_>], position: u64) -> io::Result<()> {
        self.record("write");
        self.file.write_vectored_at(pieces, position)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.record("cut");
        self.file.set_len(bytes)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn sync_data(&self) -> io::Result<()> {
        // A journal chunk bypasses the page cache and keeps its size, so its sync does not wait for
        // the file system.
        if !self.name.ends_with(".journal") {
            self.record("sync");
        }
        self.file.sync_data()
    }
}

/// A shard and its pending background jobs.
struct Node {
    shard: Shard<RecordingDisk>,
    checkpoints: Vec<CheckpointJob<RecordingDisk>>,
    growths: Vec<GrowJob<RecordingDisk>>,
    acked: u64,
}

impl Node {
    fn open(disk: &RecordingDisk) -> Self {
        let config = ShardConfig {
            dir: "/data".into(),
            directory: Uuid::from_bytes([9; 16]),
            seed: 7,
            journal: JournalOptions::default(),
            manifest_bytes_min: 60_000,
        };
        Self {
            shard: Shard::open(disk.clone(), config, NOW).unwrap(),
            checkpoints: Vec::new(),
            growths: Vec::new(),
            acked: 0,
        }
    }

    /// Performs the foreground effects and queues the background jobs.
    fn run(&mut self) {
        loop {
            self.shard.flush(NOW);
            let effects = self.shard.take_effects(Vec::new());
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                match effect {
                    Effect::WriteBlock(write) => self.shard.block_written(write.perform()),
                    Effect::WriteBulk(job) => self.shard.bulk_written(job.perform()),
                    Effect::WriteStretches(job) => {
                        self.shard.ranges_written(job.perform(), NOW);
                    }
                    Effect::Complete { result, .. } => {
                        result.unwrap();
                        self.acked += 1;
                    }
                    Effect::Checkpoint(job) => self.checkpoints.push(job),
                    Effect::Grow(job) => self.growths.push(job),
                    Effect::Failed(reason) => panic!("{reason}"),
                    Effect::Send { message, .. } => panic!("unexpected message {message:?}"),
                    Effect::Copy(job) => panic!("unexpected copy job: {job:?}"),
                    Effect::Compact(job) => panic!("unexpected compaction {job:?}"),
                    Effect::Beat { .. } => panic!("unexpected heartbeat"),
                    Effect::RemoveLog(_)
                    | Effect::InSyncChanged(_)
                    | Effect::Remove(_)
                    | Effect::Wake(_)
                    | Effect::LeaderChanged(_)
                    | Effect::Notice(_)
                    | Effect::Warning(_) => {}
                }
            }
        }
    }

    fn serve(&mut self, name: &str) -> GroupId {
        let group = self.shard.add(spec(name), NOW);
        self.run();
        assert!(self.shard.is_serving(group));
        group
    }

    fn append(&mut self, group: GroupId) {
        let ticket = Ticket {
            request: 1,
            part: 0,
        };
        self.shard
            .append(group, batch(), Origin::CLIENT, Acks::All, ticket)
            .unwrap();
        self.run();
    }

    fn run_background_jobs(&mut self) {
        for job in std::mem::take(&mut self.checkpoints) {
            self.shard.checkpointed(job.perform());
        }
        for job in std::mem::take(&mut self.growths) {
            self.shard.journal_grown(job.perform());
        }
        self.run();
    }
}

fn spec(name: &str) -> PartitionSpec {
    let mut topic = [0; 16];
    topic[..name.len()].copy_from_slice(name.as_bytes());
    PartitionSpec {
        topic: Uuid::from_bytes(topic),
        topic_name: name.into(),
        partition: PartitionIndex(0),
        replica: ReplicaId(1),
        voters: vec![(ReplicaId(1), BrokerId(1))],
        min_insync_replicas: 1,
        config: LogConfig::default(),
    }
}

fn batch() -> CheckedBatch {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(&NewRecord {
        timestamp: Timestamp(1),
        key: None,
        value: Some(&[7; 20_000]),
        headers: &[],
    });
    builder.finish().unwrap()
}

/// The disk of a killed process, with a checkpoint and further appends after it.
fn crashed_disk() -> SimDisk {
    let disk = SimDisk::new(1);
    let mut node = Node::open(&RecordingDisk::new(&disk));
    let groups = ["a", "b"].map(|name| node.serve(name));
    for n in 0..600 {
        node.append(groups[n % 2]);
        if n == 300 {
            node.shard.start_checkpoint();
            node.run();
        }
        node.run_background_jobs();
    }
    disk
}

#[test]
fn start_after_a_crash_does_not_block_on_the_file_system() {
    let disk = RecordingDisk::new(&crashed_disk());
    let mut node = Node::open(&disk);
    let groups = ["a", "b"].map(|name| node.serve(name));
    let end = |node: &Node, group| node.shard.marks(group, None).unwrap().high_watermark;
    assert_eq!(groups.map(|group| end(&node, group)), [Offset::new(300); 2]);
    let nothing: [&str; 0] = [];
    assert_eq!(disk.take_blocking(), nothing);

    // The first acknowledgement does not block either.
    node.append(groups[0]);
    assert_eq!(node.acked, 1);
    assert_eq!(disk.take_blocking(), nothing);

    // The recovered state is synced later.
    node.shard.settle();
    node.run();
    node.run_background_jobs();
    let operations = disk.take_blocking();
    for operation in ["sync /data/manifest", "sync /data", "sync /data/journal"] {
        assert!(
            operations.iter().any(|entry| entry == operation),
            "{operation}: {operations:?}"
        );
    }
}

#[test]
fn a_start_that_fails_changes_nothing() {
    let disk = crashed_disk();
    // The manifest stores every commit twice.
    let manifest = Path::new("/data/manifest");
    let length = disk.open(manifest, OpenMode::Read).unwrap().len().unwrap();
    for position in (10..usize::try_from(length).unwrap()).step_by(50) {
        disk.flip_bit(manifest, position, 3).unwrap();
    }

    let recording = RecordingDisk::new(&disk);
    let config = ShardConfig {
        dir: "/data".into(),
        directory: Uuid::from_bytes([9; 16]),
        seed: 7,
        journal: JournalOptions::default(),
        manifest_bytes_min: 60_000,
    };
    let rejected = Shard::open(recording.clone(), config, NOW);
    assert!(rejected.is_err());
    let nothing: [&str; 0] = [];
    assert_eq!(recording.take(), nothing);
}
