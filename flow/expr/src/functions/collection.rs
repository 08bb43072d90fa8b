//! Arrays, maps and rows.

use std::collections::BTreeSet;

use flow_model::{DataType as T, Field, Value, codec};

use super::Engines::{Both, Streams};
use super::conditional::best;
use super::{Family, string};
use crate::call::Call;
use crate::call::Param::{Any, Array, Bool, Int, Text};
use crate::coercion::operator_type;
use crate::{Expr, ExprKind, Result, common_type};

pub(super) const FUNCTIONS: Family = &[
    (&["ARRAY"], Both, array),
    (&["MAP"], Both, map),
    (&["ROW"], Both, row),
    (&["ITEM"], Both, item),
    (&["CARDINALITY"], Both, cardinality),
    (&["ELEMENT"], Streams, |c| {
        pick(c, |values| {
            if values.len() > 1 {
                Err("ELEMENT needs an array of at most one element".to_owned())
            } else {
                Ok(values.first().cloned())
            }
        })
    }),
    (&["ARRAY_MAX"], Both, |c| {
        pick(c, |values| Ok(best(values, Value::gt)))
    }),
    (&["ARRAY_MIN"], Both, |c| {
        pick(c, |values| Ok(best(values, Value::lt)))
    }),
    (&["ARRAY_CONTAINS"], Both, |c| {
        with_element(c)?.nullable(T::Boolean, 1, |a| Ok(a[0].as_list().contains(&a[1])))
    }),
    (&["ARRAY_POSITION"], Both, |c| {
        with_element(c)?.strict(T::Int, |a| {
            a[0].as_list()
                .iter()
                .position(|value| *value == a[1])
                .map_or(0, |at| at as i64 + 1)
        })
    }),
    (&["ARRAY_APPEND"], Both, |c| {
        edit(c, |values, new| {
            values.iter().chain([new]).cloned().collect()
        })
    }),
    (&["ARRAY_PREPEND"], Both, |c| {
        edit(c, |values, new| {
            std::iter::once(new).chain(values).cloned().collect()
        })
    }),
    (&["ARRAY_REMOVE"], Both, |c| {
        edit(c, |values, old| {
            values
                .iter()
                .filter(|value| *value != old)
                .cloned()
                .collect()
        })
    }),
    (&["ARRAY_REVERSE"], Both, |c| {
        combine(c.takes(&[Array])?, |a| {
            a[0].as_list().iter().rev().cloned().collect()
        })
    }),
    (&["ARRAY_DISTINCT"], Both, |c| {
        combine(c.takes(&[Array])?, distinct)
    }),
    (&["ARRAY_UNION"], Both, |c| {
        combine(c.takes(&[Array, Array])?, distinct)
    }),
    (&["ARRAY_EXCEPT"], Both, |c| {
        combine(c.takes(&[Array, Array])?, |a| matching(a, false))
    }),
    (&["ARRAY_INTERSECT"], Both, |c| {
        combine(c.takes(&[Array, Array])?, |a| matching(a, true))
    }),
    (&["ARRAY_CONCAT"], Both, |c| {
        combine(c.takes_repeated(&[Array], Array)?, |a| {
            a.iter().flat_map(Value::as_list).cloned().collect()
        })
    }),
    (&["ARRAY_SLICE"], Both, |c| {
        transform(c.takes_optional(&[Array, Int], &[Int])?, slice)
    }),
    (&["ARRAY_SORT"], Both, |c| {
        transform(c.takes_optional(&[Array], &[Bool, Bool])?, sort)
    }),
    (&["ARRAY_JOIN"], Both, join),
    (
        &["MAP_KEYS", "MAP_VALUES", "MAP_ENTRIES"],
        Both,
        map_to_array,
    ),
    (&["MAP_FROM_ARRAYS"], Streams, map_from_arrays),
    (&["MAP_UNION"], Streams, |c| {
        c.require(matches!(c.type_of(0), T::Map(..)))?;
        combine(c, |a| {
            let mut seen = BTreeSet::new();
            let entries = a.iter().rev().flat_map(Value::as_map);
            Value::Map(
                entries
                    .filter(|(key, _)| seen.insert(sort_key(key)))
                    .cloned()
                    .collect(),
            )
        })
    }),
];

fn array(mut call: Call) -> Result<Expr> {
    let result = T::array(call.unify_by(operator_type, |_| true)?);
    call.nullable(result, 0, |a| Ok(Value::List(a.into())))
}

fn map(mut call: Call) -> Result<Expr> {
    call.require(call.args.len().is_multiple_of(2))?;
    let result = T::map(
        call.unify(|index| index % 2 == 0)?,
        call.unify(|index| index % 2 == 1)?,
    );
    call.nullable(result, 0, |a| {
        let entries = a.as_chunks::<2>().0.iter().cloned().map(Into::into);
        Ok(Value::Map(Value::unique_entries(entries.collect()).into()))
    })
}

fn row(call: Call) -> Result<Expr> {
    let fields = (0..call.args.len())
        .map(|index| Field::new(format!("EXPR${index}"), call.type_of(index)))
        .collect();
    call.nullable(T::Row(fields), 0, |a| Ok(Value::List(a.into())))
}

pub(super) fn element_at(values: &[Value], position: i64) -> Option<Value> {
    values
        .get(usize::try_from(position).ok()?.checked_sub(1)?)
        .cloned()
}

fn item(call: Call) -> Result<Expr> {
    let mut call = call.takes(&[Any, Any])?;
    match call.type_of(0) {
        T::Array(_) if matches!(call.literal(1), Some(Value::Int(..=0))) => {
            Err("array indexes start at 1".to_owned())
        }
        T::Array(element) => call
            .takes(&[Array, Int])?
            .binary(T::clone(&element), |array, position| {
                Ok(element_at(array.as_list(), position.as_int()).into())
            }),
        T::Row(fields) => {
            let index = fields
                .iter()
                .position(|field| field.name == call.keyword(1))
                .ok_or_else(|| call.mismatch())?;
            Ok(Expr {
                kind: ExprKind::Field(Box::new(call.args.swap_remove(0)), index),
                data_type: fields[index].data_type.clone(),
            })
        }
        other => {
            let (key, value) = other
                .entry()
                .filter(|(key, _)| common_type(key, &call.type_of(1)).is_some())
                .ok_or_else(|| call.mismatch())?;
            if !(key.is_integer() && call.type_of(1).is_integer()) {
                call.convert(1, key)?;
            }
            call.binary(value.clone(), |map, key| {
                Ok(map
                    .as_map()
                    .iter()
                    .find(|entry| entry.0 == *key)
                    .map(|entry| entry.1.clone())
                    .into())
            })
        }
    }
}

fn cardinality(call: Call) -> Result<Expr> {
    call.require(matches!(
        call.type_of(0),
        T::Array(_) | T::Map(..) | T::Multiset(_)
    ))?;
    call.takes(&[Any])?.strict(T::Int, |a| {
        a[0].as_list().len().max(a[0].as_map().len()) as i64
    })
}

fn element_type(call: &Call, index: usize) -> Result<T> {
    if let T::Array(element) = call.type_of(index) {
        Ok(T::clone(&element))
    } else {
        Err(call.mismatch())
    }
}

fn pick(call: Call, apply: fn(&[Value]) -> Result<Option<Value>>) -> Result<Expr> {
    let result = element_type(&call, 0)?;
    call.takes(&[Array])?
        .fallible(result, move |a, _| apply(a[0].as_list()))
}

/// Takes an array and a value, and converts them to a common element type.
fn with_element(call: Call) -> Result<Call> {
    let mut call = call.takes(&[Array, Any])?;
    let element =
        common_type(&element_type(&call, 0)?, &call.type_of(1)).ok_or_else(|| call.mismatch())?;
    call.convert(1, &element)?;
    call.convert(0, &T::array(element))?;
    Ok(call)
}

fn edit(call: Call, apply: fn(&[Value], &Value) -> Value) -> Result<Expr> {
    let call = with_element(call)?;
    let result = call.type_of(0);
    call.nullable(result, 1, move |a| Ok(apply(a[0].as_list(), &a[1])))
}

/// A function whose result has the type of its first argument.
fn transform(call: Call, apply: fn(&[Value]) -> Value) -> Result<Expr> {
    let result = call.type_of(0);
    call.strict(result, apply)
}

/// A function whose arguments and result have one type.
fn combine(mut call: Call, apply: fn(&[Value]) -> Value) -> Result<Expr> {
    call.unify(|_| true)?;
    transform(call, apply)
}

fn sort_key(value: &Value) -> Vec<u8> {
    codec::to_bytes(std::slice::from_ref(value))
}

/// The entries of a map sorted by key, for comparisons that must ignore their order.
pub(super) fn sorted_map(map: Expr) -> Result<Expr> {
    transform(Call::new("MAP_SORT", vec![map]), |a| {
        let mut entries = a[0].as_map().to_vec();
        entries.sort_by_cached_key(|(key, _)| sort_key(key));
        Value::Map(entries.into())
    })
}

fn distinct(arrays: &[Value]) -> Value {
    let mut seen = BTreeSet::new();
    arrays
        .iter()
        .flat_map(Value::as_list)
        .filter(|value| seen.insert(sort_key(value)))
        .cloned()
        .collect()
}

/// The distinct elements of the first array that are, or are not, `present` in the second.
fn matching(a: &[Value], present: bool) -> Value {
    let second: BTreeSet<_> = a[1].as_list().iter().map(sort_key).collect();
    distinct(&a[..1])
        .as_list()
        .iter()
        .filter(|value| second.contains(&sort_key(value)) == present)
        .cloned()
        .collect()
}

fn slice(a: &[Value]) -> Value {
    let values = a[0].as_list();
    let length = values.len() as i64;
    let position = |value: &Value| match value.as_int() {
        from_end @ ..0 if from_end + length + 1 == 0 => 1,
        from_end @ ..0 => from_end + length + 1,
        position => position.max(1),
    };
    values
        .iter()
        .take(a.get(2).map_or(length, position).max(0) as usize)
        .skip(position(&a[1]).max(1) as usize - 1)
        .cloned()
        .collect()
}

fn sort(a: &[Value]) -> Value {
    let ascending = a.get(1).is_none_or(Value::is_true);
    let nulls_first = a.get(2).map_or(ascending, Value::is_true);
    let mut values = a[0].as_list().to_vec();
    values.sort_by_cached_key(sort_key);
    if !ascending {
        values.reverse();
    }
    values.sort_by_key(|value| value.is_null() != nulls_first);
    Value::List(values.into())
}

fn join(call: Call) -> Result<Expr> {
    call.require(element_type(&call, 0)? == T::String)?;
    call.takes_optional(&[Array, Text], &[Text])?
        .strict(T::String, |a| {
            string::join(
                a[0].as_list()
                    .iter()
                    .map(|part| a.get(2).filter(|_| part.is_null()).unwrap_or(part)),
                &a[1],
            )
        })
}

fn map_to_array(call: Call) -> Result<Expr> {
    let T::Map(key, value) = call.type_of(0) else {
        return Err(call.mismatch());
    };
    let (key, value) = (T::clone(&key), T::clone(&value));
    let (element, apply): (T, fn(Value, Value) -> Value) = match call.name {
        "MAP_KEYS" => (key, |key, _| key),
        "MAP_VALUES" => (value, |_, value| value),
        _ => (
            T::Row([Field::new("key", key), Field::new("value", value)].into()),
            |key, value| Value::List([key, value].into()),
        ),
    };
    call.takes(&[Any])?.strict(T::array(element), move |a| {
        a[0].as_map()
            .iter()
            .cloned()
            .map(|(key, value)| apply(key, value))
            .collect::<Value>()
    })
}

fn map_from_arrays(call: Call) -> Result<Expr> {
    let result = T::map(element_type(&call, 0)?, element_type(&call, 1)?);
    call.takes(&[Array, Array])?.fallible(result, |a, _| {
        let (keys, values) = (a[0].as_list(), a[1].as_list());
        if keys.len() != values.len() {
            return Err(format!(
                "MAP_FROM_ARRAYS got {} keys and {} values",
                keys.len(),
                values.len()
            ));
        }
        Ok(Value::Map(
            keys.iter().cloned().zip(values.iter().cloned()).collect(),
        ))
    })
}
