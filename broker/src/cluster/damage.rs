//! Requests replacements for replicas that could not be opened; see [`thalweg_cluster::damage`].

use std::collections::BTreeSet;
use std::rc::Rc;

use thalweg_cluster::damage;
use thalweg_cluster::node_recovery::Event;
use tokio::time::{Instant, sleep};

use super::Cluster;
use crate::limits::{DAMAGE_REPLACEMENT_TIMEOUT, MAINTENANCE_INTERVAL};

/// Returns once the controller has replaced all replicas that were damaged at startup.
pub(super) async fn replace_damaged(cluster: Rc<Cluster>) {
    let mut deadline = Some(Instant::now() + DAMAGE_REPLACEMENT_TIMEOUT);
    loop {
        let (partitions, before) = cluster.partitions.with_shard(|shard| {
            let damaged = shard.damaged();
            damaged
                .map(|replica| (replica.partition, replica.directory.clone()))
                .collect::<(BTreeSet<_>, BTreeSet<_>)>()
        });
        if partitions.is_empty() {
            return;
        }
        let led = partitions
            .into_iter()
            .filter(|&partition| cluster.has_live_leader(partition));
        let led: BTreeSet<_> = led.collect();
        let (report, after) = cluster.partitions.with_shard(|shard| {
            let report = damage::report(shard, &cluster.follower.borrow(), |partition| {
                led.contains(&partition)
            });
            let after = shard.damaged().map(|replica| replica.directory.clone());
            (report, after.collect())
        });
        for directory in before.difference(&after) {
            tracing::warn!(
                "the damaged replica in {directory} was replaced; what is left of that folder can be deleted once the ISR is complete. After an unclean election, or if a node was restored from a backup, keep it: it may have the only copy of some records"
            );
            cluster.partitions.schedule_cleanup();
        }
        // Without a leader, a reported replica waits for its partner, which may never vote.
        let is_waiting = report.is_none() || led.is_empty();
        if let Some(report) = report {
            cluster.on_recovery_event(Event::Damaged { report, led });
        }
        if is_waiting && deadline.take_if(|at| *at <= Instant::now()).is_some() {
            report_irreplaceable(&cluster);
        }
        sleep(MAINTENANCE_INTERVAL).await;
    }
}

/// Stops the node if its journal would fill up.
fn report_irreplaceable(cluster: &Cluster) {
    let damaged: Vec<_> = cluster.partitions.with_shard(|shard| {
        let damaged = shard.damaged();
        damaged
            .map(|replica| (replica.cause.to_string(), replica.holds_journal))
            .collect()
    });
    for (cause, holds_journal) in damaged {
        let reason = format!(
            "{cause}, and no other replica leads the partition: start its other nodes if they are down. Otherwise restore the files and restart, run `thalweg cluster elect --unclean`, or delete the topic"
        );
        tracing::error!("{reason}");
        if holds_journal {
            cluster.lifecycle.fail(&reason);
        }
    }
}
