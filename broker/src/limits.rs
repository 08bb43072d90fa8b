//! The broker's fixed limits, timeouts and intervals.

use std::time::Duration;

use thalweg_model::limits::UNDECLARED_UNCOMPRESSED_BYTES_MAX;

/// In-flight requests per connection. Kafka's clients send at most 5 by default; librdkafka up to a
/// million, which then wait in the socket.
pub(crate) const REQUESTS_IN_FLIGHT_MAX: usize = 64;

/// How long a client waits for its token's signing key to be fetched. Kafka's clients allow 30 s
/// for a connection.
pub(crate) const JWKS_FETCH_TIMEOUT: Duration = Duration::from_secs(6);

/// The largest JWKS document; some have 20 KiB.
pub(crate) const JWKS_BYTES_MAX: u64 = 1 << 20;

/// The minimum time between two JWKS requests to a provider, whatever tokens clients present.
pub(crate) const JWKS_FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How long a request waits for a coordinator to load. Loading takes milliseconds unless the log is
/// long, and then clients retry.
pub(crate) const COORDINATOR_LOAD_TIMEOUT: Duration = Duration::from_millis(500);

/// The delay before a failed write of transaction markers is retried.
pub(crate) const MARKER_RETRY: Duration = Duration::from_millis(100);

/// The initial size of a connection's read buffer. It doubles as data arrives.
pub(crate) const READ_BUFFER_BYTES: usize = 16 << 10;

/// The smallest read buffer, for a connection that sends small requests one at a time.
pub(crate) const READ_BUFFER_BYTES_MIN: usize = 512;

/// The read size for a connection that has sent this much before: eight of Kafka's default batches
/// with one system call.
pub(crate) const READ_CHUNK_BYTES: usize = 128 << 10;

/// The smallest pooled buffer, and the step between pooled sizes. The allocator reuses smaller ones
/// by itself.
pub(crate) const POOLED_BUFFER_BYTES_MIN: usize = 64 << 10;

/// The largest pooled buffer: Kafka's producer sends requests of at most 1 MiB by default.
pub(crate) const POOLED_BUFFER_BYTES_MAX: usize = 1280 << 10;

/// The total size of pooled buffers: what the tail cache holds (32 MiB of records), plus half as
/// much for unused space, other request data and requests being received. They are in use nearly
/// all the time.
pub(crate) const POOLED_BYTES_MAX: usize = 48 << 20;

/// The same on an edge node, whose tail cache is small.
pub(crate) const EDGE_POOLED_BYTES_MAX: usize = 3 << 20;

/// The frame size that is not counted against the memory for large requests.
pub(crate) const UNCOUNTED_REQUEST_BYTES: usize = 64 << 10;

/// The buffer space that an idle connection keeps: none, so that 10,000 idle connections stay
/// small.
pub(crate) const IDLE_BUFFER_BYTES: usize = 0;

/// Bytes of large requests being received or processed, over all connections: a little more than
/// two of Kafka's largest requests of 100 MiB. One request at a time may be completed above it.
pub(crate) const REQUEST_BYTES_MAX: usize = 256 << 20;

/// How often a connection that waits for that memory tries again.
pub(crate) const REQUEST_BUDGET_RETRY: Duration = Duration::from_millis(50);

/// The default maximum of network threads: with zstd, about this many keep the shard thread busy
/// (ADR 0045).
pub(crate) const NETWORK_THREADS_DEFAULT_MAX: usize = 8;

/// A socket is not read while this many bytes of its requests wait for their session.
pub(crate) const READ_AHEAD_BYTES: usize = 256 << 10;

/// A smaller response is not counted against the memory for responses on its way to the socket.
pub(crate) const UNCOUNTED_RESPONSE_BYTES: usize = 1 << 10;

/// A visit of a connection ends after the request during which this time passes, and the connection
/// then counts as heavy. Receiving or appending a request of 1 kB takes a twentieth of it.
pub(crate) const LIGHT_VISIT_TIME: Duration = Duration::from_micros(100);

/// The time of a round for light connections. Replication runs between the rounds.
pub(crate) const LIGHT_ROUND_TIME: Duration = Duration::from_millis(2);

/// The same for heavy ones. What they receive in this time is still in the processor's cache when
/// it is validated.
pub(crate) const HEAVY_ROUND_TIME: Duration = Duration::from_millis(1);

/// Topics for which one connection's batches are inspected on its network thread; beyond that the
/// list starts again.
pub(crate) const INSPECTED_TOPICS_MAX: usize = 4096;

/// No further request is read while more than this many bytes wait for the disk: 16 ms of a journal
/// that writes 1 GB/s.
pub(crate) const APPENDS_WAITING_BYTES_HIGH: usize = 16 << 20;

/// Batches of about this uncompressed size are validated on another thread, because they would
/// block the shard thread for 10 to 20 ms.
pub(crate) const LARGE_BATCH_BYTES: u64 = UNDECLARED_UNCOMPRESSED_BYTES_MAX;

/// How often to check whether a timed-out append is durable on the local disk: about ten writes of
/// a fast disk, and a hundredth of a slow disk's stall.
pub(crate) const LOCAL_DURABILITY_POLL: Duration = Duration::from_millis(5);

/// A delayed group commit starts once this many bytes are pending: half of what Kafka's producer
/// has in flight, so that the other half arrives during the write.
pub(crate) const GROUP_COMMIT_BYTES: usize = 512 << 10;

/// The longest delay of a group commit; the runtime's timer adds up to a millisecond.
pub(crate) const GROUP_COMMIT_DELAY_MAX: Duration = Duration::from_micros(2_500);

/// Group commits are delayed only from this append rate on, 128 MB/s. The delay then collects
/// several requests, and a client that sends this much wants throughput.
pub(crate) const GROUP_COMMIT_BYTES_PER_MICROSECOND_MIN: u64 = 128;

/// The shortest window over which that rate is measured, so that a slower but bursty client is not
/// delayed.
pub(crate) const GROUP_COMMIT_RATE_WINDOW: Duration = Duration::from_millis(50);

/// File extents shorter than this are read and sent from memory: below it `sendfile` costs more
/// than the copy (measured, see the performance notes).
pub(crate) const SENDFILE_BYTES_MIN: u64 = 32 << 10;

/// The same for records that are also in the tail cache. Finding, probing and sending their extent
/// takes about eight system calls.
pub(crate) const TAIL_SENDFILE_BYTES_MIN: u64 = 128 << 10;

/// Bytes loaded into the page cache at once for a lagging consumer: 1 MiB, which a disk of 1 GB/s
/// reads in a millisecond.
pub(crate) const COLD_WINDOW_BYTES: usize = 1 << 20;

/// The distance between the probes that check whether a window is in the page cache. Each is a
/// system call, and a gap that they miss costs one or two of the kernel's read-ahead windows.
pub(crate) const COLD_PROBE_BYTES: usize = 256 << 10;

/// Responses that are read ahead after one has waited for the disk. Then a miss has to show that
/// this is still needed.
pub(crate) const COLD_RESPONSES: u16 = 1024;

/// How far a response's extents are read ahead, in multiples of their length: this fetch, the next,
/// and two more, because the shard thread reads the batch header behind a fetch while the previous
/// read-ahead is still running.
pub(crate) const READ_AHEAD_FETCHES: u64 = 4;

/// Threads of a blocking pool that read ahead at once. Each waits for one file at a time.
pub(crate) const READ_AHEAD_JOBS: usize = COLD_READERS_MAX / 2;

/// Bytes of a file that are encrypted at a time for a TLS client.
pub(crate) const TLS_FILE_CHUNK_BYTES: usize = 64 << 10;

/// How often certificate files are checked for changes.
pub(crate) const CERTIFICATES_CHECK: Duration = Duration::from_secs(1);

/// Threads that make signatures for TLS.
pub(crate) const HANDSHAKE_THREADS: usize = 2;

/// Clients that may wait for them: as many as may wait to be accepted.
pub(crate) const HANDSHAKES_WAITING_MAX: usize = 10_000;

/// Decompressed size of a batch whose schema ids are checked on the shard thread, and of one that
/// can be checked at all.
#[cfg(feature = "http-api")]
pub(crate) const SCHEMA_BATCH_BYTES_INLINE: usize = 4 << 20;
#[cfg(feature = "http-api")]
pub(crate) const SCHEMA_BATCH_BYTES_MAX: usize = 256 << 20;

/// The bytes that the shard thread decompresses or parses for one request: about 10 ms with gzip.
pub(crate) const INLINE_VALIDATION_BYTES_MAX: u64 = 4 << 20;

/// The requests that are validated or recompressed at once. The rest of the pool serves the disk.
pub(crate) const VALIDATION_JOBS_MAX: usize = COLD_READERS_MAX / 2;

/// The topics that are created or reconfigured without a pause, at about 0.1 ms each.
pub(crate) const TOPICS_PER_STEP: usize = 200;

/// The topics that one change of the metadata deletes, at about 0.02 ms each with five groups' offsets.
pub(crate) const DELETED_TOPICS_PER_STEP: usize = 500;

/// The replicas that are created, reassigned or removed without a pause. Creating one takes about 0.04 ms.
pub(crate) const REPLICAS_PER_STEP: usize = 256;

/// A Produce request with more partitions than this is decoded in one step and appended in another.
pub(crate) const INLINE_PRODUCE_PARTITIONS_MAX: usize = 2_000;

/// A larger request is decoded, authorized and handled in separate steps.
pub(crate) const INLINE_REQUEST_BYTES_MAX: usize = 64 << 10;

/// A response with more entries than this is encoded on another thread.
pub(crate) const INLINE_RESPONSE_ENTRIES_MAX: usize = 20_000;

/// Threads that wait for cold reads: enough to keep a disk busy.
pub(crate) const COLD_READERS_MAX: usize = 8;

/// Connections waiting to be accepted: 10,000 clients may come back at once.
pub(crate) const ACCEPT_BACKLOG: i32 = 4096;

/// Pause after the process ran out of descriptors, so that accepting does not spin.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A connection is closed if a partly transferred request or response stalls for this long, or for
/// its idle timeout. Clients give up sooner: their requests time out after 30 s.
pub(crate) const TRANSFER_STALL_MAX: Duration = Duration::from_secs(60);

/// The minimum rate of such a transfer once the allowed stall time has passed. At 1 KiB/s a default
/// batch of 16 KiB would take 16 s.
pub(crate) const TRANSFER_BYTES_PER_SECOND_MIN: u64 = 1 << 10;

/// A connection's requests are not processed while it has more than this many bytes of unsent
/// responses. A client that does not read therefore holds at most this plus one response.
pub(crate) const RESPONSE_BYTES_HIGH: usize = 32 << 10;

/// Above this many bytes of responses in memory, over all connections, records are sent from files
/// only. It is twice the tail cache, whose buffers most responses share.
pub(crate) const RESPONSE_MEMORY_BYTES_MAX: usize = 64 << 20;

/// While that memory is used up, a fetch returns records of this many partitions. Each keeps a file
/// open until it is sent.
pub(crate) const PARTITIONS_FROM_FILES_MAX: usize = 32;

/// Unsent bytes that a connection may hold, however short of memory the node is.
pub(crate) const SMALL_RESPONSE_BYTES: usize = 64 << 10;

/// How long a client may leave a larger response unread while the node is short of memory.
pub(crate) const UNREAD_RESPONSE_CHECK: Duration = Duration::from_secs(2);

/// How long a shutdown waits for the syncs of cached records, before it transfers leaderships.
pub(crate) const SHUTDOWN_CACHE_TIMEOUT: Duration = Duration::from_secs(3);

/// Memory for records that wait for their segments, which 16,384 replicas reach. The journal holds as
/// much between two checkpoints, and a start after a crash replays it.
pub(crate) const MANY_PARTITIONS_BUFFER_BYTES_MAX: usize = 512 << 20;

/// The window over which a node with two cores measures its shard thread: a few scheduler ticks.
pub(crate) const RELIEF_WINDOW: Duration = Duration::from_millis(15);

/// The share of a window from which that thread counts as saturated. The disk threads interrupt it.
pub(crate) const RELIEF_BUSY_PERCENT: u32 = 80;

/// The longest time over which the load of the second core is averaged.
pub(crate) const RELIEF_MEMORY: Duration = Duration::from_secs(1);

/// The windows that it takes to move all connections.
pub(crate) const RELIEF_STEPS: usize = 8;

/// Slices handed to one vectored write: Linux takes 1,024.
pub(crate) const WRITE_SLICES_MAX: usize = 64;

/// The upper bound of a fetch's wait time. Kafka has none, but clients use 500 ms and have no use
/// for more than a day.
pub(crate) const FETCH_WAIT_MAX: Duration = Duration::from_secs(24 * 3600);

/// How long a `read_committed` request waits for the sync of cached records. Clients give up on a
/// request after 30 s.
pub(crate) const CACHED_SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// A fetch session that is unused for this long may be evicted: Kafka's default.
pub(crate) const FETCH_SESSION_IDLE: Duration = Duration::from_secs(120);

/// How often a fetch session reads its idle partitions anyway. The shard does not report everything
/// that a response can tell, such as a replica in the client's rack that has caught up.
pub(crate) const FETCH_SESSION_REFRESH: Duration = Duration::from_secs(2);

/// Bytes of a partition that are read for one share fetch. A member acquires about 500 records at a
/// time, and reading further would be wasted.
pub(crate) const SHARE_FETCH_BYTES_MAX: usize = 256 << 10;

/// Partitions that one member of a share group may read at a node: 30 bytes each, for as long as
/// its session lasts.
pub(crate) const SHARE_SESSION_PARTITIONS_MAX: usize = 20_000;

/// Partitions that get their own samples in `/metrics`. This many make 260,000 lines and 18 MB.
pub(crate) const METRICS_PARTITIONS_MAX: usize = 20_000;

/// Committed offsets that get their own samples.
pub(crate) const METRICS_COMMITTED_OFFSETS_MAX: usize = 100_000;

/// Partitions that a scrape samples before it yields: about 100 µs.
pub(crate) const METRICS_STEP: usize = 256;

/// Bytes that a scrape writes before it yields: also about 100 µs.
pub(crate) const METRICS_CHUNK_BYTES: usize = 64 << 10;

/// Concurrent scrapes. One or two are usual, and each takes up to 100 KiB of memory plus 200 bytes
/// per partition and committed offset.
pub(crate) const METRICS_REQUESTS_MAX: usize = 16;

/// Connections to one HTTP listener; more wait.
pub(crate) const HTTP_CONNECTIONS_MAX: usize = 1_000;

/// The largest header section of an HTTP request: tokens, cookies and cursors take a few kilobytes.
pub(crate) const HTTP_HEAD_BYTES_MAX: usize = 64 << 10;

/// How long `/readyz` waits for leaderless partitions. A new partition gets a leader within
/// milliseconds, and Kubernetes waits a second for the response.
pub(crate) const READINESS_TIMEOUT: Duration = Duration::from_millis(500);

/// How long an HTTP connection may be idle, its client not read, or its client send after the last
/// response.
pub(crate) const HTTP_STALL_MAX: Duration = Duration::from_secs(30);

/// An empty journal block is written this long after the newest one, unless another follows first.
/// That is at most ten small writes a second, and none while nothing is produced.
pub(crate) const EMPTY_BLOCK_DELAY: Duration = Duration::from_millis(100);

/// The least and the most descriptors for everything but accepted connections and the logs' files:
/// listeners, outgoing connections, locks, and directories that are being synced.
pub(crate) const OTHER_DESCRIPTORS: std::ops::RangeInclusive<usize> = 48..=512;

/// How often to check that the data directory still exists.
pub(crate) const DIRECTORY_CHECK: Duration = Duration::from_secs(1);

/// Partitions whose active segment each of those checks looks for: about a millisecond of work.
pub(crate) const DIRECTORY_CHECK_PARTITIONS: usize = 512;

/// Bytes of records and file chunks queued for one peer: half a second of a 1 Gbit/s link. Further
/// messages are dropped, which replicas notice, rather than buffered for thousands of replicas.
pub(crate) const PEER_BULK_BYTES_MAX: usize = 64 << 20;

/// Bytes of votes, requests and responses queued for one peer: 80,000 messages of 100 bytes, for as
/// many partitions.
pub(crate) const PEER_URGENT_BYTES_MAX: usize = 8 << 20;

/// The largest request or notification that has priority over records: 0.5 ms of a 1 Gbit/s link.
pub(crate) const PEER_URGENT_PAYLOAD_BYTES_MAX: usize = 64 << 10;

/// The largest piece of a message that is copied to join its neighbours. That costs less than another
/// slice in a write.
pub(crate) const PEER_COPIED_BYTES_MAX: usize = 2 << 10;

/// The initial size of a peer connection's receive buffer.
pub(crate) const PEER_READ_BYTES: usize = 64 << 10;

/// A peer's frame up to this size is allocated at once. For a larger one, the buffer grows as data
/// arrives.
pub(crate) const PEER_TRUSTED_FRAME_BYTES_MAX: usize = 4 << 20;

/// Bytes read from one peer before yielding to others.
pub(crate) const PEER_TURN_BYTES: usize = 1 << 20;

/// A network thread stops reading from a peer that has this many bytes queued for the shard thread.
pub(crate) const PEER_READ_AHEAD_BYTES: usize = 4 << 20;

/// The timeout for connecting to a peer.
pub(crate) const PEER_DIAL_TIME_MAX: Duration = Duration::from_secs(1);

/// The timeout for a peer's hello. A starting node may be busy for a moment.
pub(crate) const PEER_HELLO_TIME_MAX: Duration = Duration::from_secs(3);

/// How long a peer's host may be silent before its connection is closed. A new connection succeeds
/// as soon as the host is reachable, whereas the kernel would retransmit on the old one at ever
/// longer intervals.
pub(crate) const PEER_SILENCE_MAX: Duration = Duration::from_secs(3);

/// Pause before a peer is dialled again, doubled each time up to [`PEER_REDIAL_MAX`]. It ends when
/// the peer dials this node.
pub(crate) const PEER_REDIAL_MIN: Duration = Duration::from_millis(20);

/// See [`PEER_REDIAL_MIN`].
pub(crate) const PEER_REDIAL_MAX: Duration = Duration::from_secs(1);

/// Largest SASL message between nodes: a user name and a password, or a SCRAM proof.
pub(crate) const PEER_SASL_BYTES_MAX: usize = 8 << 10;

/// Connections to the peer port that have not sent their hello yet. A cluster of this many nodes
/// may start at once.
pub(crate) const PEER_UNIDENTIFIED_MAX: usize = 256;

/// In-flight requests per peer connection.
pub(crate) const PEER_REQUESTS_MAX: usize = 1_024;

/// How much a peer message may exceed the largest client request, which it may forward or
/// replicate: 1 MiB for the state at the start of a log, and as much again.
pub(crate) const PEER_OVERHEAD_BYTES_MAX: usize = 2 << 20;

/// How long a command waits for the leaders of the partitions that it created: many times the
/// duration of an election.
pub(crate) const NEW_LEADERS_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node waits for a controller before it reports that there is none: enough for many
/// elections.
pub(crate) const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a Streams heartbeat waits for its application's topics: less than the usual heartbeat
/// interval.
pub(crate) const STREAMS_TOPICS_TIMEOUT: Duration = Duration::from_secs(4);

/// How often a node checks for a controller when it is not notified of a change.
pub(crate) const CONTROLLER_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Partitions in one leadership update: about 40 bytes each.
pub(crate) const LEADERSHIPS_PER_MESSAGE: usize = 1_000;

/// How long a joining node waits for the previous holder of its id to go down: four times the
/// failure detection time.
pub(crate) const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(2);

/// How long after the loss of a leader a client's request waits for a new one: enough for a few
/// elections.
pub(crate) const ELECTION_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// How long a peer may take to respond to a ping: a few times the failure detection time.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// How often the peer's liveness is checked during a ping: a fraction of an election's duration.
pub(crate) const LIVENESS_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long a stopping node waits for its leadership transfers. An election takes tens of
/// milliseconds.
pub(crate) const SHUTDOWN_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a stopping node keeps rejecting requests for the partitions that it transferred, so
/// that clients learn the new leaders.
pub(crate) const SHUTDOWN_REDIRECT_PERIOD: Duration = Duration::from_millis(50);

/// How long a stopping node waits for its last responses to complete and reach the clients.
pub(crate) const SHUTDOWN_DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

/// How often a node checks for completed reassignments. The delay, about that of an election, is
/// negligible for them.
pub(crate) const REASSIGNMENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a damaged replica waits for another to lead its partition before an error directs the
/// operator to restore it.
pub(crate) const DAMAGE_REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a node looks for partitions that have lost one of two replicas. It adds to their
/// failover time.
pub(crate) const TAKEOVER_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a node waits for another to report its log ends.
pub(crate) const LOG_ENDS_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a node remembers what it can salvage, for the operator to repeat an election.
pub(crate) const REMAINS_REPORT_LIFE: Duration = Duration::from_secs(3_600);

/// How long a node keeps the scan of a partition's remains after it last lent from them.
pub(crate) const LENDER_IDLE_MAX: Duration = Duration::from_secs(60);

/// How often a node that is still scanning them is asked again.
pub(crate) const LENDER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How often the controller checks for broker changes, to replace lost replicas. Other background
/// checks use it too.
pub(crate) const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

/// How often a node checks which partitions lack a majority. It logs them after two equal results,
/// which allows for many elections.
pub(crate) const OFFLINE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Offline partitions that are named in one log line.
pub(crate) const OFFLINE_PARTITIONS_LOGGED_MAX: usize = 10;

/// How long a request for a preferred election waits for the new leaders. A leader abandons a
/// failed transfer after 1.5 s.
pub(crate) const PREFERRED_ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Leadership transfers that a node starts at once. Each pauses its partition for a few
/// milliseconds.
pub(crate) const LEADER_TRANSFERS_AT_ONCE: usize = 50;

/// The pause between two rounds of leadership transfers.
pub(crate) const LEADER_TRANSFER_PAUSE: Duration = Duration::from_millis(100);

/// Bytes in one partition's transform queue: about 40 ms of work for a module. Above it, further
/// Produce requests to that partition are held back.
pub(crate) const TRANSFORM_QUEUE_BYTES_MAX: usize = 4 << 20;

/// Bytes in all transform queues. An empty queue always accepts one batch.
pub(crate) const TRANSFORM_QUEUES_TOTAL_BYTES_MAX: usize = 64 << 20;

/// Bytes of batches in one job for a transform thread: 10 to 20 ms in a module.
pub(crate) const TRANSFORM_JOB_BYTES: usize = 1 << 20;

/// The minimum time between two of the controller's comparisons of the bucket with the tiered
/// topics.
pub(crate) const TIER_COMPARE_PAUSE: Duration = Duration::from_millis(50);

/// How much longer than two task intervals a starting node waits for the owner of its objects.
pub(crate) const TIER_CLAIM_MARGIN: Duration = Duration::from_secs(1);

/// Concurrent segment uploads to tiered storage. Each is read, scanned and sent by one thread.
pub(crate) const TIER_UPLOADS_AT_ONCE: usize = 2;

/// Concurrent range reads from the bucket: 250 MB/s, at 30 ms for a chunk of 1 MiB.
pub(crate) const TIER_READS_AT_ONCE: usize = 8;

/// The size of a chunk, the batches that are fetched together. Reading a single record costs this
/// much, and the chunk index of a 1 GiB segment takes 24 KiB.
pub(crate) const TIER_CHUNK_BYTES: u64 = 1 << 20;

/// Chunks that are prefetched ahead of a reader.
pub(crate) const TIER_PREFETCH_CHUNKS: usize = 3;

/// Bytes read at a time while a segment is scanned for upload.
pub(crate) const TIER_SCAN_BYTES: usize = 1 << 20;

/// The largest segment list of a partition in the bucket: 1.2 million segments.
pub(crate) const TIER_LIST_BYTES_MAX: u64 = 64 << 20;

/// The initial backoff after a failed upload.
pub(crate) const TIER_RETRY_MIN: Duration = Duration::from_millis(500);

/// How often to check whether the replicas have committed a segment list.
pub(crate) const TIER_COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How often a persistent bucket error is logged.
pub(crate) const TIER_ERROR_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// How often an edge node measures its backlog and looks for new topics.
pub(crate) const EDGE_BUDGET_INTERVAL: Duration = Duration::from_millis(250);

/// How often an edge node saves its progress, if that has changed.
pub(crate) const EDGE_SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// How often an edge node contacts its core about an idle partition.
pub(crate) const EDGE_HEARTBEAT: Duration = Duration::from_secs(30);

/// An edge node's initial backoff after an error. It doubles up to [`EDGE_RETRY_MAX`].
pub(crate) const EDGE_RETRY_MIN: Duration = Duration::from_millis(50);

/// See [`EDGE_RETRY_MIN`].
pub(crate) const EDGE_RETRY_MAX: Duration = Duration::from_secs(10);

/// The timeout for connecting to the core, and for a request without records.
pub(crate) const EDGE_CORE_TIMEOUT: Duration = Duration::from_secs(20);

/// An edge node's tail cache: two requests to the core.
pub(crate) const EDGE_TAIL_BYTES: usize = 2 << 20;

/// How long a core tries to commit the records of an edge; less than the edge waits.
pub(crate) const EDGE_APPEND_TIMEOUT: Duration = Duration::from_secs(15);

/// Threads on which a core validates pushed batches.
pub(crate) const EDGE_CHECKS_AT_ONCE: usize = 2;

/// Partitions of one push that a core processes concurrently.
pub(crate) const EDGE_PARTITIONS_AT_ONCE: usize = 256;

/// How far one request may move a log end. Every 2^30 offsets of a gap take a segment.
pub(crate) const EDGE_OFFSETS_MAX: i64 = 1 << 33;

/// The same for the first records of a binding, because an old topic begins at a high offset.
pub(crate) const EDGE_FIRST_OFFSETS_MAX: i64 = 1 << 40;

/// How often a link copies topics, configs, ACLs, quotas and group offsets.
pub(crate) const LINK_SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// How often a link commits group offsets again that have not changed, so that they do not expire
/// here.
pub(crate) const LINK_RENEW_INTERVAL: Duration = Duration::from_secs(300);

/// How long a link's source may take for an admin request. The client's own request must complete
/// within [`CONTROLLER_TIMEOUT`].
pub(crate) const LINK_SOURCE_TIMEOUT: Duration = Duration::from_secs(8);

/// How long a link's source may take for a fetch of 8 MiB.
pub(crate) const LINK_FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a link waits for new records, and after an error.
pub(crate) const LINK_PAUSE: Duration = Duration::from_millis(500);

/// How often a link checks whether a mirror has been opened or promoted.
pub(crate) const LINK_POLL: Duration = Duration::from_millis(25);

/// How long the controller waits for the progress of a node, and for the source's end offsets in a
/// status.
pub(crate) const LINK_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a source must not grow before a promotion.
pub(crate) const LINK_QUIET: Duration = Duration::from_secs(1);

/// The overall timeout of a link's admin request, below [`CONTROLLER_TIMEOUT`].
pub(crate) const LINK_REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

/// Topics that one metadata batch creates or changes for a link.
pub(crate) const LINK_TOPICS_AT_ONCE: usize = 50;

/// Notices in one response about a link.
pub(crate) const LINK_NOTICES_MAX: usize = 100;

/// Free space below which producers are refused, or a twentieth of a smaller volume. A fast disk
/// writes this much between two checks.
pub(crate) const FREE_BYTES_MIN: u64 = 256 << 20;

/// Space reserved for the checkpoint that allows files to be deleted, or an eighth of a smaller
/// volume. It covers the manifest and the 24 MiB that usually may not be in their segments yet, and
/// grows if write-behind holds more.
pub(crate) const RESERVE_BYTES: u64 = 32 << 20;

/// Space that the reserve leaves for the metadata log and for small files.
pub(crate) const RESERVE_SLACK_BYTES: u64 = 512 << 10;

/// How often the free space is measured.
pub(crate) const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How often retention runs while a disk is full.
pub(crate) const RECLAIM_INTERVAL: Duration = Duration::from_secs(2);

/// Longest wait for a checkpoint before the reserve is taken back.
pub(crate) const RESERVE_RELEASE_TIME_MAX: Duration = Duration::from_secs(10);

/// The rate at which a replica is read when it or another one is known to be damaged.
pub(crate) const REPAIR_BYTES_PER_SECOND: u64 = 64 << 20;

/// How long another node may take to send copies of damaged entries.
pub(crate) const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause after an incomplete repair, as a multiple of the repair's duration.
pub(crate) const REPAIR_PAUSE_FACTOR: u32 = 10;

/// The shortest such pause, and how long a successful verification of a replica stays valid.
pub(crate) const REPAIR_PAUSE_MIN: Duration = Duration::from_secs(10);

/// The scrub's pause between two checks of the index of aborted transactions.
pub(crate) const SCRUB_INDEX_PAUSE: Duration = Duration::from_millis(50);

/// Bytes that the scrub reads at once.
pub(crate) const SCRUB_STEP_BYTES: u64 = 1 << 20;

/// Time from the start to the first scrub, and the shortest pause between two.
pub(crate) const SCRUB_DELAY: Duration = Duration::from_secs(10);

/// The pause after a scrub as a multiple of its duration, up to [`SCRUB_PAUSE_MAX`].
pub(crate) const SCRUB_PAUSE_FACTOR: u32 = 30;

/// Longest pause between two scrubs: a week.
pub(crate) const SCRUB_PAUSE_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);

/// How often a starting node checks whether its replicas may vote.
pub(crate) const GUARD_WAITING_INTERVAL: Duration = Duration::from_millis(20);

/// How long a node repeats a refused registration if the controller sends it no heartbeats.
pub(crate) const CONTROLLER_STATUS_TIMEOUT: Duration = Duration::from_secs(10);

/// How long after a start replicas that do not vote yet are worth a warning.
pub(crate) const GUARD_WARNING_DELAY: Duration = Duration::from_secs(5);

/// A node that has no current metadata this long after its start opens its listeners to explain
/// why. An ordinary start is over by then, and scripts take an open port for a ready broker.
pub(crate) const WAITING_PHASE_DELAY: Duration = Duration::from_secs(5);

/// How long a node may take to store that another one is given up.
pub(crate) const GIVE_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a starting node waits until the other nodes have witnessed its start, which takes a
/// disk write.
pub(crate) const WITNESSES_TIMEOUT: Duration = Duration::from_secs(5);

/// A node that sends no status for this long is taken to accept clients.
pub(crate) const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long another node may take to report its problems.
pub(crate) const PROBLEMS_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the balancer waits for one page of a node's usage report.
pub(crate) const USAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// The shortest time between two steps of the balancer, each of which may start some moves.
pub(crate) const BALANCER_STEP_PAUSE: Duration = Duration::from_millis(100);

/// The moves that a preview lists: about 2 MB.
pub(crate) const PREVIEWED_MOVES_MAX: usize = 20_000;

/// How long UnregisterBroker waits for the change of the voters that it causes.
pub(crate) const VOTER_CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a node has to be unable to accept connections before it hands its partitions over.
pub(crate) const SATURATION_DELAY: Duration = Duration::from_secs(2);

/// A node is no longer saturated after this long without a failed accept: ten times
/// [`ACCEPT_PAUSE`].
pub(crate) const SATURATION_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A lower memory limit counts as this one, below which the budgets would not hold one request.
pub(crate) const MEMORY_BYTES_MIN: usize = 64 << 20;

/// Another thread repeats a heartbeat that is this old, which is one and a half Raft ticks.
pub(crate) const HEARTBEAT_LATE: Duration = Duration::from_millis(150);

/// A shard thread that uses no CPU time for this long gets no heartbeat repeated.
pub(crate) const PROGRESS_SAMPLE: Duration = Duration::from_millis(20);

/// A shard thread that computes for this long without a heartbeat counts as being in an endless loop.
pub(crate) const BUSY_STEP_MAX: Duration = Duration::from_secs(5);

/// How often the watchdog samples the shard thread.
pub(crate) const WATCHDOG_INTERVAL: Duration = Duration::from_millis(500);

/// The watchdog disconnects the clients after this many samples of a blocked thread: 4 s, as for a
/// journal that hangs.
pub(crate) const WATCHDOG_SAMPLES: u32 = 8;
