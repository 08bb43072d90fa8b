//! Checks a step against a schema, and finds its fields there. That happens when the step is set,
//! and for each schema that records carry.

use super::path::Field;
use super::predicate::Predicate;
use super::program::{Access, Program, Use};
use super::{Native, Operation};
use crate::schemas::{Located, MissingField, Path, Schema, Segment, ValueKind};

const REMEDY: &str =
    "Correct the step, or add optional: true if records without the field may pass it";
const PROGRAM_REMEDY: &str = "Correct the step. If records without the field may pass it, write the \
    field in jq as a path with ? at its end, as in del(.card?)";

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
            match self.schema.find(self.message, reading, hides) {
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

    /// A program cannot follow a field, so it is refused if the field has another name. Returns the
    /// retired fields that it would hide.
    fn check_program(self, program: &Program) -> Result<Vec<Path>, String> {
        if program.is_too_long {
            let reason =
                "the filter is too long to be compared with the schema; split it into steps";
            return Err(reason.to_owned());
        }
        let mut retired = Vec::new();
        for access in &program.accesses {
            let (field, hides) = (&access.field, access.how != Use::Reads);
            if field.readings[0].iter().all(|it| it.name().is_none()) {
                continue;
            }
            if access.is_untraced && access.how == Use::Hides && !field.is_optional {
                return Err(format!(
                    "it is not known which field {} is, because it belongs to a computed value. \
                     Hide it by its path in the record, or write ? after it",
                    field.text
                ));
            }
            match self.find(field, hides) {
                Ok((_, located)) => {
                    check_name(field, &located)?;
                    retired.extend(located.retired.into_iter().filter(|_| hides));
                }
                // An open JSON Schema allows a new field, unless the name looks like a slip.
                Err(it) if it.is_unknown && access.how == Use::Assigns && !it.is_near => {}
                Err(it) if it.is_unknown && self.is_made_by_program(access) => {}
                Err(it) => return Err(missing_in_program(field, &it)),
            }
        }
        Ok(retired)
    }

    /// Whether the field is in a value that the program has set where the schema has no fields, as
    /// in `.after |= fromjson | del(.after.card)`.
    fn is_made_by_program(self, access: &Access) -> bool {
        access.within_own.as_ref().is_some_and(|own| {
            let found = self.schema.find(self.message, own, false);
            !found.is_ok_and(|it| it.kinds.contains(&ValueKind::Nested))
        })
    }
}

fn missing_in_program(field: &Field, missing: &MissingField) -> String {
    format!(
        "the field {} {}. {PROGRAM_REMEDY}",
        field.text, missing.text
    )
}

/// A `?` does not excuse a rename: the field is still there, and would pass.
fn check_name(field: &Field, located: &Located) -> Result<(), String> {
    let Some(path) = located.renamed.first() else {
        return Ok(());
    };
    let names = Vec::from_iter(path.iter().filter_map(Segment::name)).join(".");
    Err(format!(
        "the field {} has the name {names} in this version of the schema. Correct the step, or use mask-json, which follows a rename",
        field.text
    ))
}

impl Native {
    /// The paths of the step's fields in a message, or why the step cannot work with it.
    pub(crate) fn bind(&self, schema: &dyn Schema, message: usize) -> Result<Vec<Path>, String> {
        self.bind_to(Target { schema, message })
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
            Operation::Isolated(step) => target.check_program(&step.program),
            Operation::FilterKey(predicate) => {
                let key = target
                    .schema
                    .find(target.message, &[], false)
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
