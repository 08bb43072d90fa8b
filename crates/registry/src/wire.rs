//! Confluent's wire format, in which a record identifies its schema: either a zero byte and the
//! schema id precede the payload, or a header holds the id or the GUID.

use std::str::FromStr;

use crate::error::Checked;
use crate::state::Selector;
use crate::{Error, uuid};

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Part {
    /// `key` or `value`.
    pub fn name(self) -> &'static str {
        self.of("key", "value")
    }

    /// Returns `key` or `value`, depending on this part.
    pub fn of<T>(self, key: T, value: T) -> T {
        match self {
            Self::Key => key,
            Self::Value => value,
        }
    }

    /// The header that names its schema.
    pub fn header(self) -> &'static [u8] {
        self.of("__key_schema_id", "__value_schema_id").as_bytes()
    }

    /// Its subject under the default strategy.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    /// The schema of this part, and its payload. For Protobuf, the payload begins with the message
    /// indexes.
    pub fn split<'a>(
        self,
        data: &'a [u8],
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Checked<Framed<'a>> {
        let header = headers
            .filter(|it| it.0 == self.header())
            .last()
            .and_then(|it| it.1);

        let (schema, rest) = match header.unwrap_or(data) {
            [0, a, b, c, d, rest @ ..] => {
                (SchemaId::Id(i32::from_be_bytes([*a, *b, *c, *d])), rest)
            }
            [1, rest @ ..] if header.is_some() => {
                let (guid, rest) = rest
                    .split_first_chunk()
                    .ok_or("its schema header is too short")?;
                (SchemaId::Guid(*guid), rest)
            }
            _ if header.is_some() => return Err("its schema header is invalid".to_owned()),
            _ => {
                return Err(
                    "it has no schema id: it does not begin with a zero and four bytes".to_owned(),
                );
            }
        };

        let payload = if header.is_some() {
            [rest, data]
        } else {
            [&[], rest]
        };
        let prefix = &data[..data.len() - payload[1].len()];
        Ok(Framed {
            schema,
            prefix,
            payload,
        })
    }
}

/// The identifier by which a record refers to its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    /// The id.
    Id(i32),
    /// The GUID.
    Guid([u8; 16]),
}

impl std::fmt::Display for SchemaId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => uuid::show(*guid).fmt(f),
        }
    }
}

/// A key or a value with a schema.
#[derive(Clone, Copy, Debug)]
pub struct Framed<'a> {
    /// The schema.
    pub schema: SchemaId,
    /// The bytes of the data that name the schema. There are none if a header does.
    pub(crate) prefix: &'a [u8],
    /// The header bytes after the id, and the data.
    pub(crate) payload: [&'a [u8]; 2],
}

impl Framed<'_> {
    /// The message indexes, if the schema turns out to be Protobuf; empty if it cannot be.
    pub fn indexes(&self) -> Vec<usize> {
        let mut first = self
            .payload
            .into_iter()
            .find(|it| !it.is_empty())
            .unwrap_or_default();
        crate::protobuf::read_indexes(&mut first).unwrap_or_default()
    }
}

/// The schema that a producer requests: `topic`, an id, or `SUBJECT[@VERSION]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The latest version of the topic's subject.
    Topic,
    /// This id.
    Id(i32),
    /// A version of a subject.
    Version(String, Selector),
}

impl FromStr for Choice {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Ok(match (text.parse(), text.rsplit_once('@')) {
            (Ok(id), _) => Self::Id(id),
            (_, Some((subject, version))) => Self::Version(subject.to_owned(), version.parse()?),
            _ if text == "topic" => Self::Topic,
            _ => Self::Version(text.to_owned(), Selector::Latest),
        })
    }
}
