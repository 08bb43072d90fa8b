//! The metadata log, as Kafka's controllers tell of theirs.

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_replica::ReplicaGauges;

use super::names;
use crate::http::exporter::Exporter;
use crate::http::exporter::exposition::Exposition;

/// Writes what there is of it.
pub(super) fn write(exporter: &Exporter, page: &mut Exposition) {
    let leading = exporter.cluster.leading(METADATA_PARTITION);
    let leads = leading
        .as_ref()
        .is_some_and(|leading| leading.broker == exporter.cluster.node_id());
    let state = match &leading {
        Some(_) if leads => "leader",
        Some(_) => "follower",
        None => "unattached",
    };
    let group = exporter.cluster.metadata_group();
    let here = group.and_then(|group| exporter.partitions.replica_gauges(group));
    let of = |number: fn(ReplicaGauges) -> u64| here.map_or(0, number);
    page.family(names::QUORUM_STATE).sample(&[state], 1);
    let leader = leading.as_ref().map_or(-1, |leading| leading.broker.0);
    page.one(names::QUORUM_LEADER, leader);
    let vote = here.and_then(|here| here.vote).map_or(-1, |vote| vote.0);
    page.one(names::QUORUM_VOTE, vote);
    let epoch = leading.map_or(0, |leading| leading.epoch.value());
    page.one(names::QUORUM_EPOCH, epoch);
    page.one(names::QUORUM_MARK, of(|here| here.high_watermark));
    page.one(names::QUORUM_END, of(|here| here.log_end));

    let metrics = &exporter.metrics.quorum;
    let growth = metrics.growth(exporter.clock.tick(), of(|here| here.log_end));
    let (appended, fetched) = if leads { (growth, 0.0) } else { (0.0, growth) };
    page.one(names::QUORUM_APPENDED, appended);
    page.one(names::QUORUM_FETCHED, fetched);
    let commit_ms = metrics.commit_time().as_secs_f64() * 1_000.0;
    page.one(names::QUORUM_COMMIT_TIME, commit_ms);
    let traffic = &exporter.peers.metadata_log;
    page.one(names::QUORUM_SENT, traffic.sent.get());
    page.one(names::QUORUM_HEARD, traffic.received.get());
    page.one(names::QUORUM_SENT_BYTES, traffic.sent_bytes.get());
    page.one(names::QUORUM_HEARD_BYTES, traffic.received_bytes.get());
}
