//! Turns requests from other nodes into controller commands.

use bytes::Bytes;
use thalweg_metadata::controller::{JoinCluster, Outcome, RegisterBroker};
use thalweg_metadata::image::MetadataImage;
use thalweg_metadata::record::Role;
use thalweg_metadata::{Controller, MetadataRecord};
use thalweg_model::{BrokerId, ErrorCode, ReplicaId, Term, Uuid};

use crate::message::{
    ControllerReply, Corrupt, Damaged, DamagedReplica, Join, Joined, Moved, MovedPartition,
    Nothing, Refused, SoleVoterWanted, SoleVotersWanted, uuid,
};

/// Gives a joining node a replica of the metadata log. The voters must be chosen after that is
/// committed: the record of a replica's node must precede the change that makes it a voter.
#[must_use]
pub fn admit(controller: &Controller<'_>, join: &Join) -> Outcome<ReplicaId> {
    let node = BrokerId(join.node);
    let mut joined = controller.join(&JoinCluster {
        node,
        directory: uuid(&join.directory).unwrap_or(Uuid::NIL),
        address: join.address.as_str().into(),
    });
    // A role that is rejected here is rejected again at registration, where the node gets the
    // reason.
    let role = Role::from_code(join.role).and_then(|role| controller.set_role(node, role).ok());
    joined.records.extend(role.flatten());
    joined
}

/// The response for a node that was admitted.
#[must_use]
pub fn join_response(image: &MetadataImage, controller: BrokerId, replica: ReplicaId) -> Joined {
    let quorum = image.quorum();
    let founding = quorum.founding_id().unwrap_or(Uuid::NIL);
    Joined {
        cluster_id: image.cluster_id().unwrap_or_default().to_owned(),
        founding_id: Bytes::copy_from_slice(founding.as_bytes()),
        founder: quorum.founder().unwrap_or(controller).0,
        replica: replica.0,
    }
}

/// Registers a node, unless it was removed or cannot have this role. The voters have to be chosen
/// again if its role changes.
#[must_use]
pub fn register(
    controller: &Controller<'_>,
    record: &Bytes,
    role: Role,
) -> Outcome<ControllerReply> {
    let refused = |reason| Outcome {
        records: Vec::new(),
        reply: ControllerReply::Refused(Refused {
            code: i32::from(ErrorCode::InvalidRegistration.code()),
            why: reason,
        }),
    };

    let Ok(MetadataRecord::BrokerRegistered(record)) = MetadataRecord::decode(record) else {
        return refused("malformed broker registration".to_owned());
    };
    if has_left(controller.image(), record.id) {
        return refused(removed_message(record.id));
    }

    let role = match controller.set_role(record.id, role) {
        Ok(role) => role,
        Err(error) => {
            return refused(format!(
                "process.roles must still include broker. {}",
                error.message.unwrap_or_default()
            ));
        }
    };

    let registered = controller.register_broker(RegisterBroker {
        id: record.id,
        incarnation: record.incarnation,
        endpoints: record.endpoints,
        rack: record.rack,
        directories: record.directories,
    });
    Outcome {
        records: registered.records.into_iter().chain(role).collect(),
        reply: ControllerReply::Done(Nothing {}),
    }
}

/// The directory ids that a node registers. The cluster's founder may have registered an id other
/// than its real one, and keeps it. Every other node registers its real id: if that has changed,
/// the replicas in the old directory are lost.
#[must_use]
pub fn directories(
    image: &MetadataImage,
    node: BrokerId,
    (own, is_first): (Uuid, bool),
) -> Vec<Uuid> {
    match image.node(node) {
        Some(known) if is_first && !known.directories.is_empty() => known.directories.clone(),
        Some(_) | None => vec![own],
    }
}

/// Records that reassignments are complete.
#[must_use]
pub fn complete_reassignments(
    controller: &Controller<'_>,
    moved: &Moved,
) -> Outcome<ControllerReply> {
    let partitions = moved.partitions.iter();
    let settled: Vec<_> = partitions.filter_map(MovedPartition::settled).collect();
    Outcome {
        records: controller.complete_reassignments(&settled).records,
        reply: ControllerReply::Done(Nothing {}),
    }
}

/// Lets replicas become the only voters of their partitions, where that is safe.
#[must_use]
pub fn choose_sole_voters(
    controller: &Controller<'_>,
    wanted: &SoleVotersWanted,
) -> Outcome<ControllerReply> {
    let partitions = wanted.partitions.iter();
    let requests: Vec<_> = partitions.filter_map(SoleVoterWanted::request).collect();
    Outcome {
        records: controller.choose_sole_voters(&requests).records,
        reply: ControllerReply::Done(Nothing {}),
    }
}

/// Gives partitions new replicas in place of damaged ones.
#[must_use]
pub fn replace_damaged(controller: &Controller<'_>, damaged: &Damaged) -> Outcome<ControllerReply> {
    let replicas = damaged.replicas.iter().filter_map(DamagedReplica::ids);
    Outcome {
        records: controller.replace_damaged(&replicas.collect()).records,
        reply: ControllerReply::Done(Nothing {}),
    }
}

/// Gives a partition a new replica in place of a running one with damage.
#[must_use]
pub fn replace_corrupt(controller: &Controller<'_>, corrupt: &Corrupt) -> Outcome<ControllerReply> {
    let ids = corrupt.replica.ids();
    let replaced = ids.map(|ids| controller.replace_corrupt(ids, Term(corrupt.term)));
    Outcome {
        records: replaced.map(|outcome| outcome.records).unwrap_or_default(),
        reply: ControllerReply::Done(Nothing {}),
    }
}

/// Whether a node was removed from the cluster.
#[must_use]
pub fn has_left(image: &MetadataImage, node: BrokerId) -> bool {
    let member = image.quorum().member(node);
    member.is_some_and(|member| member.has_left)
}

/// The error message for a node that was removed.
#[must_use]
pub fn removed_message(node: BrokerId) -> String {
    format!(
        "node {node} was removed from this cluster; to rejoin, start it with an empty data directory"
    )
}
