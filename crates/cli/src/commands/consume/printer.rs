//! Decodes, transforms, formats and prints consumed records.

use thalweg_model::batch::Record;

use super::transform::Transform;
use super::{RecordFormat, formula};
use crate::client::TopicPartition;
use crate::failure::Failure;
use crate::kafka_tools::{KafkaFormat, RpkRecord};
use crate::output::{Output, counted};
use crate::record::{CsvWriter, JsonRecord, Origin, PrintPattern};
use crate::registry::Decoder;
use crate::source::Delimiter;

/// Prints records up to an optional limit.
#[derive(Debug)]
pub(super) struct Printer {
    record_format: RecordFormat,
    pattern: Option<PrintPattern>,
    kafka_format: Option<KafkaFormat>,
    csv: CsvWriter,
    escapes_formulas: bool,
    shows_topics: bool,
    decoder: Option<Decoder>,
    /// The schemas with which the current record's key and value were decoded.
    schemas: [Option<String>; 2],
    /// Their bytes, if their JSON lacks a part of them.
    originals: [Option<Vec<u8>>; 2],
    undecodable: u64,
    transform: Option<Transform>,
    /// Records that the SmartModule rejected.
    rejected: u64,
    remaining: Option<u64>,
    printed: usize,
    line: Vec<u8>,
    /// Whether the user was warned that the output can be misread.
    warned: bool,
}

impl Printer {
    /// Writes at most `count` records.
    pub(super) fn new(
        record_format: RecordFormat,
        pattern: Option<PrintPattern>,
        delimiter: Option<Delimiter>,
        count: Option<u64>,
    ) -> Self {
        Self {
            record_format,
            pattern,
            kafka_format: None,
            csv: CsvWriter(delimiter.unwrap_or(Delimiter::COMMA)),
            escapes_formulas: false,
            shows_topics: false,
            decoder: None,
            schemas: [None, None],
            originals: [None, None],
            undecodable: 0,
            transform: None,
            rejected: 0,
            remaining: count,
            printed: 0,
            line: Vec::new(),
            warned: false,
        }
    }

    /// Writes at most `count` records as Kafka's tool does.
    pub(super) fn as_kafka(format: KafkaFormat, count: Option<u64>) -> Self {
        Self {
            kafka_format: Some(format),
            ..Self::new(RecordFormat::Text, None, None, count)
        }
    }

    /// Starts each line of text with the record's topic.
    pub(super) fn show_topics(&mut self) {
        self.shows_topics = true;
    }

    pub(super) fn set_decoder(&mut self, decoder: Option<Decoder>) {
        self.decoder = decoder;
    }

    pub(super) fn set_transform(&mut self, transform: Option<Transform>) {
        self.transform = transform;
    }

    /// Fails if records were skipped.
    pub(super) fn finish(self) -> Result<(), Failure> {
        if self.undecodable > 0 {
            let count = counted(self.undecodable, "record");
            return Err(Failure::new(format!("{count} could not be decoded"))
                .fix("read them without --decode"));
        }
        match self.rejected {
            0 => Ok(()),
            count => Err(Failure::new(format!(
                "the SmartModule rejected {}",
                counted(count, "record")
            ))),
        }
    }

    /// Makes CSV output safe to open in a spreadsheet.
    pub(super) fn escape_formulas(&mut self) -> Result<(), Failure> {
        if self.record_format != RecordFormat::Csv || self.pattern.is_some() {
            return Err(Failure::new("--spreadsheet-safe applies to CSV only").fix("use -o csv"));
        }
        self.escapes_formulas = true;
        Ok(())
    }

    fn csv_row(
        &mut self,
        out: &mut Output,
        origin: Origin<'_>,
        record: &Record<'_>,
    ) -> Result<(), Failure> {
        let [key, value] = [record.key, record.value].map(|cell| cell.and_then(formula::escape));
        let mut record = *record;
        if self.escapes_formulas {
            record.key = key.as_deref().or(record.key);
            record.value = value.as_deref().or(record.value);
        } else if !self.warned && (key.is_some() || value.is_some()) {
            self.warned = true;
            let (partition, offset) = (origin.partition, record.offset);
            out.notice(format!(
                "a spreadsheet would run the record at offset {offset} of partition {partition} as a formula: \
                 --spreadsheet-safe writes it as text"
            ));
        }
        Ok(self.csv.row(origin, &record, &mut self.line)?)
    }

    /// Writes the CSV header, if the output is CSV.
    pub(super) fn begin(&mut self, out: &mut Output) -> Result<(), Failure> {
        if self.record_format == RecordFormat::Csv {
            self.line.clear();
            self.csv.header(&mut self.line);
            out.bytes(&self.line)?;
        }
        Ok(())
    }

    /// Whether the record limit has been reached.
    pub(super) fn is_full(&self) -> bool {
        self.remaining == Some(0)
    }

    /// Whether there is a record limit that has not been reached.
    pub(super) fn is_below_count(&self) -> bool {
        self.remaining.is_some_and(|remaining| remaining > 0)
    }

    pub(super) fn printed(&self) -> usize {
        self.printed
    }

    /// Writes consecutive records until the count is reached. Returns the offset after the last one
    /// that was written completely.
    pub(super) async fn print_all(
        &mut self,
        out: &mut Output,
        partition: &TopicPartition,
        records: &[Record<'_>],
    ) -> Result<Option<i64>, Failure> {
        if self.decoder.is_none() {
            return self.print_decoded(out, partition, records).await;
        }

        let mut next = None;
        for record in records {
            let is_full = self.is_full();
            let Some(decoder) = self.decoder.as_mut().filter(|_| !is_full) else {
                break;
            };
            match decoder.decode(&partition.topic, record).await? {
                Ok(parts) => {
                    let [(key, of_key), (value, of_value)] = parts.map(Option::unzip);
                    // The result of a transform need not fit the schema.
                    if self.transform.is_none() {
                        let parts = [(&of_key, record.key), (&of_value, record.value)];
                        self.originals = parts.map(|(of, data)| {
                            data.filter(|_| matches!(of, Some((_, true))))
                                .map(<[u8]>::to_vec)
                        });
                        self.schemas = [of_key, of_value].map(|it| it.map(|(name, _)| name));
                    }
                    let (key, value) = (
                        key.as_deref().or(record.key),
                        value.as_deref().or(record.value),
                    );
                    let decoded = Record {
                        key,
                        value,
                        ..*record
                    };
                    next = self
                        .print_decoded(out, partition, &[decoded])
                        .await?
                        .or(next);
                }
                Err(reason) => {
                    self.undecodable += 1;
                    out.notice(format!(
                        "skipped offset {} of {partition}: {reason}",
                        record.offset
                    ));
                    next = Some(record.offset.next().value());
                }
            }
        }
        Ok(next)
    }

    async fn print_decoded(
        &mut self,
        out: &mut Output,
        partition: &TopicPartition,
        records: &[Record<'_>],
    ) -> Result<Option<i64>, Failure> {
        let origin = Origin {
            topic: &partition.topic,
            partition: partition.partition,
        };

        let transformed = match &mut self.transform {
            Some(transform) => Some(Box::pin(transform.apply(partition, records)).await?),
            None => None,
        };
        let mut outputs = transformed
            .iter()
            .flat_map(|transformed| &transformed.items)
            .peekable();
        let mut rejections = transformed
            .iter()
            .flat_map(|transformed| &transformed.refused)
            .peekable();
        let mut next = None;

        for (index, record) in (0..).zip(records) {
            if self.is_full() {
                break;
            }
            if transformed.is_none() {
                self.print(out, origin, record)?;
            }
            while let Some(item) = outputs.next_if(|item| item.index == index) {
                if self.is_full() {
                    return Ok(next);
                }
                let (key, value) = (item.key.as_deref(), item.value.as_deref());
                self.print(
                    out,
                    origin,
                    &Record {
                        key,
                        value,
                        ..*record
                    },
                )?;
            }

            if let Some(rejection) = rejections.next_if(|rejection| rejection.index == index) {
                self.rejected += 1;
                out.notice(format!(
                    "skipped offset {} of {partition}: {rejection}",
                    record.offset
                ));
            }
            next = Some(record.offset.next().value());
        }
        Ok(next)
    }

    fn print(
        &mut self,
        out: &mut Output,
        origin: Origin<'_>,
        record: &Record<'_>,
    ) -> Result<(), Failure> {
        if let Some(remaining) = &mut self.remaining {
            *remaining = remaining.saturating_sub(1);
        }

        self.printed += 1;
        self.line.clear();
        if let Some(format) = &self.kafka_format {
            format.print(origin, record, &mut self.line);
            return Ok(out.bytes(&self.line)?);
        }
        match (&self.pattern, self.record_format) {
            (Some(pattern), _) => pattern.print(origin, record, &mut self.line),
            (None, RecordFormat::Json) => {
                let mut line = JsonRecord::of(origin, record);
                [line.key_schema, line.value_schema] =
                    self.schemas.each_ref().map(Option::as_deref);
                line.add_originals(self.originals.each_ref().map(Option::as_deref));
                return Ok(out.json_line(&line)?);
            }
            (None, format @ (RecordFormat::Rpk | RecordFormat::RpkLine)) => {
                let shown = RpkRecord::of(origin, record);
                if !self.warned && shown.is_lossy() {
                    self.warned = true;
                    out.notice("rpk's format replaces bytes that are not UTF-8: `thalweg consume -o json TOPIC` keeps them");
                }
                if matches!(format, RecordFormat::Rpk) {
                    return Ok(out.json(&shown)?);
                }
                return Ok(out.json_line(&shown)?);
            }
            (None, RecordFormat::Raw) => return Ok(out.bytes(record.value.unwrap_or_default())?),
            (None, RecordFormat::Csv) => self.csv_row(out, origin, record)?,
            (None, RecordFormat::Text) => {
                let value = record.value.unwrap_or_default();
                if !self.warned
                    && self.decoder.is_none()
                    && let Some(id) = schema_id(value)
                {
                    self.warned = true;
                    out.notice(format!(
                        "the values seem to be encoded with schema {id}: --decode prints them as JSON"
                    ));
                }
                if !self.warned && !out.is_terminal() && value.contains(&b'\n') {
                    self.warned = true;
                    let (partition, offset) = (origin.partition, record.offset);
                    out.notice(format!(
                        "the record at offset {offset} of partition {partition} has several lines: use \
                         -o json to print one line per record"
                    ));
                }
                if self.shows_topics {
                    self.line.extend_from_slice(origin.topic.as_bytes());
                    self.line.push(b'\t');
                }
                self.line.extend_from_slice(value);
                self.line.push(b'\n');
            }
        }

        Ok(out.bytes(&self.line)?)
    }
}

/// The schema ID in the header of Confluent's serializers. Other binary data rarely starts with two
/// zero bytes and a non-zero ID.
fn schema_id(value: &[u8]) -> Option<u32> {
    let [0, 0, high, middle, low, _, ..] = *value else {
        return None;
    };
    Some(u32::from_be_bytes([0, high, middle, low])).filter(|&id| id > 0)
}
