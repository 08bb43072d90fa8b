//! What a source needs to read its topics a second time, beside its fetch task.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::table::Context;
use flow_model::Need;
use flow_state::Result;
use thalweg_client::{Client, Fetched, Fetcher, FetcherConfig, OffsetAt, TopicPartition};
use tokio::time::timeout;

use super::decoder::RecordDecoder;
use super::layout::Layout;
use super::scan::{Bound, Scan};
use crate::reconcile::{Consumer, Evidence, Obstacle, Verdict};

/// The job's other sources, its commits and a stop wait at most this long for a response.
const STEP_TIMEOUT: Duration = Duration::from_millis(100);

/// The connection and the definition of a source's table.
pub(super) struct SecondReading {
    pub(super) name: String,
    pub(super) client: Arc<Client>,
    pub(super) context: Context,
    pub(super) layout: Layout,
    pub(super) scan: Scan,
    pub(super) needs: Vec<Need>,
    /// The columns that get a record's timestamp in a deletion that has only its key.
    pub(super) time_columns: Vec<usize>,
    /// Whether the job's results depend only on the table's current rows.
    pub(super) wants_current_rows: Cell<bool>,
}

impl SecondReading {
    pub(super) fn fetcher(&self) -> Fetcher {
        let defaults = FetcherConfig::default();
        let config = FetcherConfig {
            read_committed: self.scan.read_committed,
            bytes_max: self.context.input_bytes.min(defaults.bytes_max as usize) as i32,
            ..defaults
        };
        Fetcher::new(Arc::clone(&self.client), config)
    }

    /// Returns the responses that arrive within a moment.
    pub(super) fn poll(&self, fetcher: &mut Fetcher) -> Result<Vec<Fetched>> {
        let poll = async { timeout(STEP_TIMEOUT, fetcher.poll()).await };
        Ok(self
            .context
            .runtime
            .block_on(poll)
            .unwrap_or(Ok(Vec::new()))?)
    }

    /// Whether only their values identify the table's rows. An upsert table without key columns has one row.
    pub(super) fn lacks_key(&self) -> bool {
        self.layout.primary_key.is_empty() && !self.layout.is_upsert
    }

    /// Whether the job needs only the last record of each key.
    pub(super) fn goes_by_key(&self) -> bool {
        self.wants_current_rows.get() && !self.lacks_key() && self.scan.topics.single().is_some()
    }

    pub(super) fn judge(&self, evidence: Evidence, obstacle: &Obstacle) -> Verdict {
        Consumer::Job.judge(
            &format!("`{}`", self.name),
            evidence,
            obstacle,
            self.scan.continues_at_gap,
        )
    }

    /// Returns a decoder for the used columns and the primary key. It passes the records that the job
    /// has passed.
    pub(super) fn decoder(&self) -> RecordDecoder {
        let mut needs = self.needs.clone();
        for column in &self.layout.primary_key {
            needs[*column] = Need::All;
        }
        let mut decoder = RecordDecoder::of_events(&self.layout, &needs);
        if self.goes_by_key() {
            decoder.go_by_key();
        }
        decoder
    }

    /// Looks up an offset of each partition, and returns them in the same order.
    pub(super) fn offsets<'a>(
        &self,
        partitions: impl Iterator<Item = &'a TopicPartition>,
        at: OffsetAt,
    ) -> Result<Vec<i64>> {
        let (partitions, bound, mut offsets) =
            (Vec::from_iter(partitions), Bound::At(at), Vec::new());
        for of_topic in partitions.chunk_by(|a, b| a.topic == b.topic) {
            let indexes = Vec::from_iter(of_topic.iter().map(|it| it.partition));
            let listed = self
                .scan
                .resolve(&self.client, &bound, &of_topic[0].topic, &indexes);
            offsets.extend(self.context.runtime.block_on(listed)?);
        }
        Ok(offsets)
    }
}

/// Returns the number of partitions that each topic has, up to the last of these.
pub(super) fn partition_counts<'a>(
    partitions: impl Iterator<Item = &'a TopicPartition>,
) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    for it in partitions {
        let count = counts.entry(&*it.topic).or_default();
        *count = (it.partition as usize + 1).max(*count);
    }
    counts
}
