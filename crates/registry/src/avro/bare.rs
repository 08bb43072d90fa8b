//! Removes the wrappers of unions from the JSON form, and restores them after a change.
//!
//! For the type `["int", "long"]`, decoding gives `{"long": 7}`, and a program gets `7`. If it
//! returns `8`, that becomes `{"long": 8}`, so the value stays in its branch.

use std::collections::HashMap;
use std::mem::discriminant;

use super::{Avro, Shape, Type};
use crate::json::Json;

pub(crate) struct Bare<'a> {
    pub(crate) schema: &'a Avro,
    /// The places of the unions that keep their wrappers, such as `orders/*/payment/`.
    pub(crate) kept: &'a [String],
}

/// What remains of the kept places, seen from the current value.
struct Kept<'a>(Vec<&'a str>);

impl Kept<'_> {
    fn element(&self) -> Self {
        self.below("*")
    }

    fn member(&self, of: &Type, name: &str) -> Self {
        self.below(if matches!(of, Type::Map(_)) {
            "*"
        } else {
            name
        })
    }

    fn below(&self, step: &str) -> Self {
        let rests = self.0.iter().copied();
        Self(
            rests
                .filter_map(|it| it.strip_prefix(step)?.strip_prefix('/'))
                .collect(),
        )
    }
}

impl<'a> Bare<'a> {
    pub(crate) fn unwrap(&self, wrapped: &Json) -> Json {
        self.unwrap_as(wrapped, &self.schema.root, &self.at_root())
    }

    pub(crate) fn rewrap(&self, original: &Json, changed: &Json) -> Json {
        self.rewrap_as(original, changed, &self.schema.root, &self.at_root())
    }

    fn at_root(&self) -> Kept<'a> {
        Kept(self.kept.iter().map(String::as_str).collect())
    }

    /// The type of an object's member. The wrapper of a union is such an object.
    fn member(&self, ty: &'a Type, name: &str) -> Option<&'a Type> {
        let named = &self.schema.named;
        match ty {
            Type::Map(values) => Some(values),
            Type::Union(branches) => branches.iter().find(|it| it.name(named) == name),
            Type::Named(index) => match &named[*index].shape {
                Shape::Record(fields) => fields.get(name).map(|field| &field.ty),
                Shape::Enum { .. } | Shape::Fixed(..) => None,
            },
            Type::Primitive(..) | Type::Array(_) => None,
        }
    }

    /// The branch's name, value and type, if this is a wrapper that is removed.
    fn inside<'j>(
        &self,
        value: &'j Json,
        ty: &'a Type,
        kept: &Kept<'_>,
    ) -> Option<(&'j str, &'j Json, &'a Type)> {
        (matches!(ty, Type::Union(_)) && !kept.0.contains(&"")).then_some(())?;
        let (name, inner) = value.object()?.first()?;
        Some((name, inner, self.member(ty, name)?))
    }

    fn unwrap_as(&self, value: &Json, ty: &'a Type, kept: &Kept<'_>) -> Json {
        let ty = without_null(ty);
        if let Some((name, inner, ty)) = self.inside(value, ty, kept) {
            return self.unwrap_as(inner, ty, &kept.below(name));
        }
        if let (Some(items), Type::Array(ty)) = (value.array(), ty) {
            let kept = kept.element();
            return Json::Array(
                items
                    .iter()
                    .map(|it| self.unwrap_as(it, ty, &kept))
                    .collect(),
            );
        }
        map_members(value, |name, member| {
            Some(self.unwrap_as(member, self.member(ty, name)?, &kept.member(ty, name)))
        })
    }

    fn rewrap_as(&self, original: &Json, changed: &Json, ty: &'a Type, kept: &Kept<'_>) -> Json {
        let ty = without_null(ty);
        if let Some((name, inner, ty)) = self.inside(original, ty, kept) {
            if discriminant(inner) != discriminant(changed) {
                return changed.clone();
            }
            let member = (
                name.to_owned(),
                self.rewrap_as(inner, changed, ty, &kept.below(name)),
            );
            return Json::Object([member].into_iter().collect());
        }
        if let (Some(before), Some(after), Type::Array(ty)) =
            (original.array(), changed.array(), ty)
        {
            // Elements may have moved, so only unchanged ones are recognized.
            let mut known = HashMap::<_, Vec<_>>::new();
            for item in before.iter().rev() {
                let text = self.unwrap_as(item, ty, &kept.element()).to_string();
                known.entry(text).or_default().push(item);
            }
            let restore = |it| {
                known
                    .get_mut(&Json::to_string(it))
                    .and_then(Vec::pop)
                    .unwrap_or(it)
            };
            return Json::Array(after.iter().map(restore).cloned().collect());
        }
        map_members(changed, |name, member| {
            let before = original.object()?.get(name)?;
            Some(self.rewrap_as(
                before,
                member,
                self.member(ty, name)?,
                &kept.member(ty, name),
            ))
        })
    }
}

/// An optional value has no wrapper.
fn without_null(ty: &Type) -> &Type {
    if let Type::Union(all) = ty
        && !Type::is_choice(all)
    {
        return all.iter().find(|it| !it.is_null()).unwrap_or(ty);
    }
    ty
}

/// Copies a value, and replaces the members of an object for which `replace` has a result.
fn map_members(value: &Json, replace: impl Fn(&str, &Json) -> Option<Json>) -> Json {
    let Some(members) = value.object() else {
        return value.clone();
    };
    let members = members.iter().map(|(name, member)| {
        (
            name.clone(),
            replace(name, member).unwrap_or_else(|| member.clone()),
        )
    });
    Json::Object(members.collect())
}
