//! Waits for the rows that a job has committed for its Iceberg tables.

use std::sync::Arc;
use std::time::Duration;

use flow_kafka::reconcile::WholeTopic;
use flow_state::names::outbox_prefix;
use flow_state::{Result, clock};
use thalweg_client::{Client, FetchError, Fetcher, FetcherConfig, TopicPartition};

use crate::job::Control;

/// Iceberg tables are committed every minute by default.
pub(crate) const OUTBOX_TIMEOUT: Duration = Duration::from_secs(180);

/// Returns the topics in which the rows of a job wait for their Iceberg tables.
pub async fn outboxes(client: &Client, job: &str) -> Result<Vec<String>> {
    let (topics, prefix) = (client.all_topics().await?, outbox_prefix(job));
    let names = topics.iter().map(|it| it.name.to_string());
    Ok(names
        .filter(|it| it.strip_prefix(&prefix).is_some_and(|id| !id.contains('-')))
        .collect())
}

/// Fails if a stopped job has committed rows which its Iceberg table lacks. `refused` says what it then was not.
pub async fn check_outboxes(client: &Arc<Client>, job: &str, refused: &str) -> Result<()> {
    for topic in outboxes(client, job).await? {
        let mut rows = WholeTopic::open(client, &topic, false).await?;
        while let Some(responses) = rows.read().await? {
            if responses.iter().any(|it| !it.records.is_empty()) {
                return Err(format!(
                    "job '{job}' is stopped but was not {refused}, because rows that it has committed wait for their Iceberg table; \
                     let it run with its previous script until the catalog has taken them, or give them up by deleting topic '{topic}'"
                )
                .into());
            }
        }
    }
    Ok(())
}

/// Waits until the job's Iceberg tables have the rows that it has committed so far.
pub(crate) async fn await_outboxes(
    client: &Arc<Client>,
    job: &str,
    timeout: Duration,
    control: &Control,
) -> Result<()> {
    let started = clock::now();
    for topic in outboxes(client, job).await? {
        let end = client
            .bounds(&topic, &[0])
            .await?
            .get(&0)
            .map_or(0, |it| it.end);
        while has_rows_before(client, &topic, end).await? {
            control.check_stop()?;
            if started.elapsed() > timeout {
                return Err(format!("rows of job '{job}' wait for their Iceberg table; a clean stop of the job commits them").into());
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    Ok(())
}

/// Whether an outbox still has committed records before an offset.
async fn has_rows_before(client: &Arc<Client>, topic: &str, end: i64) -> Result<bool> {
    let mut offset = client
        .bounds(topic, &[0])
        .await?
        .get(&0)
        .map_or(end, |it| it.start);
    let mut fetcher = Fetcher::new(Arc::clone(client), FetcherConfig::default());
    fetcher.seek(TopicPartition::new(topic, 0), offset);
    while offset < end {
        let polled = match fetcher.poll().await {
            // The job has just deleted records, and the next call sees what is left.
            Err(FetchError::OutOfRange(..)) => return Ok(true),
            polled => polled?,
        };
        for fetched in polled {
            if let Some(batch) = fetched.batches.first() {
                return Ok(batch.header().base_offset < end);
            }
            offset = fetched.next_offset;
        }
    }
    Ok(false)
}
