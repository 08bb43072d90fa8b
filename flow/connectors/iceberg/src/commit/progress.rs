//! How far a writer has read its topic, as the table stores it.

use std::collections::{BTreeMap, BTreeSet};

use iceberg::TableUpdate;
use iceberg::spec::{Operation, SnapshotRef, TableMetadata};
use serde::{Deserialize, Serialize};

use super::properties::MAINTENANCE;

const KEY_PREFIX: &str = "thalweg.progress.";
/// The sequence number of a commit that a rollback has undone. No history begins after it.
const UNDONE: i64 = i64::MAX;

/// For each partition of a topic, the offset before which the table has everything.
pub type Offsets = BTreeMap<i32, i64>;

/// A snapshot, which may have expired.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Version {
    pub(super) snapshot_id: i64,
    pub(super) sequence_number: i64,
}

/// It is in the summary of each snapshot, which a rollback undoes, and in a table property, which
/// outlives the snapshot.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Progress {
    pub(crate) offsets: Offsets,
    pub(crate) snapshot_id: i64,
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    /// Another snapshot that is known to have the same rows of this writer: a descendant, or the
    /// one before commits that have changed nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) seen_in: Option<Version>,
}

/// A snapshot and those before it that have not expired, newest first.
pub(crate) fn ancestors(
    metadata: &TableMetadata,
    id: Option<i64>,
) -> impl Iterator<Item = &SnapshotRef> {
    let find = |id: Option<i64>| metadata.snapshot_by_id(id?);
    let chain = std::iter::successors(find(id), move |child| find(child.parent_snapshot_id()));
    chain.take(metadata.snapshots().len())
}

/// The writers whose ids have this suffix, without it, each with its offsets.
pub(crate) fn writers_ending_in(
    metadata: &TableMetadata,
    suffix: &str,
) -> Result<BTreeMap<String, Offsets>, String> {
    let mut writers = BTreeMap::new();
    for key in metadata.properties().keys() {
        if let Some(name) = key
            .strip_prefix(KEY_PREFIX)
            .and_then(|id| id.strip_suffix(suffix))
            && let Some(progress) = Progress::read(metadata, key)?
        {
            writers.insert(name.to_owned(), progress.offsets);
        }
    }
    Ok(writers)
}

/// Whether another job or engine may have added rows. Of a table that another engine has created,
/// only a complete history rules that out.
pub(crate) fn has_other_writers(metadata: &TableMetadata, writer_id: &str) -> bool {
    let (own, properties) = (Progress::key(writer_id), metadata.properties());
    let is_own = |key: &String| {
        *key == own || (key.starts_with(KEY_PREFIX) && is_replaced(metadata, key, &own))
    };
    let history = || ancestors(metadata, metadata.current_snapshot_id());
    let is_complete = history().last().is_none_or(|it| it.sequence_number() == 1);
    let adds_rows = |snapshot: &SnapshotRef| {
        let summary = snapshot.summary();
        matches!(summary.operation, Operation::Append | Operation::Overwrite)
            && !summary.additional_properties.keys().any(is_own)
    };
    properties
        .keys()
        .any(|key| key.starts_with(KEY_PREFIX) && !is_own(key))
        || history().any(adds_rows)
        || !(is_complete || properties.contains_key(MAINTENANCE))
}

/// The table property with the id of the last topic whose rows have replaced those of earlier ones.
pub(crate) const REPLACED_BY: &str = "thalweg.replaced-by";

/// Whether the rows of the writer with the property `key` were replaced by those of the topic of `own`.
fn is_replaced(metadata: &TableMetadata, key: &str, own: &str) -> bool {
    let id = |key: &'_ str| key.rsplit('.').next().map(str::to_owned);
    let without_id = |key: &'_ str| key.rsplit_once('.').map(|it| it.0.to_owned());
    metadata.properties().get(REPLACED_BY) == id(own).as_ref() && without_id(key) == without_id(own)
}

/// Which rows of a table are from deleted topics that had the name of a writer's topic.
pub(crate) enum EarlierTopics {
    None,
    SomeRows,
    AllRows,
}

/// Looks at the ids of a table's writers, each of which ends with the name and the id of its topic.
pub(crate) fn earlier_topics(
    metadata: &TableMetadata,
    writer_id: &str,
    topic: &str,
) -> EarlierTopics {
    let (own, suffix) = (writer_id.rsplit('.').next(), format!(".{topic}"));
    // The id of the topic, for a writer of one with this name.
    let id_of = |key: &'_ String| {
        let (writer, id) = key.strip_prefix(KEY_PREFIX)?.rsplit_once('.')?;
        writer.ends_with(&suffix).then(|| id.to_owned())
    };
    let writers = || {
        metadata
            .properties()
            .keys()
            .filter(|it| it.starts_with(KEY_PREFIX))
    };
    let is_foreign = |snapshot: &SnapshotRef| {
        let summary = snapshot.summary();
        matches!(summary.operation, Operation::Append | Operation::Overwrite)
            && !summary
                .additional_properties
                .keys()
                .any(|it| id_of(it).is_some())
    };
    if writers().filter_map(id_of).all(|it| Some(&*it) == own) {
        EarlierTopics::None
    } else if writers().any(|it| id_of(it).is_none())
        || ancestors(metadata, metadata.current_snapshot_id()).any(is_foreign)
    {
        EarlierTopics::SomeRows
    } else {
        EarlierTopics::AllRows
    }
}

/// The updates that make each writer's property agree with the history. A rollback changes no
/// property, so an expiry without them would make the undone commits of an idle writer count again,
/// and would remove the proof that the table has the others.
pub(crate) fn progress_corrections(metadata: &TableMetadata) -> Vec<TableUpdate> {
    let keys = ancestors(metadata, metadata.current_snapshot_id())
        .flat_map(|it| it.summary().additional_properties.keys())
        .chain(metadata.properties().keys())
        .filter(|key| key.starts_with(KEY_PREFIX));

    let correction = |key: &String| {
        let stored = Progress::in_property(metadata, key);
        let actual = match Progress::read(metadata, key) {
            Ok(Some(progress)) if progress.is_in_history(metadata, key) => {
                progress.seen_now(metadata)
            }
            Ok(Some(_)) => return None,
            Ok(None) => {
                let removals = vec![key.clone()];
                return Some(TableUpdate::RemoveProperties { removals });
            }
            Err(_) => Progress {
                sequence_number: UNDONE,
                ..stored.clone()?
            },
        };
        (stored.as_ref() != Some(&actual)).then(|| TableUpdate::SetProperties {
            updates: [actual.entry(key)].into(),
        })
    };
    BTreeSet::from_iter(keys)
        .into_iter()
        .filter_map(correction)
        .collect()
}

impl Progress {
    pub(super) fn key(writer_id: &str) -> String {
        format!("{KEY_PREFIX}{writer_id}")
    }

    /// Returns the progress as a property of a table or of a snapshot.
    pub(super) fn entry(&self, key: &str) -> (String, String) {
        (key.to_owned(), serde_json::json!(self).to_string())
    }

    pub(super) fn in_property(metadata: &TableMetadata, key: &str) -> Option<Self> {
        serde_json::from_str(metadata.properties().get(key)?).ok()
    }

    /// The snapshots that are known to have these offsets.
    pub(super) fn versions(&self) -> impl Iterator<Item = Version> + use<> {
        let own = Version {
            snapshot_id: self.snapshot_id,
            sequence_number: self.sequence_number,
        };
        std::iter::once(own).chain(self.seen_in)
    }

    pub(super) fn is_in(&self, snapshot_id: i64) -> bool {
        self.versions().any(|it| it.snapshot_id == snapshot_id)
    }

    /// Whether the snapshots that have not expired show that the table has these offsets.
    pub(super) fn is_in_history(&self, metadata: &TableMetadata, key: &str) -> bool {
        ancestors(metadata, metadata.current_snapshot_id()).any(|it| {
            it.summary().additional_properties.contains_key(key)
                || self.is_in(it.snapshot_id())
                || it.parent_snapshot_id().is_some_and(|id| self.is_in(id))
        })
    }

    /// Notes that the current snapshot has these offsets.
    pub(super) fn seen_now(self, metadata: &TableMetadata) -> Self {
        let current = metadata.current_snapshot().map(|it| Version {
            snapshot_id: it.snapshot_id(),
            sequence_number: it.sequence_number(),
        });
        Self {
            seen_in: (current.filter(|it| it.snapshot_id != self.snapshot_id)).or(self.seen_in),
            ..self
        }
    }

    /// Reads a writer's progress. Returns `None` if the current snapshot has nothing of this
    /// writer. Unless the result [is in the history](Self::is_in_history), a rollback may have
    /// undone it.
    pub(super) fn read(metadata: &TableMetadata, key: &str) -> Result<Option<Self>, String> {
        let parse = |text: &String| {
            serde_json::from_str::<Self>(text)
                .map_err(|cause| format!("'{key}' is damaged: {cause}"))
        };
        let history = || ancestors(metadata, metadata.current_snapshot_id());
        if let Some(text) = history().find_map(|it| it.summary().additional_properties.get(key)) {
            return parse(text).map(Some);
        }
        let Some(stored) = metadata.properties().get(key).map(parse).transpose()? else {
            return Ok(None);
        };

        // Without a rollback, the very next commit has the writer's snapshot as its parent.
        let was_passed_over = history().any(|it| {
            it.sequence_number() - 1 == stored.sequence_number
                && it
                    .parent_snapshot_id()
                    .is_some_and(|id| id != stored.snapshot_id)
        });
        match history().last().map(|oldest| oldest.sequence_number()) {
            // The history is complete, so a rollback has undone all of the writer's commits.
            Some(1) => Ok(None),
            Some(oldest) if oldest > stored.sequence_number && !was_passed_over => Ok(Some(stored)),
            _ => Err(format!(
                "the table was rolled back, and no snapshot says which records it still has; \
                 removing its property '{key}' would write all of them again"
            )),
        }
    }
}
