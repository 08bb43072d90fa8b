//! The further directories of `log.dirs`: partitions lie there, and have a link in the first one, which has all the rest.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use thalweg_cluster::metadata_log::METADATA_TOPIC;
use thalweg_log::disk::{Places, RealDisk};
use thalweg_log::partition::is_doomed;
use thalweg_model::Uuid;

use super::data_dir::{
    DataDir, DataDirError, META, close_to_others, failure, holds_data, lock, value, write_meta,
};

/// In the identity of a further directory: the id of the first one.
const FIRST: &str = "first.directory.id";

/// Further directories in use by this process; the locks go with it.
#[derive(Debug)]
pub(crate) struct Further {
    _locks: Vec<File>,
    /// What a person should know.
    pub(crate) notices: Vec<String>,
}

/// Whether partitions of a node lie here whose first directory is another one.
pub(super) fn is_further(path: &Path) -> bool {
    let identity = fs::read_to_string(path.join(META));
    identity.is_ok_and(|text| value(&text, FIRST).is_some())
}

/// Whether this is a further directory of `data`.
pub(super) fn belongs_to(path: &Path, data: &DataDir) -> bool {
    let identity = fs::read_to_string(path.join(META));
    identity.is_ok_and(|text| value(&text, FIRST) == Some(data.id.to_string()))
}

/// Takes the further directories into use.
///
/// # Errors
/// One cannot be used, or partitions that lie in one are not there.
pub(crate) fn open(
    data: &DataDir,
    named: &[PathBuf],
    fresh_ids: Vec<Uuid>,
) -> Result<(RealDisk, Further), DataDirError> {
    let mut locks = Vec::new();
    let mut places: Vec<PathBuf> = Vec::new();
    for (path, fresh_id) in named.iter().zip(fresh_ids) {
        let path = std::path::absolute(path).map_err(|cause| failure(path, cause))?;
        if path != data.path && !places.contains(&path) {
            locks.push(take(&path, data, fresh_id)?);
            places.push(path);
        }
    }
    let found = partitions(&data.path, &places).map_err(|cause| failure(&data.path, cause))?;
    if let Some(first) = found.missing.first() {
        return Err(DataDirError::Lost {
            path: data.path.display().to_string(),
            count: found.missing.len(),
            link: first.display().to_string(),
            lay: fs::read_link(first).unwrap_or_default(),
        });
    }
    let unnamed = found.elsewhere.iter();
    let unnamed = unnamed.filter(|(place, _)| !places.contains(place));
    let notices = unnamed.map(|(place, has)| {
        let place = place.display();
        format!("log.dirs does not list {place}, which holds partitions of this node ({has}): they stay there, and no new ones are placed there")
    });
    let notices = notices.collect();
    let disk = if places.is_empty() {
        RealDisk::default()
    } else {
        let has = |place: &PathBuf| found.elsewhere.get(place).copied().unwrap_or(0);
        let further = places.iter().map(|place| (place.clone(), has(place)));
        let first = (data.path.clone(), found.here);
        RealDisk::spread(Places::new(first, further, METADATA_TOPIC))
    };
    Ok((
        disk,
        Further {
            _locks: locks,
            notices,
        },
    ))
}

/// Where partitions lie.
#[derive(Debug, Default)]
struct Found {
    here: usize,
    elsewhere: BTreeMap<PathBuf, usize>,
    /// Links that lead to nothing.
    missing: Vec<PathBuf>,
}

fn partitions(root: &Path, places: &[PathBuf]) -> io::Result<Found> {
    let mut found = Found::default();
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        let (link, kind) = (entry.path(), entry.file_type()?);
        let is_partition = || link.join("partition.metadata").exists();
        if kind.is_dir() && is_partition() {
            found.here += 1;
        }
        if !kind.is_symlink() || is_doomed(&link) {
            continue;
        }
        let mut lies = fs::read_link(&link)?;
        if !lies.exists() {
            match moved(&lies, places) {
                Some(there) => {
                    lead(&link, &there)?;
                    lies = there;
                }
                None => found.missing.push(link),
            }
        }
        let place = lies.parent().unwrap_or(&lies).to_path_buf();
        *found.elsewhere.entry(place).or_default() += 1;
    }
    Ok(found)
}

/// Where a partition lies whose volume has another path than before.
fn moved(lay: &Path, places: &[PathBuf]) -> Option<PathBuf> {
    let name = lay.file_name()?;
    let mut all = places.iter().map(|place| place.join(name));
    all.find(|there| there.is_dir())
}

/// Lets a link lead elsewhere; a crash leaves the old one or the new one.
fn lead(link: &Path, there: &Path) -> io::Result<()> {
    let aside = link.with_file_name(".link");
    match fs::remove_file(&aside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    symlink(there, &aside)?;
    fs::rename(&aside, link)
}

/// Makes a directory if need be, locks it and reads or writes whose it is.
fn take(path: &Path, data: &DataDir, fresh_id: Uuid) -> Result<File, DataDirError> {
    let failed = |cause| failure(path, cause);
    if holds_data(path) {
        return Err(DataDirError::NotFirst(path.display().to_string()));
    }
    let lock = lock(path)?;
    let first = data.id.to_string();
    match fs::read_to_string(path.join(META)) {
        Ok(text) if value(&text, FIRST).is_some_and(|of| of != first) => {
            return Err(DataDirError::OfAnother(path.display().to_string()));
        }
        Ok(text) if value(&text, FIRST).is_some() => {}
        Ok(_) | Err(_) => {
            let text = format!(
                "version=1\nnode.id={}\ndirectory.id={fresh_id}\n{FIRST}={first}\n",
                data.node()
            );
            write_meta(path, &text).map_err(failed)?;
        }
    }
    close_to_others(path);
    Ok(lock)
}
