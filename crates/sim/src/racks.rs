//! Rack checks: new partitions are spread over racks, and losing a rack stops no partition that has
//! enough replicas in the others.

use thalweg_model::{BrokerId, TopicPartition};

use crate::clients::Producer;
use crate::node::Crash;
use crate::violation::Violation;
use crate::world::World;

/// Longest time until partitions accept writes again after a rack is lost for good.
const WRITABLE_US: u64 = 10_000_000;

/// Where the controller has put a new partition.
#[derive(Debug)]
pub(crate) struct Placement {
    pub(crate) brokers: Vec<BrokerId>,
    /// The brokers that the controller considered alive and not full.
    pub(crate) eligible: Vec<BrokerId>,
}

impl World {
    /// A rack may have two more replicas than another only if the other has no eligible broker
    /// left.
    pub(crate) fn check_placement(&self, placement: &Placement) -> Result<(), Violation> {
        let in_rack_of = |node: &BrokerId| {
            let rack = self.swarm.rack(*node);
            let brokers = placement.brokers.iter();
            brokers
                .filter(|&&broker| self.swarm.rack(broker) == rack)
                .count()
        };
        let per_rack_max = placement.brokers.iter().map(in_rack_of).max().unwrap_or(0);
        let mut unused = placement
            .eligible
            .iter()
            .filter(|broker| !placement.brokers.contains(broker));
        if unused.any(|node| in_rack_of(node) + 1 < per_rack_max) {
            let detail = format!("{placement:?} in {:?}", self.swarm.racks);
            return Err(Violation::new("replicas are spread over racks", detail));
        }
        Ok(())
    }

    /// The nodes in the same rack as this one.
    pub(crate) fn rack_of(&self, id: BrokerId) -> Vec<BrokerId> {
        let all = self.nodes.iter().map(|node| node.id);
        all.filter(|&broker| self.swarm.rack(broker) == self.swarm.rack(id))
            .collect()
    }

    /// Shuts a rack down permanently, and writes to every partition that should survive that.
    pub(crate) fn lose_rack(&mut self) -> Result<(), Violation> {
        let ids: Vec<_> = self.nodes.iter().map(|node| node.id).collect();
        let chosen = self.random.pick(&ids);
        let Some(&id) = chosen.filter(|_| !self.swarm.racks.is_empty()) else {
            return Ok(());
        };
        self.await_complete_quorum()?;
        // Writes still stall when all is healed, so a partner may have taken over again.
        self.await_complete_pairs(self.schedule.now().0)?;
        let rack = self.rack_of(id);
        let mut partitions = self.catalog.partitions();
        partitions.retain(|&partition| self.survives(partition, &rack));

        let now = self.schedule.now();
        self.trace.note(now, || {
            format!("the rack of {rack:?} is lost, and {partitions:?} continue")
        });
        for id in rack {
            self.stop(id, Crash::PowerLoss);
        }
        for (number, partition) in (200..).zip(partitions) {
            self.add_client(Box::new(Producer::probe(number, partition)));
        }
        self.run_until_idle(now.0 + WRITABLE_US, "partitions survive the loss of a rack")
    }

    /// Whether a majority is outside the rack, or one of two replicas and a majority of the
    /// controllers.
    fn survives(&self, partition: TopicPartition, rack: &[BrokerId]) -> bool {
        let outside =
            |nodes: &[BrokerId]| nodes.iter().filter(|broker| !rack.contains(broker)).count();
        let has_majority = |nodes: &[BrokerId]| 2 * outside(nodes) > nodes.len();
        let nodes = self.catalog.nodes_of(partition);
        let voters = self.catalog.image.quorum().voters();
        has_majority(&nodes) || nodes.len() == 2 && outside(&nodes) == 1 && has_majority(voters)
    }
}
