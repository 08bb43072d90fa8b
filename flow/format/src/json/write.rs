//! Rows to JSON text.

use flow_model::decimal::{self, Notation};
use flow_model::time::{self, Fraction};
use flow_model::{DataType, Field, Kind, Value, number};

use super::scan::Label;
use super::{NullKeys, Settings};
use crate::simd::plain_length;
use crate::{Encode, RecordError, scalar};

/// Encodes rows as JSON objects.
#[derive(Debug)]
pub(crate) struct Writer {
    settings: Settings,
    fields: Vec<Field>,
    labels: Vec<Label>,
}

impl Writer {
    pub(crate) fn new(settings: &Settings, fields: &[Field]) -> Self {
        Self {
            settings: settings.clone(),
            fields: fields.to_vec(),
            labels: fields.iter().map(|field| Label::of(&field.name)).collect(),
        }
    }

    pub(crate) fn omits_nulls(&self) -> bool {
        self.settings.omit_nulls
    }
}

impl Encode for Writer {
    fn encode(&self, _: Kind, values: &[Value], out: &mut Vec<u8>) -> Result<(), RecordError> {
        object(out, values, &self.fields, &self.settings, &self.labels)
    }
}

pub(super) fn write_label(out: &mut Vec<u8>, name: &str) {
    write_string(out, name);
    out.push(b':');
}

/// Replaces the comma after the last member, if there is one.
fn close(out: &mut Vec<u8>, bracket: u8) {
    out.pop_if(|last| *last == b',');
    out.push(bracket);
}

/// `labels` are the fields' names ready to copy, or empty.
fn object(
    out: &mut Vec<u8>,
    values: &[Value],
    fields: &[Field],
    settings: &Settings,
    labels: &[Label],
) -> Result<(), RecordError> {
    out.push(b'{');
    for (index, (value, field)) in values.iter().zip(fields).enumerate() {
        if settings.omit_nulls && value.is_null() {
            continue;
        }
        match labels.get(index) {
            Some(label) => label.write(out),
            None => write_label(out, &field.name),
        }
        match (value, &field.data_type) {
            (Value::Int(value), DataType::BigInt | DataType::Int) => number::write_int(out, *value),
            (Value::String(text), _) => write_string(out, text),
            (Value::Timestamp(value), DataType::Timestamp(_)) => {
                out.push(b'"');
                time::write_timestamp(out, *value, settings.separator(), Fraction::AtLeast(0));
                out.push(b'"');
            }
            _ => write_value(out, value, &field.data_type, settings)
                .map_err(|error| error.within(&field.name))?,
        }
        out.push(b',');
    }
    close(out, b'}');
    Ok(())
}

/// Writes a string in quotes.
pub fn write_string(out: &mut Vec<u8>, text: &str) {
    let mut bytes = text.as_bytes();
    out.push(b'"');
    loop {
        let (plain, rest) = bytes.split_at(plain_length(bytes));
        out.extend_from_slice(plain);
        let Some((special, rest)) = rest.split_first() else {
            return out.push(b'"');
        };
        match b"\"\\\x08\x0c\n\r\t"
            .iter()
            .position(|known| known == special)
        {
            Some(index) => out.extend_from_slice(&[b'\\', b"\"\\bfnrt"[index]]),
            None => out.extend(format!("\\u{special:04X}").bytes()),
        }
        bytes = rest;
    }
}

/// Writes a value of a type that JSON [`super::supports`].
pub fn write_value(
    out: &mut Vec<u8>,
    value: &Value,
    data_type: &DataType,
    settings: &Settings,
) -> Result<(), RecordError> {
    match (value, data_type) {
        (Value::Null, _) => out.extend_from_slice(b"null"),
        (Value::String(text), _) => write_string(out, text),
        (Value::List(values), DataType::Row(fields)) => object(out, values, fields, settings, &[])?,
        (Value::List(values), DataType::Array(element)) => {
            out.push(b'[');
            for value in values.iter() {
                write_value(out, value, element, settings)?;
                out.push(b',');
            }
            close(out, b']');
        }
        (Value::Map(entries), _) => {
            let (_, value_type) = data_type
                .entry()
                .expect("a value has the type of its column");
            out.push(b'{');
            for (key, value) in entries.iter() {
                match (key, &settings.null_keys) {
                    (Value::Null, NullKeys::Fail) => {
                        return Err(RecordError::new(
                            "a map has a NULL key; set 'map-null-key.mode' to DROP or LITERAL",
                        ));
                    }
                    (Value::Null, NullKeys::Drop) => continue,
                    (Value::Null, NullKeys::Literal(name)) => write_label(out, name),
                    _ => write_label(out, key.as_str()),
                }
                write_value(out, value, value_type, settings)?;
                out.push(b',');
            }
            close(out, b'}');
        }
        (Value::Decimal(digits), DataType::Decimal(_, scale)) if settings.plain_decimals => {
            decimal::write(out, (*digits, *scale), Notation::Plain);
        }
        _ => {
            let quoted = data_type.is_temporal()
                || matches!(value, Value::Bytes(_))
                || !value.as_double().is_finite();
            out.extend(quoted.then_some(b'"'));
            scalar::write(
                out,
                value,
                data_type,
                settings.separator(),
                Notation::Stripped,
            );
            out.extend(quoted.then_some(b'"'));
        }
    }
    Ok(())
}
