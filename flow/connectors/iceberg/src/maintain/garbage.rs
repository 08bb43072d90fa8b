//! Deletes the files that no snapshot of a table reaches.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use flow_connector_api::Result;
use futures::{StreamExt, TryStreamExt, stream};
use iceberg::spec::SnapshotRef;

use super::lost_references::restore;
use crate::catalog::Table;
use crate::commit::{Committer, read_entries, read_list};
use crate::files::{FileNames, now_ms};
use crate::storage::failure;

/// A younger file may belong to a commit that is still on its way.
const ORPHAN_AGE_MS_MIN: i64 = 3 * 86_400_000;
const CONCURRENT_DELETIONS: usize = 8;

/// The hash of a file's name, without its directory, which engines spell in different ways. A
/// collision only keeps a file.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Name(u64);

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

impl Name {
    fn of(path: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        file_name(path).hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// Remembers what the manifest lists and manifests name, so that each is read once.
#[derive(Default)]
pub(super) struct Collector {
    /// The manifests of each list, by its path.
    lists: HashMap<String, Vec<Name>>,
    /// The files of each manifest, by its path.
    manifests: HashMap<String, Vec<Name>>,
}

impl Collector {
    async fn reachable(&mut self, table: &Table) -> Result<HashSet<Name>> {
        let mut reachable = HashSet::new();
        for snapshot in table.metadata.snapshots() {
            let path = snapshot.manifest_list();
            if !self.lists.contains_key(path) {
                self.read(table, snapshot).await?;
            }
            reachable.insert(Name::of(path));
            reachable.extend(&self.lists[path]);
        }

        let lists: HashSet<_> = table
            .metadata
            .snapshots()
            .map(|it| it.manifest_list())
            .collect();
        self.lists.retain(|path, _| lists.contains(&**path));
        self.manifests
            .retain(|path, _| reachable.contains(&Name::of(path)));
        reachable.extend(self.manifests.values().flatten());
        Ok(reachable)
    }

    async fn read(&mut self, table: &Table, snapshot: &SnapshotRef) -> Result<()> {
        let mut names = Vec::new();
        for manifest in read_list(table, snapshot).await? {
            names.push(Name::of(&manifest.manifest_path));
            if let Entry::Vacant(unread) = self.manifests.entry(manifest.manifest_path.clone()) {
                let entries = read_entries(table, &manifest).await?;
                let files = entries.iter().map(|entry| Name::of(entry.file.file_path()));
                unread.insert(files.collect());
            }
        }
        self.lists
            .insert(snapshot.manifest_list().to_owned(), names);
        Ok(())
    }

    /// Deletes what only the `expired` snapshots had, unless it is outside the table's directories.
    pub(super) async fn remove_files_of(
        &mut self,
        table: &Table,
        expired: &[SnapshotRef],
    ) -> Result<()> {
        let reachable = self.reachable(table).await?;
        let mut garbage = HashSet::new();
        let mut collect =
            |path: &str| !reachable.contains(&Name::of(path)) && garbage.insert(path.to_owned());
        for snapshot in expired {
            collect(snapshot.manifest_list());
            for manifest in read_list(table, snapshot).await? {
                if collect(&manifest.manifest_path) {
                    for entry in read_entries(table, &manifest).await? {
                        collect(entry.file.file_path());
                    }
                }
            }
        }

        let names = FileNames::new(&table.metadata);
        let directories = [names.data_directory + "/", names.metadata_directory + "/"];
        garbage.retain(|path| {
            directories.iter().any(|it| path.starts_with(it)) && !path.contains("/../")
        });
        delete(table, garbage).await
    }

    /// Deletes the old files of this table's writers that were never committed, or whose deletion
    /// was interrupted.
    pub(super) async fn remove_orphans(&mut self, committer: &mut Committer) -> Result<()> {
        let names = FileNames::new(&committer.table.metadata);
        let (mut old, limit_ms) = (HashSet::new(), now_ms() - ORPHAN_AGE_MS_MIN);
        for directory in [&names.data_directory, &names.metadata_directory] {
            let files = committer.table.storage.list(directory).await?.into_iter();
            let own = files.filter(|file| file_name(&file.location).starts_with(&names.prefix));
            old.extend(
                own.filter(|file| file.modified_ms < limit_ms)
                    .map(|file| file.location),
            );
        }
        if old.is_empty() {
            return Ok(());
        }

        committer.reload().await?;
        restore(committer).await?;
        let reachable = self.reachable(&committer.table).await?;
        old.retain(|path| !reachable.contains(&Name::of(path)));
        delete(&committer.table, old).await
    }
}

async fn delete(table: &Table, paths: HashSet<String>) -> Result<()> {
    let deletions = stream::iter(paths).map(|path| table.io.delete(path));
    deletions
        .buffer_unordered(CONCURRENT_DELETIONS)
        .try_collect()
        .await
        .map_err(failure)
}
