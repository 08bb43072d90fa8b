//! Draws the faults of a drill.

use std::collections::BTreeSet;

use thalweg_model::BrokerId;

use super::{Drill, TOPIC_PREFIX};
use crate::node::SaveFaults;
use crate::violation::Violation;

impl Drill {
    /// Backs up one or two nodes, lets the cluster go on, and restores them amid other faults.
    pub(super) fn suffer_disaster(&mut self) -> Result<(), Violation> {
        for id in self.some_of(self.all(), 30) {
            let random = &mut self.world.random;
            let faults = SaveFaults {
                delay_ms_max: 20 << random.below(8),
                failure_percent: 30 * random.below(3),
            };
            self.note(format_args!("{id} has {faults:?}"));
            self.world.node(id).set_save_faults(faults);
        }

        let mut backed_up = BTreeSet::new();
        for percent in [90, 35] {
            self.churn(0, 1)?;
            if let Some(id) = self.one_of(&self.all() - &backed_up, percent) {
                self.stop_some([id].into(), 40)?;
                self.back_up(id);
                backed_up.insert(id);
            }
        }
        let starting = &self.some_of(self.stopped.clone(), 70) | &backed_up;
        self.start(&starting)?;
        self.churn(0, 2)?;

        // Only a replica that falls behind can help to elect a leader without the last records.
        if let Some(id) = self.one_of(&self.running() - &backed_up, 60) {
            self.stop_some([id].into(), 100)?;
        }
        self.pass(2_500)?;
        self.write()?;
        self.strike(&backed_up)?;
        self.churn(2, 6)
    }

    fn strike(&mut self, backed_up: &BTreeSet<BrokerId>) -> Result<(), Violation> {
        if self.world.swarm.cache_limits.is_some() && self.world.random.percent(50) {
            let until = self.world.schedule.now().after_ms(500);
            self.world.hung = self.all().into_iter().map(|id| (id, until)).collect();
            self.write()?;
        }
        let stopping = &self.some_of(self.running(), 65) | backed_up;
        self.stop_some(stopping, 100)?;
        for &id in backed_up {
            let is_copy = self.world.random.percent(50);
            self.restore(id, is_copy);
        }

        // One node that can be the controller keeps its disk.
        let mut kept = self.all();
        for id in self.stopped.clone() {
            let is_spare = !backed_up.contains(&id) && self.has_candidate(&(&kept - &[id].into()));
            match self.world.random.below(10) {
                0 if is_spare => {
                    kept.remove(&id);
                    self.wipe(id);
                }
                1 | 2 if is_spare => {
                    kept.remove(&id);
                    self.lost.insert(id);
                }
                3..=5 => self.hide_folders(id, TOPIC_PREFIX),
                6 => self.hide_folders(id, &format!("{TOPIC_PREFIX}3")),
                _ => {}
            }
        }
        Ok(())
    }

    /// Starts and stops nodes at random, with a write after each step.
    fn churn(&mut self, steps_min: u64, steps_max: u64) -> Result<(), Violation> {
        for _ in 0..self.world.random.between(steps_min, steps_max) {
            let starting = self.some_of(&self.stopped - &self.lost, 60);
            if let Some(id) = self.one_of(&self.hiding & &self.running(), 40) {
                self.return_folders(id)?;
            } else if starting.is_empty() {
                self.stop_some(self.running(), 30)?;
            } else {
                self.start(&starting)?;
            }
            // The longest pause outlasts the waits of ten seconds.
            let millis = self
                .world
                .random
                .pick(&[0, 1_000, 2_000, 2_000, 4_000, 11_000]);
            self.pass(millis.copied().unwrap_or_default())?;
            self.write()?;
        }
        Ok(())
    }

    fn stop_some(&mut self, nodes: BTreeSet<BrokerId>, percent: u64) -> Result<(), Violation> {
        let (mut nodes, clean_percent) = (
            self.some_of(nodes, percent),
            50 * self.world.random.below(3),
        );
        while let Some(id) = self.one_of(nodes.clone(), 100) {
            nodes.remove(&id);
            let is_clean = self.world.random.percent(clean_percent);
            self.stop(id, is_clean)?;
        }
        Ok(())
    }

    /// Selects each node with this chance.
    pub(super) fn some_of(
        &mut self,
        mut nodes: BTreeSet<BrokerId>,
        percent: u64,
    ) -> BTreeSet<BrokerId> {
        nodes.retain(|_| self.world.random.percent(percent));
        nodes
    }

    /// With this chance, selects one of the nodes.
    fn one_of(&mut self, nodes: BTreeSet<BrokerId>, percent: u64) -> Option<BrokerId> {
        let picked = self.world.random.pick(&Vec::from_iter(nodes)).copied();
        picked.filter(|_| self.world.random.percent(percent))
    }
}
