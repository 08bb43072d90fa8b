//! Tests that a power loss never damages a producer snapshot, and that a damaged one is rebuilt.

use std::path::{Path, PathBuf};

use thalweg_log::LogConfig;
use thalweg_log::disk::sim::PowerCut;
use thalweg_log::disk::{Disk, DiskFile, OpenMode, SimDisk};
use thalweg_log::limits::INLINE_PRODUCERS_MAX;
use thalweg_log::partition::LogState;
use thalweg_log::producers::ProducerStates;
use thalweg_model::Tick;

use super::fixture::{Fixture, at, idempotent, small_segments, stamp};
use super::recovery::{all, producers, recover};

/// Appends batches of more producers than the manifest holds, and takes a checkpoint that refers to
/// a snapshot file at the log end. Every other producer has an open transaction.
fn checkpoint_many_producers<D: Disk>(log: &mut Fixture<D>) -> (LogState, PathBuf) {
    for sequence in 0..3 {
        for id in (0..).take(INLINE_PRODUCERS_MAX + 2) {
            log.append(vec![idempotent(1, stamp(id, 0, sequence), id % 2 == 1)]);
        }
    }
    log.restart();
    let state = log.checkpoint();
    assert_eq!(state.producers.inline, None);
    let name = format!("{:020}.snapshot", state.next_offset.value());
    (state, log.files.dir().join(name))
}

fn assert_intact(disk: &impl Disk, snapshot: &Path) {
    let file = disk.open(snapshot, OpenMode::Read).unwrap();
    let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
    file.read_exact_at(&mut bytes, 0).unwrap();
    ProducerStates::from_snapshot(&bytes).unwrap();
}

#[test]
fn power_loss_after_a_roll_keeps_the_snapshot_of_the_checkpoint() {
    for have_expired in [false, true] {
        let disk = SimDisk::new(1);
        let mut log = Fixture::new(&disk, Path::new("/"), LogConfig::default());
        let (state, snapshot) = checkpoint_many_producers(&mut log);
        let bases = log.bases(0);
        if have_expired {
            // The roll now has other content for the same file.
            log.log.producers_mut().expire(Tick(0), 0);
        }

        disk.record_crash_points();
        log.log.force_roll(at(0)).unwrap();
        log.checkpoint();
        for crash_point in disk.take_crash_points() {
            for seed in 0..20 {
                let image = crash_point.cut(PowerCut::Random, seed);
                assert_intact(&image, &snapshot);
                let mut log = Fixture::new(&image, Path::new("/"), LogConfig::default());
                log.reopen(&state);
                assert_eq!(log.bases(0), bases);
            }
        }
    }
}

on_both_disks! {
    fn damaged_snapshots_are_rebuilt_from_earlier_ones_or_from_the_batches(disk, home) {
        let mut log = Fixture::new(disk, home, LogConfig { segment_bytes: 700, ..small_segments() });
        let (state, snapshot) = checkpoint_many_producers(&mut log);
        log.log.force_roll(at(0)).unwrap();
        log.append(vec![idempotent(1, stamp(0, 0, 3), false)]);
        let entries = all(&mut log);
        let expected = (producers(&log), log.log.producers().first_unstable());

        let mut names = log.names();
        names.retain(|name| name.ends_with(".snapshot"));
        assert!(names.len() > 3, "{names:?}");
        // Each round damages one more of the earlier snapshots too.
        for (round, name) in names.iter().rev().enumerate() {
            let earlier = disk.open(&log.files.dir().join(name), OpenMode::Write).unwrap();
            earlier.write_all_at(b"damage", 20).unwrap();
            match round % 3 {
                0 => disk.open(&snapshot, OpenMode::Write).unwrap().set_len(0).unwrap(),
                1 => disk.open(&snapshot, OpenMode::Write).unwrap().set_len(50).unwrap(),
                _ => disk.remove_file(&snapshot).unwrap(),
            }

            log.open(&state);
            recover(&mut log, entries.last().unwrap()).unwrap();
            log.log.finish_recovery().unwrap();
            assert_eq!((producers(&log), log.log.producers().first_unstable()), expected);
            assert_eq!(all(&mut log), entries);
            assert_intact(disk, &snapshot);
        }
    }
}
