//! The phase of the process, and fatal errors that stop it.

use std::cell::{Cell, OnceCell};
use std::os::unix::process::CommandExt;
use std::process::Command;

use thalweg_platform::platform;
use tokio::sync::Notify;

/// The phase of the broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// It is joining its cluster or loading its data.
    #[default]
    Starting,
    /// Its start waits for other nodes. It accepts only the requests that explain or end the wait.
    Waiting,
    /// It accepts clients.
    Serving,
    /// It is shutting down.
    Stopping,
}

impl Phase {
    /// Whether the node has yet to serve clients.
    pub(crate) fn is_starting(self) -> bool {
        matches!(self, Self::Starting | Self::Waiting)
    }
}

/// Shared by the services that can stop the broker or depend on its phase.
#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    phase: Cell<Phase>,
    failure: OnceCell<String>,
    failed: Notify,
}

impl Lifecycle {
    pub(crate) fn phase(&self) -> Phase {
        self.phase.get()
    }

    pub(crate) fn set_phase(&self, phase: Phase) {
        self.phase.set(phase);
    }

    /// Stops the broker. The first reason is reported.
    pub(crate) fn fail(&self, reason: &str) {
        self.failure.get_or_init(|| reason.to_owned());
        self.failed.notify_one();
    }

    /// Waits for a fatal error and returns its reason.
    pub(crate) async fn failed(&self) -> String {
        loop {
            if let Some(reason) = self.failure.get() {
                return reason.clone();
            }
            self.failed.notified().await;
        }
    }
}

/// Replaces the process with a new run of the same command. Returns only if that fails.
pub(crate) fn exec_again() -> std::io::Error {
    let mut args = std::env::args_os();
    // An upgrade may have replaced the file. The path is preferred, because it names the process.
    let path = std::env::current_exe().ok().filter(|path| path.exists());
    Command::new(path.unwrap_or_else(|| platform().running_program()))
        .arg0(args.next().unwrap_or_default())
        .args(args)
        .exec()
}
