//! Maps the fields of a JSON object, or the columns of a row, to the parts of a record.

use crate::client::exported;
use crate::source::InputError;
use crate::suggest::nearest;

/// The fields that the user selected by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FieldSelection {
    /// The field that is the key.
    pub(crate) key: Option<String>,
    /// The field that is the value.
    pub(crate) value: Option<String>,
    /// The field that is the timestamp.
    pub(crate) timestamp: Option<String>,
    /// Whether the value is the whole line or row, whatever its fields are called.
    pub(crate) whole: bool,
}

impl FieldSelection {
    /// Whether any option was given, so that the layout need not be inferred.
    fn is_explicit(&self) -> bool {
        self.whole || self.key.is_some() || self.value.is_some() || self.timestamp.is_some()
    }
}

/// How an input's fields are interpreted. One layout applies to the whole input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// The fields are the parts of a record: key, value, headers and timestamp.
    Record {
        /// Whether partition and offset are present too. A consumer then wrote the input, so
        /// timestamps are always in milliseconds.
        exact: bool,
    },
    /// The whole object or row is the value, unless a value field was selected.
    Whole,
}

/// Fields of a record as `consume` writes them.
const RECORD_FIELDS: &[&str] = &[
    "timestamp",
    "key",
    "key_base64",
    "value",
    "value_base64",
    "headers",
];

/// Fields that say where and how a record was read. They count only if both offset and partition
/// are present.
const ORIGIN_FIELDS: &[&str] = &[
    "offset",
    "partition",
    "topic",
    "key_format",
    "value_format",
    "key_json",
    "value_json",
    "key_schema",
    "value_schema",
    "key_error",
    "value_error",
];

/// Further fields of a record as `kcat -J` writes it.
const KCAT_FIELDS: &[&str] = &["payload", "ts", "tstype", "broker"];

/// Fields that suggest a record, though an ordinary event may have them too.
const DISTINCTIVE_FIELDS: &[&str] = &["key", "key_base64", "value", "value_base64"];

/// The possible names of a record's value.
const VALUE_FIELDS: &[&str] = &["value", "value_base64", "payload"];

impl Layout {
    /// Infers the layout from the names in the first object or row.
    pub(crate) fn infer(selection: &FieldSelection, names: &[&str]) -> Result<Self, InputError> {
        let has = |name: &str| names.iter().any(|known| same(known, name));
        let kcat = has("payload") && has_origin(names);
        if selection.is_explicit() || !(kcat || DISTINCTIVE_FIELDS.iter().any(|name| has(name))) {
            return Ok(Self::Whole);
        }
        check(names)?;
        Ok(Self::Record {
            exact: has_origin(names),
        })
    }
}

/// Rejects a record that lacks a value, or has other fields that would be lost.
pub(crate) fn check(names: &[&str]) -> Result<(), InputError> {
    let has = |name: &str| names.iter().any(|known| same(known, name));
    let (origin, kcat) = match (has_origin(names), has("payload")) {
        (true, true) => (ORIGIN_FIELDS, KCAT_FIELDS),
        (true, false) => (ORIGIN_FIELDS, &[][..]),
        (false, _) => (&[][..], &[][..]),
    };

    if has_origin(names) && has("value_bytes") {
        return Err(
            InputError::new("the value was cut when it was read").fix("read it without ?truncate")
        );
    }
    for (one, other) in [
        ("value", "payload"),
        ("value_base64", "payload"),
        ("timestamp", "ts"),
    ] {
        if !kcat.is_empty() && has(one) && has(other) {
            return Err(given_twice(one, other));
        }
    }

    let known = |name: &str| {
        let all = RECORD_FIELDS.iter().chain(origin).chain(kcat);
        all.copied().any(|record_field| same(record_field, name))
    };
    let foreign = names.iter().copied().find(|name| !known(name));
    let value = VALUE_FIELDS.iter().copied().find(|name| has(name));
    let distinctive = DISTINCTIVE_FIELDS.iter().copied().find(|name| has(name));

    match (value, foreign, distinctive) {
        (Some(_), None, _) => Ok(()),
        (Some(_), Some(foreign), Some(record_field))
        | (None, Some(foreign), Some(record_field)) => {
            let reason = format!(
                "ambiguous input: '{record_field}' is a record field, but '{foreign}' is not"
            );
            let misspelt = value
                .is_none()
                .then(|| nearest(foreign, VALUE_FIELDS.iter().copied()));
            Err(InputError::new(reason).fix(match misspelt.flatten() {
                Some(suggestion) => format!(
                    "rename it to '{suggestion}', or pass --value-field {foreign} --key-field {record_field}"
                ),
                None => format!(
                    "pass --whole to use all fields as the value, or --value-field {} to use only that field",
                    value.unwrap_or(foreign)
                ),
            }))
        }
        (None, _, _) => {
            let reason = "missing field 'value'";
            Err(InputError::new(reason).fix(
                "pass --whole to use all fields as the value; for a tombstone, use \"value\":null",
            ))
        }
        (Some(_), Some(foreign), None) => Err(InputError::new(format!(
            "'{foreign}' is not a record field"
        ))),
    }
}

/// The error for two fields that fill the same part of a record.
pub(super) fn given_twice(one: &str, other: &str) -> InputError {
    InputError::new(format!(
        "both '{one}' and '{other}' are given, so one would be lost"
    ))
    .fix("remove one, or pass --whole to use all fields as the value")
}

/// Returns the bytes that a text stands for, if the console has exported it in this format.
pub(super) fn unformatted(text: Vec<u8>, format: &str) -> Result<Vec<u8>, InputError> {
    let exact = exported::bytes(format, &text).map_err(InputError::new)?;
    // The format of a schema ends with its id.
    let is_text = format.is_empty() || format.ends_with(char::is_numeric);
    let unknown = || InputError::new(format!("the format '{format:.60}' is unknown"));
    exact
        .or_else(|| is_text.then_some(text))
        .ok_or_else(unknown)
}

/// Whether a consumer wrote this input, which then always has partition and offset.
fn has_origin(names: &[&str]) -> bool {
    let mut both = ORIGIN_FIELDS.iter().take(2);
    both.all(|origin| names.iter().any(|name| same(name, origin)))
}

/// Compares field names, ignoring case as spreadsheets do.
pub(super) fn same(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other)
}

/// Finds a field by name: the exact match, or else the only case-insensitive one.
pub(super) fn position(name: &str, names: &[impl AsRef<str>]) -> Option<usize> {
    let exact = names.iter().position(|known| known.as_ref() == name);
    exact.or_else(|| {
        let mut alike = (0..names.len()).filter(|index| same(names[*index].as_ref(), name));
        let first = alike.next();
        first.filter(|_| alike.next().is_none())
    })
}

/// The error for a missing field, which suggests a similar name if there is one.
pub(crate) fn missing(name: &str, names: &[&str]) -> InputError {
    let error = InputError::new(format!("missing field '{name}'"));
    match nearest(name, names.iter().copied()) {
        Some(similar) => error.fix(format!("did you mean '{similar}'?")),
        None if names.is_empty() => error,
        None => error.fix(format!("choose one of {}", names.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(names: &str) -> Result<Layout, InputError> {
        Layout::infer(
            &FieldSelection::default(),
            &names.split(' ').collect::<Vec<_>>(),
        )
    }

    #[test]
    fn layout_is_inferred_from_field_names() {
        let plain = Ok(Layout::Record { exact: false });
        assert_eq!(layout("key value"), plain);
        assert_eq!(layout("Value TIMESTAMP headers"), plain);
        let exact = Ok(Layout::Record { exact: true });
        assert_eq!(layout("topic partition offset timestamp key value"), exact);
        assert_eq!(
            layout("topic partition offset tstype ts broker key payload"),
            exact
        );
        assert_eq!(layout("id event ip"), Ok(Layout::Whole));
        assert_eq!(layout("timestamp payload"), Ok(Layout::Whole));
    }

    #[test]
    fn ambiguous_names_are_rejected_with_a_fix() {
        let fix = |names| layout(names).unwrap_err().fix.unwrap();
        assert!(fix("sensor value").contains("--whole"));
        assert!(fix("sensor value").contains("--value-field value"));
        assert!(fix("topic value").contains("--whole"));
        assert!(fix("key vlaue").contains("'value'"));
        assert!(fix("key").contains("null"));
        let whole = FieldSelection {
            whole: true,
            ..FieldSelection::default()
        };
        let names = ["sensor", "value"];
        assert_eq!(Layout::infer(&whole, &names), Ok(Layout::Whole));
    }
}
