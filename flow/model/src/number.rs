//! Integers and floating-point numbers as Java reads and writes them.

use crate::DataType;

/// Writes an integer.
#[inline]
pub fn write_int(out: &mut Vec<u8>, value: i64) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// Writes a FLOAT or DOUBLE: plain from 0.001 to below ten million, otherwise as `1.0E7`.
pub fn write_double(out: &mut Vec<u8>, value: f64, data_type: &DataType) {
    let single = matches!(data_type, DataType::Float);
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
        let mut buffer = ryu::Buffer::new();
        let text = if single {
            buffer.format(value as f32)
        } else {
            buffer.format(value)
        };
        return out.extend_from_slice(text.as_bytes());
    }
    let text = if single {
        format!("{:E}", value as f32)
    } else {
        format!("{value:E}")
    };
    let text = if text.contains('.') {
        text
    } else {
        text.replace('E', ".0E").replace("inf", "Infinity")
    };
    out.extend_from_slice(text.as_bytes());
}

/// Parses a FLOAT or DOUBLE.
pub fn parse_double(text: &str, data_type: &DataType) -> Option<f64> {
    let mut text = text.trim();
    if !matches!(text.trim_start_matches(['+', '-']), "NaN" | "Infinity") {
        text = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
        if !text.ends_with(|c: char| c.is_ascii_digit() || c == '.') {
            return None;
        }
    }
    if matches!(data_type, DataType::Float) {
        text.parse::<f32>().ok().map(f64::from)
    } else {
        text.parse().ok()
    }
}

/// Parses an integer that fits `data_type`.
#[inline]
pub fn parse_int(text: &str, data_type: &DataType) -> Option<i64> {
    text.trim()
        .parse()
        .ok()
        .filter(|value| data_type.wrap(*value) == *value)
}
