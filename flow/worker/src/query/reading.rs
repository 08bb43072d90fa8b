//! Fixes which records of a topic one query reads, and keeps it from rows that need a notice which it
//! has not had.
//!
//! Notices precede the rows, but a scan can begin much later, as in a join. The first scan fixes the
//! offsets for all others, so the states must be the same before and after it has looked them up.

use std::sync::{Arc, OnceLock};

use flow_kafka::reconcile::Removals;
use flow_query::{Error, Result};
use flow_runtime::catalog::records::{Extent, Records};
use flow_runtime::catalog::stored::TableStates;
use thalweg_client::{OffsetAt, TopicPartition};
use tokio::sync::OnceCell;

use super::notices::{Defects, Reported, states_after_backfill};

/// The offsets are looked up at most this often while the states keep changing.
const ATTEMPTS_MAX: usize = 5;

/// Where the partitions of a topic end for a query.
#[derive(Clone, Copy)]
pub(super) enum End {
    /// Each ends at its last stable offset.
    Stable,
    /// They all end after the same commit, which can take a moment.
    Commit,
}

/// A topic as one attempt at a query reads it.
pub(super) struct Reading {
    pub(super) records: Arc<Records>,
    pub(super) topic: String,
    /// The states from which the query has its notices, or why they are unknown. Only a table that is
    /// opened for its columns has neither.
    pub(super) told: Option<Result<Arc<TableStates>, String>>,
    /// Stands in for those states if the topic has none.
    pub(super) reported: OnceLock<Reported>,
    /// There is one for each [`End`].
    extents: [OnceCell<Extent>; 2],
}

impl Reading {
    pub(super) fn new(
        records: Arc<Records>,
        topic: &str,
        told: Option<Result<Arc<TableStates>, String>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            records,
            topic: topic.to_owned(),
            told,
            reported: OnceLock::new(),
            extents: Default::default(),
        })
    }

    pub(super) fn states(&self) -> Option<&TableStates> {
        self.told.as_ref()?.as_deref().ok()
    }

    /// Whether a job has stored a state with the topic itself.
    pub(super) fn has_state(&self) -> bool {
        self.states()
            .is_some_and(|it| it.states.contains_key(&self.topic))
    }

    /// Returns the same offsets to each scan.
    pub(super) async fn extent(&self, end: End) -> Result<&Extent> {
        let extent = &self.extents[end as usize];
        if let Some(earlier) = extent.get() {
            self.confirm(earlier, false).await?;
        }
        extent.get_or_try_init(|| self.checked_extent(end)).await
    }

    async fn checked_extent(&self, end: End) -> Result<Extent> {
        let told = match &self.told {
            Some(Ok(told)) => told,
            Some(Err(_)) => return Ok(self.look_up(end).await?),
            None => return Err(self.outdated()),
        };
        let (client, topic) = (&self.records.client, &self.topic);
        let defects = |it: &TableStates| Defects::of(it.states.values().map(|it| &it.caveats));
        let needs_new_query = |now: &TableStates| {
            now.definition != told.definition || defects(now).exceed(defects(told))
        };
        let is_incomplete = told
            .states
            .values()
            .any(|it| it.caveats.incomplete.is_some());

        let mut before = Arc::clone(told);
        for _ in 0..ATTEMPTS_MAX {
            let extent = self.look_up(end).await;
            let now = TableStates::read(client, topic).await?;
            if let Some(reported) = self.reported.get()
                && reported.has_worsened().await
            {
                break;
            } else if now == *before || (is_incomplete && !needs_new_query(&now)) {
                return Ok(extent?);
            }
            before = Arc::new(states_after_backfill(client, topic).await?);
            if needs_new_query(&before) {
                break;
            }
        }
        Err(self.outdated())
    }

    async fn look_up(&self, end: End) -> flow_state::Result<Extent> {
        match end {
            End::Stable => self.records.extent(&self.topic, OffsetAt::Earliest).await,
            End::Commit => self.records.table_extent(&self.topic).await,
        }
    }

    /// Fails if the topic was replaced. If the records of `extent` have holes, it also fails if
    /// compaction may have removed one of them in favour of a later record.
    pub(super) async fn confirm(&self, extent: &Extent, has_holes: bool) -> Result<()> {
        match self.is_intact(extent, has_holes).await? {
            true => Ok(()),
            false => Err(self.outdated()),
        }
    }

    async fn is_intact(&self, extent: &Extent, has_holes: bool) -> flow_state::Result<bool> {
        let (client, topic) = (&self.records.client, self.topic.as_str());
        let id = client.find_topic(topic).await?.map(|it| it.id.to_string());
        let mut is_intact = id.unwrap_or_default() == extent.topic_id;
        if is_intact && has_holes {
            let mut removals = Removals::open(client, Vec::new()).await;
            for (index, range) in &extent.ranges {
                let answer = removals
                    .look_up(&TopicPartition::new(topic, *index))
                    .await?;
                is_intact &= !answer.since(range.end).is_rewritten;
            }
        }
        Ok(is_intact)
    }

    /// The engine repeats a query that fails like this before its first rows, and then has the notice.
    fn outdated(&self) -> Error {
        Error::outdated(format!(
            "the table in topic '{}' has become incomplete, or was redefined or compacted, since the query began; repeat the query",
            self.topic
        ))
    }
}
