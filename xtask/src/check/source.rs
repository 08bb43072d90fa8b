//! The files of the checkout, and how they differ from the last version that passed CI here.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::{cargo, paths};

/// The paths that were added, edited or deleted, or `None` if no version has passed.
pub(super) type Change = Option<BTreeSet<String>>;

/// The digest of each file that git does not ignore.
#[derive(Debug)]
pub(super) struct Source(BTreeMap<String, u64>);

impl Source {
    /// Outside a repository, as in an unpacked archive, the result has no files.
    pub(super) fn read() -> Result<Self> {
        let root = paths::workspace_root();
        if !root.join(".git").exists() {
            return Ok(Self(BTreeMap::new()));
        }
        let args = "-c safe.directory=* ls-files -z --cached --others --exclude-standard";
        let list = cargo::output(Command::new("git").args(args.split(' ')).current_dir(root))?;
        // The list also has the files whose deletion is not yet committed.
        let entry = |path: &str| Some((path.to_owned(), digest(&fs::read(root.join(path)).ok()?)));
        Ok(Self(
            list.split_terminator('\0').filter_map(entry).collect(),
        ))
    }

    /// Fails outside a repository, where no change would be noticed.
    pub(super) fn ensure_known(&self) -> Result<()> {
        ensure!(
            !self.0.is_empty(),
            "this check needs a git repository; clone the source"
        );
        Ok(())
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(super) fn digest(&self) -> u64 {
        digest(&self.0)
    }

    pub(super) fn change(&self) -> Result<Change> {
        Ok(self.change_since(&record_path()?))
    }

    /// Compares the source with one that [`Self::record`] has written, if that file exists.
    pub(super) fn change_since(&self, record: &Path) -> Change {
        // A damaged record counts as empty, so that every file has changed.
        let json = fs::read(record).ok()?;
        Some(self.difference(&Self(serde_json::from_slice(&json).unwrap_or_default())))
    }

    fn difference(&self, other: &Self) -> BTreeSet<String> {
        let all = self.paths().chain(other.paths());
        all.filter(|path| self.0.get(*path) != other.0.get(*path))
            .map(str::to_owned)
            .collect()
    }

    pub(super) fn record_as_passed(&self) -> Result<()> {
        self.record(&record_path()?)
    }

    pub(super) fn record(&self, path: &Path) -> Result<()> {
        Ok(fs::write(path, serde_json::to_vec(&self.0)?)?)
    }
}

fn record_path() -> Result<PathBuf> {
    Ok(paths::cache_dir()?.join("passed-source.json"))
}

/// A digest that is the same in every process.
fn digest(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_edited_and_deleted_files_are_changes() {
        let of =
            |files: [(&str, u64); 3]| Source(files.map(|(path, it)| (path.to_owned(), it)).into());
        let old = of([("kept", 1), ("edited", 2), ("deleted", 3)]);
        let new = of([("kept", 1), ("edited", 4), ("added", 3)]);
        assert_eq!(
            Vec::from_iter(new.difference(&old)),
            ["added", "deleted", "edited"]
        );
        assert_ne!(new.digest(), old.digest());
    }
}
