//! The additional directories of `log.dirs`. They hold only partitions, each with a symbolic link
//! in the primary directory, which holds everything else.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use thalweg_cluster::metadata_log::METADATA_TOPIC;
use thalweg_log::disk::{LogDirs, RealDisk};
use thalweg_log::partition::is_marked_for_deletion;
use thalweg_model::Uuid;
use thalweg_replica::Shard;

use super::data_dir::{
    DataDir, DataDirError, META, failure, holds_data, lock, restrict_permissions, value, write_meta,
};

/// The key for the primary directory's id in an additional directory's `meta.properties`.
const PRIMARY_ID: &str = "first.directory.id";

/// The open additional directories. Dropping this releases their locks.
#[derive(Debug)]
pub(crate) struct ExtraDirs {
    _locks: Vec<File>,
    /// Warnings for the operator.
    pub(crate) notices: Vec<String>,
    /// Symbolic links to partitions whose directory is lost or not mounted.
    dangling: Vec<PathBuf>,
}

impl ExtraDirs {
    /// Explains why the replicas with a dangling link are offline. Their links stay, in case the
    /// volume returns.
    pub(crate) fn report_missing(&self, shard: &Shard<RealDisk>) {
        let offline: BTreeSet<_> = shard
            .damaged()
            .map(|replica| OsStr::new(&replica.directory))
            .collect();
        let mut missing = BTreeMap::<PathBuf, usize>::new();
        for link in &self.dangling {
            let (name, target) = (
                link.file_name().unwrap_or_default(),
                fs::read_link(link).unwrap_or_default(),
            );
            if offline.contains(name) {
                *missing.entry(target.with_file_name("")).or_default() += 1;
            }
        }

        for (dir, count) in missing {
            tracing::error!(
                "{count} partitions are missing from the log directory {}. Those with other replicas are copied again. For \
                 the others, check that the volume is mounted and listed in log.dirs, and restart; if it is lost, delete their topics",
                dir.display()
            );
        }
    }
}

/// Whether this is an additional directory of any node.
pub(super) fn is_extra_dir(path: &Path) -> bool {
    let identity = fs::read_to_string(path.join(META));
    identity.is_ok_and(|text| value(&text, PRIMARY_ID).is_some())
}

/// Whether this is an additional directory of `data`.
pub(super) fn belongs_to(path: &Path, data: &DataDir) -> bool {
    let identity = fs::read_to_string(path.join(META));
    identity.is_ok_and(|text| value(&text, PRIMARY_ID) == Some(data.id.to_string()))
}

/// Opens and locks the additional directories.
///
/// # Errors
/// A directory cannot be used.
pub(crate) fn open(
    data: &DataDir,
    configured: &[PathBuf],
    fresh_ids: Vec<Uuid>,
) -> Result<(RealDisk, ExtraDirs), DataDirError> {
    let mut locks = Vec::new();
    let mut dirs: Vec<PathBuf> = Vec::new();
    for (path, fresh_id) in configured.iter().zip(fresh_ids) {
        let path = std::path::absolute(path).map_err(|cause| failure(path, cause))?;
        if path != data.path && !dirs.contains(&path) {
            locks.push(open_one(&path, data, fresh_id)?);
            dirs.push(path);
        }
    }

    let found = partitions(&data.path, &dirs).map_err(|cause| failure(&data.path, cause))?;
    let unlisted = found.in_other_dirs.iter();
    let unlisted = unlisted.filter(|(dir, _)| !dirs.contains(dir));
    let notices = unlisted.map(|(dir, count)| {
        let dir = dir.display();
        format!("log.dirs does not list {dir}, which holds partitions of this node ({count}): they stay there, and no new ones are placed there")
    });
    let notices = notices.collect();

    let disk = if dirs.is_empty() {
        RealDisk::default()
    } else {
        let count = |dir: &PathBuf| found.in_other_dirs.get(dir).copied().unwrap_or(0);
        let extra = dirs.iter().map(|dir| (dir.clone(), count(dir)));
        let first = (data.path.clone(), found.in_primary);
        RealDisk::with_log_dirs(LogDirs::new(first, extra, METADATA_TOPIC))
    };

    Ok((
        disk,
        ExtraDirs {
            _locks: locks,
            notices,
            dangling: found.missing,
        },
    ))
}

/// The number of partitions in each directory.
#[derive(Debug, Default)]
struct PartitionLocations {
    in_primary: usize,
    in_other_dirs: BTreeMap<PathBuf, usize>,
    /// Dangling symbolic links.
    missing: Vec<PathBuf>,
}

fn partitions(root: &Path, dirs: &[PathBuf]) -> io::Result<PartitionLocations> {
    let mut found = PartitionLocations::default();
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        let (link, kind) = (entry.path(), entry.file_type()?);
        let is_partition = || link.join("partition.metadata").exists();
        if kind.is_dir() && is_partition() {
            found.in_primary += 1;
        }
        if !kind.is_symlink() || is_marked_for_deletion(&link) {
            continue;
        }
        let mut target = fs::read_link(&link)?;
        if !target.exists() {
            match find_relocated(&target, dirs) {
                Some(new_target) => {
                    relink(&link, &new_target)?;
                    target = new_target;
                }
                None => {
                    found.missing.push(link);
                    continue;
                }
            }
        }
        let dir = target.parent().unwrap_or(&target).to_path_buf();
        *found.in_other_dirs.entry(dir).or_default() += 1;
    }

    Ok(found)
}

/// Finds a partition whose volume is now mounted at another path.
fn find_relocated(old_target: &Path, dirs: &[PathBuf]) -> Option<PathBuf> {
    let name = old_target.file_name()?;
    let mut all = dirs.iter().map(|dir| dir.join(name));
    all.find(|new_target| new_target.is_dir())
}

/// Retargets a symbolic link. A crash leaves the old link or the new one.
fn relink(link: &Path, new_target: &Path) -> io::Result<()> {
    let temporary = link.with_file_name(".link");
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    symlink(new_target, &temporary)?;
    fs::rename(&temporary, link)
}

/// Creates a directory if needed, locks it, and checks or writes its identity.
fn open_one(path: &Path, data: &DataDir, fresh_id: Uuid) -> Result<File, DataDirError> {
    let failed = |cause| failure(path, cause);
    if holds_data(path) {
        return Err(DataDirError::NotFirst(path.display().to_string()));
    }

    let lock = lock(path)?;
    let first = data.id.to_string();
    match fs::read_to_string(path.join(META)) {
        Ok(text) if value(&text, PRIMARY_ID).is_some_and(|stored| stored != first) => {
            return Err(DataDirError::OtherPrimary(path.display().to_string()));
        }
        Ok(text) if value(&text, PRIMARY_ID).is_some() => {
            // The node had a provisional id when it created the directory.
            let own = data.node().to_string();
            if let Some(old) = value(&text, "node.id").filter(|stored| *stored != own) {
                let text = text.replace(&format!("node.id={old}"), &format!("node.id={own}"));
                write_meta(path, &text).map_err(failed)?;
            }
        }
        Ok(_) | Err(_) => {
            let text = format!(
                "version=1\nnode.id={}\ndirectory.id={fresh_id}\n{PRIMARY_ID}={first}\n",
                data.node()
            );
            write_meta(path, &text).map_err(failed)?;
        }
    }

    restrict_permissions(path);
    Ok(lock)
}
