//! Sorts the values of `array_agg(DISTINCT …)` and `string_agg(DISTINCT …)`, as PostgreSQL does to
//! find them. DataFusion collects those with different bits, and a function arranges its array.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::arrow::array::{AsArray, UInt64Array, make_comparator};
use datafusion::arrow::compute::{SortOptions, take};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::planner::RawAggregateExpr;
use datafusion::logical_expr::{Expr, lit};
use flow_model::SourceType;

use super::call::{Overload, TEXT, overload};
use super::datum::Datum;
use super::invalid;
use super::planner::{call, narrow, wrap};
use super::source_types::position;
use super::strings::AS_TEXT;
use super::type_rules::{Class, is_jsonb};
use crate::Result;

/// Its arguments are an array, the order that the query asks for or else an empty text, and the
/// labels of an enum.
pub(super) const SORTED: &str = "dialect_sorted";
const JOINED: &str = "dialect_joined";

#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = &[
    overload(SORTED, &[Class::Other, Class::Text], |it| it.types[0].clone(), sorted).variadic(),
    overload(JOINED, &[Class::Other, Class::Text], TEXT, joined).variadic(),
];

/// Returns what replaces a call, if it is one of the two.
pub(super) fn plan(raw: &RawAggregateExpr) -> Option<Expr> {
    let (mut value, separator) = match (raw.distinct, raw.func.name(), &raw.args[..]) {
        (true, "array_agg", [value]) => (value.clone(), None),
        (true, "string_agg", [value, separator]) if !separator.any_column_refs() => {
            (value.clone(), Some(separator.clone()))
        }
        _ => return None,
    };
    let order = match &raw.order_by[..] {
        [] => String::new(),
        [key] if key.expr == value => SortOptions::new(!key.asc, key.nulls_first).to_string(),
        _ => return None,
    };
    match separator {
        Some(_) => wrap(AS_TEXT, &mut value),
        None => narrow(&mut value),
    }
    // Without a filter, DataFusion groups by the values, which turns -0 into 0.
    let filter = raw.filter.clone().unwrap_or_else(|| Box::new(lit(true)));
    let values = AggregateFunction::new_udf(
        array_agg_udaf(),
        vec![value],
        true,
        Some(filter),
        Vec::new(),
        raw.null_treatment,
    );
    let array = call(SORTED, vec![Expr::AggregateFunction(values), lit(order)]);
    Some(match separator {
        Some(separator) => call(JOINED, vec![array, separator]),
        None => array,
    })
}

/// Whether [`SORTED`] finds the equal values of this type whose bits differ.
pub(super) fn compares_by_value(data_type: &DataType) -> bool {
    matches!(
        Class::of(data_type),
        Class::Numeric | Class::Float | Class::Interval | Class::Padded
    )
}

fn sorted(arguments: &[Datum]) -> Result<Datum> {
    let [Datum::Other(row), order, labels @ ..] = arguments else {
        return Ok(Datum::Null);
    };
    let (mut keys, order) = (arguments[0].elements()?, order.text()?);
    let elements = row.as_list::<i32>().value(0);
    if is_jsonb(elements.data_type()) && !order.is_empty() {
        return Err(invalid(SourceType::Jsonb.refusal("ordering")));
    }
    if !labels.is_empty() {
        for key in &mut keys {
            *key = position(key, labels)?;
        }
    }
    let by_value = !labels.is_empty() || compares_by_value(elements.data_type());
    let by_bits = make_comparator(&elements, &elements, SortOptions::new(false, false))?;
    let compare = |a: usize, b: usize| match by_value {
        true => keys[a].compare(&keys[b]).unwrap_or_else(|_| by_bits(a, b)),
        false => by_bits(a, b),
    };

    let mut places = Vec::from_iter(0..keys.len());
    places.sort_by(|a, b| compare(*a, *b));
    places.dedup_by(|a, b| compare(*a, *b) == Ordering::Equal);
    let null = places.pop_if(|at| keys[*at].is_null());
    if order.starts_with("DESC") {
        places.reverse();
    }
    match null {
        Some(at) if order.ends_with("NULLS FIRST") => places.insert(0, at),
        _ => places.extend(null),
    }
    let places = UInt64Array::from_iter_values(places.into_iter().map(|at| at as u64));
    let list = SingleRowListArrayBuilder::new(take(&elements, &places, None)?);
    Ok(Datum::Other(Arc::new(list.build_list_array())))
}

fn joined(arguments: &[Datum]) -> Result<Datum> {
    let values = match &arguments[0] {
        Datum::Null => Vec::new(),
        array => array.elements()?,
    };
    let texts = values.iter().filter(|it| !it.is_null()).map(Datum::text);
    let texts = texts.collect::<Result<Vec<_>>>()?;
    Ok(match &arguments[1] {
        _ if texts.is_empty() => Datum::Null,
        Datum::Null => texts.concat().into(),
        separator => texts.join(separator.text()?).into(),
    })
}
