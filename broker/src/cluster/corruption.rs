//! Has the replicas repaired or replaced in which damage is found while the node runs (ADR 0051).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::damage;
use thalweg_cluster::message::{self, Ask, Partitions};
use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_log::GroupId;
use thalweg_model::{BrokerId, TopicPartition};
use tokio::time::{Instant, sleep};

use super::{Cluster, range_repair};
use crate::limits::{
    REPAIR_BYTES_PER_SECOND, REPAIR_PAUSE_FACTOR, REPAIR_PAUSE_MIN, REPAIR_TIMEOUT, UPKEEP_EVERY,
};
use crate::partition::scrub::Pass;
use crate::peers::{RequestError, Subject};
use crate::task::spawn_local;

/// Asks a node to read the whole of one of [`Partitions`]. The request is repeated until the
/// response is [`INTACT`].
const VERIFY: Subject = Subject(18);

const INTACT: &[u8] = &[1];

/// The replicas that are being read for other nodes, and when those were done that are intact.
type Verifications = RefCell<BTreeMap<GroupId, Option<Instant>>>;

/// A repair that has left damage.
struct Attempt {
    sources: Vec<BrokerId>,
    retry_at: Instant,
}

pub(super) fn listen(cluster: &Rc<Cluster>) {
    range_repair::listen(cluster);

    let (weak, verifications) = (Rc::downgrade(cluster), Rc::<Verifications>::default());
    cluster.peers.on_request(VERIFY, move |caller, request| {
        let cluster = weak.upgrade().filter(|_| caller.is_member);
        let ids = message::read::<Partitions>(request).and_then(|asked| asked.ids());
        let is_intact = cluster
            .zip(ids.and_then(|ids| ids.first().copied()))
            .is_some_and(|(cluster, id)| is_verified(cluster, &verifications, id));
        std::future::ready(Bytes::from_static(if is_intact { INTACT } else { &[] }))
    });
}

/// Whether a replica was found intact a moment ago. If not, it is being read when this returns.
fn is_verified(cluster: Rc<Cluster>, all: &Rc<Verifications>, partition: TopicPartition) -> bool {
    let Some((group, _)) = cluster.partitions.with_shard(|shard| shard.held(partition)) else {
        return false;
    };
    let mut verifications = all.borrow_mut();
    verifications.retain(|_, done| done.is_none_or(|at| at.elapsed() < REPAIR_PAUSE_MIN));
    if let Some(done) = verifications.get(&group) {
        return done.is_some();
    }

    verifications.insert(group, None);
    let all = Rc::clone(all);
    spawn_local(async move {
        let mut pass = Pass::begin(&cluster.partitions, group, REPAIR_BYTES_PER_SECOND);
        if pass.next_damage().await.is_none() && pass.is_complete() {
            all.borrow_mut().insert(group, Some(Instant::now()));
        } else {
            all.borrow_mut().remove(&group);
        }
    });
    false
}

/// Runs as long as the node does.
pub(super) async fn keep_repairing(cluster: Rc<Cluster>) {
    let mut attempts = BTreeMap::<GroupId, Attempt>::new();
    loop {
        sleep(UPKEEP_EVERY).await;
        let corrupt: BTreeMap<_, _> = cluster.partitions.with_shard(|shard| {
            let groups = shard.corrupt().map(|(group, _)| group);
            groups
                .filter_map(|group| Some((group, shard.partition_of(group)?)))
                .collect()
        });
        attempts.retain(|group, _| corrupt.contains_key(group));

        for (group, partition) in corrupt {
            let homes = cluster.homes(partition).into_iter().map(|(_, node)| node);
            let mut sources: Vec<_> = homes.collect();
            sources.retain(|&node| node != cluster.broker && cluster.is_live(node));
            if sources.is_empty() {
                continue;
            }

            let is_due = attempts.get(&group).is_none_or(|last| {
                last.retry_at <= Instant::now()
                    || sources.iter().any(|of| !last.sources.contains(of))
            });
            if is_due {
                let begun = Instant::now();
                if range_repair::repair(&cluster, (group, partition), &sources).await {
                    attempts.remove(&group);
                    continue;
                }
                let pause = begun.elapsed() * REPAIR_PAUSE_FACTOR;
                let retry_at = Instant::now() + pause.max(REPAIR_PAUSE_MIN);
                let sources = sources.clone();
                attempts.insert(group, Attempt { sources, retry_at });
            }
            replace(&cluster, (group, partition), &sources).await;
        }
    }
}

/// Gives the replica up for a new one. None if the partition cannot do without it now.
async fn replace(
    cluster: &Rc<Cluster>,
    (group, partition): (GroupId, TopicPartition),
    others: &[BrokerId],
) -> Option<()> {
    let own = cluster
        .partitions
        .with_shard(|shard| shard.log_end(group))?;
    let (mut ends, mut leader) = (Vec::new(), None);
    for &node in others {
        let end = cluster.ends_of(node, &[partition]).await?.get(0);
        if end.as_ref().is_some_and(|of| of.leads && !of.is_corrupt) {
            leader = Some(node);
        }
        ends.extend(end);
    }

    if partition == METADATA_PARTITION {
        // No controller orders these requests, so two damaged voters could leave at once.
        let is_only_one = !ends.iter().any(|end| end.is_corrupt);
        damage::spare_in(&own, own.voters.iter().copied(), &ends).filter(|_| is_only_one)?;
        await_verification(cluster, leader?, partition).await?;
        cluster.rejoin("this node's metadata log is damaged");
        return Some(());
    }

    let corrupt = damage::replacement(&cluster.image(), (partition, &own), &ends)?;
    await_verification(cluster, leader?, partition).await?;
    if let Err(error) = cluster.ask_controller(Ask::Corrupt(corrupt)).await {
        tracing::warn!(%error, "failed to report a damaged replica to the controller; retrying");
    }
    Some(())
}

/// None until the leader has read all of its replica. It may have damage that it does not know of,
/// in records of which this node has the last intact copy.
async fn await_verification(cluster: &Cluster, leader: BrokerId, of: TopicPartition) -> Option<()> {
    let request = Partitions::of(&[of]).encode_to_vec().into();
    match cluster
        .peers
        .request(leader, VERIFY, request, REPAIR_TIMEOUT)
        .await
    {
        Ok(response) => (response == INTACT).then_some(()),
        // An earlier release cannot tell.
        Err(RequestError::NotHandled) => Some(()),
        Err(RequestError::NotSent | RequestError::Refused(_) | RequestError::Lost) => None,
    }
}
