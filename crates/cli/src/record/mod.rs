//! The text formats of records: JSON, CSV and patterns.

mod cell_time;
mod cells;
mod csv;
mod fields;
mod json;
mod pattern;
mod table_columns;

use std::fmt::Display;

use serde::Serializer;

#[cfg(feature = "schemas")]
pub(crate) use cells::Form;
pub(crate) use cells::{CellType, Typing};
pub(crate) use csv::{CsvWriter, RowReader, not_utf8};
pub(crate) use fields::FieldSelection;
pub(crate) use json::{JsonDraft, JsonReader, JsonRecord};
pub(crate) use pattern::{LinePattern, PrintPattern};

/// A record to be produced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Draft {
    pub(crate) key: Option<Vec<u8>>,
    /// `None` makes a tombstone.
    pub(crate) value: Option<Vec<u8>>,
    /// Its headers in order; names may repeat.
    pub(crate) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The timestamp, if the input has one.
    pub(crate) timestamp: Option<i64>,
    /// Whether a consumer has printed it, so that it is encoded only on request.
    pub(crate) is_copy: bool,
    /// The schemas with which the key and the value were decoded, where the input names them.
    pub(crate) schemas: [Option<DecodedWith>; 2],
}

/// The schema of a key or a value that the input has as JSON.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DecodedWith {
    /// Such as `Avro 7`.
    pub(crate) label: String,
    /// The user has asked a consumer for JSON, so a topic without a subject stores that.
    pub(crate) needs_subject: bool,
}

impl Draft {
    /// The approximate size of the record in a batch.
    pub(crate) fn byte_len(&self) -> usize {
        // Five lengths and deltas of at most five bytes each.
        const OVERHEAD: usize = 25;
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| 10 + name.len() + length(value.as_deref()));
        OVERHEAD
            + length(self.key.as_deref())
            + length(self.value.as_deref())
            + headers.sum::<usize>()
    }
}

fn length(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(0, <[u8]>::len)
}

/// The partition that a consumed record came from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
}

/// Serializes a value, such as an ID, as its `Display` text.
pub(crate) fn as_text<S: Serializer>(value: &impl Display, s: S) -> Result<S::Ok, S::Error> {
    s.collect_str(value)
}

#[cfg(test)]
mod tests {
    use super::{Draft, Origin};
    use thalweg_model::Timestamp;
    use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, Record, Unpacked};

    /// Passes the record to `inspect` as a consumer would get it, from partition 3 of topic "t".
    pub(super) fn with_record<T>(
        draft: &Draft,
        inspect: impl FnOnce(Origin<'_>, &Record<'_>) -> T,
    ) -> T {
        let headers: Vec<(&[u8], Option<&[u8]>)> = draft
            .headers
            .iter()
            .map(|(name, value)| (name.as_slice(), value.as_deref()))
            .collect();

        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(&NewRecord {
            timestamp: Timestamp(draft.timestamp.unwrap()),
            key: draft.key.as_deref(),
            value: draft.value.as_deref(),
            headers: &headers,
        });

        let batch = Unpacked::from_checked(&builder.finish().unwrap()).unwrap();
        let record = batch.records().next().unwrap().unwrap();
        let origin = Origin {
            topic: "t",
            partition: 3,
        };
        inspect(origin, &record)
    }
}
