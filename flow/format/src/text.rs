//! Keys and values as text, whatever their bytes are.

use flow_model::{DataType, Need, Value};

use crate::{Decoder, Fault, Format, RecordError, Syntax, json};

const HEX_PREFIX: &str = "\\x";

/// PostgreSQL's clients would cut text at a NUL.
fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|it| !it.contains('\0'))
}

/// Text as it is, and binary data as `\x` and its hexadecimal digits.
pub fn text_or_hex(bytes: &[u8]) -> Value {
    as_text(bytes).map_or_else(
        || {
            let digits = bytes.iter().map(|byte| format!("{byte:02x}"));
            Value::string(digits.fold(HEX_PREFIX.to_owned(), |all, pair| all + &pair))
        },
        Value::string,
    )
}

/// The binary data that [`text_or_hex`] shows as this text.
pub(crate) fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix(HEX_PREFIX)?;
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    let bytes: Vec<_> = (0..digits.len())
        .step_by(2)
        .map(byte)
        .collect::<Option<_>>()?;
    (text_or_hex(&bytes).as_str() == text).then_some(bytes)
}

/// Shows the records of a format: as JSON if they have a registered schema, and otherwise as they are.
#[derive(Debug)]
pub struct TextDecoder(Form);

/// How the bytes of a key or a value become text.
#[derive(Debug)]
enum Form {
    Plain,
    AfterSchemaId,
    Decoded(Decoder, DataType),
}

impl TextDecoder {
    /// Creates a decoder for the records of this format.
    pub fn new(format: &Format) -> Self {
        let row_type = DataType::Row(format.fields[..].into());
        Self(match &format.syntax {
            Syntax::StrictJson(json) if json.has_schema_id => Form::AfterSchemaId,
            Syntax::ConfluentAvro(_) | Syntax::ConfluentProtobuf(_)
                if json::supports(&row_type) =>
            {
                let needs = vec![Need::All; format.fields.len()];
                Form::Decoded(format.decoder(needs), row_type)
            }
            _ => Form::Plain,
        })
    }

    /// A record that the format cannot read is shown as it is.
    pub fn decode(&self, record: &[u8]) -> Result<Value, RecordError> {
        let (decoder, row_type) = match (&self.0, record) {
            (Form::Decoded(decoder, row_type), _) => (decoder, row_type),
            (Form::AfterSchemaId, [0, _, _, _, _, json @ ..]) => return Ok(text_or_hex(json)),
            _ => return Ok(text_or_hex(record)),
        };

        let mut rows = Vec::new();
        match decoder.read(record, &mut rows) {
            Err(error) if error.fault != Fault::Record => return Err(error),
            Ok(_) | Err(_) => {}
        }
        let json = rows.pop().and_then(|row| {
            let (row, mut text) = (Value::List(row.values.into()), Vec::new());
            json::write_value(&mut text, &row, row_type, &json::Settings::for_display()).ok()?;
            Some(text)
        });
        Ok(text_or_hex(json.as_deref().unwrap_or(record)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_of_binary_data_is_turned_back_into_it() {
        assert_eq!(text_or_hex(b"\xff\0a").as_str(), "\\xff0061");
        assert_eq!(from_hex("\\xff0061").as_deref(), Some(&b"\xff\0a"[..]));
        for text in ["\\x61", "\\x", "\\xFF", "\\xf", "\\x+f", "\\xéé", "ff"] {
            assert_eq!(from_hex(text), None, "{text}");
        }
    }
}
