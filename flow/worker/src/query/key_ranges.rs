//! The parts of a table's key that a query can need, in the order of their encoded values.

use flow_model::{DataType, Field, Value, codec};
use flow_query::{Predicate, Scan, Top};

const RANGES_MAX: usize = 100_000;
/// No encoded value starts with this byte.
const BEYOND: u8 = 0xFF;

type Interval = std::ops::Range<Vec<u8>>;

/// Consecutive keys.
#[derive(Debug)]
pub(super) struct KeyRange {
    pub(super) keys: Interval,
    /// It is set if they are in the order of the column by which the query takes its first rows.
    pub(super) top: Option<Top>,
}

/// Whether queries compare the values of a type as their encodings compare.
fn is_ordered(data_type: &DataType) -> bool {
    use DataType as T;
    data_type.is_integer()
        || matches!(
            data_type,
            T::Decimal(..)
                | T::String
                | T::Bytes
                | T::Date
                | T::Timestamp(..=6)
                | T::TimestampLtz(..=6)
        )
}

fn starting_with(prefix: Vec<u8>) -> Interval {
    let end = [&prefix[..], &[BEYOND]].concat();
    prefix..end
}

fn point(value: &Value) -> Interval {
    starting_with(codec::to_bytes(std::slice::from_ref(value)))
}

fn union(mut all: Vec<Interval>) -> Vec<Interval> {
    all.sort_by(|a, b| a.start.cmp(&b.start));
    all.dedup_by(|later, earlier| {
        let overlaps = later.start < earlier.end;
        if overlaps && later.end > earlier.end {
            earlier.end = std::mem::take(&mut later.end);
        }
        overlaps
    });
    all
}

fn intersection(mut left: &[Interval], mut right: &[Interval]) -> Vec<Interval> {
    let mut both = Vec::new();
    while let ([a, ..], [b, ..]) = (left, right) {
        let common = (&a.start).max(&b.start).clone()..(&a.end).min(&b.end).clone();
        both.extend(Some(common).filter(|it| !it.is_empty()));
        match a.end < b.end {
            true => left = &left[1..],
            false => right = &right[1..],
        }
    }
    both
}

/// Returns the values that a predicate allows in a column, as ascending and disjoint intervals.
fn intervals(predicate: &Predicate, column: usize) -> Vec<Interval> {
    let (all, of_part) = (starting_with(Vec::new()), |part| intervals(part, column));
    let one = match predicate {
        Predicate::All(parts) => {
            return parts
                .iter()
                .map(of_part)
                .fold(vec![all], |a, b| intersection(&a, &b));
        }
        Predicate::Any(parts) => return union(parts.iter().flat_map(of_part).collect()),
        Predicate::OneOf(on, values) if *on == column => {
            return union(values.iter().map(point).collect());
        }
        Predicate::AtLeast(on, value) if *on == column => point(value).start..all.end,
        Predicate::AtMost(on, value) if *on == column => all.start..point(value).end,
        Predicate::OneOf(..) | Predicate::AtLeast(..) | Predicate::AtMost(..) => all,
    };
    vec![one]
}

/// Returns ascending and disjoint ranges with all rows that a scan needs.
pub(super) fn of(scan: &Scan, key: &[usize], fields: &[Field]) -> Vec<KeyRange> {
    let (mut ranges, mut prefixes) = (Vec::new(), vec![Vec::new()]);
    for &column in key
        .iter()
        .take_while(|it| is_ordered(&fields[**it].data_type))
    {
        // The place of NULL in the query's order is not known, so it is a range of its own.
        let null = point(&Value::Null);
        let split = [null.clone(), null.end..vec![BEYOND]];
        let allowed = intersection(&intervals(&scan.predicate, column), &split);
        if prefixes.len() * allowed.len() > RANGES_MAX {
            break;
        }
        for prefix in std::mem::take(&mut prefixes) {
            for values in &allowed {
                let [start, end] =
                    [&values.start, &values.end].map(|it| [&prefix[..], it].concat());
                match values.end.split_last() == Some((&BEYOND, &values.start)) {
                    true => prefixes.push(start),
                    false => ranges.push(KeyRange {
                        keys: start..end,
                        top: scan.top.filter(|it| it.column == column),
                    }),
                }
            }
        }
    }
    ranges.extend(prefixes.into_iter().map(|it| KeyRange {
        keys: starting_with(it),
        top: None,
    }));
    ranges.sort_by(|a, b| a.keys.start.cmp(&b.keys.start));
    ranges
}
