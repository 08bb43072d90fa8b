//! Reads each response again with the crates `kafka-protocol` and `crc32c`.
//!
//! The broker and `wire-json` are both derived from `wire/schema`, so neither would notice a
//! mistake in it. These two crates share no code or schema with them.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, ResponseHeader, ResponseKind};
use kafka_protocol::protocol::Decodable;

/// A batch begins with its base offset and the length of the rest.
const LENGTH_AT: usize = 8;
const LENGTH_END: usize = 12;
const CHECKSUM_AT: usize = 17;

/// Decodes a response and verifies the checksums of its batches. It passes an API or a version
/// that `kafka-protocol` does not know.
pub(crate) fn verify(key: i16, version: i16, frame: &[u8]) -> Result<()> {
    let knows_version = |api: &ApiKey| {
        let versions = api.valid_versions();
        (versions.min..=versions.max).contains(&version)
    };
    let Some(api) = ApiKey::try_from(key).ok().filter(knows_version) else {
        return Ok(());
    };

    let mut rest = Bytes::copy_from_slice(frame);
    ResponseHeader::decode(&mut rest, api.response_header_version(version))?;
    let response = ResponseKind::decode(api, &mut rest, version)?;
    ensure!(rest.is_empty(), "{} bytes follow the response", rest.len());

    let mut records = Vec::new();
    if let ResponseKind::Fetch(fetch) = &response {
        let partitions = fetch.responses.iter().flat_map(|topic| &topic.partitions);
        records.extend(partitions.filter_map(|partition| partition.records.as_deref()));
    } else if let ResponseKind::ShareFetch(fetch) = &response {
        let partitions = fetch.responses.iter().flat_map(|topic| &topic.partitions);
        records.extend(partitions.filter_map(|partition| partition.records.as_deref()));
    }
    records.into_iter().try_for_each(verify_checksums)
}

/// The protocol allows the last batch to be cut off, and consumers then ignore it.
fn verify_checksums(mut records: &[u8]) -> Result<()> {
    while let Some(length) = records.get(LENGTH_AT..LENGTH_END) {
        let length = usize::try_from(i32::from_be_bytes(length.try_into()?))?;
        let Some(batch) = records.split_off(..LENGTH_END + length) else {
            break;
        };

        let (stored, covered) = batch
            .get(CHECKSUM_AT..)
            .and_then(<[u8]>::split_first_chunk)
            .context("a batch is shorter than its header")?;
        ensure!(
            u32::from_be_bytes(*stored) == crc32c::crc32c(covered),
            "a batch has a wrong checksum"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::FetchResponse;
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use kafka_protocol::protocol::Encodable;

    use super::*;

    const FETCH: i16 = 1;
    const VERSION: i16 = 4;

    /// A response with two batches, each over the check value of CRC-32C.
    fn fetch_response() -> Vec<u8> {
        let batch = b"\0\0\0\0\0\0\0\0\0\0\0\x12\0\0\0\0\x02\xE3\x06\x92\x83123456789";
        let partition = PartitionData::default().with_records(Some(batch.repeat(2).into()));
        let topic = FetchableTopicResponse::default().with_partitions(vec![partition]);
        let mut frame = vec![0; 4];
        let response = FetchResponse::default().with_responses(vec![topic]);
        response.encode(&mut frame, VERSION).unwrap();
        frame
    }

    #[test]
    fn a_changed_batch_and_a_surplus_byte_are_found() {
        let mut frame = fetch_response();
        verify(FETCH, VERSION, &frame).unwrap();
        let error = |frame: &[u8]| verify(FETCH, VERSION, frame).unwrap_err().to_string();

        *frame.last_mut().unwrap() ^= 1;
        assert_eq!(error(&frame), "a batch has a wrong checksum");
        frame.push(0);
        assert_eq!(error(&frame), "1 bytes follow the response");
    }
}
