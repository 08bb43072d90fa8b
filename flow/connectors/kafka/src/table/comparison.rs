//! Reads a table's topics again, and finds the changes that make a job's rows equal to theirs.
//!
//! The row of a key is that of its newest record in any partition, unless a `TRUNCATE` is newer. A
//! key without any record was deleted, because compaction removes no other key's last record.
//!
//! A record that arrived after the job had caught up is newer than all before. Among the others the
//! timestamps decide, unless the partitions of a key contradict them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use flow_connector_api::table::StoredKeys;
use flow_model::{Kind, Row, Value, codec};
use flow_state::{Error, Result};
use serde::{Deserialize, Serialize};
use thalweg_client::{Fetcher, OffsetAt, TopicPartition};
use thalweg_model::batch::Record;

use super::change_events::ChangeEvents;
use super::decoder::{Decoded, Entry, RecordDecoder};
use super::rows::for_each_batch;
use super::second_reading::{SecondReading, partition_counts};
use super::truncation::{EXPIRED, unfollowed, unordered};
use crate::reconcile::{
    Evidence, KeySchemas, KeyVersions, LatestRecords, Obstacle, Placement, Removals, SharedKeys,
    Verdict, Version, key_columns, order_versions,
};

/// A partition, and the offsets that the job may have read out of order, up to its position.
pub(super) type Extent = (TopicPartition, Range<i64>);

/// The place of a record in the order of a topic: its timestamp, its partition and its offset.
type Place = (i64, usize, i64);

/// Why a job's rows may be wrong.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Doubts {
    /// Whether unread records are gone, and whether a tombstone is likely to be one.
    pub(super) lacks_records: bool,
    pub(super) is_overdue: bool,
    /// Whether the job has passed a `TRUNCATE` whose rows are in other partitions, or have expired.
    pub(super) is_truncated: bool,
    /// Whether compaction has removed unread records from a topic of several tables.
    #[serde(default)]
    pub(super) may_share_keys: bool,
}

/// What a comparison has done, and what it could not decide.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) changes: u64,
    /// Whether the stored keys include those of all sinks.
    pub(super) covers_sinks: bool,
    /// Why a key can lack a record although it was not deleted.
    pub(super) other_cause: Option<Obstacle>,
    /// The stored keys without a record that were kept for that cause.
    pub(super) kept: u64,
    /// By topic, the oldest timestamp of a row whose tombstone would be in another partition, and
    /// may have been removed there.
    pub(super) left_behind: BTreeMap<String, i64>,
    /// The partitions in which a tombstone may have expired unread, and whether that is certain.
    pub(super) with_holes: BTreeMap<TopicPartition, bool>,
    pub(super) keys: SharedKeys,
    pub(super) schemas: KeySchemas,
}

/// One comparison, which advances in short steps.
pub(super) struct Comparison {
    table: Rc<SecondReading>,
    doubts: Doubts,
    extents: Vec<Extent>,
    /// The number of each partition that is still being read.
    unread: BTreeMap<TopicPartition, usize>,
    fetcher: Fetcher,
    decoder: RecordDecoder,
    events: Option<ChangeEvents>,
    key: Vec<usize>,
    pub(super) has_stored_keys: bool,
    rows: LatestRecords,
    /// The end of the compacted part of each partition, if tables may share keys.
    compacted_until: Vec<i64>,
    /// For each topic, by all its partitions and by those with records. A producer can ignore added
    /// partitions, as our own sources do.
    placements: BTreeMap<String, [Placement; 2]>,
    truncation: Option<Place>,
    /// Whether a `TRUNCATE` may delete rows that are neither in the topic nor among the stored keys.
    lacks_truncated_rows: bool,
    /// Such records are spread freely, and the two halves of an update can share a timestamp.
    has_keyless_records: bool,
    /// The timestamp of the last record that the job has read in each partition.
    times: Vec<i64>,
    removals: Removals,
    pub(super) findings: Findings,
}

impl Comparison {
    pub(super) fn start(
        table: Rc<SecondReading>,
        doubts: Doubts,
        extents: Vec<Extent>,
        stored: Option<StoredKeys<'_>>,
        mut removals: Removals,
    ) -> Result<Self> {
        let partitions = || extents.iter().map(|it| &it.0);
        let starts = table.offsets(partitions(), OffsetAt::Earliest)?;
        let needs_all = doubts.lacks_records || doubts.is_truncated;
        let (mut fetcher, mut findings) = (table.fetcher(), Findings::default());
        let mut lacks_truncated_rows = false;
        for ((partition, recent), &start) in extents.iter().zip(&starts) {
            fetcher.seek(
                partition.clone(),
                if needs_all || doubts.may_share_keys {
                    start
                } else {
                    start.max(recent.start)
                },
            );
            if start > 0 {
                findings.other_cause = Some(Obstacle::Retention);
                let has_keys = stored.as_ref().is_some_and(|it| it.covers_sinks);
                lacks_truncated_rows |= doubts.is_truncated && (!has_keys || start > recent.start);
            }
        }
        if table.layout.value.format.expects_several_tables() {
            findings.other_cause = Some(Obstacle::OtherKey);
        }

        if stored.as_ref().is_some_and(|it| it.has_other_rows) {
            findings.other_cause = Some(Obstacle::OtherTopic);
        }
        findings.covers_sinks = stored.as_ref().is_some_and(|it| it.covers_sinks);
        let (mut rows, has_stored_keys) = (LatestRecords::default(), stored.is_some());
        let key = stored
            .as_ref()
            .map_or(&table.layout.primary_key, |it| &it.columns)
            .clone();
        for key in stored
            .filter(|_| needs_all)
            .into_iter()
            .flat_map(|it| it.keys)
        {
            rows.add_stored(&key?)?;
        }

        let used = partition_counts(extents.iter().filter(|it| it.1.end > 0).map(|it| &it.0));
        let placements = partition_counts(partitions())
            .into_iter()
            .map(|(topic, count)| {
                (
                    topic.to_owned(),
                    [count, *used.get(topic).unwrap_or(&1)].map(Placement::new),
                )
            });
        let mut events = ChangeEvents::new(&table.layout);
        if let Some(events) = &mut events {
            events.time_columns.clone_from(&table.time_columns);
        }
        findings.schemas = KeySchemas::new(true);
        let mut compacted_until = Vec::new();
        for partition in partitions().filter(|_| doubts.may_share_keys) {
            compacted_until.push(
                table
                    .context
                    .runtime
                    .block_on(removals.look_up(partition))?
                    .compacted_until(),
            );
        }
        Ok(Self {
            compacted_until,
            placements: placements.collect(),
            unread: partitions().cloned().zip(0..).collect(),
            times: vec![0; extents.len()],
            removals,
            decoder: table.decoder(),
            truncation: None,
            lacks_truncated_rows,
            has_keyless_records: false,
            table,
            doubts,
            extents,
            fetcher,
            events,
            key,
            has_stored_keys,
            rows,
            findings,
        })
    }

    /// Returns the next changes, which the job gets as rows of `partition`, or `None` at the end.
    pub(super) fn step(&mut self, partition: usize) -> Result<Option<Vec<Row>>> {
        let mut changes = Vec::new();
        if self.unread.is_empty() {
            if self.lacks_truncated_rows {
                let used = self.extents.iter().filter(|it| it.1.end > 0).count();
                return Err(match self.truncation.filter(|_| used == 1) {
                    Some((_, index, offset)) => unfollowed(&self.extents[index].0, offset, EXPIRED),
                    None => unordered(&self.extents[0].0, EXPIRED),
                });
            }
            let Some(keys) = self.rows.next_keys()? else {
                return Ok(None);
            };
            for key in keys {
                changes.extend(self.change(key, self.times[partition])?);
            }
            self.findings.changes += changes.len() as u64;
        } else {
            self.fetch()?;
        }
        Ok(Some(changes))
    }

    /// Returns the topics whose keys may have changed partitions, and whether their partitioner is known.
    pub(super) fn grown_topics(&self) -> impl Iterator<Item = (&String, bool)> {
        let placements = self.placements.iter();
        placements
            .filter(|(_, it)| it.iter().all(Placement::may_have_moved_keys))
            .map(|(topic, it)| (topic, it[0].is_known()))
    }

    /// A record that is compacted meanwhile has a successor, so the reading has no fixed end.
    fn fetch(&mut self) -> Result<()> {
        for fetched in self.table.poll(&mut self.fetcher)? {
            let Some(&index) = self.unread.get(&fetched.partition) else {
                continue;
            };
            for_each_batch(&fetched, |entries| {
                entries
                    .iter()
                    .try_for_each(|it| self.note(&fetched.partition, index, it))
            })?;
            if fetched.next_offset >= fetched.end_offset.max(self.extents[index].1.end) {
                if self.fetcher.holes_end(&fetched.partition) > 0 {
                    let answer = self.removals.look_up(&fetched.partition);
                    let answer = self.table.context.runtime.block_on(answer)?;
                    let removed = answer.since(self.extents[index].1.start);
                    if !removed.is_replaced() {
                        (self.findings.with_holes)
                            .insert(fetched.partition.clone(), removed.has_tombstone);
                    }
                }
                self.fetcher.set_paused(&fetched.partition, true);
                self.unread.remove(&fetched.partition);
            }
        }
        Ok(())
    }

    fn note(&mut self, partition: &TopicPartition, index: usize, entry: &Entry<'_>) -> Result<()> {
        let (timestamp, offset) = (entry.0.timestamp.0, entry.0.offset.value());
        let is_read = offset < self.extents[index].1.end;
        let mut decoded = self.decode(partition, *entry)?;
        if !decoded.truncations.is_empty() {
            self.truncation = self
                .truncation
                .max(is_read.then_some((timestamp, index, offset)));
            return Ok(());
        }

        self.has_keyless_records |= entry.0.key.is_none();
        if let Some(key) = entry.0.key.filter(|_| self.placements.len() == 1) {
            self.findings.schemas.note(key);
        }
        let named = self.deletion_of(partition, entry)?;
        if named.is_none() {
            self.findings.other_cause = Some(Obstacle::OtherKey);
        }
        if self.doubts.may_share_keys {
            self.note_table(
                &entry.0,
                named.is_some(),
                offset < self.compacted_until[index],
            );
        }
        if !is_read || (decoded.rows.is_empty() && entry.0.value.is_some()) {
            for row in decoded.rows.iter().chain(&named) {
                self.rows.add_mentioned(&self.key_of(row))?;
            }
            return Ok(());
        }
        if decoded.rows.is_empty() && !self.table.layout.value.format.expects_several_tables() {
            decoded.rows.extend(named);
        }

        self.times[index] = timestamp;
        let record_key = entry.0.key.filter(|_| self.extents.len() > 1);
        if let Some((key, placements)) = record_key.zip(self.placements.get_mut(&*partition.topic))
        {
            for placement in placements {
                placement.note(partition.partition, Some(key));
            }
        }
        for row in decoded.rows {
            let key = self.key_of(&row);
            self.rows.add_version(
                &key,
                &Version {
                    partition: index,
                    timestamp,
                    offset,
                    record_key: record_key.unwrap_or_default().to_vec(),
                    is_row: row.kind.adds(),
                    row: codec::to_bytes(&row.values),
                },
            )?;
        }
        Ok(())
    }

    /// The tables that `table.include` selects are one table to the job, so only the key of another
    /// one's record does harm.
    fn note_table(&mut self, record: &Record<'_>, names_row: bool, is_compacted: bool) {
        let keys = &mut self.findings.keys;
        match self.events.as_mut().and_then(|it| it.includes(record)) {
            None => keys.note(
                [record.key, record.value],
                record.headers.map(|it| it.key),
                is_compacted,
            ),
            Some(false) if names_row && is_compacted && !keys.are_found() => {
                let width = record.key.and_then(key_columns).map(|it| it.len());
                if width == Some(self.table.layout.primary_key.len()) {
                    keys.note_rival();
                }
            }
            Some(_) => {}
        }
    }

    /// A record that would stop the job gives no rows. It is before the job's start, or still ahead.
    fn decode(&mut self, partition: &TopicPartition, entry: Entry<'_>) -> Result<Decoded> {
        match self
            .decoder
            .decode(partition, &[entry])
            .map_err(Error::from)
        {
            Err(Error::Failed(_) | Error::Denied(_)) => Ok(Decoded::default()),
            decoded => decoded,
        }
    }

    /// Returns the change that a tombstone with the key of a record would be.
    fn deletion_of(
        &mut self,
        partition: &TopicPartition,
        entry: &Entry<'_>,
    ) -> Result<Option<Row>> {
        match self.events.as_ref().zip(entry.0.key) {
            Some((events, key)) => match events.deletion(partition, entry, key) {
                Err(Error::Failed(_) | Error::Denied(_)) => Ok(None),
                deletion => deletion,
            },
            None => Ok(self
                .decode(
                    partition,
                    (
                        Record {
                            value: None,
                            ..entry.0
                        },
                        entry.1,
                    ),
                )?
                .rows
                .pop()),
        }
    }

    fn key_of(&self, row: &Row) -> Vec<u8> {
        let mut key = Vec::new();
        for column in &self.key {
            codec::put(&mut key, &row.values[*column]);
        }
        key
    }

    /// Returns the change that the job may lack for a key.
    fn change(&mut self, mut key: KeyVersions, time_ms: i64) -> Result<Option<Row>> {
        let Some(newest) = self.take_newest(&mut key.versions)? else {
            let is_gone = key.is_stored && !key.is_mentioned;
            let is_certain = self.findings.other_cause.is_none() || self.doubts.is_truncated;
            self.findings.kept += u64::from(is_gone && !is_certain);
            return Ok((is_gone && is_certain).then(|| self.deletion(&key, time_ms)));
        };
        let row = |kind| Row {
            kind,
            values: values_of(&newest.row),
        };
        let may_be_stored = key.is_stored || !self.has_stored_keys;
        if newest.is_row && self.is_truncated(&newest)? {
            return Ok((self.doubts.is_truncated && may_be_stored).then(|| row(Kind::Delete)));
        }
        // A job that has missed no record has this row, and its keys are not listed.
        let is_in_job = may_be_stored || !self.doubts.lacks_records;
        if newest.is_row && is_in_job && self.may_have_lost_tombstone(&newest) {
            let topic = self.place(&newest).topic.to_string();
            let oldest = self.findings.left_behind.entry(topic).or_insert(i64::MAX);
            *oldest = newest.timestamp.min(*oldest);
        }

        let may_have_won = |older: &Version| {
            self.place(older).topic == self.place(&newest).topic && self.is_recent(older)
        };
        if self.has_keyless_records || !key.versions.iter().any(may_have_won) {
            return Ok(None);
        }
        Ok(Some(row(match newest.is_row {
            false => Kind::Delete,
            true if self.table.layout.is_upsert => Kind::UpdateAfter,
            true => Kind::Insert,
        })))
    }

    fn place(&self, version: &Version) -> &TopicPartition {
        &self.extents[version.partition].0
    }

    /// Whether the job may have read a version out of order.
    fn is_recent(&self, version: &Version) -> bool {
        self.extents[version.partition].1.contains(&version.offset)
    }

    /// Removes the newest version of a key. It fails if nothing tells which one that is.
    fn take_newest(&self, versions: &mut Vec<Version>) -> Result<Option<Version>> {
        let has_moved = |from: &Version, to: &Version| {
            let (earlier, later) = (self.place(from), self.place(to));
            !self.has_keyless_records
                && earlier.topic == later.topic
                && from.record_key == to.record_key
                && self.placements[&*later.topic][0].has_moved(
                    &to.record_key,
                    earlier.partition,
                    later.partition,
                )
        };
        let other = order_versions(versions, |it| self.is_recent(it), has_moved);
        if let Some((newest, other)) = versions.last().zip(other) {
            let places = [newest, &versions[other]].map(|it| (self.place(it).clone(), it.offset));
            if let Verdict::Stop(message) = self
                .table
                .judge(Evidence::Proven, &Obstacle::OlderTimestamp(places))
            {
                return Err(message.into());
            }
        }
        Ok(versions.pop())
    }

    /// Whether the key of a version has moved, in a topic whose other partitions lack records.
    fn may_have_lost_tombstone(&self, version: &Version) -> bool {
        let own = self.place(version);
        (self.findings.with_holes.keys()).any(|it| it.topic == own.topic && it != own)
            && self.placements[&*own.topic][0].is_left_behind(own.partition, &version.record_key)
    }

    fn is_truncated(&self, version: &Version) -> Result<bool> {
        match self.truncation {
            None => Ok(false),
            Some((_, partition, offset)) if partition == version.partition => {
                Ok(version.offset < offset)
            }
            Some((time, partition, _)) if time == version.timestamp && self.doubts.is_truncated => {
                Err(unordered(
                    &self.extents[partition].0,
                    "a row in another partition has the same timestamp",
                ))
            }
            Some((time, ..)) => Ok(version.timestamp < time),
        }
    }

    fn deletion(&self, key: &KeyVersions, time_ms: i64) -> Row {
        let mut values = vec![Value::Null; self.table.layout.width];
        for column in &self.table.time_columns {
            values[*column] = Value::millis(time_ms);
        }
        for (column, value) in self.key.iter().zip(values_of(&key.key)) {
            values[*column] = value;
        }
        Row {
            kind: Kind::Delete,
            values,
        }
    }
}

fn values_of(encoded: &[u8]) -> Vec<Value> {
    codec::from_bytes(encoded).expect("this comparison has encoded them")
}
