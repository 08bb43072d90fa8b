//! Every way in which clients' records enter a log, against every check of a producer's.

use thalweg_log::GroupId;
use thalweg_model::batch::{BatchBuilder, BatchOptions, CheckedBatch, NewRecord, ProducerStamp};
use thalweg_model::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_replica::{Acks, AppendError, LowSpace, MirrorError, Mirrored, Origin};

use super::node::{Cluster, now};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// Kafka, Fluvio and HTTP.
    Client,
    /// Transforms and dead letters.
    Derived,
    /// Links and edges.
    Mirror,
}

const WAYS: [Way; 3] = [Way::Client, Way::Derived, Way::Mirror];

/// A partition that the first node leads.
struct Partition {
    cluster: Cluster,
    group: GroupId,
    way: Way,
}

fn first_batch(producer: i64) -> CheckedBatch {
    let mut builder = BatchBuilder::new(BatchOptions {
        producer: Some(ProducerStamp {
            id: ProducerId(producer),
            epoch: ProducerEpoch(0),
            base_sequence: 0,
        }),
        ..BatchOptions::default()
    });
    builder.push(&NewRecord {
        timestamp: Timestamp(1_000_000),
        key: None,
        value: Some(b"v"),
        headers: &[],
    });
    builder.finish().unwrap()
}

impl Partition {
    fn new(way: Way, min_isr: usize, producers_max: [usize; 3]) -> Self {
        let mut cluster = Cluster::with_producers_max(producers_max);
        let group = cluster.add(0, min_isr);
        cluster.run(300);
        if way == Way::Mirror {
            cluster.nodes[0].shard.open_mirror(group).unwrap();
            cluster.run(50);
        }
        Self {
            cluster,
            group,
            way,
        }
    }

    /// Appends a producer's first batch, and waits for the result.
    fn write(&mut self, at: usize, producer: i64) -> Result<Offset, AppendError> {
        let (ticket, batch, group) = (self.cluster.ticket(), first_batch(producer), self.group);
        let shard = &mut self.cluster.nodes[at].shard;
        match self.way {
            Way::Client => shard.append(group, batch, Origin::CLIENT, Acks::All, ticket)?,
            Way::Derived => shard.append(group, batch, Origin::Derived, Acks::All, ticket)?,
            Way::Mirror => {
                let end = shard.mirror_status(group).unwrap().end;
                let mirrored = Mirrored {
                    expected_end: end,
                    source_start: Offset::ZERO,
                    batches: vec![batch.assign(end, LeaderEpoch::ZERO)],
                    end,
                };
                let appended = shard.append_mirrored(group, &mirrored, ticket);
                if let Err(MirrorError::Refused(error)) = appended {
                    return Err(error);
                }
                assert_eq!(appended, Ok(true));
            }
        }
        (self.cluster).run_until("the append ends", |it| it.outcome(at, ticket).is_some());
        self.cluster.outcome(at, ticket).unwrap()
    }

    fn count_producers(&mut self) {
        let tick = now(self.cluster.ms).tick;
        for node in &mut self.cluster.nodes {
            node.shard.limit_producers(tick);
        }
    }
}

#[test]
fn every_way_needs_min_insync_replicas_before_and_after_the_append() {
    for way in WAYS {
        let mut it = Partition::new(way, 3, [100; 3]);
        assert_eq!(it.write(0, 0), Ok(Offset::ZERO), "{way:?}");
        it.cluster.kill(2, false);
        assert_eq!(
            it.write(0, 1),
            Err(AppendError::NotEnoughReplicasAfterAppend),
            "{way:?}"
        );
        assert_eq!(
            it.write(0, 2),
            Err(AppendError::NotEnoughReplicas),
            "{way:?}"
        );

        // A retry of a batch that the log already has must not pass for a success either.
        let (ticket, end) = (it.cluster.ticket(), Offset::new(2));
        let confirmed = it.cluster.nodes[0]
            .shard
            .confirm(it.group, end, Acks::All, ticket);
        assert_eq!(confirmed, Err(AppendError::NotEnoughReplicas), "{way:?}");
    }
}

#[test]
fn every_way_needs_free_space() {
    for way in WAYS {
        let mut it = Partition::new(way, 1, [100; 3]);
        let full = Err(AppendError::Write("the disk is full".to_owned()));
        // All nodes are short of space, so that the leader has no one to hand over to.
        for (space, expected) in [
            (LowSpace::Everywhere, full),
            (LowSpace::Nowhere, Ok(Offset::ZERO)),
        ] {
            let time = now(it.cluster.ms);
            for node in &mut it.cluster.nodes {
                node.shard.set_low_space(space.clone(), time);
            }
            assert_eq!(it.write(0, 0), expected, "{way:?}");
        }
    }
}

#[test]
fn every_way_needs_memory_for_a_new_producer() {
    for way in WAYS {
        let mut it = Partition::new(way, 1, [8; 3]);
        for producer in 0..8 {
            assert_eq!(it.write(0, producer), Ok(Offset::new(producer)), "{way:?}");
        }
        it.count_producers();
        assert_eq!(it.write(0, 8), Err(AppendError::Overloaded), "{way:?}");
    }
}

#[test]
fn a_follower_keeps_recent_producers_and_has_its_leader_refuse_new_ones() {
    let mut it = Partition::new(Way::Client, 3, [100, 8, 100]);
    for producer in 0..20 {
        assert!(!it.cluster.nodes[1].shard.is_crowded());
        assert_eq!(it.write(0, producer), Ok(Offset::new(producer)));
        it.count_producers();
    }
    assert!(it.cluster.nodes[1].shard.is_crowded());
    it.cluster.nodes[0].shard.on_peer_crowded(BrokerId(2), true);
    assert_eq!(it.write(0, 20), Err(AppendError::Overloaded));

    let (group, time) = (it.group, now(it.cluster.ms));
    let next = Some(thalweg_model::ReplicaId(2));
    assert!(
        it.cluster.nodes[0]
            .shard
            .transfer_leadership(group, next, time)
    );
    it.cluster.run(300);
    assert_eq!(it.write(1, 0), Ok(Offset::ZERO), "the retry is stored once");
}
