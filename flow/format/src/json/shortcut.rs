//! Fast paths that read the most common JSON values of a type without the general conversions.

use flow_model::column::{Buffers, Column, push_text};
use flow_model::{DataType, Value, time};

use super::scan::{natural, plain_string};

/// What is read besides `null`.
#[derive(Debug, Clone, Copy)]
pub(super) enum Shortcut {
    Nothing,
    /// Plain strings and integers, which the job does not use.
    Skip,
    /// Integers from zero to this.
    Natural(i64),
    Text,
    /// Timestamps with this byte between date and time.
    Millis(u8),
}

impl Shortcut {
    pub(super) fn of(data_type: &DataType, separator: u8) -> Self {
        match data_type {
            DataType::BigInt => Self::Natural(i64::MAX),
            DataType::Int => Self::Natural(i32::MAX.into()),
            DataType::String => Self::Text,
            DataType::Timestamp(..=3) => Self::Millis(separator),
            _ => Self::Nothing,
        }
    }

    /// Reads the value with which `rest`, the end of `text`, starts, and returns what follows it.
    /// Returns `None` at any other value.
    #[inline(always)]
    pub(super) fn read<'a>(self, text: &str, rest: &'a [u8], slot: &mut Value) -> Option<&'a [u8]> {
        if let Some(after) = rest.strip_prefix(b"null") {
            put(slot, || Value::Null);
            return Some(after);
        }
        match self {
            Self::Nothing => None,
            Self::Skip => skip(rest),
            Self::Natural(max) => {
                let (value, after) = natural(rest).filter(|(value, _)| *value <= max)?;
                put(slot, || Value::Int(value));
                Some(after)
            }
            Self::Text => {
                let (_, after) = plain_string(rest)?;
                let content =
                    text.get(text.len() - rest.len() + 1..text.len() - after.len() - 1)?;
                put_text(slot, content);
                Some(after)
            }
            Self::Millis(separator) => read_millis(rest, separator, slot),
        }
    }
}

#[inline(always)]
fn skip(rest: &[u8]) -> Option<&[u8]> {
    match plain_string(rest) {
        Some((_, after)) => Some(after),
        None => Some(natural(rest)?.1),
    }
}

/// As [`Shortcut::read`], but it appends the value to a column. Without one, the value is unused.
#[inline(always)]
pub(super) fn read_into<'a>(rest: &'a [u8], column: Option<&mut Column>) -> Option<&'a [u8]> {
    let Some(column) = column else {
        return skip(rest);
    };
    let after = match &mut column.buffers {
        Buffers::Ints(all) => {
            let (value, after) = natural(rest)?;
            all.push(value);
            after
        }
        Buffers::Texts(offsets, bytes) => {
            let (text, after) = plain_string(rest)?;
            push_text(offsets, bytes, text);
            after
        }
        Buffers::Doubles(_) | Buffers::Values(_) => return None,
    };
    column.is_valid.push(true);
    Some(after)
}

/// This and the next function are calls, so that the loop over members keeps its registers.
#[inline(never)]
fn put_text(slot: &mut Value, text: &str) {
    put(slot, || Value::string(text));
}

#[inline(never)]
fn read_millis<'a>(rest: &'a [u8], separator: u8, slot: &mut Value) -> Option<&'a [u8]> {
    let (millis, after) = if let Some(([b'"', text @ .., b'"'], after)) =
        rest.split_first_chunk::<25>()
        && let Some(millis) = time::parse_millis(text, separator)
    {
        (millis, after)
    } else {
        let (text, after) = plain_string(rest)?;
        (time::parse_timestamp(text, separator)?.millis, after)
    };
    put(slot, || Value::millis(millis));
    Some(after)
}

/// A slot is NULL unless its name is repeated. The compiler then writes in place, and drops nothing.
#[inline(always)]
pub(super) fn put(slot: &mut Value, value: impl FnOnce() -> Value) {
    if !slot.is_null() {
        *slot = Value::Null;
    }
    std::mem::forget(std::mem::replace(slot, value()));
}
