//! What Fluvio's clients send.

use bytes::{Bytes, BytesMut};
use thalweg_model::batch::checksum;
use thalweg_wire::fluvio::admin::{CreateHead, Delete, List, Typed, UpdateTopic, Watch};
use thalweg_wire::fluvio::api::RequestHeader;
use thalweg_wire::fluvio::batch::{BatchWriter, ReadRecord, SentBatch, SentRecords};
use thalweg_wire::fluvio::data::{
    DeleteConsumerOffset, FetchConsumerOffsets, FetchOffsets, Invocation, Produce,
    ProducePartition, ProduceTopic, StreamFetch, TopicPartitions, UpdateConsumerOffset,
    UpdateOffsets,
};
use thalweg_wire::fluvio::objects::{SmartModuleSpec, TableFormatSpec, TopicSpec};
use thalweg_wire::fluvio::{Field, Pairs, decode, encode};

use super::{Target, leave};
use crate::{Dice, bounded, twice};

/// Memory for each byte of a message, as for Kafka's.
const EXPANSION: usize = 16;

/// Where the checksum of a batch is.
const CHECKSUM_AT: usize = 17;

pub(super) const MESSAGES: Target = Target {
    name: "fluvio-messages",
    make,
    repair: leave,
    take,
};

pub(super) const HEADERS: Target = Target {
    name: "fluvio-headers",
    make: |dice| {
        let client = "x".repeat(dice.below(40));
        let header = RequestHeader {
            key: 1_003,
            version: 25,
            correlation_id: 7,
            client_id: client.into(),
        };
        encode(&header, 0).unwrap_or_default().to_vec()
    },
    repair: leave,
    take: |input| {
        let frame = BytesMut::from(input);
        drop(twice(input, || RequestHeader::split_from(frame)));
    },
};

pub(super) const BATCHES: Target = Target {
    name: "fluvio-batches",
    make: |dice| {
        let mut writer = BatchWriter::new(0);
        let mut offset = 0;
        for _ in 0..dice.below(9) {
            let (key, value) = (dice.below(20), dice.below(300));
            let (key, value) = (dice.bytes(key), dice.bytes(value));
            writer.push(&ReadRecord {
                offset,
                timestamp: thalweg_model::Timestamp(1_700_000_000_000 + offset),
                key: (!key.is_empty()).then_some(&key[..]),
                value: &value,
            });
            offset += i64::try_from(dice.below(3)).unwrap_or(0);
        }
        writer.finish().to_vec()
    },
    repair: |input| {
        if input.len() > 61 {
            let crc = checksum(input);
            input[CHECKSUM_AT..CHECKSUM_AT + 4].copy_from_slice(&crc.to_be_bytes());
        }
    },
    take: |input| {
        let mut bytes = Bytes::copy_from_slice(input);
        twice(input, || {
            while !bytes.is_empty() {
                let Ok(batch) = SentBatch::split_first(&mut bytes) else {
                    return;
                };
                let records = SentRecords::new(&batch.records, batch.base_timestamp);
                let _all: usize = records
                    .into_iter()
                    .flatten()
                    .flatten()
                    .map(|one| one.value.len())
                    .sum();
            }
        });
    },
};

/// An input is the number of a message, a version, and the message.
fn make(dice: &mut Dice) -> Vec<u8> {
    let text = |dice: &mut Dice| "n".repeat(dice.below(12)).into();
    let kind = dice.below(KINDS.len());
    let version = 16 + dice.below(10);
    let mut input = vec![
        u8::try_from(kind).unwrap_or(0),
        u8::try_from(version).unwrap_or(0),
    ];
    let version = i16::try_from(version).unwrap_or(0);
    let invocation = Invocation {
        parameters: Pairs(vec![(text(dice), text(dice))]),
        ..Invocation::default()
    };
    let body = match kind {
        0 => encode(
            &Produce {
                topics: vec![ProduceTopic {
                    name: text(dice),
                    partitions: vec![ProducePartition {
                        index: 1,
                        records: dice.bytes(30).into(),
                    }],
                }],
                modules: vec![invocation],
                ..Produce::default()
            },
            version,
        ),
        1 => encode(
            &StreamFetch {
                topic: text(dice),
                modules: vec![invocation; dice.below(4)],
                consumer: Some(text(dice)),
                ..StreamFetch::default()
            },
            version,
        ),
        2 => encode(
            &FetchOffsets {
                topics: vec![TopicPartitions {
                    name: text(dice),
                    partitions: vec![0; dice.below(9)],
                }],
                consumer: None,
            },
            version,
        ),
        _ => {
            let length = dice.below(60);
            Some(dice.bytes(length).into())
        }
    };
    input.extend(body.unwrap_or_default());
    input
}

type Take = fn(&Bytes, i16);

const KINDS: [Take; 15] = [
    keeps_its_meaning::<Produce>,
    keeps_its_meaning::<StreamFetch>,
    keeps_its_meaning::<FetchOffsets>,
    keeps_its_meaning::<UpdateOffsets>,
    keeps_its_meaning::<UpdateConsumerOffset>,
    keeps_its_meaning::<DeleteConsumerOffset>,
    keeps_its_meaning::<FetchConsumerOffsets>,
    keeps_its_meaning::<Typed>,
    keeps_its_meaning::<(CreateHead, TopicSpec)>,
    keeps_its_meaning::<(CreateHead, SmartModuleSpec)>,
    keeps_its_meaning::<(CreateHead, TableFormatSpec)>,
    keeps_its_meaning::<Delete>,
    keeps_its_meaning::<List>,
    keeps_its_meaning::<Watch>,
    keeps_its_meaning::<UpdateTopic>,
];

fn take(input: &[u8]) {
    if let [kind, version, body @ ..] = input {
        let take = KINDS[usize::from(*kind) % KINDS.len()];
        take(&Bytes::copy_from_slice(body), i16::from(*version % 32));
    }
}

fn keeps_its_meaning<F: Field + PartialEq + std::fmt::Debug>(body: &Bytes, version: i16) {
    let read = bounded(EXPANSION * body.len(), || decode::<F>(body, version));
    if let Ok(message) = read
        && let Some(again) = encode(&message, version)
    {
        let again = decode::<F>(&again, version);
        assert_eq!(again, Ok(message), "a message keeps its meaning");
    }
}
