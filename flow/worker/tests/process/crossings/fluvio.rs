//! Writes and reads partition 0 through the Fluvio data listener.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::Buf;
use thalweg_model::Timestamp;
use thalweg_wire::fluvio::api::{RequestHeader, data_key};
use thalweg_wire::fluvio::batch::{BatchWriter, ClientBatch, ClientRecords, ReadRecord};
use thalweg_wire::fluvio::data::{
    Invocation, Produce, ProducePartition, ProduceTopic, Produced, StreamFetch, Streamed,
};
use thalweg_wire::fluvio::{ErrorCode, Field, decode, encode};

use crate::broker::text;
use crate::harness::TIME_LIMIT;

const VERSION: i16 = 25;

fn call<F: Field>(port: u16, key: u16, request: &impl Field) -> F {
    let header = RequestHeader {
        key,
        version: VERSION,
        correlation_id: 1,
        client_id: "test".into(),
    };
    let frame = [
        encode(&header, VERSION).unwrap(),
        encode(request, VERSION).unwrap(),
    ]
    .concat();
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(TIME_LIMIT)).unwrap();
    stream
        .write_all(&[&(frame.len() as u32).to_be_bytes(), &frame[..]].concat())
        .unwrap();
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).unwrap();
    decode(&response.split_off(4).into(), VERSION).unwrap()
}

pub(super) fn write(port: u16, topic: &str, values: &[Option<String>], modules: Vec<Invocation>) {
    let mut writer = BatchWriter::new(0);
    for (offset, value) in (0..).zip(values.iter().flatten()) {
        writer.push(&ReadRecord {
            offset,
            timestamp: Timestamp(flow_state::clock::now_ms()),
            key: None,
            value: value.as_bytes(),
        });
    }
    let partitions = vec![ProducePartition {
        index: 0,
        records: writer.finish(),
    }];
    let request = Produce {
        acks: -1,
        timeout_ms: 60_000,
        topics: vec![ProduceTopic {
            name: topic.into(),
            partitions,
        }],
        modules,
        ..Produce::default()
    };
    let produced: Produced = call(port, data_key::PRODUCE, &request);
    assert_eq!(produced.topics[0].partitions[0].error, ErrorCode::None);
}

/// Fluvio shows a tombstone as an empty value.
pub(super) fn read(port: u16, topic: &str, modules: Vec<Invocation>) -> Vec<Option<String>> {
    let mut request = StreamFetch {
        topic: topic.into(),
        bytes_max: 1 << 20,
        modules,
        ..StreamFetch::default()
    };
    let mut values = Vec::new();
    loop {
        let mut streamed: Streamed = call(port, data_key::STREAM_FETCH, &request);
        assert_eq!(streamed.error, ErrorCode::None);
        while !streamed.records.is_empty() {
            // A batch's base offset and last offset delta are where Kafka has them.
            let (base, delta) = (
                (&streamed.records[..]).get_i64(),
                (&streamed.records[23..]).get_i32(),
            );
            request.offset = base + i64::from(delta) + 1;
            let batch = ClientBatch::split_first(&mut streamed.records).unwrap();
            for record in ClientRecords::new(&batch.records, batch.base_timestamp).unwrap() {
                values.push(Some(text(Some(record.unwrap().value))).filter(|it| !it.is_empty()));
            }
        }
        if request.offset >= streamed.high_watermark {
            return values;
        }
    }
}
