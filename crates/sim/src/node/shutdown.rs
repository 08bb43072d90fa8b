//! The steps of a node's clean shutdown, in the broker's order.

use thalweg_model::Tick;

use super::SimNode;

impl SimNode {
    pub(crate) fn begin_shutdown(&mut self) {
        if let Some(running) = &mut self.running {
            running.shard.stop_caching();
        }
    }

    pub(crate) fn transfer_leaderships(&mut self, at: Tick) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            running.shard.transfer_all_leaderships(now);
        }
    }

    /// Checkpoints the node, which sends no more messages, and stores that it was shut down.
    pub(crate) fn finish_shutdown(&mut self, at: Tick) {
        self.finish_jobs(at);
        self.checkpoint(false);
        self.finish_jobs(at);
        if let Some((running, profile)) = self.running.as_mut().zip(self.profile.as_mut())
            && let Some(driver) = running.recovery.take()
            && !running.shard.has_unsynced_cache()
            && !self.random.percent(profile.save_faults.failure_percent)
        {
            running.save = None;
            profile.has_stored_proof |= driver.has_proof;
            profile.save_history(driver.machine.stop(&running.shard));
        }
    }

    fn finish_jobs(&mut self, at: Tick) {
        loop {
            self.take_outputs(at);
            let Some(&job) = self.running.as_ref().and_then(|it| it.jobs.keys().next()) else {
                return;
            };
            self.perform(job, at);
        }
    }
}
