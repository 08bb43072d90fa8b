//! Gets damaged replicas replaced, in the same way as those on a lost disk.

use thalweg_log::disk::Disk;
use thalweg_metadata::MetadataImage;
use thalweg_model::{Now, ReplicaId, Term, TopicPartition};
use thalweg_replica::{LogEnd, OpenError, Shard, ShardConfig};

use crate::Follower;
use crate::local_replicas::is_assigned;
use crate::message::{Corrupt, Damaged, DamagedReplica};
use crate::metadata_log::METADATA_PARTITION;

/// Most replicas in one report to the controller: about 300 kB.
const REPORTS_MAX: usize = 10_000;

/// Opens a node's shard without its damaged replicas. If that of the metadata log is among them,
/// the node has to join anew.
///
/// # Errors
/// As [`Shard::open`], for any other damage, and if the node is the metadata log's only voter.
pub fn open<D: Disk>(disk: D, config: ShardConfig, now: Now) -> Result<Shard<D>, OpenError> {
    Shard::open_around_damage(disk, config, now, |candidate, has_other_voters| {
        has_other_voters || candidate != METADATA_PARTITION
    })
}

/// Forgets the damaged replicas that the image has dropped, and returns a report of those that can
/// be replaced now.
///
/// Dropping a replica cannot be undone, so another one must have all committed records: it leads,
/// or it is the other of two and was not demoted. Otherwise the replica waits for an operator to
/// restore its files. The caller has to check that the other of two was not restored.
pub fn report<D: Disk>(
    shard: &mut Shard<D>,
    follower: &Follower,
    is_led: impl Fn(TopicPartition) -> bool,
) -> Option<Damaged> {
    if !follower.is_current() {
        return None;
    }

    let image = follower.image();
    let mut replicas = Vec::new();
    let damaged = shard
        .damaged()
        .map(|candidate| (candidate.partition, candidate.replica));
    for (id, replica) in damaged.collect::<Vec<_>>() {
        let partition = image
            .partition(id)
            .filter(|_| is_assigned(image, follower.node(), (id, replica)));
        let Some(partition) = partition else {
            // A replica that an unclean election has discarded may still have to be salvaged.
            let election = image.partition(id).and_then(|partition| partition.unclean);
            if is_led(id) || !election.is_some_and(|election| election.is_pending) {
                shard.forget_damaged(id, replica);
            }
            continue;
        };
        let has_partner = partition.replicas.len() == 2
            && partition.active_reassignment().is_none()
            && partition
                .sole_voter
                .is_none_or(|candidate| candidate.replica != replica);
        if replicas.len() < REPORTS_MAX && (has_partner || is_led(id)) {
            replicas.push(DamagedReplica::from((id, replica)));
        }
    }

    (!replicas.is_empty()).then_some(Damaged { replicas })
}

/// The term in which an intact replica leads, if all of `replicas` besides `own` are among `ends`
/// and at least as complete as `own`. The partition can then do without `own`: followers with
/// damage of their own still vote, and the leader fills the new replica.
#[must_use]
pub fn term_if_replaceable(
    own: &LogEnd,
    mut replicas: impl Iterator<Item = ReplicaId>,
    ends: &[LogEnd],
) -> Option<Term> {
    // If `own` is from a discarded history, the leader may have the same id.
    let mut others = ends.iter().filter(|end| end.replica != own.replica);
    let leader = others.find(|end| end.leads && !end.is_corrupt && end.term >= own.term)?;
    let is_complete = |end: &LogEnd| !end.is_restrained && end.votes() && end.last >= own.last;

    let is_covered =
        |id| id == own.replica || ends.iter().any(|end| end.replica == id && is_complete(end));
    (!own.voters.is_empty() && replicas.all(is_covered)).then_some(leader.term)
}

/// The request to replace a running replica with damage, if its partition can do without it.
#[must_use]
pub fn replacement(
    image: &MetadataImage,
    (id, own): (TopicPartition, &LogEnd),
    ends: &[LogEnd],
) -> Option<Corrupt> {
    let partition = image
        .partition(id)
        .filter(|candidate| candidate.active_reassignment().is_none())?;
    let term = term_if_replaceable(
        own,
        partition.replicas.iter().map(|candidate| candidate.id),
        ends,
    )?;
    Some(Corrupt {
        replica: DamagedReplica::from((id, own.replica)),
        term: term.0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrupt_replica_does_not_get_a_leader_with_its_id_replaced() {
        let ids = [1, 2].map(ReplicaId);
        let end = |replica, leads| LogEnd {
            replica,
            leads,
            voters: ids.into(),
            ..LogEnd::default()
        };
        let term =
            |ends: &[LogEnd]| term_if_replaceable(&end(ids[0], false), ids.into_iter(), ends);
        assert_eq!(term(&[end(ids[1], true)]), Some(Term(0)));
        assert_eq!(term(&[end(ids[0], true), end(ids[1], false)]), None);
    }
}
