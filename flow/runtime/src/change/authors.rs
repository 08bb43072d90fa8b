//! Tells the records and files of a job from those of other writers.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use flow_connector_api::table::PartitionOffsets;
use flow_kafka::table::history::{Extent, History};
use flow_state::names::client_id;
use flow_state::{Error, Result};
use thalweg_client::{Client, Fetcher, FetcherConfig, TopicPartition};
use thalweg_model::batch::BatchHeader;

use crate::job::Control;
use crate::state::changelog::control_partition;
use crate::state::direct::{self, cluster_id};
use crate::state::lineage::{Author, SinkRecord};

/// Producers with their epochs.
pub(super) type Producers = BTreeSet<(Author, i16)>;

/// Whose rows count when a sink is read.
#[derive(Clone)]
pub(crate) enum Authors {
    All,
    /// Those of transactions, and all before these offsets.
    Transactions(PartitionOffsets),
    /// Those of the job's producers, which its changelog in this cluster has.
    Producers(Arc<Client>, Box<SinkRecord>),
    /// Those in the files whose names start with this text.
    Files(String),
}

impl Authors {
    /// Leaves out only the records that the job cannot have written.
    pub(super) fn possible(record: &SinkRecord) -> Self {
        match record.may_have_plain_records() {
            true => Self::All,
            false => Self::Transactions(record.owned_until.clone()),
        }
    }

    /// Whether a batch counts, given the job's `own` producers.
    pub(super) fn include(
        &self,
        extent: &Extent,
        batch: &BatchHeader,
        own: &BTreeSet<Author>,
    ) -> bool {
        let is_before = |ends| batch.base_offset < offset_in(ends, extent);
        match self {
            Self::All | Self::Files(_) => true,
            Self::Transactions(ends) => batch.attributes.is_transactional() || is_before(ends),
            Self::Producers(_, record) => {
                own.contains(&author(batch)) || is_before(&record.owned_until)
            }
        }
    }
}

fn author(batch: &BatchHeader) -> Author {
    (batch.attributes.is_transactional(), batch.producer_id)
}

/// Returns a name for a partition that changes if its topic is created again.
pub(super) fn unique_name(extent: &Extent) -> String {
    format!("{} {}", extent.name, extent.start.topic_id)
}

pub(super) fn offset_in(offsets: &PartitionOffsets, extent: &Extent) -> i64 {
    offsets.get(&unique_name(extent)).copied().unwrap_or(0)
}

/// Turns a failure that trying again would not end into `None`.
pub(crate) fn unless_failed<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Failed(_) | Error::Denied(_)) => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the producers with which a job can have written the records of `history`.
pub(super) async fn of_job(
    home: &Arc<Client>,
    job: &str,
    history: &History,
    record: &SinkRecord,
    control: &Control,
) -> Result<BTreeSet<Author>> {
    let (mut own, cluster) = (record.producers.clone(), cluster_id(&history.client).await?);
    let topics = history
        .extents
        .iter()
        .map(|it| &*it.partition.topic)
        .collect();
    let direct = unless_failed(direct::producer_ids(home, job, &cluster, &topics).await)?;
    own.extend(direct.into_iter().flatten().map(|id| (false, id)));
    if cluster == cluster_id(home).await? {
        own.extend(
            of_changelog(home, job, control)
                .await?
                .iter()
                .map(|it| it.0),
        );
        // The transactional id keeps its producer id when the changelog is deleted.
        let current = home.describe_transaction(&client_id(job)).await;
        own.extend(unless_failed(current.map_err(Error::from))?.map(|it| (true, it.producer_id)));
    }
    Ok(own)
}

/// Returns the transactional producers that a job has had since its last reset.
pub(super) async fn of_changelog(
    home: &Arc<Client>,
    job: &str,
    control: &Control,
) -> Result<Producers> {
    let partition = control_partition(job);
    let topic = home.find_topic(&partition.topic).await?;
    if topic.is_none_or(|it| it.partitions.len() <= partition.partition as usize) {
        return Ok(Producers::new());
    }
    let mut all = of_range(home, partition, 0..i64::MAX, control).await?;
    all.retain(|((is_transactional, _), _)| *is_transactional);
    Ok(all)
}

/// Returns the producers of the records of `history` after the offsets `since`.
pub(super) async fn of_topics(
    history: &History,
    since: &PartitionOffsets,
    control: &Control,
) -> Result<Producers> {
    let mut all = Producers::new();
    for extent in &history.extents {
        let range = extent.retained.start.max(offset_in(since, extent))..extent.retained.end;
        all.extend(of_range(&history.client, extent.partition.clone(), range, control).await?);
    }
    Ok(all)
}

/// Returns who has committed records in a range. It does not wait for open transactions.
async fn of_range(
    client: &Arc<Client>,
    partition: TopicPartition,
    mut range: Range<i64>,
    control: &Control,
) -> Result<Producers> {
    let mut fetcher = Fetcher::new(Arc::clone(client), FetcherConfig::default());
    let mut producers = Producers::new();
    fetcher.seek(partition, range.start);
    while !range.is_empty() {
        control.check_stop()?;
        for fetched in fetcher.poll().await? {
            let headers = fetched.batches.iter().map(|it| it.header());
            producers.extend(headers.map(|it| (author(it), it.producer_epoch)));
            range = fetched.next_offset..range.end.min(fetched.end_offset);
        }
    }
    Ok(producers)
}
