//! Finds the memory limit of the process's container, for both programs.

use std::fs;
use std::path::Path;

/// The lowest memory limit of the process's control groups, in bytes.
#[must_use]
pub fn memory_limit() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    group_limit(Path::new("/sys/fs/cgroup"), &groups)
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
