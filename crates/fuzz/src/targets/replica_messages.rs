//! Fuzzes the Raft messages between replicas.

use bytes::Bytes;
use thalweg_replica::PeerMessage;

use super::{Target, no_checksum};
use crate::{Rng, with_memory_limit};

/// Memory per input byte: a 13-byte entry becomes a struct of about 100 bytes, and a membership
/// change is encoded again.
const EXPANSION: usize = 32;

pub(super) const PEERS: Target = Target {
    name: "peer-messages",
    make: generate,
    repair: no_checksum,
    take: check,
};

/// An input is the header's length, the header, and the body.
fn generate(rng: &mut Rng) -> Vec<u8> {
    let mut head = vec![7; 16];
    head.extend(3_i32.to_be_bytes());
    let kind = u8::try_from(1 + rng.below(10)).unwrap_or(1);
    head.extend([1, kind, 0]);
    // From, to, term, index, log term, commit index, commit term, reject hint.
    for number in [1_u64, 2, 9, 40, 7, 39, 7, 0] {
        head.extend(number.to_be_bytes());
    }

    let mut body = Vec::new();
    let entry = |head: &mut Vec<u8>, kind: u8, bytes: usize| {
        head.push(kind);
        head.extend(8_u64.to_be_bytes());
        head.extend(u32::try_from(bytes).unwrap_or(0).to_be_bytes());
    };

    if kind == 1 {
        head.extend(3_u32.to_be_bytes());
        entry(&mut head, 1, 0);
        let batch = 1 + rng.below(300);
        entry(&mut head, 0, batch);
        body = rng.bytes(batch);
        entry(&mut head, 2, 13);
        head.extend([2, 0, 0, 1, 2]);
        head.extend(5_u64.to_be_bytes());
    }

    if kind == 7 {
        for number in [40_u64, 7, 0] {
            head.extend(number.to_be_bytes());
        }
        head.extend([0, 0, 1]);
        head.extend(2_u64.to_be_bytes());
        head.extend([0; 6]);
        head.extend([0, 0, 0, 2, 5, 5]);
    }
    let mut input = u16::try_from(head.len())
        .unwrap_or(u16::MAX)
        .to_be_bytes()
        .to_vec();
    input.extend(head);
    input.extend(body);
    input
}

fn check(input: &[u8]) {
    let Some((length, rest)) = input.split_first_chunk::<2>() else {
        return;
    };
    let length = usize::from(u16::from_be_bytes(*length)).min(rest.len());
    let (head, body) = rest.split_at(length);
    let (head, body) = (Bytes::copy_from_slice(head), Bytes::copy_from_slice(body));
    let read = with_memory_limit(EXPANSION * input.len(), || PeerMessage::decode(&head, body));
    if let Ok((partition, message)) = read {
        let (mut head, mut body) = (Vec::new(), Vec::new());
        message.encode(partition, &mut head, &mut body);
        let again = PeerMessage::decode(&head, body.concat().into());
        assert_eq!(again, Ok((partition, message)), "the message round-trips");
    }
}
