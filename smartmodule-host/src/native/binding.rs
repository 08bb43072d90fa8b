//! Checks a step against a schema, and finds its fields there. That happens when the step is set,
//! and for each schema that records carry.

use super::path::Field;
use super::predicate::Predicate;
use super::program_check;
use super::{Native, Operation};
use crate::schemas::{Form, Located, MissingField, Path, Schema};

const REMEDY: &str =
    "Correct the step, or add optional: true if records without the field may pass it";

/// A message of a schema.
#[derive(Clone, Copy)]
struct Target<'s> {
    schema: &'s dyn Schema,
    message: usize,
}

impl Target<'_> {
    /// The readings of a field that the message has, and what it says about them.
    fn find(self, field: &Field, hides: bool) -> Result<(Vec<Path>, Located), MissingField> {
        let (mut readings, mut all, mut missing) = (Vec::new(), Located::default(), None);
        for reading in &field.readings {
            match self.schema.find(self.message, reading, hides, Form::Any) {
                Ok(located) => {
                    readings.push(reading.clone());
                    all.kinds.extend(located.kinds);
                    all.renamed.extend(located.renamed);
                    all.retired.extend(located.retired);
                }
                // Another reading that fits does not show where this field has gone.
                Err(error) if error.is_lost && !field.is_optional => return Err(error),
                Err(error) => missing = missing.or(Some(error)),
            }
        }
        match missing {
            Some(_) if readings.is_empty() && field.is_optional => {
                Ok((field.readings.clone(), all))
            }
            Some(error) if readings.is_empty() => Err(error),
            Some(_) | None => Ok((readings, all)),
        }
    }

    fn paths(
        self,
        field: &Field,
        hides: bool,
        test: Option<&Predicate>,
    ) -> Result<Vec<Path>, String> {
        let found = self.find(field, hides);
        let (mut paths, located) =
            found.map_err(|it| format!("the field {} {}. {REMEDY}", field.text, it.text))?;
        if let Some(mismatch) = test.and_then(|it| it.mismatch(&located.kinds)) {
            return Err(format!("the field {} {mismatch}", field.text));
        }
        paths.extend(located.renamed);
        paths.extend(located.retired.into_iter().filter(|_| hides));
        Ok(paths)
    }
}

impl Native {
    /// The paths of the step's fields in a message, or why the step cannot work with it.
    pub(crate) fn bind(&self, schema: &dyn Schema, message: usize) -> Result<Vec<Path>, String> {
        self.bind_to(Target { schema, message })
    }

    /// The places of the unions that a `jq` filter gets with their wrappers.
    pub(crate) fn named_unions(&self, schema: &dyn Schema, message: usize) -> Vec<String> {
        let Operation::Isolated(step) = &self.operation else {
            return Vec::new();
        };
        program_check::named_unions(step, schema, message)
    }

    /// Whether it decodes keys or values that have a schema.
    #[must_use]
    pub fn reads_schemas(&self) -> bool {
        !matches!(
            self.operation,
            Operation::FilterHeader { .. } | Operation::Dedup(_)
        )
    }

    /// Whether [`Self::check_schema`] needs the schema of the keys, and not that of the values.
    #[must_use]
    pub fn reads_key(&self) -> bool {
        matches!(self.operation, Operation::FilterKey(_))
    }

    /// Checks a step that is about to be set. It is enough that it suits one message of the schema.
    ///
    /// # Errors
    /// The schema lacks one of its fields, or no value of a field could meet its test.
    pub fn check_schema(&self, schema: &dyn Schema) -> Result<(), String> {
        let mut first_error = Ok(());
        for message in schema.messages().into_iter().rev() {
            match self.bind(schema, message) {
                Ok(_) => return Ok(()),
                Err(reason) => first_error = Err(reason),
            }
        }
        first_error
    }

    fn bind_to(&self, target: Target<'_>) -> Result<Vec<Path>, String> {
        match &self.operation {
            Operation::FilterJson { field, predicate } => {
                target.paths(field, false, Some(predicate))
            }
            Operation::MaskJson { field, .. } => target.paths(field, true, None),
            Operation::KeepJson(fields) => {
                let paths = fields.iter().map(|field| target.paths(field, false, None));
                Ok(paths.collect::<Result<Vec<_>, _>>()?.concat())
            }
            Operation::Isolated(step) => program_check::check(step, target.schema, target.message),
            Operation::FilterKey(predicate) => {
                let key = target
                    .schema
                    .find(target.message, &[], false, Form::Any)
                    .unwrap_or_default();
                match predicate.mismatch(&key.kinds) {
                    Some(mismatch) => Err(format!("the key {mismatch}")),
                    None => Ok(Vec::new()),
                }
            }
            Operation::FilterHeader { .. } | Operation::Dedup(_) => Ok(Vec::new()),
        }
    }
}
