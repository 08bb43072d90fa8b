//! What dashboards for Apache Kafka ask for, and what it is here.

use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;

use super::groups::Position;
use super::partitions::Partition;
use crate::http::exporter::families::{Family, Kind};
use crate::metrics::{Metrics, Traffic};

families! {
    REQUESTS Counter "kafka_network_requestmetrics_requests_total" ["request"] "Requests received.";
    REQUEST_ERRORS Counter "kafka_network_requestmetrics_errors_total" ["request" "error"] "Error codes in answers; Kafka counts answers without an error, too.";
    REQUEST_TIMES Gauge "kafka_network_requestmetrics_totaltimems" ["request" "quantile"] "Milliseconds that so many of the requests took at most, of the last one or two minutes, or since the page before the last.";
    LISTENER_CONNECTIONS Gauge "kafka_server_socket_server_metrics_connection_count" ["listener" "networkProcessor"] "Open connections of clients.";
    NETWORK_IDLE Gauge "kafka_network_socketserver_networkprocessoravgidle_percent" [] "Share of its time, from 0 to 1, that the thread which does all the work had left since the last page.";
    HANDLER_IDLE Gauge "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent" [] "The same: it is the same thread.";
    DISK_READ Gauge "kafka_server_kafkaserver_linux_disk_read_bytes" [] "Bytes that the process had the disk read.";
    DISK_WRITTEN Gauge "kafka_server_kafkaserver_linux_disk_write_bytes" [] "Bytes that the process had the disk write.";
    OFFLINE_DIRECTORIES Gauge "kafka_log_logmanager_offlinelogdirectorycount" [] "Always 0: a node whose directory fails ends.";

    QUORUM_STATE Gauge "kafka_server_raftmetrics_current_state" ["current_state"] "Always 1; the label tells what the node is to the metadata log: leader, follower, or unattached where no leader is known.";
    QUORUM_LEADER Gauge "kafka_server_raftmetrics_current_leader" [] "Id of the controller, or -1.";
    QUORUM_VOTE Gauge "kafka_server_raftmetrics_current_vote" [] "Id of the node that got this one's vote in the latest election, or -1.";
    QUORUM_EPOCH Gauge "kafka_server_raftmetrics_current_epoch" [] "Epoch of the controller.";
    QUORUM_MARK Gauge "kafka_server_raftmetrics_high_watermark" [] "How far the metadata log is committed.";
    QUORUM_END Gauge "kafka_server_raftmetrics_log_end_offset" [] "Its end on this node.";
    QUORUM_APPENDED Gauge "kafka_server_raftmetrics_append_records_rate" [] "Records a second that the controller added since the last page.";
    QUORUM_FETCHED Gauge "kafka_server_raftmetrics_fetch_records_rate" [] "The same on the other nodes, which got them from it.";
    QUORUM_COMMIT_TIME Gauge "kafka_server_raftmetrics_commit_latency_avg" [] "Milliseconds that the controller's latest commands took on average until they were committed.";
    QUORUM_SENT Counter "kafka_server_raftchannelmetrics_request_total" [] "Messages about the metadata log to other nodes.";
    QUORUM_HEARD Counter "kafka_server_raftchannelmetrics_response_total" [] "Such messages of other nodes.";
    QUORUM_SENT_BYTES Counter "kafka_server_raftchannelmetrics_outgoing_byte_total" [] "Bytes of those to other nodes.";
    QUORUM_HEARD_BYTES Counter "kafka_server_raftchannelmetrics_incoming_byte_total" [] "Bytes of those of other nodes.";

    MESSAGES_IN Counter "kafka_server_brokertopicmetrics_messagesin_total" ["topic"] "Records that passed their checks. These seven have a sample for each topic that anything went through since the start, and one without a label for all.";
    BYTES_IN Counter "kafka_server_brokertopicmetrics_bytesin_total" ["topic"] "Bytes of their batches.";
    BYTES_OUT Counter "kafka_server_brokertopicmetrics_bytesout_total" ["topic"] "Bytes of batches in answers to consumers.";
    PRODUCES Counter "kafka_server_brokertopicmetrics_totalproducerequests_total" ["topic"] "Their batches: one for each partition in a Produce request.";
    FETCHES Counter "kafka_server_brokertopicmetrics_totalfetchrequests_total" ["topic"] "Partitions in answers to Fetch requests.";
    FAILED_PRODUCES Counter "kafka_server_brokertopicmetrics_failedproducerequests_total" ["topic"] "Batches that could not be stored; what a client did wrong does not count, as in Kafka.";
    FAILED_FETCHES Counter "kafka_server_brokertopicmetrics_failedfetchrequests_total" ["topic"] "Partitions whose records could not be read.";

    LEADERS Gauge "kafka_server_replicamanager_leadercount" [] "Partitions that this node leads and serves.";
    REPLICAS Gauge "kafka_server_replicamanager_partitioncount" [] "Partitions that have a replica on this node.";
    UNDER_REPLICATED Gauge "kafka_server_replicamanager_underreplicatedpartitions" [] "Partitions led here with a replica that is not in sync.";
    UNDER_MIN_ISR Gauge "kafka_server_replicamanager_underminisrpartitioncount" [] "Partitions led here with fewer replicas in sync than `min.insync.replicas`.";
    AT_MIN_ISR Gauge "kafka_server_replicamanager_atminisrpartitioncount" [] "Partitions led here with just as many.";

    CONTROLLERS Gauge "kafka_controller_kafkacontroller_activecontrollercount" [] "1 on the node that is the controller. From here to `kafka_topic_partitions` only that one tells anything.";
    OFFLINE Gauge "kafka_controller_kafkacontroller_offlinepartitionscount" [] "Partitions of the cluster without a leader that can be reached.";
    TOPICS Gauge "kafka_controller_kafkacontroller_globaltopiccount" [] "Topics of the cluster.";
    PARTITIONS Gauge "kafka_controller_kafkacontroller_globalpartitioncount" [] "Partitions of the cluster.";
    ACTIVE_BROKERS Gauge "kafka_controller_kafkacontroller_activebrokercount" [] "Nodes that can be reached.";
    UNCLEAN_ELECTIONS Counter "kafka_controller_controllerstats_uncleanleaderelections_total" [] "Always 0: nobody becomes leader without what was acknowledged.";
    BROKERS Gauge "kafka_brokers" [] "Nodes that can be reached.";
    BROKER_INFO Gauge "kafka_broker_info" ["id" "address"] "Always 1; the labels tell where clients find the node.";
    TOPIC_PARTITIONS Gauge "kafka_topic_partitions" ["topic"] "Partitions of the topic.";

    REPLICAS_COUNT Gauge "kafka_cluster_partition_replicascount" ["topic" "partition"] "Replicas, on the leader; 0 on others, as in Kafka.";
    PARTITION_UNDER_MIN Gauge "kafka_cluster_partition_underminisr" ["topic" "partition"] "1 if fewer replicas are in sync than `min.insync.replicas`.";
    PARTITION_AT_MIN Gauge "kafka_cluster_partition_atminisr" ["topic" "partition"] "1 if just as many are.";
    LOG_SIZE Gauge "kafka_log_log_size" ["topic" "partition"] "Bytes of the replica's segments.";
    LOG_START Gauge "kafka_log_log_logstartoffset" ["topic" "partition"] "First offset of the replica.";
    LOG_END Gauge "kafka_log_log_logendoffset" ["topic" "partition"] "Offset behind the last record of the replica.";
    CURRENT_OFFSET Gauge "kafka_topic_partition_current_offset" ["topic" "partition"] "High watermark: the end for consumers. This and what follows of a partition only its leader tells.";
    OLDEST_OFFSET Gauge "kafka_topic_partition_oldest_offset" ["topic" "partition"] "First offset.";
    LEADER Gauge "kafka_topic_partition_leader" ["topic" "partition"] "Id of the leader.";
    LEADER_IS_PREFERRED Gauge "kafka_topic_partition_leader_is_preferred" ["topic" "partition"] "1 if that is the first of its replicas.";
    PARTITION_REPLICAS Gauge "kafka_topic_partition_replicas" ["topic" "partition"] "Replicas.";
    IN_SYNC Gauge "kafka_topic_partition_in_sync_replica" ["topic" "partition"] "Replicas that are in sync.";
    IS_UNDER_REPLICATED Gauge "kafka_topic_partition_under_replicated_partition" ["topic" "partition"] "1 if a replica is not.";

    GROUP_MEMBERS Gauge "kafka_consumergroup_members" ["consumergroup"] "Members of the group. Groups are told of by the node that coordinates them.";
    GROUP_OFFSET_SUM Gauge "kafka_consumergroup_current_offset_sum" ["consumergroup" "topic"] "Sum of the group's positions in a topic.";
    GROUP_LAG_SUM Gauge "kafka_consumergroup_lag_sum" ["consumergroup" "topic"] "Sum of its lag in a topic, if all of it is known.";
    GROUP_OFFSET Gauge "kafka_consumergroup_current_offset" ["consumergroup" "topic" "partition"] "Committed position.";
    GROUP_LAG Gauge "kafka_consumergroup_lag" ["consumergroup" "topic" "partition"] "Offsets from there to the high watermark; left out where this node has no replica of the partition.";

    LEFT_OUT Gauge "thalweg_metrics_left_out" ["kind"] "Partitions and positions of groups that have no samples of their own because there are too many (`docs/limits.md`).";
}

/// Metrics, each with its number of one thing.
type Told<Of, Number> = &'static [(Family, fn(&Of) -> Number)];

/// What is told of each topic, and of all together.
pub(super) const PER_TOPIC: Told<Traffic, u64> = &[
    (MESSAGES_IN, |of| of.records_in.get()),
    (BYTES_IN, |of| of.bytes_in.get()),
    (BYTES_OUT, |of| of.bytes_out.get()),
    (PRODUCES, |of| of.batches_in.get()),
    (FETCHES, |of| of.fetches.get()),
    (FAILED_PRODUCES, |of| of.failed_in.get()),
    (FAILED_FETCHES, |of| of.failed_fetches.get()),
];

/// The same of all topics, those included that are gone.
pub(super) fn of_all_topics(metrics: &Metrics) -> [u64; PER_TOPIC.len()] {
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

/// What is told of each partition, if it is of that one.
pub(super) const PER_PARTITION: Told<Partition, Option<u64>> = &[
    (REPLICAS_COUNT, |of| {
        of.replica(of.led.map_or(0, |led| count(led.replicas)))
    }),
    (PARTITION_UNDER_MIN, |of| {
        of.replica(of.led.map_or(0, |led| led.is_under_min().into()))
    }),
    (PARTITION_AT_MIN, |of| {
        of.replica(of.led.map_or(0, |led| led.is_at_min().into()))
    }),
    (LOG_SIZE, |of| of.replica(of.here.bytes)),
    (LOG_START, |of| of.replica(of.here.log_start)),
    (LOG_END, |of| of.replica(of.here.log_end)),
    (CURRENT_OFFSET, |of| of.led.map(|_| of.here.high_watermark)),
    (OLDEST_OFFSET, |of| of.led.map(|_| of.here.log_start)),
    (LEADER, |of| of.led.map(|led| led.broker)),
    (LEADER_IS_PREFERRED, |of| {
        of.led.map(|led| led.is_preferred.into())
    }),
    (PARTITION_REPLICAS, |of| {
        of.led.map(|led| count(led.replicas))
    }),
    (IN_SYNC, |of| of.led.map(|led| count(led.in_sync))),
    (IS_UNDER_REPLICATED, |of| {
        of.led.map(|led| led.is_under_replicated().into())
    }),
];

/// What is told of each position of a group.
pub(super) const PER_POSITION: Told<Position, Option<u64>> = &[
    (GROUP_OFFSET, |of| Some(of.offset)),
    (GROUP_LAG, |of| of.lag),
];

fn count(of: usize) -> u64 {
    u64::try_from(of).unwrap_or(u64::MAX)
}
