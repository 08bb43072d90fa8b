//! The changes of a schema that keep its files readable: new optional columns, and wider numbers.

use std::collections::HashMap;
use std::sync::Arc;

use iceberg::spec::{
    ListType, MapType, NestedField, NestedFieldRef, PrimitiveType, Schema, StructType, Type,
};

/// The most fields that a schema may have, counted over all levels. JSON objects that are used as
/// maps never stop having new members.
pub(crate) const FIELDS_MAX: usize = 2000;

/// A schema that also holds the `wanted` columns, which are matched by name.
pub(crate) fn evolve(
    schema: &Schema,
    last_column_id: i32,
    wanted: &[NestedFieldRef],
) -> Result<Schema, String> {
    let mut ids = Ids {
        last: last_column_id.max(schema.highest_field_id()),
        count: schema.field_id_to_fields().len(),
    };
    let columns = ids.merge_all(schema.as_struct().fields(), wanted)?;

    let evolved = Schema::builder()
        .with_schema_id(schema.schema_id())
        .with_fields(columns)
        .with_identifier_field_ids(schema.identifier_field_ids());
    evolved.build().map_err(|error| error.message().to_owned())
}

/// Gives ids to new fields.
pub(super) struct Ids {
    last: i32,
    /// The fields that the schema has so far.
    count: usize,
}

impl Ids {
    pub(super) fn after(last: i32) -> Self {
        Self { last, count: 0 }
    }

    pub(super) fn assign_all(
        &mut self,
        fields: &[NestedFieldRef],
    ) -> Result<Vec<NestedFieldRef>, String> {
        check_names(fields)?;
        fields.iter().map(|field| self.assign(field)).collect()
    }

    fn assign(&mut self, field: &NestedField) -> Result<NestedFieldRef, String> {
        (self.last, self.count) = (self.last + 1, self.count + 1);
        if self.count > FIELDS_MAX {
            return Err(format!(
                "the table would have more than {FIELDS_MAX} fields"
            ));
        }

        let id = self.last;
        let field_type = match &*field.field_type {
            Type::Struct(members) => struct_of(self.assign_all(members.fields())?),
            Type::List(list) => Type::List(ListType::new(self.assign(&list.element_field)?)),
            Type::Map(map) => Type::Map(MapType::new(
                self.assign(&map.key_field)?,
                self.assign(&map.value_field)?,
            )),
            other => other.clone(),
        };
        Ok(Arc::new(NestedField {
            doc: field.doc.clone(),
            ..NestedField::new(id, &field.name, field_type, field.required)
        }))
    }

    fn merge_all(
        &mut self,
        existing: &[NestedFieldRef],
        wanted: &[NestedFieldRef],
    ) -> Result<Vec<NestedFieldRef>, String> {
        let mut fields = existing.to_vec();
        for field in wanted {
            if let Some(known) = fields.iter_mut().find(|known| known.name == field.name) {
                let merged = self.merge(known, field);
                *known = merged.map_err(|cause| format!("column `{}`: {cause}", field.name))?;
            } else {
                let mut added = self.assign(field)?;
                Arc::make_mut(&mut added).required = false;
                fields.push(added);
            }
        }
        if fields.len() > existing.len() {
            check_names(&fields)?;
        }
        Ok(fields)
    }

    fn merge(
        &mut self,
        known: &NestedField,
        wanted: &NestedField,
    ) -> Result<NestedFieldRef, String> {
        let merged = match (&*known.field_type, &*wanted.field_type) {
            (Type::Struct(old), Type::Struct(new)) => {
                struct_of(self.merge_all(old.fields(), new.fields())?)
            }
            (Type::List(old), Type::List(new)) => Type::List(ListType::new(
                self.merge(&old.element_field, &new.element_field)?,
            )),
            (Type::Map(old), Type::Map(new)) => {
                if self.merge(&old.key_field, &new.key_field)? != old.key_field {
                    return Err("the keys of a map cannot change their type".to_owned());
                }
                let value = self.merge(&old.value_field, &new.value_field)?;
                Type::Map(MapType::new(old.key_field.clone(), value))
            }
            (Type::Primitive(old), Type::Primitive(new)) if let Some(wide) = wider(old, new) => {
                wide.clone().into()
            }
            (old, new) => return Err(format!("it is {old} in the table, and cannot become {new}")),
        };
        Ok(Arc::new(NestedField {
            field_type: merged.into(),
            ..known.clone()
        }))
    }
}

/// The type that a column needs in order to take values of the type `new`.
fn wider<'a>(old: &'a PrimitiveType, new: &'a PrimitiveType) -> Option<&'a PrimitiveType> {
    use PrimitiveType as P;

    match (old, new) {
        (P::Int, P::Long) | (P::Float, P::Double) => Some(new),
        (P::Long, P::Int)
        | (P::Double, P::Float | P::Int)
        | (P::Uuid, P::String | P::Binary)
        | (P::Fixed(_), P::Binary) => Some(old),
        (
            P::Decimal { precision, scale },
            P::Decimal {
                precision: digits,
                scale: places,
            },
        ) => (scale == places).then_some(if digits > precision { new } else { old }),
        _ => (old == new).then_some(old),
    }
}

/// Most engines ignore the case of names, and could no longer read the table.
fn check_names(fields: &[NestedFieldRef]) -> Result<(), String> {
    if fields.is_empty() {
        return Err("a table or a struct needs at least one column".to_owned());
    }

    let mut seen = HashMap::new();
    for name in fields.iter().map(|field| &field.name) {
        if name.is_empty() {
            return Err("a column needs a name".to_owned());
        } else if let Some(other) = seen.insert(name.to_lowercase(), name) {
            return Err(format!(
                "the columns `{other}` and `{name}` differ at most in case"
            ));
        }
    }
    Ok(())
}

pub(crate) fn struct_of(fields: Vec<NestedFieldRef>) -> Type {
    Type::Struct(StructType::new(fields))
}
