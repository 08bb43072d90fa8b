//! The three schema languages behind one type.

use crate::avro::Avro;
use crate::error::Checked;
use crate::json_schema::JsonSchema;
use crate::protobuf::Protobuf;

/// The values of `schemaType`.
pub const FORMATS: [&str; 3] = ["JSON", "PROTOBUF", "AVRO"];

/// A referenced schema. In a list, each comes after those that it refers to.
pub(crate) struct Import<'a> {
    pub(crate) name: &'a str,
    pub(crate) text: &'a str,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Style {
    /// Whether to sort what has no meaningful order.
    pub(crate) is_normalized: bool,
    /// Whether it is to be registered. Stored schemas are not validated again.
    pub(crate) is_new: bool,
}

#[derive(Debug)]
pub(crate) enum Parsed {
    Avro(Avro),
    Protobuf(Protobuf),
    Json(JsonSchema),
}

impl Parsed {
    pub(crate) fn new(
        format: &str,
        text: &str,
        imports: &[Import<'_>],
        style: Style,
    ) -> Checked<Self> {
        let text = text.trim_start_matches('\u{feff}');
        match format {
            "AVRO" => Avro::parse(text, imports, style).map(Self::Avro),
            "PROTOBUF" => Protobuf::parse(text, imports, style).map(Self::Protobuf),
            "JSON" => JsonSchema::parse(text, imports, style).map(Self::Json),
            _ => Err(format!("schemaType is one of {}", FORMATS.join(", "))),
        }
    }

    /// The text that is stored.
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Avro(it) => &it.text,
            Self::Protobuf(it) => &it.text,
            Self::Json(it) => &it.text,
        }
    }

    /// Whether this schema can read all data of the writer; if not, the first reason.
    pub(crate) fn reads(&self, writer: &Self) -> Checked {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => reader.reads(writer),
            (Self::Protobuf(reader), Self::Protobuf(writer)) => reader.reads(writer),
            (Self::Json(reader), Self::Json(writer)) => reader.reads(writer),
            _ => Err("the schemaType differs".to_owned()),
        }
    }
}
