//! The entry point of a cluster simulation: sets up a seed's nodes and clients, runs it, and
//! reports the outcome.

use thalweg_coordinator::GroupId;
use thalweg_metadata::record::Role;
use thalweg_model::BrokerId;

use crate::Random;
use crate::clients::{
    Admin, AdminConfig, Consumer, Member, Operator, Producer, ProducerKind, Reassigner,
};
use crate::node::SimNode;
use crate::swarm::Swarm;
use crate::trace::Trace;
use crate::violation::Violation;
use crate::workload::Workload;
use crate::world::World;

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The seed of all random choices.
    pub seed: u64,
    /// Number of nodes.
    pub nodes: u64,
    /// The mix of operations and faults.
    pub workload: Workload,
    /// The maximum length of the phase with load and faults, in simulated seconds.
    pub seconds_max: u64,
    /// Whether to record a trace.
    pub traced: bool,
}

impl Plan {
    /// Seeds that differ by a multiple of this have the same settings and kinds of faults, at other
    /// times. For example, `3_000_000_500_309` is the third variation of `500_309`.
    pub const VARIATION: u64 = 1_000_000_000_000;

    /// The `seconds_max` that lets the seed choose the length. It still fits a `u64` in
    /// microseconds.
    pub const WITHOUT_END: u64 = u64::MAX / 1_000_000;
}

/// The result and statistics of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The violated invariant, if any.
    pub violation: Option<Violation>,
    /// Simulated time, in microseconds.
    pub simulated_us: u64,
    /// The number of events processed.
    pub events: u64,
    /// Batches acknowledged with `acks=all`.
    pub acknowledged: u64,
    /// Times that a node went down.
    pub crashes: u64,
    /// Times that a node started from an older copy of its disk.
    pub restores: u64,
    /// Whether records were lost under the second condition of ADR 0047. The partition is then
    /// excluded from checks; if it is the metadata log, the run ends.
    pub has_unwitnessed_loss: bool,
    /// Partitions excluded from checks because their last copy was lost.
    pub partitions_given_up: usize,
    /// Bits that flipped on disks.
    pub flips: u64,
    /// Unclean elections.
    pub unclean_elections: u64,
    /// Acknowledged batches lost in unclean elections.
    pub batches_given_up: u64,
    /// Fetches that the bucket served.
    pub remote_reads: u64,
    /// Bytes that were synced in their segments, and only referred to by a journal.
    pub bulk_bytes: u64,
    /// Journal blocks that were written while more than two were in flight.
    pub crowded_blocks: u64,
    /// Journal blocks that were written while the bulk threshold was lowered.
    pub lowered_blocks: u64,
    /// Reassignments that the balancer has started.
    pub balancer_moves: usize,
    /// The trace. Empty unless [`Plan::traced`] was set.
    pub trace: Trace,
}

/// Runs a seed.
#[must_use]
pub fn run(plan: Plan) -> Outcome {
    run_with_pacing(plan, serves_only_from_leaders(plan.seed))
}

/// Runs a seed like [`run`], but always on nodes that announce each commit within 10 ms, as they do
/// for consumers that read from followers.
#[must_use]
pub fn run_with_follower_reads(plan: Plan) -> Outcome {
    run_with_pacing(plan, false)
}

/// Whether a seed's nodes have no replica selector, which holds for half of all seeds.
pub(crate) fn serves_only_from_leaders(seed: u64) -> bool {
    seed % 4 < 2
}

fn run_with_pacing(plan: Plan, only_from_leaders: bool) -> Outcome {
    let original = plan.seed % Plan::VARIATION;
    let mut swarm = Swarm::draw(
        &mut Random::new(original).split(),
        plan.nodes,
        plan.workload,
    );
    swarm.vary_thresholds(original);
    let mut random = Random::new(plan.seed);
    let _of_the_swarm = random.split();
    swarm.serves_only_from_leaders = only_from_leaders;
    swarm.work_us = swarm.work_us.min(plan.seconds_max * 1_000_000);
    let mut world = World::new(swarm, random, Trace::new(plan.traced));
    populate(&mut world);
    let result = world.run();
    outcome(world, result)
}

pub(crate) fn outcome(world: World, result: Result<(), Violation>) -> Outcome {
    Outcome {
        violation: result.err().filter(|_| !world.has_lost_metadata),
        simulated_us: world.schedule.now().0,
        events: world.events,
        acknowledged: world.oracle.acknowledged_count(),
        crashes: world.crashes,
        restores: world.restores,
        has_unwitnessed_loss: world.has_unwitnessed_loss,
        partitions_given_up: world.catalog.lost.len(),
        flips: world.flips,
        unclean_elections: world.elections.count,
        batches_given_up: world.elections.batches_lost,
        remote_reads: world.bucket.reads,
        bulk_bytes: world.nodes.iter().map(SimNode::bulk_bytes).sum(),
        crowded_blocks: world.nodes.iter().map(|node| node.crowded_blocks).sum(),
        lowered_blocks: world.nodes.iter().map(|node| node.lowered_blocks).sum(),
        balancer_moves: world.balancing.moves,
        trace: world.trace,
    }
}

pub(crate) fn populate(world: &mut World) {
    let swarm = world.swarm.clone();
    let nodes = swarm.nodes_without(Role::Controller);
    if swarm.operators == 0 {
        world.catalog.create(&nodes, swarm.log.clone());
    }

    let kinds = [
        (ProducerKind::Idempotent, swarm.idempotent_producers),
        (ProducerKind::Plain, swarm.plain_producers),
        (ProducerKind::LeaderAck, swarm.leader_ack_producers),
    ];
    let mut number = 0;
    for (kind, count) in kinds {
        for _ in 0..count {
            number += 1;
            let in_flight_max = usize::try_from(world.random.between(1, 5)).unwrap_or(1);
            let producer = Producer::new(
                number,
                kind,
                in_flight_max,
                swarm.value_bytes_max,
                swarm.pause_us,
            );
            world.add_client(Box::new(producer));
        }
    }

    for _ in 0..swarm.consumers {
        world.add_client(Box::new(Consumer::roaming()));
    }

    populate_groups(world, &swarm, &nodes);
    populate_operators(world, &swarm, &nodes);
    for &node in nodes.iter().filter(|_| swarm.pinned_consumers) {
        for at_replica in [false, true] {
            world.add_client(Box::new(Consumer::pinned_to(node, at_replica)));
        }
    }

    world.add_client(Box::new(Admin::new(AdminConfig {
        nodes,
        partitions_max: if swarm.operators == 0 {
            swarm.partitions_max
        } else {
            0
        },
        deletes_records: swarm.deletes_records,
        deletes_most: swarm.lagging_replicas,
        deletes_topics: swarm.deletes_topics && swarm.operators == 0,
        reassigns: swarm.reassignments && swarm.operators == 0,
        has_reassignments: swarm.reassignments,
        config: swarm.log,
        pause_us: 500_000 / swarm.clock_speedup,
    })));
}

fn populate_groups(world: &mut World, swarm: &Swarm, nodes: &[BrokerId]) {
    let partitions = swarm.offsets_partitions;
    if swarm.operators == 0 {
        world
            .catalog
            .create_offsets_topic(partitions, nodes, &swarm.log);
    }
    let mut number = 0;
    for group in groups(swarm) {
        for _ in 0..swarm.members {
            number += 1;
            world.add_client(Box::new(Member::new(number, group.clone(), swarm.pause_us)));
        }
    }
}

fn populate_operators(world: &mut World, swarm: &Swarm, nodes: &[BrokerId]) {
    let replicas_max = u64::try_from(nodes.len().min(3)).unwrap_or(1);
    // A disk may be lost only where each partition has another replica.
    let replicas_min = match (swarm.disk_losses, swarm.pairs) {
        _ if swarm.production => 1,
        (false, _) => 1,
        (true, true) => 2,
        (true, false) => replicas_max,
    };
    let created = if swarm.pairs && !swarm.production {
        replicas_max.min(2)..=replicas_max.min(2)
    } else if swarm.cache_limits.is_some() && !swarm.production {
        // Only from three replicas on can a minority lose power.
        let all = u64::try_from(nodes.len()).unwrap_or(1);
        replicas_max..=if swarm.disk_losses { replicas_max } else { all }
    } else {
        replicas_min..=replicas_max
    };

    let pause_us = 300_000 / swarm.clock_speedup;
    for number in 0..swarm.operators {
        let operator = if swarm.production {
            Operator::new(number.into(), created.clone(), 700_000)
                .with_tiering(swarm.tiering.is_some())
        } else {
            Operator::new(number.into(), created.clone(), pause_us)
        };
        world.add_client(Box::new(operator));
    }

    if swarm.operators > 0 && swarm.reassignments {
        let pause_us = if swarm.production { 500_000 } else { pause_us };
        let reassigner = Reassigner::new(nodes.to_vec(), replicas_min..=replicas_max, 3 * pause_us);
        world.add_client(Box::new(reassigner));
    }
}

/// The groups of a run.
pub(crate) fn groups(swarm: &Swarm) -> impl Iterator<Item = GroupId> + use<> {
    (0..swarm.groups).map(|number| GroupId::from(format!("group{number}")))
}
