//! Drills: each seed is one random disaster, and an operator's way out of it.
//!
//! Nodes stop and start, and some are backed up. Then disks are restored or wiped, and folders
//! vanish (`disaster`). An `operator` does what the nodes advise until the cluster is whole again.
//! Every leader gets a numbered record after each step, and the `ledger` checks what is lost.

mod disaster;
mod epochs;
mod learners;
mod ledger;
mod operator;
mod partners;
mod scripts;
mod steps;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_cluster::node_recovery::stored_partitions;
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, TopicPartition};
use thalweg_replica::CacheLimits;

pub use self::epochs::{
    lose_sole_voter_and_grant, restart_reverted_nodes, return_after_unproven_revert,
    revert_unsaved_sole_voter,
};
pub use self::learners::{LearnerCase, restore_beside_former_voter, revert_beside_learner};
use self::ledger::Ledger;
pub use self::partners::{restart_without_unsighted_partner, restore_without_unsighted_partner};
pub use self::scripts::{
    Histories, Trimmed, recover_beside_follower_of_restored, recover_restored_and_intact,
    restore_beside_damaged_partner, return_folders_with_cached_record,
    return_with_reused_replica_id,
};
use crate::network::Network;
use crate::node::SimNode;
use crate::run::{Outcome, outcome};
use crate::swarm::Swarm;
use crate::trace::Trace;
use crate::violation::Violation;
use crate::world::World;
use crate::{Random, Workload};

/// The topics are `t2`, `t3` and `t5`, by their numbers of replicas.
const TOPIC_PREFIX: &str = "t";

/// The result of a drill.
#[derive(Debug)]
pub struct DrillOutcome {
    /// What every run reports.
    pub outcome: Outcome,
    /// The acknowledged records that met a condition under which ADR 0047 allows a loss.
    pub unprotected: usize,
}

/// A cluster, and what has been done to it.
#[derive(Debug)]
struct Drill {
    world: World,
    ledger: Ledger,
    /// The metadata log, and then the topics' partitions in the order of their names.
    partitions: Vec<TopicPartition>,
    last_number: u64,
    /// The nodes that stay down until the drill starts them.
    stopped: BTreeSet<BrokerId>,
    /// The nodes with hidden folders that can be put back.
    hiding: BTreeSet<BrokerId>,
    /// The stopped nodes that the operator takes to be lost for good.
    lost: BTreeSet<BrokerId>,
    /// The incarnation in which each node was last restored or wiped.
    rolled_back: BTreeMap<BrokerId, u64>,
}

/// Runs the drill of a seed. Topics have write caching in the even seeds.
#[must_use]
pub fn run_drill(seed: u64, traced: bool) -> DrillOutcome {
    let roles = match Random::new(!seed).below(10) {
        0..=3 => vec![Role::Combined; 3],
        4 => vec![Role::Combined; 5],
        5 => vec![Role::Controller, Role::Broker, Role::Broker],
        _ => vec![Role::Controller, Role::Broker, Role::Broker, Role::Broker],
    };
    Drill::run(seed, roles, traced, |drill| {
        drill.suffer_disaster()?;
        drill.repair()
    })
}

fn draw_swarm(random: &mut Random, roles: Vec<Role>, caches_writes: bool) -> Swarm {
    let nodes = roles.len() as u64;
    // The recorded seeds include this draw.
    random.percent(50);
    Swarm {
        is_drill: true,
        roles,
        operators: 1,
        cache_limits: CacheLimits::of(None, None).filter(|_| caches_writes),
        network: Network {
            delay_us_max: random.between(1, 10) * 1_000,
            ..Network::default()
        },
        disk_us_max: random.between(1, 10) * 1_000,
        stalls_per_mille: 0,
        clock_offset_ms_max: 0,
        clock_drift_per_mille_max: 0,
        crashes_after_vote: false,
        power_cuts: false,
        ..Swarm::draw(random, nodes, Workload::Mixed)
    }
}

impl Drill {
    fn run(
        seed: u64,
        roles: Vec<Role>,
        traced: bool,
        steps: impl FnOnce(&mut Self) -> Result<(), Violation>,
    ) -> DrillOutcome {
        Self::new(seed, roles, traced).perform(steps)
    }

    /// A drill whose nodes have not been started.
    fn new(seed: u64, roles: Vec<Role>, traced: bool) -> Self {
        let mut random = Random::new(seed);
        let swarm = draw_swarm(&mut random.split(), roles, seed.is_multiple_of(2));
        Self {
            world: World::new(swarm, random, Trace::new(traced)),
            ledger: Ledger::default(),
            partitions: vec![METADATA_PARTITION],
            last_number: 0,
            stopped: BTreeSet::new(),
            hiding: BTreeSet::new(),
            lost: BTreeSet::new(),
            rolled_back: BTreeMap::new(),
        }
    }

    fn perform(mut self, steps: impl FnOnce(&mut Self) -> Result<(), Violation>) -> DrillOutcome {
        let result = self.form().and_then(|()| steps(&mut self));
        self.outcome(result)
    }

    /// Starts the cluster, and creates its topics.
    fn form(&mut self) -> Result<(), Violation> {
        let roles = self.world.swarm.roles.clone();
        self.note(format_args!("the roles are {roles:?}"));
        self.world.schedule_starts();
        self.await_state("a cluster forms", |it| {
            it.world.has_formed() && it.world.has_complete_quorum()
        })?;

        let brokers = self.world.swarm.nodes_without(Role::Controller).len();
        let now = self.world.schedule.now();
        for replicas in [2_u8, 3, 5]
            .into_iter()
            .filter(|&it| usize::from(it) <= brokers)
        {
            for node in &mut self.world.nodes {
                node.create_topic(&format!("{TOPIC_PREFIX}{replicas}"), replicas.into(), now);
            }
        }
        self.pass(1_000)?;
        let image = self
            .world
            .nodes
            .iter()
            .find_map(SimNode::image_as_controller);
        let stored = image.into_iter().flat_map(stored_partitions);
        self.partitions.extend(stored.map(|(id, _)| id));
        self.await_state("new topics get leaders", |it| {
            it.partitions.len() > 1 && it.leaderless().is_empty()
        })?;

        // Without a checkpoint, the journal would rebuild every folder that vanishes.
        self.write()?;
        self.world
            .nodes
            .iter_mut()
            .for_each(|node| node.checkpoint(false));
        self.pass(200)
    }

    fn outcome(self, result: Result<(), Violation>) -> DrillOutcome {
        let acknowledged = self.ledger.acknowledged.len();
        DrillOutcome {
            unprotected: acknowledged - self.ledger.protected.len(),
            outcome: Outcome {
                acknowledged: acknowledged as u64,
                ..outcome(self.world, result)
            },
        }
    }
}
