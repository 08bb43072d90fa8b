//! The messages that a broker drops when the queue of a session is full.
//!
//! MQTT does not tell the session. Mosquitto publishes a count, but only one for all its clients,
//! so a rise is a doubt and not a certain loss.

use flow_connector_api::source::{Chunk, Positions, position};
use flow_connector_api::{Context, Result};
use serde::Deserialize;

pub(super) const COUNT_TOPIC: &str = "$SYS/broker/publish/messages/dropped";
/// The position that holds the last count.
const POSITION: &str = "dropped";

/// What a rise of the count is.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum OnDropped {
    Warn,
    #[default]
    Gap,
    /// The count is not subscribed to.
    Ignore,
}

/// Watches the broker's count of dropped messages.
pub(super) struct DroppedCount {
    policy: OnDropped,
    last: Option<u64>,
}

impl DroppedCount {
    pub(super) fn new(policy: OnDropped, positions: &Positions) -> Result<Self> {
        Ok(Self {
            policy,
            last: position(positions, POSITION)?,
        })
    }

    /// Takes a message of [`COUNT_TOPIC`], and returns the chunk that stores it.
    pub(super) fn note(&mut self, context: &Context, host: &str, payload: &[u8]) -> Result<Chunk> {
        let count = String::from_utf8_lossy(payload).parse::<u64>().ok();
        let Some(count) = count.filter(|_| self.policy != OnDropped::Ignore) else {
            return Ok(Chunk::default());
        };
        let Some(last) = self.last.replace(count) else {
            context.log(format_args!(
                "watches the count of messages that MQTT broker {host} drops"
            ));
            return Ok(Chunk::default().at(POSITION, count));
        };

        // The count starts again with the broker.
        let rise = count.checked_sub(last).unwrap_or(count);
        let message = format!(
            "MQTT broker {host} has dropped {rise} messages for this client or others, as when they exceed max_queued_messages"
        );
        match (rise, self.policy) {
            (0, _) | (_, OnDropped::Ignore) => {}
            (_, OnDropped::Warn) => context.log(format_args!(
                "warning: {message}; `on_dropped: gap` would stop the connector"
            )),
            (_, OnDropped::Gap) => context.gap(format_args!(
                "{message}; raise that limit, or set `on_dropped: warn` if only other clients exceed it"
            ))?,
        }
        Ok(Chunk::default().at(POSITION, count))
    }
}
