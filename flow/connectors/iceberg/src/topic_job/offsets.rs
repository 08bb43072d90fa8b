//! The offsets of all partitions that a table's connector reads.

use flow_connector_api::source::Positions;
use flow_connector_api::{Error, Result};
use thalweg_client::{Client, OffsetAt};

use crate::commit::Offsets;

/// Looks up an offset for each partition that `read` has.
pub(super) async fn list_offsets(
    client: &Client,
    topic: &str,
    read: &Offsets,
    at: OffsetAt,
) -> Result<Offsets> {
    let partitions = Vec::from_iter(read.keys().copied());
    let found = client.list_offsets(topic, &partitions, at).await?;
    let offsets = partitions.iter().map(|it| Some((*it, (*found.get(it)?)?)));
    let offsets: Option<Offsets> = offsets.collect();
    offsets
        .ok_or_else(|| Error::Unavailable(format!("a partition of topic '{topic}' has no offset")))
}

/// Names each offset as a checkpoint does.
pub(super) fn as_positions(offsets: &Offsets) -> Positions {
    let named = offsets
        .iter()
        .map(|(partition, offset)| (partition.to_string(), (*offset).into()));
    named.collect()
}

/// Whether no partition is before its goal.
pub(super) fn has_reached(offsets: &Offsets, goals: &Offsets) -> bool {
    offsets
        .iter()
        .all(|(partition, offset)| Some(offset) >= goals.get(partition))
}
