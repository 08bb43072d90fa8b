//! How many connections there may be: descriptors are scarce, and files need them too.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use thalweg_replica::limits::OPEN_FILES_MAX;

use crate::limits::OTHER_DESCRIPTORS;

/// What the runtime of a network thread keeps open.
const THREAD_DESCRIPTORS: usize = 4;

/// Raises this process's limit as far as it may.
pub(super) fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::debug!(%error, "cannot raise the limit of open files");
    }
}

fn limit() -> usize {
    let most = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(most).unwrap_or(usize::MAX)
}

/// The most network threads: they may take a quarter of the descriptors.
pub(super) fn threads_max() -> usize {
    limit() / 4 / THREAD_DESCRIPTORS
}

/// Leaves for connections what files and so many network threads do not need, at least half.
pub(super) fn connections_max(threads: usize) -> usize {
    let most = limit().saturating_sub(threads * THREAD_DESCRIPTORS);
    let for_files = OPEN_FILES_MAX + OTHER_DESCRIPTORS;
    most.saturating_sub(for_files)
        .max(most / 2)
        .min(tokio::sync::Semaphore::MAX_PERMITS)
}
