//! Tests of membership changes.

use thalweg_consensus::{Group, GroupConfig, GroupState, Membership, Message};
use thalweg_log::LogConfig;
use thalweg_log::disk::SimDisk;
use thalweg_log::journal::JournalOptions;
use thalweg_model::{BrokerId, Now, PartitionIndex, ReplicaId, Tick, Timestamp, Uuid};
use thalweg_replica::{Effect, PartitionSpec, PeerMessage, Shard, ShardConfig};

const NOW: Now = Now {
    tick: Tick(1_000),
    wall: Timestamp(1_000_000),
};

/// Replica 1, on the first of three nodes.
fn spec() -> PartitionSpec {
    let voters = [1, 2, 3].map(|id| (ReplicaId(id), BrokerId(i32::try_from(id).unwrap())));
    PartitionSpec {
        topic: Uuid::from_bytes([1; 16]),
        topic_name: "orders".to_owned(),
        partition: PartitionIndex(0),
        replica: ReplicaId(1),
        voters: voters.to_vec(),
        config: LogConfig::default(),
        min_insync_replicas: 1,
    }
}

fn shard() -> Shard<SimDisk> {
    let config = ShardConfig {
        dir: "/data".into(),
        directory: Uuid::from_bytes([9; 16]),
        seed: 7,
        journal: JournalOptions::default(),
        manifest_bytes_min: 4_000,
    };
    Shard::open(SimDisk::new(1), config, NOW).unwrap()
}

/// Writes all of the shard's blocks. Returns the nodes that it sent messages to.
fn settle(shard: &mut Shard<SimDisk>) -> Vec<BrokerId> {
    let mut sent = Vec::new();
    loop {
        shard.flush(NOW);
        let effects = shard.take_effects(Vec::new());
        if effects.is_empty() {
            return sent;
        }
        for effect in effects {
            if let Effect::Send { to, .. } = &effect {
                sent.push(*to);
            }
            if let Effect::WriteBlock(job) = effect {
                shard.block_written(job.perform());
            }
        }
    }
}

/// The vote requests of a campaigning replica in a group of two.
fn request_for_votes(replica: ReplicaId, other: ReplicaId) -> Vec<Message> {
    let membership = Membership {
        voters: vec![other, replica],
        ..Membership::default()
    };
    let state = GroupState {
        membership,
        ..GroupState::default()
    };
    let mut group = Group::new(GroupConfig { replica, seed: 1 }, state);
    group.campaign();
    let work = group.work();
    [work.messages, work.messages_after_persist].concat()
}

#[test]
fn leaving_replica_gets_a_vote_response() {
    let mut shard = shard();
    let group = shard.add(spec(), NOW);
    settle(&mut shard);
    // Replica 4 replaced 2, and is being replaced by 5 on the third node.
    let locations = [(1, 1), (4, 2), (5, 3)].map(|(id, node)| (ReplicaId(id), BrokerId(node)));
    shard.reassign(group, &[1, 5].map(ReplicaId), &locations);
    for message in request_for_votes(ReplicaId(4), ReplicaId(1)) {
        let message = PeerMessage::Raft(message);
        shard.receive(BrokerId(2), spec().topic_partition(), message, NOW);
    }
    assert_eq!(settle(&mut shard), [BrokerId(2)]);
}
