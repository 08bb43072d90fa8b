//! What the keys of a whole compacted topic say about the rows that were deleted from it.
//!
//! Compaction keeps the last record of each key, unless that is a tombstone and has expired. So a
//! key without a record was deleted. But compaction compares the bytes of keys within a partition,
//! so the old record of a deleted key stays if the tombstone had another partition or key schema.

use std::collections::BTreeSet;
use std::sync::Arc;

use flow_connector_api::{Error, Record, Result};
use thalweg_client::{Client, TopicPartition, murmur2};

use super::{
    KeySchemas, LatestRecords, Obstacle, Placement, Removals, SharedKeys, Version, order_versions,
};
use crate::client::Offsets;

/// How many of the possible numbers of partitions are tried, beside the topic's own.
const COUNTS_MAX: usize = 16;

/// The signs in a topic's keys that one row can have records which do not compact each other.
pub struct KeySigns {
    /// For each number of partitions that a producer may use. It can ignore added ones, as our own
    /// sources do. Empty if only one partition has records.
    placements: Vec<Placement>,
    schemas: KeySchemas,
}

impl KeySigns {
    /// Starts to observe a topic that has this many partitions, and these end offsets.
    pub fn new(partitions: usize, ends: &Offsets, has_json_values: bool) -> Self {
        let used = ends.keys().filter(|at| ends[*at] > 0).skip(1);
        let counts = used.last().into_iter().flat_map(|last| {
            let smaller = (*last as usize + 1..partitions).take(COUNTS_MAX);
            smaller.chain([partitions])
        });
        Self {
            placements: counts.map(Placement::new).collect(),
            schemas: KeySchemas::new(has_json_values),
        }
    }

    /// Notes the key of a record.
    pub fn note(&mut self, partition: i32, key: &[u8]) {
        self.schemas.note(key);
        for placement in &mut self.placements {
            placement.note(partition, Some(key));
        }
    }

    /// Whether a key can have records in two partitions.
    pub fn have_moved(&self) -> bool {
        !self.placements.is_empty() && self.placements.iter().all(Placement::may_have_moved_keys)
    }

    /// Whether a known partitioner would put a key into another partition today.
    pub(super) fn is_left_behind(&self, partition: i32, key: &[u8]) -> bool {
        self.have_moved()
            && self
                .placements
                .last()
                .is_some_and(|it| it.is_left_behind(partition, key))
    }

    /// Whether a [`Survey`] could find an obstacle.
    pub fn are_doubtful(&self) -> bool {
        self.have_moved() || self.schemas.are_several()
    }
}

/// The last record of each key in each partition of a topic.
pub struct Survey {
    topic: String,
    /// The signs of all records.
    signs: KeySigns,
    /// Those of the records that stand for a row.
    current: KeySigns,
    latest: LatestRecords,
    /// The keys of the topic's tables and the end of each partition's compacted part, if wanted.
    tables: Option<(SharedKeys, Offsets)>,
    /// A key of which [`Self::obstacle`] could not tell the newest record.
    pub(super) unordered: Option<Obstacle>,
}

fn unavailable(cause: flow_state::Error) -> Error {
    Error::Unavailable(format!("cannot sort the topic's keys on disk: {cause}"))
}

impl Survey {
    /// Takes the name of a topic, and the arguments of [`KeySigns::new`].
    pub fn new(topic: &str, partitions: usize, ends: &Offsets, has_json_values: bool) -> Self {
        let [signs, current] = [(); 2].map(|()| KeySigns::new(partitions, ends, has_json_values));
        Self {
            topic: topic.to_owned(),
            signs,
            current,
            latest: LatestRecords::default(),
            tables: None,
            unordered: None,
        }
    }

    /// Makes it look for tables that [share keys](Self::has_shared_keys) in these partitions.
    pub async fn include_tables(
        &mut self,
        client: &Arc<Client>,
        partitions: &Offsets,
    ) -> Result<()> {
        let (mut removals, mut ends) = (
            Removals::of_topic(client, &self.topic, partitions).await,
            Offsets::new(),
        );
        for &index in partitions.keys() {
            let answer = removals
                .look_up(&TopicPartition::new(&*self.topic, index))
                .await?;
            ends.insert(index, answer.compacted_until());
        }
        self.tables = Some((SharedKeys::default(), ends));
        Ok(())
    }

    /// Notes the next records of a partition.
    pub fn note(&mut self, partition: i32, records: &[Record]) -> Result<()> {
        for (key, record) in records
            .iter()
            .filter_map(|it| it.key.as_deref().zip(Some(it)))
        {
            let (offset, value) = (record.offset.unwrap_or_default(), record.value.as_deref());
            self.signs.note(partition, key);
            if let Some((keys, ends)) = &mut self.tables {
                let headers = record.headers.iter().map(|it| &it.0[..]);
                keys.note(
                    [Some(key), value],
                    headers,
                    ends.get(&partition).is_none_or(|it| offset < *it),
                );
            }
            let compared = value.filter(|_| !self.signs.placements.is_empty());
            let version = Version {
                partition: partition as usize,
                timestamp: record.timestamp.unwrap_or(i64::MIN),
                offset,
                is_row: value.is_some(),
                record_key: Vec::new(),
                row: compared.map_or(Vec::new(), |it| murmur2(it).to_be_bytes().into()),
            };
            self.latest
                .add_version(key, &version)
                .map_err(unavailable)?;
        }
        Ok(())
    }

    /// Notes a key that the topic has had.
    pub fn note_former(&mut self, key: &[u8]) {
        self.signs.schemas.note(key);
    }

    /// Whether a record of one table may have replaced that of another.
    pub fn has_shared_keys(&self) -> bool {
        self.tables.as_ref().is_some_and(|it| it.0.are_found())
    }

    /// Whether the topic has records of other tables, and none of this one.
    pub fn has_only_others(&self, table: &str) -> bool {
        self.tables
            .as_ref()
            .is_some_and(|it| it.0.has_only_others(table))
    }

    /// Whether a key has any record.
    pub fn has_key(&mut self, key: &[u8]) -> Result<bool> {
        Ok(self.newest(key)?.is_some())
    }

    /// Returns a key's record with the newest timestamp, and why that may not be the current one.
    pub(super) fn newest(&mut self, key: &[u8]) -> Result<Option<(Version, Option<Obstacle>)>> {
        let versions = self.latest.versions(key).map_err(unavailable)?;
        Ok(self.order(key, versions))
    }

    fn order(&self, key: &[u8], mut versions: Vec<Version>) -> Option<(Version, Option<Obstacle>)> {
        let has_moved = |from: &Version, to: &Version| {
            self.signs.placements.last().is_some_and(|it| {
                it.is_confirmed() && it.has_moved(key, from.partition as i32, to.partition as i32)
            })
        };
        let (other, newest) = (
            order_versions(&mut versions, |_| true, has_moved),
            versions.pop()?,
        );
        let place = |it: &Version| {
            (
                TopicPartition::new(&*self.topic, it.partition as i32),
                it.offset,
            )
        };
        let obstacle =
            other.map(|at| Obstacle::OlderTimestamp([&newest, &versions[at]].map(place)));
        Some((newest, obstacle))
    }

    /// Says why the old record of a deleted key may look current to a consumer that may have missed
    /// a tombstone of the partitions in `holes`.
    pub fn obstacle(&mut self, holes: &BTreeSet<i32>) -> Result<Option<Obstacle>> {
        if !holes.is_empty() && self.signs.schemas.are_several() {
            return Ok(Some(Obstacle::KeySchemas));
        }
        while self.signs.have_moved()
            && let Some(keys) = self.latest.next_keys().map_err(unavailable)?
        {
            for found in keys {
                let Some((newest, unordered)) = self.order(&found.key, found.versions) else {
                    continue;
                };
                self.unordered = self.unordered.take().or(unordered);
                let partition = newest.partition as i32;
                if newest.is_row && holes.iter().any(|it| *it != partition) {
                    self.current.note(partition, &found.key);
                }
            }
        }
        Ok(self.current.have_moved().then_some(Obstacle::MovedKeys))
    }
}
