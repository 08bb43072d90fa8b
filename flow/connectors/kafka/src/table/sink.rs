//! Writes a table to topics.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use flow_connector_api::table::{Context, Sink};
use flow_engine::{CHUNK_ROWS, Encoded};
use flow_format::{Encoder, RecordError};
use flow_model::{Changelog, Row, Value};
use flow_plan::Table;
use flow_state::epoch::{Epoch, Route};
use flow_state::{Result, clock};
use thalweg_client::Client;
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;
use tokio::runtime::Handle;

use super::layout::{Layout, Metadata};
use super::scan::Topics;
use super::writer::{WriterOptions, flush};
use super::{CHANGES_HEADER, KafkaTable, topic_name};
use crate::client::TopicWriter;

/// The metadata that a record can take from its row.
const METADATA: [Metadata; 3] = [Metadata::Topic, Metadata::Timestamp, Metadata::Headers];

/// A key or a value in a buffer; none is null.
type Span = Option<Range<usize>>;

/// Encodes some columns of rows.
struct PartEncoder {
    encoder: Encoder,
    /// The columns to encode, or `None` for the whole row.
    columns: Option<Vec<usize>>,
    /// Whether the one column is a ROW of the format's fields.
    is_row: bool,
    /// Whether NULL in the one column stands for a record without this part.
    is_optional: bool,
    selected: Row,
}

impl PartEncoder {
    fn encode(&mut self, row: &Row, buffer: &mut Vec<u8>) -> Result<Span, RecordError> {
        let row = match &self.columns {
            Some(columns) => {
                self.selected.kind = row.kind;
                Value::clear(&mut self.selected.values);
                for column in columns {
                    row.values[*column].push_to(&mut self.selected.values);
                }
                &self.selected
            }
            None => row,
        };
        let values = match &row.values[..] {
            [Value::Null] if self.is_row || self.is_optional => return Ok(None),
            [whole] if self.is_row => whole.as_list(),
            values => values,
        };
        let start = buffer.len();
        let is_present = self.encoder.encode(row.kind, values, buffer)?;
        Ok(is_present.then_some(start..buffer.len()))
    }
}

/// Encodes rows as the keys and values of records.
struct RecordEncoder {
    key: Option<PartEncoder>,
    value: PartEncoder,
    is_upsert: bool,
    has_metadata: bool,
}

/// The keys and values of some rows.
#[derive(Default)]
struct Records {
    buffer: Vec<u8>,
    spans: Vec<(Span, Span)>,
    /// The rows, if the table has metadata columns.
    rows: Vec<Vec<Value>>,
}

impl RecordEncoder {
    fn new(layout: &Layout) -> Self {
        let encoder = |part: &super::layout::Part, is_optional| PartEncoder {
            encoder: part.format.encoder(),
            columns: part
                .columns
                .iter()
                .copied()
                .ne(0..layout.width)
                .then(|| part.columns.clone()),
            is_row: part.is_row,
            is_optional,
            selected: Row::insert(Vec::new()),
        };
        Self {
            key: layout
                .key
                .as_ref()
                .map(|key| encoder(key, layout.has_row_per_record)),
            value: encoder(&layout.value, false),
            is_upsert: layout.is_upsert,
            has_metadata: METADATA.iter().any(|it| layout.column_of(*it).is_some()),
        }
    }

    fn encode(&mut self, rows: &mut [Row], records: &mut Records) -> Result<(), RecordError> {
        records.buffer.clear();
        records.spans.reserve(rows.len());
        for row in rows {
            let key = self
                .key
                .as_mut()
                .map_or(Ok(None), |key| key.encode(row, &mut records.buffer))?;
            let value = if self.is_upsert && !row.kind.adds() {
                None
            } else {
                self.value.encode(row, &mut records.buffer)?
            };
            records.spans.push((key, value));
            let mut values = std::mem::take(&mut row.values);
            if self.has_metadata {
                records.rows.push(values);
            } else {
                Value::clear(&mut values);
            }
        }
        Ok(())
    }
}

/// The topics that a table writes, opened on first use.
struct Destinations {
    runtime: Handle,
    client: Arc<Client>,
    allowed: Topics,
    /// The configs of the topics that do not exist yet.
    configs: &'static [(&'static str, &'static str)],
    options: WriterOptions,
    writers: Vec<TopicWriter>,
    by_name: BTreeMap<String, usize>,
}

impl Destinations {
    fn writer(&mut self, name: Option<&str>) -> Result<&mut TopicWriter> {
        let index = match name {
            None if self.allowed.single().is_some() => 0,
            None => return Err("the 'topic' metadata column is NULL".to_owned().into()),
            Some(name) => match self.by_name.get(name) {
                Some(index) => *index,
                None => self.open(name)?,
            },
        };
        Ok(&mut self.writers[index])
    }

    fn open(&mut self, name: &str) -> Result<usize> {
        if !self.allowed.contains(name) {
            return Err(format!(
                "the 'topic' metadata column is '{name}', which is not one of the table's topics"
            )
            .into());
        }
        self.by_name.insert(topic_name(name)?, self.writers.len());
        let writer = (self.options).open(&self.runtime, &self.client, name, self.configs)?;
        self.writers.push(writer);
        Ok(self.writers.len() - 1)
    }
}

/// The sink of a `kafka` or `upsert-kafka` table.
pub struct KafkaSink {
    layout: Layout,
    encoder: RecordEncoder,
    /// Keeps its memory from one write to the next.
    records: Records,
    /// The columns of [`METADATA`].
    metadata: [Option<usize>; 3],
    destinations: Destinations,
    route: Route,
    /// Whether its records get [`CHANGES_HEADER`].
    marks_changes: bool,
}

impl KafkaSink {
    pub(crate) fn open(planned: &Table, context: &Context) -> Result<Self> {
        let table = KafkaTable::open(planned, context)?;
        let (client, mut route) = table.connect(context)?;
        if !table.is_transactional {
            route = Route::Direct(Arc::clone(&client));
        } else if matches!(route, Route::Direct(_)) {
            tracing::warn!(
                "table `{}` is not in the cluster that holds the job's state, so it is written at least once",
                planned.name
            );
        }
        let mut destinations = Destinations {
            runtime: context.runtime.clone(),
            client,
            allowed: table.scan.topics.clone(),
            configs: table.topic_configs(),
            options: table.writer,
            writers: Vec::new(),
            by_name: BTreeMap::new(),
        };
        if let Some(name) = table.scan.topics.single() {
            destinations.open(name)?;
        }
        if table.owns_topic {
            for part in table.layout.key.iter().chain([&table.layout.value]) {
                part.format.register()?;
            }
        }
        Ok(Self {
            encoder: RecordEncoder::new(&table.layout),
            records: Records::default(),
            metadata: METADATA.map(|metadata| table.layout.column_of(metadata)),
            destinations,
            route,
            marks_changes: (table.owns_topic || table.marks_changes)
                && table.changelog()? != Changelog::Append,
            layout: table.layout,
        })
    }

    /// Writes a row in place of an `earlier` record, of which it keeps all but the `changed` columns.
    pub fn replace(
        &mut self,
        earlier: &flow_connector_api::Record,
        row: Row,
        changed: &[&str],
    ) -> Result<()> {
        let part = &self.layout.value;
        let values = Vec::from_iter(part.columns.iter().map(|at| row.values[*at].clone()));
        let mut records = Records::default();
        self.encoder.encode(&mut [row], &mut records)?;
        let [key, own] =
            <[Span; 2]>::from(records.spans.remove(0)).map(|span| Some(&records.buffer[span?]));
        let amend = |(earlier, own)| part.format.amend(earlier, own, &values, changed);
        let value = earlier.value.as_deref().zip(own).map(amend).transpose();
        let value = value.map_err(|cause| {
            format!(
                "cannot change the record at offset {}: {cause}",
                earlier.offset.unwrap_or_default()
            )
        })?;

        let kept = earlier.headers.iter().filter(|it| it.0 != CHANGES_HEADER);
        let mut headers = Vec::from_iter(kept.map(|(name, value)| (&name[..], value.as_deref())));
        headers.extend(
            self.marks_changes
                .then_some((CHANGES_HEADER, Some(&b""[..]))),
        );
        self.destinations.writer(None)?.push_borrowed(&NewRecord {
            timestamp: Timestamp(clock::now_ms()),
            key,
            value: value.as_deref().or(own),
            headers: &headers,
        });
        Ok(())
    }

    /// Moves the records into the batches of their partitions.
    fn push(&mut self, records: &mut Records) -> Result<()> {
        let now_ms = clock::now_ms();
        let mut headers = Vec::new();
        let bytes = |span: Span| span.map(|span| &records.buffer[span]);
        let rows = std::mem::take(&mut records.rows);
        for (index, (key, value)) in records.spans.drain(..).enumerate() {
            let [topic, timestamp, header_map] = self.metadata.map(|column| {
                let column = column?;
                Some(&rows[index][column]).filter(|value| !value.is_null())
            });
            let millis = timestamp.map_or(now_ms, |value| value.as_timestamp().millis);
            if millis < 0 {
                return Err(format!(
                    "the record timestamp {} is before 1970",
                    clock::format_ms(millis)
                )
                .into());
            }
            headers.clear();
            if let Some(map) = header_map {
                let entries = map
                    .as_map()
                    .iter()
                    .filter(|(name, value)| !name.is_null() && !value.is_null());
                headers
                    .extend(entries.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))));
            }
            headers.extend(
                self.marks_changes
                    .then_some((CHANGES_HEADER, Some(&b""[..]))),
            );
            let record = NewRecord {
                timestamp: Timestamp(millis),
                key: bytes(key),
                value: bytes(value),
                headers: &headers,
            };
            self.destinations
                .writer(topic.map(Value::as_str))?
                .push_borrowed(&record);
        }
        Ok(())
    }
}

/// Finds the rows that a table with one topic would refuse. It writes no record, and registers no schema.
pub struct Trial {
    sink: KafkaSink,
    record_bytes_max: usize,
}

impl Trial {
    /// The length, the times and the header of a record.
    const OVERHEAD_BYTES: usize = 24 + CHANGES_HEADER.len();

    /// Takes the limit of the topic as it is now.
    pub fn open(planned: &Table, context: &Context) -> Result<Self> {
        let mut table = planned.clone();
        super::registry::register_nothing(&mut table.options);
        let mut sink = KafkaSink::open(&table, context)?;
        // The brokers measure a batch after its compression.
        let record_bytes_max = match table.options.get("properties.compression.type") {
            None | Some("none") => sink.destinations.writer(None)?.limits().record_bytes_max,
            Some(_) => usize::MAX,
        };
        Ok(Self {
            sink,
            record_bytes_max,
        })
    }

    /// Fails if the row cannot be encoded, or its record is too large.
    pub fn check(&mut self, row: Row) -> Result<()> {
        let KafkaSink {
            encoder, records, ..
        } = &mut self.sink;
        encoder.encode(&mut [row], records)?;
        records.spans.clear();
        records.rows.clear();
        match records.buffer.len() + Self::OVERHEAD_BYTES {
            bytes if bytes <= self.record_bytes_max => Ok(()),
            bytes => Err(format!("a row has {bytes} bytes, more than max.message.bytes of its topic allows; raise that limit, or select less").into()),
        }
    }
}

impl Sink for KafkaSink {
    fn write(&mut self, mut rows: Vec<Row>) -> Result<()> {
        let mut records = std::mem::take(&mut self.records);
        for chunk in rows.chunks_mut(CHUNK_ROWS) {
            self.encoder.encode(chunk, &mut records)?;
            self.push(&mut records)?;
        }
        self.records = records;
        Ok(())
    }

    fn encoder(&self) -> Option<flow_engine::Encoder> {
        let (mut encoder, mut last_bytes) = (RecordEncoder::new(&self.layout), 0);
        Some(Box::new(move |mut rows| {
            let mut records = Records {
                buffer: Vec::with_capacity(last_bytes + last_bytes / 4),
                ..Records::default()
            };
            let encoded = encoder.encode(&mut rows, &mut records);
            last_bytes = records.buffer.len();
            Box::new(encoded.map(|()| records))
        }))
    }

    fn write_encoded(&mut self, rows: Encoded) -> Result<()> {
        let encoded = rows.downcast::<Result<Records, RecordError>>();
        self.push(&mut (*encoded.expect("its own encoder has made them"))?)
    }

    fn flush(&mut self, epoch: &mut Epoch) -> Result<()> {
        self.destinations
            .writers
            .iter_mut()
            .try_for_each(|writer| flush(writer, &self.route, epoch))
    }

    fn buffered_bytes(&self) -> usize {
        self.destinations
            .writers
            .iter()
            .map(TopicWriter::bytes)
            .sum()
    }
}
