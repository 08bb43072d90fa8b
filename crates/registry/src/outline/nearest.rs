//! Suggests the fields that a path may have meant.

use std::collections::VecDeque;

use super::{Node, Outline, Segment};

/// The nodes that are looked at, the shallowest first. A recursive type has no end.
const VISITS_MAX: usize = 2_000;
const SUGGESTIONS_MAX: usize = 2;

impl Outline {
    /// The paths of the fields whose names are most like the last name of `path`, and whether they
    /// differ from it by no more than a typo.
    pub(super) fn nearest(&self, root: usize, path: &[Segment]) -> (Vec<String>, bool) {
        let last_name = path.iter().rev().find_map(|segment| match segment {
            Segment::Name(name) => Some(name.to_lowercase()),
            Segment::Index(_) | Segment::Any | Segment::Retired(_) => None,
        });
        let wanted = last_name.unwrap_or_default();

        let (mut pending, mut fields) = (VecDeque::from([(root, String::new())]), Vec::new());
        for _ in 0..VISITS_MAX {
            let Some((node, prefix)) = pending.pop_front().filter(|_| fields.len() < VISITS_MAX)
            else {
                break;
            };
            for alternative in self.alternatives(node).0 {
                match &self.nodes[alternative.node] {
                    Node::List(inner) => pending.push_back((*inner, prefix.clone())),
                    Node::Map(inner) => pending.push_back((*inner, format!("{prefix}*."))),
                    Node::Record(members) => {
                        for member in members {
                            let name = format!("{:.200}", member.name);
                            let distance = strsim::osa_distance(&wanted, &name.to_lowercase());
                            fields.push((distance, format!("{prefix}{name}")));
                            pending.push_back((member.node, format!("{prefix}{name}.")));
                        }
                    }
                    Node::Null | Node::Leaf(..) | Node::Object | Node::Choice(_) => {}
                }
            }
        }

        let least = fields.iter().map(|(distance, _)| *distance).min();
        fields.retain(|(distance, _)| Some(*distance) == least);
        fields.dedup();
        let nearest = fields.into_iter().map(|(_, path)| path);
        let is_near = least.is_some_and(|it| it <= wanted.chars().count() / 3);
        (nearest.take(SUGGESTIONS_MAX).collect(), is_near)
    }
}
