//! Packs the usual JSON record in one pass, without an allocation.
//!
//! It yields the row that [`super::json`] would, or nothing. That reader then takes the record, and
//! adds columns or says what is wrong.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use flow_connector_api::Record;
use flow_format::json::scan::{Label, Scanner};
use flow_model::Value;
use iceberg::spec::{NestedFieldRef, PrimitiveType, SchemaRef, Type};

use super::input::json_text;
use super::json::{Encoding, read_column};
use super::target::ORIGIN;
use super::{inference, origin, scalar};
use crate::files::packed::{put_bytes, put_group, put_value};
use crate::schema::{conform, conform_primitive};

/// The fast path from JSON records to packed rows of one schema.
#[derive(Default)]
pub(super) struct Shortcut {
    /// What `row` and `origin` were made for.
    schema: Option<SchemaRef>,
    row: Object,
    /// The index and the members of the column [`ORIGIN`].
    origin: Option<(usize, Vec<NestedFieldRef>)>,
    packed: Vec<u8>,
}

/// Reads a row or a struct.
#[derive(Default)]
struct Object {
    members: Vec<Reader>,
    /// Where each member's value is in the output. It is empty until that was read.
    places: Vec<Range<usize>>,
    /// Which member came first last time, and then which one came behind each.
    successors: Vec<usize>,
}

/// Packs the JSON value of one field.
struct Reader {
    field: NestedFieldRef,
    label: Label,
    shape: Shape,
}

/// The type of a field, as far as the fast path supports it.
enum Shape {
    Primitive(PrimitiveType),
    Struct(Object),
    List(Box<Reader>),
    Other,
}

impl Shortcut {
    /// The packed row, which conforms to the schema.
    pub(super) fn read(
        &mut self,
        schema: &SchemaRef,
        record: &Record,
        partition: i32,
    ) -> Option<&[u8]> {
        if !matches!(&self.schema, Some(known) if Arc::ptr_eq(known, schema)) {
            self.prepare(schema);
        }
        let mut json = Scanner::strict(json_text(record.value.as_ref()?)?);
        json.peek().filter(|first| *first == b'{')?;
        let out = &mut self.packed;
        out.clear();
        let start = self.row.read(&mut json, out)?;
        if json.peek().is_some() {
            return None;
        }

        if let Some((at, members)) = &self.origin {
            let start = out.len();
            origin::pack(record, partition, members, out)?;
            self.row.places[*at] = start..out.len();
        }
        self.row.arrange(start, out)?;
        Some(out)
    }

    #[cold]
    fn prepare(&mut self, schema: &SchemaRef) {
        let columns = schema.as_struct().fields();
        let origin = columns.iter().position(|it| it.name == ORIGIN);
        self.origin = origin.and_then(|at| match &*columns[at].field_type {
            Type::Struct(members) => Some((at, members.fields().to_vec())),
            _ => None,
        });
        self.row = Object::new(columns);
        self.schema = Some(Arc::clone(schema));
    }
}

impl Object {
    fn new(fields: &[NestedFieldRef]) -> Self {
        Self {
            members: fields.iter().map(Reader::new).collect(),
            places: vec![Range::default(); fields.len()],
            successors: (0..=fields.len()).collect(),
        }
    }

    /// Appends the values in the order of the text, and returns where they start.
    fn read(&mut self, json: &mut Scanner<'_>, out: &mut Vec<u8>) -> Option<usize> {
        put_group(out, self.members.len());
        self.places.fill(0..0);
        let (first, mut previous) = (out.len(), 0);
        json.members(b'}', |json| {
            json.peek()?;
            let likely = self.successors[previous];
            let at = if let Some(member) = self.members.get(likely)
                && json.label(&member.label).is_some()
            {
                likely
            } else {
                let name = json.plain_name()?;
                let mut all = (previous..self.members.len()).chain(0..previous);
                match all.find(|at| self.members[*at].field.name == name) {
                    Some(at) => at,
                    None => return (!inference::has_type(json.raw_value()?)).then_some(()),
                }
            };
            self.successors[previous] = at;
            previous = at + 1;

            let start = out.len();
            self.members[at].read(json, out)?;
            self.places[at] = start..out.len();
            Some(())
        })?;
        Some(first)
    }

    /// Replaces the output from `start` on by one value for each member, in their order.
    fn arrange(&self, start: usize, out: &mut Vec<u8>) -> Option<()> {
        let (end, mut run) = (out.len(), start..start);
        for (place, member) in self.places.iter().zip(&self.members) {
            if place.is_empty() {
                out.extend_from_within(std::mem::take(&mut run));
                member.put_null(out)?;
            } else if place.start == run.end {
                run.end = place.end;
            } else {
                out.extend_from_within(std::mem::replace(&mut run, place.clone()));
            }
        }
        if out.len() > end || run != (start..end) {
            out.extend_from_within(run);
            out.drain(start..end);
        }
        Some(())
    }
}

impl Reader {
    fn new(field: &NestedFieldRef) -> Self {
        let shape = match &*field.field_type {
            Type::Primitive(primitive) => Shape::Primitive(primitive.clone()),
            Type::Struct(members) => Shape::Struct(Object::new(members.fields())),
            Type::List(list) => Shape::List(Self::new(&list.element_field).into()),
            _ => Shape::Other,
        };
        Self {
            field: Arc::clone(field),
            label: Label::of(&field.name),
            shape,
        }
    }

    #[inline(always)]
    fn read(&mut self, json: &mut Scanner<'_>, out: &mut Vec<u8>) -> Option<()> {
        match (&mut self.shape, json.peek()?) {
            (_, b'n') => {
                json.literal(b"null")?;
                self.put_null(out)
            }
            (Shape::Primitive(column), _) => match (json.plain_scalar(), &*column) {
                (Some(text), PrimitiveType::String) => {
                    put_bytes(out, text.as_bytes());
                    Some(())
                }
                (Some(text), column) => {
                    let mut value = scalar::parse(text, column)?;
                    conform_primitive(column, &mut value).then(|| put_value(out, &value))
                }
                (None, _) => self.read_any(json, out),
            },
            (Shape::Struct(object), b'{') => {
                let start = object.read(json, out)?;
                object.arrange(start, out)
            }
            (Shape::List(element), b'[') => element.read_elements(json, out),
            (Shape::Struct(_) | Shape::List(_) | Shape::Other, _) => self.read_any(json, out),
        }
    }

    fn read_elements(&mut self, json: &mut Scanner<'_>, out: &mut Vec<u8>) -> Option<()> {
        let (start, mut count) = (out.len(), 0);
        json.members(b']', |json| {
            count += 1;
            self.read(json, out)
        })?;
        let length = out.len() - start;
        put_group(out, count);
        out[start..].rotate_left(length);
        Some(())
    }

    /// Leaves one value to the general reader, such as a map or a string with escapes.
    #[inline(never)]
    fn read_any(&self, json: &mut Scanner<'_>, out: &mut Vec<u8>) -> Option<()> {
        let mut value = read_column(json.raw_value()?, &self.field, Encoding::Plain).ok()?;
        conform(&self.field, &mut value).ok()?;
        put_value(out, &value);
        Some(())
    }

    fn put_null(&self, out: &mut Vec<u8>) -> Option<()> {
        (!self.field.required).then(|| put_value(out, &Value::Null))
    }
}
