//! `mask-json`: a field's value is replaced, and everything around it stays as it was written.

use super::json;
use super::parameters::{ParameterError, ParameterReader};
use super::path::Field;

/// The field to mask and its replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mask {
    field: Field,
    with: String,
    keep_last: usize,
}

const NOT_JSON: &str = "the value is not JSON, so it cannot be masked";

impl Mask {
    pub(super) fn read(reader: &mut ParameterReader<'_>) -> Result<Self, ParameterError> {
        Ok(Self {
            field: Field::read(reader)?,
            with: reader.take("with").unwrap_or_else(|| "***".to_owned()),
            keep_last: reader.number("keep-last")?.unwrap_or(0),
        })
    }

    /// The value with its field masked; none if it has no such field.
    pub(super) fn apply(
        &self,
        value: &[u8],
        wrappers: &[String],
    ) -> Result<Option<Vec<u8>>, &'static str> {
        let start = value.as_ptr().addr();
        let mut fields = Vec::new();
        let is_json = self.field.0.iter().all(|path| {
            json::each(value, path, wrappers, |raw| {
                let from = raw.as_ptr().addr() - start;
                fields.push((from..from + raw.len(), self.masked(raw)));
            })
        });

        if !is_json {
            return Err(NOT_JSON);
        }
        if fields.is_empty() {
            return Ok(None);
        }

        let mut masked = Vec::with_capacity(value.len());
        let mut at = 0;
        fields.sort_by_key(|(range, _)| range.start);
        for (range, with) in fields {
            if range.start < at {
                continue; // Inside a value that is masked already.
            }
            masked.extend_from_slice(&value[at..range.start]);
            masked.extend_from_slice(with.as_bytes());
            at = range.end;
        }
        masked.extend_from_slice(&value[at..]);
        Ok(Some(masked))
    }

    fn masked(&self, raw: &str) -> String {
        let text = serde_json::from_str::<String>(raw).unwrap_or_else(|_no_text| raw.to_owned());
        let length = text.chars().count();
        // Mask short values completely, or `keep-last` would reveal most of them.
        let kept = if length >= self.keep_last.saturating_mul(2) {
            self.keep_last
        } else {
            0
        };
        let masked = self.with.chars().chain(text.chars().skip(length - kept));
        serde_json::Value::String(masked.collect()).to_string()
    }
}
