//! The life of a random [`Model`]: it grows, restarts, fills a disk, loses a node and drains one.

use std::collections::BTreeSet;

use thalweg_metadata::MetadataRecord;
use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::controller::{BalanceRequest, PartitionReassignment, ReassignPartitions};
use thalweg_metadata::image::{Intent, PartitionImage};
use thalweg_metadata::record::ConfigSet;
use thalweg_model::{BrokerId, TopicPartition};

use super::model::{Model, ModelDisk};
use crate::Violation;

/// A node is dead after this, and restarts take half as long.
const DEAD_SECONDS: u64 = 120;

/// Runs a seed, and returns the number of moves.
///
/// # Errors
/// The balancer has violated a property.
pub fn check_balancer(seed: u64) -> Result<usize, Violation> {
    let mut model = Model::new(seed);
    model.configure("dead.node.ms", &(DEAD_SECONDS * 1_000).to_string());
    model.failovers_percent = model.random.below(3);
    let racks = model.random.below(5);
    let add_nodes = |model: &mut Model, min, max| {
        for _ in 0..model.random.between(min, max) {
            let rack = (racks > 1).then(|| model.random.below(racks));
            model.add_node(rack);
        }
    };

    add_nodes(&mut model, 3, 6);
    for _ in 0..model.random.between(1, 8) {
        let random = &mut model.random;
        let partitions = if random.percent(30) {
            1
        } else {
            random.between(2, 40)
        };
        let replicas = if random.percent(60) {
            3
        } else {
            random.between(1, 2)
        };
        let bytes_max = 1 << random.between(10, 34);
        model.add_topic(partitions, replicas, bytes_max);
    }
    let factors = model.factors();

    add_nodes(&mut model, 2, 4);
    model.stays_put_when_off()?;
    model.balances_around_a_user()?;
    model.check_even()?;
    model.restarts_without_moves()?;
    model.relieves_a_disk()?;
    if model.random.percent(40) {
        model.grows_on_crowded_disks()?;
    }

    // A node dies while replicas move, perhaps to it.
    add_nodes(&mut model, 0, 1);
    model.run_for(40);
    model.replaces_a_dead_node()?;
    model.drains_a_node()?;
    model.require(
        model.factors() == factors,
        "replication factors do not change",
    )?;
    Ok(model.moves)
}

impl Model {
    fn require(&self, holds: bool, rule: &'static str) -> Result<(), Violation> {
        if holds {
            return Ok(());
        }
        let nodes = self
            .image
            .brokers()
            .map(|node| (node.id, &node.rack, self.bytes_on(node.id)));
        Err(Violation::new(
            rule,
            format!("{:?}, {:?}", Vec::from_iter(nodes), self.stalls),
        ))
    }

    fn run_until_settled(&mut self) -> Result<(), Violation> {
        self.settle(&mut |_, work| work())
    }

    fn factors(&self) -> Vec<usize> {
        self.partitions()
            .map(|(_, partition)| partition.replicas.len())
            .collect()
    }

    fn bytes_on(&self, node: BrokerId) -> u64 {
        let held = self
            .partitions()
            .filter(|(_, partition)| is_on(partition, node));
        held.map(|(id, _)| self.sizes[&id]).sum()
    }

    /// Whether the partition has three racks, and no other live node could keep that without `node`.
    fn needs_rack_of(&self, partition: &PartitionImage, node: BrokerId) -> bool {
        let rack = |id| self.image.broker(id).and_then(|it| it.rack.as_ref());
        let holders = || partition.target_replicas().iter().map(|it| it.broker);
        let others: BTreeSet<_> = holders().filter(|&it| it != node).map(rack).collect();
        let mut live = self.live.iter().filter(|&&it| it != node);
        holders().filter_map(rack).collect::<BTreeSet<_>>().len() == 3
            && live.all(|&it| others.contains(&rack(it)))
    }

    /// The partitions that have three racks.
    fn in_three_racks(&self) -> BTreeSet<TopicPartition> {
        let spread = self.partitions().filter(|(_, partition)| {
            let holders = partition.target_replicas().iter();
            let racks = holders.filter_map(|it| self.image.broker(it.broker)?.rack.as_ref());
            racks.collect::<BTreeSet<_>>().len() == 3
        });
        spread.map(|(id, _)| id).collect()
    }

    fn request(&mut self, request: &BalanceRequest) -> Result<(), Violation> {
        let result = self.command(|controller| controller.request_balance(request));
        result.map_err(|refusal| Violation::new("a valid request is accepted", refusal.to_string()))
    }

    fn stays_put_when_off(&mut self) -> Result<(), Violation> {
        // The model's log lacks the record of a new cluster, as an upgraded one does.
        self.configure("mode", "auto");
        self.run_for(100);
        self.require(self.moves == 0, "an upgraded cluster moves nothing")?;

        self.configure("mode", "repair");
        let has_racks = self.image.brokers().all(|node| node.rack.is_some());
        self.run_until_settled()?;
        self.require(has_racks || self.moves == 0, "the mode repair only repairs")?;
        self.require(
            self.image.rack_violations().is_empty(),
            "racks are repaired",
        )
    }

    fn balances_around_a_user(&mut self) -> Result<(), Violation> {
        self.configure("mode", "continuous");
        let seconds = self.random.between(20, 50);
        self.run_for(seconds);

        let topic = self
            .image
            .topics()
            .next()
            .expect("there is a topic")
            .clone();
        let mut brokers = self.shuffled_nodes();
        brokers.truncate(topic.partitions[0].target_replicas().len());
        let reassignment = PartitionReassignment {
            topic: topic.name.to_string(),
            partition: 0,
            brokers: Some(brokers),
        };
        let command = ReassignPartitions {
            moves: vec![reassignment],
            may_change_factor: false,
        };
        self.command(|controller| controller.reassign_partitions(&command));

        let own: BTreeSet<_> = self.image.balancer_moves().collect();
        self.held = self.image.reassigning().difference(&own).next().copied();
        let state = |model: &Self| model.image.partition(model.held?).cloned();
        let before = state(self);
        self.run_until_settled()?;
        self.require(state(self) == before, "a user's reassignment is left alone")?;

        self.held = None;
        while !self.image.reassigning().is_empty() {
            self.run_for(5);
        }
        // The user's placement is pinned, even if it shares a rack, until a rebalance is requested.
        self.request(&BalanceRequest::Begin(vec![Intent::Rebalance {
            replicas_min: 1,
        }]))?;
        self.run_until_settled()
    }

    /// Racks can force an uneven spread between them, but never within one.
    fn check_even(&self) -> Result<(), Violation> {
        let mean = self
            .live
            .iter()
            .map(|&node| self.bytes_on(node))
            .sum::<u64>()
            / self.live.len() as u64;
        let largest = self.sizes.values().copied().max().unwrap_or(0);
        for one in self.image.brokers() {
            for other in self.image.brokers().filter(|other| other.rack == one.rack) {
                for topic in self.image.topics() {
                    let replicas =
                        |node| topic.partitions.iter().filter(|it| is_on(it, node)).count();
                    let leaders = |node| {
                        topic
                            .partitions
                            .iter()
                            .filter(|it| it.replicas[0].broker == node)
                            .count()
                    };
                    self.require(
                        replicas(one.id) <= replicas(other.id) + 1,
                        "each topic's replicas are even",
                    )?;
                    self.require(
                        one.rack.is_some() || leaders(one.id) <= leaders(other.id) + 1,
                        "each topic's leaders are even",
                    )?;
                }

                // Whole partitions move, so a few large ones cannot be evened out.
                let gap = self.bytes_on(one.id).abs_diff(self.bytes_on(other.id));
                self.require(
                    gap <= (mean * 15 / 100).max(largest * 6 / 5).max(2 << 20),
                    "bytes are even",
                )?;
            }
        }
        self.require(
            self.image.rack_violations().is_empty(),
            "balancing keeps the racks",
        )
    }

    fn restarts_without_moves(&mut self) -> Result<(), Violation> {
        let moves = self.moves;
        self.change_controller();
        self.request(&BalanceRequest::Begin(vec![Intent::Rebalance {
            replicas_min: 1,
        }]))?;
        self.run_for(30);
        self.require(self.moves == moves, "a balanced cluster yields no move")?;
        self.require(self.image.intents().next().is_none(), "a rebalance ends")?;

        for node in self.shuffled_nodes() {
            let is_long = self.random.percent(20);
            if is_long {
                let intent = Intent::Maintenance {
                    node,
                    until_restart: false,
                };
                self.request(&BalanceRequest::Begin(vec![intent]))?;
            }
            self.live.remove(&node);
            if self.random.percent(30) {
                self.change_controller();
            }
            self.run_for(if is_long {
                2 * DEAD_SECONDS
            } else {
                DEAD_SECONDS / 2
            });

            self.live.insert(node);
            self.request(&BalanceRequest::EndMaintenance(node))?;
            self.starting = Some(node);
            self.run_for(35);
            self.starting = None;
        }
        self.require(self.moves == moves, "a rolling restart copies nothing")?;

        let all = self.live.clone();
        self.live = self
            .shuffled_nodes()
            .into_iter()
            .take((all.len() - 1) / 2)
            .collect();
        self.run_for(2 * DEAD_SECONDS);
        self.live = all;
        self.require(
            self.moves == moves,
            "nothing is replaced while most nodes seem dead",
        )
    }

    fn relieves_a_disk(&mut self) -> Result<(), Violation> {
        let node = self.shuffled_nodes()[0];
        let bytes = self.bytes_on(node);
        if bytes < 1 << 30 {
            return Ok(());
        }

        // The replicas fill half of the disk, and other files a further 40 %.
        let disk = ModelDisk {
            total: 2 * bytes,
            other_files: bytes * 4 / 5,
        };
        self.disks.insert(node, disk);
        let spread = self.in_three_racks();
        self.configure("mode", "repair");
        self.run_until_settled()?;
        let largest = self.sizes.values().copied().max().unwrap_or(0);
        self.require(
            self.bytes_on(node) + largest >= bytes * 3 / 4,
            "a full disk is not emptied",
        )?;

        self.configure("mode", "continuous");
        self.run_until_settled()?;
        let is_bound = self.partitions().all(|(id, partition)| {
            !is_on(partition, node)
                || self.sizes[&id] < 2 << 20
                || self.needs_rack_of(partition, node)
        });
        self.require(
            is_bound || self.bytes_on(node) + disk.other_files <= disk.total.div_ceil(100) * 80,
            "a full disk is relieved",
        )?;
        self.require(
            spread.is_subset(&self.in_three_racks()),
            "a full disk gives no rack a majority",
        )?;

        self.disks.insert(
            node,
            ModelDisk {
                total: 1 << 50,
                ..disk
            },
        );
        self.run_until_settled()?;
        self.check_even()
    }

    /// Other files take most of every disk, and the replicas are a small part of the rest.
    fn grows_on_crowded_disks(&mut self) -> Result<(), Violation> {
        let first = self.image.brokers().next();
        let rack = first.and_then(|node| node.rack.as_ref()?.parse().ok());
        self.add_node(rack);
        let roomy = self.disks.clone();
        for disk in self.disks.values_mut() {
            disk.other_files = disk.total / 100 * self.random.between(75, 95);
        }
        self.run_until_settled()?;
        self.check_even()?;
        self.require(self.stalls.is_empty(), "crowded disks stall nothing")?;

        // Now the replicas of a node may be a large part of the rest, or even fill it.
        let bytes: u64 = self.sizes.values().sum();
        let total = (1 << 30) + bytes * self.random.between(2, 60);
        for disk in self.disks.values_mut() {
            let other_files = total / 100 * self.random.between(73, 90);
            *disk = ModelDisk { total, other_files };
        }
        self.run_until_settled()?;

        self.disks = roomy;
        self.run_until_settled()
    }

    fn replaces_a_dead_node(&mut self) -> Result<(), Violation> {
        let node = self.shuffled_nodes()[0];
        self.live.remove(&node);
        self.failovers_percent = 0;
        let spread = self.in_three_racks();
        self.run_for(DEAD_SECONDS + 1_000);
        self.require(
            spread.is_subset(&self.in_three_racks()),
            "a dead node gives no rack a majority",
        )?;

        let mut left = self
            .partitions()
            .filter(|(_, partition)| is_on(partition, node));
        let is_lost = |partition: &PartitionImage| matches!(partition.settled_replicas(), [only] if only.broker == node);
        self.require(
            left.all(|(_, it)| is_lost(it) || self.needs_rack_of(it, node)),
            "a dead node's replicas are replaced",
        )?;
        drop(left);
        let has_lost = self.partitions().any(|(_, partition)| is_lost(partition));
        self.require(
            has_lost == self.stalls.iter().any(|stall| stall.contains("leader")),
            "what is stalled is named",
        )?;

        self.live.insert(node);
        self.run_until_settled()?;
        self.check_even()
    }

    fn drains_a_node(&mut self) -> Result<(), Violation> {
        let node = self.shuffled_nodes()[0];
        let held = self
            .partitions()
            .filter(|(_, partition)| is_on(partition, node))
            .count();
        let moves = self.moves;
        self.configure("mode", "off");
        self.apply(&[MetadataRecord::ConfigSet(ConfigSet {
            resource: ConfigResource::Broker(node),
            key: "cordoned.log.dirs".into(),
            value: "*".into(),
        })]);
        self.request(&BalanceRequest::Begin(vec![Intent::Drain {
            node,
            may_shrink: false,
        }]))?;

        self.run_for(15);
        self.change_controller();
        self.run_for(2_000);
        self.require(
            self.partitions()
                .all(|(_, partition)| !is_on(partition, node)),
            "a drain survives its controller",
        )?;
        self.require(self.moves == moves + held, "a drain moves nothing else")?;
        self.require(
            self.image
                .intents()
                .chain(self.image.obsolete_intents())
                .next()
                .is_none(),
            "no intent is left over",
        )
    }
}

fn is_on(partition: &PartitionImage, node: BrokerId) -> bool {
    partition
        .replicas
        .iter()
        .any(|replica| replica.broker == node)
}
