//! How a node without data comes to a cluster: by the addresses in its settings, whichever way they are written.
//!
//! It joins the cluster that any of them belongs to. It founds one only if there is none: all of them answer, all are
//! without data and look for the same addresses. While one is silent it might be the one with the data, so everybody waits.
//! Whoever has the lowest id founds alone, and the others join it.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{BrokerId, Uuid};

use crate::recovery::succeeds;

/// What a node without data looks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wish {
    /// Addresses of the nodes that are to keep the metadata, as the settings have them.
    pub addresses: BTreeSet<String>,
    /// Somebody told it to join a cluster: it never founds one.
    pub only_joins: bool,
    /// The id of the cluster, if the settings give one.
    pub cluster_id: Option<String>,
}

/// What is known of who is at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Heard {
    /// This node itself.
    Itself,
    /// A node without data, and what it looks for.
    Seeking(BrokerId, Wish),
    /// A node of a cluster with this id and founding id.
    Member(BrokerId, String, Uuid),
}

/// What is to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing yet; a person may read why.
    Wait(String),
    /// Found a cluster.
    Found,
    /// Ask this node to be taken in.
    Join(BrokerId),
    /// It cannot come to anything; a person has to read why.
    GiveUp(String),
}

/// A search that is under way.
#[derive(Debug)]
pub struct Search {
    node: BrokerId,
    wish: Wish,
    heard: BTreeMap<String, Heard>,
}

impl Search {
    /// Begins to look.
    #[must_use]
    pub fn new(node: BrokerId, wish: Wish) -> Self {
        Self {
            node,
            wish,
            heard: BTreeMap::new(),
        }
    }

    /// What others are told that ask.
    #[must_use]
    pub fn wish(&self) -> &Wish {
        &self.wish
    }

    /// Where a node of a cluster answered.
    #[must_use]
    pub fn address_of(&self, member: BrokerId) -> Option<String> {
        let mut heard = self.heard.iter();
        let found =
            heard.find(|(_, heard)| matches!(heard, Heard::Member(node, ..) if *node == member));
        found.map(|(address, _)| address.clone())
    }

    /// Somebody answered at an address.
    pub fn hear(&mut self, address: &str, heard: Heard) {
        self.heard.insert(address.to_owned(), heard);
    }

    /// Whoever was at an address is gone.
    pub fn lose(&mut self, address: &str) {
        self.heard.remove(address);
    }

    /// What is to be done now.
    #[must_use]
    pub fn next(&self) -> Step {
        if let Some(step) = self.join() {
            return step;
        }
        let silent: Vec<_> = self
            .wish
            .addresses
            .iter()
            .filter(|address| !self.heard.contains_key(*address))
            .map(String::as_str)
            .collect();
        if !silent.is_empty() {
            return Step::Wait(format!(
                "waiting for {}: an unreachable node may hold the cluster's data",
                silent.join(", ")
            ));
        }
        if self.wish.only_joins {
            let all: Vec<_> = self.wish.addresses.iter().map(String::as_str).collect();
            return Step::Wait(format!(
                "{} belongs to no cluster yet, and this node was told to join one",
                all.join(", ")
            ));
        }
        self.found()
    }

    /// A cluster that is there is joined; two of them cannot be.
    fn join(&self) -> Option<Step> {
        let members = self.heard.values().filter_map(|heard| match heard {
            Heard::Member(node, cluster, founding) => Some((*node, cluster, *founding)),
            Heard::Itself | Heard::Seeking(..) => None,
        });
        let all: Vec<_> = members.collect();
        // Nodes that missed a recovery are about to join anew themselves.
        let is_latest = |founding| !all.iter().any(|of| succeeds(of.2, founding));
        let mut members = all.iter().copied().filter(|of| is_latest(of.2));
        let (node, cluster, founding) = members.next()?;
        if let Some(given) = &self.wish.cluster_id
            && given != cluster
        {
            return Some(Step::GiveUp(format!(
                "node {node} belongs to cluster {cluster}, but this node was given the id {given}: correct CLUSTER_ID or \
                 the addresses"
            )));
        }
        if let Some((other, of, _)) = members.find(|(_, _, other)| *other != founding) {
            return Some(Step::GiveUp(format!(
                "node {node} belongs to cluster {cluster} and node {other} to another one, {of}: the addresses in the \
                 settings must be of one cluster"
            )));
        }
        Some(Step::Join(node))
    }

    /// Everybody is there and has no data.
    fn found(&self) -> Step {
        let mut lowest = self.node;
        for heard in self.heard.values() {
            let Heard::Seeking(node, wish) = heard else {
                continue;
            };
            if wish.only_joins {
                return Step::Wait(format!(
                    "node {node} belongs to a cluster, but has lost its metadata log: waiting for a node that has it"
                ));
            }
            if wish.addresses != self.wish.addresses {
                let theirs: Vec<_> = wish.addresses.iter().map(String::as_str).collect();
                return Step::Wait(format!(
                    "node {node} has other quorum addresses than this one ({}): the cluster cannot bootstrap until they match",
                    theirs.join(", ")
                ));
            }
            if wish.cluster_id != self.wish.cluster_id {
                return Step::Wait(format!(
                    "node {node} has another cluster id than this one: the cluster cannot bootstrap until they match"
                ));
            }
            lowest = lowest.min(*node);
        }
        if lowest == self.node {
            Step::Found
        } else {
            Step::Wait(format!("node {lowest} bootstraps the cluster"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wish(addresses: &[&str]) -> Wish {
        Wish {
            addresses: addresses
                .iter()
                .map(|&address| address.to_owned())
                .collect(),
            ..Wish::default()
        }
    }

    fn search(node: i32) -> Search {
        let mut search = Search::new(BrokerId(node), wish(&["a", "b", "c"]));
        let own = ["a", "b", "c"][usize::try_from(node - 1).expect("it is 1 to 3")];
        search.hear(own, Heard::Itself);
        search
    }

    fn empty(node: i32) -> Heard {
        Heard::Seeking(BrokerId(node), wish(&["a", "b", "c"]))
    }

    fn member(node: i32, founding: u8) -> Heard {
        let founding = Uuid::from_bytes([founding; 16]);
        Heard::Member(BrokerId(node), "x".to_owned(), founding)
    }

    #[test]
    fn one_node_founds_and_only_when_all_are_there_without_data() {
        let (mut first, mut second) = (search(1), search(2));
        assert!(matches!(first.next(), Step::Wait(why) if why.contains("b, c")));
        first.hear("b", empty(2));
        assert!(matches!(first.next(), Step::Wait(why) if why.contains("for c:")));
        first.hear("c", empty(3));
        assert_eq!(first.next(), Step::Found);
        second.hear("a", empty(1));
        second.hear("c", empty(3));
        assert!(matches!(second.next(), Step::Wait(why) if why.contains("node 1 bootstraps")));
        second.hear("a", member(1, 1));
        assert_eq!(second.next(), Step::Join(BrokerId(1)));
        first.lose("c");
        assert!(matches!(first.next(), Step::Wait(_)));
    }

    #[test]
    fn a_node_with_data_is_joined_whoever_is_silent() {
        let mut first = search(1);
        first.hear("c", member(3, 1));
        assert_eq!(first.next(), Step::Join(BrokerId(3)));
        first.hear("b", member(2, 2));
        assert!(matches!(first.next(), Step::GiveUp(why) if why.contains("one cluster")));
    }

    #[test]
    fn different_settings_found_nothing() {
        let mut first = search(1);
        first.hear("b", empty(2));
        first.hear("c", Heard::Seeking(BrokerId(3), wish(&["c"])));
        assert!(
            matches!(first.next(), Step::Wait(why) if why.contains("node 3 has other quorum addresses"))
        );
        let other = Wish {
            cluster_id: Some("y".to_owned()),
            ..wish(&["a", "b", "c"])
        };
        first.hear("c", Heard::Seeking(BrokerId(3), other));
        assert!(matches!(first.next(), Step::Wait(why) if why.contains("another cluster id")));
    }

    #[test]
    fn who_was_told_to_join_never_founds() {
        let joins = Wish {
            only_joins: true,
            ..wish(&["a"])
        };
        let mut search = Search::new(BrokerId(7), joins);
        search.hear("a", Heard::Seeking(BrokerId(9), wish(&["a"])));
        assert!(matches!(search.next(), Step::Wait(why) if why.contains("told to join")));
        search.hear("a", member(9, 1));
        assert_eq!(search.next(), Step::Join(BrokerId(9)));
    }

    #[test]
    fn the_only_one_listed_founds_at_once() {
        let mut alone = Search::new(BrokerId(1), wish(&["a"]));
        alone.hear("a", Heard::Itself);
        assert_eq!(alone.next(), Step::Found);
        let given = Wish {
            cluster_id: Some("y".to_owned()),
            ..wish(&["a", "b"])
        };
        let mut other = Search::new(BrokerId(1), given);
        other.hear("b", member(2, 1));
        assert!(matches!(other.next(), Step::GiveUp(why) if why.contains("CLUSTER_ID")));
    }
}
