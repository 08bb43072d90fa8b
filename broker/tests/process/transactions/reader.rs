//! Consumers for `read_committed` and `read_uncommitted`, which filter records as client libraries
//! do.

use std::collections::BTreeSet;
use std::io;

use thalweg_model::batch::StoredBatch;
use thalweg_wire::Str;
use thalweg_wire::messages::offset_fetch_request::OffsetFetchRequestTopic;
use thalweg_wire::messages::{FetchRequest, OffsetFetchRequest};

use crate::harness::{Client, fetch_request};

/// The values that a `read_committed` consumer sees in a partition.
pub(super) fn read_committed(client: &mut Client, topic: &str, partition: i32) -> Vec<String> {
    try_read_committed(client, topic, partition).unwrap()
}

/// Like [`read_committed`], but returns an error, for example if this node is not the leader.
pub(crate) fn try_read_committed(
    client: &mut Client,
    topic: &str,
    partition: i32,
) -> io::Result<Vec<String>> {
    read(client, topic, partition, 1)
}

/// The values that a `read_uncommitted` consumer sees.
pub(super) fn read_uncommitted(client: &mut Client, topic: &str, partition: i32) -> Vec<String> {
    read(client, topic, partition, 0).unwrap()
}

/// The error code and a group's committed offset for partition 0.
pub(super) fn committed_offset(
    client: &mut Client,
    group: &str,
    topic: &str,
    require_stable: bool,
) -> (i16, i64) {
    let response = try_committed_offset(client, group, topic, 0, require_stable).unwrap();
    assert_eq!(response.0, 0);
    (response.1, response.2)
}

/// Sends OffsetFetch. Returns the group's error code, the partition's error code and the offset.
pub(crate) fn try_committed_offset(
    client: &mut Client,
    group: &str,
    topic: &str,
    partition: i32,
    require_stable: bool,
) -> io::Result<(i16, i16, i64)> {
    let request = OffsetFetchRequest {
        group_id: Str::from(group),
        topics: Some(vec![OffsetFetchRequestTopic {
            name: Str::from(topic),
            partition_indexes: vec![partition],
        }]),
        require_stable,
        ..OffsetFetchRequest::default()
    };
    let response = client.call(&request, 7)?;
    let partitions = response.topics.first().map(|topic| &topic.partitions[0]);
    let result = partitions.map_or((0, -1), |of| (of.error_code, of.committed_offset));
    Ok((response.error_code, result.0, result.1))
}

fn read(
    client: &mut Client,
    topic: &str,
    partition: i32,
    isolation_level: i8,
) -> io::Result<Vec<String>> {
    let mut values = Vec::new();
    let mut from = 0;
    loop {
        let request = FetchRequest {
            isolation_level,
            ..fetch_request(topic, partition, from)
        };
        let response = client.call(&request, 12)?;
        let response = &response.responses[0].partitions[0];
        if response.error_code != 0 {
            return Err(io::Error::other(format!("error {}", response.error_code)));
        }

        let mut bytes = response.records.clone().unwrap_or_default();
        if bytes.is_empty() {
            return Ok(values);
        }

        let aborted = response.aborted_transactions.as_deref().unwrap_or_default();
        let mut pending_aborts: Vec<_> = aborted
            .iter()
            .map(|of| (of.first_offset, of.producer_id))
            .collect();
        pending_aborts.sort_unstable();
        let mut aborting = BTreeSet::new();
        while !bytes.is_empty() {
            let batch = StoredBatch::split_first(&mut bytes).unwrap();
            let header = batch.header();
            from = header.next_offset().value();
            while let Some((first, producer)) = pending_aborts.first().copied()
                && first <= header.last_offset().value()
            {
                aborting.insert(producer);
                pending_aborts.remove(0);
            }
            if header.attributes.is_control() {
                aborting.remove(&header.producer_id);
            } else if !(header.attributes.is_transactional()
                && aborting.contains(&header.producer_id))
            {
                let unpacked = batch.unpack().unwrap();
                let records = unpacked
                    .records()
                    .map(|record| record.unwrap().value.unwrap());
                values.extend(records.map(|value| String::from_utf8(value.to_vec()).unwrap()));
            }
        }
    }
}
