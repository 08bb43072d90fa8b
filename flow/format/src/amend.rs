//! Changes some columns in a record, and keeps the fields that its table lacks.

use std::collections::BTreeMap;

use flow_model::Value;
use serde_json::value::RawValue;

use crate::{Format, RecordError, Syntax};

type Members<'a> = BTreeMap<String, &'a RawValue>;

impl Format {
    /// Returns the record `earlier` with new values of the `changed` columns. `row` has all columns, and
    /// `own` is what this format makes of it.
    pub fn amend(
        &self,
        earlier: &[u8],
        own: &[u8],
        row: &[Value],
        changed: &[&str],
    ) -> Result<Vec<u8>, RecordError> {
        let amended = match &self.syntax {
            Syntax::Json(_) | Syntax::StrictJson(_) => self.amend_object(earlier, own, changed),
            Syntax::ConfluentAvro(avro) => avro.amend(earlier, own, row, changed)?,
            _ => None,
        };
        Ok(amended.unwrap_or_else(|| own.to_vec()))
    }

    fn amend_object(&self, earlier: &[u8], own: &[u8], changed: &[&str]) -> Option<Vec<u8>> {
        let mut earlier: Members<'_> = serde_json::from_slice(earlier).ok()?;
        let own: Members<'_> = serde_json::from_slice(own).ok()?;
        let member =
            |name: &str, value: &RawValue| format!("{}:{value}", serde_json::Value::from(name));
        let mut members = Vec::new();
        for name in self.fields.iter().map(|it| it.name.as_str()) {
            let kept = earlier.remove(name).filter(|_| !changed.contains(&name));
            members.extend(kept.or(own.get(name).copied()).map(|it| member(name, it)));
        }
        members.extend(earlier.iter().map(|(name, value)| member(name, value)));
        Some(format!("{{{}}}", members.join(",")).into_bytes())
    }
}
