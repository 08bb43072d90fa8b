//! An operator who does what the nodes advise. A drill fails if that leaves a wait.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_cluster::node_recovery::{QuorumWait, Remedy, offline_remedies};
use thalweg_cluster::survivors::{self, RecoverError};
use thalweg_model::{BrokerId, Tick, TopicPartition};

use super::Drill;
use crate::node::{SaveFaults, SimNode};
use crate::violation::Violation;
use crate::world::World;

/// The operator looks at the health once a second, for so many times.
const ROUNDS_MAX: u64 = 200;

/// What `thalweg cluster health` tells an operator to do. The least harmful advice comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Advice {
    PutFilesBack(BrokerId),
    StartOrGiveUp(BrokerId),
    StartEmpty(BrokerId),
    ChooseHistory(BrokerId),
    Elect,
    Recover,
}

impl Advice {
    /// How long the advice has to last before the operator follows it.
    fn delay_ms(self) -> u64 {
        if self == Self::Recover { 15_000 } else { 3_000 }
    }
}

/// Keeps the times of the keys that are still current, and adds the new ones.
fn track<K: Ord>(since: &mut BTreeMap<K, Tick>, current: impl IntoIterator<Item = K>, now: Tick) {
    let before = std::mem::take(since);
    for key in current {
        let at = before.get(&key).copied().unwrap_or(now);
        since.insert(key, at);
    }
}

impl Drill {
    /// Gets every partition a leader without the lost nodes. Those then return after all.
    pub(super) fn repair(&mut self) -> Result<(), Violation> {
        for node in &mut self.world.nodes {
            node.set_save_faults(SaveFaults::default());
        }
        self.hiding = self.some_of(self.hiding.clone(), 70);
        if self.world.nodes.iter().all(|node| node.image().is_none()) {
            self.start(&(&self.stopped - &self.lost))?;
        }
        self.operate("the advice gives every partition a leader", |it| {
            it.leaderless().is_empty()
        })?;
        self.write()?;

        self.lost.clear();
        self.start(&self.all())?;
        self.operate(
            "no wait remains once every node has returned",
            Self::is_whole,
        )?;
        self.write()
    }

    /// Whether all nodes serve, and each partition has all its replicas in sync.
    fn is_whole(&self) -> bool {
        let nodes = || self.world.nodes.iter();
        let Some(image) = nodes().find_map(SimNode::image_as_controller) else {
            return false;
        };
        let is_in_sync = |&id: &TopicPartition| {
            let mut leaders = nodes().filter_map(|node| node.epoch_and_isr_size(id));
            let replicas = image.partition(id).map(|it| it.replicas.len());
            leaders.any(|(_, in_sync)| replicas.is_none_or(|count| count == in_sync))
                && nodes()
                    .filter_map(|it| it.replica_end(id))
                    .all(|end| !end.is_restrained)
        };
        self.serving() == self.all() && self.partitions.iter().all(is_in_sync)
    }

    fn operate(&mut self, rule: &'static str, is_done: fn(&Self) -> bool) -> Result<(), Violation> {
        let (mut leaderless, mut advised) = (BTreeMap::new(), BTreeMap::new());
        for _ in 0..ROUNDS_MAX {
            let now = self.world.schedule.now();
            track(&mut leaderless, self.leaderless(), now);
            let nodes = self.world.nodes.iter();
            let advice = nodes.filter_map(|node| self.advice_of(node, &leaderless));
            track(&mut advised, advice.flatten(), now);
            match advised.first_key_value() {
                None if is_done(self) => return Ok(()),
                Some((&advice, since)) if since.after_ms(advice.delay_ms()) <= now => {
                    self.note(format_args!("the operator follows {advice:?}"));
                    self.follow(advice)?;
                    advised.clear();
                }
                Some(_) | None => self.pass(1_000)?,
            }
        }
        Err(self.stuck(rule))
    }

    fn advice_of(
        &self,
        node: &SimNode,
        leaderless: &BTreeMap<TopicPartition, Tick>,
    ) -> Option<Vec<Advice>> {
        let (recovery, shard) = node.recovery().zip(node.shard())?;
        let (own, view) = (
            node.replica_end(METADATA_PARTITION)?,
            self.world.view_of(node.id),
        );
        let (mut absent, mut advice) = (recovery.awaited_absent(&view), Vec::new());
        if shard.damaged().next().is_some() && self.hiding.contains(&node.id) {
            advice.push(Advice::PutFilesBack(node.id));
        }
        if (recovery.is_stranded() || shard.diverged().next().is_some())
            && !recovery.guard().is_overruled()
        {
            advice.push(Advice::ChooseHistory(node.id));
        }
        if view.controller.is_none() {
            match recovery.quorum_wait(&view, &own) {
                QuorumWait::NoCandidate | QuorumWait::NoMajority | QuorumWait::AbsentVoters => {
                    absent.extend(recovery.absent_voters(&view));
                }
                QuorumWait::Obstacle(_) | QuorumWait::Lost | QuorumWait::Restored(_) => {
                    advice.push(Advice::Recover);
                }
                QuorumWait::Unknown => {}
            }
        }
        if let Some(image) = node.image_as_controller() {
            let (now, given_up) = (self.world.schedule.now(), recovery.guard().given_up());
            let times = leaderless.iter().map(|(&id, &at)| (id, now.since(at)));
            for (remedy, (_, nodes)) in offline_remedies(image, times, &view.live, &given_up) {
                match remedy {
                    Remedy::StartNodes => absent.extend(nodes),
                    Remedy::Elect => advice.push(Advice::Elect),
                    Remedy::ElectLater => {}
                    Remedy::ReplaceNodes => advice.extend(
                        nodes
                            .intersection(&self.stopped)
                            .copied()
                            .map(Advice::StartEmpty),
                    ),
                }
            }
        }
        // The command refuses to give up a running node, or any node if none could lead.
        absent.retain(|id| {
            self.stopped.contains(id) && (view.has_candidate || !self.lost.contains(id))
        });
        advice.extend(absent.into_iter().map(Advice::StartOrGiveUp));
        Some(advice)
    }

    fn follow(&mut self, advice: Advice) -> Result<(), Violation> {
        match advice {
            Advice::PutFilesBack(id) => self.return_folders(id),
            Advice::StartOrGiveUp(id) if self.lost.contains(&id) => self.give_up(id),
            Advice::StartOrGiveUp(id) => self.start(&[id].into()),
            Advice::StartEmpty(id) => {
                if self.lost.remove(&id) {
                    self.wipe(id);
                }
                self.start(&[id].into())
            }
            Advice::ChooseHistory(id) => {
                let node = BTreeSet::from([id]);
                if self.has_candidate(&node) && self.world.random.percent(40) {
                    return self.recover(node);
                }
                self.stop(id, true)?;
                self.pass(1_000)?;
                self.give_up(id)?;
                self.start(&node)
            }
            Advice::Elect => self.elect(),
            Advice::Recover => self.recover(&self.all() - &self.lost),
        }
    }

    /// Runs `thalweg cluster give-up`.
    pub(super) fn give_up(&mut self, id: BrokerId) -> Result<(), Violation> {
        self.note(format_args!("{id} is given up"));
        // Its grants may be in no other metadata log, even if it has not written a record since.
        let led_alone = self.world.node(id).replica_states().sole_voter_of;
        self.world.grants.at_risk.extend(led_alone);
        let mut given_up = BTreeSet::new();
        for survivor in self.running() {
            if self.world.node(survivor).image().is_some() {
                self.world.give_up(survivor, id);
                let recovery = self.world.node(survivor).recovery().into_iter();
                given_up.extend(recovery.flat_map(|it| it.guard().given_up()));
            }
        }
        self.ledger.rely_on(|node, _| !given_up.contains(&node));
        self.pass(1_000)
    }

    /// Runs `thalweg cluster elect --unclean`, which gives up the replicas that are not open.
    fn elect(&mut self) -> Result<(), Violation> {
        let mut nodes = self.world.nodes.iter();
        let found = nodes.find_map(|it| Some((it.id, it.image_as_controller()?.clone())));
        let (controller, image) = found.expect("only the controller advises an election");
        let live = self.world.view_of(controller).live;
        for id in self.leaderless() {
            let end = |node| self.world.nodes[World::index(node)].replica_end(id);
            self.ledger
                .rely_on(|node, partition| partition != id || end(node).is_some());
            let brokers = image.partition(id).into_iter().flat_map(|it| it.brokers());
            let ends = Vec::from_iter(
                brokers
                    .filter(|it| live.contains(it))
                    .map(|it| (it, end(it))),
            );
            self.world.hold_election(controller, &image, id, &ends);
        }
        self.pass(3_000)
    }

    /// Stops all nodes, runs `thalweg recover` with these directories, and starts the nodes again.
    pub(super) fn recover(&mut self, mut nodes: BTreeSet<BrokerId>) -> Result<(), Violation> {
        for id in self.running() {
            self.stop(id, true)?;
        }
        let recovered = self.recover_stopped(&mut nodes);
        recovered
            .map_err(|error| Violation::new("survivors can be recovered", error.to_string()))?;
        self.start(&nodes)?;
        self.start(&(&self.stopped - &self.lost))
    }

    /// Leaves out the directories that the command says to leave out.
    fn recover_stopped(&mut self, nodes: &mut BTreeSet<BrokerId>) -> Result<(), Box<dyn Error>> {
        let now = self.world.schedule.now();
        let opened = nodes
            .iter()
            .filter_map(|&id| self.world.node(id).open_stopped(now).ok());
        let mut stopped: Vec<_> = opened.collect();
        let plan = loop {
            *nodes = stopped.iter().map(|node| node.survivor.node).collect();
            match survivors::plan(&stopped, self.world.nodes[0].clock(now).wall) {
                Err(RecoverError::Diverged {
                    log,
                    newest,
                    others,
                }) => {
                    self.note(format_args!(
                        "{log} of {newest} has diverged from {others:?}"
                    ));
                    let left_out = if self.has_candidate(&(&*nodes - &[newest].into())) {
                        [newest].into()
                    } else {
                        others
                    };
                    stopped.retain(|node| !left_out.contains(&node.survivor.node));
                }
                planned => break planned?,
            }
        };

        self.note(format_args!(
            "{nodes:?} are recovered, with {:?}",
            plan.elections
        ));
        self.ledger.rely_on(|id, partition| {
            let mut given = stopped.iter().filter(|node| node.survivor.node == id);
            given.any(|node| node.shard.local_replica(partition).is_some())
        });
        self.forget_epochs_ahead_of(&stopped);
        for node in stopped {
            self.world
                .node(node.survivor.node)
                .install(node, &plan.image, now)?;
        }
        Ok(())
    }
}
