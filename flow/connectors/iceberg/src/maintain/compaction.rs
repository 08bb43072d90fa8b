//! Rewrites small files as larger ones, without their deleted rows.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use flow_connector_api::Result;
use iceberg::spec::{DataContentType, DataFileFormat};

use crate::commit::{Attempts, Committer, Draft, LiveFile, worth_merging};
use crate::files::{FileNames, Partition, Positions, RollingWriter, write_deletes};

/// No records are read during a round, so it takes no further partition beyond these.
const ROUND_BYTES_MAX: u64 = 256 << 20;
const ROUND_FILES_MAX: usize = 20_000;
/// A file is rewritten once this share of its rows is deleted.
const DELETED_PERCENT_MIN: u64 = 30;

/// The files of a partition.
#[derive(Default)]
struct Group<'a> {
    data: Vec<&'a LiveFile>,
    deletes: Vec<&'a LiveFile>,
}

/// The state of one compaction, which ends in one commit.
struct Round<'a> {
    committer: &'a mut Committer,
    draft: Draft,
    /// The paths of all files before the round.
    live: HashSet<&'a str>,
    deleted: Positions,
    file_bytes: u64,
    rewritten_bytes: u64,
}

pub(super) async fn run(committer: &mut Committer) -> Result<()> {
    let files = committer.inventory.files(&committer.table).await?;
    if files
        .iter()
        .any(|file| file.content == DataContentType::EqualityDeletes)
    {
        return Err("files are not compacted while the table has equality deletes".into());
    }

    // Files that were imported from elsewhere may lack field ids and partition columns.
    let directory = FileNames::new(&committer.table.metadata).data_directory + "/";
    let mut groups = HashMap::<_, Group<'_>>::new();
    for file in files
        .iter()
        .filter(|it| it.format == DataFileFormat::Parquet && it.path.starts_with(&directory))
    {
        let group = groups.entry(&file.partition).or_default();
        match file.content {
            DataContentType::Data => group.data.push(file),
            _ => group.deletes.push(file),
        }
    }
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, group)| Reverse(group.data.len() + group.deletes.len()));

    let mut round = Round {
        draft: Draft::new(),
        live: files.iter().map(|file| &*file.path).collect(),
        deleted: committer.inventory.deleted(&committer.table).await?,
        file_bytes: committer.properties()?.file_bytes as u64,
        rewritten_bytes: 0,
        committer,
    };
    for (partition, group) in groups {
        if round.rewritten_bytes < ROUND_BYTES_MAX && round.draft.removed.len() < ROUND_FILES_MAX {
            round.compact(partition, &group).await?;
        }
    }
    round.commit().await
}

impl Round<'_> {
    async fn compact(&mut self, partition: &Partition, group: &Group<'_>) -> Result<()> {
        let [mut data, deletes] = [&group.data, &group.deletes]
            .map(|files| worth_merging(files.iter().copied(), |file| file.bytes, self.file_bytes));
        if data.is_empty() && deletes.is_empty() {
            return Ok(());
        }

        let mut bytes = self.rewritten_bytes;
        for file in &group.data {
            let deleted = self.deleted.get(&file.path).map_or(0, |rows| rows.len());
            if deleted * 100 >= file.rows * DELETED_PERCENT_MIN && bytes < ROUND_BYTES_MAX {
                bytes += file.bytes;
                data.push(file);
            }
        }
        // Names start with their time, so rows keep their order, and bounds stay narrow.
        data.sort_by_key(|file| &file.path);
        data.dedup_by_key(|file| &file.path);

        self.rewrite_data(partition, &data).await?;
        self.rewrite_deletes(partition, &group.deletes, &deletes)
            .await
    }

    async fn rewrite_data(&mut self, partition: &Partition, files: &[&LiveFile]) -> Result<()> {
        let (table, destination) = (&self.committer.table, self.committer.destination()?);
        let columns = table.metadata.current_schema().as_struct().fields();
        let mut writer =
            RollingWriter::new(&destination, columns, partition, DataContentType::Data);
        for file in files {
            let deleted = self.deleted.remove(&file.path).unwrap_or_default();
            let mut reader = file.open(table, columns).await?;
            let mut positions = 0..;
            while let Some(rows) = reader.next().await? {
                for (row, _) in rows
                    .iter()
                    .zip(&mut positions)
                    .filter(|(_, at)| !deleted.contains(*at))
                {
                    writer.push(row).await?;
                }
            }
            if positions.start != file.rows {
                return Err(format!(
                    "{} does not have the rows that its manifest counts",
                    file.path
                )
                .into());
            }
            self.rewritten_bytes += file.bytes;
            self.draft.removed.insert(Arc::clone(&file.path));
        }
        self.draft.add(table, writer.finish().await?).await
    }

    /// Merges the `small` delete files, and removes those whose data files are all gone.
    async fn rewrite_deletes(
        &mut self,
        partition: &Partition,
        all: &[&LiveFile],
        small: &[&LiveFile],
    ) -> Result<()> {
        let destination = self.committer.destination()?;
        let Committer {
            table, inventory, ..
        } = &mut *self.committer;
        let small: HashSet<_> = small.iter().map(|file| &file.path).collect();

        let mut merged = Positions::new();
        for file in all {
            let stays = |path: &str| self.live.contains(path) && !self.draft.removed.contains(path);
            let positions = inventory.deleted_by(table, file).await?.iter();
            let needed = Vec::from_iter(positions.filter(|(path, _)| stays(path)));
            if needed.is_empty() || small.contains(&file.path) {
                for (path, rows) in needed {
                    *merged.entry(Arc::clone(path)).or_default() |= rows;
                }
                self.draft.removed.insert(Arc::clone(&file.path));
            }
        }
        self.draft
            .add(
                table,
                write_deletes(&destination, partition, &merged).await?,
            )
            .await
    }

    /// Gives up if another writer has done more than append, since rows could otherwise return.
    async fn commit(mut self) -> Result<()> {
        if self.draft.removed.is_empty() {
            return Ok(());
        }
        self.draft.is_rewrite = true;

        let (offsets, mut attempts) = (self.committer.offsets().clone(), Attempts::default());
        while !self
            .committer
            .attempt(&mut self.draft, &offsets, &mut attempts)
            .await?
        {
            let files = self
                .committer
                .inventory
                .files(&self.committer.table)
                .await?;
            let (known, new): (Vec<_>, Vec<_>) =
                files.iter().partition(|it| self.live.contains(&*it.path));
            if known.len() != self.live.len()
                || new.iter().any(|it| it.content != DataContentType::Data)
            {
                break;
            }
        }
        Ok(())
    }
}
