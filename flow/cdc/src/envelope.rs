//! The parts of Debezium's envelope that mean the same to every reader: the operation, the origin,
//! the headers of a changed key, and the wrapper with the schema.

use std::borrow::Cow;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// The header with the new key, on the deletion that is the first half of a change of key.
pub const NEW_KEY: &str = "__debezium.newkey";
/// The header with the old key, on the creation that is the second half of a change of key.
pub const OLD_KEY: &str = "__debezium.oldkey";
/// The header in which `postgres-source` and `mysql-source` give the type of each column, as a JSON
/// object with Iceberg's names of types.
pub const TYPES: &str = "thalweg.types";
/// The header in which they give a tombstone the names of its [`Source`].
pub const TOMBSTONE_SOURCE: &str = "thalweg.source";
/// The header with which they mark a record whose key can also be that of another table's row.
pub const SHARED_KEY: &str = "thalweg.shared-key";

/// The member `op`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A row was inserted, or read by a snapshot.
    Create,
    /// A row was updated.
    Update,
    /// A row was deleted.
    Delete,
    /// All rows of the table were deleted.
    Truncate,
}

impl Operation {
    /// Parses the code of an operation. Returns `None` for one that changes no table.
    #[inline]
    pub fn parse(code: &str) -> Option<Self> {
        match code {
            "c" | "r" => Some(Self::Create),
            "u" => Some(Self::Update),
            "d" => Some(Self::Delete),
            "t" => Some(Self::Truncate),
            _ => None,
        }
    }
}

/// The member `source`, which says where a change comes from.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Source<'a> {
    #[serde(borrow, deserialize_with = "borrowed")]
    db: Option<Cow<'a, str>>,
    /// The table's schema, if the database has schemas.
    #[serde(borrow, deserialize_with = "borrowed")]
    pub schema: Option<Cow<'a, str>>,
    /// The table's own name.
    #[serde(borrow, deserialize_with = "borrowed")]
    pub table: Option<Cow<'a, str>>,
    #[serde(borrow, deserialize_with = "borrowed")]
    connector: Option<Cow<'a, str>>,
    lsn: Option<IgnoredAny>,
    version: Option<IgnoredAny>,
    /// Set by `mysql-source`, which writes values as `postgres-source` does.
    has_plain_values: bool,
    /// Whether other tables inherit from the table, and so have records of their own.
    pub has_children: bool,
}

/// Reads an optional string without a copy, which serde does only for a bare `Cow`.
fn borrowed<'a, D: Deserializer<'a>>(input: D) -> Result<Option<Cow<'a, str>>, D::Error> {
    #[derive(Deserialize)]
    struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

    Ok(Option::<Text<'a>>::deserialize(input)?.map(|text| text.0))
}

impl<'a> Source<'a> {
    /// Creates the origin from its members `db`, `schema` and `table`.
    pub fn named([db, schema, table]: [Option<Cow<'a, str>>; 3]) -> Self {
        Self {
            db,
            schema,
            table,
            ..Self::default()
        }
    }

    /// Returns the table's name with its schema, or else with its database.
    pub fn qualified_table(&self) -> String {
        let parts = [
            self.schema.as_deref().or(self.db.as_deref()),
            self.table.as_deref(),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join(".")
    }

    /// Whether the values are plain text, as `postgres-source` and `mysql-source` write them.
    /// Debezium always states its version, which `postgres-source` never does.
    #[inline]
    pub fn has_plain_values(&self) -> bool {
        let is_postgres = self.connector.as_deref() == Some("postgresql") && self.lsn.is_some();
        self.has_plain_values || (is_postgres && self.version.is_none())
    }

    /// Returns whether the values are plain text, whichever connector the origin names.
    /// `iceberg-sink` uses this test, so that it reads reshaped envelopes as release 0.4.0 did.
    #[inline]
    pub fn has_plain_values_of_any_connector(&self) -> bool {
        self.has_plain_values || (self.lsn.is_some() && self.version.is_none())
    }
}

/// Parses the `payload` of an object with these members, if the object is the wrapper in which Kafka
/// Connect sends a schema. A payload of `null` gives the default value.
pub fn unwrap_payload<'a, T: Deserialize<'a> + Default>(
    members: &[(Cow<'a, str>, &'a RawValue)],
) -> Result<Option<T>, String> {
    let [first, second] = members else {
        return Ok(None);
    };
    let (schema, payload) = match (&*first.0, &*second.0) {
        ("schema", "payload") => (first.1, second.1),
        ("payload", "schema") => (second.1, first.1),
        _ => return Ok(None),
    };
    if !schema.get().starts_with(['{', 'n']) {
        return Ok(None);
    }
    let parsed: Option<T> =
        serde_json::from_str(payload.get()).map_err(|cause| format!("invalid JSON: {cause}"))?;
    Ok(Some(parsed.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_sources_have_plain_values() {
        for (json, is_plain) in [
            (r#"{"connector":"postgresql","lsn":7}"#, true),
            (r#"{"connector":"mysql","has_plain_values":true}"#, true),
            (r#"{"connector":"postgresql","lsn":7,"version":"3"}"#, false),
            (r#"{"connector":"yugabytedb","lsn":"1:7"}"#, false),
            ("{}", false),
        ] {
            let source: Source<'_> = serde_json::from_str(json).unwrap();
            assert_eq!(source.has_plain_values(), is_plain, "{json}");
        }
    }

    #[test]
    fn columns_named_schema_and_payload_are_no_wrapper() {
        let payload = |schema, payload| {
            let members = [("payload", payload), ("schema", schema)]
                .map(|(name, json)| (name.into(), serde_json::from_str(json).unwrap()));
            unwrap_payload::<Vec<u8>>(&members).unwrap()
        };
        assert_eq!(payload("{}", "[1]"), Some(vec![1]));
        assert_eq!(payload("null", "null"), Some(Vec::new()));
        assert_eq!(payload(r#""public""#, "[1]"), None);
    }
}
