//! A common interface to Avro, Protobuf and JSON Schema.

use thalweg_text::encoding::text_without_mark;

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

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Style {
    /// Whether to sort the elements whose order has no meaning.
    pub(crate) is_normalized: bool,
    /// Whether it is to be registered. Stored schemas are not validated again.
    pub(crate) is_new: bool,
    /// Whether a new Avro schema may have invalid defaults and namespaces.
    pub(crate) is_lax: bool,
}

impl Style {
    pub(crate) fn stored(is_normalized: bool) -> Self {
        Self {
            is_normalized,
            ..Self::default()
        }
    }

    pub(crate) fn new(is_normalized: bool) -> Self {
        Self {
            is_new: true,
            ..Self::stored(is_normalized)
        }
    }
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
        let text = text_without_mark(text);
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

    /// A text that equal schemas share.
    pub(crate) fn identity(&self) -> &str {
        match self {
            Self::Avro(it) => &it.identity,
            Self::Protobuf(_) | Self::Json(_) => self.text(),
        }
    }

    /// Whether it was parsed from a text whose message indexes are ambiguous.
    pub(crate) fn is_ambiguous(&self) -> bool {
        matches!(self, Self::Protobuf(it) if it.is_ambiguous())
    }

    /// Whether its outermost record, message or object has a field of this name.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        match self {
            Self::Avro(it) => it.has_field(name),
            Self::Protobuf(it) => it.has_field(name),
            Self::Json(it) => it.has_field(name),
        }
    }

    /// Whether this schema can read all data of the writer; if not, the first reason.
    pub(crate) fn reads(&self, writer: &Self, is_lenient: bool) -> Checked {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => reader.reads(writer),
            (Self::Protobuf(reader), Self::Protobuf(writer)) => reader.reads(writer),
            (Self::Json(reader), Self::Json(writer)) => reader.reads(writer, is_lenient),
            _ => Err("the schemaType differs".to_owned()),
        }
    }
}
