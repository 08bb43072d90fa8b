//! Which nodes have to come back before a partition can have a leader.

use std::collections::BTreeSet;

use thalweg_model::BrokerId;

/// What keeps a partition from having a leader: so many of these nodes have to come back.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Missed {
    count: usize,
    nodes: BTreeSet<BrokerId>,
}

impl Missed {
    /// What a partition with these voters lacks; none if most of them are there, or nobody is known.
    pub fn of(voters: &BTreeSet<BrokerId>, is_live: impl Fn(BrokerId) -> bool) -> Option<Self> {
        let gone = voters.iter().copied().filter(|&voter| !is_live(voter));
        let nodes: BTreeSet<_> = gone.collect();
        let live = voters.len() - nodes.len();
        let most = voters.len() / 2 + 1;
        let count = most.saturating_sub(live).min(nodes.len());
        (count > 0).then_some(Self { count, nodes })
    }

    /// In words, each node as `name` calls it.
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
    fn it_is_known_how_many_have_to_come_back() {
        let missed = |voters: &[i32], live: &[i32]| {
            let voters = voters.iter().copied().map(BrokerId).collect();
            let missed = Missed::of(&voters, |node| live.contains(&node.0))?;
            Some(missed.text(|node| format!("node {node}")))
        };
        assert_eq!(missed(&[1, 2, 3], &[1, 2]), None);
        assert_eq!(missed(&[], &[1]), None);
        let of_two = missed(&[1, 2, 3], &[1]);
        assert_eq!(of_two.as_deref(), Some("1 of node 2, node 3"));
        assert_eq!(missed(&[3], &[1, 2]).as_deref(), Some("node 3"));
        assert_eq!(missed(&[1, 2], &[1]).as_deref(), Some("node 2"));
        let both = missed(&[2, 3], &[1]);
        assert_eq!(both.as_deref(), Some("all of node 2, node 3"));
        let of_five = missed(&[1, 2, 3, 4, 5], &[1]);
        assert_eq!(
            of_five.as_deref(),
            Some("2 of node 2, node 3, node 4, node 5")
        );
    }
}
