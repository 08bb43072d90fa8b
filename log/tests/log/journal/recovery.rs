//! Tests of reopening and replaying a journal.

use std::path::Path;

use bytes::Bytes;
use thalweg_log::GroupId;
use thalweg_log::disk::{Disk, DiskFile, OpenMode};
use thalweg_log::journal::{
    BlockSequence, EntryKind, HardState, Journal, JournalEntry, JournalError, JournalOptions,
    Payload, ShardId,
};
use thalweg_model::{LogIndex, ReplicaId, Term};

use super::fixture::{self, append, block, indexes, payload, shard, small, write};

/// Opens the journal under `home` with everything since its start.
fn open_at<D: Disk>(disk: &D, home: &Path) -> fixture::Opened<D> {
    let dir = home.join("journal");
    Journal::open(disk, &dir, shard(), BlockSequence::START, small())
}

on_both_disks! {
    fn a_new_journal_is_empty_and_takes_blocks(disk, home) {
        let (mut journal, replay) = open_at(disk, home).unwrap();
        assert!(replay.entries.is_empty());
        assert_eq!(journal.durable(), BlockSequence(1), "the opening block");
        assert_eq!(write(&mut journal, 1, 100), BlockSequence(2));
    }

    fn truncated_chunk_is_reported(disk, home) {
        let (mut journal, _) = open_at(disk, home).unwrap();
        write(&mut journal, 1, 100);
        drop(journal);
        // Nothing was written to it yet, and the next lap would go there.
        let path = home.join("journal").join(format!("{:020}.journal", 1));
        for length in [1276 << 10, (1 << 20) + 5, 4096, 0] {
            disk.open(&path, OpenMode::Write).unwrap().set_len(length).unwrap();
            let error = open_at(disk, home).unwrap_err();
            let is_reported = matches!(&error, JournalError::CutOff { file, bytes } if *file == path && *bytes == length);
            assert!(is_reported, "{error}");
        }
    }

    fn missing_chunk_is_reported(disk, home) {
        let (mut journal, _) = open_at(disk, home).unwrap();
        for index in 0..5 {
            write(&mut journal, index, 500_000);
            if let Some(job) = journal.wants_growth() {
                journal.grown(job.perform()).unwrap();
            }
        }
        // Each block records the number of chunks.
        write(&mut journal, 5, 100);
        drop(journal);
        let files = disk.list(&home.join("journal")).unwrap().len();
        assert!(files > 2, "the ring has grown");

        for number in 0..files {
            let path = home.join("journal").join(format!("{number:020}.journal"));
            let aside = home.join("aside");
            disk.rename(&path, &aside).unwrap();
            let error = open_at(disk, home).unwrap_err();
            let is_reported = matches!(&error, JournalError::Missing { file } if *file == path);
            assert!(is_reported, "{error}");
            disk.rename(&aside, &path).unwrap();
        }

        let (_, replay) = open_at(disk, home).unwrap();
        assert_eq!(indexes(&replay), [0, 1, 2, 3, 4, 5]);
    }

    fn every_entry_kind_is_replayed_with_its_payload(disk, home) {
        let (mut journal, _) = open_at(disk, home).unwrap();
        let group = GroupId(9);
        let state = HardState {
            term: Term(4),
            vote: Some(ReplicaId(u64::MAX)),
            commit: LogIndex(17),
        };
        let members = [Bytes::from_static(b"members")];
        let kinds = [EntryKind::Append { base_offset: None }, EntryKind::Membership];
        let mut builder = journal.begin_block().unwrap();
        let pieces = payload(7, 5000);
        let crc = builder.push(&append(7, &pieces));
        for kind in kinds {
            let (index, term) = (LogIndex(18), Term(4));
            let payload = Payload::Inline(&members);
            builder.push(&JournalEntry { group, index, term, kind, payload });
        }
        builder.push(&JournalEntry::hard_state(group, state));
        builder.push(&JournalEntry::truncate(group, LogIndex(12), Term(3)));
        builder.push(&JournalEntry {
            payload: Payload::InSegment { bytes: 1 << 20, crc: 77 },
            ..append(8, &[])
        });
        let (sequence, _, result) = journal.seal(builder).perform();
        result.unwrap();

        let (journal, replay) = open_at(disk, home).unwrap();
        let entries = &replay.entries;
        assert!(entries.iter().all(|entry| entry.sequence == sequence));
        assert_eq!(entries[0].kind, append(7, &[]).kind);
        assert_eq!((entries[0].payload_bytes, entries[0].payload_crc), (5000, crc));
        let read = journal.payloads().read(&entries[0].location.unwrap()).unwrap();
        assert_eq!(read, pieces.concat());
        for (entry, kind) in entries[1..3].iter().zip(kinds) {
            assert_eq!((entry.group, entry.index, entry.kind), (group, LogIndex(18), kind));
            let read = journal.payloads().read(&entry.location.unwrap()).unwrap();
            assert_eq!(read, members[0]);
        }
        let kind = EntryKind::HardState { vote: state.vote };
        assert_eq!((entries[3].kind, entries[3].term, entries[3].index), (kind, state.term, state.commit));
        assert_eq!((entries[4].kind, entries[4].index), (EntryKind::Truncate, LogIndex(12)));
        assert_eq!((entries[5].payload_bytes, entries[5].payload_crc), (1 << 20, 77));
        assert_eq!(entries[5].location, None);
    }

    fn entries_survive_repeated_reopening(disk, home) {
        for round in 0..5 {
            let (mut journal, replay) = open_at(disk, home).unwrap();
            let before: Vec<u64> = (0..round * 3).collect();
            assert_eq!(indexes(&replay), before);
            for index in round * 3..round * 3 + 3 {
                write(&mut journal, index, 70_000);
            }
        }
    }

    fn blocks_completed_out_of_order_are_acknowledged_in_order(disk, home) {
        let (mut journal, _) = open_at(disk, home).unwrap();
        let blocks: Vec<_> = (0..4).map(|index| block(&mut journal, index, 9000)).collect();
        assert!(journal.begin_block().is_none(), "four are in flight");
        let mut moved = Vec::new();
        for block in blocks.into_iter().rev() {
            let (sequence, buffer, result) = block.perform();
            result.unwrap();
            journal.recycle(buffer);
            moved.push(journal.completed(sequence));
        }
        assert_eq!(moved, [None, None, None, Some(BlockSequence(5))]);
        let (_, replay) = open_at(disk, home).unwrap();
        assert_eq!(indexes(&replay), [0, 1, 2, 3]);
    }

    fn ring_reuses_released_chunks(disk, home) {
        let (mut journal, _) = open_at(disk, home).unwrap();
        let dir = home.join("journal");
        let mut last = BlockSequence::START;
        for index in 0..60 {
            if journal.begin_block().is_none() {
                assert!(journal.wants_checkpoint(), "the ring is full");
                journal.release(last);
            }
            last = write(&mut journal, index, 300_000);
        }
        assert_eq!(disk.list(&dir).unwrap().len(), 2, "it did not grow by itself");
        let checkpoint = BlockSequence(last.0 - 2);
        let (_, replay) = Journal::open(disk, &dir, shard(), checkpoint, small()).unwrap();
        assert_eq!(indexes(&replay), [58, 59]);
    }

    fn a_full_ring_grows_up_to_its_limit(disk, home) {
        let (mut journal, _) = open_at(disk, home).unwrap();
        let mut written = 0;
        while let Some(builder) = journal.begin_block() {
            drop(builder);
            write(&mut journal, written, 500_000);
            written += 1;
            if let Some(job) = journal.wants_growth() {
                assert!(journal.wants_growth().is_none(), "one job at a time");
                journal.grown(job.perform()).unwrap();
            }
        }
        assert_eq!(written, 11, "six chunks of two blocks, less the one beside the opening block");
        assert!(journal.wants_checkpoint());
        assert_eq!(disk.list(&home.join("journal")).unwrap().len(), 6);
        let (_, replay) = open_at(disk, home).unwrap();
        assert_eq!(indexes(&replay), (0..written).collect::<Vec<_>>());
    }

    fn a_new_chunk_gets_its_zeros_in_step_with_the_blocks(disk, home) {
        let (dir, options) = (home.join("journal"), JournalOptions::default());
        let open = || Journal::open(disk, &dir, shard(), BlockSequence::START, options).unwrap();
        let zeros = || {
            let file = disk.open(&dir.join(format!("{:020}.new", 2)), OpenMode::Read);
            file.map_or(0, |file| file.len().unwrap())
        };
        let (mut journal, _) = open();
        let mut index = 0;
        while journal.capacity_bytes() == 2 * options.chunk_bytes {
            write(&mut journal, index, 60_000);
            index += 1;
            let before = zeros();
            if let Some(job) = journal.wants_growth() {
                journal.grown(job.perform()).unwrap();
            }
            assert!(zeros() <= before + (256 << 10));
            assert!(journal.free_bytes() > options.chunk_bytes);
        }

        // After a restart, the unfinished chunk is begun again.
        for _ in 0..3 {
            write(&mut journal, index, 1_000_000);
            index += 1;
        }
        let job = journal.wants_growth().unwrap();
        journal.grown(job.perform()).unwrap();
        assert_eq!(disk.list(&dir).unwrap().len(), 4);
        drop(journal);
        let (mut journal, replay) = open();
        assert_eq!(indexes(&replay), Vec::from_iter(0..index));
        assert_eq!(journal.capacity_bytes(), 3 * options.chunk_bytes);
        for _ in 0..2 {
            write(&mut journal, index, 1_000_000);
            index += 1;
        }
        let job = journal.wants_growth().unwrap();
        journal.grown(job.perform()).unwrap();
        assert_eq!(journal.capacity_bytes(), 4 * options.chunk_bytes);
        assert_eq!(disk.list(&dir).unwrap().len(), 4);
    }

    fn another_shards_journal_is_refused(disk, home) {
        open_at(disk, home).unwrap();
        let other_shard = ShardId { shard: 4, ..shard() };
        let dir = home.join("journal");
        let opened = Journal::open(disk, &dir, other_shard, BlockSequence::START, small());
        assert!(matches!(opened, Err(JournalError::Foreign { .. })));
    }
}
