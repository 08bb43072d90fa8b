//! Objects are deleted only when committed state says so: through crashes, time, repairs and
//! restores.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use super::{
    EARLIEST, EARLIEST_LOCAL, SMALL, TOPIC, assert_records, create, eventually, fill, offset_at,
    settings, start, value,
};
use crate::bucket::{Behavior, Bucket};
use crate::commands::run_ok;
use crate::harness::{Broker, Client, batch, next_port};
use crate::moving_clock::moving_clock;
use crate::old_data::{stored, tar, unpack};

/// Appends records and waits until all but the active segment's are only in the bucket.
fn upload(client: &mut Client, from: i64, to: i64) {
    fill(client, from, to);
    assert!(eventually(|| offset_at(client, EARLIEST_LOCAL) >= to - 16));
}

/// Turns tiering off and has the topic's objects deleted.
fn end_tiering(client: &mut Client) {
    for (name, value) in [
        ("remote.log.delete.on.disable", "true"),
        ("remote.storage.enable", "false"),
    ] {
        assert_eq!(client.set_config(2, TOPIC, name, value), 0);
    }
    assert!(eventually(|| offset_at(client, EARLIEST) > 0));
}

/// Extracts a stored data directory, and moves its folder `objects/` into the bucket.
fn unpack_with_objects(name: &str, dir: &TempDir, bucket: &Bucket) {
    unpack(name, dir.path());
    let objects = dir.path().join("objects");
    for file in fs::read_dir(&objects).unwrap().map(Result::unwrap) {
        let name = file.file_name().to_string_lossy().replace('+', "/");
        bucket.edit(|all| all.extend([(name, fs::read(file.path()).unwrap())]));
    }
    fs::remove_dir_all(objects).unwrap();
}

fn assert_kept(bucket: &Bucket, objects: &[String]) {
    let all = bucket.all();
    assert!(!objects.is_empty());
    assert!(objects.iter().all(|name| all.contains(name)), "{all:?}");
}

#[test]
fn a_removal_note_whose_proposal_was_lost_deletes_no_live_object() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    assert_eq!(create(&mut broker.connect(), SMALL), 0);
    upload(&mut broker.connect(), 0, 80);
    assert!(eventually(|| bucket.matches_manifest()));
    broker.kill();

    // Release 0.6.0 has crashed between writing the removal note and committing the removal.
    let list = bucket.all().pop().unwrap();
    let (folder, id) = list["kafka/".len()..].split_once("list.").unwrap();
    let notes = dir.path().join("tiered-removals");
    fs::create_dir(&notes).unwrap();
    fs::write(
        notes.join("note"),
        format!("{folder} {}\n", id.replace('-', " ")),
    )
    .unwrap();

    let segments = bucket.names(".segment");
    let broker = start(&dir, &bucket);
    upload(&mut broker.connect(), 80, 160);
    assert!(eventually(|| !notes.exists() && bucket.matches_manifest()));
    assert_kept(&bucket, &segments);
    assert_records(&mut broker.connect(), 0, 160);
}

/// Leaves the objects of a deleted topic, and of its successor whose tiering was turned off.
fn record_pending_removals(release: &str) {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    bucket.set_behavior(Behavior::DeniesDelete);
    let broker = start(&dir, &bucket);
    let (mut client, configs) = (
        broker.connect(),
        [SMALL, &[("retention.ms", "-1")]].concat(),
    );
    assert_eq!(create(&mut client, &configs), 0);
    upload(&mut client, 0, 48);
    run_ok(&broker, &["topic", "delete", TOPIC, "--yes"], b"");
    assert_eq!(create(&mut client, &configs), 0);
    upload(&mut client, 0, 48);
    end_tiering(&mut client);
    broker.kill();

    let objects = dir.path().join("objects");
    fs::create_dir(&objects).unwrap();
    bucket.edit(|all| {
        for (name, bytes) in all {
            fs::write(objects.join(name.replace('/', "+")), bytes).unwrap();
        }
    });
    let archive = stored(&format!("{release}-tiered-removals"), "tar.gz");
    tar(&["--sparse", "-czf"], &archive, dir.path());
}

/// To record the directory again, set `THALWEG_KEEP_DATA=0.6.0` and `THALWEG_BIN` to that release.
#[test]
fn removals_that_a_single_node_has_noted_in_files_are_completed() {
    if let Ok(release) = std::env::var("THALWEG_KEEP_DATA") {
        return record_pending_removals(&release);
    }
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    unpack_with_objects("0.6.0-tiered-removals", &dir, &bucket);
    make_owner(&dir);
    let notes = dir.path().join("tiered-removals");
    assert_eq!(fs::read_dir(&notes).unwrap().count(), 2);

    // The metadata log alone has the removals when the bucket allows them.
    bucket.set_behavior(Behavior::DeniesDelete);
    let (objects, broker) = (bucket.all(), start(&dir, &bucket));
    assert!(eventually(|| !notes.exists()));
    broker.kill();
    assert_kept(&bucket, &objects);
    bucket.set_behavior(Behavior::Healthy);
    let broker = start(&dir, &bucket);
    assert!(eventually(|| bucket.all().is_empty()), "{:?}", bucket.all());

    let mut client = broker.connect();
    let first = offset_at(&mut client, EARLIEST);
    fill(&mut client, 48, 52);
    assert_records(&mut client, first, 52);
}

#[test]
fn pending_deletes_of_a_topic_spare_its_successor() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    assert_eq!(create(&mut client, SMALL), 0);
    upload(&mut client, 0, 80);

    bucket.set_behavior(Behavior::DeniesDelete);
    end_tiering(&mut client);
    run_ok(&broker, &["topic", "delete", TOPIC, "--yes"], b"");
    assert_eq!(create(&mut client, SMALL), 0);
    upload(&mut client, 0, 48);
    broker.kill();

    bucket.set_behavior(Behavior::Healthy);
    let broker = start(&dir, &bucket);
    assert!(eventually(|| bucket.matches_manifest()));
    assert_records(&mut broker.connect(), 0, 48);
}

fn start_on_day(dir: &TempDir, bucket: &Bucket, scratch: &TempDir, day: u64) -> Broker {
    let offset_file = scratch.path().join("moved");
    fs::write(&offset_file, (day * 86_400).to_string()).unwrap();
    let (settings, port) = (settings(bucket), next_port());
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let mut command = Broker::command(dir.path(), port, &settings);
    command.env("LD_PRELOAD", moving_clock(scratch.path()));
    command.env("MOVED_SECONDS_FILE", offset_file);
    Broker::await_ready(command, dir.path(), port).unwrap()
}

#[test]
fn over_400_days_exactly_the_records_beyond_retention_expire() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let scratch = TempDir::new().unwrap();
    let retention = (380 * 86_400_000_u64).to_string();
    let configs = [
        ("remote.storage.enable", "true"),
        ("message.timestamp.type", "LogAppendTime"),
        ("local.retention.ms", "3600000"),
        ("retention.ms", &retention),
    ];

    for (day, first, end) in [
        (0, 0, 0),
        (8, 0, 20),
        (32, 0, 40),
        (400, 40, 60),
        (800, 80, 80),
        (808, 80, 100),
    ] {
        let broker = start_on_day(&dir, &bucket, &scratch, day);
        let mut client = broker.connect();
        if day == 0 {
            assert_eq!(create(&mut client, &configs), 0);
        } else {
            let segments = usize::try_from((end - first) / 20).unwrap();
            let is_settled = eventually(|| {
                offset_at(&mut client, EARLIEST_LOCAL) == end
                    && offset_at(&mut client, EARLIEST) == first
                    && bucket.names(".segment").len() == segments
                    && bucket.matches_manifest()
            });
            assert!(
                is_settled,
                "day {day}: {:?}\n{}",
                bucket.all(),
                broker.log()
            );
        }
        fill(&mut client, end, end + 20);
        assert_records(&mut client, first, end + 20);
        broker.kill();
    }
}

#[test]
fn a_start_without_the_bucket_settings_deletes_nothing() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    assert_eq!(create(&mut broker.connect(), SMALL), 0);
    upload(&mut broker.connect(), 0, 80);
    broker.kill();
    let broker = Broker::start_with(dir.path(), &["remote.log.manager.task.interval.ms=50"]);
    assert!(eventually(|| broker
        .log()
        .contains("tiered storage has no bucket")));
    broker.kill();
    let broker = start(&dir, &bucket);
    upload(&mut broker.connect(), 80, 112);
    assert_records(&mut broker.connect(), 0, 112);
}

fn copy_of(broker: &Broker, dir: &TempDir) -> TempDir {
    let copy = TempDir::new().unwrap();
    broker.signal("STOP");
    assert!(eventually(|| broker.is_stopped()));
    let mut cp = Command::new("cp");
    cp.arg("-a").arg(dir.path().join(".")).arg(copy.path());
    assert!(cp.status().unwrap().success());
    broker.signal("CONT");
    copy
}

fn make_owner(dir: &TempDir) {
    fs::remove_file(dir.path().join("tiered-owner")).unwrap();
}

#[test]
fn copied_directory_only_reads_the_bucket_until_made_owner() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    assert_eq!(create(&mut broker.connect(), SMALL), 0);
    upload(&mut broker.connect(), 0, 80);
    assert!(eventually(|| bucket.matches_manifest()));
    let (copy, backup) = (copy_of(&broker, &dir), copy_of(&broker, &dir));
    let objects = bucket.all();
    let assert_refuses = |node: &Broker, context: &str| {
        let warning = format!("{context}: this data directory is a copy");
        assert!(eventually(
            || node.log().contains(&warning) || bucket.all() != objects
        ));
        assert_eq!(bucket.all(), objects);
    };

    start(&copy, &bucket).kill();
    let drill = start(&copy, &bucket);
    fill(&mut drill.connect(), 80, 160);
    assert_records(&mut drill.connect(), 0, 160);
    assert_refuses(&drill, "pending for all topics)");
    run_ok(&drill, &["topic", "delete", TOPIC, "--yes"], b"");
    assert_refuses(&drill, "from tiered storage; retrying");
    assert_records(&mut broker.connect(), 0, 80);
    broker.kill();

    let restored = start(&backup, &bucket);
    assert!(eventually(|| restored
        .log()
        .contains("tiered-owner to make")));
    make_owner(&backup);
    upload(&mut restored.connect(), 80, 120);
    restored.kill();
    let restored = start(&backup, &bucket);
    upload(&mut restored.connect(), 120, 160);
    assert_records(&mut restored.connect(), 0, 160);
}

/// In a snapshot, the marker still has the inode that it names.
fn snapshot_of(broker: &Broker, dir: &TempDir) -> TempDir {
    let copy = copy_of(broker, dir);
    let marker = copy.path().join("tiered-owner");
    let inode = std::os::unix::fs::MetadataExt::ino(&fs::metadata(&marker).unwrap());
    fs::write(&marker, format!("{inode}\n")).unwrap();
    copy
}

#[test]
fn a_volume_snapshot_of_a_stopped_original_only_reads_the_bucket_until_made_owner() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    assert_eq!(create(&mut broker.connect(), SMALL), 0);
    upload(&mut broker.connect(), 0, 80);
    assert!(eventually(
        || bucket.matches_manifest() && bucket.claim().is_some()
    ));
    let (objects, copy) = (bucket.all(), snapshot_of(&broker, &dir));
    let count = fs::read(copy.path().join("tiered-claim")).ok();
    assert!(eventually(|| bucket.claim() > count));
    broker.kill();

    let snapshot = start(&copy, &bucket);
    run_ok(&snapshot, &["topic", "delete", TOPIC, "--yes"], b"");
    let refusal = "from tiered storage; retrying: this data directory is a copy";
    assert!(eventually(|| snapshot.log().contains(refusal)));
    assert_eq!(bucket.all(), objects);

    let broker = start(&dir, &bucket);
    upload(&mut broker.connect(), 80, 120);
    assert_records(&mut broker.connect(), 0, 120);
    broker.kill();
    make_owner(&copy);
    assert!(eventually(|| bucket.all().is_empty()));
}

#[test]
fn a_new_owner_gets_ahead_of_a_former_one_that_still_counts() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    assert_eq!(create(&mut broker.connect(), SMALL), 0);
    upload(&mut broker.connect(), 0, 48);
    assert!(eventually(|| bucket.claim().is_some()));
    broker.kill();
    make_owner(&dir);
    let count = || u64::from_be_bytes(bucket.claim().unwrap().try_into().unwrap());
    let far_ahead = count() + (1 << 32);

    bucket.set_behavior(Behavior::CountsAfterRead);
    let owner = start(&dir, &bucket);
    let is_copy = || owner.log().contains("this data directory is a copy");
    assert!(eventually(|| count() > far_ahead || is_copy()));
    assert!(!is_copy());
    upload(&mut owner.connect(), 48, 80);
}

#[test]
fn of_two_identical_directories_that_start_together_one_becomes_the_copy() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    assert_eq!(create(&mut broker.connect(), SMALL), 0);
    upload(&mut broker.connect(), 0, 80);
    assert!(eventually(|| bucket.claim().is_some()));
    let copy = snapshot_of(&broker, &dir);
    broker.kill();
    fs::copy(
        dir.path().join("tiered-claim"),
        copy.path().join("tiered-claim"),
    )
    .unwrap();

    let nodes = [start(&dir, &bucket), start(&copy, &bucket)];
    let is_copy = |node: &&Broker| node.log().contains("this data directory is a copy");
    assert!(eventually(|| nodes.iter().any(|it| is_copy(&it))));
    let owner = nodes.iter().find(|it| !is_copy(it)).unwrap();
    upload(&mut owner.connect(), 80, 120);
}

#[test]
fn a_volume_snapshot_beside_its_original_only_reads_the_bucket() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    assert_eq!(create(&mut broker.connect(), SMALL), 0);
    upload(&mut broker.connect(), 0, 80);
    assert!(eventually(|| bucket.matches_manifest()));
    let objects = bucket.all();

    let copy = snapshot_of(&broker, &dir);
    let assert_only_reads = |node: &Broker| {
        let refusal = "from tiered storage; retrying: this data directory is a copy";
        assert!(eventually(|| node.log().contains(refusal)));
        assert_eq!(bucket.all(), objects);
    };
    let snapshot = start(&copy, &bucket);
    run_ok(&snapshot, &["topic", "delete", TOPIC, "--yes"], b"");
    assert_only_reads(&snapshot);
    assert_records(&mut broker.connect(), 0, 80);

    broker.kill();
    snapshot.kill();
    let snapshot = start(&copy, &bucket);
    assert_only_reads(&snapshot);
    let broker = start(&dir, &bucket);
    upload(&mut broker.connect(), 80, 120);
    assert_records(&mut broker.connect(), 0, 120);
}

#[test]
fn old_directory_copy_reads_its_records_and_spares_newer_objects() {
    let error = "is newer than this data directory";
    // Copied before the first upload, one segment ago, and several ago.
    for end in [0, 80, 48] {
        let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
        let broker = start(&dir, &bucket);
        assert_eq!(create(&mut broker.connect(), SMALL), 0);
        upload(&mut broker.connect(), 0, end);
        let copy = copy_of(&broker, &dir);
        make_owner(&copy);
        upload(&mut broker.connect(), end, 96);
        assert!(eventually(|| bucket.matches_manifest()));
        let objects = bucket.all();
        let restored = start(&copy, &bucket);
        assert!(eventually(
            || restored.log().contains(error) || bucket.all() != objects
        ));
        assert_kept(&bucket, &objects);
        assert_records(&mut broker.connect(), 0, 96);
        assert_records(&mut restored.connect(), 0, end);
    }
}

/// 0.2.0 tiered 80 records, deleted its metadata log, and created the topic again without tiering.
/// `objects/` is its bucket.
#[test]
fn a_topic_that_a_repair_renames_keeps_its_objects() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    unpack_with_objects("0.2.0-expired-tiered", &dir, &bucket);
    let segments = bucket.names(".segment");
    let mut repair = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    repair.args(["repair", "--data"]).arg(dir.path());
    assert!(repair.status().unwrap().success());
    let broker = start(&dir, &bucket);

    let topics = run_ok(&broker, &["topic", "list"], b"");
    let mut topics = topics.split_whitespace();
    let topic = topics.find(|name| name.starts_with("recovered-")).unwrap();
    let mut client = broker.connect();
    assert_eq!(
        client.set_config(2, topic, "internal.segment.bytes", "20000"),
        0
    );
    let values: Vec<_> = (80..96).map(value).collect();
    let produced = client.produce(topic, 0, batch(&values, None));
    assert_eq!(produced.unwrap(), (0, 80));
    assert!(eventually(|| bucket.names(".segment") != segments));
    assert_kept(&bucket, &segments);
    let expected: Vec<_> = (0..96).map(|at| (at, value(at))).collect();
    assert!(client.read_all(topic, 0).unwrap() == expected);
}
