//! Builds the Tokio runtimes of a node.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

/// A runtime for one thread, with up to `blocking_threads` for jobs that block.
///
/// Tokio panics if its blocking pool has no thread and cannot start one, and otherwise queues the
/// job. So the first is started here, and none ends.
pub(crate) fn build(name: &str, blocking_threads: usize) -> io::Result<Runtime> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .on_thread_park(crate::scheduler::turns::on_idle)
        .max_blocking_threads(blocking_threads)
        .thread_keep_alive(Duration::MAX)
        .thread_name(name)
        .build()?;

    if catch_unwind(AssertUnwindSafe(|| drop(runtime.spawn_blocking(|| ())))).is_err() {
        // Dropping it would panic inside another runtime.
        runtime.shutdown_background();
        return Err(io::Error::other("cannot start a thread"));
    }
    Ok(runtime)
}
