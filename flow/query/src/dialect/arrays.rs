//! The operations on arrays in which DataFusion treats NULL or writes elements in another way.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::arrow::array::{AsArray, StructArray};
use datafusion::arrow::compute::is_null;
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::logical_expr::{Expr, lit};
use datafusion::scalar::ScalarValue;

use super::call::{BOOL, Overload, Returns, TEXT, overload};
use super::datum::Datum;
use super::type_rules::Class::{self, Bool, Other, Text};
use super::type_rules::element_type;
use super::unsupported;
use crate::Result;

/// `ANY` or `ALL`. Its arguments are the operator, whether it is `ALL`, the value and the array.
pub(super) const QUANTIFIED: &str = "dialect_quantified";
const SAME: Returns = |it| it.types[0].clone();

#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = &[
    overload(QUANTIFIED, &[Text, Bool, Other, Other], BOOL, quantified).variadic(),
    overload("@>", &[Other, Other], BOOL, |a| contains(&a[0], &a[1])),
    overload("<@", &[Other, Other], BOOL, |a| contains(&a[1], &a[0])),
    overload("array_remove", &[Other, Other], SAME, |a| replace(&a[0], &a[1], None)).variadic(),
    overload("array_replace", &[Other, Other, Other], SAME, |a| replace(&a[0], &a[1], Some(&a[2]))).variadic(),
    overload("array_to_string", &[Other, Text], TEXT, join).variadic(),
    overload("array_dims", &[Other], TEXT, dimensions),
    overload("dialect_comparable", &[Other], SAME, |a| comparable(&a[0])),
    overload("dialect_nulls_last", &[Other], |it| DataType::new_list(DataType::Struct(flagged(element_type(&it.types[0]))), true), nulls_last),
    overload("dialect_ordered_array", &[Other], SAME, ordered),
];

fn quantified(arguments: &[Datum]) -> Result<Datum> {
    let holds = match arguments[0].text()? {
        "=" => Ordering::is_eq,
        "<>" => Ordering::is_ne,
        "<" => Ordering::is_lt,
        "<=" => Ordering::is_le,
        ">" => Ordering::is_gt,
        ">=" => Ordering::is_ge,
        other => return Err(unsupported(format!("{other} with ANY or ALL"))),
    };
    if arguments[3].is_null() {
        return Ok(Datum::Null);
    }

    let is_all = matches!(arguments[1], Datum::Bool(true));
    let mut result = Datum::Bool(is_all);
    for element in arguments[3].elements()? {
        if element.is_null() || arguments[2].is_null() {
            result = Datum::Null;
        } else if holds(arguments[2].compare(&element)?) != is_all {
            return Ok(Datum::Bool(!is_all));
        }
    }
    Ok(result)
}

/// `= ANY` of a constant array as `IN`, which a table can use for lookups.
pub(super) fn as_in_list(arguments: &[Expr], value_type: &DataType) -> Option<Expr> {
    let [operator, is_all, value, array] = arguments else {
        return None;
    };
    let ScalarValue::List(list) = array.as_literal()? else {
        return None;
    };
    let class = Class::of(value_type);
    let applies = *operator == lit("=")
        && *is_all == lit(false)
        && matches!(class, Class::Int | Class::Text)
        && Class::of(&list.value_type()) == class;
    let elements = list.iter().next()?.filter(|it| applies && !it.is_empty())?;
    let literal = |at| {
        let element = ScalarValue::try_from_array(&elements, at).ok()?;
        element.cast_to(value_type).ok().map(lit)
    };
    let literals = (0..elements.len()).map(literal).collect::<Option<_>>()?;
    Some(value.clone().in_list(literals, false))
}

fn contains(array: &Datum, part: &Datum) -> Result<Datum> {
    let elements = array.elements()?;
    for wanted in part.elements()? {
        let orders = elements.iter().map(|it| it.compare(&wanted));
        if wanted.is_null()
            || !orders
                .collect::<Result<Vec<_>>>()?
                .contains(&Ordering::Equal)
        {
            return Ok(false.into());
        }
    }
    Ok(true.into())
}

fn replace(array: &Datum, old: &Datum, new: Option<&Datum>) -> Result<Datum> {
    let Datum::Other(row) = array else {
        return Ok(Datum::Null);
    };
    let mut elements = Vec::new();
    for element in array.elements()? {
        match element.compare(old)? {
            Ordering::Equal => elements.extend(new.cloned()),
            _ => elements.push(element),
        }
    }
    Datum::list(elements, row.data_type())
}

/// A third argument stands for NULL, which is otherwise left out.
fn join(arguments: &[Datum]) -> Result<Datum> {
    if arguments[0].is_null() || arguments[1].is_null() {
        return Ok(Datum::Null);
    }
    let elements = arguments[0].elements()?;
    let shown = elements.iter().map(|it| match arguments.get(2) {
        Some(instead) if it.is_null() => instead,
        _ => it,
    });
    let texts = shown.filter(|it| !it.is_null()).map(Datum::to_text);
    let texts = texts.collect::<Result<Vec<_>>>()?;
    Ok(texts.join(arguments[1].text()?).into())
}

fn flagged(element: &DataType) -> Fields {
    Fields::from(vec![
        Field::new("is_null", DataType::Boolean, true),
        Field::new("element", element.clone(), true),
    ])
}

/// An array that sorts as PostgreSQL sorts the given one.
fn nulls_last(arguments: &[Datum]) -> Result<Datum> {
    let Datum::Other(row) = &arguments[0] else {
        return Ok(Datum::Null);
    };
    let elements = row.as_list::<i32>().value(0);
    let (fields, flags) = (flagged(elements.data_type()), is_null(&elements)?);
    let pairs = StructArray::try_new(fields, vec![Arc::new(flags), elements], None)?;
    let list = SingleRowListArrayBuilder::new(Arc::new(pairs)).build_list_array();
    Ok(Datum::Other(Arc::new(list)))
}

/// Itself, unless it has a NULL, which DataFusion would put first.
fn ordered(arguments: &[Datum]) -> Result<Datum> {
    match arguments[0].elements()?.iter().any(Datum::is_null) {
        true => Err(unsupported("ranking an array that contains NULL")),
        false => Ok(arguments[0].clone()),
    }
}

/// An array of numerics without the zeros at their ends.
pub(super) fn comparable(array: &Datum) -> Result<Datum> {
    let Datum::Other(row) = array else {
        return Ok(array.clone());
    };
    let trimmed = array.elements()?.into_iter().map(|element| match element {
        Datum::Numeric(number) => number.trimmed().into(),
        other => other,
    });
    Datum::list(trimmed.collect(), row.data_type())
}

/// Describes the dimensions of an array, as in `[1:2][1:3]`. An empty array has none.
fn dimensions(arguments: &[Datum]) -> Result<Datum> {
    let (mut text, mut elements) = (String::new(), arguments[0].elements()?);
    while let Some(first) = elements.first() {
        text += &format!("[1:{}]", elements.len());
        elements = first.elements().unwrap_or_default();
    }
    Ok(if text.is_empty() {
        Datum::Null
    } else {
        text.into()
    })
}
