//! Whether a schema has only fields that another version has too, so that none of them is new.

use std::collections::BTreeMap;

use super::{Node, Outline, ValueKind};
use crate::budget::Budget;
use crate::error::Checked;

struct Inclusion<'a> {
    own: &'a Outline,
    other: &'a Outline,
    budget: &'a mut Budget,
    /// A pair of nodes counts as included while it is compared, which ends a recursive type.
    verdicts: BTreeMap<(usize, usize), bool>,
}

impl Outline {
    /// Whether all fields below `node` are also below the other outline's node.
    pub(super) fn is_within(
        &self,
        node: usize,
        (other, theirs): (&Self, usize),
        budget: &mut Budget,
    ) -> Checked<bool> {
        let mut inclusion = Inclusion {
            own: self,
            other,
            budget,
            verdicts: BTreeMap::new(),
        };
        let is_within = inclusion.nodes(node, theirs);
        inclusion.budget.check().map(|()| is_within)
    }
}

impl Inclusion<'_> {
    fn nodes(&mut self, own: usize, theirs: usize) -> bool {
        if let Some(verdict) = self.verdicts.get(&(own, theirs)) {
            return *verdict;
        }
        if self.budget.descend().is_err() {
            return false;
        }
        self.verdicts.insert((own, theirs), true);
        let (ours, others) = (
            self.own.alternatives(own).0,
            self.other.alternatives(theirs).0,
        );
        self.budget.spend(ours.len() * others.len());
        let verdict = ours
            .iter()
            .all(|it| others.iter().any(|other| self.shapes(it.node, other.node)));
        self.verdicts.insert((own, theirs), verdict);
        self.budget.ascend();
        verdict
    }

    fn shapes(&mut self, own: usize, theirs: usize) -> bool {
        let (ours, others) = (self.own, self.other);
        match (&ours.nodes[own], &others.nodes[theirs]) {
            (_, Node::Leaf(ValueKind::Any, _)) => true,
            (Node::Leaf(kind, _), Node::Leaf(..)) => *kind != ValueKind::Any,
            (Node::List(own), Node::List(theirs)) | (Node::Map(own), Node::Map(theirs)) => {
                self.nodes(*own, *theirs)
            }
            (Node::Record(own), Node::Record(theirs)) => {
                self.budget.spend(own.len() * theirs.len() / 64);
                own.iter().all(|member| {
                    let mut same = theirs.iter().filter(|it| it.is_same(member));
                    same.any(|it| self.nodes(member.node, it.node))
                })
            }
            (_, _) => false,
        }
    }
}
