//! The stop flag and the status that a job's thread shares with its handle.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::Duration;

use flow_state::{Error, Result, clock};
use tokio::sync::watch;

use super::change::UpgradeStatus;
use super::{BadRecord, JobStatus};
use crate::catalog::Outputs;
use crate::catalog::stored::Caveats;
use crate::retention::Warnings;
use crate::state::marks::Mark;

/// What a job's thread shares with its handle.
#[derive(Default)]
pub(crate) struct Control {
    pub(crate) stop: Arc<AtomicBool>,
    pub(crate) status: watch::Sender<JobStatus>,
    pub(crate) upgrade: watch::Sender<Option<UpgradeStatus>>,
    pub(crate) warnings: Warnings,
    pub(crate) outputs: Outputs,
    /// The record at which the job or its replay has last failed.
    pub(crate) bad_record: watch::Sender<Option<BadRecord>>,

    /// Why the committed results may equal no state of the job's input.
    pub(crate) incomplete: watch::Sender<Option<Incomplete>>,
    /// The losses by compaction that the job could neither repair nor rule out.
    pub(crate) suspected_losses: watch::Sender<Vec<String>>,
    /// How long the job's transaction has been open. After an interruption, it tells the next run.
    pub(crate) open_transaction_ms: AtomicU64,
}

/// Why the committed results may equal no state of the job's input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Incomplete {
    /// What the readers are told.
    pub(crate) text: String,
    pub(crate) has_altered_input: bool,
}

impl From<&str> for Incomplete {
    fn from(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            has_altered_input: false,
        }
    }
}

impl Control {
    pub(crate) fn should_stop(&self) -> bool {
        self.stop.load(Relaxed)
    }

    pub(crate) fn set_incomplete(&self, cause: Option<Incomplete>) {
        self.incomplete
            .send_if_modified(|known| std::mem::replace(known, cause) != *known);
    }

    /// Waits until the readers of the job's tables can see why those are incomplete.
    pub(crate) async fn announce_incomplete(&self) {
        let cause = self.incomplete.borrow().clone().map(|it| it.text);
        self.outputs
            .update(|it| it.caveats.incomplete = cause)
            .await;
    }

    /// Waits until the readers of the job's tables can see that a caveat has this value.
    pub(crate) async fn announce(&self, caveat: fn(&mut Caveats) -> &mut bool, value: bool) {
        let mut known = self.outputs.caveats.borrow().clone();
        if *caveat(&mut known) != value {
            self.outputs
                .update(|it| *caveat(&mut it.caveats) = value)
                .await;
        }
    }

    pub(crate) async fn announce_mark(&self, mark: Mark, is_set: bool) {
        let caveat: fn(&mut Caveats) -> &mut bool = match mark {
            Mark::LostDigits => |it| &mut it.has_lost_digits,
            Mark::NumbersAsText => |it| &mut it.has_numbers_as_text,
        };
        self.announce(caveat, is_set).await;
    }

    pub(crate) fn set_suspected_losses(&self, losses: Vec<String>) {
        self.suspected_losses
            .send_if_modified(|known| std::mem::replace(known, losses) != *known);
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
