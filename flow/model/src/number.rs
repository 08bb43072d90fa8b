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
    let text = if let Some(whole) = whole_number(value, single) {
        format!("{whole:E}")
    } else if single {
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

/// Java 17 writes a whole number below 2^63 with all its significant digits, not in the shortest form.
fn whole_number(value: f64, single: bool) -> Option<i64> {
    (value.fract() == 0.0 && value.abs() < i64::MAX as f64).then(|| {
        let whole = value.abs() as i64;
        let bits = if single {
            f32::MANTISSA_DIGITS
        } else {
            f64::MANTISSA_DIGITS
        };
        let unit = 10_i64.pow((1_i64 << whole.ilog2().saturating_sub(bits + 1)).ilog10());
        (whole + unit / 2) / unit * unit * value.signum() as i64
    })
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
