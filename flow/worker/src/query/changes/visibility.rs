//! Waits for acknowledged records that queries do not see yet. Those are the records behind an open
//! transaction, and with write caching the records that are not synced.

use std::time::Duration;

use flow_state::Result;
use thalweg_client::{OffsetAt, Offsets, TopicPartition};
use thalweg_model::Uuid;
use tokio::time::{sleep, timeout};

use super::Change;

const EARLIER_WRITES_TIMEOUT: Duration = Duration::from_secs(30);
const OWN_WRITES_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_PAUSE: Duration = Duration::from_millis(5);

/// What a query will see of a topic.
#[derive(Default)]
pub(super) struct Seen {
    /// The id of the topic, if it exists.
    pub(super) id: Option<Uuid>,
    /// The offsets before which it sees all records.
    pub(super) ends: Offsets,
}

impl Change {
    /// Precedes a statement that writes what it has read, which would otherwise undo those records.
    pub(super) async fn await_earlier_writes(&self, topic: &str) -> Result<Seen> {
        match timeout(EARLIER_WRITES_TIMEOUT, self.await_stable(topic)).await {
            Ok(result) => result,
            Err(_) => Err(format!("an open transaction or a slow broker hides the latest rows of `{topic}`, so nothing was changed; try again later").into()),
        }
    }

    /// Lets the client's next query see what it has written. That write has succeeded in any case.
    pub(super) async fn await_own_writes(&self, topic: &str) {
        let _ = timeout(OWN_WRITES_TIMEOUT, self.await_stable(topic)).await;
    }

    async fn await_stable(&self, topic: &str) -> Result<Seen> {
        let client = self.shared.catalog.client().await?;
        let Some(found) = client.find_topic(topic).await? else {
            return Ok(Seen::default());
        };
        let partitions = Vec::from_iter(found.partitions.iter().map(|it| it.index));
        let ends = client
            .list_offsets(topic, &partitions, OffsetAt::Latest)
            .await?;
        loop {
            let stable = client
                .list_offsets(topic, &partitions, OffsetAt::LastStable)
                .await?;
            if ends.iter().all(|(at, end)| stable.get(at) >= Some(end)) {
                let ends = ends
                    .into_iter()
                    .filter_map(|(at, end)| Some((TopicPartition::new(topic, at), end?)))
                    .collect();
                return Ok(Seen {
                    id: Some(found.id),
                    ends,
                });
            }
            sleep(POLL_PAUSE).await;
        }
    }
}
