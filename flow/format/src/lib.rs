//! Record formats with Flink's options and conversions: the [`FORMATS`], and those that use a schema
//! registry.

mod amend;
mod avro;
mod avro_header;
mod binlog_json;
pub mod change_event;
pub mod columnar;
mod columns;
mod confluent;
mod connect;
mod csv;
mod debezium;
pub mod json;
mod parquet;
mod protobuf;
mod raw;
mod remark;
mod scalar;
mod simd;
mod source_notes;
mod text;

use std::sync::Arc;

pub use avro_header::AvroHeader;
use binlog_json::Tool;
pub use columns::wrapped;
pub use columns::{SchemaColumns, schema_columns};
pub use confluent::{
    AvroFile, Binding, HeaderIds, REGISTRY_FORMATS, Registered, Registry, registry_option,
};
pub use csv::{Csv, CsvFile, CsvHeader};
use flow_model::{Changelog, DataType, Field, Kind, Need, Options, Row, Value, Zone};
pub use parquet::{Parquet, ParquetFile};
pub use raw::Charset;
use remark::Remark;
use source_notes::SourceNotes;
pub use text::{TextDecoder, text_or_hex};
use thalweg_text::encoding::text_without_mark;

/// The names that [`Format::new`] accepts.
pub const FORMATS: &[&str] = &[
    "json",
    "debezium-json",
    "canal-json",
    "maxwell-json",
    "csv",
    "raw",
    "avro",
    "protobuf",
];

/// What is to blame for a [`RecordError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The record. Only such an error lets a job skip it.
    Record,
    /// A tombstone that names no row. It is always skipped.
    Tombstone,
    /// The registry is unavailable, so a later attempt may succeed.
    Outage,
    /// The options, the credentials or the rules of the registry.
    Setup,
    /// Nothing: a change event says that its table was truncated.
    Truncation,
}

/// Why a record cannot be read or written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}{cause}", field.as_ref().map(|field| format!("field `{field}`: ")).unwrap_or_default())]
pub struct RecordError {
    /// The path of the field, if the fault lies in one.
    pub field: Option<String>,
    /// What is wrong.
    pub cause: String,
    /// What is to blame.
    pub fault: Fault,
}

impl RecordError {
    #[cold]
    fn new(cause: impl ToString) -> Self {
        Self::of(Fault::Record, cause)
    }

    /// An error that concerns no particular field.
    pub fn of(fault: Fault, cause: impl ToString) -> Self {
        Self {
            fault,
            field: None,
            cause: cause.to_string(),
        }
    }

    #[cold]
    fn without_schema_id() -> Self {
        Self::new("the record does not start with a zero byte and a schema id")
    }

    #[cold]
    fn within(mut self, name: &str) -> Self {
        self.field = Some(
            self.field
                .map_or_else(|| name.to_owned(), |inner| format!("{name}.{inner}")),
        );
        self
    }
}

/// A format bound to its options and columns.
#[derive(Debug, Clone)]
pub struct Format {
    fields: Vec<Field>,
    syntax: Syntax,
    primary_key: Vec<String>,
}

/// A format with its parsed options.
#[derive(Debug, Clone)]
enum Syntax {
    Json(json::Settings),
    StrictJson(json::StrictJson),
    Connect,
    Debezium(debezium::Settings),
    Binlog(binlog_json::Settings),
    Csv(csv::Csv),
    Raw(raw::Raw),
    Avro(Box<avro::Avro>),
    Parquet(Parquet),
    Protobuf(protobuf::Protobuf),
    ConfluentAvro(Arc<confluent::ConfluentAvro>),
    ConfluentProtobuf(Arc<confluent::ConfluentProtobuf>),
}

impl Format {
    /// Reads the options that start with `prefix` and the format's name. The prefix is empty, `key.` or `value.`.
    pub fn new(
        name: &str,
        prefix: &str,
        options: &Options,
        fields: Vec<Field>,
    ) -> Result<Self, String> {
        let lists = json::StrictJson::read_lists(prefix, options);
        let prefix = format!("{prefix}{name}.");
        let binlog = |tool| binlog_json::Settings::new(tool, &prefix, options, &fields);
        let syntax = match name {
            "json" => Syntax::Json(json::Settings::new(&prefix, options, &fields)?),
            "json-strict" => {
                Syntax::StrictJson(json::StrictJson::new(false, &fields)?.with_lists(lists))
            }
            "json-confluent" => Syntax::StrictJson(json::StrictJson::new(true, &fields)?),
            "connect-json" => Syntax::Connect,
            "debezium-json" => {
                Syntax::Debezium(debezium::Settings::new(&prefix, options, &fields)?)
            }
            "canal-json" => Syntax::Binlog(binlog(Tool::Canal)?),
            "maxwell-json" => Syntax::Binlog(binlog(Tool::Maxwell)?),
            "csv" => Syntax::Csv(csv::Csv::new(&prefix, options, &fields)?),
            "raw" => Syntax::Raw(raw::Raw::new(&prefix, options, &fields)?),
            "avro" => Syntax::Avro(Box::new(avro::Avro::new(&prefix, options, &fields)?)),
            "protobuf" => Syntax::Protobuf(protobuf::Protobuf::new(&prefix, options, &fields)?),
            _ => {
                return Err(format!(
                    "format '{name}' is not supported; the formats are {}, for files also parquet, and for Kafka also {}",
                    FORMATS.join(", "),
                    REGISTRY_FORMATS.join(", ")
                ));
            }
        };
        Ok(Self {
            fields,
            syntax,
            primary_key: Vec::new(),
        })
    }

    /// Creates a format like [`Self::new`], and also accepts the [`REGISTRY_FORMATS`]. For those,
    /// `bind` gets the whole prefix of the format's options.
    pub fn with_registry(
        name: &str,
        prefix: &str,
        options: &Options,
        fields: Vec<Field>,
        bind: impl FnOnce(&str) -> Result<Binding, String>,
    ) -> Result<Self, String> {
        if !REGISTRY_FORMATS.contains(&name) {
            return Self::new(name, prefix, options, fields);
        }
        json::StrictJson::read_lists(prefix, options);
        let prefix = format!("{prefix}{name}.");
        let binding = bind(&prefix)?;
        let syntax = if name == "protobuf-confluent" {
            let format = confluent::ConfluentProtobuf::new(&prefix, options, &fields, binding)?;
            Syntax::ConfluentProtobuf(Arc::new(format))
        } else {
            let is_debezium = name == "debezium-avro-confluent";
            let format =
                confluent::ConfluentAvro::new(&prefix, options, &fields, binding, is_debezium)?;
            Syntax::ConfluentAvro(Arc::new(format))
        };
        Ok(Self {
            fields,
            syntax,
            primary_key: Vec::new(),
        })
    }

    /// The format `parquet`. Unless its options say otherwise, it converts timestamps in `zone`.
    pub fn of_parquet_files(
        options: &Options,
        fields: Vec<Field>,
        zone: Zone,
    ) -> Result<Self, String> {
        let parquet = Parquet::new(options, &fields, zone).map_err(|cause| cause.to_string())?;
        Ok(Self {
            fields,
            syntax: Syntax::Parquet(parquet),
            primary_key: Vec::new(),
        })
    }

    /// Reads the schema ids of headers, if the format has schema ids.
    pub fn header_ids(&self) -> Option<HeaderIds> {
        match &self.syntax {
            Syntax::ConfluentAvro(avro) => Some(avro.header_ids()),
            Syntax::ConfluentProtobuf(protobuf) => Some(protobuf.header_ids()),
            Syntax::StrictJson(json) if json.has_schema_id => Some(HeaderIds::new(None)),
            _ => None,
        }
    }

    /// Fails if the options are enough only for reading.
    pub fn check_writable(&self) -> Result<(), String> {
        match &self.syntax {
            Syntax::ConfluentAvro(avro) => avro.check_writable(),
            Syntax::ConfluentProtobuf(protobuf) => protobuf.check_writable(),
            Syntax::Connect => Err("the format 'connect-json' can only be read".to_owned()),
            Syntax::StrictJson(json) if json.has_schema_id => {
                Err("the format 'json-confluent' can only be read".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// Registers the schema that encoders will write, if the format has a registry.
    pub fn register(&self) -> Result<(), RecordError> {
        match &self.syntax {
            Syntax::ConfluentAvro(avro) => avro.register(),
            Syntax::ConfluentProtobuf(protobuf) => protobuf.register(),
            _ => Ok(()),
        }
    }

    /// The type of a metadata key of the format `name`.
    pub fn metadata_type(name: &str, key: &str) -> Result<DataType, String> {
        match name {
            "debezium-json" => debezium::Metadata::parse(key).map(debezium::Metadata::data_type),
            "canal-json" => Ok(binlog_json::Metadata::parse(Tool::Canal, key)?.data_type()),
            "maxwell-json" => Ok(binlog_json::Metadata::parse(Tool::Maxwell, key)?.data_type()),
            _ => Err(format!("format '{name}' has no metadata")),
        }
    }

    /// Makes decoders append the value of a metadata key to each row.
    pub fn append_metadata(&mut self, key: &str) -> Result<(), String> {
        match &mut self.syntax {
            Syntax::Debezium(it) => it.metadata.push(debezium::Metadata::parse(key)?),
            Syntax::Binlog(it) => it
                .metadata
                .push(binlog_json::Metadata::parse(it.tool, key)?),
            _ => return Err("the format has no metadata".to_owned()),
        }
        Ok(())
    }

    /// Names the columns of the table's primary key. With one, an update needs no old row.
    pub fn with_primary_key(mut self, names: impl Iterator<Item = String>) -> Self {
        self.primary_key = names.collect();
        self
    }

    /// The variant for files. Flink writes decimals to CSV files in scientific notation, whatever the
    /// options say.
    pub fn for_files(mut self) -> Self {
        if let Syntax::Csv(csv) = &mut self.syntax {
            csv.notation = flow_model::decimal::Notation::Stripped;
        }
        self
    }

    /// The kinds of change that the format can carry.
    pub fn changelog(&self) -> Changelog {
        match &self.syntax {
            Syntax::Debezium(_) | Syntax::Binlog(_) => Changelog::Retract,
            Syntax::ConfluentAvro(avro) if avro.is_debezium => Changelog::Retract,
            _ => Changelog::Append,
        }
    }

    /// If this is one of Debezium's formats, a decoder for its keys. Columns outside a key are NULL.
    pub fn decoder_of_change_keys(&self) -> Option<Decoder> {
        let nullable = |field: &Field| Field::new(&field.name, field.data_type.clone());
        let fields: Vec<_> = self.fields.iter().map(nullable).collect();
        let decode: Box<dyn Decode> = match &self.syntax {
            Syntax::Debezium(settings) => {
                Box::new(connect::Reader::new(&settings.json, &fields, &Need::All))
            }
            Syntax::ConfluentAvro(avro) if avro.is_debezium => {
                Box::new(Arc::new(avro.for_keys(fields)))
            }
            _ => return None,
        };
        Some(Decoder {
            decode,
            skips_bad_records: true,
            remark: Remark::default(),
        })
    }

    /// Whether the options or a metadata column provide for the events of several source tables.
    pub fn expects_several_tables(&self) -> bool {
        matches!(&self.syntax, Syntax::Debezium(settings) if settings.included.is_some()
            || settings.has_origin_column())
    }

    /// Whether `table.include` selects a table. Returns `None` without that option, and if a
    /// metadata column tells the rows of several tables apart.
    pub fn includes(&self, table: &change_event::SourceTable) -> Option<bool> {
        match &self.syntax {
            Syntax::Debezium(settings) if !settings.has_origin_column() => {
                settings.included.as_ref().map(|it| table.matches(it))
            }
            _ => None,
        }
    }

    /// The dialect, if this is CSV.
    pub fn csv(&self) -> Option<&Csv> {
        if let Syntax::Csv(csv) = &self.syntax {
            Some(csv)
        } else {
            None
        }
    }

    /// What reads and writes whole files, if this is Parquet.
    pub fn parquet(&self) -> Option<&Parquet> {
        if let Syntax::Parquet(parquet) = &self.syntax {
            Some(parquet)
        } else {
            None
        }
    }

    /// The schema of container files, if this is Avro.
    pub fn avro_schema(&self) -> Option<&apache_avro::Schema> {
        if let Syntax::Avro(avro) = &self.syntax {
            Some(avro.schema())
        } else {
            None
        }
    }

    /// A decoder that may leave NULL what `needs`, one for each field, does not ask for.
    pub fn decoder(&self, needs: Vec<Need>) -> Decoder {
        self.decoder_with(needs, None)
    }

    /// If this is one of Debezium's formats, returns a decoder that reads only the primary key of an
    /// old row.
    pub fn decoder_of_new_rows(&self, needs: Vec<Need>) -> Option<Decoder> {
        let of_key = |(field, need): (&Field, &Need)| match self.primary_key.contains(&field.name) {
            true => need.clone(),
            false => Need::Nothing,
        };
        let old_need = Need::Fields(self.fields.iter().zip(&needs).map(of_key).collect());
        let is_debezium =
            self.changelog() == Changelog::Retract && !matches!(self.syntax, Syntax::Binlog(_));
        is_debezium.then(|| self.decoder_with(needs, Some(&old_need)))
    }

    /// If this is `json-strict`, returns a decoder into columns with room for this many rows.
    pub fn column_decoder(&self, needs: Vec<Need>, rows: usize) -> Option<json::ColumnDecoder> {
        match &self.syntax {
            Syntax::StrictJson(json) if !json.has_schema_id => {
                let reader = json.reader(&self.fields, &Need::Fields(needs));
                Some(json::ColumnDecoder::new(reader, rows))
            }
            _ => None,
        }
    }

    fn decoder_with(&self, needs: Vec<Need>, old_need: Option<&Need>) -> Decoder {
        let (need, remark) = (Need::Fields(needs), Remark::default());
        let (decode, skips_bad_records): (Box<dyn Decode>, _) = match &self.syntax {
            Syntax::Json(settings) => (
                Box::new(json::Reader::new(settings, &self.fields, &need).with_remark(&remark)),
                settings.ignore_errors,
            ),
            Syntax::StrictJson(json) => (Box::new(json.reader(&self.fields, &need)), false),
            Syntax::Connect => (
                Box::new(connect::Reader::new(
                    &json::Settings::for_connect(),
                    &self.fields,
                    &need,
                )),
                false,
            ),
            Syntax::Debezium(settings) => {
                let changes = Box::new(debezium::Reader::new(
                    settings,
                    &self.fields,
                    [old_need.unwrap_or(&need), &need],
                    &remark,
                ));
                let notes = SourceNotes::new(
                    changes,
                    &self.fields,
                    &need,
                    &self.primary_key,
                    settings.included.clone(),
                    &remark,
                );
                (Box::new(notes), settings.json.ignore_errors)
            }
            Syntax::Binlog(settings) => (
                Box::new(binlog_json::Reader::new(
                    settings,
                    &self.fields,
                    need,
                    &remark,
                )),
                settings.json.ignore_errors,
            ),
            Syntax::Csv(csv) => (Box::new((csv.clone(), remark.clone())), csv.ignore_errors),
            Syntax::Raw(raw) => (Box::new(raw.clone()), false),
            Syntax::Avro(avro) => (avro.clone(), false),
            Syntax::Parquet(it) => (Box::new(it.clone()), false),
            Syntax::Protobuf(it) => (Box::new(it.clone()), it.conversion.ignores_errors),
            Syntax::ConfluentAvro(it) => {
                let narrowed = old_need.map(|need| Arc::new(it.with_old_rows(&self.fields, need)));
                (Box::new(narrowed.unwrap_or_else(|| Arc::clone(it))), false)
            }
            Syntax::ConfluentProtobuf(it) => {
                (Box::new(Arc::clone(it)), it.conversion.ignores_errors)
            }
        };
        let decode = match self.changelog() {
            Changelog::Retract => Box::new(debezium::OldRows {
                changes: decode,
                are_optional: !self.primary_key.is_empty() || old_need.is_some(),
            }),
            Changelog::Append | Changelog::Upsert => decode,
        };
        Decoder {
            decode,
            skips_bad_records,
            remark,
        }
    }

    /// Returns a decoder like [`Self::decoder`], for fields that are those of one ROW.
    pub fn decoder_of_row(&self, need: &Need) -> Decoder {
        self.decoder(
            (0..self.fields.len())
                .map(|at| need.field(at).clone())
                .collect(),
        )
    }

    /// Whether a record is one column, without any encoding.
    pub fn is_raw(&self) -> bool {
        matches!(self.syntax, Syntax::Raw(_))
    }

    /// An encoder.
    pub fn encoder(&self) -> Encoder {
        Encoder(match &self.syntax {
            Syntax::Json(settings) => Box::new(json::Writer::new(settings, &self.fields)),
            Syntax::StrictJson(_) | Syntax::Connect => {
                Box::new(json::Writer::new(&json::Settings::default(), &self.fields))
            }
            Syntax::Debezium(settings) => Box::new(debezium::Writer(json::Writer::new(
                &settings.json,
                &self.fields,
            ))),
            Syntax::Binlog(settings) => Box::new(binlog_json::Writer(
                settings.tool,
                json::Writer::new(&settings.json, &self.fields),
            )),
            Syntax::Csv(csv) => Box::new(csv.clone()),
            Syntax::Raw(raw) => Box::new(raw.clone()),
            Syntax::Avro(avro) => avro.clone(),
            Syntax::Parquet(it) => Box::new(it.clone()),
            Syntax::Protobuf(it) => Box::new(it.clone()),
            Syntax::ConfluentAvro(it) => Box::new(Arc::clone(it)),
            Syntax::ConfluentProtobuf(it) => Box::new(Arc::clone(it)),
        })
    }
}

/// Turns the bytes of a record into rows.
trait Decode: Send + Sync + std::fmt::Debug {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError>;

    /// The row that a null key or value stands for.
    fn null(&self) -> Option<Row> {
        None
    }
}

/// Turns a row into the bytes of a record.
trait Encode: Send + Sync + std::fmt::Debug {
    fn encode(&self, kind: Kind, values: &[Value], out: &mut Vec<u8>) -> Result<(), RecordError>;

    fn is_null(&self, _values: &[Value]) -> bool {
        false
    }
}

/// Turns records into rows.
#[derive(Debug)]
pub struct Decoder {
    decode: Box<dyn Decode>,
    skips_bad_records: bool,
    remark: Remark,
}

/// What `ignore-parse-errors` did to a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// Nothing.
    Read,
    /// Its row has NULL in place of something unreadable, or of a column that a change lacks.
    Incomplete(RecordError),
    /// The record gives no row.
    Skipped(RecordError),
}

impl Decoder {
    /// Appends the rows of one record: none, one or several. `None` is a null key or value. A bad record
    /// appends nothing, and is an error unless `ignore-parse-errors` is set.
    pub fn decode(&self, record: Option<&[u8]>, rows: &mut Vec<Row>) -> Result<(), RecordError> {
        let Some(record) = record else {
            rows.extend(self.decode.null());
            return Ok(());
        };
        self.read(record, rows).map(drop)
    }

    /// Decodes a record like [`Self::decode`], and tells why it was skipped.
    #[inline]
    pub fn read(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<Outcome, RecordError> {
        let before = rows.len();
        let decoded = self.decode.decode(record, rows);
        if decoded.is_ok() && !self.remark.is_set() {
            return Ok(Outcome::Read);
        }
        let remark = self.remark.take();
        let Err(error) = decoded else {
            return Ok(remark.map_or(Outcome::Read, Outcome::Incomplete));
        };
        rows.truncate(before);
        if !self.skips_bad_records || error.fault != Fault::Record {
            return Err(error);
        }
        Ok(Outcome::Skipped(error))
    }

    /// Whether `ignore-parse-errors` is set.
    pub fn skips_bad_records(&self) -> bool {
        self.skips_bad_records
    }
}

/// Turns rows into records.
#[derive(Debug)]
pub struct Encoder(Box<dyn Encode>);

impl Encoder {
    /// Appends one record, without a line end. Returns false if the record is null, as NULL is in `raw`.
    #[inline]
    pub fn encode(
        &self,
        kind: Kind,
        values: &[Value],
        out: &mut Vec<u8>,
    ) -> Result<bool, RecordError> {
        if self.0.is_null(values) {
            return Ok(false);
        }
        self.0.encode(kind, values, out).map(|()| true)
    }
}

/// A record of a text format, without its byte order mark.
#[inline]
fn text_of(record: &[u8]) -> Result<&str, RecordError> {
    if let Some(text) = flow_model::text::ascii(record) {
        return Ok(text);
    }
    match std::str::from_utf8(record) {
        Ok(text) => Ok(text_without_mark(text)),
        Err(error) => Err(RecordError::new(format!(
            "the record is not UTF-8 text (at byte {})",
            error.valid_up_to()
        ))),
    }
}
