//! Finds the fields of a path in one version of a subject, with the help of the other versions.
//!
//! The search walks the path through the schema, and carries along the nodes that stand at the same
//! place in the other versions. They reveal a rename, and a field that has disappeared.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Member, Node, Outline, Segment, Tag, ValueKind};
use crate::budget::Budget;
use crate::error::Checked;

/// When a field also counts under its other names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Follow {
    /// Always, as for a mask: a new field may have taken over the old name.
    Always,
    /// Only if no field has the name itself.
    IfMissing,
}

/// The JSON to which a path is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form<'a> {
    /// A path may leave out the elements of arrays and the branches of unions.
    Any,
    /// What decoding gives.
    Wrapped,
    /// Only the unions at these [places](Located::unions) have their wrappers.
    Bare(&'a [String]),
}

/// The other versions of a schema's subject.
#[derive(Debug, Default)]
pub struct Relatives {
    /// Those that were registered before it.
    pub earlier: Vec<Arc<Outline>>,
    /// Those that were registered after it.
    pub later: Vec<Arc<Outline>>,
}

/// What a path means in a schema.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Located {
    /// What the fields and their elements hold. It is empty if the schema lacks the field, and has
    /// nothing that could have replaced it.
    pub kinds: BTreeSet<ValueKind>,
    /// The paths of fields that have other names in this schema.
    pub renamed: Vec<Vec<Segment>>,
    /// The paths under which a Protobuf record may still carry the field as an unknown one.
    pub retired: Vec<Vec<Segment>>,
    /// The names of the fields of the records at which the path ends.
    pub members: BTreeSet<String>,
    /// The places of the unions whose branch the path names, such as `orders/*/payment/`.
    pub unions: BTreeSet<String>,
}

/// Why a path cannot be used with a schema. The texts continue "the field …".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FieldError {
    /// No version has the field.
    #[error("is not in the schema{}", hint(.nearest))]
    Unknown {
        /// The fields with the most similar names.
        nearest: Vec<String>,
        /// Whether those differ from it by no more than a typo, or only by their place.
        is_near: bool,
    },
    /// Another version has the field, and this one has others that may have replaced it.
    #[error("is only in other versions of the schema, and may have been renamed or moved{}", hint(.nearest))]
    Lost {
        /// The fields with the most similar names.
        nearest: Vec<String>,
    },
    /// The search has hit a limit.
    #[error("cannot be found: the schema is {0}")]
    TooComplex(String),
}

fn hint(nearest: &[String]) -> String {
    if nearest.is_empty() {
        return String::new();
    }
    format!(" (the nearest is {})", nearest.join(" or "))
}

/// A node of another version, with that version's root.
#[derive(Clone, Copy)]
struct Kin<'o> {
    outline: &'o Outline,
    root: usize,
    node: usize,
    is_earlier: bool,
}

impl Kin<'_> {
    fn at(self, node: usize) -> Self {
        Self { node, ..self }
    }
}

struct Search<'o> {
    own: &'o Outline,
    root: usize,
    follow: Follow,
    form: Form<'o>,
    budget: Budget,
    /// The place of the current node, and those of the unions above it whose branch is named.
    place: String,
    unions: Vec<String>,
    /// The path from the root to the current node, and how many of its fields are renamed ones.
    prefix: Vec<Segment>,
    renames: usize,
    /// The nodes that are being visited, each with the length of its remaining path.
    active: Vec<(usize, usize)>,
    located: Located,
    /// Whether another version has the field where this one does not.
    is_missing: bool,
    /// Whether one of this version's fields may have replaced such a field.
    is_lost: bool,
}

impl Outline {
    /// Finds `path` in the root at position `message`.
    pub(crate) fn locate(
        &self,
        message: usize,
        relatives: &Relatives,
        path: &[Segment],
        follow: Follow,
        form: Form<'_>,
    ) -> Result<Located, FieldError> {
        let own = &self.roots[message];
        let mut kin = Vec::new();
        let earlier = relatives.earlier.iter().map(|it| (it, true));
        for (outline, is_earlier) in earlier.chain(relatives.later.iter().map(|it| (it, false))) {
            let roots = counterparts(&outline.roots, own, &self.roots, |a, b| a.name == b.name);
            kin.extend(roots.into_iter().map(|root| Kin {
                outline,
                root: root.node,
                node: root.node,
                is_earlier,
            }));
        }
        let mut search = Search::new(self, own.node, follow);
        search.form = form;
        let searched = search.visit(own.node, &kin, path);
        searched.map_err(FieldError::TooComplex)?;
        if !search.is_lost && (search.is_missing || !search.located.kinds.is_empty()) {
            return Ok(search.located);
        }
        let (nearest, is_near) = self.nearest(own.node, path);
        Err(if search.is_lost {
            FieldError::Lost { nearest }
        } else {
            FieldError::Unknown { nearest, is_near }
        })
    }
}

/// Those of another version's parts that `part` of `parts` may have been: the same one, or else all
/// that have disappeared.
fn counterparts<'t, T>(
    theirs: &'t [T],
    part: &T,
    parts: &[T],
    is_same: impl Fn(&T, &T) -> bool,
) -> Vec<&'t T> {
    let same = Vec::from_iter(theirs.iter().filter(|it| is_same(it, part)));
    if !same.is_empty() {
        return same;
    }
    let has_disappeared = |it: &&T| !parts.iter().any(|own| is_same(it, own));
    theirs.iter().filter(has_disappeared).collect()
}

/// All names and tags that one field has had.
struct Identity<'a> {
    names: BTreeSet<&'a str>,
    tags: Vec<Tag>,
}

impl<'a> Identity<'a> {
    /// For `email`, a version with `mail` and the alias `email` adds `mail`, through which a third
    /// version adds `address`.
    fn of(name: &'a str, members: &[&'a Member]) -> Self {
        let mut identity = Self {
            names: BTreeSet::from([name]),
            tags: Vec::new(),
        };
        loop {
            let before = identity.names.len() + identity.tags.len();
            for member in members {
                if identity.includes(member) {
                    let names = member.aliases.iter().chain([&member.name]);
                    identity.names.extend(names.map(String::as_str));
                    let tag = member.tag.filter(|tag| !identity.tags.contains(tag));
                    identity.tags.extend(tag);
                }
            }
            if identity.names.len() + identity.tags.len() == before {
                return identity;
            }
        }
    }

    fn includes(&self, member: &Member) -> bool {
        let mut names = member.aliases.iter().chain([&member.name]);
        names.any(|name| self.names.contains(name.as_str()))
            || member.tag.is_some_and(|tag| self.tags.contains(&tag))
    }
}

impl<'o> Search<'o> {
    fn new(own: &'o Outline, root: usize, follow: Follow) -> Self {
        Self {
            own,
            root,
            follow,
            form: Form::Any,
            budget: Budget::default(),
            place: String::new(),
            unions: Vec::new(),
            prefix: Vec::new(),
            renames: 0,
            active: Vec::new(),
            located: Located::default(),
            is_missing: false,
            is_lost: false,
        }
    }

    fn visit(&mut self, node: usize, kin: &[Kin<'o>], path: &[Segment]) -> Checked {
        let Some(first) = path.first() else {
            self.arrive(node, &[]);
            return Ok(());
        };
        // An array may contain itself, and a name passes through arrays.
        if self.active.contains(&(node, path.len())) {
            return Ok(());
        }
        self.budget.descend()?;
        self.active.push((node, path.len()));

        let (alternatives, _) = self.own.alternatives(node);
        let theirs = Vec::from_iter(kin.iter().map(|it| it.outline.alternatives(it.node).0));
        let mut wrappers = alternatives.iter().filter_map(|it| it.wrapper);
        let names_branch = match self.form {
            Form::Any => wrappers.any(|it| first.selects(it)),
            Form::Wrapped => wrappers.next().is_some(),
            Form::Bare(kept) => wrappers.next().is_some() && kept.contains(&self.place),
        };
        let (place, unions) = (self.place.len(), self.unions.len());
        if names_branch && matches!(first, Segment::Name(_)) {
            self.unions.push(self.place.clone());
        }
        for alternative in &alternatives {
            self.budget.spend(1 + kin.len());
            if names_branch && !alternative.wrapper.is_some_and(|it| first.selects(it)) {
                continue;
            }
            let mut same = Vec::new();
            for (version, theirs) in kin.iter().zip(&theirs) {
                let found = counterparts(theirs, alternative, &alternatives, |a, b| {
                    a.labels == b.labels
                });
                same.extend(found.into_iter().map(|it| version.at(it.node)));
            }
            let depth = self.prefix.len();
            let wrapper = alternative.wrapper.map(|it| Segment::Name(it.to_owned()));
            self.prefix.extend(wrapper);
            self.place
                .extend(alternative.wrapper.into_iter().flat_map(|it| [it, "/"]));
            self.enter(alternative.node, &same, &path[usize::from(names_branch)..])?;
            self.prefix.truncate(depth);
            self.place.truncate(place);
        }

        self.unions.truncate(unions);
        self.active.pop();
        self.budget.ascend();
        Ok(())
    }

    fn visit_below(
        &mut self,
        segment: Segment,
        step: &str,
        node: usize,
        kin: &[Kin<'o>],
        rest: &[Segment],
    ) -> Checked {
        let place = self.place.len();
        self.prefix.push(segment);
        self.place.extend([step, "/"]);
        self.visit(node, kin, rest)?;
        self.place.truncate(place);
        self.prefix.pop();
        Ok(())
    }

    /// Takes the path's first step, from one alternative.
    fn enter(&mut self, node: usize, kin: &[Kin<'o>], path: &[Segment]) -> Checked {
        let Some((first, rest)) = path.split_first() else {
            self.arrive(node, &[]);
            return Ok(());
        };
        let elements = || {
            let element = |it: &Kin<'o>| match it.outline.nodes[it.node] {
                Node::List(inner) | Node::Map(inner) => it.at(inner),
                Node::Null | Node::Leaf(..) | Node::Object | Node::Record(_) | Node::Choice(_) => {
                    *it
                }
            };
            Vec::from_iter(kin.iter().map(element))
        };
        let own = self.own;
        match &own.nodes[node] {
            Node::Leaf(ValueKind::Any, _) => {
                self.arrive(node, path);
                Ok(())
            }
            Node::List(inner) if matches!(first, Segment::Name(_)) => {
                if self.form == Form::Any {
                    let place = self.place.len();
                    self.place.push_str("*/");
                    self.visit(*inner, &elements(), path)?;
                    self.place.truncate(place);
                }
                Ok(())
            }
            Node::List(inner) | Node::Map(inner) => {
                self.visit_below(first.clone(), "*", *inner, &elements(), rest)
            }
            Node::Record(members) => match first {
                Segment::Name(name) => self.enter_field(members, kin, name, path),
                Segment::Index(index) => self.enter_field(members, kin, &index.to_string(), path),
                Segment::Any => self.enter_all(members, kin, rest),
                Segment::Retired(_) => Ok(()),
            },
            Node::Null | Node::Leaf(..) | Node::Object | Node::Choice(_) => self.miss(kin, path),
        }
    }

    fn enter_all(&mut self, members: &[Member], kin: &[Kin<'o>], rest: &[Segment]) -> Checked {
        for member in members {
            let mut same = Vec::new();
            for version in kin {
                let theirs = version.outline.members(version.node).unwrap_or_default();
                self.budget.spend(theirs.len() / 8);
                let found = counterparts(theirs, member, members, Member::is_same);
                same.extend(found.into_iter().map(|it| version.at(it.node)));
            }
            self.visit_below(
                Segment::Name(member.name.clone()),
                &member.name,
                member.node,
                &same,
                rest,
            )?;
        }
        Ok(())
    }

    fn enter_field(
        &mut self,
        members: &[Member],
        kin: &[Kin<'o>],
        name: &str,
        path: &[Segment],
    ) -> Checked {
        let mut theirs = Vec::new();
        for version in kin {
            let members = version.outline.members(version.node).unwrap_or_default();
            theirs.extend(members.iter().map(|it| (version.at(it.node), it)));
        }
        self.budget.spend((members.len() + theirs.len()) / 8);
        let all = theirs.iter().map(|(_, member)| *member).chain(members);
        let identity = Identity::of(name, &Vec::from_iter(all));
        theirs.retain(|(_, member)| identity.includes(member));
        let same = Vec::from_iter(theirs.into_iter().map(|(version, _)| version));

        for tag in &identity.tags {
            let mut declared = members.iter().filter_map(|it| it.tag);
            if declared.all(|it| it.number != tag.number) {
                let path = [&self.prefix[..], &[Segment::Retired(tag.number)]].concat();
                self.located.retired.push(path);
            }
        }

        let mut found = Vec::from_iter(members.iter().filter(|it| identity.includes(it)));
        if self.follow == Follow::IfMissing && found.iter().any(|it| it.name == name) {
            found.retain(|it| it.name == name);
        }
        if found.is_empty() {
            return self.miss(kin, path);
        }
        // After `email` has become `mail` beside a new `email`, either may disappear.
        let had_more = |version: &Kin<'o>| {
            let members = version.outline.members(version.node).unwrap_or_default();
            version.is_earlier
                && members.iter().filter(|it| identity.includes(it)).count() > found.len()
        };
        if self.follow == Follow::Always {
            self.compare_with(kin.iter().copied().filter(had_more))?;
        }
        for member in found {
            let renames = usize::from(member.name != name);
            self.renames += renames;
            self.visit_below(
                Segment::Name(member.name.clone()),
                &member.name,
                member.node,
                &same,
                &path[1..],
            )?;
            self.renames -= renames;
        }
        Ok(())
    }

    /// The path ends here, or its `rest` leads into a value of which nothing is known.
    fn arrive(&mut self, node: usize, rest: &[Segment]) {
        let mut pending = vec![(node, false)];
        while let Some((node, is_element)) = pending.pop() {
            for alternative in self.own.alternatives(node).0 {
                let node = &self.own.nodes[alternative.node];
                if let (Node::List(inner), false) = (node, is_element) {
                    pending.push((*inner, true));
                }
                if let (Node::Record(members), false) = (node, is_element) {
                    let names = members.iter().map(|it| it.name.clone());
                    self.located.members.extend(names);
                }
                self.located.kinds.insert(match node {
                    Node::Leaf(kind, _) => *kind,
                    Node::Null
                    | Node::Object
                    | Node::List(_)
                    | Node::Map(_)
                    | Node::Record(_)
                    | Node::Choice(_) => ValueKind::Nested,
                });
            }
        }
        self.located.unions.extend(self.unions.iter().cloned());
        if self.renames > 0 {
            self.located.renamed.push([&self.prefix[..], rest].concat());
        }
    }

    /// The path cannot continue here. It matters whether it can in other versions.
    fn miss(&mut self, kin: &[Kin<'o>], path: &[Segment]) -> Checked {
        let mut having = Vec::new();
        for version in kin.iter().filter(|it| it.node != Outline::ANY) {
            let mut search = Search::new(version.outline, version.root, self.follow);
            std::mem::swap(&mut search.budget, &mut self.budget);
            let searched = search.visit(version.node, &[], path);
            self.budget = search.budget;
            searched?;
            having.extend((!search.located.kinds.is_empty()).then_some(*version));
        }
        self.compare_with(having.into_iter())
    }

    /// These versions have a field that this one lacks. It was removed, or not yet added, provided
    /// that one of them has all the fields of this version.
    fn compare_with(&mut self, versions: impl Iterator<Item = Kin<'o>>) -> Checked {
        let mut is_lost = false;
        for version in versions {
            self.is_missing = true;
            let theirs = (version.outline, version.root);
            is_lost = !self.own.is_within(self.root, theirs, &mut self.budget)?;
            if !is_lost {
                break;
            }
        }
        self.is_lost |= is_lost;
        Ok(())
    }
}
