//! A partition with two voters continues with one when the other fails (ADR 0033).
//!
//! The surviving replica requests a term from the controller, and takes over when its node has read
//! the grant from the metadata log.

use std::collections::BTreeSet;

use thalweg_log::disk::Disk;
use thalweg_metadata::controller::SoleVoterRequest;
use thalweg_metadata::image::{MetadataImage, PartitionImage, SoleVoter};
use thalweg_model::{BrokerId, Now, ReplicaId, Term};
use thalweg_replica::{PairedReplica, Shard};

use crate::Follower;
use crate::message::{SoleVoterWanted, SoleVotersWanted};

/// Most partitions in one request to the controller: about 400 kB.
const REQUESTS_MAX: usize = 10_000;

/// The result of [`act`].
#[derive(Debug, Default)]
pub struct Takeovers {
    /// How many replicas started to take over.
    pub started: usize,
    /// The request to send to the controller.
    pub wanted: Option<SoleVotersWanted>,
}

/// Uses the grants in the image, and finds the replicas that need one. Called periodically.
/// No replica waits for a partner on one of the nodes that are `dispensable`.
pub(crate) fn act<D: Disk>(
    shard: &mut Shard<D>,
    follower: &Follower,
    dispensable: &BTreeSet<BrokerId>,
    now: Now,
) -> Takeovers {
    let (image, mut takeovers) = (follower.image(), Takeovers::default());
    if !follower.is_current() {
        return takeovers;
    }

    shard.expect_new_replicas();
    let mut partitions = Vec::new();
    for paired in shard.paired_replicas().collect::<Vec<_>>() {
        let Some(partition) = image.partition(paired.partition) else {
            continue;
        };
        let is_needed = must_take_over(&paired, partition, image, dispensable);
        let request = match partition.sole_voter {
            Some(SoleVoter { replica, term })
                if is_needed && replica == paired.replica && term > paired.term =>
            {
                takeovers.started += usize::from(shard.take_over(paired.group, term));
                None
            }
            // An unused grant keeps the other replica from getting one until a later term has
            // begun.
            Some(SoleVoter { term, .. }) if paired.leads && !is_needed && term >= paired.term => {
                shard.resign(paired.group, now);
                None
            }
            _ if is_needed => Some(request_of(&paired, paired.replica, paired.term.0 + 1)),
            // A sole voter that was stopped, and so has begun a further term, may have been backed
            // up meanwhile.
            _ => paired
                .paired_in
                .filter(|_| paired.leads)
                .map(|term| request_of(&paired, SoleVoter::NONE, term.0 - 1)),
        };
        if let Some(request) = request.filter(|request| request.is_admissible(image)) {
            shard.keep_awake(paired.group);
            if partitions.len() < REQUESTS_MAX {
                partitions.push(SoleVoterWanted::from(&request));
            }
        }
    }

    takeovers.wanted = (!partitions.is_empty()).then_some(SoleVotersWanted { partitions });
    takeovers
}

/// A replica that may be from an old backup waits for its partner, unless that one's disk is lost
/// or its node is dispensable.
fn must_take_over(
    paired: &PairedReplica,
    partition: &PartitionImage,
    image: &MetadataImage,
    dispensable: &BTreeSet<BrokerId>,
) -> bool {
    let replicas = partition.replicas.iter();
    let mut partners = replicas.filter(|replica| paired.partners.contains(&replica.id));
    paired.is_partner_down && paired.has_been_current
        || partners.any(|partner| {
            image.is_lost(partner)
                || paired.is_partner_down && dispensable.contains(&partner.broker)
        })
}

fn request_of(paired: &PairedReplica, replica: ReplicaId, term: u64) -> SoleVoterRequest {
    SoleVoterRequest {
        partition: paired.partition,
        wanted: SoleVoter {
            replica,
            term: Term(term),
        },
        durable_term: paired.durable_term,
    }
}
