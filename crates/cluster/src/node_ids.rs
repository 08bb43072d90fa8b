//! The ids of nodes that join without one (ADR 0085).

use thalweg_metadata::controller::{JoinCluster, Outcome};
use thalweg_metadata::record::NodeLeft;
use thalweg_metadata::{Controller, MetadataRecord};
use thalweg_model::{BrokerId, Uuid};

/// The lowest id that is assigned. Hand-picked ids are nearly always below it, and an empty node
/// that was given the id of a stopped one would replace that.
pub const FIRST: BrokerId = BrokerId(1001);

/// Reserves an id for a data directory whose node calls itself `current` so far. A directory that
/// asks again gets the same id, unless another one has joined under it meanwhile.
///
/// The id is the first from [`FIRST`] on that was never used, and is above those of the present
/// nodes and the `configured` ones. If there is none, the node keeps `current`.
#[must_use]
pub fn reserve(
    controller: &Controller<'_>,
    (current, directory): (BrokerId, Uuid),
    configured: impl Iterator<Item = BrokerId>,
) -> Outcome<BrokerId> {
    let image = controller.image();
    let quorum = image.quorum();
    let holder = |node| quorum.member(node).map(|member| member.directory);
    let unchanged = |node| Outcome {
        records: Vec::new(),
        reply: node,
    };
    if holder(current) == Some(directory) {
        return unchanged(current);
    }

    let present = quorum.members().map(|(node, _)| node);
    let present = present.chain(image.nodes().map(|node| node.id));
    let taken = present.chain(configured).map(|node| node.0);
    let highest = taken.fold(FIRST.0 - 1, i32::max);
    let mut above = (highest..=i32::MAX).skip(1).map(BrokerId);
    let Some(node) = above.find(|&node| holder(node).is_none_or(|id| id == directory)) else {
        return unchanged(current);
    };
    if holder(node).is_some() {
        return unchanged(node);
    }

    // Every release remembers the id of a node that has left, and none waits for such a node.
    let joined = controller.join(&JoinCluster {
        node,
        directory,
        address: "".into(),
    });
    let mut records = joined.records;
    records.push(MetadataRecord::NodeLeft(NodeLeft { node }));
    Outcome {
        records,
        reply: node,
    }
}

#[cfg(test)]
mod tests {
    use thalweg_metadata::MetadataImage;
    use thalweg_metadata::config::StaticConfigs;
    use thalweg_metadata::image::metadata_replica;
    use thalweg_metadata::record::NodeJoined;

    use super::*;

    const RANDOM: i32 = 15_176;

    #[derive(Default)]
    struct Cluster {
        image: MetadataImage,
        configured: Option<BrokerId>,
    }

    impl Cluster {
        fn of(nodes: &[i32]) -> Self {
            let mut cluster = Self::default();
            for &node in nodes {
                cluster.join(node, 0);
            }
            cluster
        }

        fn apply(&mut self, records: &[MetadataRecord]) {
            self.image = self.image.apply(records).unwrap().0;
        }

        fn join(&mut self, node: i32, directory: u8) {
            self.apply(&[MetadataRecord::NodeJoined(NodeJoined {
                node: BrokerId(node),
                replica: metadata_replica(BrokerId(node), 1),
                directory: Uuid::from_bytes([directory; 16]),
                address: "".into(),
            })]);
        }

        fn reserve(&mut self, current: i32, directory: u8) -> i32 {
            let settings = StaticConfigs::default();
            let controller = Controller::new(&self.image, BrokerId(1), &settings);
            let asking = (BrokerId(current), Uuid::from_bytes([directory; 16]));
            let outcome = reserve(&controller, asking, self.configured.into_iter());
            self.apply(&outcome.records);
            outcome.reply.0
        }
    }

    #[test]
    fn each_directory_gets_one_id_and_is_no_member_yet() {
        let mut cluster = Cluster::of(&[1, 3]);
        assert_eq!(cluster.reserve(RANDOM, 1), 1001);
        assert_eq!(cluster.reserve(RANDOM, 2), 1002);
        assert_eq!(cluster.reserve(RANDOM, 1), 1001);
        assert_eq!(cluster.image.quorum().members().count(), 2);
        cluster.join(1002, 2);
        assert_eq!(cluster.reserve(1001, 1), 1001);
        assert_eq!(cluster.reserve(1002, 2), 1002);
    }

    #[test]
    fn ids_of_removed_and_configured_nodes_are_skipped() {
        let mut cluster = Cluster::of(&[1001, 1002]);
        let node = BrokerId(1002);
        cluster.apply(&[MetadataRecord::NodeLeft(NodeLeft { node })]);
        assert_eq!(cluster.reserve(RANDOM, 1), 1003);
        cluster.configured = Some(BrokerId(1007));
        assert_eq!(cluster.reserve(RANDOM, 2), 1008);
    }

    #[test]
    fn a_reservation_does_not_displace_a_node_that_took_its_id() {
        let mut cluster = Cluster::of(&[1]);
        assert_eq!(cluster.reserve(RANDOM, 1), 1001);
        cluster.join(1001, 9);
        assert_eq!(cluster.reserve(1001, 1), 1002);
    }

    #[test]
    fn a_node_keeps_its_id_if_no_higher_one_exists() {
        assert_eq!(Cluster::of(&[i32::MAX]).reserve(RANDOM, 1), RANDOM);
    }
}
