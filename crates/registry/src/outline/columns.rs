//! The fields of a record, as the columns of a table.

use super::{Node, Outline, ValueKind};

/// A field at the top level of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// What it may hold, apart from null.
    pub kinds: Vec<ValueKind>,
    /// Whether it may be null.
    pub is_nullable: bool,
}

impl Outline {
    /// The fields of one of the messages; none if its values are no records.
    pub(crate) fn columns(&self, message: usize) -> Vec<Column> {
        let (shapes, _) = self.alternatives(self.roots[message].node);
        let members = shapes.iter().filter_map(|it| self.members(it.node));
        let columns = members.flatten().map(|member| {
            let (shapes, is_nullable) = self.alternatives(member.node);
            let kinds = shapes.iter().map(|it| {
                if let Node::Leaf(kind, _) = self.nodes[it.node] {
                    kind
                } else {
                    ValueKind::Nested
                }
            });
            Column {
                name: member.name.clone(),
                kinds: kinds.collect(),
                // Protobuf takes null for a field that is not set.
                is_nullable: is_nullable || (member.tag.is_some() && !member.is_required),
            }
        });
        columns.collect()
    }
}
