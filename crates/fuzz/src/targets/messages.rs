//! Fuzzes the frames, headers and messages of the Kafka protocol.

use bytes::{Bytes, BytesMut};
use thalweg_wire::codec::DecodeError;
use thalweg_wire::frame::{FrameStatus, frame_status, split_frame};
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::ProduceRequest;
use thalweg_wire::produce::Produce;
use thalweg_wire::{ApiKey, Message};

use super::{Target, no_checksum};
use crate::{Rng, with_default_limit, with_memory_limit};

#[path = "../../../../wire/tests/registry/mod.rs"]
mod registry;

use registry::{for_each_api_message, for_each_stored_message};

const FRAME_BYTES_MAX: usize = 1 << 20;

/// Memory for each byte of a message (`wire::limits`): an element of 3 bytes becomes a struct of
/// some 50.
const EXPANSION: usize = 16;

pub(super) const FRAMES: Target = Target {
    name: "frames",
    make: generate_frames,
    repair: no_checksum,
    take: check_frames,
};

pub(super) const HEADERS: Target = Target {
    name: "headers",
    make: generate_header,
    repair: no_checksum,
    take: check_header,
};

pub(super) const REQUESTS: Target = Target {
    name: "messages",
    make: |rng| generate_message(API, rng),
    repair: no_checksum,
    take: |input| check_message(API, input),
};

pub(super) const STORED: Target = Target {
    name: "stored-messages",
    make: |rng| generate_message(STORED_MESSAGES, rng),
    repair: no_checksum,
    take: |input| check_message(STORED_MESSAGES, input),
};

pub(super) const PRODUCE: Target = Target {
    name: "produce",
    make: generate_produce,
    repair: no_checksum,
    take: check_produce,
};

fn check_header(input: &[u8]) {
    let mut frame = BytesMut::from(input);
    let header = with_default_limit(input, || RequestHeader::split_from(&mut frame));
    let split = header.map(|header| (header.key, header.version, &frame[..]));
    let skipped = with_default_limit(input, || RequestHeader::skip(input));
    assert_eq!(skipped, split, "skip agrees with split_from");
}

fn check_produce(input: &[u8]) {
    let Some((&version, body)) = input.split_first() else {
        return;
    };

    let (frame, version) = (BytesMut::from(body), i16::from(version % 16));
    let decoded = with_memory_limit(EXPANSION * body.len(), || Produce::decode(frame, version));
    let Ok(decoded) = decoded else {
        return;
    };

    let generated = ProduceRequest::from_bytes(&Bytes::copy_from_slice(body), version);
    let generated = generated.expect("the generated decoder accepts as much");
    assert_eq!(decoded.topics.len(), generated.topic_data.len());
    for (topic, expected) in decoded.topics.iter().zip(&generated.topic_data) {
        let batches = topic.partitions.iter().map(|it| it.records.as_deref());
        let expected = expected.partition_data.iter();
        assert!(
            batches.eq(expected.map(|it| it.records.as_deref())),
            "both decoders find the same batches"
        );
    }
}

fn generate_frames(rng: &mut Rng) -> Vec<u8> {
    let mut all = Vec::new();
    for _ in 0..=rng.below(4) {
        let count = rng.below(200);
        let body = rng.bytes(count);
        let length = u32::try_from(body.len()).unwrap_or(0);
        all.extend(length.to_be_bytes());
        all.extend(body);
    }
    all
}

/// Checks that the frames do not depend on how the stream is chunked.
fn check_frames(input: &[u8]) {
    let whole = with_default_limit(input, || frames(input, input.len().max(1)));
    let pieces = with_default_limit(input, || frames(input, 1 + input.len() % 7));
    assert_eq!(whole, pieces, "frames do not depend on how they arrive");
}

/// Reads a stream in chunks. Returns a digest of its frames, and whether it ended with an error.
fn frames(input: &[u8], piece: usize) -> (u64, bool) {
    let mut buffer = BytesMut::new();
    // Keeping the frames instead of a digest would count against the memory limit.
    let mut digest = 0_u64;
    for bytes in input.chunks(piece) {
        buffer.extend_from_slice(bytes);
        loop {
            match frame_status(&buffer, FRAME_BYTES_MAX) {
                Ok(FrameStatus::Need(missing)) => {
                    assert!(missing > 0, "an incomplete frame needs at least one byte");
                    break;
                }
                Ok(FrameStatus::Frame(length)) => {
                    for byte in split_frame(&mut buffer, length) {
                        digest = digest.wrapping_mul(31).wrapping_add(u64::from(byte) + 1);
                    }
                    digest = digest.wrapping_mul(31);
                }
                Err(_) => return (digest, true),
            }
        }
    }
    (digest, false)
}

fn generate_header(rng: &mut Rng) -> Vec<u8> {
    let key = *rng.pick(&ApiKey::ALL);
    let [high, low] = key.code().to_be_bytes();
    let version = u8::try_from(rng.below(14)).unwrap_or(0);
    let mut header = vec![high, low, 0, version, 0, 0, 0, 1, 0, 3, b'a', b'b', b'c'];
    header.extend([1, 5, 1, 7]);
    header
}

/// The operations on one message type.
struct Codec {
    /// Oldest and newest version.
    versions: (i16, i16),
    /// Encodes the default message.
    empty: fn(i16) -> Vec<u8>,
    /// Decodes a message and checks that it round-trips.
    round_trip: fn(&Bytes, i16),
}

fn empty<M: Message>(version: i16) -> Vec<u8> {
    let bytes = M::default().to_bytes(version);
    bytes.expect("the default message encodes").to_vec()
}

fn assert_round_trip<M: Message>(body: &Bytes, version: i16) {
    let read = with_memory_limit(EXPANSION * body.len(), || M::from_bytes(body, version));
    let Ok(message) = read else {
        return;
    };
    // Names from a frame always fit a frame.
    let written = message
        .to_bytes(version)
        .expect("a decoded message encodes");
    drop(message);
    let written = written.freeze();
    let again = match M::from_bytes(&written, version) {
        // Padding gave the original frame a larger memory budget than the re-encoded one.
        Err(DecodeError::OverLimit { .. }) if written.len() < body.len() => return,
        again => again.expect("an encoded message decodes"),
    };

    let rewritten = again.to_bytes(version).expect("the message encoded before");
    assert_eq!(written, rewritten, "{} {version} round-trips", M::NAME);
}

macro_rules! codecs {
    ($($name:ident),* $(,)?) => {
        &[$(Codec {
            versions: (
                <thalweg_wire::messages::$name as Message>::MIN_VERSION,
                <thalweg_wire::messages::$name as Message>::MAX_VERSION,
            ),
            empty: empty::<thalweg_wire::messages::$name>,
            round_trip: assert_round_trip::<thalweg_wire::messages::$name>,
        }),*]
    };
}

const API: &[Codec] = for_each_api_message!(codecs);
const STORED_MESSAGES: &[Codec] = for_each_stored_message!(codecs);

/// An input is the message's index, the version, and the body.
fn generate_message(codecs: &[Codec], rng: &mut Rng) -> Vec<u8> {
    let number = rng.below(codecs.len());
    let (oldest, newest) = codecs[number].versions;
    let span = usize::try_from(newest - oldest + 1).unwrap_or(1);
    let at = i16::try_from(rng.below(span)).unwrap_or(0);
    let mut input = vec![
        u8::try_from(number).unwrap_or(0),
        u8::try_from(at).unwrap_or(0),
    ];

    input.extend((codecs[number].empty)(oldest + at));
    if rng.below(2) == 0 {
        // Small numbers act as lengths and counts, which gives arrays elements.
        let at = 2 + rng.below(input.len() - 1);
        let count = 1 + rng.below(40);
        let small_numbers = (0..count).map(|_| u8::try_from(rng.below(4)).unwrap_or(0));
        let small_numbers: Vec<u8> = small_numbers.collect();
        input.splice(at..at, small_numbers);
    }
    if rng.below(20) == 0 {
        insert_large_array(&mut input, rng);
    }
    input
}

/// Inserts a large element count, fixed-width or compact, followed by zeroed elements.
fn insert_large_array(input: &mut Vec<u8>, rng: &mut Rng) {
    let at = 2 + rng.below(input.len() - 1);
    let count = 100 + rng.below(20_000);
    let mut array = Vec::new();
    if rng.below(2) == 0 {
        array.extend(u32::try_from(count).unwrap_or(0).to_be_bytes());
    } else {
        let low = u8::try_from((count + 1) % 128).unwrap_or(0);
        let middle = u8::try_from((count + 1) / 128 % 128).unwrap_or(0);
        let high = u8::try_from((count + 1) / 16_384).unwrap_or(0);
        array.extend([low | 0x80, middle | 0x80, high]);
    }
    array.resize(array.len() + count * (1 + rng.below(12)), 0);
    input.splice(at..at, array);
}

fn check_message(codecs: &[Codec], input: &[u8]) {
    let [number, at, body @ ..] = input else {
        return;
    };
    let codec = &codecs[usize::from(*number) % codecs.len()];
    let (oldest, newest) = codec.versions;
    let version = oldest + i16::from(*at) % (newest - oldest + 1);
    (codec.round_trip)(&Bytes::copy_from_slice(body), version);
}

fn generate_produce(rng: &mut Rng) -> Vec<u8> {
    use thalweg_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
    let version = 3 + i16::try_from(rng.below(11)).unwrap_or(0);
    let topics = (0..rng.below(4)).map(|_| TopicProduceData {
        partition_data: (0..rng.below(4))
            .map(|_| {
                let count = rng.below(100);
                PartitionProduceData {
                    records: Some(rng.bytes(count).into()),
                    ..PartitionProduceData::default()
                }
            })
            .collect(),
        ..TopicProduceData::default()
    });
    let request = ProduceRequest {
        acks: -1,
        topic_data: topics.collect(),
        ..ProduceRequest::default()
    };

    let body = request.to_bytes(version).expect("the request is small");
    let mut input = vec![u8::try_from(version).unwrap_or(0)];
    input.extend(body);
    input
}
