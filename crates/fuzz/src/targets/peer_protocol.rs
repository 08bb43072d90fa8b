//! Fuzzes the protocol between nodes: handshakes, frames, controller requests and responses, and
//! leadership reports. Raft messages have their own target.

use bytes::{Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, checksum};
use prost::Message;
use thalweg_cluster::message::{
    Answer, ControllerCommand, ControllerReply, Forward, Join, Leads, Led, Names, Question,
    Refused, Seeking, read,
};
use thalweg_cluster::peer::{
    ClusterName, ConnectionClass, FrameContent, Hello, Identity, Incoming, Outgoing, Purpose,
    ReplicaFrame, Subject,
};
use thalweg_model::{BrokerId, Uuid};

use super::Target;
use crate::{Rng, with_default_limit, with_memory_limit};

/// Memory per input byte: a 2-byte entry becomes a struct of about 90 bytes, in a vector that is
/// copied when it doubles.
const EXPANSION: usize = 160;

pub(super) const PROTOCOL: Target = Target {
    name: "peer-protocol",
    make: generate,
    repair: fix_checksums,
    take: check,
};

/// The first byte of an input selects the kind of message.
const FRAMES: u8 = 0;
const HELLO: u8 = 1;
const REQUEST: u8 = 2;
const RESPONSE: u8 = 3;
const LEADERSHIP: u8 = 4;

/// The sizes of a frame's leading checksum, and of the whole fixed prefix before its header.
const CHECKSUM_BYTES: usize = 4;
const PREFIX_BYTES: usize = 16;

const FRAME_BYTES_MAX: usize = 1 << 20;

fn generate(rng: &mut Rng) -> Vec<u8> {
    let kind = u8::try_from(rng.below(6)).unwrap_or(0);
    let mut input = vec![kind];
    match kind {
        FRAMES => input.extend(frames(rng)),
        HELLO => input.extend(&hello(rng).encode("")[10..]),
        REQUEST => input.extend(request(rng).encode_to_vec()),
        RESPONSE => input.extend(controller_response(rng).encode_to_vec()),
        LEADERSHIP => input.extend(leadership_report(rng).encode_to_vec()),
        _ => input.extend(discovery(rng).encode_to_vec()),
    }
    input
}

fn frames(rng: &mut Rng) -> Vec<u8> {
    let mut bytes = Vec::new();
    for _ in 0..=rng.below(3) {
        let length = rng.below(100);
        let payload = Bytes::from(rng.bytes(length));
        let frame = match rng.below(4) {
            0 => Outgoing::notification(Subject(3), payload),
            1 => Outgoing::request(Subject(2), 9, payload),
            2 => Outgoing::response(9, Some(payload)),
            _ => Outgoing::response(9, None),
        };
        bytes.extend(frame.pieces.concat());
    }
    bytes
}

fn hello(rng: &mut Rng) -> Hello {
    let cluster = ClusterName {
        id: "5L6g3nShT-eMCtK--X86sw".to_owned(),
        founding: Uuid::from_bytes([4; 16]),
    };
    let identity = Identity {
        cluster: (rng.below(2) == 0).then_some(cluster),
        node: BrokerId(3),
        incarnation: Uuid::from_bytes([5; 16]),
        directory: Uuid::from_bytes([6; 16]),
    };
    let purpose = Purpose::Lane(ConnectionClass::Bulk);
    Hello::new(identity, purpose)
}

fn request(rng: &mut Rng) -> Question {
    let body = match rng.below(4) {
        0 => ControllerCommand::Join(Join {
            node: 3,
            directory: vec![7; 16].into(),
            address: "three:9093".to_owned(),
            role: 0,
            bucket: None,
            incarnation: Vec::new().into(),
            format: 0,
        }),
        1 => ControllerCommand::CreateTopics(Names {
            names: vec!["orders".to_owned(); rng.below(20)],
        }),
        2 => ControllerCommand::ProducerIds(3),
        _ => ControllerCommand::Forward(Forward {
            has_authorizer: false,
            listener: "PLAINTEXT".to_owned(),
            client: "10.0.0.1:4000".to_owned(),
            principal: "User:alice".to_owned(),
            frame: rng.bytes(40).into(),
        }),
    };
    Question { ask: Some(body) }
}

fn controller_response(rng: &mut Rng) -> Answer {
    let refused = Refused {
        code: 42,
        why: "no".to_owned(),
    };
    let body = if rng.below(2) == 0 {
        ControllerReply::Refused(refused)
    } else {
        ControllerReply::Frame(rng.bytes(40).into())
    };
    let applied = 12;
    Answer {
        applied,
        told: Some(body),
    }
}

fn leadership_report(rng: &mut Rng) -> Leads {
    let entry = Led {
        topic: vec![5; 16].into(),
        partition: 2,
        epoch: 9,
        version: 3,
        in_sync: vec![1; rng.below(5)],
    };
    Leads {
        partitions: vec![entry; rng.below(20)],
    }
}

fn discovery(rng: &mut Rng) -> Seeking {
    Seeking {
        addresses: vec!["one:9093".to_owned(); rng.below(9)],
        only_joins: true,
        cluster_id: None,
        lacks_log: true,
    }
}

/// Recomputes the checksum of the first frame.
fn fix_checksums(input: &mut [u8]) {
    let Some((&mut FRAMES, frame)) = input.split_first_mut() else {
        return;
    };
    let Some(length) = frame.get(8..12) else {
        return;
    };
    let length = length
        .iter()
        .fold(0, |all, &byte| all << 8 | usize::from(byte));
    if let Some(covered) = frame.get(CHECKSUM_BYTES..PREFIX_BYTES.saturating_add(length)) {
        let sum = checksum(CrcAlgorithm::Crc32Iscsi, covered);
        let sum = u32::try_from(sum).unwrap_or_default();
        frame[..CHECKSUM_BYTES].copy_from_slice(&sum.to_be_bytes());
    }
}

fn check(input: &[u8]) {
    let Some((&kind, bytes)) = input.split_first() else {
        return;
    };

    let received = || Bytes::copy_from_slice(bytes);
    match kind {
        FRAMES => check_frames(bytes),
        HELLO => {
            if let Ok(hello) = with_default_limit(input, || Hello::decode(bytes)) {
                let again = Hello::decode(&hello.encode("")[10..]);
                assert_eq!(again, Ok(hello), "a hello round-trips");
            }
        }
        REQUEST => {
            let received = received();
            with_memory_limit(EXPANSION * input.len(), || Question::read(received));
        }
        RESPONSE => {
            let received = received();
            // The default limit suffices: a response comes only from a node that was sent a
            // request, and has no repeated fields.
            let response = with_default_limit(input, || Answer::decode(received)).ok();
            let applied = response.and_then(|response| response.controller_offset());
            assert!(
                applied.is_none_or(|at| at.value() >= 0),
                "no offset is negative"
            );
        }
        LEADERSHIP => {
            let received = received();
            let report = with_memory_limit(EXPANSION * input.len(), || read::<Leads>(received));
            for entry in report.iter().flat_map(|report| &report.partitions) {
                if let Some((partition, leading)) = entry.leading(BrokerId(1)) {
                    let again = Led::new(partition, &leading).leading(BrokerId(1));
                    assert_eq!(again, Some((partition, leading)), "a leader round-trips");
                }
            }
        }
        _ => {
            let received = received();
            with_memory_limit(EXPANSION * input.len(), || read::<Seeking>(received));
        }
    }
}

fn check_frames(bytes: &[u8]) {
    let mut buffer = BytesMut::from(bytes);
    let take = |pieces: &[Bytes]| Incoming::take(&mut pieces.concat()[..].into(), usize::MAX);
    while let Ok(Ok(incoming)) =
        with_default_limit(bytes, || Incoming::take(&mut buffer, FRAME_BYTES_MAX))
    {
        let is_equal = match incoming {
            Incoming::Replica(partition, message, _) => {
                let mut frame = ReplicaFrame::default();
                frame.encode(partition, &message);
                let pieces = Vec::from_iter(std::iter::once(frame.head.into()).chain(frame.body));
                matches!(take(&pieces), Ok(Ok(Incoming::Replica(to, again, _))) if to == partition && again == message)
            }
            Incoming::Other(frame) => {
                let Ok(received) = frame.read() else {
                    return;
                };
                let sent = match received.clone() {
                    FrameContent::Tell(subject, payload) => {
                        Outgoing::notification(subject, payload)
                    }
                    FrameContent::Ask(subject, id, payload) => {
                        Outgoing::request(subject, id, payload)
                    }
                    FrameContent::Answer(id, response) => Outgoing::response(id, response),
                };
                matches!(take(&sent.pieces), Ok(Ok(Incoming::Other(again))) if again.clone().read().as_ref() == Ok(&received))
            }
        };
        assert!(is_equal, "a frame round-trips");
    }
}
