//! Busy nodes: the shard thread is in one long step, while another thread repeats its heartbeats.

use std::collections::BTreeSet;

use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, LeaderEpoch, Tick, TopicPartition};
use thalweg_replica::limits::RAFT_TICK_MS;

use crate::node::SimNode;
use crate::reverts::run_scenario;
use crate::run::Outcome;
use crate::violation::Violation;
use crate::world::{Event, World};

/// This is longer than any election timeout.
const STEP_MS: u64 = 3_000;

/// Each node in turn is busy while records are written, which causes no election. A leader that
/// then hangs while it is busy is replaced.
#[must_use]
pub fn keep_busy_leaders(seed: u64, replicas: u64) -> Outcome {
    run_scenario(seed, vec![Role::Combined; 3], replicas, |world| {
        let before = world.leaderships();
        for node in (1..=3).map(BrokerId) {
            let until = world.schedule.now().after_ms(STEP_MS);
            world.make_busy(node, until);
            world.run_until(until.after_ms(1_000).0)?;
            if world.leaderships() != before {
                let detail = format!("{before:?} became {:?} after {node}", world.leaderships());
                return Err(Violation::new("a busy node causes no election", detail));
            }
        }

        let hung = world.random_leader().unwrap_or(BrokerId(1));
        let hangs_at = world.schedule.now().after_ms(1_000);
        world.make_busy(hung, hangs_at);
        world.paused.insert(hung, hangs_at.after_ms(STEP_MS));
        world.run_until(hangs_at.after_ms(900).0)?;
        if world
            .nodes
            .iter()
            .any(|node| node.id != hung && node.considers_alive(hung))
        {
            return Err(Violation::new("a hung node times out", hung.to_string()));
        }
        world.run_until(hangs_at.after_ms(STEP_MS).0)?;
        if world.leaderships() == before {
            return Err(Violation::new(
                "a hung leader is replaced",
                hung.to_string(),
            ));
        }
        Ok(())
    })
}

impl World {
    /// The node handles no event until then, but does not fall silent.
    pub(crate) fn make_busy(&mut self, node: BrokerId, until: Tick) {
        self.trace.note(self.schedule.now(), || {
            format!("{node} is busy until {until:?}")
        });
        self.paused.insert(node, until);
        self.schedule.after(0, Event::StandIn { node, until });
    }

    pub(crate) fn stand_in(&mut self, from: BrokerId, until: Tick) {
        let now = self.schedule.now();
        if now >= until || now < self.network.drops_heartbeats_until {
            return;
        }
        for (to, incarnation) in self.node(from).heartbeats() {
            for delay in self.network.delivery_delays(from, to, &mut self.random) {
                self.schedule.after(
                    delay,
                    Event::Heartbeat {
                        from,
                        to,
                        incarnation,
                    },
                );
                self.schedule.after(delay, Event::Busy { from, to });
            }
        }
        let interval_us = RAFT_TICK_MS * 1_000 / self.swarm.clock_speedup;
        self.schedule
            .after(interval_us, Event::StandIn { node: from, until });
    }

    fn leaderships(&self) -> BTreeSet<(TopicPartition, LeaderEpoch)> {
        self.nodes
            .iter()
            .flat_map(SimNode::led_partitions)
            .collect()
    }
}
