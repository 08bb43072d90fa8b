//! The encoding of replica messages in version 1 of the peer protocol, which no release may change.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use bytes::Bytes;
use thalweg_consensus::{
    Group, GroupConfig, GroupState, HardState, Membership, MembershipChange, Message,
};
use thalweg_log::incoming::FilePosition;
use thalweg_log::{FileKind, SegmentState};
use thalweg_model::{
    LogIndex, Offset, PartitionIndex, ReplicaId, Term, Timestamp, TopicPartition, Uuid,
};
use thalweg_replica::{FilePart, FileRequest, PeerMessage, Rest};

const PARTITION: TopicPartition = TopicPartition {
    topic: Uuid::from_bytes([7; 16]),
    partition: PartitionIndex(3),
};

fn group(replica: u64, start: (LogIndex, Term)) -> Group {
    let config = GroupConfig {
        replica: ReplicaId(replica),
        seed: 1,
    };
    let membership = Membership {
        voters: [1, 2, 3].map(ReplicaId).into(),
        ..Membership::default()
    };
    let hard_state = HardState {
        commit: start.0,
        term: start.1,
        vote: None,
    };
    let state = GroupState {
        hard_state,
        membership,
        start,
        last: start.0,
        ..GroupState::default()
    };
    Group::new(config, state)
}

/// The group's outgoing messages. Its writes are durable immediately.
fn sent(group: &mut Group) -> Vec<Message> {
    let work = group.work();
    if work.wants_beginning {
        let end = (group.committed(), group.term());
        group.offer_snapshot(end, Bytes::from_static(b"the older part"));
    }
    if let Some(ready) = work.ready {
        group.persisted(ready);
    }
    [work.messages, work.messages_after_persist].concat()
}

/// The first message of each kind that three replicas exchange, one of which needs a snapshot.
fn raft_messages() -> Vec<Message> {
    let old = (LogIndex(4), Term(1));
    let mut groups = [group(1, old), group(2, old), group(3, Default::default())];
    groups[0].campaign();
    let mut seen = BTreeMap::new();
    for turn in 0..60 {
        if turn == 30 {
            let batch = Bytes::from_static(b"batches");
            groups[0].propose([batch].into_iter()).unwrap();
        }
        if turn == 40 {
            let change = MembershipChange {
                learners: vec![ReplicaId(4)],
                ..MembershipChange::default()
            };
            groups[0].change_members(&change).unwrap();
        }
        for at in 0..groups.len() {
            for message in sent(&mut groups[at]) {
                let summary = message.brief();
                let kind = summary.split(" in term").next().unwrap().to_owned();
                let entries: Vec<_> = message.entries().map(|entry| entry.kind).collect();
                seen.entry(format!("{kind} {entries:?}"))
                    .or_insert_with(|| message.clone());
                let to = usize::try_from(message.to().0 - 1).unwrap();
                if let Some(to) = groups.get_mut(to) {
                    to.step(message).unwrap();
                }
            }
        }
        groups[0].tick(|_| false);
    }

    seen.into_values().collect()
}

fn other_messages() -> [PeerMessage; 3] {
    let segment = SegmentState {
        base: Offset::new(40),
        bytes: 500,
        next_offset: Offset::new(45),
        first_index: LogIndex(5),
        entries: 5,
        offsets: 1,
        times: 2,
        aborted: 3,
        max_timestamp: Timestamp(7),
        max_timestamp_at: Offset::new(44),
        first_timestamp: Timestamp(6),
        indexed_timestamp: Timestamp::NONE,
        created: Timestamp(8),
        has_snapshot: true,
        compacted: None,
    };
    let place = FilePosition {
        segment,
        kind: FileKind::Times,
        position: 12,
    };
    let (from, to) = (ReplicaId(1), ReplicaId(2));
    [
        PeerMessage::FileRequest(FileRequest { from, to, place }),
        PeerMessage::FilePart(FilePart {
            from,
            to,
            place,
            total: 24,
            bytes: Bytes::from_static(b"part"),
        }),
        PeerMessage::Rest(Rest {
            from,
            to,
            term: Term(3),
            last: LogIndex(9),
        }),
    ]
}

fn messages() -> Vec<PeerMessage> {
    let raft = raft_messages().into_iter().map(PeerMessage::Raft);
    raft.chain(other_messages()).collect()
}

fn encode(message: &PeerMessage) -> (Bytes, Bytes) {
    let (mut head, mut body) = (Vec::new(), Vec::new());
    message.encode(PARTITION, &mut head, &mut body);
    (head.into(), body.concat().into())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

#[test]
fn messages_round_trip_and_match_the_golden_file() {
    let mut golden = String::new();
    for message in messages() {
        let (head, body) = encode(&message);
        let read = PeerMessage::decode(&head, body.clone());
        assert_eq!(read, Ok((PARTITION, message.clone())));
        writeln!(
            golden,
            "{}\n  {}\n  {}",
            message.brief(),
            hex(&head),
            hex(&body)
        )
        .unwrap();
    }

    for kind in [
        "MsgAppend ",
        "MsgAppendResponse ",
        "MsgAppendResponse refused",
        "MsgRequestVote ",
        "MsgRequestVoteResponse ",
        "MsgRequestPreVote ",
        "MsgRequestPreVoteResponse ",
        "MsgSnapshot ",
        "MsgHeartbeat ",
        "MsgHeartbeatResponse ",
    ] {
        assert!(golden.contains(kind), "no {kind}");
    }

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/peer-messages-1.txt");
    if std::env::var_os("REWRITE_GOLDEN").is_some() {
        std::fs::write(&path, &golden).unwrap();
    }
    assert_eq!(golden, std::fs::read_to_string(path).unwrap());
}

#[test]
fn truncated_or_overlong_messages_are_rejected() {
    for message in messages() {
        let (head, body) = encode(&message);
        for length in 0..head.len() {
            let short = PeerMessage::decode(&head.slice(..length), body.clone());
            assert!(short.is_err(), "{length} bytes of {}", message.brief());
        }
        let long = PeerMessage::decode(&[&head[..], &[0]].concat(), body.clone());
        assert!(long.is_err(), "{}", message.brief());
        let is_part = matches!(message, PeerMessage::FilePart(_));
        if !is_part {
            let long = PeerMessage::decode(&head, [&body[..], &[0]].concat().into());
            assert!(long.is_err(), "{}", message.brief());
        }
    }
}
