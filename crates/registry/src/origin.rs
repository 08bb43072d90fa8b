//! The schema with which a key or a value was decoded, as reads and exports name it: `Avro 7`, or
//! `Protobuf shop.Refund 3` for a message that is not the first of its schema.

use std::fmt;

use crate::codec::Codec;
use crate::wire::Framed;

/// The `schemaType` and the name of each format.
const FORMATS: [(&str, &str); 3] = [("AVRO", "Avro"), ("PROTOBUF", "Protobuf"), ("JSON", "JSON")];

/// The schema and the message of a key or a value that was decoded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    /// Its `schemaType`.
    pub format: &'static str,
    /// The Protobuf message, unless it is the first.
    pub message: Option<String>,
    /// The schema's id.
    pub id: i32,
}

impl Origin {
    /// The origin of what a codec decodes.
    pub fn of(codec: &Codec, framed: &Framed<'_>) -> Self {
        Self {
            format: codec.format(),
            message: codec.other_message(framed),
            id: codec.id(),
        }
    }

    /// Reads the text of an origin.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, rest) = text.split_once(' ')?;
        let (message, id) = rest.split_once(' ').unzip();
        Some(Self {
            format: FORMATS.iter().find(|(_, known)| *known == name)?.0,
            message: message.map(str::to_owned),
            id: id.unwrap_or(rest).parse().ok()?,
        })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = FORMATS.iter().find(|(format, _)| *format == self.format);
        f.write_str(name.map_or(self.format, |(_, name)| name))?;
        if let Some(message) = &self.message {
            write!(f, " {message}")?;
        }
        write!(f, " {}", self.id)
    }
}
