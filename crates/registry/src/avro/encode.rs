//! JSON to Avro's binary encoding. Nothing is rounded or dropped, except the digits of a fraction
//! that a float cannot hold.

use std::fmt::Display;
use std::str::FromStr;

use indexmap::IndexMap;

use super::logical::{Logical, parse_decimal};
use super::{Avro, Field, Shape, Type, split};
use crate::budget::Budget;
use crate::error::Checked;
use crate::json::Json;
use crate::limits::ENCODED_BYTES_MAX;
use crate::{float, uuid, varint};

struct Encoder<'a> {
    schema: &'a Avro,
    out: Vec<u8>,
    budget: Budget,
    /// Whether a field's default is being written, in which logical types have the form of their
    /// underlying types.
    is_default: bool,
    /// Whether the input is Avro's own JSON encoding, in which they always have that form.
    is_avro_json: bool,
    checks: Checks,
}

/// What a changed value is checked for, beyond its types.
#[derive(Clone, Copy, Default)]
struct Checks {
    /// A string of the logical type `uuid` has to be one.
    uuids: bool,
    /// A value without a wrapper may fit only one named branch of its union.
    branches: bool,
}

impl Avro {
    pub(crate) fn encode(
        &self,
        value: &Json,
        budget: Budget,
        is_avro_json: bool,
    ) -> Checked<Vec<u8>> {
        self.encode_with(value, budget, is_avro_json, Checks::default())
    }

    /// Encodes a changed value, whose JSON forms have at most `bytes`. Many readers fail on an
    /// invalid UUID, so the result may have one only if the original had.
    pub(crate) fn encode_changed(
        &self,
        before: Option<&Json>,
        after: &Json,
        bytes: usize,
    ) -> Checked<Vec<u8>> {
        let encode = |value: &Json, uuids: bool| {
            let checks = Checks {
                uuids,
                branches: true,
            };
            self.encode_with(value, Budget::for_record(bytes), false, checks)
        };
        match encode(after, true) {
            Err(_) if before.is_some_and(|it| encode(it, true).is_err()) => encode(after, false),
            encoded => encoded,
        }
    }

    fn encode_with(
        &self,
        value: &Json,
        budget: Budget,
        is_avro_json: bool,
        checks: Checks,
    ) -> Checked<Vec<u8>> {
        let mut encoder = Encoder {
            schema: self,
            out: Vec::new(),
            budget,
            is_default: false,
            is_avro_json,
            checks,
        };
        // Confluent's serializers write no length if the bytes are the whole value.
        if let Type::Primitive("bytes", logical) = self.root {
            return encoder.binary(value, logical, None);
        }
        let written = encoder.value(value, &self.root);
        encoder.budget.check().and(written)?;
        Ok(encoder.out)
    }
}

fn expected(description: &str, found: &Json) -> String {
    format!("expected {description}, found {}", found.excerpt())
}

impl Encoder<'_> {
    fn value(&mut self, value: &Json, ty: &Type) -> Checked {
        if self.out.len() > ENCODED_BYTES_MAX {
            return Err(format!("the encoding exceeds {ENCODED_BYTES_MAX} bytes"));
        }
        self.budget.descend()?;
        self.budget.spend(value.str().map_or(0, |it| it.len() / 32));
        let written = match ty {
            Type::Primitive(name, logical) => self.primitive(value, name, *logical),
            Type::Array(ty) => self.array(value, ty),
            Type::Map(ty) => self.map(value, ty),
            Type::Union(branches) => self.union(value, branches),
            Type::Named(index) => self.named(value, *index),
        };
        self.budget.ascend();
        written
    }

    /// Reads a number that the type can hold, or a string that names one that JSON lacks.
    fn float<T: FromStr + Display + Copy + Into<f64>>(&self, value: &Json) -> Option<T> {
        match (value, value.str()) {
            (_, Some(name @ ("NaN" | "Infinity" | "-Infinity"))) => name.parse().ok(),
            (Json::Number(digits), _) if !self.is_default => float::parse(digits),
            _ => value.number::<T>().filter(|it| (*it).into().is_finite()),
        }
    }

    fn count(&mut self, count: usize) {
        varint::write(i64::try_from(count).unwrap_or(i64::MAX), &mut self.out);
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend(bytes);
    }

    fn primitive(&mut self, value: &Json, name: &str, logical: Logical) -> Checked {
        let wrong = || expected(&format!("{name}{}", logical.example()), value);
        let inexact = || format!("{}, which that type cannot hold", wrong());
        match (name, value) {
            ("null", Json::Null) => {}
            ("boolean", Json::Bool(flag)) => self.out.push((*flag).into()),
            ("int" | "long", _) => {
                let number = value
                    .number()
                    .or_else(|| logical.parse_number(value.str()?));
                let number = number.filter(|it| name == "long" || i32::try_from(*it).is_ok());
                varint::write(number.ok_or_else(wrong)?, &mut self.out);
            }
            ("float", _) => {
                let number: f32 = self.float(value).ok_or_else(inexact)?;
                self.out.extend(number.to_le_bytes());
            }
            ("double", _) => {
                let number: f64 = self.float(value).ok_or_else(inexact)?;
                self.out.extend(number.to_le_bytes());
            }
            ("string", Json::String(text)) => {
                if self.checks.uuids && logical == Logical::Uuid && uuid::parse(text).is_none() {
                    let example = uuid::show([0; 16]);
                    return Err(expected(&format!("a UUID such as {example}"), value));
                }
                self.sized(text.as_bytes());
            }
            ("bytes", _) => self.sized(&self.binary(value, logical, None)?),
            _ => return Err(wrong()),
        }
        Ok(())
    }

    fn binary(&self, value: &Json, logical: Logical, size: Option<usize>) -> Checked<Vec<u8>> {
        let (text, is_underlying) = (value.str(), self.is_default || self.is_avro_json);
        if let (Logical::Decimal { precision, scale }, false) = (logical, is_underlying) {
            let digits = text.map(str::to_owned).or_else(|| value.number());
            let bytes = digits.and_then(|it| parse_decimal(&it, precision, scale, size));
            return bytes.ok_or_else(|| expected(&format!("decimal({precision}, {scale})"), value));
        }

        if logical == Logical::Uuid && !is_underlying {
            let bytes = text.and_then(uuid::parse).map(Vec::from);
            return bytes.ok_or_else(|| expected("a UUID", value));
        }

        let bytes = text.and_then(|it| {
            it.chars()
                .map(|it| u8::try_from(it).ok())
                .collect::<Option<Vec<_>>>()
        });
        bytes
            .filter(|it| size.is_none_or(|size| size == it.len()))
            .ok_or_else(|| {
                let count = size.map(|it| format!("{it} ")).unwrap_or_default();
                expected(
                    &format!("{count}bytes as a string of the characters 0 to 255"),
                    value,
                )
            })
    }

    fn array(&mut self, value: &Json, ty: &Type) -> Checked {
        let items = value.array().ok_or_else(|| expected("an array", value))?;
        self.count(items.len());
        for (at, item) in items.iter().enumerate() {
            self.value(item, ty)
                .map_err(|reason| format!("[{at}]: {reason}"))?;
        }
        self.out.extend(items.first().map(|_| 0));
        Ok(())
    }

    fn map(&mut self, value: &Json, ty: &Type) -> Checked {
        let entries = value.object().ok_or_else(|| expected("an object", value))?;
        self.count(entries.len());
        for (key, item) in entries {
            self.budget.spend(key.len() / 32);
            self.sized(key.as_bytes());
            self.value(item, ty)
                .map_err(|reason| format!("{key:.100}: {reason}"))?;
        }
        self.out.extend(entries.first().map(|_| 0));
        Ok(())
    }

    fn named(&mut self, value: &Json, index: usize) -> Checked {
        let named = &self.schema.named[index];
        match &named.shape {
            Shape::Record(fields) => return self.record(value, &named.full_name, fields),
            Shape::Enum { symbols, .. } => {
                let at = value.str().and_then(|it| symbols.get_index_of(it));
                self.count(
                    at.ok_or_else(|| expected(&format!("a symbol of {}", named.full_name), value))?,
                );
            }
            Shape::Fixed(size, logical) => {
                let bytes = self.binary(value, *logical, Some(*size as usize))?;
                self.out.extend(bytes);
            }
        }
        Ok(())
    }

    fn record(&mut self, value: &Json, name: &str, fields: &IndexMap<String, Field>) -> Checked {
        let given = value
            .object()
            .ok_or_else(|| expected(&format!("an object for {name}"), value))?;
        self.budget.spend(given.len());
        if let Some(unknown) = given.keys().find(|it| !fields.contains_key(*it)) {
            return Err(format!("{name} has no field '{unknown:.100}'"));
        }

        for (name, field) in fields {
            self.budget.spend(name.len() / 32);
            let own = given.get(name);
            // A missing field is null if its type allows that.
            let is_nullable =
                matches!(&field.ty, Type::Union(all) if all.iter().any(Type::is_null));
            let value = own
                .or(field.default.as_ref())
                .or_else(|| is_nullable.then_some(&Json::Null));
            let value = value.ok_or_else(|| format!("the field '{name:.100}' is missing"))?;
            let outer = self.is_default;
            self.is_default |= own.is_none();
            let written = self.value(value, &field.ty);
            self.is_default = outer;
            written.map_err(|reason| format!("{name:.100}: {reason}"))?;
        }
        Ok(())
    }

    fn check_unambiguous(&mut self, value: &Json, chosen: &Type, later: &[Type]) -> Checked {
        let (end, named) = (self.out.len(), &self.schema.named);
        for other in later {
            let fits = matches!((chosen, other), (Type::Named(_), Type::Named(_)))
                && self.value(value, other).is_ok();
            self.out.truncate(end);
            if fits {
                let (chosen, other) = (chosen.name(named), other.name(named));
                return Err(format!(
                    "it could be {chosen} or {other}: name the branch in the path"
                ));
            }
        }
        Ok(())
    }

    /// Accepts the bare value, and Avro's `{"branch": value}`. The form that decoding writes is
    /// tried first.
    fn union(&mut self, value: &Json, branches: &[Type]) -> Checked {
        self.budget.spend(branches.len());
        let named = &self.schema.named;
        let bare = branches
            .iter()
            .enumerate()
            .filter(|it| it.1.is_null() == (*value == Json::Null));
        let mut attempts: Vec<_> = bare.map(|(at, _)| (at, value)).collect();
        if !self.is_default {
            // A branch that keeps the value exactly comes before one that would convert it.
            attempts.sort_by_key(|(at, _)| {
                let name = branches[*at].name(named);
                ["bytes", "double", "float"]
                    .iter()
                    .position(|it| *it == name)
            });
        }

        if let Some((key, inner)) = value
            .object()
            .filter(|it| it.len() == 1)
            .and_then(IndexMap::first)
        {
            let exact = branches.iter().position(|it| it.name(named) == key);
            let at = exact.or_else(|| {
                branches
                    .iter()
                    .position(|it| split(it.name(named)).1 == key)
            });
            let rank = if self.is_avro_json || Type::is_choice(branches) {
                0
            } else {
                attempts.len()
            };
            attempts.splice(rank..rank, at.map(|at| (at, inner)));
        }
        let (start, is_only) = (self.out.len(), attempts.len() == 1);
        let mut reasons = Vec::new();
        for (at, inner) in attempts {
            self.count(at);
            match self.value(inner, &branches[at]) {
                Ok(())
                    if self.checks.branches && !self.is_default && std::ptr::eq(inner, value) =>
                {
                    return self.check_unambiguous(value, &branches[at], &branches[at + 1..]);
                }
                Ok(()) => return Ok(()),
                Err(reason) if is_only => return Err(reason),
                Err(reason) if reasons.len() < 3 => reasons.push(format!("{reason:.200}")),
                Err(_) => {}
            }
            self.out.truncate(start);
        }
        if reasons.is_empty() {
            return Err(format!("the union does not allow {}", value.excerpt()));
        }
        Err(format!(
            "no branch of the union fits ({})",
            reasons.join("; ")
        ))
    }
}
