//! Reads partitions from checkpointed offsets, and handles logs that were truncated, deleted or
//! re-created since.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thalweg_client::{
    Client, FetchError, Fetched, Fetcher, FetcherConfig, LeaderEpochs, OffsetAt, Topic,
    TopicPartition, is_same_topic,
};
use tokio::time::{Instant, timeout_at};

/// The checkpoint of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The id of the topic.
    pub topic_id: String,
    /// The next offset to read.
    pub offset: i64,
    /// The leader epochs, which reveal a truncation of the log before the offset. Older checkpoints
    /// have none.
    #[serde(default, skip_serializing_if = "LeaderEpochs::is_empty")]
    pub leader_epochs: LeaderEpochs,
    /// Whether a job has accepted the old row of a change before the offset.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_old_rows: bool,
    /// After an upgrade, the offset up to which a job reads its input again to store the old rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recalls_until: Option<i64>,
}

impl Position {
    /// An offset at which nothing has been read yet.
    pub fn new(topic: &Topic, offset: i64) -> Self {
        Self {
            topic_id: topic.id.to_string(),
            offset,
            leader_epochs: LeaderEpochs::default(),
            has_old_rows: false,
            recalls_until: None,
        }
    }

    /// Fails if the position is in an earlier topic of this name.
    pub fn resume_in(mut self, topic: &Topic) -> Result<Self, FetchError> {
        let stored = self.topic_id.parse();
        if !stored.is_ok_and(|stored| is_same_topic(stored, topic.id)) {
            return Err(FetchError::Recreated(topic.name.as_str().into()));
        }
        if !topic.id.is_nil() {
            self.topic_id = topic.id.to_string();
        }
        Ok(self)
    }
}

/// Where a consumer may move by itself. By default it fails instead.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recovery {
    /// Back to where a truncated log diverges, which skips no record.
    pub rewinds: bool,
    /// Where to go if a position is out of range.
    pub reset: Option<OffsetAt>,
}

/// What a [`Consumer`] has waited for.
pub enum Event {
    /// Responses, each with the leader epochs to store with its offsets.
    Fetched(Vec<(Fetched, LeaderEpochs)>),
    /// A position was moved, as this warning says. The partition's next response starts there.
    Moved(String),
    /// It is time to look for new topics and partitions.
    DiscoveryDue,
}

/// The partitions that a table or a connector reads.
pub struct Consumer {
    client: Arc<Client>,
    fetcher: Fetcher,
    recovery: Recovery,
    discovery_interval: Option<Duration>,
    discovered_at: Instant,
    /// A partition whose new offset is being looked up, with the cause.
    resetting: Option<(TopicPartition, String)>,
}

impl Consumer {
    /// A consumer without partitions.
    pub fn new(
        client: &Arc<Client>,
        config: FetcherConfig,
        recovery: Recovery,
        discovery_interval: Option<Duration>,
    ) -> Self {
        let mut fetcher = Fetcher::new(Arc::clone(client), config);
        fetcher.wait_longer_while_idle();
        Self {
            client: Arc::clone(client),
            fetcher,
            recovery,
            discovery_interval,
            discovered_at: Instant::now(),
            resetting: None,
        }
    }

    /// Reads a partition from this position on.
    pub fn seek(&mut self, partition: TopicPartition, position: &Position) {
        self.fetcher
            .seek_with_epochs(partition, position.offset, position.leader_epochs.clone());
    }

    /// Stops or resumes the requests for a partition.
    pub fn set_paused(&mut self, partition: &TopicPartition, is_paused: bool) {
        self.fetcher.set_paused(partition, is_paused);
    }

    /// Returns [`Fetcher::holes_end`] for a partition.
    pub fn holes_end(&self, partition: &TopicPartition) -> i64 {
        self.fetcher.holes_end(partition)
    }

    /// Starts the next interval after an [`Event::DiscoveryDue`].
    pub fn set_discovered(&mut self) {
        self.discovered_at = Instant::now();
    }

    /// Waits for the next event. Cancel safe.
    pub async fn poll(&mut self) -> Result<Event, FetchError> {
        if let Some(event) = self.reset().await? {
            return Ok(event);
        }
        let polled = match (self.discovery_interval).map(|interval| self.discovered_at + interval) {
            Some(due) if due <= Instant::now() => return Ok(Event::DiscoveryDue),
            Some(due) => match timeout_at(due, self.fetcher.poll()).await {
                Ok(polled) => polled,
                Err(_) => return Ok(Event::DiscoveryDue),
            },
            None => self.fetcher.poll().await,
        };

        match polled {
            Ok(responses) => {
                let with_epochs = |fetched: Fetched| {
                    let epochs = self.fetcher.epochs(&fetched.partition);
                    (fetched, epochs)
                };
                let responses = responses.into_iter().map(with_epochs);
                Ok(Event::Fetched(responses.collect()))
            }
            Err(error) => self.recover(error).await,
        }
    }

    async fn recover(&mut self, error: FetchError) -> Result<Event, FetchError> {
        match &error {
            FetchError::Truncated {
                partition,
                offset,
                divergence: Some(divergence),
            } if self.recovery.rewinds => {
                self.fetcher.rewind(partition.clone(), *divergence);
                return Ok(Event::Moved(format!(
                    "warning: {error}, as by an unclean leader election; the results keep the {} offsets that the topic has lost, and reading continues at offset {divergence}",
                    offset - divergence
                )));
            }
            FetchError::Truncated {
                partition,
                divergence: None,
                ..
            } => self.resetting = Some((partition.clone(), error.to_string())),
            FetchError::OutOfRange(partition, _) => {
                let cause = format!("{error}, so records may have been deleted unread");
                self.resetting = Some((partition.clone(), cause));
            }
            _ => {}
        }
        self.reset().await?.ok_or(error)
    }

    /// Moves the partition that waits for it, if the policy allows that.
    async fn reset(&mut self) -> Result<Option<Event>, FetchError> {
        let (Some((partition, cause)), Some(at)) = (self.resetting.clone(), self.recovery.reset)
        else {
            return Ok(None);
        };
        let index = partition.partition;
        let offsets = (self.client.list_offsets(&partition.topic, &[index], at)).await?;
        self.resetting = None;

        let Some(offset) = offsets.get(&index).copied().flatten() else {
            return Ok(None);
        };
        self.fetcher.seek(partition, offset);
        let warning = format!("warning: {cause}; continuing at offset {offset}");
        Ok(Some(Event::Moved(warning)))
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::Uuid;

    use super::*;

    fn topic(id: u8) -> Topic {
        Topic {
            name: "t".to_owned(),
            id: Uuid::from_bytes([id; 16]),
            internal: false,
            partitions: Vec::new(),
        }
    }

    #[test]
    fn a_checkpoint_without_an_epoch_keeps_its_encoding() {
        let text = format!(r#"{{"topic_id":"{}","offset":7}}"#, topic(1).id);
        let position: Position = serde_json::from_str(&text).unwrap();
        assert_eq!(position, Position::new(&topic(1), 7));
        assert_eq!(serde_json::to_string(&position).unwrap(), text);
    }

    #[test]
    fn a_topic_that_gets_its_first_id_is_the_same_topic() {
        let resumed = |stored, now| Position::new(&topic(stored), 7).resume_in(&topic(now));
        assert_eq!(resumed(0, 1).unwrap(), Position::new(&topic(1), 7));
        assert_eq!(resumed(1, 0).unwrap(), Position::new(&topic(1), 7));
        assert!(matches!(resumed(1, 2), Err(FetchError::Recreated(_))));
    }
}
