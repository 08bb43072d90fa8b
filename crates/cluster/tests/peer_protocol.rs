//! Golden bytes of version 1 of the peer protocol, which no release may change. Replica messages
//! have their own file in `replica`.
//!
//! `REWRITE_GOLDEN=1 cargo test -p thalweg-cluster` rewrites the file; only additions are allowed.

#![expect(clippy::unwrap_used, reason = "a test fails where a value is missing")]

use std::fmt::{Debug, Write as _};
use std::path::Path;

use bytes::{Bytes, BytesMut};
use prost::Message;
use thalweg_cluster::message::{
    Answer, ControllerCommand, ControllerReply, Forward, Join, Joined, Leads, Led, Moved,
    MovedPartition, Names, Nothing, ProducerIds, Question, Refused, Seeking, read,
};
use thalweg_cluster::peer::{
    ClusterName, ConnectionClass, FrameContent, Hello, Identity, Incoming, Outgoing, Purpose,
    ReplicaFrame, Subject,
};
use thalweg_model::{BrokerId, LogIndex, PartitionIndex, ReplicaId, Term, TopicPartition, Uuid};
use thalweg_replica::{PeerMessage, Rest};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

/// The lines of the file.
#[derive(Default)]
struct Golden(String);

impl Golden {
    fn add(&mut self, label: &str, bytes: &[u8]) {
        writeln!(self.0, "{label}\n  {}", hex(bytes)).unwrap();
    }

    /// Checks that a control message round-trips, and adds it.
    fn message<M: Message + Default + PartialEq + Debug>(&mut self, message: &M) {
        let bytes = Bytes::from(message.encode_to_vec());
        assert_eq!(read::<M>(bytes.clone()).as_ref(), Some(message));
        self.add(&format!("{message:?}"), &bytes);
    }
}

fn commands() -> Vec<ControllerCommand> {
    let frame = Bytes::from_static(b"request");
    vec![
        ControllerCommand::Join(Join {
            node: 3,
            directory: vec![7; 16].into(),
            address: "three:9093".to_owned(),
            role: 0,
            bucket: None,
            incarnation: Vec::new().into(),
            format: 0,
        }),
        ControllerCommand::Register(Bytes::from_static(b"record")),
        ControllerCommand::CreateTopics(Names {
            names: vec!["orders".to_owned()],
        }),
        ControllerCommand::ProducerIds(3),
        ControllerCommand::Forward(Forward {
            has_authorizer: false,
            listener: "PLAINTEXT".to_owned(),
            client: "10.0.0.1:4000".to_owned(),
            frame,
            principal: "User:alice".to_owned(),
        }),
        ControllerCommand::Moved(Moved {
            partitions: vec![MovedPartition {
                topic: vec![5; 16].into(),
                partition: 2,
                number: 4,
            }],
        }),
    ]
}

fn replies() -> Vec<ControllerReply> {
    vec![
        ControllerReply::Elsewhere(2),
        ControllerReply::Unknown("it may have happened".to_owned()),
        ControllerReply::Refused(Refused {
            code: 42,
            why: "no".to_owned(),
        }),
        ControllerReply::Done(Nothing {}),
        ControllerReply::Joined(Joined {
            cluster_id: "5L6g3nShT-eMCtK--X86sw".to_owned(),
            founding_id: vec![4; 16].into(),
            founder: 1,
            replica: 1 << 32 | 3,
        }),
        ControllerReply::ProducerIds(ProducerIds {
            first: 1_000,
            length: 1_000,
        }),
        ControllerReply::Frame(Bytes::from_static(b"answer")),
    ]
}

fn add_frames(golden: &mut Golden) {
    let partition = TopicPartition {
        topic: Uuid::from_bytes([5; 16]),
        partition: PartitionIndex(2),
    };
    let quiesce = PeerMessage::Rest(Rest {
        from: ReplicaId(1),
        to: ReplicaId(2),
        term: Term(3),
        last: LogIndex(9),
    });
    let take = |bytes: &[u8]| {
        Incoming::take(&mut BytesMut::from(bytes), 1_000)
            .unwrap()
            .unwrap()
    };
    let mut frame = ReplicaFrame::default();
    frame.encode(partition, &quiesce);
    golden.add(&format!("Replica({partition:?}, {quiesce:?})"), &frame.head);
    let received = take(&frame.head);
    assert_eq!(
        received,
        Incoming::Replica(partition, quiesce, received.bytes())
    );

    let payload = || Bytes::from_static(b"payload");
    let subject = Subject(7);
    for (frame, content) in [
        (
            Outgoing::notification(subject, payload()),
            FrameContent::Tell(subject, payload()),
        ),
        (
            Outgoing::request(subject, 6, payload()),
            FrameContent::Ask(subject, 6, payload()),
        ),
        (
            Outgoing::response(6, Some(payload())),
            FrameContent::Answer(6, Some(payload())),
        ),
        (Outgoing::response(6, None), FrameContent::Answer(6, None)),
    ] {
        let bytes = frame.pieces.concat();
        let Incoming::Other(received) = take(&bytes) else {
            panic!("{content:?} is taken for a replica's message");
        };
        assert_eq!(received.read().as_ref(), Ok(&content));
        golden.add(&format!("{content:?}"), &bytes);
    }
}

fn add_hellos(golden: &mut Golden) {
    let name = ClusterName {
        id: "5L6g3nShT-eMCtK--X86sw".to_owned(),
        founding: Uuid::from_bytes([4; 16]),
    };
    for (cluster, purpose) in [
        (Some(name.clone()), Purpose::Lane(ConnectionClass::Urgent)),
        (Some(name), Purpose::Lane(ConnectionClass::Bulk)),
        (None, Purpose::Question),
    ] {
        let identity = Identity {
            cluster,
            node: BrokerId(3),
            incarnation: Uuid::from_bytes([5; 16]),
            directory: Uuid::from_bytes([6; 16]),
        };
        let label = format!("Hello {{ identity: {identity:?}, purpose: {purpose:?} }}");
        let hello = Hello {
            version: 1,
            ..Hello::new(identity, purpose)
        };
        let bytes = hello.encode("");
        assert_eq!(Hello::decode(&bytes[10..]).as_ref(), Ok(&hello));
        golden.add(&label, &bytes);
    }
}

#[test]
fn messages_round_trip_and_match_the_golden_file() {
    let mut golden = Golden::default();
    add_hellos(&mut golden);
    add_frames(&mut golden);
    golden.message(&Seeking {
        addresses: vec!["one:9093".to_owned(), "two:9093".to_owned()],
        only_joins: true,
        cluster_id: Some("mine".to_owned()),
        lacks_log: false,
    });
    golden.message(&Seeking {
        lacks_log: true,
        ..Seeking::default()
    });

    golden.message(&Question::default());
    for command in commands() {
        golden.message(&Question { ask: Some(command) });
    }
    for reply in replies() {
        let reply = Some(reply);
        golden.message(&Answer {
            applied: 12,
            told: reply,
        });
    }
    golden.message(&Leads {
        partitions: vec![Led {
            topic: vec![5; 16].into(),
            partition: 2,
            epoch: 9,
            version: 3,
            in_sync: vec![1, 3],
        }],
    });

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/peer-protocol-1.txt");
    if std::env::var_os("REWRITE_GOLDEN").is_some() {
        std::fs::write(&path, &golden.0).unwrap();
    }
    assert_eq!(golden.0, std::fs::read_to_string(path).unwrap());
}
