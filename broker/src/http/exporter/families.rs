//! The broker's own metric families: name, type, labels and help text. A test keeps
//! `docs/reference/metrics.md` in sync with this list.

/// The Prometheus metric type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http::exporter) enum Kind {
    /// It only grows while the process lives.
    Counter,
    /// It goes up and down.
    Gauge,
    /// Counts observations in buckets.
    Histogram,
}

impl Kind {
    pub(in crate::http::exporter) const fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// A metric family: the samples that share a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http::exporter) struct Family {
    pub(in crate::http::exporter) name: &'static str,
    pub(in crate::http::exporter) kind: Kind,
    pub(in crate::http::exporter) labels: &'static [&'static str],
    pub(in crate::http::exporter) help: &'static str,
}

macro_rules! families {
    ($($id:ident $kind:ident $name:literal [$($label:literal)*] $help:literal;)*) => {
        $(pub(in crate::http::exporter) const $id: Family = Family {
            name: $name,
            kind: Kind::$kind,
            labels: &[$($label),*],
            help: $help,
        };)*

        #[cfg(test)]
        /// Every family, in the order in which they are shown.
        pub(in crate::http::exporter) const ALL: &[Family] = &[$($id),*];
    };
}

families! {
    BUILD Gauge "thalweg_build_info" ["version"] "Always 1; the label is the version.";
    UPTIME Gauge "thalweg_uptime_seconds" [] "Time since the process started.";
    WITHHELD Gauge "thalweg_metrics_withheld" [] "1 if this page lacks the series that name topics, groups, links or edges, because the scraper has not [signed in](security.md#metrics).";

    CONNECTIONS Gauge "thalweg_connections" [] "Open client connections.";
    ACCEPTED Counter "thalweg_connections_accepted_total" [] "Connections that were accepted.";
    ENDED Counter "thalweg_connections_ended_total" ["reason"] "Closed connections by reason: client disconnect, idle timeout, rejected request, stalled transfer or storage error.";
    RECEIVED_BYTES Counter "thalweg_network_received_bytes_total" [] "Bytes received from clients.";
    SENT_BYTES Counter "thalweg_network_sent_bytes_total" [] "Bytes sent to clients.";
    SEND_STALLS Counter "thalweg_network_send_stalls_total" [] "Times that a response waited for a full socket send buffer.";
    REQUEST_MEMORY Gauge "thalweg_large_requests_bytes" [] "Memory held by requests larger than 64 KiB that are being received or processed.";

    SHARD_UTILIZATION Gauge "thalweg_shard_utilization_ratio" [] "Fraction of the time since the last scrape in which the shard thread ran or waited for a core, from 0 to 1. Near 1, the node needs more [network threads or less load](sizing.md#cpu).";
    SHARD_STALL Gauge "thalweg_shard_stall_seconds" ["cause"] "The longest time in the last one to two minutes for which one request or task kept the shard thread from all others. The cause is an API or a background task, whose name may change between releases.";
    SHARD_STALL_CPU Gauge "thalweg_shard_stall_cpu_seconds" ["cause"] "The same in CPU time. If it is much lower, the thread waited for a core or a disk.";
    ELECTIONS Counter "thalweg_elections_total" [] "Elections that this node has won, including planned transfers of leadership. The first election of a new partition does not count.";
    PEER_TIMEOUTS Counter "thalweg_peer_timeouts_total" [] "Times that another node counted as down because its heartbeats stopped on an open connection.";
    THREAD_CPU Counter "thalweg_thread_cpu_seconds_total" ["thread"] "CPU time of the shard thread and of each network thread.";
    THREAD_CONNECTIONS Gauge "thalweg_network_thread_connections" ["thread"] "Connections of clients and peers on each network thread.";

    REQUESTS Counter "thalweg_requests_total" ["api"] "Requests received.";
    REQUEST_DURATION Histogram "thalweg_request_duration_seconds" ["api"] "Time from the last byte of a request until its response is queued; for Fetch this includes the requested wait.";
    REQUEST_ERRORS Counter "thalweg_request_errors_total" ["api" "error"] "Error codes in responses, one for each failed topic, partition, group or other part.";

    PRODUCE_BATCHES Counter "thalweg_produce_batches_total" [] "Produced record batches that passed validation.";
    PRODUCE_RECORDS Counter "thalweg_produce_records_total" [] "Produced records that passed validation.";
    PRODUCE_BYTES Counter "thalweg_produce_bytes_total" [] "Stored bytes of produced batches.";
    PRODUCE_STAGE Histogram "thalweg_produce_stage_seconds" ["stage"] "Stages of acknowledged Produce requests. check: validation and ordering. queue: waiting for the journal write. journal: that write. acknowledge: from its end to the response.";

    FETCH_BYTES Counter "thalweg_fetch_bytes_total" ["source"] "Bytes of record batches in Fetch responses, by source: memory or segment files.";
    FETCH_STAGE Histogram "thalweg_fetch_stage_seconds" ["stage"] "Stages of Fetch requests. read: the first read of the partitions. wait: waiting for fetch.min.bytes.";
    FETCHES_WAITING Gauge "thalweg_fetches_waiting" [] "Fetch requests that are waiting for records or their timeout.";
    FETCH_SESSIONS Gauge "thalweg_fetch_sessions" [] "Cached fetch sessions.";
    TAIL_CACHE Gauge "thalweg_tail_cache_bytes" [] "Newest batches kept in memory for consumers at the end of the log.";

    APPENDS_PENDING Gauge "thalweg_appends_pending_bytes" [] "Bytes of accepted batches that are waiting for a journal write.";
    JOURNAL_IN_FLIGHT Gauge "thalweg_journal_blocks_in_flight" [] "Journal block writes in flight.";
    JOURNAL_WRITE Histogram "thalweg_journal_write_seconds" [] "Commit latency: the durable write of one journal block, including the sync of segments that it references.";
    JOURNAL_BLOCK_BYTES Histogram "thalweg_journal_block_bytes" [] "Sizes of journal blocks.";
    JOURNAL_BLOCK_ENTRIES Histogram "thalweg_journal_block_entries" [] "Entries in one journal block: the appends and Raft state changes that share a write.";
    JOURNAL_BULK Counter "thalweg_journal_bulk_bytes_total" [] "Bytes of batches that were written once: synced in their segments, with only a reference in the journal.";
    JOURNAL_RING Gauge "thalweg_journal_ring_bytes" [] "Size of the journal's files.";
    JOURNAL_FREE Gauge "thalweg_journal_free_bytes" [] "Free space in the journal's files.";
    WRITE_CACHE_BATCHES Counter "thalweg_write_cache_batches_total" [] "Batches that [write caching](write-caching.md) has acknowledged before their sync.";
    PROBLEMS Gauge "thalweg_problems" ["kind"] "Problems of this node by kind: cannot_write, cannot_accept, wrong_clock, second_cluster and no_controller (0 or 1), each expired_certificate, each broken_link to a running node, and its restored (waiting for another node), damaged_replica, diverged_replica and quarantined_replica replicas. The controller adds voters_changing (0 or 1), and the partitions with a rack_violation, and each offline_partition that needs an operator.";
    BALANCER_MOVES Gauge "thalweg_balancer_moves" [] "Running and queued moves of the balancer; 0 on all nodes but the controller.";
    BALANCER_STALLS Gauge "thalweg_balancer_stalls" [] "Causes that hold up the balancer, which `thalweg cluster balance` names; 0 on all nodes but the controller.";
    CHECKPOINT Histogram "thalweg_checkpoint_seconds" [] "Checkpoint steps: each syncs the segments of up to 256 partitions and updates the manifest.";



    COMPACTIONS Counter "thalweg_compactions_total" ["outcome"] "Compaction passes over a partition, completed or failed.";
    COMPACTION_BYTES Counter "thalweg_compaction_bytes_total" ["kind"] "Bytes of compaction. keys: read to build the offset map. before, after: size of the rewritten segments.";
    COMPACTION_DUE Gauge "thalweg_compaction_due_bytes" [] "Dirty bytes of partitions with cleanup.policy=compact that are eligible for compaction.";

    TIERED_BYTES Counter "thalweg_tiered_bytes_total" ["kind"] "Bytes uploaded to and downloaded from tiered storage.";
    TIERED_FAILURES Counter "thalweg_tiered_failures_total" ["kind"] "Failed uploads, downloads and deletions of tiered storage; they are retried.";
    TIERED_WAITING Gauge "thalweg_tiered_waiting_bytes" [] "Bytes of topics with remote.storage.enable=true that are not in the bucket yet.";

    LINK_PARTITIONS Gauge "thalweg_link_partitions" ["link" "topic" "state"] "Partitions of mirror topics that this node leads: mirroring, paused, stopped, failed or promoting.";
    LINK_LAG Gauge "thalweg_link_lag_records" ["link" "topic"] "Offsets of those partitions that are not copied, as of the source's last response.";
    LINK_LAG_BYTES Gauge "thalweg_link_lag_bytes" ["link" "topic"] "That lag times the average size of the copied records.";
    LINK_BYTES Counter "thalweg_link_copied_bytes_total" ["link" "topic"] "Bytes of batches that this node copied from the source.";
    LINK_RECORDS Counter "thalweg_link_copied_records_total" ["link" "topic"] "Records in those batches, transaction markers included.";
    LINK_ERRORS Counter "thalweg_link_errors_total" ["link" "topic"] "Failed attempts to copy a partition, including those caused by a leader change.";
    LINK_MISSED Counter "thalweg_link_missed_offsets_total" ["link" "topic"] "Offsets that the source deleted before this node could copy them.";

    TRANSFORM_READ Counter "thalweg_transform_records_read_total" ["topic" "kind"] "Records that entered a [transform](transforms.md#counters). The kind is produce, view or client.";
    TRANSFORM_PASSED Counter "thalweg_transform_records_passed_total" ["topic" "kind"] "Records that left a transform.";
    TRANSFORM_FILTERED Counter "thalweg_transform_records_filtered_total" ["topic" "kind"] "Records that a filter or dedup dropped.";
    TRANSFORM_FAILED Counter "thalweg_transform_records_failed_total" ["topic" "kind"] "Records that a transform could not read, or rejected alone or with their batch.";
    TRANSFORM_ERROR Gauge "thalweg_transform_last_error_timestamp_seconds" ["topic" "kind"] "Time of a transform's last error, in seconds since 1970, or 0.";

    EDGE_BACKLOG Gauge "thalweg_edge_backlog_bytes" [] "On an edge node: bytes that are not forwarded yet.";
    EDGE_BUDGET Gauge "thalweg_edge_budget_bytes" [] "On an edge node: thalweg.edge.budget.bytes.";
    EDGE_FORWARDED Counter "thalweg_edge_forwarded_bytes_total" [] "On an edge node: bytes that the core has confirmed.";
    EDGE_DROPPED Gauge "thalweg_edge_dropped_offsets" [] "On an edge node: offsets of its current topics that were deleted before they were forwarded.";
    EDGE_ERRORS Counter "thalweg_edge_errors_total" [] "On an edge node: failed attempts to forward a partition; they are retried.";
    EDGE_STOPPED Gauge "thalweg_edge_stopped_partitions" [] "On an edge node: partitions whose last attempt failed.";
    EDGE_CONTACT Gauge "thalweg_edge_last_contact_seconds" [] "On an edge node: time since the core last accepted a request, or since the start.";
    CORE_CONTACT Gauge "thalweg_core_last_contact_seconds" ["edge"] "On a core: time since this node last accepted a request of an edge.";

    TELEMETRY_DROPPED Counter "thalweg_telemetry_dropped_total" ["kind"] "Dropped audit events, client pushes, OTLP requests, spans and records for the metrics topic.";

    TOPICS Gauge "thalweg_topics" [] "Topics of the cluster.";
    PARTITIONS Gauge "thalweg_partitions" [] "Partitions with a replica on this node, internal topics included.";
    PARTITIONS_LED Gauge "thalweg_partitions_led" [] "Partitions that this node leads and serves.";
    GROUPS Gauge "thalweg_groups" ["state"] "Groups that this node's coordinators have loaded.";
    OPEN_SEGMENTS Gauge "thalweg_segment_files_open" [] "Segment files that are kept open.";
    VOLUME Gauge "thalweg_data_volume_bytes" [] "Size of the data volume.";
    VOLUME_FREE Gauge "thalweg_data_free_bytes" [] "Space on the data volume that is available to the broker.";

    MEMORY_LIMIT Gauge "thalweg_memory_limit_bytes" [] "The node's [memory limit](limits.md#memory).";
    MEMORY Gauge "thalweg_memory_bytes" ["use"] "Memory of large requests, unsent responses, pending appends, the tail_cache and producers. The last is an estimate.";
    PRODUCER_IDS Gauge "thalweg_producer_ids" [] "Producer ids of all replicas on this node. A producer counts once in each partition.";
    PRODUCER_IDS_LIMIT Gauge "thalweg_producer_ids_limit" [] "The number of producer ids at which new producers are refused.";
    PRODUCERS_EVICTED Counter "thalweg_producer_ids_evicted_total" ["reason"] "Producer ids that were [evicted for memory](limits.md#producers): idle or oldest.";
    PRODUCERS_REFUSED Counter "thalweg_producer_batches_refused_total" [] "Batches of new producers that got a retriable error at that limit.";
    CERTIFICATE_EXPIRY Gauge "thalweg_certificate_expiry_timestamp_seconds" ["listener" "certificate"] "When a listener's own certificate expires, and the first issuer in its keystore, in seconds since 1970.";

    CPU Counter "process_cpu_seconds_total" [] "CPU time of the process, user and system.";
    RESIDENT Gauge "process_resident_memory_bytes" [] "Resident memory of the process.";
    VIRTUAL Gauge "process_virtual_memory_bytes" [] "Address space of the process.";
    OPEN_FDS Gauge "process_open_fds" [] "Open file descriptors.";
    MAX_FDS Gauge "process_max_fds" [] "Limit of open file descriptors.";
    THREADS Gauge "process_threads" [] "Threads of the process.";
    START_TIME Gauge "process_start_time_seconds" [] "Start time of the process, in seconds since 1970.";
}
