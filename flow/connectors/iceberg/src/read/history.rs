//! Finds snapshots. Where one has expired, that is an error and never a gap in the rows.

use iceberg::spec::{SnapshotRef, TableMetadata};

use super::selection::Point;
use crate::commit::ancestors;

/// The snapshots of one branch.
pub(super) struct History<'a> {
    metadata: &'a TableMetadata,
    /// The id of the latest snapshot, or `None` in a table without snapshots.
    pub(super) head: Option<i64>,
}

pub(super) fn snapshot(metadata: &TableMetadata, id: i64) -> Result<&SnapshotRef, String> {
    let found = metadata.snapshot_by_id(id);
    found.ok_or_else(|| format!("snapshot {id} does not exist, or has expired"))
}

fn reference(metadata: &TableMetadata, name: &str) -> Result<i64, String> {
    let found = metadata.snapshot_for_ref(name).map(|it| it.snapshot_id());
    found.ok_or_else(|| format!("there is no branch or tag '{name}'"))
}

impl<'a> History<'a> {
    pub(super) fn new(metadata: &'a TableMetadata, branch: Option<&str>) -> Result<Self, String> {
        let head = match branch {
            Some(name) => Some(reference(metadata, name)?),
            None => metadata.current_snapshot_id(),
        };
        Ok(Self { metadata, head })
    }

    /// Returns the snapshot at a point; `None` stands for the empty table before the first
    /// snapshot.
    pub(super) fn find(&self, point: &Point) -> Result<Option<i64>, String> {
        let all = ancestors(self.metadata, self.head);
        Ok(match point {
            Point::Latest => self.head,
            Point::Earliest => all.last().map(|it| it.snapshot_id()),
            Point::Id(id) => Some(snapshot(self.metadata, *id)?.snapshot_id()),
            Point::Tag(name) => Some(reference(self.metadata, name)?),
            Point::AsOf(time) => {
                let entry = self
                    .metadata
                    .history()
                    .iter()
                    .rfind(|it| it.timestamp_ms <= *time);
                Some(
                    entry
                        .ok_or(format!("no snapshot is as old as {time}"))?
                        .snapshot_id,
                )
            }
            Point::Since(time) => {
                let first = all.take_while(|it| it.timestamp_ms() >= *time).last();
                let first = first.ok_or(format!("no snapshot is as new as {time}"))?;
                let parent = first
                    .parent_snapshot_id()
                    .and_then(|id| self.metadata.snapshot_by_id(id));
                if parent.is_none() && first.timestamp_ms() > *time && !self.is_first(first) {
                    return Err(format!("snapshots after {time} may have expired"));
                }
                Some(first.snapshot_id())
            }
        })
    }

    /// Some engines erase the id of a parent that they expire, so the sequence numbers count too.
    fn is_first(&self, snapshot: &SnapshotRef) -> bool {
        let number = snapshot.sequence_number();
        let older = self
            .metadata
            .snapshots()
            .filter(|it| it.sequence_number() < number);
        snapshot.parent_snapshot_id().is_none() && older.count() as i64 >= number - 1
    }

    /// The snapshots after `from` up to and including `to`, the newest first.
    pub(super) fn between(&self, from: Option<i64>, to: Option<i64>) -> Result<Vec<i64>, String> {
        let mut ids = Vec::new();
        if from == to {
            return Ok(ids);
        }
        for snapshot in ancestors(self.metadata, to) {
            ids.push(snapshot.snapshot_id());
            if snapshot.parent_snapshot_id() == from && (from.is_some() || self.is_first(snapshot))
            {
                return Ok(ids);
            }
        }

        let from = from.map_or("the empty table".to_owned(), |id| format!("snapshot {id}"));
        Err(format!(
            "cannot continue after {from}: later snapshots have expired, or the table was rolled \
             back; --reset starts over"
        ))
    }
}
