//! The schema with which a key or a value was decoded, as reads and exports name it: `Avro 7`, or
//! `Protobuf shop.Refund 3` for a message that is not the first of its schema.

use std::fmt;

/// The `schemaType` and the name of each format.
const FORMATS: [(&str, &str); 3] = [("AVRO", "Avro"), ("PROTOBUF", "Protobuf"), ("JSON", "JSON")];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    /// Its `schemaType`.
    pub(super) format: &'static str,
    pub(super) message: Option<String>,
    pub(super) id: i32,
}

impl Origin {
    pub(crate) fn parse(text: &str) -> Option<Self> {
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
