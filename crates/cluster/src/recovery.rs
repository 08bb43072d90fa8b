//! The metadata of a cluster that continues after its metadata quorum was lost (ADR 0036).
//!
//! The recovered cluster keeps its id and gets a new founding id, so nodes that missed the recovery
//! cannot talk to it. The new one is a little above the old one, by which they recognize it and
//! join it anew.

use thalweg_metadata::controller::{MANUAL_VOTERS, voter_count};
use thalweg_metadata::record::{
    ClusterFounded, FeatureLevelSet, NodeGivenUp, NodeJoined, NodeLeft, ProducerIdsAllocated, Role,
    VotersChosen,
};
use thalweg_metadata::{MetadataImage, MetadataRecord as R};
use thalweg_model::{BrokerId, ProducerId, ReplicaId, Timestamp, Uuid};

use crate::controller::has_left;

/// More producer ids than the lost end of the log can have handed out.
const PRODUCER_IDS_SKIPPED: i64 = 1_000_000_000;

/// A node whose data directory gets the recovered log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Survivor {
    /// The node.
    pub node: BrokerId,
    /// Its directory.
    pub directory: Uuid,
    /// Its replica of the metadata log.
    pub replica: ReplicaId,
}

fn number(id: Uuid) -> u128 {
    u128::from_be_bytes(*id.as_bytes())
}

/// Whether the first founding id comes from recoveries of the cluster with the second.
#[must_use]
pub fn succeeds(later: Uuid, earlier: Uuid) -> bool {
    (1..1 << 48).contains(&number(later).wrapping_sub(number(earlier)))
}

/// The records that make the survivors the only members; none for a node that was always alone.
#[must_use]
pub fn quorum_records(image: &MetadataImage, survivors: &[Survivor], now: Timestamp) -> Vec<R> {
    let quorum = image.quorum();
    let founded = quorum.founding_id().zip(quorum.founder());
    let Some((founding, founder)) = founded.filter(|_| quorum.members().next().is_some()) else {
        return Vec::new();
    };

    // Of two recoveries of one cluster, the later succeeds the earlier.
    let step = u128::from((now.0.unsigned_abs() / 1_000).max(1));
    let mut records = vec![
        R::ClusterFounded(ClusterFounded {
            id: Uuid::from_bytes(number(founding).wrapping_add(step).to_be_bytes()),
            founder,
        }),
        R::ProducerIdsAllocated(ProducerIdsAllocated {
            broker: founder,
            next: ProducerId(image.producer_id_next().0 + PRODUCER_IDS_SKIPPED),
        }),
        R::FeatureLevelSet(FeatureLevelSet {
            name: MANUAL_VOTERS.into(),
            level: 0,
        }),
    ];

    records.extend(
        quorum
            .members()
            .map(|(node, _)| R::NodeLeft(NodeLeft { node })),
    );
    records.extend(survivors.iter().map(|survivor| {
        let known = quorum.member(survivor.node);
        R::NodeJoined(NodeJoined {
            node: survivor.node,
            replica: survivor.replica,
            directory: survivor.directory,
            address: known.map(|known| known.address.clone()).unwrap_or_default(),
        })
    }));

    let mut nodes: Vec<_> = survivors.iter().map(|survivor| survivor.node).collect();
    nodes.sort_unstable_by_key(|&node| (quorum.role(node) == Role::Broker, node));
    let candidates = nodes
        .iter()
        .filter(|&&node| quorum.role(node) != Role::Broker);
    nodes.truncate(voter_count(candidates.count()));
    records.push(R::VotersChosen(VotersChosen { nodes }));
    records
}

/// The records that mark the lost nodes as given up, and the other nodes as not. `image` is
/// the one from before [`quorum_records`].
#[must_use]
pub(crate) fn given_up_records(
    image: &MetadataImage,
    is_lost: impl Fn(BrokerId) -> bool,
) -> Vec<R> {
    let lost_before: Vec<_> = given_up(image).collect();
    let marks = image.nodes().map(|node| node.id).map(|node| {
        let is_given_up = is_lost(node) || lost_before.contains(&node);
        R::NodeGivenUp(NodeGivenUp { node, is_given_up })
    });
    marks.collect()
}

/// The nodes that a recovery has given up, and that have not joined again.
pub(crate) fn given_up(image: &MetadataImage) -> impl Iterator<Item = BrokerId> {
    let nodes = image.nodes().map(|node| node.id);
    nodes.filter(|&node| has_left(image, node) && image.was_given_up(node))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slightly_greater_id_succeeds() {
        let id = |number: u128| Uuid::from_bytes(number.to_be_bytes());
        assert!(succeeds(id(8), id(7)) && succeeds(id(2), id(u128::MAX)));
        assert!(!succeeds(id(7), id(7)) && !succeeds(id(7), id(8)));
        assert!(!succeeds(id(1 << 60), id(7)));
    }
}
