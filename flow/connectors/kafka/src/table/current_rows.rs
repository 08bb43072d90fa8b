//! Lets a backfill read a table's current rows instead of their history.
//!
//! A first reading finds the last record of each key, and decodes nothing. The job then reads as
//! usual and leaves out the others, as if the topic had just been compacted. Its checkpoints are
//! therefore ordinary offsets, and a restart repeats the first reading from there.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use flow_format::Outcome;
use flow_state::Result;
use thalweg_client::{Fetcher, TopicPartition};
use thalweg_model::batch::Record;

use super::decoder::{Decoded, Entry, RecordDecoder};
use super::second_reading::SecondReading;
use crate::reconcile::{KeySigns, LatestRecords, SharedKeys, Version};

/// A set of offsets that takes about one bit for each.
#[derive(Default)]
struct OffsetSet(BTreeMap<i64, [u64; 16]>);

impl OffsetSet {
    fn place(offset: i64) -> (i64, usize, u64) {
        (
            offset >> 10,
            (offset >> 6) as usize % 16,
            1 << (offset % 64),
        )
    }

    fn insert(&mut self, offset: i64) {
        let (page, word, bit) = Self::place(offset);
        self.0.entry(page).or_default()[word] |= bit;
    }

    fn contains(&self, offset: i64) -> bool {
        let (page, word, bit) = Self::place(offset);
        self.0.get(&page).is_some_and(|it| it[word] & bit != 0)
    }
}

/// The first reading.
struct Search {
    fetcher: Fetcher,
    /// The number of each partition that is still being read.
    unread: BTreeMap<TopicPartition, usize>,
    latest: LatestRecords,
    signs: KeySigns,
    tables: SharedKeys,
    /// Whether a record has no key, or is a `TRUNCATE`.
    has_other_records: bool,
    /// Recognizes a `TRUNCATE`, if the table has no key and the records are in one partition.
    decoder: Option<RecordDecoder>,
    /// Recognizes that and the change events that move a row, if the table has a key.
    keys: Option<RecordDecoder>,
}

/// The records of a backfill that no later one supersedes.
pub(super) struct CurrentRows {
    table: Rc<SecondReading>,
    search: Option<Box<Search>>,
    /// For each partition, the offset up to which records are left out, and those that are not.
    kept: Vec<(i64, OffsetSet)>,
    /// The offset and the timestamp of the last `TRUNCATE` among those records, by partition.
    truncations: BTreeMap<usize, (i64, i64)>,
}

impl CurrentRows {
    /// Starts to search these offsets of all partitions of a topic.
    pub(super) fn search(
        table: Rc<SecondReading>,
        extents: &[(TopicPartition, Range<i64>)],
    ) -> Self {
        let ends = extents
            .iter()
            .map(|(at, it)| (at.partition, it.end))
            .collect();
        let is_ordered = extents.iter().filter(|it| it.1.end > 0).count() == 1
            && !table.layout.value.format.expects_several_tables();
        let mut search = Search {
            decoder: (table.lacks_key() && is_ordered).then(|| table.decoder()),
            keys: (!table.lacks_key() && !table.layout.is_upsert)
                .then(|| RecordDecoder::of_primary_keys(&table.layout)),
            fetcher: table.fetcher(),
            unread: BTreeMap::new(),
            latest: LatestRecords::default(),
            signs: KeySigns::new(extents.len(), &ends, false),
            tables: SharedKeys::default(),
            has_other_records: false,
        };
        for (index, (partition, offsets)) in extents.iter().enumerate() {
            if !offsets.is_empty() {
                search.fetcher.seek(partition.clone(), offsets.start);
                search.unread.insert(partition.clone(), index);
            }
        }
        Self {
            table,
            search: Some(Box::new(search)),
            truncations: BTreeMap::new(),
            kept: extents
                .iter()
                .map(|it| (it.1.end, OffsetSet::default()))
                .collect(),
        }
    }

    pub(super) fn is_searching(&self) -> bool {
        self.search.is_some()
    }

    /// Returns the offset up to which the records of a partition are its current rows.
    pub(super) fn end(&self, partition: usize) -> i64 {
        self.kept.get(partition).map_or(0, |it| it.0)
    }

    /// Takes a short step of the search.
    pub(super) fn step(&mut self) -> Result<()> {
        let Some(search) = &mut self.search else {
            return Ok(());
        };
        let lacks_key = self.table.lacks_key();
        if !search.unread.is_empty() {
            for mut fetched in self.table.poll(&mut search.fetcher)? {
                let Some(&index) = search.unread.get(&fetched.partition) else {
                    continue;
                };
                let end = self.kept[index].0.min(fetched.end_offset);
                fetched.next_offset = fetched.next_offset.min(end);
                if fetched.next_offset == end {
                    self.kept[index].0 = end;
                    search.fetcher.set_paused(&fetched.partition, true);
                    search.unread.remove(&fetched.partition);
                }
                super::rows::for_each_batch(&fetched, |entries| {
                    entries.iter().try_for_each(|it| {
                        if let Some(keys) = &mut search.keys
                            && keys.moves_row(&fetched.partition, it)?
                        {
                            self.kept[index].1.insert(it.0.offset.value());
                        }
                        if search.is_truncation(&fetched.partition, it) {
                            self.truncations
                                .insert(index, (it.0.offset.value(), it.0.timestamp.0));
                        }
                        search.note(&self.table, (index, &fetched.partition), &it.0)
                    })
                })?;
            }
        } else if let Some((&index, &(offset, _))) = self.truncations.first_key_value()
            && lacks_key
            && !search.tables.are_found()
        {
            // A table that has lost its key is written again, so the job reads the history from there.
            (self.search, self.kept[index].0) = (None, offset + 1);
        } else if search.tables.are_found()
            || (lacks_key && (search.has_other_records || search.signs.are_doubtful()))
        {
            // The last record of a key is not its row, so the job reads the history.
            (self.search, self.kept) = (None, Vec::new());
        } else if let Some(keys) = search.latest.next_keys()? {
            for version in keys.iter().flat_map(|it| &it.versions) {
                if version.is_row || !lacks_key {
                    self.kept[version.partition].1.insert(version.offset);
                }
            }
        } else {
            self.search = None;
        }
        Ok(())
    }

    /// Whether the job has to read a record.
    pub(super) fn keeps(&self, partition: usize, record: &Record<'_>) -> bool {
        let (offset, kept) = (record.offset.value(), self.kept.get(partition));
        (record.key.is_none() && !self.table.lacks_key())
            || kept.is_none_or(|(end, kept)| offset >= *end || kept.contains(offset))
    }

    /// Whether a `TRUNCATE` among these records removes the row of one. Timestamps order the partitions.
    pub(super) fn is_truncated(&self, partition: usize, record: &Record<'_>) -> bool {
        self.truncations
            .iter()
            .any(|(index, &(offset, time))| match *index == partition {
                true => record.offset.value() < offset,
                false => record.timestamp.0 < time,
            })
    }

    /// Passes the kept tombstones of a former key, which have no row left to delete.
    pub(super) fn drop_unusable_tombstones(&self, partition: usize, decoded: &mut Decoded) {
        let end = self.end(partition);
        decoded.tolerated.retain(|(offset, outcome)| {
            *offset >= end
                || !matches!(outcome, Outcome::Skipped(it) if it.fault == flow_format::Fault::Tombstone)
        });
    }
}

/// Whether a record lacks the key of a row, as a `TRUNCATE` does.
fn names_no_row(record: &Record<'_>) -> bool {
    record
        .key
        .is_none_or(|it| it.starts_with(br#"{"__truncated":"#))
}

impl Search {
    fn is_truncation(&mut self, partition: &TopicPartition, entry: &Entry<'_>) -> bool {
        let decoder = self.decoder.as_mut().or(self.keys.as_mut());
        // The job itself reports a record that it cannot decode.
        let decoded = decoder
            .filter(|_| names_no_row(&entry.0))
            .and_then(|it| it.decode(partition, &[*entry]).ok());
        decoded.is_some_and(|it| !it.truncations.is_empty())
    }

    fn note(
        &mut self,
        table: &SecondReading,
        (index, partition): (usize, &TopicPartition),
        record: &Record<'_>,
    ) -> Result<()> {
        self.has_other_records |= names_no_row(record);
        let Some(key) = record.key else {
            return Ok(());
        };
        if table.lacks_key() {
            self.signs.note(partition.partition, key);
        }
        if !table.layout.is_upsert {
            self.tables.note(
                [record.key, record.value],
                record.headers.map(|it| it.key),
                true,
            );
        }
        let version = Version {
            partition: index,
            offset: record.offset.value(),
            is_row: record.value.is_some(),
            ..Version::default()
        };
        self.latest.add_version(key, &version)
    }
}
