//! Stages one record at a time, in the format that the connector names.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use flow_connector_api::table_sink::{RecordFormat, TableSink};
use flow_connector_api::{Context, Error, Record, Result, external_name};
use flow_format::Registry;
use flow_kafka::reconcile::Obstacle;
use flow_kafka::table::CHANGES_HEADER;
use flow_model::{DataType, Field, Value};
use iceberg::spec::Type;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Origin;
use super::envelope::EnvelopeReader;
use super::input::{Input, TypedRow, parse_json, unwrapped};
use super::json::read_text;
use super::origin::{bytes, describe};
use super::plan::Plan;
use super::registered::Schemas;
use super::shortcut::Shortcut;
use super::stored::StoredRows;
use super::target::{ORIGIN, Target, key_row};
use crate::catalog::{Catalog, Config};
use crate::commit::{Offsets, has_other_writers, writers_ending_in};
use crate::schema::Layout;
use crate::write::{Arrival, Settings, TableWriter};

/// An open `iceberg-sink`. After any error but [`Rejected`](Error::Rejected), it is dropped.
pub struct TopicSink<'a> {
    format: RecordFormat,
    awaits_key: bool,
    target: Target,
    stored: Option<StoredRows>,
    schemas: Schemas,
    envelopes: EnvelopeReader<'a>,
    shortcut: Shortcut,
    raw_fields: [Field; 1],
    raw_layout: OnceCell<Layout>,
    /// The newest timestamp of the deletions that came before the table, and so before the types
    /// by which their keys could be noted.
    unnoted_until: Option<i64>,
}

/// What follows the job's name in the id of a writer.
fn topic_suffix(context: &Context) -> String {
    format!(".{}.{}", context.topic, context.topic_id)
}

/// Returns the row that a record's key names. In a table with a stored definition, NULL is a key too.
fn whole_key(writer: &TableWriter, key: &Input<'_>, is_stored: bool) -> Result<Option<Vec<Value>>> {
    let (columns, names) = (writer.schema().as_struct().fields(), key.names());
    let is_named = |at: &usize| names.iter().any(|it| *it == columns[*at].name);
    if !is_stored || !writer.key().iter().all(is_named) {
        return key_row(writer, Some(key));
    }
    let mut row = vec![Value::Null; columns.len()];
    for at in writer.key() {
        row[*at] = key.get(&columns[*at]).map_err(Error::Rejected)?;
    }
    Ok(Some(row))
}

impl<'a> TopicSink<'a> {
    /// Loads the table if it exists.
    pub async fn open(
        section: &'a TableSink,
        context: &'a Context,
        registry: Arc<dyn Registry>,
        memory_bytes: usize,
    ) -> Result<Self> {
        let config = Config::from_options(&section.catalog(Some(&context.secrets))?)?;
        let settings = Settings {
            writer_id: format!("{}{}", external_name(&context.name), topic_suffix(context)),
            memory_bytes,
            key: section.key().to_vec(),
        };
        Ok(Self {
            format: section.format,
            awaits_key: section.awaits_key,
            target: Target::open(
                Catalog::new(&config)?,
                Plan::new(section)?,
                settings,
                &context.topic,
            )
            .await?,
            stored: section
                .stored
                .as_ref()
                .and_then(|it| Some(StoredRows::new(it.definition.as_ref()?, &it.columns)))
                .transpose()?,
            schemas: Schemas::new(registry),
            envelopes: EnvelopeReader::new(section, context),
            shortcut: Shortcut::default(),
            raw_fields: [Field::new("value", DataType::Bytes)],
            raw_layout: OnceCell::new(),
            unnoted_until: None,
        })
    }

    /// Returns the table's writer, or `None` until the table exists.
    pub fn writer(&mut self) -> Option<&mut TableWriter> {
        self.target.writer.as_mut()
    }

    /// Whether the next commit replaces all rows, such as those of an earlier topic of the same name.
    pub(crate) fn replaces_rows(&self) -> bool {
        self.target
            .writer
            .as_ref()
            .is_some_and(TableWriter::is_truncated)
    }

    /// Gives the table the types that its view has now, unless Iceberg can widen it to those. `is_whole`
    /// says whether the topic still has all rows.
    pub(crate) async fn follow_types(&mut self, is_whole: bool) -> Result<()> {
        match self.stored {
            Some(_) => self.target.follow_types(is_whole).await,
            None => Ok(()),
        }
    }

    /// The jobs that have written the connector's topic to the table, each with its offsets.
    pub fn jobs(&self, context: &Context) -> Result<BTreeMap<String, Offsets>> {
        let Some(writer) = &self.target.writer else {
            return Ok(BTreeMap::new());
        };
        Ok(writers_ending_in(
            &writer.table().metadata,
            &topic_suffix(context),
        )?)
    }

    /// Whether the topic is compacted by another key than the table's, as a recalled record shows.
    pub(crate) fn has_recalled_other_key(&self) -> bool {
        self.envelopes.gaps.has_recalled_other_key.get()
    }

    /// Whether the table's metadata shows that it may have rows of another writer.
    pub(crate) fn has_other_writers(&self) -> bool {
        let (id, writer) = (&self.target.settings.writer_id, self.target.writer.as_ref());
        writer.is_some_and(|it| has_other_writers(&it.table().metadata, id))
    }

    fn compaction_property(&self) -> String {
        format!("thalweg.compaction.{}", self.target.settings.writer_id)
    }

    /// What the connector has stored in the table about the compaction of its topic.
    pub fn compaction_note<T: DeserializeOwned + Default>(&self) -> Result<T> {
        let (key, writer) = (self.compaction_property(), self.target.writer.as_ref());
        match writer.and_then(|it| it.table().metadata.properties().get(&key)) {
            Some(text) => serde_json::from_str(text)
                .map_err(|cause| format!("'{key}' is damaged: {cause}").into()),
            None => Ok(T::default()),
        }
    }

    /// Makes the next commit store [`Self::compaction_note`], which thus outlives a reset.
    pub fn set_compaction_note(&mut self, note: &impl Serialize) {
        let key = self.compaction_property();
        if let Some(writer) = self.writer() {
            writer.set_property(key, serde_json::json!(note).to_string());
        }
    }

    /// Returns whether the record changes the table.
    pub async fn stage(&mut self, record: &Record, origin: Origin<'_>) -> Result<bool> {
        if self.awaits_key && record.headers.iter().any(|it| it.0 == CHANGES_HEADER) {
            let cause = "the topic has the changes of a table, but no definition that tells its key; `key` names it";
            return Err(Error::Unavailable(cause.to_owned()));
        }
        let arrival = (!origin.is_only_partition).then_some(Arrival {
            partition: origin.partition,
            timestamp: record.timestamp.unwrap_or(i64::MIN),
            is_recalled: origin.is_recalled,
        });
        self.target.set_arrival(arrival);
        let is_change = self.stage_change(record, origin).await?;

        let timestamp = arrival.map(|it| it.timestamp);
        match &self.target.writer {
            None => self.unnoted_until = self.unnoted_until.max(timestamp),
            Some(writer) if timestamp < self.unnoted_until && !writer.key().is_empty() => {
                let cause =
                    "timestamps go back, so the deletions before the first row are read again";
                return Err(Error::Unavailable(cause.to_owned()));
            }
            Some(_) => {}
        }
        Ok(is_change)
    }

    async fn stage_change(&mut self, record: &Record, origin: Origin<'_>) -> Result<bool> {
        if let Some(stored) = &mut self.stored {
            return match stored.read(record, &mut self.target).await? {
                None => Ok(false),
                Some((true, row)) => self.put(row, record, origin),
                Some((false, row)) => self.target.created().delete(&row).map(|()| true),
            };
        }
        let record = &*match self.format {
            RecordFormat::Avro | RecordFormat::Protobuf | RecordFormat::DebeziumAvro => {
                self.schemas.prefixed(record)?
            }
            RecordFormat::Json | RecordFormat::DebeziumJson | RecordFormat::Raw => {
                std::borrow::Cow::Borrowed(record)
            }
        };
        let target = &mut self.target;
        let row = match (self.format, record.value.as_deref()) {
            (RecordFormat::DebeziumJson, _) => {
                return Box::pin(self.envelopes.stage_json(target, record, origin)).await;
            }
            (RecordFormat::DebeziumAvro, _) => {
                return Box::pin(self.envelopes.stage_avro(
                    target,
                    &mut self.schemas,
                    record,
                    origin,
                ))
                .await;
            }
            (RecordFormat::Raw, value) => {
                let row = TypedRow {
                    fields: &self.raw_fields,
                    values: &[bytes(value)],
                    layout: &self.raw_layout,
                };
                target.row(&Input::Typed(row), &[]).await?
            }
            (RecordFormat::Json | RecordFormat::Avro | RecordFormat::Protobuf, None) => {
                return self.delete(record.key.as_deref());
            }
            (RecordFormat::Json, Some(value)) => {
                let shortcut = &mut self.shortcut;
                if let Some(writer) = target.writer.as_mut().filter(|it| it.key().is_empty())
                    && let Some(row) = shortcut.read(writer.schema(), record, origin.partition)
                {
                    return writer.append_packed(row).map(|()| true);
                }
                let members = parse_json(value).map_err(Error::Rejected)?;
                target.row(&Input::plain(members), origin.later).await?
            }
            (RecordFormat::Avro | RecordFormat::Protobuf, Some(value)) => {
                let decoded = self.schemas.decode(value)?;
                target
                    .row(&Input::Typed(TypedRow::of(&decoded)), &[])
                    .await?
            }
        };

        if origin.may_replace_unread {
            self.check_record_key(record, &row, origin)?;
        }
        self.put(row, record, origin)
    }

    fn put(&mut self, mut row: Vec<Value>, record: &Record, origin: Origin<'_>) -> Result<bool> {
        let writer = self.target.created();
        let columns = writer.schema().as_struct().fields();
        if let Some((column, value)) = columns
            .iter()
            .zip(&mut row)
            .rfind(|(it, _)| it.name == ORIGIN)
            && let Type::Struct(members) = &*column.field_type
        {
            *value = describe(record, origin.partition, members.fields());
        }
        writer.put(row).map(|()| true)
    }

    /// Reports a gap unless the record's key, by which the topic is compacted, names its row.
    fn check_record_key(
        &mut self,
        record: &Record,
        row: &[Value],
        origin: Origin<'_>,
    ) -> Result<()> {
        let Some(key) = self.target.created().encoded_key(row) else {
            return Ok(());
        };
        let names_row = match self.row_named_by(record.key.as_deref()) {
            Ok((named, width)) => {
                let writer = self.target.created();
                width == writer.key().len() && writer.encoded_key(&named) == Some(key)
            }
            // A binary number may well name it.
            Err(Error::Rejected(_)) if origin.is_in_backfill => {
                self.envelopes.gaps.note_unreadable_key();
                true
            }
            Err(Error::Rejected(_)) => false,
            Err(error) => return Err(error),
        };
        match names_row {
            true => Ok(()),
            false => self
                .envelopes
                .gaps
                .needs_all_changes(origin, &Obstacle::OtherKey),
        }
    }

    /// Stages a tombstone, which means nothing to a table without a key.
    fn delete(&mut self, key: Option<&[u8]>) -> Result<bool> {
        if self.writer().is_none_or(|it| it.key().is_empty()) {
            return Ok(false);
        }
        let (row, _) = self.row_named_by(key)?;
        self.target.created().delete(&row).map(|()| true)
    }

    /// The key of a record as a row with only the key columns, and the number of its fields.
    fn row_named_by(&mut self, key: Option<&[u8]>) -> Result<(Vec<Value>, usize)> {
        let is_stored = self.target.has_stored_key();
        let writer = self.target.created();
        let columns = writer.schema().as_struct().fields();
        let only = |at: usize, value| Some([vec![Value::Null; at], vec![value]].concat());

        let mut width = 1;
        let row = match (key, writer.key()) {
            (Some(key @ [0, ..]), _) if self.format != RecordFormat::Json => {
                let decoded = self.schemas.decode(key)?;
                width = decoded.values.len();
                match (writer.key(), &decoded.values[..]) {
                    (&[at], [value]) if decoded.shape.fields[0].name == "value" => {
                        only(at, value.clone())
                    }
                    _ => whole_key(writer, &Input::Typed(TypedRow::of(&decoded)), is_stored)?,
                }
            }
            (Some(key), _) if let Ok(members) = parse_json(key).and_then(unwrapped) => {
                width = members.0.len();
                whole_key(writer, &Input::plain(members), is_stored)?
            }
            (Some(key), &[at]) if let Ok(text) = str::from_utf8(key) => {
                let text = parse_json(key).unwrap_or_else(|_| text.to_owned());
                only(
                    at,
                    read_text(&text, &columns[at].field_type).map_err(Error::Rejected)?,
                )
            }
            _ => None,
        };
        let cause =
            || Error::Rejected("the key of a tombstone must have the table's key".to_owned());
        Ok((row.ok_or_else(cause)?, width))
    }
}
