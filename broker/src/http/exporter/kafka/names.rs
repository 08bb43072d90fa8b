//! The metric families that Apache Kafka dashboards use, and their meaning in this broker.

use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;

use super::groups::OffsetSample;
use super::partitions::PartitionSample;
use crate::http::exporter::families::{Family, Kind};
use crate::metrics::{Metrics, Traffic};

families! {
    REQUESTS Counter "kafka_network_requestmetrics_requests_total" ["request"] "Requests received.";
    REQUEST_ERRORS Counter "kafka_network_requestmetrics_errors_total" ["request" "error"] "Error codes in responses. Unlike Kafka's metric, it omits NONE.";
    REQUEST_TIMES Gauge "kafka_network_requestmetrics_totaltimems" ["request" "quantile"] "Request latency quantiles in milliseconds, over the last one to two minutes or the last two scrapes.";
    LISTENER_CONNECTIONS Gauge "kafka_server_socket_server_metrics_connection_count" ["listener" "networkProcessor"] "Open client connections.";
    NETWORK_IDLE Gauge "kafka_network_socketserver_networkprocessoravgidle_percent" [] "Mean idle fraction of the network threads since the last scrape, from 0 to 1. Without them, that of the shard thread.";
    HANDLER_IDLE Gauge "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent" [] "Idle fraction of the shard thread since the last scrape.";
    DISK_READ Gauge "kafka_server_kafkaserver_linux_disk_read_bytes" [] "Bytes that the process read from disk.";
    DISK_WRITTEN Gauge "kafka_server_kafkaserver_linux_disk_write_bytes" [] "Bytes that the process wrote to disk.";
    OFFLINE_DIRECTORIES Gauge "kafka_log_logmanager_offlinelogdirectorycount" [] "Always 0: a node stops when its log directory fails.";

    QUORUM_STATE Gauge "kafka_server_raftmetrics_current_state" ["current_state"] "Always 1; the label is the node's state in the metadata quorum: leader, follower or unattached.";
    QUORUM_LEADER Gauge "kafka_server_raftmetrics_current_leader" [] "Id of the controller, or -1.";
    QUORUM_VOTE Gauge "kafka_server_raftmetrics_current_vote" [] "Id of the node that this one voted for in the latest election, or -1.";
    QUORUM_EPOCH Gauge "kafka_server_raftmetrics_current_epoch" [] "Epoch of the controller.";
    QUORUM_HIGH_WATERMARK Gauge "kafka_server_raftmetrics_high_watermark" [] "High watermark of the metadata log.";
    QUORUM_END Gauge "kafka_server_raftmetrics_log_end_offset" [] "End offset of the metadata log on this node.";
    QUORUM_APPENDED Gauge "kafka_server_raftmetrics_append_records_rate" [] "Metadata records per second that the controller appended since the last scrape.";
    QUORUM_FETCHED Gauge "kafka_server_raftmetrics_fetch_records_rate" [] "Metadata records per second that a follower replicated since the last scrape.";
    QUORUM_COMMIT_TIME Gauge "kafka_server_raftmetrics_commit_latency_avg" [] "Average commit latency of the controller's latest changes, in milliseconds.";
    QUORUM_SENT Counter "kafka_server_raftchannelmetrics_request_total" [] "Raft messages of the metadata log sent.";
    QUORUM_RECEIVED Counter "kafka_server_raftchannelmetrics_response_total" [] "Raft messages of the metadata log received.";
    QUORUM_SENT_BYTES Counter "kafka_server_raftchannelmetrics_outgoing_byte_total" [] "Bytes of Raft messages of the metadata log sent.";
    QUORUM_RECEIVED_BYTES Counter "kafka_server_raftchannelmetrics_incoming_byte_total" [] "Bytes of Raft messages of the metadata log received.";

    MESSAGES_IN Counter "kafka_server_brokertopicmetrics_messagesin_total" ["topic"] "Produced records. Topic metrics have a sample for each topic with traffic since the start, and a total without a label.";
    BYTES_IN Counter "kafka_server_brokertopicmetrics_bytesin_total" ["topic"] "Bytes of produced batches.";
    BYTES_OUT Counter "kafka_server_brokertopicmetrics_bytesout_total" ["topic"] "Bytes of batches in Fetch responses.";
    PRODUCES Counter "kafka_server_brokertopicmetrics_totalproducerequests_total" ["topic"] "Produced batches: one for each partition in a Produce request.";
    FETCHES Counter "kafka_server_brokertopicmetrics_totalfetchrequests_total" ["topic"] "Partitions in Fetch responses.";
    FAILED_PRODUCES Counter "kafka_server_brokertopicmetrics_failedproducerequests_total" ["topic"] "Batches that could not be stored; as in Kafka, client errors do not count.";
    FAILED_FETCHES Counter "kafka_server_brokertopicmetrics_failedfetchrequests_total" ["topic"] "Partitions whose records could not be read.";

    LEADERS Gauge "kafka_server_replicamanager_leadercount" [] "Partitions that this node leads and serves.";
    REPLICAS Gauge "kafka_server_replicamanager_partitioncount" [] "Partitions that have a replica on this node.";
    UNDER_REPLICATED Gauge "kafka_server_replicamanager_underreplicatedpartitions" [] "Under-replicated partitions that this node leads. Replicas that a reassignment is adding do not count.";
    REASSIGNING Gauge "kafka_server_replicamanager_reassigningpartitions" [] "Partitions that this node leads and that are being reassigned.";
    UNDER_MIN_ISR Gauge "kafka_server_replicamanager_underminisrpartitioncount" [] "Partitions that this node leads whose ISR is smaller than `min.insync.replicas`.";
    AT_MIN_ISR Gauge "kafka_server_replicamanager_atminisrpartitioncount" [] "Partitions that this node leads whose ISR size equals `min.insync.replicas`.";

    CONTROLLERS Gauge "kafka_controller_kafkacontroller_activecontrollercount" [] "1 on the active controller, which alone reports the cluster-wide metrics.";
    OFFLINE Gauge "kafka_controller_kafkacontroller_offlinepartitionscount" [] "Offline partitions: those without a reachable leader.";
    TOPICS Gauge "kafka_controller_kafkacontroller_globaltopiccount" [] "Topics of the cluster.";
    PARTITIONS Gauge "kafka_controller_kafkacontroller_globalpartitioncount" [] "Partitions of the cluster.";
    ACTIVE_BROKERS Gauge "kafka_controller_kafkacontroller_activebrokercount" [] "Nodes that can be reached.";
    UNCLEAN_ELECTIONS Counter "kafka_controller_controllerstats_uncleanleaderelections_total" [] "Unclean leader elections that this controller has held.";
    BROKERS Gauge "kafka_brokers" [] "Nodes that can be reached.";
    BROKER_INFO Gauge "kafka_broker_info" ["id" "address"] "Always 1; the labels are the broker's id and advertised address.";
    TOPIC_PARTITIONS Gauge "kafka_topic_partitions" ["topic"] "Partitions of the topic.";

    REPLICAS_COUNT Gauge "kafka_cluster_partition_replicascount" ["topic" "partition"] "Replicas, on the leader; 0 on others, as in Kafka.";
    PARTITION_UNDER_MIN Gauge "kafka_cluster_partition_underminisr" ["topic" "partition"] "1 if the ISR is smaller than `min.insync.replicas`.";
    PARTITION_AT_MIN Gauge "kafka_cluster_partition_atminisr" ["topic" "partition"] "1 if the ISR size equals `min.insync.replicas`.";
    LOG_SIZE Gauge "kafka_log_log_size" ["topic" "partition"] "Bytes of the replica's segments.";
    LOG_START Gauge "kafka_log_log_logstartoffset" ["topic" "partition"] "Log start offset of the replica.";
    LOG_END Gauge "kafka_log_log_logendoffset" ["topic" "partition"] "Log end offset of the replica.";
    CURRENT_OFFSET Gauge "kafka_topic_partition_current_offset" ["topic" "partition"] "High watermark. Only the leader reports the `kafka_topic_partition_*` metrics.";
    OLDEST_OFFSET Gauge "kafka_topic_partition_oldest_offset" ["topic" "partition"] "Log start offset.";
    LEADER Gauge "kafka_topic_partition_leader" ["topic" "partition"] "Id of the leader.";
    LEADER_IS_PREFERRED Gauge "kafka_topic_partition_leader_is_preferred" ["topic" "partition"] "1 if the leader is the preferred replica.";
    PARTITION_REPLICAS Gauge "kafka_topic_partition_replicas" ["topic" "partition"] "Number of replicas.";
    IN_SYNC Gauge "kafka_topic_partition_in_sync_replica" ["topic" "partition"] "Size of the ISR.";
    IS_UNDER_REPLICATED Gauge "kafka_topic_partition_under_replicated_partition" ["topic" "partition"] "1 if the partition is under-replicated.";

    GROUP_MEMBERS Gauge "kafka_consumergroup_members" ["consumergroup"] "Members of the group, reported by its coordinator.";
    GROUP_OFFSET_SUM Gauge "kafka_consumergroup_current_offset_sum" ["consumergroup" "topic"] "Sum of the group's committed offsets in a topic.";
    GROUP_LAG_SUM Gauge "kafka_consumergroup_lag_sum" ["consumergroup" "topic"] "Sum of the group's consumer lag in a topic, if it is known for all partitions.";
    GROUP_OFFSET Gauge "kafka_consumergroup_current_offset" ["consumergroup" "topic" "partition"] "Committed offset.";
    GROUP_LAG Gauge "kafka_consumergroup_lag" ["consumergroup" "topic" "partition"] "Consumer lag: high watermark minus committed offset. Omitted if this node has no replica of the partition.";

    LEFT_OUT Gauge "thalweg_metrics_left_out" ["kind"] "Partitions and committed offsets whose samples are omitted because there are too many (`docs/reference/limits.md`).";
}

/// Metric families, each with the function that extracts its value.
type MetricTable<Source, Number> = &'static [(Family, fn(&Source) -> Number)];

/// The metrics that are reported for each topic and in total.
pub(super) const PER_TOPIC: MetricTable<Traffic, u64> = &[
    (MESSAGES_IN, |sample| sample.records_in.get()),
    (BYTES_IN, |sample| sample.bytes_in.get()),
    (BYTES_OUT, |sample| sample.bytes_out.get()),
    (PRODUCES, |sample| sample.batches_in.get()),
    (FETCHES, |sample| sample.fetches.get()),
    (FAILED_PRODUCES, |sample| sample.failed_in.get()),
    (FAILED_FETCHES, |sample| sample.failed_fetches.get()),
];

/// The totals for [`PER_TOPIC`], including deleted topics.
pub(super) fn topic_totals(metrics: &Metrics) -> [u64; PER_TOPIC.len()] {
    let (produce, fetch) = (&metrics.produce, &metrics.fetch);
    let failed = |api| {
        metrics
            .requests
            .errors_of(api, ErrorCode::KafkaStorageError)
    };
    [
        produce.records.get(),
        produce.bytes.get(),
        fetch.memory_bytes.get() + fetch.file_bytes.get(),
        produce.batches.get(),
        fetch.partitions.get(),
        failed(ApiKey::Produce),
        failed(ApiKey::Fetch),
    ]
}

/// The metrics of each partition. A function returns `None` where its metric does not apply.
pub(super) const PER_PARTITION: MetricTable<PartitionSample, Option<u64>> = &[
    (REPLICAS_COUNT, |sample| {
        sample.unless_view(sample.led.map_or(0, |leader| count(leader.replicas)))
    }),
    (PARTITION_UNDER_MIN, |sample| {
        sample.unless_view(sample.led.map_or(0, |leader| leader.is_under_min().into()))
    }),
    (PARTITION_AT_MIN, |sample| {
        sample.unless_view(sample.led.map_or(0, |leader| leader.is_at_min().into()))
    }),
    (LOG_SIZE, |sample| sample.unless_view(sample.gauges.bytes)),
    (LOG_START, |sample| {
        sample.unless_view(sample.gauges.log_start)
    }),
    (LOG_END, |sample| sample.unless_view(sample.gauges.log_end)),
    (CURRENT_OFFSET, |sample| {
        sample.led.map(|_| sample.gauges.high_watermark)
    }),
    (OLDEST_OFFSET, |sample| {
        sample.led.map(|_| sample.gauges.log_start)
    }),
    (LEADER, |sample| sample.led.map(|leader| leader.broker)),
    (LEADER_IS_PREFERRED, |sample| {
        sample.led.map(|leader| leader.is_preferred.into())
    }),
    (PARTITION_REPLICAS, |sample| {
        sample.led.map(|leader| count(leader.replicas))
    }),
    (IN_SYNC, |sample| {
        sample.led.map(|leader| count(leader.in_sync))
    }),
    (IS_UNDER_REPLICATED, |sample| {
        sample.led.map(|leader| leader.is_under_replicated().into())
    }),
];

/// The metrics of each committed offset.
pub(super) const PER_COMMITTED_OFFSET: MetricTable<OffsetSample, Option<u64>> = &[
    (GROUP_OFFSET, |sample| Some(sample.offset)),
    (GROUP_LAG, |sample| sample.lag),
];

fn count(value: usize) -> u64 {
    u64::try_from(value).unwrap_or(u64::MAX)
}
