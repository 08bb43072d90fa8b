//! The memory that the process may use, and the budgets that are shares of it.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, getrlimit};
use thalweg_replica::limits::TAIL_BYTES_MAX;

use crate::limits::{
    MANY_PARTITIONS_BUFFER_BYTES_MAX, MEMORY_BYTES_MIN, PEER_BULK_BYTES_MAX, POOLED_BYTES_MAX,
    REQUEST_BYTES_MAX, RESPONSE_MEMORY_BYTES_MAX, TRANSFORM_QUEUES_TOTAL_BYTES_MAX,
};

/// A limit in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryLimit(usize);

impl MemoryLimit {
    /// The setting, or else the lowest of the process's limits, its control groups' limits and the
    /// machine's memory.
    pub(crate) fn find(setting: Option<u64>) -> Self {
        let bytes = setting.or_else(|| {
            let own = [Resource::Data, Resource::As].map(|resource| getrlimit(resource).current);
            let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
            let cgroup_limit = group_limit(Path::new("/sys/fs/cgroup"), &groups);
            own.into_iter()
                .chain([cgroup_limit, installed()])
                .flatten()
                .min()
        });

        let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
        Self(bytes.unwrap_or(usize::MAX).max(MEMORY_BYTES_MIN))
    }

    pub(crate) fn bytes(self) -> usize {
        self.0
    }

    /// The largest request, or decompressed batch. Its buffer is copied once while it grows.
    pub(crate) fn largest_request(self) -> usize {
        self.0 / 5
    }

    /// Large requests that are being received or processed.
    pub(crate) fn requests(self) -> usize {
        REQUEST_BYTES_MAX.min(self.0 / 8)
    }

    /// Receive buffers that are kept for reuse.
    pub(crate) fn pooled_buffers(self) -> usize {
        POOLED_BYTES_MAX.min(self.0 / 16)
    }

    /// The tail cache, whose batches are in those buffers.
    pub(crate) fn tail_cache(self) -> usize {
        TAIL_BYTES_MAX.min(self.0 / 24)
    }

    /// Records that wait for their segments, on a node with many partitions.
    pub(crate) fn write_behind(self) -> usize {
        MANY_PARTITIONS_BUFFER_BYTES_MAX.min(self.0 / 24)
    }

    /// Unsent responses, beyond which records are sent from files only.
    pub(crate) fn responses(self) -> usize {
        RESPONSE_MEMORY_BYTES_MAX.min(self.0 / 12)
    }

    /// Records that wait for one peer.
    pub(crate) fn peer_queue(self) -> usize {
        PEER_BULK_BYTES_MAX.min(self.0 / 8)
    }

    /// Batches that wait for SmartModules.
    pub(crate) fn transform_queues(self) -> usize {
        TRANSFORM_QUEUES_TOTAL_BYTES_MAX.min(self.0 / 16)
    }

    /// The keys of a compaction pass.
    pub(crate) fn compaction_keys(self) -> usize {
        self.0 / 8
    }
}

/// The lowest limit of the control groups in `groups`, which has the format of `/proc/self/cgroup`,
/// and of their ancestors. A container sees only its own group, at the root.
fn group_limit(root: &Path, groups: &str) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (hierarchy, file) = match controllers {
            "" => (root.to_path_buf(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };

        let read = |group: &Path| {
            let text = fs::read_to_string(hierarchy.join(group).join(file)).ok()?;
            text.trim().parse::<u64>().ok()
        };
        let group = Path::new(group.trim_start_matches('/'));
        group.ancestors().filter_map(read).min()
    });
    limits.min()
}

fn installed() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    kib.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_limit_among_cgroup_and_ancestors_applies() {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("pod/memory.max", "1000\n"),
            ("pod/broker/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "2000\n"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, limit).unwrap();
        }

        let limit = |groups| group_limit(root.path(), groups);
        assert_eq!(limit("0::/pod/broker\n"), Some(1000));
        assert_eq!(limit("5:cpu:/pod\n4:memory:/docker/id\n"), Some(2000));
        assert_eq!(limit("0::/other\n"), None);
    }
}
