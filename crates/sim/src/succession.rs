//! The last promise of a run: where nothing happens any more and a leader's node dies, others lead at once.
//!
//! Groups are at rest then, and no time passes in them: whoever still believed in the dead leader would keep the next one from being
//! elected.

use std::collections::BTreeSet;

use thalweg_metadata::record::Role;
use thalweg_model::TopicPartition;

use crate::node::{Crash, SimNode};
use crate::violation::Violation;
use crate::world::{Event, World};

/// Longest way of a message and of a write now: what is measured are the rules.
const QUICK_US: u64 = 1_000;

/// Time after which all groups are at rest.
const REST_US: u64 = 3_000_000;

/// Longest time until others lead: an election with some steps of the clock, and less than the patience of a follower that trusts.
const SUCCEEDED_US: u64 = 700_000;

/// Longest time until a partition with two replicas continues with one; the controller may have to be elected first.
const TAKEN_OVER_US: u64 = 2_000_000;

impl World {
    /// Kills a node that leads, for good, and waits for its successors.
    pub(crate) fn succeed(&mut self) -> Result<(), Violation> {
        // Where clocks run faster than the world, a node looks at its own too seldom to let others campaign first.
        let is_measured =
            self.swarm.nodes_without(Role::Broker).len() >= 3 && self.swarm.clock_pace == 1;
        if !is_measured {
            return Ok(());
        }
        self.swarm.disk_us_max = QUICK_US;
        self.swarm.stalls_per_mille = 0;
        self.network.delay_us_max = QUICK_US;
        self.until(self.schedule.now().0 + REST_US)?;
        let Some(id) = self.some_leader() else {
            return Ok(());
        };
        let led = self.node(id).led().into_iter().map(|(of, _)| of);
        let led: Vec<_> = led
            .filter(|&of| self.directory.nodes_of(of).len() >= 3)
            .collect();
        let now = self.schedule.now();
        self.trace
            .note(now, || format!("{id} dies for good, and led {led:?}"));
        self.node(id).crash(Crash::Kill);
        self.node(id).start_is_planned = true;
        for at in 0..self.nodes.len() {
            let at = self.nodes[at].id;
            if at != id {
                self.schedule.after(QUICK_US, Event::Reset { at, of: id });
            }
        }
        loop {
            let left = self.without_leader(&led);
            if left.is_empty() {
                return self.continue_pairs(now.0 + TAKEN_OVER_US);
            }
            if self.schedule.now().0 > now.0 + SUCCEEDED_US {
                let rule = "a leader that dies where nothing happens is succeeded at once";
                return Err(Violation::new(rule, format!("{left:?} after {id}")));
            }
            self.step()?;
        }
    }

    /// Partitions with two replicas have a leader by `end_us`, whichever of the two has died.
    fn continue_pairs(&mut self, end_us: u64) -> Result<(), Violation> {
        let pairs = self.pairs();
        if pairs.is_empty() {
            return Ok(());
        }
        self.until(end_us)?;
        let left = self.without_leader(&pairs);
        if left.is_empty() {
            return Ok(());
        }
        let rule = "a partition with two replicas continues with one";
        Err(Violation::new(rule, format!("{left:?}")))
    }

    fn without_leader(&self, of: &[TopicPartition]) -> Vec<TopicPartition> {
        let led = self.nodes.iter().flat_map(SimNode::led);
        let led: BTreeSet<_> = led.map(|(partition, _)| partition).collect();
        of.iter().copied().filter(|of| !led.contains(of)).collect()
    }
}
