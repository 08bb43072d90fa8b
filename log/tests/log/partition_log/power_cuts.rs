//! Property test: everything in the manifest and the journal survives a power cut at any point,
//! byte for byte.

use std::path::Path;

use bytes::Bytes;
use proptest::prelude::*;
use thalweg_log::disk::{Disk, SimDisk};
use thalweg_log::partition::{
    Compaction, CompactionBounds, EntryId, LogEntry, LogState, RecoveredEntry, ReplayFilter,
    StoredEntry,
};
use thalweg_log::{CompactionConfig, LogConfig};
use thalweg_model::batch::{BatchOptions, CheckedBatch, StoredBatch};
use thalweg_model::{LogIndex, Offset, Term};

use super::fixture::{
    EVERY_ENTRY, Fixture, assign, at, index, keyed, latest_values, records, small_segments, stamp,
    sync,
};

/// One operation of a run.
#[derive(Clone, Debug)]
enum Step {
    Append {
        sizes: Vec<usize>,
        sequence: bool,
    },
    Internal {
        payload: bool,
    },
    /// The journal's writes so far are on stable storage.
    JournalSync,
    /// Another leader replaces the last entries.
    Truncate {
        entries: u64,
    },
    Roll,
    /// Files are synced and the manifest is written.
    Checkpoint,
    /// Files are synced, but the manifest is not written.
    HalfCheckpoint,
    /// Commits all but the last `keep` entries and applies retention.
    Retention {
        keep: u64,
    },
    /// Commits all but the last `keep` entries and runs one compaction step.
    Compact {
        keep: u64,
    },
    Crash {
        seed: u64,
    },
    Restart,
}

#[derive(Clone, Debug)]
enum JournalRecord {
    Append(StoredEntry),
    Truncate(LogIndex),
}

struct Run {
    log: Fixture<SimDisk>,
    manifest: LogState,
    journal: Vec<JournalRecord>,
    /// The number of durable journal records.
    durable: usize,
    /// The number of journal records that the manifest covers.
    released: usize,
    /// The entries that the log must hold.
    model: Vec<StoredEntry>,
    term: u64,
    sequence: i32,
    committed: u64,
    compaction: Option<Compaction<SimDisk>>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let disk = SimDisk::new(seed);
        disk.create_dir_all(Path::new("/home")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let mut log = Fixture::new(&disk, Path::new("/home"), config());
        let manifest = log.checkpoint();
        Self {
            log,
            manifest,
            journal: Vec::new(),
            durable: 0,
            released: 0,
            model: Vec::new(),
            term: 1,
            sequence: 0,
            committed: 0,
            compaction: None,
        }
    }

    fn last(&self) -> EntryId {
        self.log.log.last_entry()
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Append { sizes, sequence } => self.append(sizes, *sequence),
            Step::Internal { payload } => {
                let payload = if *payload {
                    Bytes::from_static(b"members")
                } else {
                    Bytes::new()
                };
                let (index, term) = (self.last().index.next(), Term(self.term));
                self.log.log.append_internal(index, term, payload.clone());
                self.record_append(StoredEntry {
                    index,
                    term,
                    base_offset: None,
                    payload,
                });
            }
            Step::JournalSync => self.durable = self.journal.len(),
            Step::Truncate { entries } => self.truncate(*entries),
            Step::Roll => self.log.log.force_roll(at(0)).unwrap(),
            Step::Checkpoint => self.checkpoint(),
            Step::HalfCheckpoint => {
                let checkpoint = self.log.log.checkpoint().unwrap();
                sync(&self.log.disk, &checkpoint);
            }
            Step::Retention { keep } => self.retention(*keep),
            Step::Compact { keep } => self.compact(*keep),
            Step::Crash { seed } => self.crash(*seed),
            Step::Restart => self.crash_free_restart(),
        }
    }

    fn record_append(&mut self, entry: StoredEntry) {
        self.journal.push(JournalRecord::Append(entry.clone()));
        self.model.push(entry);
    }

    fn append(&mut self, sizes: &[usize], sequence: bool) {
        let mut new = Vec::new();
        for &size in sizes {
            if sequence {
                let options = BatchOptions {
                    producer: Some(stamp(9, 0, self.sequence)),
                    ..BatchOptions::default()
                };
                new.push(updates(size, options));
                self.sequence += 2;
            } else {
                new.push(updates(size, BatchOptions::default()));
            }
        }

        let stored = assign(self.log.log.log_end(), self.term, new);
        let (index, term) = (self.last().index.next(), Term(self.term));
        let entry = LogEntry {
            index,
            term,
            batches: &stored,
        };

        let appended = self.log.log.append(&entry, at(0)).unwrap();
        let payload: Vec<u8> = stored.iter().flat_map(|b| b.bytes().to_vec()).collect();
        self.record_append(StoredEntry {
            index,
            term,
            base_offset: Some(appended.first),
            payload: payload.into(),
        });
    }

    fn truncate(&mut self, entries: u64) {
        let floor = self
            .committed
            .max(self.log.log.before_first_entry().index.0);
        let to = self.last().index.0.saturating_sub(entries).max(floor);
        if to >= self.last().index.0 {
            return;
        }
        // The truncation must be durable in the journal before the files are truncated.
        self.journal.push(JournalRecord::Truncate(index(to)));
        self.durable = self.journal.len();
        self.log.log.truncate_to(index(to)).unwrap();
        self.model.retain(|entry| entry.index <= index(to));
        self.term += 1;
        self.sequence = self.expected_sequence();
    }

    fn expected_sequence(&self) -> i32 {
        let states = self.log.log.producers();
        let state = states.current(thalweg_model::ProducerId(9));
        state
            .and_then(|state| state.last_sequence())
            .map_or(0, |last| last + 1)
    }

    fn checkpoint(&mut self) {
        let items = self.journal.len();
        let checkpoint = self.log.log.checkpoint().unwrap();
        self.manifest = sync(&self.log.disk, &checkpoint);
        self.released = items;
        for path in self.log.log.checkpointed(&self.manifest) {
            let _gone = self.log.disk.remove_file(&path);
        }
    }

    fn retention(&mut self, keep: u64) {
        let Some(up_to) = self.commit(keep) else {
            return;
        };
        self.log
            .log
            .retention(at(1_000_000_000), (up_to, EVERY_ENTRY))
            .unwrap();
        let before = self.log.log.before_first_entry().index;
        self.model.retain(|entry| entry.index > before);
        // Retention is recorded in the manifest, not in the journal.
        self.checkpoint();
    }

    /// Advances the commit index. Returns the offset after that entry, if it still exists.
    fn commit(&mut self, keep: u64) -> Option<Offset> {
        self.durable = self.journal.len();
        let committed = self.last().index.0.saturating_sub(keep);
        self.committed = self.committed.max(committed);
        let meta = self.log.log.entry_at(index(self.committed)).unwrap()?;
        Some(meta.record.next_offset())
    }

    fn compact(&mut self, keep: u64) {
        let Some(stable) = self.commit(keep) else {
            return;
        };
        let bounds = CompactionBounds {
            last: index(self.committed),
            stable,
        };
        self.log.compact_step(&mut self.compaction, bounds, at(0));
        let before = self.log.log.before_first_entry().index;
        self.model.retain(|entry| entry.index > before);
    }

    fn crash_free_restart(&mut self) {
        self.compaction = None;
        let items = self.journal.len();
        let empty = thalweg_log::PartitionLog::create(self.log.files.clone(), config());
        let log = std::mem::replace(&mut self.log.log, empty);
        self.manifest = sync(&self.log.disk, &log.close().unwrap());
        self.durable = items;
        self.released = items;
        let manifest = self.manifest.clone();
        self.log.reopen(&manifest);
        self.check();
    }

    fn crash(&mut self, seed: u64) {
        self.compaction = None;
        self.log.disk.crash(seed);

        let durable = self.durable.max(self.released);
        self.journal.truncate(durable);
        let manifest = self.manifest.clone();
        self.log.open(&manifest);
        let mut later = ReplayFilter::default();
        let mut items = self.journal[self.released..].to_vec();
        items.reverse();
        items.retain(|item| match item {
            JournalRecord::Append(entry) => !later.supersedes_append(entry.index),
            JournalRecord::Truncate(index) => !later.supersedes_truncation(*index),
        });

        for item in items.into_iter().rev() {
            match item {
                JournalRecord::Append(entry) => self.recover(&entry),
                JournalRecord::Truncate(index) => self.log.log.recover_truncate(index).unwrap(),
            }
        }

        self.log.log.finish_recovery().unwrap();
        self.durable = durable;
        self.rebuild_model();
        self.term += 1;
        self.sequence = self.expected_sequence();
        self.check();
    }

    fn recover(&mut self, entry: &StoredEntry) {
        let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &entry.payload);
        let table = RecoveredEntry {
            index: entry.index,
            term: entry.term,
            base_offset: entry.base_offset,
            length: u32::try_from(entry.payload.len()).unwrap(),
            checksum: u32::try_from(crc).unwrap(),
        };
        let payload = entry.payload.clone();
        self.log
            .log
            .recover_append(&table, at(0), || Ok(payload))
            .unwrap();
    }

    /// Derives the expected entries from the journal's whole history.
    fn rebuild_model(&mut self) {
        let mut model: Vec<StoredEntry> = Vec::new();
        for item in &self.journal {
            match item {
                JournalRecord::Append(entry) => model.push(entry.clone()),
                JournalRecord::Truncate(index) => model.retain(|entry| entry.index <= *index),
            }
        }
        let before = self.log.log.before_first_entry().index;
        model.retain(|entry| entry.index > before);
        self.model = model;
    }

    fn check(&mut self) {
        let (first, end) = (self.log.log.first_index(), self.last().index.next());
        let entries = self
            .log
            .log
            .entries(first, end, u64::MAX)
            .unwrap()
            .perform()
            .unwrap();
        assert_eq!(entries, self.model);
        // The remaining records must be unchanged and in order, and include every key's latest
        // value.
        let start = self.log.log.log_start();
        let mut written: Vec<StoredEntry> = Vec::new();
        for item in &self.journal {
            match item {
                JournalRecord::Append(entry) => written.push(entry.clone()),
                JournalRecord::Truncate(index) => written.retain(|entry| entry.index <= *index),
            }
        }

        let written = written.iter().filter(|entry| entry.base_offset.is_some());
        let written: Vec<_> = written
            .flat_map(|entry| batches_of(&entry.payload))
            .collect();
        let written: Vec<_> = written.iter().flat_map(records).collect();
        let written: Vec<_> = written
            .into_iter()
            .filter(|r| r.0 >= start.value())
            .collect();

        let read: Vec<_> = self.log.all().iter().flat_map(records).collect();
        let read: Vec<_> = read.into_iter().filter(|r| r.0 >= start.value()).collect();
        assert_eq!(latest_values(&read), latest_values(&written));

        let mut rest = written.iter();
        for record in &read {
            assert!(
                rest.any(|written| written == record),
                "{record:?} was written there"
            );
        }

        let last = self.model.iter().rev().find_map(|entry| entry.base_offset);
        if let Some(last) = last {
            assert!(read.iter().any(|record| record.0 >= last.value()));
        }
    }
}

fn batches_of(payload: &Bytes) -> Vec<StoredBatch> {
    let mut rest = payload.clone();
    let mut batches = Vec::new();
    while !rest.is_empty() {
        batches.push(StoredBatch::split_first(&mut rest).unwrap());
    }
    batches
}

/// A batch of two records from a small key set, some of them tombstones.
fn updates(size: usize, options: BatchOptions) -> CheckedBatch {
    let value = vec![b'v'; size];
    let key = u8::try_from(size % 11).unwrap();
    let first = (key, (!size.is_multiple_of(3)).then_some(value.as_slice()));
    keyed(&[first, (11 - key, Some(&value[..size / 2]))], options)
}

fn config() -> LogConfig {
    LogConfig {
        retention_ms: Some(1),
        compaction: Some(CompactionConfig {
            delete_retention_ms: 0,
            ..CompactionConfig::default()
        }),
        ..small_segments()
    }
}

fn steps() -> impl Strategy<Value = Step> {
    let sizes = prop::collection::vec(0_usize..700, 1..4);
    prop_oneof![
        8 => (sizes, any::<bool>()).prop_map(|(sizes, sequence)| Step::Append { sizes, sequence }),
        1 => any::<bool>().prop_map(|payload| Step::Internal { payload }),
        3 => Just(Step::JournalSync),
        1 => (1_u64..9).prop_map(|entries| Step::Truncate { entries }),
        1 => Just(Step::Roll),
        2 => Just(Step::Checkpoint),
        1 => Just(Step::HalfCheckpoint),
        1 => (0_u64..12).prop_map(|keep| Step::Retention { keep }),
        4 => (0_u64..12).prop_map(|keep| Step::Compact { keep }),
        2 => any::<u64>().prop_map(|seed| Step::Crash { seed }),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn durable_entries_survive_any_crash(
        seed in any::<u64>(),
        steps in prop::collection::vec(steps(), 1..60),
    ) {
        let mut run = Run::new(seed);
        for step in &steps {
            run.step(step);
        }
        run.check();
        run.step(&Step::Crash { seed });
    }
}
