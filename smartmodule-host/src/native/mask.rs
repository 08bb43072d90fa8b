//! `mask-json`: a field's value is replaced, and everything around it stays as it was written.

use super::json;
use super::parameters::{ParameterError, ParameterReader};
use crate::reason::Reason;
use crate::schemas::{Path, Typed};

/// What replaces a field's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mask {
    with: String,
    keep_last: usize,
}

impl Default for Mask {
    fn default() -> Self {
        Self {
            with: "***".to_owned(),
            keep_last: 0,
        }
    }
}

impl Mask {
    pub(super) fn read(reader: &mut ParameterReader<'_>) -> Result<Self, ParameterError> {
        Ok(Self {
            with: reader.take("with").unwrap_or_else(|| Self::default().with),
            keep_last: reader.number("keep-last")?.unwrap_or(0),
        })
    }

    /// The encoded value with its fields masked; none if it has no such field.
    pub(super) fn apply_typed(
        &self,
        typed: &Typed<'_>,
        value: &[u8],
    ) -> Result<Option<Vec<u8>>, Reason> {
        let edited = typed.edit(&|json, path| {
            self.apply(json, &[path.to_vec()], &[])
                .map_err(|it| it.text)
        })?;
        if let Some(edited) = edited {
            return Ok((edited != value).then_some(edited));
        }
        let json = typed.decode(&[])?;
        match self.apply(&json, &typed.paths, typed.schema.wrappers())? {
            Some(masked) => typed.encode(Some(&json), &masked),
            None => Ok(None),
        }
    }

    /// The JSON value with the fields on these paths masked; none if it has no such field. A null
    /// has nothing to hide, and stays.
    pub(super) fn apply(
        &self,
        value: &[u8],
        paths: &[Path],
        wrappers: &[String],
    ) -> Result<Option<Vec<u8>>, Reason> {
        json::check_is_no_number(value)?;
        let start = value.as_ptr().addr();
        let mut fields = Vec::new();
        json::each_field(value, paths, wrappers, |raw| {
            if raw != "null" {
                let from = raw.as_ptr().addr() - start;
                fields.push((from..from + raw.len(), self.masked(raw)));
            }
        })?;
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
        // Only a string and a number have last characters of their own.
        let text = match raw.as_bytes().first() {
            Some(b'-' | b'0'..=b'9') => raw.to_owned(),
            _ => serde_json::from_str::<String>(raw).unwrap_or_default(),
        };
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
