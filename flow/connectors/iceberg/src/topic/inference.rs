//! The types of the JSON members that a table has no columns for yet.

use flow_transforms::json::{self, Members};
use iceberg::spec::{MapType, NestedFieldRef, PrimitiveType, Type};
use serde_json::value::RawValue;

use crate::schema::{FIELDS_MAX, list_of, optional, struct_of};

/// Deeper values are JSON text.
const DEPTH_MAX: usize = 8;
const LONG: Type = Type::Primitive(PrimitiveType::Long);
const DOUBLE: Type = Type::Primitive(PrimitiveType::Double);

/// Null has none, nor have arrays and objects that hold nothing else.
pub(super) fn has_type(json: &RawValue) -> bool {
    new_type(json, None, 0).is_some()
}

/// The members that are not `known`, also within those that are.
pub(super) fn new_columns(members: &Members<'_>, known: &[NestedFieldRef]) -> Vec<NestedFieldRef> {
    new_fields(members, known, 0)
}

fn new_fields(
    members: &Members<'_>,
    known: &[NestedFieldRef],
    depth: usize,
) -> Vec<NestedFieldRef> {
    let fields = members.0.iter().filter_map(|(name, json)| {
        let column = known.iter().find(|column| column.name == **name);
        Some(optional(
            name,
            new_type(json, column.map(|it| &*it.field_type), depth)?,
        ))
    });
    fields.take(FIELDS_MAX + 1).collect()
}

fn new_type(json: &RawValue, known: Option<&Type>, depth: usize) -> Option<Type> {
    let text = json.get();
    let object = |known| {
        let fields = new_fields(&json::parse(text).ok()?, known, depth + 1);
        (!fields.is_empty()).then(|| struct_of(fields))
    };
    let common = |items: Vec<&RawValue>, known: Option<&Type>| {
        items
            .into_iter()
            .filter_map(|item| new_type(item, known, depth + 1))
            .reduce(|a, b| unify(&a, &b))
    };

    match (text.as_bytes()[0], known) {
        (b'{', Some(Type::Struct(members))) => object(members.fields()),
        (b'{', Some(Type::Map(map))) => {
            let values = json::parse::<Members<'_>>(text)
                .ok()?
                .0
                .into_iter()
                .map(|(_, it)| it);
            let value = common(values.collect(), Some(&map.value_field.field_type))?;
            Some(Type::Map(MapType::new(
                map.key_field.clone(),
                optional("value", value),
            )))
        }
        (b'[', Some(Type::List(list))) => common(
            json::parse(text).ok()?,
            Some(&list.element_field.field_type),
        )
        .map(list_of),
        (b'n', _) | (_, Some(_)) => None,
        (b'{', None) if depth < DEPTH_MAX => object(&[]),
        (b'[', None) if depth < DEPTH_MAX => common(json::parse(text).ok()?, None).map(list_of),
        (b't' | b'f', None) => Some(PrimitiveType::Boolean.into()),
        (b'-' | b'0'..=b'9', None) if text.contains(['.', 'e', 'E']) => Some(DOUBLE),
        _ if text.parse::<i64>().is_ok() => Some(LONG),
        _ => Some(PrimitiveType::String.into()),
    }
}

/// A type for the items of one array.
fn unify(a: &Type, b: &Type) -> Type {
    match (a, b) {
        _ if a == b => a.clone(),
        _ if [a, b].iter().all(|it| [LONG, DOUBLE].contains(it)) => DOUBLE,
        (Type::List(a), Type::List(b)) => list_of(unify(
            &a.element_field.field_type,
            &b.element_field.field_type,
        )),
        (Type::Struct(a), Type::Struct(b)) => {
            let shared = a
                .fields()
                .iter()
                .map(|field| match b.field_by_name(&field.name) {
                    Some(other) => {
                        optional(&field.name, unify(&field.field_type, &other.field_type))
                    }
                    None => field.clone(),
                });
            let added = b
                .fields()
                .iter()
                .filter(|it| a.fields().iter().all(|own| own.name != it.name));
            struct_of(shared.chain(added.cloned()).take(FIELDS_MAX + 1).collect())
        }
        _ => PrimitiveType::String.into(),
    }
}

/// Makes a new `long` a `double` if another record has a fraction there. Many writers drop the
/// fraction of 10.0, and Iceberg cannot make that change later.
pub(super) fn allow_fractions(
    columns: &[NestedFieldRef],
    other: &[NestedFieldRef],
) -> Vec<NestedFieldRef> {
    fn widen(own: &Type, other: &Type) -> Type {
        match (own, other) {
            (Type::Struct(a), Type::Struct(b)) => {
                struct_of(allow_fractions(a.fields(), b.fields()))
            }
            (Type::List(a), Type::List(b)) => list_of(widen(
                &a.element_field.field_type,
                &b.element_field.field_type,
            )),
            _ if *own == LONG && *other == DOUBLE => DOUBLE,
            _ => own.clone(),
        }
    }

    let widened = columns
        .iter()
        .map(|own| match other.iter().find(|it| it.name == own.name) {
            Some(other) => optional(&own.name, widen(&own.field_type, &other.field_type)),
            None => own.clone(),
        });
    widened.collect()
}
