//! Finds the schema id of a key or a value. A build without the registry has to recognize it too.

use std::collections::BTreeSet;
use std::fmt;

use crate::chain::{Chain, Step};
use crate::item::Item;

/// The schema that a key or a value names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaRef {
    /// Whether a key names it.
    pub is_key: bool,
    pub(super) id: Id,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Id {
    Number(i32),
    Guid([u8; 16]),
}

impl fmt::Display for SchemaRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id {
            Id::Number(id) => write!(f, "schema {id}"),
            Id::Guid(guid) => write!(f, "schema {:032x}", u128::from_be_bytes(guid)),
        }
    }
}

impl SchemaRef {
    /// The schemas that a chain needs for these records.
    #[must_use]
    pub fn needed(chain: &Chain, items: &[Item<'_>]) -> BTreeSet<Self> {
        let mut needed = BTreeSet::new();
        for step in &chain.steps {
            if let Step::Native(native) = step {
                needed.extend(
                    items
                        .iter()
                        .filter_map(|item| Some(native.frame(item)?.schema)),
                );
            }
        }
        needed
    }
}

/// A key or a value in Confluent's wire format.
#[derive(Clone, Copy, Debug)]
pub struct Frame<'a> {
    /// The schema that it names.
    pub schema: SchemaRef,
    /// The value of the header that names the schema, unless the data begins with the id.
    pub header: Option<&'a [u8]>,
    /// The whole key or value.
    pub data: &'a [u8],
}

impl<'a> Frame<'a> {
    pub(crate) fn of_key(item: &'a Item<'_>) -> Option<Self> {
        Self::new(item, item.key.as_deref()?, true)
    }

    pub(crate) fn of_value(item: &'a Item<'_>) -> Option<Self> {
        Self::new(item, item.value.as_deref()?, false)
    }

    fn new(item: &'a Item<'_>, data: &'a [u8], is_key: bool) -> Option<Self> {
        let name = if is_key {
            "__key_schema_id"
        } else {
            "__value_schema_id"
        };
        let headers = item.headers.into_iter().flatten();
        let header = headers.filter(|it| it.key == name.as_bytes()).last();
        let header = header.and_then(|it| it.value);
        let id = match header.unwrap_or(data) {
            [0, rest @ ..] => Id::Number(i32::from_be_bytes(*rest.first_chunk()?)),
            [1, rest @ ..] if header.is_some() => Id::Guid(*rest.first_chunk()?),
            _ => return None,
        };
        let schema = SchemaRef { is_key, id };
        Some(Self {
            schema,
            header,
            data,
        })
    }
}
