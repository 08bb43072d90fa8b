//! Makes up a value of an Avro schema.

use super::logical::Logical;
use super::{Avro, Shape, Type};
use crate::sample::{SAMPLE_DEPTH, SAMPLE_TEXT, SAMPLE_VALUES_MAX};
use crate::{uuid, varint};

impl Avro {
    /// Returns an encoded value, unless the schema has no small one.
    pub(crate) fn sample(&self) -> Option<Vec<u8>> {
        let (mut out, mut pending) = (Vec::new(), vec![(Some(&self.root), 0)]);
        for _ in 0..SAMPLE_VALUES_MAX {
            let Some((ty, depth)) = pending.pop() else {
                return Some(out);
            };
            let is_filled = depth < SAMPLE_DEPTH;
            match ty {
                Some(Type::Primitive("null", _)) => {}
                Some(Type::Primitive("float", _)) => out.extend([0; 4]),
                Some(Type::Primitive("double", _)) => out.extend([0; 8]),
                Some(Type::Primitive("string", logical)) => {
                    let text = if *logical == Logical::Uuid {
                        uuid::show([0; 16])
                    } else {
                        SAMPLE_TEXT.to_owned()
                    };
                    varint::write(text.len().try_into().ok()?, &mut out);
                    out.extend(text.bytes());
                }
                Some(Type::Array(item)) if is_filled => {
                    varint::write(1, &mut out);
                    // `None` stands for the end of the array.
                    pending.extend([(None, depth), (Some(&**item), depth)]);
                }
                None | Some(Type::Primitive(..) | Type::Array(_) | Type::Map(_)) => out.push(0),
                Some(Type::Union(branches)) => {
                    let at = branches.iter().position(|it| it.is_null() != is_filled);
                    let at = at.unwrap_or(0);
                    varint::write(at.try_into().ok()?, &mut out);
                    pending.push((Some(branches.get(at)?), depth));
                }
                Some(Type::Named(index)) => match &self.named[*index].shape {
                    Shape::Record(fields) if pending.len() < SAMPLE_VALUES_MAX => {
                        pending.extend(fields.values().rev().map(|it| (Some(&it.ty), depth + 1)));
                    }
                    Shape::Enum { .. } => out.push(0),
                    Shape::Fixed(size @ ..=1_024, _) => out.resize(out.len() + *size as usize, 0),
                    Shape::Record(_) | Shape::Fixed(..) => return None,
                },
            }
        }
        None
    }
}
