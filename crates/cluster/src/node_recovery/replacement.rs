//! Decides when a replica that cannot be opened is replaced, which gives up its files.
//!
//! One of two replicas cannot wait for a leader, because its partner leads only after the
//! replacement. It waits until the partner votes. A restored partner does not, because it waits for
//! the damaged replica.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata::MetadataImage;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{BrokerId, ReplicaId, Tick, TopicPartition};
use thalweg_replica::Conflicts;

use super::{Action, Recovery};
use crate::message::{Damaged, DamagedReplica};
use crate::unclean::{LogEnds, PARTITIONS_MAX};

/// The damaged replicas that wait for the responses of their partners, by the partners' ids.
pub(super) type AwaitedPartners = BTreeMap<(TopicPartition, ReplicaId), DamagedReplica>;

fn replace(replicas: Vec<DamagedReplica>) -> Option<Action> {
    (!replicas.is_empty()).then_some(Action::ReplaceDamaged(Damaged { replicas }))
}

impl Recovery {
    pub(super) fn on_damaged(
        &mut self,
        image: &MetadataImage,
        report: Damaged,
        led: &BTreeSet<TopicPartition>,
    ) -> Vec<Action> {
        self.partners.clear();
        let (mut replaceable, mut requests) = (Vec::new(), BTreeMap::<BrokerId, Vec<_>>::new());
        for damaged in report.replicas {
            let (id, own) = damaged.ids().expect("this node has written the report");
            let mut replicas = image.partition(id).into_iter().flat_map(|it| &it.replicas);
            if led.contains(&id) || defect::is_on(Defect::ReplacedByRestoredPartner) {
                replaceable.push(damaged);
            } else if let Some(partner) = replicas.find(|replica| replica.id != own) {
                self.partners.insert((id, partner.id), damaged);
                requests.entry(partner.broker).or_default().push(id);
            }
        }

        let requests = requests.into_iter().map(|(node, partitions)| {
            let lists = partitions.chunks(PARTITIONS_MAX).map(<[_]>::to_vec);
            Action::RequestLogEnds(node, lists.collect())
        });
        requests.chain(replace(replaceable)).collect()
    }

    pub(super) fn on_partner_ends(
        &mut self,
        partitions: &[TopicPartition],
        ends: &LogEnds,
        now: Tick,
    ) -> Option<Action> {
        // A partner that has bypassed this node may vote until it gets the proof of its rollback.
        if self.partners.is_empty() || self.guard.conflicts(now) != Conflicts::Truncate {
            return None;
        }
        let replaceable = partitions.iter().zip(0..).filter_map(|(&id, position)| {
            let end = ends.get(position).filter(|end| !end.is_restrained)?;
            self.partners.remove(&(id, end.replica))
        });
        replace(replaceable.collect())
    }
}
