//! Which fields of an object, or columns of a row, make a record.

use crate::source::Misread;
use crate::suggest::nearest;

/// What was asked for by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// The field that is the key.
    pub(crate) key: Option<String>,
    /// The field that is the value.
    pub(crate) value: Option<String>,
    /// The field that is the timestamp.
    pub(crate) timestamp: Option<String>,
    /// Whether the value is the whole line or row, whatever its fields are called.
    pub(crate) whole: bool,
}

impl Wanted {
    /// Whether names were given, so that nothing has to be concluded from the fields.
    fn says_all(&self) -> bool {
        self.whole || self.key.is_some() || self.value.is_some() || self.timestamp.is_some()
    }
}

/// What the fields of a file mean; the same for all of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// They are a record's own: key, value, headers and timestamp.
    Record {
        /// Whether they say where a record was: times are then in milliseconds for certain.
        exact: bool,
    },
    /// They belong to the value, except for what was asked for by name.
    Whole,
}

/// Fields of a record as `consume` writes them.
const OWN: &[&str] = &[
    "timestamp",
    "key",
    "key_base64",
    "value",
    "value_base64",
    "headers",
];

/// Fields that say where a record was; the others of them alone could be anything.
const PLACE: &[&str] = &["offset", "partition", "topic"];

/// Further fields of a record as `kcat -J` writes it.
const KCAT: &[&str] = &["payload", "ts", "tstype", "broker"];

/// Fields that only a record has, or an event that happens to be called like it.
const TELLING: &[&str] = &["key", "key_base64", "value", "value_base64"];

/// Fields of which a record has one.
const VALUES: &[&str] = &["value", "value_base64", "payload"];

impl Layout {
    /// Concludes from the names in the first object or row what all of them mean.
    pub(crate) fn of(wanted: &Wanted, names: &[&str]) -> Result<Self, Misread> {
        let has = |name: &str| names.iter().any(|known| same(known, name));
        let kcat = has("payload") && has_place(names);
        if wanted.says_all() || !(kcat || TELLING.iter().any(|name| has(name))) {
            return Ok(Self::Whole);
        }
        check(names)?;
        Ok(Self::Record {
            exact: has_place(names),
        })
    }
}

/// Refuses names of which a part would be lost, or that lack the value.
pub(crate) fn check(names: &[&str]) -> Result<(), Misread> {
    let has = |name: &str| names.iter().any(|known| same(known, name));
    let (place, kcat) = match (has_place(names), has("payload")) {
        (true, true) => (PLACE, KCAT),
        (true, false) => (PLACE, &[][..]),
        (false, _) => (&[][..], &[][..]),
    };
    let known = |name: &str| {
        let all = OWN.iter().chain(place).chain(kcat);
        all.copied().any(|own| same(own, name))
    };
    let foreign = names.iter().copied().find(|name| !known(name));
    let value = VALUES.iter().copied().find(|name| has(name));
    let telling = TELLING.iter().copied().find(|name| has(name));
    match (value, foreign, telling) {
        (Some(_), None, _) => Ok(()),
        (Some(_), Some(foreign), Some(own)) | (None, Some(foreign), Some(own)) => {
            let why = format!("ambiguous input: '{own}' is a record field, but '{foreign}' is not");
            let misspelt = value
                .is_none()
                .then(|| nearest(foreign, VALUES.iter().copied()));
            Err(Misread::new(why).fix(match misspelt.flatten() {
                Some(meant) => format!(
                    "rename it to '{meant}', or pass --value-field {foreign} --key-field {own}"
                ),
                None => format!(
                    "pass --whole to use all fields as the value, or --value-field {} to use only that field",
                    value.unwrap_or(foreign)
                ),
            }))
        }
        (None, _, _) => {
            let why = "missing field 'value'";
            Err(Misread::new(why).fix(
                "pass --whole to use all fields as the value; for a tombstone, use \"value\":null",
            ))
        }
        (Some(_), Some(foreign), None) => {
            Err(Misread::new(format!("'{foreign}' is not a record field")))
        }
    }
}

/// Whether a consumer wrote this: it always says partition and offset.
fn has_place(names: &[&str]) -> bool {
    let mut both = PLACE.iter().take(2);
    both.all(|place| names.iter().any(|name| same(name, place)))
}

/// Whether two names mean the same field: letter case makes no difference, as in spreadsheets.
pub(super) fn same(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other)
}

/// Finds a field that was asked for by name: the one that is called so to the letter, else the only one that is called so
/// in another letter case.
pub(super) fn position(name: &str, names: &[impl AsRef<str>]) -> Option<usize> {
    let exact = names.iter().position(|known| known.as_ref() == name);
    exact.or_else(|| {
        let mut alike = (0..names.len()).filter(|at| same(names[*at].as_ref(), name));
        let first = alike.next();
        first.filter(|_| alike.next().is_none())
    })
}

/// Says that a field is missing, and which one may have been meant.
pub(crate) fn missing(name: &str, names: &[&str]) -> Misread {
    let misread = Misread::new(format!("missing field '{name}'"));
    match nearest(name, names.iter().copied()) {
        Some(similar) => misread.fix(format!("did you mean '{similar}'?")),
        None if names.is_empty() => misread,
        None => misread.fix(format!("choose one of {}", names.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(names: &str) -> Result<Layout, Misread> {
        Layout::of(&Wanted::default(), &names.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn fields_tell_whether_they_are_a_records_own() {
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
    fn names_that_could_mean_either_are_refused_with_a_way_out() {
        let fix = |names| layout(names).unwrap_err().fix.unwrap();
        assert!(fix("sensor value").contains("--whole"));
        assert!(fix("sensor value").contains("--value-field value"));
        assert!(fix("topic value").contains("--whole"));
        assert!(fix("key vlaue").contains("'value'"));
        assert!(fix("key").contains("null"));
        let whole = Wanted {
            whole: true,
            ..Wanted::default()
        };
        let names = ["sensor", "value"];
        assert_eq!(Layout::of(&whole, &names), Ok(Layout::Whole));
    }
}
