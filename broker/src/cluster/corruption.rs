//! Repairs or replaces replicas in which damage is found at run time (ADR 0051).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::damage;
use thalweg_cluster::message::{self, ControllerCommand, Partitions};
use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_log::GroupId;
use thalweg_model::{BrokerId, TopicPartition};
use tokio::time::{Instant, sleep};

use super::{Cluster, range_repair};
use crate::limits::{
    MAINTENANCE_INTERVAL, REPAIR_BYTES_PER_SECOND, REPAIR_PAUSE_FACTOR, REPAIR_PAUSE_MIN,
    REPAIR_TIMEOUT,
};
use crate::partition::scrub::Pass;
use crate::peers::subjects;
use crate::task::spawn_local;

const INTACT: &[u8] = &[1];

/// Verifications for other nodes: `None` while one runs, then the time when the replica was found
/// intact.
type Verifications = RefCell<BTreeMap<GroupId, Option<Instant>>>;

/// A repair that has left damage.
struct Attempt {
    sources: Vec<BrokerId>,
    retry_at: Instant,
}

pub(super) fn listen(cluster: &Rc<Cluster>) {
    range_repair::listen(cluster);

    let (weak, verifications) = (Rc::downgrade(cluster), Rc::<Verifications>::default());
    cluster
        .peers
        .on_request(subjects::VERIFY_REPLICA, move |caller, request| {
            let cluster = weak.upgrade().filter(|_| caller.is_member);
            let ids = message::read::<Partitions>(request).and_then(|partitions| partitions.ids());
            let is_intact = cluster
                .zip(ids.and_then(|ids| ids.first().copied()))
                .is_some_and(|(cluster, id)| is_verified(cluster, &verifications, id));
            std::future::ready(Bytes::from_static(if is_intact { INTACT } else { &[] }))
        });
}

/// Whether a replica was recently verified as intact. If not, starts a verification unless one is
/// running.
fn is_verified(
    cluster: Rc<Cluster>,
    shared: &Rc<Verifications>,
    partition: TopicPartition,
) -> bool {
    let Some((group, _)) = cluster
        .partitions
        .with_shard(|shard| shard.local_replica(partition))
    else {
        return false;
    };
    let mut verifications = shared.borrow_mut();
    verifications.retain(|_, done| done.is_none_or(|at| at.elapsed() < REPAIR_PAUSE_MIN));
    if let Some(done) = verifications.get(&group) {
        return done.is_some();
    }

    verifications.insert(group, None);
    let shared = Rc::clone(shared);
    spawn_local(async move {
        let mut pass = Pass::begin(&cluster.partitions, group, REPAIR_BYTES_PER_SECOND);
        if pass.next_damage().await.is_none() && pass.is_complete() {
            shared.borrow_mut().insert(group, Some(Instant::now()));
        } else {
            shared.borrow_mut().remove(&group);
        }
    });
    false
}

/// Periodically repairs corrupt replicas, and replaces those that cannot be repaired.
pub(super) async fn repair_loop(cluster: Rc<Cluster>) {
    let mut attempts = BTreeMap::<GroupId, Attempt>::new();
    loop {
        sleep(MAINTENANCE_INTERVAL).await;
        let corrupt: BTreeMap<_, _> = cluster.partitions.with_shard(|shard| {
            let groups = shard.corrupt().map(|(group, _)| group);
            groups
                .filter_map(|group| Some((group, shard.partition_of(group)?)))
                .collect()
        });
        attempts.retain(|group, _| corrupt.contains_key(group));

        for (group, partition) in corrupt {
            let nodes = cluster
                .replica_brokers(partition)
                .into_iter()
                .map(|(_, node)| node);
            let mut sources: Vec<_> = nodes.collect();
            sources.retain(|&node| node != cluster.broker && cluster.is_live(node));
            if sources.is_empty() {
                continue;
            }

            let is_due = attempts.get(&group).is_none_or(|last| {
                last.retry_at <= Instant::now()
                    || sources.iter().any(|source| !last.sources.contains(source))
            });
            if is_due {
                let started = Instant::now();
                if range_repair::repair(&cluster, group, partition, &sources).await {
                    attempts.remove(&group);
                    continue;
                }
                let pause = started.elapsed() * REPAIR_PAUSE_FACTOR;
                let retry_at = Instant::now() + pause.max(REPAIR_PAUSE_MIN);
                let sources = sources.clone();
                attempts.insert(group, Attempt { sources, retry_at });
            }
            replace(&cluster, group, partition, &sources).await;
        }
    }
}

/// Replaces the local replica with a new one. Returns `None` if the partition still depends on it.
async fn replace(
    cluster: &Rc<Cluster>,
    group: GroupId,
    partition: TopicPartition,
    others: &[BrokerId],
) -> Option<()> {
    let own = cluster
        .partitions
        .with_shard(|shard| shard.log_end(group))?;
    let (mut ends, mut leader) = (Vec::new(), None);
    for &node in others {
        let end = cluster.fetch_log_ends(node, &[partition]).await?.get(0);
        if end
            .as_ref()
            .is_some_and(|replica| replica.leads && !replica.is_corrupt)
        {
            leader = Some(node);
        }
        ends.extend(end);
    }

    if partition == METADATA_PARTITION {
        // No controller orders these requests, so two damaged voters could leave at once.
        let is_only_one = !ends.iter().any(|end| end.is_corrupt);
        damage::term_if_replaceable(&own, own.voters.iter().copied(), &ends)
            .filter(|_| is_only_one)?;
        await_verification(cluster, leader?, partition).await?;
        cluster.rejoin("this node's metadata log is damaged");
        return Some(());
    }

    let corrupt = damage::replacement(&cluster.image(), (partition, &own), &ends)?;
    await_verification(cluster, leader?, partition).await?;
    if let Err(error) = cluster
        .request_controller(ControllerCommand::Corrupt(corrupt))
        .await
    {
        tracing::warn!(%error, "failed to report a damaged replica to the controller; retrying");
    }
    Some(())
}

/// Returns `None` until the leader has verified its whole replica. The leader may have undetected
/// damage in records of which this node has the last intact copy.
async fn await_verification(
    cluster: &Cluster,
    leader: BrokerId,
    partition: TopicPartition,
) -> Option<()> {
    let request = Partitions::of(&[partition]).encode_to_vec().into();
    let peers = &cluster.peers;
    let response = peers.request(leader, subjects::VERIFY_REPLICA, request, REPAIR_TIMEOUT);
    (response.await.ok()? == INTACT).then_some(())
}
