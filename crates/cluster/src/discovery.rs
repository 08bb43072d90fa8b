//! Cluster discovery: a node without data joins or founds a cluster through the addresses in its
//! settings.
//!
//! It joins the cluster that any of those nodes belongs to. It founds one only if all of them
//! respond, have no data and list the same addresses. An unreachable node might hold the data, so
//! all nodes wait for it. The listed node with the lowest id founds the cluster alone, and the
//! others join it.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{BrokerId, Uuid};

use crate::recovery::succeeds;

/// The settings by which a node without data finds its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wish {
    /// Addresses of the nodes that are to keep the metadata, as the settings have them.
    pub addresses: BTreeSet<String>,
    /// The node must join an existing cluster, and never founds one.
    pub only_joins: bool,
    /// The id of the cluster, if the settings give one.
    pub cluster_id: Option<String>,
}

/// The node that responded at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    /// This node itself.
    Itself,
    /// A node without data, and its settings.
    Seeking(BrokerId, Wish),
    /// A node of a cluster with this id and founding id.
    Member(BrokerId, String, Uuid),
}

/// The next action of discovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Wait, and show this reason to the operator.
    Wait(String),
    /// Found a cluster.
    Found,
    /// Send a join request to this node.
    Join(BrokerId),
    /// Discovery cannot succeed; show this reason to the operator.
    GiveUp(String),
}

/// The state of a discovery in progress.
#[derive(Debug)]
pub struct Discovery {
    node: BrokerId,
    config: Wish,
    probes: BTreeMap<String, ProbeResult>,
    /// Why the latest connection to an address was refused, although a node runs there.
    refusals: BTreeMap<String, String>,
}

impl Discovery {
    /// Starts with no responses.
    #[must_use]
    pub fn new(node: BrokerId, config: Wish) -> Self {
        Self {
            node,
            config,
            probes: BTreeMap::new(),
            refusals: BTreeMap::new(),
        }
    }

    /// The settings that this node reports when it is probed.
    #[must_use]
    pub fn config(&self) -> &Wish {
        &self.config
    }

    /// The address at which a cluster member responded.
    #[must_use]
    pub fn address_of(&self, member: BrokerId) -> Option<String> {
        let mut probes = self.probes.iter();
        let found = probes
            .find(|(_, probe)| matches!(probe, ProbeResult::Member(node, ..) if *node == member));
        found.map(|(address, _)| address.clone())
    }

    /// Records the response from an address.
    pub fn record(&mut self, address: &str, probe: ProbeResult) {
        self.refusals.remove(address);
        self.probes.insert(address.to_owned(), probe);
    }

    /// Records why the handshake with the node at an address has failed.
    pub fn record_refusal(&mut self, address: &str, reason: String) {
        self.probes.remove(address);
        self.refusals.insert(address.to_owned(), reason);
    }

    /// Forgets an address that no longer responds.
    pub fn forget(&mut self, address: &str) {
        self.refusals.remove(address);
        self.probes.remove(address);
    }

    /// Decides the next action.
    #[must_use]
    pub fn next(&self) -> Step {
        if let Some(step) = self.join() {
            return step;
        }

        if let Some(reason) = self.refusals.values().next() {
            return Step::Wait(format!("it cannot connect to {reason}"));
        }

        let unreachable: Vec<_> = self
            .config
            .addresses
            .iter()
            .filter(|address| !self.probes.contains_key(*address))
            .map(String::as_str)
            .collect();
        if !unreachable.is_empty() {
            return Step::Wait(format!(
                "waiting for {}: an unreachable node may hold the cluster's data. Start it, with an empty data directory if its data is lost",
                unreachable.join(", ")
            ));
        }

        if self.config.only_joins {
            let all: Vec<_> = self.config.addresses.iter().map(String::as_str).collect();
            return Step::Wait(format!(
                "{} belongs to no cluster yet, and this node was told to join one. Start a node that has the cluster's data, or correct the quorum settings",
                all.join(", ")
            ));
        }

        self.bootstrap()
    }

    /// Joins an existing cluster, and gives up if the addresses lead to two.
    fn join(&self) -> Option<Step> {
        let members = self.probes.values().filter_map(|probe| match probe {
            ProbeResult::Member(node, cluster, founding) => Some((*node, cluster, *founding)),
            ProbeResult::Itself | ProbeResult::Seeking(..) => None,
        });
        let all: Vec<_> = members.collect();

        // Nodes that missed a recovery are about to join anew themselves.
        let is_latest = |founding| !all.iter().any(|candidate| succeeds(candidate.2, founding));
        let mut members = all
            .iter()
            .copied()
            .filter(|candidate| is_latest(candidate.2));
        let (node, cluster, founding) = members.next()?;
        if let Some(given) = &self.config.cluster_id
            && given != cluster
        {
            return Some(Step::GiveUp(format!(
                "node {node} belongs to cluster {cluster}, but this node was given the id {given}: correct CLUSTER_ID or \
                 the addresses"
            )));
        }
        if let Some((other, other_cluster, _)) = members.find(|(_, _, other)| *other != founding) {
            return Some(Step::GiveUp(format!(
                "node {node} belongs to cluster {cluster} and node {other} to another one, {other_cluster}: the addresses in the \
                 settings must be of one cluster"
            )));
        }

        Some(Step::Join(node))
    }

    /// Decides which node founds the cluster, given that all have responded and have no data.
    fn bootstrap(&self) -> Step {
        // The listed nodes do not know of an unlisted one, and would found a second cluster.
        let is_listed = self.probes.values().any(|it| *it == ProbeResult::Itself);
        let mut candidates = Vec::from_iter(is_listed.then_some(self.node));
        for probe in self.probes.values() {
            let ProbeResult::Seeking(node, config) = probe else {
                continue;
            };
            if config.only_joins {
                return Step::Wait(format!(
                    "node {node} belongs to a cluster, but has lost its metadata log: waiting for a node that has it. If none is left, restore a backup, or use `thalweg export` to save the records and start all nodes with empty data directories"
                ));
            }
            if config.addresses != self.config.addresses {
                let addresses: Vec<_> = config.addresses.iter().map(String::as_str).collect();
                return Step::Wait(format!(
                    "node {node} has other quorum addresses than this one ({}): the cluster cannot bootstrap until they match",
                    addresses.join(", ")
                ));
            }
            if config.cluster_id != self.config.cluster_id {
                return Step::Wait(format!(
                    "node {node} has another cluster id than this one: the cluster cannot bootstrap until they match"
                ));
            }
            candidates.push(*node);
        }

        let lowest = candidates.into_iter().min().unwrap_or(self.node);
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

    fn config(addresses: &[&str]) -> Wish {
        Wish {
            addresses: addresses
                .iter()
                .map(|&address| address.to_owned())
                .collect(),
            ..Wish::default()
        }
    }

    fn discovery(node: i32) -> Discovery {
        let mut discovery = Discovery::new(BrokerId(node), config(&["a", "b", "c"]));
        let own = ["a", "b", "c"][usize::try_from(node - 1).expect("it is 1 to 3")];
        discovery.record(own, ProbeResult::Itself);
        discovery
    }

    fn empty(node: i32) -> ProbeResult {
        ProbeResult::Seeking(BrokerId(node), config(&["a", "b", "c"]))
    }

    fn member(node: i32, founding: u8) -> ProbeResult {
        let founding = Uuid::from_bytes([founding; 16]);
        ProbeResult::Member(BrokerId(node), "x".to_owned(), founding)
    }

    #[test]
    fn a_node_that_refuses_the_handshake_is_not_called_unreachable() {
        let mut search = discovery(1);
        search.record("b", empty(2));
        search.record_refusal("c", "c: two running nodes have node.id 1".to_owned());
        let reason = "it cannot connect to c: two running nodes have node.id 1";
        assert_eq!(search.next(), Step::Wait(reason.to_owned()));
        search.forget("c");
        assert!(matches!(search.next(), Step::Wait(reason) if reason.contains("for c:")));
        search.record_refusal("c", "c: wrong password".to_owned());
        search.record("c", empty(3));
        assert_eq!(search.next(), Step::Found);
    }

    #[test]
    fn lowest_node_bootstraps_once_all_respond_without_data() {
        let (mut first, mut second) = (discovery(1), discovery(2));
        assert!(matches!(first.next(), Step::Wait(reason) if reason.contains("b, c")));
        first.record("b", empty(2));
        assert!(matches!(first.next(), Step::Wait(reason) if reason.contains("for c:")));
        first.record("c", empty(3));
        assert_eq!(first.next(), Step::Found);
        second.record("a", empty(1));
        second.record("c", empty(3));
        assert!(
            matches!(second.next(), Step::Wait(reason) if reason.contains("node 1 bootstraps"))
        );
        second.record("a", member(1, 1));
        assert_eq!(second.next(), Step::Join(BrokerId(1)));
        first.forget("c");
        assert!(matches!(first.next(), Step::Wait(_)));
    }

    #[test]
    fn existing_cluster_is_joined_despite_unreachable_nodes() {
        let mut first = discovery(1);
        first.record("c", member(3, 1));
        assert_eq!(first.next(), Step::Join(BrokerId(3)));
        first.record("b", member(2, 2));
        assert!(matches!(first.next(), Step::GiveUp(reason) if reason.contains("one cluster")));
    }

    #[test]
    fn mismatched_settings_prevent_bootstrap() {
        let mut first = discovery(1);
        first.record("b", empty(2));
        first.record("c", ProbeResult::Seeking(BrokerId(3), config(&["c"])));
        assert!(
            matches!(first.next(), Step::Wait(reason) if reason.contains("node 3 has other quorum addresses"))
        );
        let other = Wish {
            cluster_id: Some("y".to_owned()),
            ..config(&["a", "b", "c"])
        };
        first.record("c", ProbeResult::Seeking(BrokerId(3), other));
        assert!(
            matches!(first.next(), Step::Wait(reason) if reason.contains("another cluster id"))
        );
    }

    #[test]
    fn join_only_node_never_bootstraps() {
        let joins = Wish {
            only_joins: true,
            ..config(&["a"])
        };
        let mut discovery = Discovery::new(BrokerId(7), joins);
        discovery.record("a", ProbeResult::Seeking(BrokerId(9), config(&["a"])));
        assert!(matches!(discovery.next(), Step::Wait(reason) if reason.contains("told to join")));
        discovery.record("a", member(9, 1));
        assert_eq!(discovery.next(), Step::Join(BrokerId(9)));
    }

    #[test]
    fn unlisted_node_never_bootstraps() {
        let mut unlisted = Discovery::new(BrokerId(1), config(&["a"]));
        unlisted.record("a", ProbeResult::Seeking(BrokerId(2), config(&["a"])));
        let expected = Step::Wait("node 2 bootstraps the cluster".to_owned());
        assert_eq!(unlisted.next(), expected);
    }

    #[test]
    fn only_listed_node_bootstraps_at_once() {
        let mut alone = Discovery::new(BrokerId(1), config(&["a"]));
        alone.record("a", ProbeResult::Itself);
        assert_eq!(alone.next(), Step::Found);
        let given = Wish {
            cluster_id: Some("y".to_owned()),
            ..config(&["a", "b"])
        };
        let mut other = Discovery::new(BrokerId(1), given);
        other.record("b", member(2, 1));
        assert!(matches!(other.next(), Step::GiveUp(reason) if reason.contains("CLUSTER_ID")));
    }
}
