//! Samples the oldest and newest records of a topic, to infer the formats of its keys and values.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flow_format::json::outline;
use flow_format::{Fault, HeaderIds};
use flow_kafka::table::CHANGES_HEADER;
use flow_model::Field;
use flow_state::{Error, Result, clock};
use futures::TryStreamExt;
use thalweg_client::{Fetched, OffsetAt};

use super::json_shape::JsonShape;
pub use super::json_shape::{Guess, UntypedField};
use super::lock;
use super::records::{Extent, Records};
use super::stored::TableStates;
use super::typed::Newest;

const PARTITIONS_MAX: usize = 8;
/// How long a topic is searched for its first value, if its ends have none.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);
/// Records that are kept as examples: of how many schemas, and how many of each.
const SCHEMAS_MAX: usize = 32;
const EXAMPLES_MAX: usize = 8;
/// The size limit of an example record, which only the first example of a schema may exceed.
const EXAMPLE_BYTES_MAX: usize = 16 << 10;

/// The place of a record that a job could not decode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadRecord {
    /// The topic and the partition, as in `orders-0`.
    pub(crate) partition: String,
    pub(crate) offset: i64,
    /// Whether a replay has met it. That cannot read on to a record which corrects it.
    pub is_in_replay: bool,
}

/// Whether the keys, or the values, start with the id of a schema.
#[derive(Clone, Default)]
pub(super) struct Framing {
    with_id: usize,
    without_id: usize,
    /// By their id, and by the bytes that name the message if they are Protobuf.
    examples: BTreeMap<i32, BTreeMap<Vec<u8>, Arc<[u8]>>>,
    /// Examples whose schema is named in a header, by that header.
    with_header: BTreeMap<Vec<u8>, Arc<[u8]>>,
}

impl Framing {
    /// Makes ordinary examples of those with a header. Those of unknown schemas are left out.
    pub(super) fn resolve_headers(&mut self, ids: &mut HeaderIds) -> Result<()> {
        for (header, bytes) in std::mem::take(&mut self.with_header) {
            match ids.prefixed(Some(&header), &bytes) {
                Ok(prefixed) => self.learn(None, &prefixed),
                Err(error) if error.fault == Fault::Outage => return Err(error.into()),
                Err(_) => {}
            }
        }
        Ok(())
    }

    fn learn(&mut self, header: Option<&[u8]>, bytes: &[u8]) {
        if let Some(header) = header {
            self.with_id += 1;
            if self.with_header.len() < SCHEMAS_MAX && !self.with_header.contains_key(header) {
                self.with_header.insert(header.to_vec(), bytes.into());
            }
            return;
        }
        let [0, a, b, c, d, payload @ ..] = bytes else {
            self.without_id += 1;
            return;
        };
        self.with_id += 1;
        let id = i32::from_be_bytes([*a, *b, *c, *d]);
        if self.examples.len() < SCHEMAS_MAX || self.examples.contains_key(&id) {
            let examples = self.examples.entry(id).or_default();
            let has_room = examples.len() < EXAMPLES_MAX && bytes.len() <= EXAMPLE_BYTES_MAX;
            if has_room || examples.is_empty() {
                let length = payload
                    .first()
                    .map_or(0, |count| 1 + usize::from(count / 2));
                let indexes = payload[..length.min(payload.len()).min(4)].to_vec();
                examples.entry(indexes).or_insert_with(|| bytes.into());
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.with_id + self.without_id == 0
    }

    /// Also if nothing was seen, since the registry may then know more.
    pub(super) fn may_have_schema(&self) -> bool {
        self.with_id >= self.without_id
    }

    /// Records with the id of their schema, newest schema first.
    pub(super) fn examples(&self) -> impl Iterator<Item = (i32, &[u8])> {
        let by_id = self.examples.iter().rev();
        by_id.flat_map(|(id, records)| records.values().map(|record| (*id, &record[..])))
    }
}

/// What the sampled records show about the formats of a topic.
#[derive(Default)]
pub struct Sample {
    shape: JsonShape,
    pub(super) newest: Newest,
    pub(super) keys: Framing,
    pub(super) values: Framing,
    /// Whether the records are the changes of a job's table.
    pub(super) has_changes: bool,
    /// Whether the topic's policy keeps only the last record of each key.
    pub(super) is_compacted: bool,
    /// Whether it is a broker's view that can leave out the last record of a key.
    pub(super) is_filtered: bool,
    /// The topic as it was when it was last sampled.
    extent: Option<Extent>,
}

impl Sample {
    /// Adds about `count` of the oldest and of the newest records that were added since the last
    /// time. `stored` is what is stored with the topic, if the caller has just read that.
    pub async fn update(
        sample: &Mutex<Self>,
        records: &Arc<Records>,
        topic: &str,
        count: usize,
        stored: Option<&TableStates>,
    ) -> Result<()> {
        let extent = records.extent(topic, OffsetAt::Earliest).await?;
        let earlier = lock(sample).extent.clone();
        let is_same_topic = |earlier: &Extent| earlier.topic_id == extent.topic_id;
        if earlier.as_ref().is_some_and(|it| !is_same_topic(it)) {
            *lock(sample) = Self::default();
        }

        let has_grown = earlier.as_ref().is_none_or(|it| it.ranges != extent.ranges);
        for end in ends(&extent, earlier.filter(is_same_topic), count) {
            let mut chunks = records.read(end);
            while let Some(chunk) = chunks.try_next().await? {
                lock(sample).learn(&chunk)?;
            }
        }
        // Compaction can leave nothing but holes and tombstones at both ends.
        let (mut chunks, started) = (records.read(extent.clone()), clock::now());
        while has_grown
            && lock(sample).values.is_empty()
            && started.elapsed() < SEARCH_TIME_MAX
            && let Some(chunk) = chunks.try_next().await?
        {
            lock(sample).learn(&chunk)?;
        }
        let stored = match stored {
            Some(stored) => stored,
            None => &TableStates::read(&records.client, topic).await?,
        };
        let is_compacted = stored.is_compacted(&records.client, topic).await?;
        let mut sample = lock(sample);
        (sample.extent, sample.newest.described) = (Some(extent), stored.captured(topic));
        (sample.is_compacted, sample.is_filtered) = (is_compacted, stored.is_filtered);
        Ok(())
    }

    /// Adds `count` records from `first` on, if that is in this topic.
    pub(super) async fn add_from(
        sample: &Mutex<Self>,
        records: &Arc<Records>,
        first: &BadRecord,
        count: usize,
    ) -> Result<()> {
        let Some(mut extent) = lock(sample).extent.clone() else {
            return Ok(());
        };
        extent.ranges.retain(|index, range| {
            range.start = range.start.max(first.offset);
            range.end = range.end.min(range.start.saturating_add(count as i64));
            format!("{}-{index}", extent.topic) == first.partition
        });
        let mut chunks = records.read(extent);
        while let Some(chunk) = chunks.try_next().await? {
            lock(sample).learn(&chunk)?;
        }
        Ok(())
    }

    /// Adds the records of a chunk to the sample.
    pub fn learn(&mut self, chunk: &Fetched) -> Result<()> {
        chunk.for_each(|record| {
            if record.offset.value() < chunk.next_offset {
                self.has_changes |= record
                    .headers
                    .into_iter()
                    .any(|it| it.key == CHANGES_HEADER);
                let header =
                    |is_key| HeaderIds::header(is_key, record.headers.map(|it| (it.key, it.value)));
                if let Some(key) = record.key {
                    self.keys.learn(header(true), key);
                }
                if let Some(value) = record.value {
                    self.values.learn(header(false), value);
                    let json = outline(value);
                    self.shape.learn(&json);
                    self.newest.learn(&record, &json);
                }
            }
            Ok::<_, Error>(())
        })
    }

    /// Returns those of the [guessed](Self::guess) fields, at any depth, that have had only NULLs.
    pub(crate) fn untyped_fields(&self) -> Vec<UntypedField> {
        self.shape.untyped()
    }

    /// Returns the columns of the values that are JSON objects.
    pub fn guess(&self) -> Guess {
        let mut guess = self.shape.guess();
        // An empty captured topic already has the columns of its events.
        if guess.fields.is_empty() && self.newest.described.is_some() {
            guess.unchecked = ["before", "after", "op"].map(str::to_owned).into();
            let names = guess.unchecked.iter();
            guess.fields =
                Vec::from_iter(names.map(|it| Field::new(it, flow_model::DataType::String)));
        }
        guess
    }
}

/// The oldest and the newest of the records that `sampled` did not have.
fn ends(extent: &Extent, sampled: Option<Extent>, count: usize) -> [Extent; 2] {
    let added = extent.ranges.iter().map(|(index, range)| {
        let seen = sampled
            .as_ref()
            .and_then(|sampled| sampled.ranges.get(index));
        (
            *index,
            range.start.max(seen.map_or(0, |seen| seen.end))..range.end,
        )
    });
    let added: Vec<_> = added
        .filter(|(_, range)| !range.is_empty())
        .take(PARTITIONS_MAX)
        .collect();
    let count = (count / added.len().max(1)) as i64;
    let ends = added.into_iter().map(|(index, range)| {
        let middle = range.end.min(range.start + count);
        (
            (index, range.start..middle),
            (index, middle.max(range.end - count)..range.end),
        )
    });
    let (oldest, newest) = ends.unzip();
    [oldest, newest].map(|ranges| Extent {
        ranges,
        ..extent.clone()
    })
}
