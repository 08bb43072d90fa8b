//! A connector's view of the [`Consumer`]: one topic, named positions and owned records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::source::{Positions, position};
use flow_connector_api::{Error, Record, Result};
use serde::Deserialize;
use serde_json::Value;
use thalweg_client::{
    Client, Fetched, FetcherConfig, LeaderEpochs, OffsetAt, Topic, TopicPartition,
};

use super::{Consumer, Event, Position, Recovery};

/// The name of the position that identifies the topic. Offsets are named by their partition's
/// number.
pub const TOPIC_ID: &str = "topic";
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);

/// The partitions to read; all if none.
#[derive(Clone, Default, Deserialize)]
#[serde(try_from = "Value")]
pub struct Partitions(Option<Vec<i32>>);

impl TryFrom<Value> for Partitions {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let list = match value {
            _ if value == "all" => return Ok(Self(None)),
            Value::Array(_) => value,
            one => vec![one].into(),
        };
        let numbers = serde_json::from_value(list).map(Some).map(Self);
        numbers.map_err(|_| "expected `all`, a partition's number, or a list of them")
    }
}

/// Where a connector starts when it has no stored offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
pub enum Start {
    /// Reading starts at this offset.
    Absolute(i64),
    /// This far behind the first offset.
    FromBeginning(i64),
    /// This far before the end.
    FromEnd(i64),
}

impl TryFrom<Value> for Start {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let number = |key| value[key].as_i64().filter(|number| *number >= 0);
        let start = match value.as_str() {
            Some("beginning") => Some(Self::FromBeginning(0)),
            Some("end") => Some(Self::FromEnd(0)),
            _ => (number("absolute").map(Self::Absolute))
                .or(number("from-beginning").map(Self::FromBeginning))
                .or(number("from-end").map(Self::FromEnd)),
        };
        start.ok_or("expected `beginning`, `end`, or `absolute`, `from-beginning` or `from-end` with a number")
    }
}

/// What to read of a topic.
#[derive(Clone)]
pub struct ReaderOptions {
    /// The partitions to read.
    pub partitions: Partitions,
    /// Where a partition without a stored offset starts.
    pub start: Start,
    /// Bytes for each partition in a response.
    pub fetch_bytes: i32,
}

/// The next records of a partition. The offset can advance without any.
pub struct Polled {
    /// The partition.
    pub partition: i32,
    /// Its records.
    pub records: Vec<Record>,
    /// The offset behind them.
    pub next_offset: i64,
    /// The leader epochs that [`epoch_position`] needs, for any offset up to the next one.
    pub leader_epochs: LeaderEpochs,
}

/// The position to store beside a partition's offset, by which a truncation of the log is noticed.
/// It repeats the offset, to which alone the epochs apply.
pub fn epoch_position(
    partition: i32,
    offset: i64,
    epochs: &LeaderEpochs,
) -> (String, Option<Value>) {
    let value = (!epochs.is_empty()).then(|| serde_json::json!([offset, epochs]));
    (epoch_name(partition), value)
}

fn epoch_name(partition: i32) -> String {
    format!("epochs {partition}")
}

/// A consumer of one topic.
pub struct TopicReader {
    client: Arc<Client>,
    topic: Arc<Topic>,
    consumer: Consumer,
    /// The stored offset and leader epochs of the partitions that have them.
    epochs: BTreeMap<i32, (i64, LeaderEpochs)>,
    warnings: Vec<String>,
    lags: BTreeMap<i32, u64>,
    /// The topic's id, to be stored as [`TOPIC_ID`].
    pub id: String,
    /// The stored or initial offset of each partition. Nothing is read before [`Self::seek`].
    pub starts: BTreeMap<i32, i64>,
}

impl TopicReader {
    /// Finds the partitions and their offsets. If a log no longer fits them, the reader fails, or
    /// moves as `recovery` allows and then has [warnings](Self::take_warnings).
    pub async fn open(
        client: &Arc<Client>,
        name: &str,
        options: &ReaderOptions,
        positions: &Positions,
        recovery: Recovery,
    ) -> Result<Self> {
        let topic = client.find_topic(name).await?;
        let topic = topic.ok_or_else(|| format!("topic '{name}' does not exist"))?;
        let (mut origin, mut start) = (Position::new(&topic, 0), options.start);
        if let Some(topic_id) = position(positions, TOPIC_ID)? {
            origin = Position { topic_id, ..origin }.resume_in(&topic)?;
            // A partition without an offset is new.
            start = Start::FromBeginning(0);
        }

        let all = 0..topic.partitions.len() as i32;
        let chosen = options.partitions.0.clone();
        let chosen = chosen.unwrap_or_else(|| all.clone().collect());
        if let Some(missing) = chosen.iter().find(|index| !all.contains(index)) {
            return Err(format!("topic '{name}' has no partition {missing}").into());
        }

        let mut epochs = BTreeMap::new();
        let stable = client.list_offsets(name, &chosen, OffsetAt::LastStable);
        let (stable, mut starts) = (stable.await?, BTreeMap::new());
        for (index, bounds) in client.bounds(name, &chosen).await? {
            let end = stable.get(&index).copied().flatten().unwrap_or(bounds.end);
            let initial = match start {
                Start::Absolute(offset) => offset,
                Start::FromBeginning(distance) => bounds.start.saturating_add(distance),
                Start::FromEnd(distance) => end - distance,
            };
            let stored = position(positions, &index.to_string())?;
            starts.insert(index, stored.unwrap_or(initial.min(end).max(bounds.start)));
            epochs.extend(position(positions, &epoch_name(index))?.map(|stored| (index, stored)));
        }

        let config = FetcherConfig {
            partition_bytes_max: options.fetch_bytes,
            ..FetcherConfig::default()
        };
        Ok(Self {
            client: Arc::clone(client),
            topic,
            consumer: Consumer::new(client, config, recovery, Some(DISCOVERY_INTERVAL)),
            epochs,
            warnings: Vec::new(),
            lags: BTreeMap::new(),
            id: origin.topic_id,
            starts,
        })
    }

    /// The stored leader epochs of a partition.
    pub fn stored_epochs(&self, partition: i32) -> LeaderEpochs {
        let stored = self.epochs.get(&partition);
        let stored = stored.filter(|(at, _)| self.starts.get(&partition) == Some(at));
        stored.map(|(_, it)| it.clone()).unwrap_or_default()
    }

    /// Reads a partition from this offset on. The stored epochs must reach that far.
    pub fn seek(&mut self, partition: i32, offset: i64) {
        let position = Position {
            leader_epochs: self.stored_epochs(partition),
            ..Position::new(&self.topic, offset)
        };
        let partition = TopicPartition::new(self.topic.name.as_str(), partition);
        self.consumer.seek(partition, &position);
    }

    /// Waits for records. Added partitions make the topic [unavailable](Error::Unavailable), so
    /// that it is opened again. Cancel safe.
    pub async fn poll(&mut self) -> Result<Vec<Polled>> {
        match self.consumer.poll().await? {
            Event::Fetched(responses) => {
                let responses = responses.into_iter();
                let polled = responses.map(|(fetched, epochs)| self.take(&fetched, epochs));
                return polled.collect();
            }
            Event::Moved(warning) => self.warnings.push(warning),
            Event::DiscoveryDue => {
                self.check_partitions().await?;
                self.consumer.set_discovered();
            }
        }
        Ok(Vec::new())
    }

    /// How many partitions the topic had when the reader was opened.
    pub fn partition_count(&self) -> usize {
        self.topic.partitions.len()
    }

    /// Fails like [`Self::poll`] if partitions were added, whose changes may belong before those read.
    pub async fn check_partitions(&self) -> Result<()> {
        let topic = self.client.refreshed(&self.topic.name, false).await?;
        if topic.partitions.len() > self.partition_count() {
            let message = format!("topic '{}' has new partitions", topic.name);
            return Err(Error::Unavailable(message));
        }
        Ok(())
    }

    fn take(&mut self, fetched: &Fetched, leader_epochs: LeaderEpochs) -> Result<Polled> {
        let (partition, mut records) = (fetched.partition.partition, Vec::new());
        fetched.for_each(|record| {
            records.push(record.into());
            Ok::<_, Error>(())
        })?;

        let lag = (fetched.end_offset - fetched.next_offset).max(0);
        self.lags.insert(partition, lag as u64);
        Ok(Polled {
            partition,
            records,
            next_offset: fetched.next_offset,
            leader_epochs,
        })
    }

    /// Says which positions were moved since the last call.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    /// Stops or resumes fetching a partition. A response in flight is still returned.
    pub fn set_paused(&mut self, partition: i32, is_paused: bool) {
        let partition = TopicPartition::new(self.topic.name.as_str(), partition);
        self.consumer.set_paused(&partition, is_paused);
    }

    /// The offsets from this one on that a partition's responses have skipped are those of
    /// transaction markers and aborted records.
    pub fn holes_end(&self, partition: i32) -> i64 {
        let partition = TopicPartition::new(self.topic.name.as_str(), partition);
        self.consumer.holes_end(&partition)
    }

    /// Whether the latest response of a partition has left records to read.
    pub fn is_behind(&self, partition: i32) -> bool {
        self.lags.get(&partition) != Some(&0)
    }

    /// Offsets not yet read.
    pub fn lag(&self) -> u64 {
        self.lags.values().sum()
    }
}
