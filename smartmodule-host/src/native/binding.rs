//! Checks a step against a schema, and finds its fields there. That happens when the step is set,
//! and for each schema that records carry.

use super::path::Field;
use super::predicate::Predicate;
use super::program::{Program, Use};
use super::{Native, Operation};
use crate::schemas::{Located, MissingField, Path, Schema, Segment};

const REMEDY: &str =
    "Correct the step, or add optional: true if records without the field may pass it";
const PROGRAM_REMEDY: &str =
    "Correct the step. In jq, write ? after the path if records without the field may pass it";

/// How far below the record a path of a program is looked for.
const MENTION_DEPTH_MAX: usize = 3;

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
    fn check_program(self, program: &Program, is_new: bool) -> Result<Vec<Path>, String> {
        let mut retired = Vec::new();
        for (field, used) in &program.fields {
            match self.find(field, *used != Use::Reads) {
                Ok((_, located)) => {
                    check_name(field, &located)?;
                    retired.extend(located.retired.into_iter().filter(|_| *used != Use::Reads));
                }
                // An open JSON Schema allows a new field, unless the name looks like a slip.
                Err(it) if *used == Use::Assigns && it.is_unknown && !(is_new && it.is_near) => {}
                Err(it) => return Err(missing_in_program(field, &it)),
            }
        }
        let is_known = |field: &&Field| {
            let known = program.fields.iter();
            known.map(|(it, _)| it).any(|it| it == *field)
        };
        for field in program.mentions.iter().filter(|it| !is_known(it)) {
            self.check_mention(field, is_new)?;
        }
        Ok(retired)
    }

    /// The path may start at any value, also at one that the program has made. So it is refused
    /// only if it names a renamed field, or in a new step looks like a misspelled one.
    fn check_mention(self, field: &Field, is_new: bool) -> Result<(), String> {
        let path = &field.readings[0];
        for depth in 0..=MENTION_DEPTH_MAX {
            let nested = [&vec![Segment::Any; depth][..], path].concat();
            match self.schema.find(self.message, &nested, false) {
                Ok(located) if depth == 0 => return check_name(field, &located),
                Ok(located) => check_name(field, &located)?,
                Err(it) if it.is_lost && !field.is_optional => {
                    return Err(missing_in_program(field, &it));
                }
                Err(_) => {}
            }
        }
        let names = path.iter().filter(|it| it.name().is_some());
        for name in names.filter(|_| is_new && !field.is_optional) {
            if let Err(it) = self
                .schema
                .find(self.message, std::slice::from_ref(name), false)
                && it.is_misspelled
            {
                return Err(missing_in_program(field, &it));
            }
        }
        Ok(())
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
        self.bind_to(Target { schema, message }, false)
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
            match self.bind_to(Target { schema, message }, true) {
                Ok(_) => return Ok(()),
                Err(reason) => first_error = Err(reason),
            }
        }
        first_error
    }

    fn bind_to(&self, target: Target<'_>, is_new: bool) -> Result<Vec<Path>, String> {
        match &self.operation {
            Operation::FilterJson { field, predicate } => {
                target.paths(field, false, Some(predicate))
            }
            Operation::MaskJson { field, .. } => target.paths(field, true, None),
            Operation::KeepJson(fields) => {
                let paths = fields.iter().map(|field| target.paths(field, false, None));
                Ok(paths.collect::<Result<Vec<_>, _>>()?.concat())
            }
            Operation::Isolated(step) => target.check_program(&step.program, is_new),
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
