//! The stop flag and the status that a job's thread shares with its handle.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use flow_state::{Error, Result, clock};
use tokio::sync::watch;

use super::JobStatus;
use super::change::UpgradeStatus;
use crate::retention::Warnings;

/// What a job's thread shares with its handle.
#[derive(Default)]
pub(crate) struct Control {
    pub(crate) stop: Arc<AtomicBool>,
    pub(crate) status: watch::Sender<JobStatus>,
    pub(crate) upgrade: watch::Sender<Option<UpgradeStatus>>,
    pub(crate) warnings: Warnings,
}

impl Control {
    pub(crate) fn should_stop(&self) -> bool {
        self.stop.load(Relaxed)
    }

    pub(crate) fn check_stop(&self) -> Result<()> {
        if self.should_stop() {
            Err(Error::Stopped)
        } else {
            Ok(())
        }
    }

    /// Ends early at a stop.
    pub(crate) fn sleep(&self, pause: Duration) {
        let started = clock::now();
        while !self.should_stop() && started.elapsed() < pause {
            thread::park_timeout(pause.saturating_sub(started.elapsed()));
        }
    }
}
