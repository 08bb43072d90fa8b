//! The outline of a Protobuf schema.

use std::collections::{BTreeMap, BTreeSet};

use protox::prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::{Protobuf, marks};
use crate::json::Json;
use crate::outline::{Member, Node, Outline, Root, Tag, ValueKind};

struct Builder {
    outline: Outline,
    /// The node of each message, by its full name.
    places: BTreeMap<String, usize>,
    pending: Vec<(MessageDescriptor, usize)>,
}

/// What a well-known type holds in the JSON form, if that is not an object of its fields.
pub(super) fn well_known(message: &MessageDescriptor) -> Option<ValueKind> {
    Some(
        match message.full_name().strip_prefix("google.protobuf.")? {
            "Any" | "Struct" | "Value" | "ListValue" => ValueKind::Any,
            "Timestamp" => ValueKind::Time,
            "Duration" | "FieldMask" => ValueKind::Symbol,
            "StringValue" | "BytesValue" => ValueKind::Text,
            "BoolValue" => ValueKind::Boolean,
            "DoubleValue" | "FloatValue" | "Int32Value" | "Int64Value" | "UInt32Value"
            | "UInt64Value" => ValueKind::Number,
            _ => return None,
        },
    )
}

impl Protobuf {
    pub(crate) fn outline(&self) -> Outline {
        let mut builder = Builder {
            outline: Outline::new(),
            places: BTreeMap::new(),
            pending: Vec::new(),
        };
        let mut messages = Vec::from_iter(self.messages());
        messages.sort_by(|(one, _), (other, _)| one.cmp(other));
        let mut contained = BTreeSet::new();
        for (_, message) in &messages {
            let kinds = message.fields().map(|it| it.kind());
            let others =
                kinds.filter_map(|it| it.as_message().filter(|it| *it != message).cloned());
            contained.extend(others.map(|it| it.full_name().to_owned()));
        }
        for (indexes, message) in &messages {
            let root = Root {
                name: message.full_name().to_owned(),
                node: builder.place(message),
                is_likely: indexes == &[0]
                    || (indexes.len() == 1 && !contained.contains(message.full_name())),
            };
            builder.outline.roots.push(root);
        }
        while let Some((message, place)) = builder.pending.pop() {
            let members = Vec::from_iter(message.fields().map(|field| builder.member(&field)));
            builder.outline.nodes[place] = Node::Record(members);
        }
        builder.outline
    }
}

impl Builder {
    fn place(&mut self, message: &MessageDescriptor) -> usize {
        let name = message.full_name().to_owned();
        *self.places.entry(name).or_insert_with(|| {
            let place = self.outline.push(Node::Null);
            self.pending.push((message.clone(), place));
            place
        })
    }

    fn member(&mut self, field: &FieldDescriptor) -> Member {
        let kind = field.kind();
        let node = if let Some(entry) = kind.as_message().filter(|_| field.is_map()) {
            let values = self.value(&entry.map_entry_value_field().kind());
            self.outline.push(Node::Map(values))
        } else if field.is_list() {
            let elements = self.value(&kind);
            self.outline.push(Node::List(elements))
        } else {
            self.value(&kind)
        };
        Member {
            name: marks::written(field.name()).to_owned(),
            aliases: Vec::new(),
            tag: Some(Tag {
                number: field.number(),
                is_sized: matches!(kind, Kind::String | Kind::Bytes | Kind::Message(_)),
            }),
            is_required: field.is_required(),
            node,
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the other types are numbers"
    )]
    fn value(&mut self, kind: &Kind) -> usize {
        let (kind, blank) = match kind {
            Kind::Message(message) => match well_known(message) {
                None => return self.place(message),
                Some(ValueKind::Any) => return Outline::ANY,
                Some(kind @ ValueKind::Time) => (kind, "1970-01-01T00:00:00Z".into()),
                Some(kind) => (kind, Json::Null),
            },
            Kind::Enum(symbols) => (
                ValueKind::Symbol,
                Json::Number(symbols.default_value().number().to_string()),
            ),
            Kind::String | Kind::Bytes => (ValueKind::Text, "".into()),
            Kind::Bool => (ValueKind::Boolean, Json::Bool(false)),
            _ => (ValueKind::Number, Json::Number("0".to_owned())),
        };
        self.outline.push(Node::Leaf(kind, blank))
    }
}
