//! Fixes which records of a topic one query reads, and keeps it from rows that need a notice which it
//! has not had.
//!
//! Notices precede the rows, but a scan can begin much later, as in a join. The first scan fixes the
//! offsets for all others, so the states must be the same before and after it has looked them up.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use flow_kafka::reconcile::Removals;
use flow_query::{Error, Result};
use flow_runtime::catalog::records::{Extent, Records};
use flow_runtime::catalog::stored::TableStates;
use flow_state::clock;
use thalweg_client::OffsetAt;

use super::commits::{Committer, between_commits};
use super::findings::Findings;
use super::notices::{Defects, Reported, states_after_backfill};

/// The offsets are looked up at most this often while the states keep changing, or compaction passes them.
pub(super) const ATTEMPTS_MAX: usize = 5;
/// The pause between those attempts while the brokers have different topics of one name.
const LAG_PAUSE: Duration = Duration::from_millis(100);

/// Where the partitions of a topic end for a query.
#[derive(Clone, Copy)]
pub(super) enum End {
    /// Each ends at its last stable offset.
    Stable,
    /// They all end after the same commit, which can take a moment.
    Commit,
}

/// The records that a scan reads.
#[derive(Clone)]
pub(super) struct Cut {
    pub(super) extent: Extent,
    requested_at: Instant,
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
    /// The records that a topic without a state had when the query found it.
    pub(super) found: OnceLock<Extent>,
    findings: Arc<Findings>,
    /// It is set if the query needs the topic's first records, and has no notice of their loss.
    pub(super) expects_no_loss: OnceLock<()>,
    /// The job whose whole commits the query expects, unless it has a notice about those.
    pub(super) committer: OnceLock<Committer>,
    /// There is one for each [`End`].
    cuts: [OnceLock<Cut>; 2],
}

impl Reading {
    pub(super) fn new(
        records: Arc<Records>,
        findings: &Arc<Findings>,
        topic: &str,
        told: Option<Result<Arc<TableStates>, String>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            records,
            topic: topic.to_owned(),
            told,
            reported: OnceLock::new(),
            found: OnceLock::new(),
            findings: Arc::clone(findings),
            expects_no_loss: OnceLock::new(),
            committer: OnceLock::new(),
            cuts: Default::default(),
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
        let cut = self.propose(end).await?;
        Ok(&self.cuts[end as usize].get_or_init(|| cut).extent)
    }

    /// Returns the offsets that a scan has fixed, or else the current ones.
    pub(super) async fn propose(&self, end: End) -> Result<Cut> {
        if let Some(fixed) = self.cuts[end as usize].get() {
            self.confirm(&fixed.extent).await?;
            return Ok(fixed.clone());
        }
        let requested_at = clock::now();
        let extent = self.checked_extent(end).await?;
        if self.expects_no_loss.get().is_some() && extent.ranges.values().any(|it| it.start > 0) {
            let loss = self.findings.loss(&self.records.client, &self.topic, false);
            if loss.await?.is_some() {
                return Err(self.outdated());
            }
        }
        Ok(Cut {
            extent,
            requested_at,
        })
    }

    /// Fixes the commit up to which a copy of the table has read, or returns false if it has to read on.
    ///
    /// Compaction may have made a hole in favour of a record behind the cut. Any cut that is requested
    /// after the copy has met that hole includes that record.
    pub(super) async fn settle(&self, cut: &Cut, met_hole_at: Option<Instant>) -> Result<bool> {
        if met_hole_at >= Some(cut.requested_at) {
            let passed =
                Removals::may_have_passed(&self.records.client, &self.topic, &cut.extent.ranges);
            if passed.await.map_err(flow_state::Error::from)? {
                return Ok(false);
            }
        }
        let fixed = self.cuts[End::Commit as usize].get_or_init(|| cut.clone());
        Ok(fixed.extent == cut.extent)
    }

    async fn checked_extent(&self, end: End) -> Result<Extent> {
        let told = match &self.told {
            Some(Ok(told)) => told,
            Some(Err(_)) => return self.look_up(end).await,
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
            let is_of_one_topic = async {
                match &extent {
                    Ok(extent) => self.records.leaders_confirm(extent).await.unwrap_or(false),
                    Err(_) => true,
                }
            };
            let (now, is_of_one_topic) =
                tokio::join!(TableStates::read(client, topic), is_of_one_topic);
            let now = now?;
            if extent.as_ref().is_ok_and(|it| self.was_swapped(it)) {
                break;
            }
            if let Some(reported) = self.reported.get()
                && reported.has_worsened().await
            {
                break;
            } else if !is_of_one_topic {
                tokio::time::sleep(LAG_PAUSE).await;
            } else if now == *before || (is_incomplete && !needs_new_query(&now)) {
                return extent;
            }
            before = Arc::new(states_after_backfill(client, topic).await?);
            if needs_new_query(&before) {
                break;
            }
        }
        Err(self.outdated())
    }

    /// Whether the topic is no longer the one that the query has found. Its successor may lack its rows yet.
    fn was_swapped(&self, now: &Extent) -> bool {
        self.found.get().is_some_and(|found| {
            found.topic_id != now.topic_id || (now.is_blank() && !found.is_blank())
        })
    }

    async fn look_up(&self, end: End) -> Result<Extent> {
        let (topic, committer) = (&self.topic, self.committer.get());
        let (extent, is_settled) = match end {
            End::Stable => (self.records.extent(topic, OffsetAt::Earliest).await?, true),
            End::Commit => between_commits(&self.records, topic, committer).await?,
        };
        if !is_settled {
            self.findings.unsettled.set(topic, ());
            if committer.is_some() {
                return Err(self.outdated());
            }
        }
        Ok(extent)
    }

    /// Fails if the topic was replaced.
    pub(super) async fn confirm(&self, extent: &Extent) -> Result<()> {
        let found = self.records.client.find_topic(&self.topic).await;
        let id = found
            .map_err(flow_state::Error::from)?
            .map(|it| it.id.to_string());
        match id.unwrap_or_default() == extent.topic_id {
            true => Ok(()),
            false => Err(self.outdated()),
        }
    }

    /// The engine repeats a query that fails like this before its first rows, and then has the notice.
    pub(super) fn outdated(&self) -> Error {
        Error::outdated(format!(
            "the table in topic '{}' has become incomplete, or was redefined or compacted, since the query began; repeat the query",
            self.topic
        ))
    }
}
