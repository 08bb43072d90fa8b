//! Divides the file descriptor limit between connections, files and network threads.

use rustix::process::{Resource, getrlimit};
use thalweg_log::disk::Thresholds;

use crate::limits::OTHER_DESCRIPTORS;

/// Descriptors that the runtime of a network thread keeps open.
const THREAD_DESCRIPTORS: usize = 4;

fn limit() -> usize {
    let available = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(available).unwrap_or(usize::MAX)
}

/// The maximum number of network threads: they may use a quarter of the descriptors.
pub(super) fn threads_max() -> usize {
    limit() / 4 / THREAD_DESCRIPTORS
}

/// Connections get the descriptors that files, network threads and the rest of the node leave.
pub(super) fn connections_max(threads: usize) -> usize {
    let other = (limit() / 8).clamp(*OTHER_DESCRIPTORS.start(), *OTHER_DESCRIPTORS.end());
    let taken = Thresholds::of_process().files_max + threads * THREAD_DESCRIPTORS + other;
    let left = limit().saturating_sub(taken).max(limit() / 8);
    left.min(tokio::sync::Semaphore::MAX_PERMITS)
}
