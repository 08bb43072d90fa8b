//! Tests that a damaged derived file never changes a result, and is rebuilt.

use std::fmt::Write;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use thalweg_log::disk::{Disk, DiskFile, OpenMode, SimDisk};
use thalweg_log::partition::{CompactionBounds, LogState};
use thalweg_log::producers::Outcome;
use thalweg_log::{CompactionConfig, LogConfig};
use thalweg_model::batch::BatchOptions;
use thalweg_model::{Offset, Term, Timestamp};

use super::fixture::{
    EVERY_ENTRY, Fixture, at, batch, index, keyed, offset, small_segments, stamp,
};
use super::recovery::producers;
use super::transactions::marker;

type Log = Fixture<SimDisk>;

fn config() -> LogConfig {
    LogConfig {
        index_interval_bytes: 200,
        compaction: Some(CompactionConfig::default()),
        ..small_segments()
    }
}

/// A log with compacted and other segments, several terms, and overlapping transactions of ten
/// producers.
fn written() -> (SimDisk, LogState) {
    let disk = SimDisk::new(1);
    let mut log = Fixture::new(&disk, Path::new("/"), config());
    for round in 0..40_u8 {
        let (term, producer) = (u64::from(round / 7) + 1, i64::from(round % 10));
        if round % 7 == 0 {
            log.log
                .append_internal(log.log.last_entry().index.next(), Term(term), Bytes::new());
        }
        for part in 0..2 {
            let options = BatchOptions {
                producer: Some(stamp(producer, 0, i32::from(round / 10 * 2 + part))),
                transactional: true,
                ..BatchOptions::default()
            };
            log.append_in(term, vec![keyed(&[(round, Some(b"value"))], options)]);
        }
        let outcome = if round % 3 == 0 {
            Outcome::Committed
        } else {
            Outcome::Aborted
        };
        let time = 2_000 + i64::from(round) * 10;
        log.append_in(
            term,
            vec![batch(&[time], 50), marker((producer + 9) % 10, 0, outcome)],
        );
        if round == 15 {
            let end = log.log.log_end();
            log.log.producers_mut().on_high_watermark(end);
            log.compact(0);
        }
    }
    log.restart();
    let state = log.checkpoint();
    assert!(state.segments[0].compacted.is_some());
    (disk, state)
}

fn files_with(disk: &SimDisk, extension: &str) -> Vec<PathBuf> {
    let dirs = ["/topic-0", "/topic-0/compacted.1"]
        .map(Path::new)
        .into_iter();
    let paths = dirs.flat_map(|dir| {
        disk.list(dir)
            .unwrap()
            .into_iter()
            .map(|name| dir.join(name))
    });
    let paths: Vec<_> = paths
        .filter(|path| path.extension() == Some(extension.as_ref()))
        .collect();
    assert!(paths.len() > 2, "{extension}: {paths:?}");
    paths
}

fn open(disk: &SimDisk, state: &LogState) -> Log {
    let mut log = Fixture::new(disk, Path::new("/"), config());
    log.reopen(state);
    log
}

/// Rebuilds the reported files as an only replica does, and returns whether there were any.
fn rebuild(log: &mut Log) -> bool {
    let damaged = log.cache.damage().take_pending();
    let last = log.log.last_entry().term;
    damaged.is_some_and(|damaged| log.log.rebuild(&damaged, Some(&|_| Term(0)..=last)))
}

fn scrub(log: &Log) {
    let mut from = Offset::ZERO;
    while let Some(check) = log.log.check_derived_files(from) {
        let _bytes = check.perform();
        from = check.next();
    }
}

/// Everything that clients and followers can see of a log.
fn try_observe(log: &mut Log) -> Result<String, Box<dyn std::error::Error>> {
    let end = log.log.log_end();
    let mut seen = format!("{:?}", producers(log));
    for from in (0..end.value()).step_by(5).map(offset) {
        let read = log.log.read(from, 300, end, true)?;
        read.extents.iter().try_for_each(|extent| extent.verify())?;
        let aborted = log.log.aborted_transactions(from, read.next)?;
        let by_time = log
            .log
            .offset_for_timestamp(Timestamp(2_000 + from.value() * 3), end)?;
        let latest = log.log.max_timestamp(from)?;
        let aborted = Vec::from_iter(
            aborted
                .iter()
                .map(|txn| (txn.producer, txn.first, txn.last)),
        );
        writeln!(
            seen,
            "{} {} {aborted:?} {by_time:?} {latest:?}",
            read.first, read.next
        )?;
    }

    let (first, last) = (log.log.first_index(), log.log.last_entry());
    let entries = log
        .log
        .entries(first, last.index.next(), u64::MAX)?
        .perform()?;
    assert!(entries.is_sorted_by_key(|entry| entry.term));
    let payloads = Vec::from_iter(entries.iter().map(|entry| &entry.payload[..])).concat();
    writeln!(seen, "{} {}", entries.len(), thalweg_log::crc32c(&payloads))?;
    Ok(seen)
}

fn observe(log: &mut Log) -> String {
    loop {
        match try_observe(log) {
            Ok(seen) => return seen,
            Err(error) => assert!(rebuild(log), "{error}: {:?}", log.cache.damage()),
        }
    }
}

/// Damages a file in one of [`DAMAGES`] ways.
fn damage(disk: &SimDisk, path: &Path, way: usize) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Write)?;
    let length = usize::try_from(file.len()?).unwrap();
    match way {
        0 => disk.remove_file(path),
        1 => file.set_len(length as u64 / 2),
        2 => file.write_all_at(&vec![0; length], 0),
        3 => disk.corrupt_sector(path, 0),
        // The lowest bits of numbers, which stay plausible.
        _ => disk.flip_bit(path, [7, 11, 17, 33][way - 4] % length, 0),
    }
}

const DAMAGES: usize = 8;

/// The indexes were cut by a truncation and had grown again when the power failed.
#[test]
fn a_replayed_truncation_drops_the_zeros_behind_its_point() {
    for extension in ["index", "timeindex"] {
        let path = format!("/topic-0/{:020}.{extension}", 0);
        // Returns the length of the file after the replay.
        let replay = |zeros_from: Option<u64>| {
            let disk = SimDisk::new(1);
            let config = LogConfig {
                segment_bytes: 1 << 20,
                ..config()
            };
            let mut log = Fixture::new(&disk, Path::new("/"), config);
            for time in 1_000..1_060 {
                log.append(vec![batch(&[time], 50)]);
            }
            // Only a clean shutdown saves so few index entries.
            log.restart();
            let state = log.checkpoint();
            let file = disk.open(Path::new(&path), OpenMode::Write).unwrap();
            if let Some(from) = zeros_from {
                let zeros = vec![0; usize::try_from(file.len().unwrap() - from).unwrap()];
                assert!(from > 0 && !zeros.is_empty(), "{extension}");
                file.write_all_at(&zeros, from).unwrap();
            }

            log.open(&state);
            log.log.recover_truncate(index(4)).unwrap();
            log.log.finish_recovery().unwrap();
            log.restart();
            scrub(&log);
            assert!(log.cache.damage().is_empty(), "{extension}");
            file.len().unwrap()
        };
        let kept = replay(None);
        assert_eq!(replay(Some(kept)), kept, "{extension}");
    }
}

#[test]
fn damage_to_any_derived_file_changes_no_result_and_is_repaired_for_good() {
    let (intact, state) = written();
    let expected = observe(&mut open(&intact, &state));
    for extension in [
        "index",
        "timeindex",
        "txnindex",
        "txnsums",
        "raft",
        "snapshot",
    ] {
        for way in 0..DAMAGES {
            let disk = intact.fork();
            let mut paths = files_with(&disk, extension);
            if extension == "snapshot" {
                paths.remove(0); // Only the first has the batches that compaction removed.
            }
            paths
                .iter()
                .for_each(|path| damage(&disk, path, way).unwrap());

            let mut log = open(&disk, &state);
            assert_eq!(observe(&mut log), expected, "{extension} {way}");
            scrub(&log);
            rebuild(&mut log);
            assert_eq!(observe(&mut log), expected, "{extension} {way}");

            let before_checkpoint = disk.fork();
            before_checkpoint.crash(1);
            assert_eq!(
                observe(&mut open(&before_checkpoint, &state)),
                expected,
                "{extension} {way}"
            );
            let repaired = log.checkpoint();
            let mut log = open(&disk, &repaired);
            assert_eq!(
                try_observe(&mut log).unwrap(),
                expected,
                "{extension} {way}"
            );
            scrub(&log);
            assert!(
                log.cache.damage().is_empty(),
                "{extension} {way}: {:?}",
                log.cache.damage()
            );
        }
    }
}

#[test]
fn a_truncation_drops_no_aborted_transaction_of_a_damaged_index() {
    let (intact, state) = written();
    let truncated = |disk: &SimDisk| {
        let mut log = open(disk, &state);
        log.log.truncate_to(index(state.last.index.0 - 8)).unwrap();
        log.restart();
        observe(&mut log)
    };
    let expected = truncated(&intact.fork());
    for way in 0..DAMAGES {
        let disk = intact.fork();
        for path in [
            files_with(&disk, "txnindex"),
            files_with(&disk, "timeindex"),
        ]
        .concat()
        {
            damage(&disk, &path, way).unwrap();
        }
        assert_eq!(truncated(&disk), expected, "{way}");
    }
}

#[test]
fn compaction_waits_for_the_rebuild_of_a_damaged_index() {
    let (intact, state) = written();
    let compacted = |mut log: Log| {
        log.compact(0);
        log.bases(0)
    };
    let expected = compacted(open(&intact.fork(), &state));
    for way in 0..DAMAGES {
        let disk = intact.fork();
        files_with(&disk, "txnindex")
            .iter()
            .for_each(|path| damage(&disk, path, way).unwrap());
        let mut log = open(&disk, &state);
        let bounds = CompactionBounds {
            last: EVERY_ENTRY,
            stable: log.log.log_end(),
        };
        let mut pass = log
            .log
            .begin_compaction(bounds, at(0), 1 << 20)
            .unwrap()
            .unwrap();
        assert!(
            pass.step(&mut |_| {}).is_err() && rebuild(&mut log),
            "{way}"
        );
        assert_eq!(compacted(log), expected, "{way}");
    }
}

#[test]
fn without_any_snapshot_a_compacted_log_keeps_sequences_and_open_transactions() {
    let (disk, state) = written();
    let summary = |log: &Log| {
        let states = producers(log).into_iter();
        Vec::from_iter(states.map(|(id, state)| (id, state.last_sequence(), state.txn_first)))
    };
    let expected = summary(&open(&disk, &state));
    files_with(&disk, "snapshot")
        .iter()
        .for_each(|path| disk.remove_file(path).unwrap());
    assert_eq!(summary(&open(&disk, &state)), expected);
}
