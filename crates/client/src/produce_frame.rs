//! Encodes a Produce request as pieces, so that large batches reach the socket without a copy.

use bytes::Bytes;
use thalweg_wire::Message;
use thalweg_wire::codec::{EncodeError, Encoder};
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::ProduceRequest;

/// A smaller batch is copied, which costs less than a piece of its own.
const SHARED_BYTES_MIN: usize = 16 << 10;
/// From this version on, topics have ids in place of names.
pub(crate) const TOPIC_ID_FROM: i16 = 13;

fn put_length(encoder: &mut Encoder, length: Option<usize>) -> Result<(), EncodeError> {
    let value = match length {
        None => -1,
        Some(length) => (i32::try_from(length).ok())
            .filter(|value| *value < i32::MAX)
            .ok_or(EncodeError::Length(length))?,
    };
    if encoder.is_flexible() {
        encoder.varint((value + 1).unsigned_abs());
    } else {
        encoder.i32(value);
    }
    Ok(())
}

/// Returns the bytes of [`thalweg_wire::frame::request_frame`], in pieces that are not empty.
pub(crate) fn pieces(
    request: &ProduceRequest,
    header: &RequestHeader,
) -> Result<Vec<Bytes>, EncodeError> {
    let mut encoder = Encoder::new();
    encoder.i32(0);
    header.encode(&mut encoder);
    encoder.set_flexible(header.version >= ProduceRequest::FLEXIBLE_FROM);
    encoder.nullable_string(request.transactional_id.as_ref());
    encoder.i16(request.acks);
    encoder.i32(request.timeout_ms);

    // Each batch that is left out, with the position at which it belongs.
    let mut shared = Vec::new();
    put_length(&mut encoder, Some(request.topic_data.len()))?;
    for topic in &request.topic_data {
        if header.version < TOPIC_ID_FROM {
            encoder.string(&topic.name);
        } else {
            encoder.uuid(topic.topic_id);
        }
        put_length(&mut encoder, Some(topic.partition_data.len()))?;
        for partition in &topic.partition_data {
            encoder.i32(partition.index);
            put_length(&mut encoder, partition.records.as_ref().map(Bytes::len))?;
            match &partition.records {
                Some(batch) if batch.len() >= SHARED_BYTES_MIN => {
                    shared.push((encoder.position(), batch));
                }
                batch => encoder.raw(batch.as_deref().unwrap_or_default()),
            }
            encoder.no_tagged_fields();
        }
        encoder.no_tagged_fields();
    }
    encoder.no_tagged_fields();

    let mut own = encoder.finish()?;
    let shared_bytes: usize = shared.iter().map(|(_, batch)| batch.len()).sum();
    let length = own.len() - size_of::<i32>() + shared_bytes;
    let declared = (i32::try_from(length).ok()).ok_or(EncodeError::Length(length))?;
    own[..size_of::<i32>()].copy_from_slice(&declared.to_be_bytes());

    let (own, mut pieces, mut start) = (own.freeze(), Vec::new(), 0);
    for (position, batch) in shared {
        pieces.extend([own.slice(start..position), batch.clone()]);
        start = position;
    }
    pieces.extend((start < own.len()).then(|| own.slice(start..)));
    Ok(pieces)
}

#[cfg(test)]
mod tests {
    use thalweg_model::Uuid;
    use thalweg_wire::ApiKey;
    use thalweg_wire::frame::request_frame;
    use thalweg_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};

    use super::*;

    #[test]
    fn the_pieces_are_the_generated_encoding_and_share_the_large_batches() {
        let large = Bytes::from(vec![7; SHARED_BYTES_MIN]);
        let batches = [Some(large.slice(1..)), None, Some(large.clone())];
        let topic = TopicProduceData {
            name: "t".into(),
            topic_id: Uuid::from_bytes([3; 16]),
            partition_data: (0..)
                .zip(batches)
                .map(|(index, records)| PartitionProduceData { index, records })
                .collect(),
        };
        let request = ProduceRequest {
            transactional_id: Some("id".into()),
            acks: -1,
            timeout_ms: 9,
            topic_data: vec![topic; 2],
        };
        for version in ProduceRequest::MIN_VERSION..=ProduceRequest::MAX_VERSION {
            let header = RequestHeader {
                key: ApiKey::Produce,
                version,
                correlation_id: 5,
                client_id: Some("c".into()),
            };
            let pieces = pieces(&request, &header).unwrap();
            assert_eq!(pieces.concat(), request_frame(&request, &header).unwrap());
            assert!(pieces.iter().all(|piece| !piece.is_empty()));
            let shared = pieces.iter().filter(|it| it.as_ptr() == large.as_ptr());
            assert_eq!(shared.count(), 2);
        }
    }
}
