//! Nodes that join the cluster, and which of them vote on its metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::{BrokerId, ReplicaId, Uuid};

use super::{Controller, MANUAL_VOTERS, Outcome, Refusal};
use crate::image::{FOUNDING_REPLICA, generation_of, metadata_replica};
use crate::limits::VOTERS_MAX;
use crate::record::{
    ClusterFounded, MetadataRecord, NodeJoined, Role, RoleSet, Text, VotersChosen,
};

/// A request to join the cluster, from a node with an empty data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinCluster {
    /// The node.
    pub node: BrokerId,
    /// Its data directory.
    pub directory: Uuid,
    /// Where other nodes reach it, as `HOST:PORT`.
    pub address: Text,
}

/// The number of voters for this many candidates. It is odd, because an even number tolerates no
/// more failures.
#[must_use]
pub fn voter_count(candidates: usize) -> usize {
    (candidates.saturating_sub(1) / 2 * 2 + 1).min(VOTERS_MAX)
}

impl Controller<'_> {
    /// The record that sets a node's role, or `None` if it is unchanged.
    ///
    /// # Errors
    /// The node would be controller-only but still has replicas.
    pub fn set_role(&self, node: BrokerId, role: Role) -> Result<Option<MetadataRecord>, Refusal> {
        if self.image.quorum().role(node) == role {
            return Ok(None);
        }
        if role == Role::Controller {
            self.check_drained(node)?;
        }
        Ok(Some(MetadataRecord::RoleSet(RoleSet { node, role })))
    }

    /// Assigns a joining node a metadata log replica. The id is always new: the node's directory is
    /// empty, so under an old id it could vote twice in one term.
    #[must_use]
    pub fn join(&self, command: &JoinCluster) -> Outcome<ReplicaId> {
        let quorum = self.image.quorum();
        let mut records = Vec::new();

        let is_first = quorum.members().next().is_none();
        if is_first && let (Some(id), Some(founder)) = (quorum.founding_id(), quorum.founder()) {
            records.push(MetadataRecord::ClusterFounded(ClusterFounded {
                id,
                founder,
            }));
            let broker = self.image.node(founder);
            let directories = broker.map_or(&[][..], |broker| &broker.directories);
            records.push(MetadataRecord::NodeJoined(NodeJoined {
                node: founder,
                replica: FOUNDING_REPLICA,
                directory: directories.first().copied().unwrap_or(Uuid::NIL),
                address: Text::default(),
            }));
            records.push(MetadataRecord::VotersChosen(VotersChosen {
                nodes: vec![founder],
            }));
        }

        let previous = quorum.member(command.node);
        let generation = previous.map_or(0, |member| generation_of(member.replica));
        let replica = metadata_replica(command.node, generation + 1);
        records.push(MetadataRecord::NodeJoined(NodeJoined {
            node: command.node,
            replica,
            directory: command.directory,
            address: Arc::clone(&command.address),
        }));

        Outcome {
            records,
            reply: replica,
        }
    }

    /// Promotes members until there are [`voter_count`] voters, unless an administrator manages the
    /// voters. Existing voters are kept, unless one rack has a majority of them.
    #[must_use]
    pub fn choose_voters(&self) -> Outcome<()> {
        let quorum = self.image.quorum();
        let members: Vec<_> = quorum.members().map(|(node, _)| node).collect();
        Outcome {
            records: self.voters_among(&members).into_iter().collect(),
            reply: (),
        }
    }

    /// The record that selects the voters among `members`, or `None` if they are unchanged. If the
    /// set shrinks, the controller stays in it, because it is known to be alive.
    pub(super) fn voters_among(&self, members: &[BrokerId]) -> Option<MetadataRecord> {
        let quorum = self.image.quorum();
        let mut members = members.to_vec();
        members.retain(|&node| quorum.role(node) != Role::Broker);
        let (mut nodes, others): (Vec<BrokerId>, Vec<BrokerId>) = members
            .iter()
            .partition(|node| quorum.voters().contains(node));
        let controller = self.layers.broker();
        nodes.sort_unstable_by_key(|&node| (node != controller, node));
        if nodes.is_empty() || self.image.feature_level(MANUAL_VOTERS) == 0 {
            nodes.extend(others);
            let count = voter_count(members.len());
            nodes = self.spread_over_racks(&nodes, count).unwrap_or(nodes);
            nodes.truncate(count);
        }
        nodes.sort_unstable();
        let has_changed = !members.is_empty() && nodes != quorum.voters();
        has_changed.then_some(MetadataRecord::VotersChosen(VotersChosen { nodes }))
    }

    /// As many of the candidates as can vote without a majority in one rack, up to `count_max`.
    /// `None` unless there are three racks, and every registered candidate has one. A candidate
    /// that has only joined is considered when it registers.
    fn spread_over_racks(
        &self,
        candidates: &[BrokerId],
        count_max: usize,
    ) -> Option<Vec<BrokerId>> {
        let registered = candidates.iter().filter_map(|&id| self.image.node(id));
        let in_racks = registered.map(|node| Some((node.id, node.rack.as_ref()?)));
        let mut in_racks: Vec<_> = in_racks.collect::<Option<_>>()?;
        let voters = self.image.quorum().voters();
        in_racks.sort_by_key(|(id, _)| (!voters.contains(id), self.down.contains(id)));

        (3..=count_max).rev().step_by(2).find_map(|count| {
            let mut taken = BTreeMap::<&Text, usize>::new();
            let allowed = in_racks.iter().filter_map(|&(id, rack)| {
                let in_rack = taken.entry(rack).or_default();
                *in_rack += 1;
                (2 * *in_rack < count).then_some(id)
            });
            let chosen: Vec<_> = allowed.take(count).collect();
            (chosen.len() == count).then_some(chosen)
        })
    }
}
