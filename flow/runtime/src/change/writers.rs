//! Finds other writers of a sink before a repair: in topics by their producer ids, in directories
//! by the names of the files, and in tables by the keys.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::table::{Context, PartitionOffsets};
use flow_kafka::table::history::History;
use flow_kafka::table::is_kafka;
use flow_model::Changelog;
use flow_plan::Sink;
use flow_state::directory::Directory;
use flow_state::names::file_tag;
use flow_state::{Error, LocalStore, MemoryBudget, Result, clock};

use super::authors::{self, Authors, unique_name, unless_failed};
use super::contents::{Contents, Until, read_files};
use super::sink_check::SinkCheck;
use crate::difference::{Identity, RowSet};
use crate::handover::written;
use crate::job::Control;
use crate::state::direct::cluster_id;
use crate::state::follower::Follower;
use crate::state::lineage::SinkRecord;
use crate::state::written_keys::WrittenKeys;

const BUDGET: MemoryBudget = MemoryBudget::SCRATCH;
/// How long it may take until readers see a key that the job has committed.
pub(crate) const COMMIT_DELAY_MAX: Duration = Duration::from_secs(1);

/// A table from which a repair may delete only the keys that the job has written.
#[derive(Clone)]
pub(crate) struct Guard {
    /// The definition with which its keys are read.
    pub(super) sink: Sink,
    /// The refusal for the case that it would lose another key.
    pub(crate) refusal: String,
}

impl Guard {
    pub(crate) fn read_keys(
        &self,
        context: &Context,
        control: &Control,
        memory: MemoryBudget,
    ) -> Result<RowSet> {
        let store = Arc::new(LocalStore::temporary(memory.side_store())?);
        let keys = RowSet::new(&store, vec![0], Identity::of(&self.sink, &BTreeSet::new()));
        let mut contents = Contents::new(&self.sink, keys, true, memory);
        contents.read(Until::End, context, control)?;
        Ok(contents.rows)
    }

    /// Whether each of `keys` is `kept`, or is recorded in the job's `state`.
    pub(crate) fn allows(
        &self,
        keys: &RowSet,
        kept: Option<&RowSet>,
        state: &LocalStore,
    ) -> Result<bool> {
        let (mut written, mut allows) = (WrittenKeys::of(&self.sink.table), true);
        keys.join(kept.unwrap_or(keys), &mut |old, new| {
            if allows && old.count > kept.map_or(0, |_| new.count) {
                allows = written.contains(&old.values(), state)?;
            }
            Ok(())
        })?;
        Ok(allows)
    }
}

/// Connects to the topics of a sink, if it has any.
pub(super) async fn history(sink: &Sink, context: &Context) -> Result<Option<History>> {
    if !is_kafka(&sink.table) {
        return Ok(None);
    }
    unless_failed(History::open(&written::source_of(sink), &context.defaults).await)
}

/// Returns the offsets at which the topics of a sink end.
pub(super) fn ends(sink: &Sink, context: &Context) -> Result<PartitionOffsets> {
    let history = context.runtime.block_on(history(sink, context))?;
    let extents = history.iter().flat_map(|it| &it.extents);
    Ok(extents
        .map(|it| (unique_name(it), it.retained.end))
        .collect())
}

impl SinkCheck<'_> {
    /// Whether the job has written every key of a table. This reads the job's whole changelog.
    pub(super) fn has_only_own_keys(&self, guard: &Guard) -> Result<bool> {
        let Self {
            home,
            context,
            control,
            ..
        } = self;
        let (keys, directory) = (
            guard.read_keys(context, control, BUDGET)?,
            Directory::scratch()?,
        );
        let mut follower = Follower::new(
            Arc::clone(home),
            &context.job,
            directory.path.clone(),
            BUDGET,
        );
        let deadline = clock::now() + COMMIT_DELAY_MAX;
        loop {
            let state = match context
                .runtime
                .block_on(follower.catch_up(|| control.should_stop()))
            {
                // The changelog is lost, or cannot be read.
                Err(Error::Failed(_) | Error::Denied(_) | Error::Fenced) => return Ok(false),
                state => state?,
            };
            let allows = guard.allows(&keys, None, state)?;
            if allows || clock::now() > deadline {
                return Ok(allows);
            }
            control.sleep(COMMIT_DELAY_MAX / 10);
        }
    }

    /// Whether the job may fetch the records of a sink. The right to write shows only its offsets.
    pub(super) async fn can_fetch(&self, sink: &Sink) -> Result<bool> {
        let Some(history) = history(sink, self.context).await? else {
            return Ok(true);
        };
        let lasts = history
            .extents
            .iter()
            .map(|it| (unique_name(it), it.retained.end - 1));
        Ok(
            unless_failed(authors::of_topics(&history, &lasts.collect(), self.control).await)?
                .is_some(),
        )
    }

    /// Selects the records or files that the job can show that it has written.
    pub(super) fn own_authors(&self, sink: &Sink, record: &SinkRecord) -> Result<Authors> {
        Ok(match sink.changelog {
            _ if is_kafka(&sink.table) => {
                Authors::Producers(Arc::clone(self.home), Box::new(record.clone()))
            }
            Changelog::Upsert => Authors::All,
            Changelog::Retract | Changelog::Append => {
                let cluster = self.context.runtime.block_on(cluster_id(self.home))?;
                Authors::Files(format!(
                    "part-{:08x}",
                    file_tag(&self.context.job, &cluster)
                ))
            }
        })
    }

    /// Names what a sink has beside that, unless the job cannot have written it.
    pub(super) fn unknown_author(
        &self,
        sink: &Sink,
        record: &SinkRecord,
    ) -> Result<Option<&'static str>> {
        let Self {
            home,
            context,
            control,
            ..
        } = self;
        if let Authors::Files(start) = self.own_authors(sink, record)? {
            let others = read_files(
                written::source_of(sink),
                &start,
                context,
                control,
                &mut |_| Ok(()),
            );
            return Ok((unless_failed(others)? > Some(0))
                .then_some("files that are not named as the job's own"));
        }
        context.runtime.block_on(async {
            let Some(history) = history(sink, context).await? else {
                return Ok(None);
            };
            let writers =
                unless_failed(authors::of_topics(&history, &record.owned_until, control).await)?;
            let own = authors::of_job(home, &context.job, &history, record, control).await?;
            let others = writers.iter().flatten().filter(|it| !own.contains(&it.0));
            Ok(
                match others
                    .map(|((is_transactional, _), _)| *is_transactional)
                    .max()
                {
                    Some(true) => Some("transactions of another producer"),
                    Some(false) if record.may_have_plain_records() => {
                        Some("records of a producer that the job has not recorded")
                    }
                    Some(false) | None => None,
                },
            )
        })
    }
}
