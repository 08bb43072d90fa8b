//! Asynchronous work on a thread of its own, since Parquet and local files would block the runtime.

use std::thread::{self, JoinHandle};

use flow_state::Result;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// The futures of a commit are large, and values are converted recursively.
const STACK_BYTES: usize = 16 << 20;

/// Dropping it cancels the work when that next waits.
pub(super) struct Task {
    thread: Option<JoinHandle<Result<()>>>,
    _keeps_running: oneshot::Sender<()>,
}

impl Task {
    pub(super) fn spawn(
        runtime: &Handle,
        work: impl AsyncFnOnce() -> Result<()> + Send + 'static,
    ) -> Result<Self> {
        let (keeps_running, dropped) = oneshot::channel();
        let runtime = runtime.clone();
        let run = move || {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = dropped => Ok(()),
                    result = Box::pin(work()) => result,
                }
            })
        };

        let thread = thread::Builder::new()
            .name("iceberg".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(run);
        Ok(Self {
            thread: Some(thread.map_err(|cause| format!("cannot start a thread: {cause}"))?),
            _keeps_running: keeps_running,
        })
    }

    /// Fails if the work has failed.
    pub(super) fn check(&mut self) -> Result<()> {
        match &self.thread {
            Some(thread) if thread.is_finished() => self.join(),
            _ => Ok(()),
        }
    }

    /// Waits for the end of the work.
    pub(super) fn join(&mut self) -> Result<()> {
        let panicked = |_| "internal error: the thread of an Iceberg table panicked".to_owned();
        self.thread
            .take()
            .map_or(Ok(()), |thread| thread.join().map_err(panicked)?)
    }
}
