//! A record on its way between a topic and another system.

/// The largest message, line, response or object that a source takes as one record.
pub const RECORD_BYTES_MAX: usize = 16 << 20;

/// A record with its own copy of the data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Its key.
    pub key: Option<Vec<u8>>,
    /// The record's value, or `None` in a tombstone.
    pub value: Option<Vec<u8>>,
    /// Names may repeat.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Milliseconds since 1970; the time of writing if none.
    pub timestamp: Option<i64>,
    /// Its offset, line or sequence number where it came from.
    pub offset: Option<i64>,
}

impl Record {
    /// A record with nothing but a value.
    pub fn new(value: impl Into<Vec<u8>>) -> Self {
        Self {
            value: Some(value.into()),
            ..Self::default()
        }
    }

    /// Returns a copy of the record with another value.
    pub fn with_value(&self, value: Option<Vec<u8>>) -> Self {
        Self {
            key: self.key.clone(),
            value,
            headers: self.headers.clone(),
            ..*self
        }
    }

    /// An upper bound of its size in a record batch.
    pub fn bytes(&self) -> usize {
        let length = |field: &Option<Vec<u8>>| field.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| name.len() + length(value) + 10);
        36 + length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }
}

impl From<thalweg_model::batch::Record<'_>> for Record {
    fn from(record: thalweg_model::batch::Record<'_>) -> Self {
        let headers = record.headers;
        Self {
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: headers
                .map(|header| (header.key.to_vec(), header.value.map(<[u8]>::to_vec)))
                .collect(),
            timestamp: Some(record.timestamp.0),
            offset: Some(record.offset.value()),
        }
    }
}
