//! Which nodes have to come back before a partition can have a leader.

use std::collections::BTreeSet;

use thalweg_model::BrokerId;

/// A lost quorum: `count` of these nodes must return before the partition can elect a leader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MissingVoters {
    count: usize,
    nodes: BTreeSet<BrokerId>,
}

impl MissingVoters {
    /// The voters that a partition lacks; `None` if a majority is live or no voters are known.
    pub fn of(voters: &BTreeSet<BrokerId>, is_live: impl Fn(BrokerId) -> bool) -> Option<Self> {
        let down = voters.iter().copied().filter(|&voter| !is_live(voter));
        let nodes: BTreeSet<_> = down.collect();
        let live = voters.len() - nodes.len();
        let majority = voters.len() / 2 + 1;
        let count = majority.saturating_sub(live).min(nodes.len());
        (count > 0).then_some(Self { count, nodes })
    }

    /// A description for the operator, with each node formatted by `name`.
    pub fn text(&self, name: impl FnMut(BrokerId) -> String) -> String {
        let names: Vec<_> = self.nodes.iter().copied().map(name).collect();
        let names = names.join(", ");
        match (self.count, self.nodes.len()) {
            (1, 1) => names,
            (count, all) if count == all => format!("all of {names}"),
            (count, _) => format!("{count} of {names}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_the_nodes_needed_for_a_quorum() {
        let missing = |voters: &[i32], live: &[i32]| {
            let voters = voters.iter().copied().map(BrokerId).collect();
            let missing = MissingVoters::of(&voters, |node| live.contains(&node.0))?;
            Some(missing.text(|node| format!("node {node}")))
        };
        assert_eq!(missing(&[1, 2, 3], &[1, 2]), None);
        assert_eq!(missing(&[], &[1]), None);
        let of_two = missing(&[1, 2, 3], &[1]);
        assert_eq!(of_two.as_deref(), Some("1 of node 2, node 3"));
        assert_eq!(missing(&[3], &[1, 2]).as_deref(), Some("node 3"));
        assert_eq!(missing(&[1, 2], &[1]).as_deref(), Some("node 2"));
        let both = missing(&[2, 3], &[1]);
        assert_eq!(both.as_deref(), Some("all of node 2, node 3"));
        let of_five = missing(&[1, 2, 3, 4, 5], &[1]);
        assert_eq!(
            of_five.as_deref(),
            Some("2 of node 2, node 3, node 4, node 5")
        );
    }
}
