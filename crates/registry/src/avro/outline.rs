//! The outline of an Avro schema.

use super::logical::Logical;
use super::{Avro, Shape, Type};
use crate::json::Json;
use crate::outline::{Branch, Member, Node, Outline, ValueKind};
use crate::uuid;

/// A larger `fixed` gets a blank value that does not fit, to keep the outline small.
const BLANK_BYTES_MAX: u32 = 1_024;

impl Avro {
    pub(crate) fn outline(&self) -> Outline {
        let mut outline = Outline::new();
        // The named types come first, so that their places are known.
        let first = outline.nodes.len();
        outline
            .nodes
            .resize_with(first + self.named.len(), || Node::Null);
        for (at, definition) in self.named.iter().enumerate() {
            let node = match &definition.shape {
                Shape::Record(fields) => {
                    let members = fields.iter().map(|(name, field)| Member {
                        name: name.clone(),
                        aliases: field.aliases.clone(),
                        tag: None,
                        is_required: field.default.is_none(),
                        node: self.add(&field.ty, first, &mut outline),
                    });
                    Node::Record(members.collect())
                }
                Shape::Enum { symbols, .. } => Node::Leaf(
                    ValueKind::Symbol,
                    symbols.first().map_or(Json::Null, |it| it.as_str().into()),
                ),
                Shape::Fixed(size, logical) => of_logical(*logical).unwrap_or_else(|| {
                    let zeros = "\0".repeat((*size).min(BLANK_BYTES_MAX) as usize);
                    Node::Leaf(ValueKind::Text, Json::String(zeros))
                }),
            };
            outline.nodes[first + at] = node;
        }
        let root = self.add(&self.root, first, &mut outline);
        outline.with_only_root(root)
    }

    fn add(&self, ty: &Type, first_named: usize, outline: &mut Outline) -> usize {
        let node = match ty {
            Type::Named(index) => return first_named + index,
            Type::Primitive(name, logical) => of_logical(*logical).unwrap_or_else(|| match *name {
                "null" => Node::Null,
                "boolean" => Node::Leaf(ValueKind::Boolean, Json::Bool(false)),
                "string" | "bytes" => Node::Leaf(ValueKind::Text, "".into()),
                _ => Node::Leaf(ValueKind::Number, zero()),
            }),
            Type::Array(inner) => Node::List(self.add(inner, first_named, outline)),
            Type::Map(inner) => Node::Map(self.add(inner, first_named, outline)),
            Type::Union(branches) => {
                let is_wrapper = Type::is_choice(branches);
                let branches = branches.iter().map(|branch| Branch {
                    label: branch.name(&self.named).to_owned(),
                    is_wrapper,
                    node: self.add(branch, first_named, outline),
                });
                Node::Choice(branches.collect())
            }
        };
        outline.push(node)
    }
}

fn zero() -> Json {
    Json::Number("0".to_owned())
}

fn of_logical(logical: Logical) -> Option<Node> {
    Some(match logical {
        Logical::None => return None,
        Logical::Decimal { .. } => Node::Leaf(ValueKind::Number, zero()),
        Logical::Uuid => Node::Leaf(ValueKind::Symbol, Json::String(uuid::show([0; 16]))),
        Logical::Date | Logical::Time { .. } | Logical::Timestamp { .. } => {
            Node::Leaf(ValueKind::Time, zero())
        }
    })
}
