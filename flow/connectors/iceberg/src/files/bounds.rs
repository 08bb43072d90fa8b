//! What a manifest says about a column of a file. Readers skip files by it, so it may be wider than
//! the values, but never narrower.

use std::cmp::Ordering;

use flow_model::Value;
use iceberg::spec::{Datum, PrimitiveType};

use crate::schema::datum;

/// The counts and the extremes of the values so far.
#[derive(Default)]
pub(super) struct Bounds {
    pub(super) nulls: u64,
    pub(super) nans: u64,
    least: Value,
    greatest: Value,
}

fn is_before(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Int(a), Value::Int(b)) => a < b,
        // Iceberg sorts -0 before 0.
        (Value::Double(a), Value::Double(b)) => a.total_cmp(b) == Ordering::Less,
        _ => a < b,
    }
}

impl Bounds {
    pub(super) fn add(&mut self, value: &Value) {
        if value.as_double().is_nan() {
            self.nans += 1;
        } else if self.least.is_null() {
            (self.least, self.greatest) = (value.clone(), value.clone());
        } else if is_before(&self.greatest, value) {
            self.greatest = value.clone();
        } else if is_before(value, &self.least) {
            self.least = value.clone();
        }
    }

    /// Text is cut after `length` characters, and binary data after as many bytes.
    pub(super) fn lower(&self, column: &PrimitiveType, length: usize) -> Option<Datum> {
        let least = &self.least;
        match column {
            // Engines disagree on where NaN sorts, so a column that has one gets no bounds.
            _ if least.is_null() || self.nans > 0 => None,
            PrimitiveType::String => Some(Datum::string(String::from_iter(
                least.as_str().chars().take(length),
            ))),
            PrimitiveType::Binary => {
                Some(Datum::binary(least.as_bytes().iter().copied().take(length)))
            }
            _ => datum(least, column),
        }
    }

    pub(super) fn upper(&self, column: &PrimitiveType, length: usize) -> Option<Datum> {
        let greatest = &self.greatest;
        match column {
            _ if greatest.is_null() || self.nans > 0 => None,
            PrimitiveType::String => {
                let next = |last: char| (last..=char::MAX).nth(1);
                let bound = round_up(greatest.as_str().chars(), length, next)?;
                Some(Datum::string(String::from_iter(bound)))
            }
            PrimitiveType::Binary => {
                let bytes = greatest.as_bytes().iter().copied();
                round_up(bytes, length, |last| last.checked_add(1)).map(Datum::binary)
            }
            _ => datum(greatest, column),
        }
    }
}

/// At most `length` items that sort at or behind all of `items`, if there are such.
fn round_up<T>(
    mut items: impl Iterator<Item = T>,
    length: usize,
    next: impl Fn(T) -> Option<T>,
) -> Option<Vec<T>> {
    let mut prefix = Vec::from_iter(items.by_ref().take(length));
    if items.next().is_some() {
        let raised = std::iter::from_fn(|| prefix.pop()).find_map(next)?;
        prefix.push(raised);
    }
    Some(prefix)
}
