//! A scripted race in a group's rebalance.
//!
//! A member joins while the group's assignment is being stored. Random runs rarely hit this window.

use bytes::Bytes;
use thalweg_coordinator::messages::{JoinRequest, Protocol, Reply, SyncRequest};
use thalweg_coordinator::{GroupConfig, ReplyToken, ShardLoader};
use thalweg_model::ErrorCode;

use crate::sequential_node::NOW;
use crate::violation::Violation;

/// Commits an assignment after the next rebalance has begun.
///
/// # Errors
/// The coordinator hands that assignment out.
pub fn commit_assignment_late() -> Result<(), Violation> {
    let config = GroupConfig {
        initial_rebalance_delay_ms: 0,
        ..GroupConfig::default()
    };

    let (mut shard, _) = ShardLoader::default().finish(NOW, config);
    let mut joined = shard.join(NOW, ReplyToken(1), &join(1), &());
    joined.replies.extend(shard.on_tick(NOW, NOW.wall).replies);
    let [(_, Reply::Join(leader))] = &joined.replies[..] else {
        return Err(Violation::new(
            "the first member joins",
            format!("{:?}", joined.replies),
        ));
    };

    let sync = SyncRequest {
        group: "g".into(),
        member: leader.member.clone(),
        instance: None,
        generation: leader.generation,
        protocol_type: None,
        protocol_name: None,
        assignments: vec![(leader.member.clone(), Bytes::from_static(b"all"))],
    };

    let mut appends = joined.appends;
    appends.extend(shard.sync(NOW, ReplyToken(2), &sync, &()).appends);
    appends.extend(shard.join(NOW, ReplyToken(3), &join(2), &()).appends);
    for append in appends {
        drop(shard.committed(NOW, append.id));
    }

    match &shard.sync(NOW, ReplyToken(4), &sync, &()).replies[..] {
        [(_, Reply::Sync(reply))] if reply.error == ErrorCode::RebalanceInProgress => Ok(()),
        other => Err(Violation::new(
            "a rebalance invalidates the assignment",
            format!("{other:?}"),
        )),
    }
}

fn join(member: u8) -> JoinRequest {
    JoinRequest {
        group: "g".into(),
        member: "".into(),
        instance: None,
        protocol_type: "consumer".into(),
        protocols: vec![Protocol {
            name: "range".into(),
            metadata: Bytes::new(),
        }],
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        api_version: 3,
        entropy: [member; 16],
    }
}
