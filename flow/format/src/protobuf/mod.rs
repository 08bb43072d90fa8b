//! The `protobuf` format. Flink loads a generated Java class; here an option holds the `.proto` source.

mod read;
mod repair;
pub(crate) mod schema;
pub(crate) mod well_known;
mod write;

use flow_model::{Field, Kind, Options, Row, Value};
use prost_reflect::{MessageDescriptor, Syntax};

use crate::{Decode, Encode, RecordError};

pub(crate) const TIMESTAMP: &str = "google.protobuf.Timestamp";

/// Converts between messages and rows, by the names of the fields.
#[derive(Debug, Clone)]
pub(crate) struct Conversion {
    fields: Vec<Field>,
    pub(crate) ignores_errors: bool,
    /// Whether an absent field is its default instead of NULL.
    reads_defaults: bool,
    /// Whether missing numbers, strings and enums are read as their defaults, even if they are
    /// `optional`. Flink reads proto3 so.
    reads_scalar_defaults: bool,
    /// For columns that were inferred: a STRING holds any value, and an empty list or map is not NULL.
    is_lossless: bool,
    /// Stands for NULL among the strings of an array or a map.
    null_string: String,
}

impl Conversion {
    pub(crate) fn new(prefix: &str, options: &Options, fields: &[Field]) -> Result<Self, String> {
        let null_string = options.get(&format!("{prefix}write-null-string-literal"));
        Ok(Self {
            fields: fields.to_vec(),
            ignores_errors: options.flag(&format!("{prefix}ignore-parse-errors"), false)?,
            reads_defaults: options.flag(&format!("{prefix}read-default-values"), false)?,
            reads_scalar_defaults: false,
            is_lossless: options.flag(&format!("{prefix}lossless"), false)?,
            null_string: null_string.unwrap_or_default().to_owned(),
        })
    }
}

/// The `protobuf` format, bound to its message type.
#[derive(Debug, Clone)]
pub(crate) struct Protobuf {
    message: MessageDescriptor,
    pub(crate) conversion: Conversion,
}

impl Protobuf {
    pub(crate) fn new(prefix: &str, options: &Options, fields: &[Field]) -> Result<Self, String> {
        let class = options.get(&format!("{prefix}message-class-name"));
        let text = options.get(&format!("{prefix}schema")).ok_or_else(|| {
            format!(
                "the Java class in '{prefix}message-class-name' cannot be loaded here; add the option '{prefix}schema' with the text of \
                 its .proto file, or use the format 'protobuf-confluent' for records with a schema id"
            )
        })?;
        let message = schema::message(text, class, fields)
            .map_err(|cause| format!("option '{prefix}schema': {cause}"))?;
        let conversion = Conversion {
            reads_scalar_defaults: message.parent_file().syntax() == Syntax::Proto3,
            ..Conversion::new(prefix, options, fields)?
        };
        Ok(Self {
            message,
            conversion,
        })
    }
}

impl Decode for Protobuf {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError> {
        rows.push(self.conversion.read(self.message.clone(), record)?);
        Ok(())
    }
}

impl Encode for Protobuf {
    fn encode(&self, _: Kind, values: &[Value], out: &mut Vec<u8>) -> Result<(), RecordError> {
        self.conversion.write(&self.message, values, out)
    }
}
