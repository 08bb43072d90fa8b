//! The shape of a schema's JSON form, in the same terms for all formats. A transform finds its
//! fields in it, and follows them from one version of a subject to another.

mod blanks;
mod columns;
mod inclusion;
mod nearest;
mod search;

pub use self::columns::Column;
pub use self::search::{FieldError, Follow, Form, Located, Relatives};
use crate::json::Json;

/// One level of a path into the JSON form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Segment {
    /// A member of an object; in an array, that member of every element.
    Name(String),
    /// An element of an array, or the member of an object that has this number as its name.
    Index(usize),
    /// Every element or member.
    Any,
    /// A Protobuf field that the message no longer declares, by its number.
    Retired(u32),
}

impl Segment {
    /// Whether it selects the member of this name.
    pub(crate) fn selects(&self, member: &str) -> bool {
        match self {
            Self::Name(name) => name == member,
            Self::Index(index) => index.to_string() == member,
            Self::Any => true,
            Self::Retired(_) => false,
        }
    }
}

/// What a field holds in the JSON form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ValueKind {
    /// The schema does not say.
    Any,
    /// A number.
    Number,
    /// Any text, which may also spell a number.
    Text,
    /// A text that is no number, such as the symbol of an enum.
    Symbol,
    /// A date or a time in ISO 8601.
    Time,
    /// `true` or `false`.
    Boolean,
    /// An object or an array.
    Nested,
}

/// The shape of one schema. Its nodes refer to each other by position, as types may be recursive.
#[derive(Debug, Default)]
pub struct Outline {
    pub(crate) nodes: Vec<Node>,
    /// One for each Protobuf message, and otherwise one.
    pub(crate) roots: Vec<Root>,
}

#[derive(Debug)]
pub(crate) struct Root {
    pub(crate) name: String,
    pub(crate) node: usize,
    /// Whether records are likely to be of this message, and not merely to contain it.
    pub(crate) is_likely: bool,
}

#[derive(Debug)]
pub(crate) enum Node {
    Null,
    /// A value without fields, and one of its values that says nothing.
    Leaf(ValueKind, Json),
    /// An object of JSON Schema without properties. Another subschema may declare them.
    Object,
    List(usize),
    Map(usize),
    Record(Vec<Member>),
    /// Without branches, nothing is known of the value.
    Choice(Vec<Branch>),
}

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) aliases: Vec<String>,
    pub(crate) tag: Option<Tag>,
    /// Whether a value without this member is invalid.
    pub(crate) is_required: bool,
    pub(crate) node: usize,
}

/// What identifies a Protobuf field in every version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tag {
    pub(crate) number: u32,
    /// Whether it holds texts, bytes or messages. No rename changes that.
    pub(crate) is_sized: bool,
}

#[derive(Debug)]
pub(crate) struct Branch {
    /// Identifies the branch in other versions.
    pub(crate) label: String,
    /// Whether the JSON form wraps the value in an object, with the label as its only member.
    pub(crate) is_wrapper: bool,
    pub(crate) node: usize,
}

/// One of the shapes that a value may have, apart from null. It is never a choice.
struct Alternative<'o> {
    labels: Vec<&'o str>,
    wrapper: Option<&'o str>,
    node: usize,
}

impl Member {
    /// Whether this is the other member, perhaps in another version and under another name.
    fn is_same(&self, other: &Self) -> bool {
        self.name == other.name
            || self.aliases.contains(&other.name)
            || other.aliases.contains(&self.name)
            || (self.tag.is_some() && self.tag == other.tag)
    }
}

impl Outline {
    /// The node of a value of which nothing is known.
    pub(crate) const ANY: usize = 0;

    pub(crate) fn new() -> Self {
        Self {
            nodes: vec![Node::Leaf(ValueKind::Any, Json::Null)],
            roots: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, node: Node) -> usize {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    pub(crate) fn with_only_root(mut self, node: usize) -> Self {
        self.roots.push(Root {
            name: String::new(),
            node,
            is_likely: true,
        });
        self
    }

    /// The shapes of a node, of which there is at least one, and whether it may be null.
    fn alternatives(&self, node: usize) -> (Vec<Alternative<'_>>, bool) {
        let start = |node| Alternative {
            labels: Vec::new(),
            wrapper: None,
            node,
        };
        let (mut pending, mut seen) = (vec![start(node)], std::collections::BTreeSet::new());
        let (mut found, mut is_nullable, mut is_open) = (Vec::new(), false, false);
        while let Some(next) = pending.pop() {
            match &self.nodes[next.node] {
                Node::Null => is_nullable = true,
                Node::Object => is_open = true,
                Node::Choice(branches) if seen.insert(next.node) => {
                    pending.extend(branches.iter().rev().map(|branch| Alternative {
                        labels: [&next.labels[..], &[branch.label.as_str()]].concat(),
                        wrapper: branch.is_wrapper.then_some(branch.label.as_str()),
                        node: branch.node,
                    }));
                }
                Node::Choice(_) => {}
                Node::Leaf(..) | Node::List(_) | Node::Map(_) | Node::Record(_) => found.push(next),
            }
        }
        let has_record = found.iter().any(|it| self.members(it.node).is_some());
        if found.is_empty() || (is_open && !has_record) {
            found.push(start(Self::ANY));
        }
        (found, is_nullable)
    }

    fn members(&self, node: usize) -> Option<&[Member]> {
        let Node::Record(members) = &self.nodes[node] else {
            return None;
        };
        Some(members)
    }
}
