//! Decides whether a node restarts the metadata quorum from its own log (ADR 0036).

use std::collections::BTreeMap;

use thalweg_metadata::image::Quorum;
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, ReplicaId};
use thalweg_replica::LogEnd;

use crate::metadata_log::node_of;

/// The action to take while there is no controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The quorum can return, or another node recovers it.
    Wait,
    /// It is lost, and the operator has to decide.
    Stuck(String),
    /// It is lost with the disks of these voters, and this node has the most complete log.
    Recover(Vec<BrokerId>),
}

/// Decides from `others`: the nodes that responded, with their replicas of the metadata log if they
/// have any.
#[must_use]
pub fn decide(
    quorum: &Quorum,
    (node, own): (BrokerId, &LogEnd),
    others: &BTreeMap<BrokerId, Option<LogEnd>>,
) -> Verdict {
    let Some(founder) = quorum.founder().filter(|_| quorum.member(node).is_some()) else {
        return Verdict::Wait;
    };

    let is_lost = |voter: &&ReplicaId| {
        let response = others.get(&node_of(**voter, founder));
        response.is_some_and(|end| end.as_ref().is_none_or(|end| end.replica != **voter))
    };
    let lost: Vec<_> = own
        .voters
        .iter()
        .filter(is_lost)
        .map(|&voter| node_of(voter, founder))
        .collect();
    let may_vote = |node| quorum.role(node) != Role::Broker;
    if lost.is_empty() || 2 * lost.len() < own.voters.len() || !may_vote(node) {
        return Verdict::Wait;
    }

    let stuck = |reason: String| {
        Verdict::Stuck(format!(
            "a majority of the metadata quorum has lost its disks, and {reason}. Or list one surviving node alone in controller.quorum.voters"
        ))
    };
    let mut members = quorum.members().map(|(member, _)| member);
    if let Some(silent) =
        members.find(|&other| other != node && may_vote(other) && !others.contains_key(&other))
    {
        return stuck(format!("node {silent} may have the newest log: start it"));
    }

    let ends = others
        .iter()
        .filter_map(|(&other, end)| Some((other, end.as_ref()?.last)));
    let ahead = ends.filter(|&(other, last)| {
        last > own.last || last == own.last && may_vote(other) && other < node
    });
    match ahead.max_by_key(|&(other, last)| (last, may_vote(other))) {
        None => Verdict::Recover(lost),
        Some((other, _)) if may_vote(other) => Verdict::Wait,
        Some((other, _)) => stuck(format!(
            "the broker-only node {other} has the newest log: run `thalweg recover` with all surviving directories"
        )),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_metadata::image::metadata_replica;
    use thalweg_metadata::record::{ClusterFounded, NodeJoined, RoleSet};
    use thalweg_metadata::{MetadataImage, MetadataRecord as R};
    use thalweg_model::{LogIndex, Term, Uuid};

    use super::*;

    /// The verdict of node 2, whose log ends at 10, among these voters and the broker-only node 9.
    /// An index of 0 is an empty disk.
    fn verdict(voters: i32, others: &[(i32, u64)]) -> Verdict {
        let replica = |node| metadata_replica(BrokerId(node), 1);
        let end = |node, index| LogEnd {
            replica: replica(node),
            term: Term(1),
            last: (Term(1), LogIndex(index)),
            voters: (1..=voters).map(replica).collect(),
            ..LogEnd::default()
        };

        let mut records = vec![
            R::ClusterFounded(ClusterFounded {
                id: Uuid::NIL,
                founder: BrokerId(1),
            }),
            R::RoleSet(RoleSet {
                node: BrokerId(9),
                role: Role::Broker,
            }),
        ];
        records.extend((1..=voters.max(2)).chain([9]).map(|node| {
            R::NodeJoined(NodeJoined {
                node: BrokerId(node),
                replica: replica(node),
                directory: Uuid::NIL,
                address: "".into(),
            })
        }));

        let (image, _) = MetadataImage::default().apply(&records).unwrap();
        let others = others
            .iter()
            .map(|&(node, index)| (BrokerId(node), (index > 0).then(|| end(node, index))));
        decide(
            image.quorum(),
            (BrokerId(2), &end(2, 10)),
            &others.collect(),
        )
    }

    #[test]
    fn only_replaced_disks_count_as_lost() {
        assert_eq!(verdict(3, &[]), Verdict::Wait);
        assert_eq!(verdict(3, &[(1, 0)]), Verdict::Wait);
        assert_eq!(verdict(3, &[(1, 0), (9, 0)]), Verdict::Wait);
        assert_eq!(
            verdict(3, &[(1, 0), (3, 0)]),
            Verdict::Recover(vec![BrokerId(1), BrokerId(3)])
        );
        assert_eq!(verdict(1, &[(1, 0)]), Verdict::Recover(vec![BrokerId(1)]));
    }

    #[test]
    fn exactly_one_of_several_survivors_recovers() {
        let with = |first| verdict(5, &[first, (3, 0), (4, 0), (5, 0)]);
        assert!(matches!(with((1, 9)), Verdict::Recover(_)));
        assert_eq!(with((1, 10)), Verdict::Wait);
        assert_eq!(with((1, 11)), Verdict::Wait);
        assert!(
            matches!(with((9, 10)), Verdict::Stuck(reason) if reason.contains("node 1 may have"))
        );
    }

    #[test]
    fn a_broker_with_a_newer_log_stops_the_recovery() {
        let with = |index| verdict(3, &[(1, 0), (3, 0), (9, index)]);
        assert!(matches!(with(10), Verdict::Recover(_)));
        assert!(
            matches!(with(11), Verdict::Stuck(reason) if reason.contains("node 9 has the newest"))
        );
    }
}
