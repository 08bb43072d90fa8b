//! Saves a node's history file, which can be slow, fail, or be cut short by a crash.

use thalweg_cluster::node_recovery::Event;
use thalweg_model::{Now, Tick};

use super::membership::NodeProfile;
use super::{Output, Running, SimNode};

/// How a node's saves go. By default they succeed at once.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SaveFaults {
    pub(crate) delay_ms_max: u64,
    pub(crate) failure_percent: u64,
}

/// A save in flight.
#[derive(Debug)]
pub(super) struct PendingSave {
    bytes: Vec<u8>,
    due: Tick,
    /// The process had the proof of its rollback when the save began.
    has_proof: bool,
}

impl PendingSave {
    fn write(self, profile: &mut NodeProfile) {
        profile.save_history(self.bytes);
        profile.has_stored_proof |= self.has_proof;
    }
}

impl SimNode {
    pub(crate) fn set_save_faults(&mut self, faults: SaveFaults) {
        self.profiles()
            .for_each(|profile| profile.save_faults = faults);
    }

    /// Whether the node must know of its last restore, because a witness has proven it.
    pub(crate) fn has_proof(&self) -> bool {
        let driver = self.running.as_ref().and_then(|it| it.recovery.as_ref());
        driver.is_some_and(|it| it.has_proof)
            || self.profile.as_ref().is_some_and(|it| it.has_stored_proof)
    }

    /// A crash may come before or after the file is replaced.
    pub(super) fn interrupt_save(&mut self) {
        let save = self.running.as_mut().and_then(|it| it.save.take());
        if let Some((save, profile)) = save.zip(self.profile.as_mut())
            && self.random.percent(50)
        {
            save.write(profile);
        }
    }
}

impl Running {
    pub(super) fn begin_save(&mut self, bytes: Vec<u8>, now: Now) {
        assert!(self.save.is_none(), "a node saves one history at a time");
        let delay_ms = match self
            .member
            .as_ref()
            .map(|it| it.profile.save_faults.delay_ms_max)
        {
            None | Some(0) => 0,
            Some(max) => self.random.below(max),
        };
        self.save = Some(PendingSave {
            bytes,
            due: now.tick.after_ms(delay_ms),
            has_proof: self.recovery.as_ref().is_some_and(|it| it.has_proof),
        });
        self.finish_save(now);
    }

    /// Ends the save in flight if it is due. One that fails may have replaced the file.
    pub(super) fn finish_save(&mut self, now: Now) {
        let save = self.save.take_if(|save| save.due <= now.tick);
        let Some((save, member)) = save.zip(self.member.as_mut()) else {
            return;
        };
        let percent = member.profile.save_faults.failure_percent;
        let is_durable = percent == 0 || !self.random.percent(percent);
        if is_durable || self.random.percent(20) {
            save.write(&mut member.profile);
        }
        if !is_durable {
            self.outputs.push(Output::Notice("a save fails".to_owned()));
        }
        self.on_recovery_event(Event::Saved { is_durable }, now);
    }
}
