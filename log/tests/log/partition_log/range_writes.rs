//! Tests of the write-behind buffer: range writes and their revocation.

use thalweg_log::LogConfig;
use thalweg_log::disk::{DiskFile, OpenMode};
use thalweg_log::partition::{AppendError, LogEntry};
use thalweg_model::Term;

use super::fixture::{Fixture, assign, at, batch, index, small_segments};
use super::full_disk::FullDisk;

const LOG: &str = "topic-0/00000000000000000000.log";

fn config() -> LogConfig {
    LogConfig {
        write_behind_bytes: 12_288,
        ..LogConfig::default()
    }
}

on_both_disks! {
    fn appends_are_buffered_into_large_aligned_writes(disk, home) {
        let mut log = Fixture::new(disk, home, config());
        let path = home.join(LOG);
        let written = || disk.open(&path, OpenMode::Read).unwrap().len().unwrap();
        let mut lengths = Vec::new();
        for _ in 0..150 {
            log.append(vec![batch(&[1], 900)]);
            log.write_ranges();
            lengths.push(written());
            let unwritten = log.log.size_bytes() - written();
            assert!(unwritten < 12_288 + 4_096, "{unwritten} bytes are in memory only");
            assert_eq!(unwritten > 0, log.log.unwritten_from().is_some());
        }

        lengths.dedup();
        assert!((8..20).contains(&lengths.len()), "few writes, not {lengths:?}");
        assert!(lengths.iter().all(|length| length % 4_096 == 0), "{lengths:?}");

        let all: Vec<i64> = (0..150).collect();
        assert_eq!(log.bases(0), all, "a read flushes the buffer");
        assert_eq!(written(), log.log.size_bytes());
        log.restart();
        assert_eq!(log.bases(0), all);
    }

    fn range_writes_continue_after_a_partial_block(disk, home) {
        let mut log = Fixture::new(disk, home, config());
        for round in 0..20 {
            for _ in 0..15 {
                log.append(vec![batch(&[1], 900)]);
                log.write_ranges();
            }
            log.log.write_out().unwrap();
            assert_eq!(log.log.unwritten_from(), None, "round {round}");
        }
        let state = log.checkpoint();
        log.reopen(&state);
        assert_eq!(log.bases(0), (0..300).collect::<Vec<_>>());
    }

    fn read_from_the_file_does_not_flush_the_buffer(disk, home) {
        let mut log = Fixture::new(disk, home, config());
        for _ in 0..15 {
            log.append(vec![batch(&[1], 900)]);
            log.write_ranges();
        }
        let unwritten = log.log.unwritten_from().unwrap();
        let end = log.log.log_end();
        let read = log.log.read(log.log.log_start(), u64::MAX, end, true).unwrap();
        assert_eq!((read.next, log.log.unwritten_from()), (unwritten, Some(unwritten)));
        let read = log.log.read(unwritten, u64::MAX, end, true).unwrap();
        assert_eq!((read.next, log.log.unwritten_from()), (end, None));
    }

    fn revoked_range_write_writes_nothing(disk, home) {
        let mut log = Fixture::new(disk, home, config());
        for _ in 0..20 {
            log.append(vec![batch(&[1], 900)]);
        }
        let late = log.log.range_write(0).unwrap().unwrap();
        assert!(log.log.range_write(0).unwrap().is_none(), "one at a time");
        log.log.truncate_to(index(2)).unwrap();
        log.append_in(2, vec![batch(&[7, 8], 500)]);
        log.log.write_out().unwrap();
        let size = log.log.size_bytes();
        late.write_back();
        log.log.collect_writes();
        assert_eq!(disk.open(&home.join(LOG), OpenMode::Read).unwrap().len().unwrap(), size);
        assert_eq!((log.bases(0), log.log.unwritten_from()), (vec![0, 1, 2], None));
        let state = log.checkpoint();
        log.reopen(&state);
        assert_eq!(log.bases(0), [0, 1, 2]);
    }

    fn writes_in_flight_complete_in_order_whichever_runs_first(disk, home) {
        let mut log = Fixture::new(disk, home, config());
        let mut writes = Vec::new();
        for _ in 0..3 {
            for _ in 0..20 {
                log.append(vec![batch(&[1], 900)]);
            }
            writes.push(log.log.write_to_end().unwrap().unwrap());
        }
        let size = || disk.open(&home.join(LOG), OpenMode::Read).unwrap().len().unwrap();
        for (at, thirds) in [(1, 2), (0, 2), (2, 3)] {
            writes[at].complete().unwrap();
            log.log.collect_writes();
            assert_eq!(size(), log.log.size_bytes() / 3 * thirds);
        }
        assert_eq!(log.log.unwritten_from(), None);
        assert_eq!(log.bases(0), (0..60).collect::<Vec<_>>());
    }

    fn failed_range_write_fails_the_next_append(disk, home) {
        let disk = FullDisk::new(disk.clone());
        let mut log = Fixture::new(&disk, home, config());
        for _ in 0..20 {
            log.append(vec![batch(&[1], 900)]);
        }
        disk.full_after(0);
        log.write_ranges();
        let stored = assign(log.log.log_end(), 1, vec![batch(&[1], 900)]);
        let entry = LogEntry { index: index(21), term: Term(1), batches: &stored };
        for _ in 0..3 {
            let result = log.log.append(&entry, at(0));
            assert!(matches!(result, Err(AppendError::StorageFull(_))));
        }
        disk.free_space();
        assert_eq!(log.bases(0), (0..20).collect::<Vec<_>>());
        log.log.append(&entry, at(0)).unwrap();
        log.restart();
        assert_eq!(log.bases(0), (0..21).collect::<Vec<_>>());
    }

    fn buffer_is_bounded_without_an_io_thread(disk, home) {
        let mut log = Fixture::new(disk, home, LogConfig { write_behind_bytes: 64, ..small_segments() });
        let mut max_buffered = 0;
        for _ in 0..100 {
            log.append(vec![batch(&[1], 100)]);
            max_buffered = max_buffered.max(log.log.waiting_bytes());
        }
        assert!((1_000..64 * 64).contains(&max_buffered), "{max_buffered}");
        assert_eq!(log.bases(0), (0..100).collect::<Vec<_>>());
    }
}
