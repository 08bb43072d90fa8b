//! Spawns tasks.
//!
//! Tokio compiles its task machinery again for every type of future. A boxed one has
//! one type for each output, which takes a fraction of the build time and costs one allocation.

#![expect(clippy::disallowed_methods, reason = "this is its replacement")]

use futures_util::FutureExt;
use tokio::task::JoinHandle;

/// Runs the future as a task of this thread's local set.
pub(crate) fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    tokio::task::spawn_local(future.boxed_local())
}
