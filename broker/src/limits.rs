//! The limits of the broker's shell.

use std::time::Duration;

use thalweg_model::limits::PLAIN_BYTES_UNSAID_MAX;

/// Requests of one connection that may be under way. Kafka's clients send at most 5 by default;
/// librdkafka up to a million, which then wait in the socket.
pub(crate) const REQUESTS_IN_FLIGHT_MAX: usize = 64;

/// How long a client waits for the key of its token to be fetched. Kafka's clients give a connection 30 s.
pub(crate) const KEY_SET_PATIENCE: Duration = Duration::from_secs(6);

/// Longest file with keys of tokens; some have 20 KiB.
pub(crate) const KEY_SET_BYTES_MAX: u64 = 1 << 20;

/// How long a provider is left alone before it is asked again for the keys of tokens, whoever comes with which token.
pub(crate) const KEY_SET_PAUSE: Duration = Duration::from_secs(1);

/// How long a question waits for a coordinator that reads its log. That takes milliseconds unless the log is long;
/// then clients try again.
pub(crate) const COORDINATOR_LOAD_TIMEOUT: Duration = Duration::from_millis(500);

/// When markers are written again that a partition did not take.
pub(crate) const MARKER_RETRY: Duration = Duration::from_millis(100);

/// First size of a connection's read buffer. It doubles with what arrives.
pub(crate) const READ_BUFFER_BYTES: usize = 16 << 10;

/// What is read at once from a connection that has sent as much before: eight of Kafka's default
/// batches with one system call.
pub(crate) const READ_CHUNK_BYTES: usize = 128 << 10;

/// Smallest buffer that is kept to be used again, and the step of their sizes. Smaller ones the allocator
/// hands out again by itself.
pub(crate) const POOLED_BUFFER_BYTES_MIN: usize = 64 << 10;

/// Largest buffer that is kept: Kafka's producer sends requests of 1 MiB at most by default.
pub(crate) const POOLED_BUFFER_BYTES_MAX: usize = 1280 << 10;

/// Buffers that are kept in all: as many as the tail cache holds (32 MiB of records), and half more for what is
/// left empty of them, what else came in them, and what is being received. They are in use nearly all the time.
pub(crate) const POOLED_BYTES_MAX: usize = 48 << 20;

/// The same on an edge node, whose tail cache is small.
pub(crate) const EDGE_POOLED_BYTES_MAX: usize = 3 << 20;

/// What a frame may take without being counted against the memory for large requests.
pub(crate) const UNCOUNTED_REQUEST_BYTES: usize = 64 << 10;

/// Room that a connection keeps while it is idle: none; 10,000 idle connections must stay small.
pub(crate) const IDLE_BUFFER_BYTES: usize = 0;

/// Bytes of large requests being received or worked on, over all connections. Kafka's largest
/// request is 100 MiB: two of those and a little beside. One request at a time may be completed above it.
pub(crate) const REQUEST_BYTES_MAX: usize = 256 << 20;

/// How often a connection that waits for that memory tries again.
pub(crate) const REQUEST_BUDGET_RETRY: Duration = Duration::from_millis(50);

/// Most network threads by default: with zstd, about so many keep the shard thread busy (ADR 0045).
pub(crate) const NETWORK_THREADS_DEFAULT_MAX: usize = 8;

/// A network thread stops reading from a client with so many bytes of requests queued for the shard thread.
pub(crate) const READ_AHEAD_BYTES: usize = 256 << 10;

/// A session waits while a network thread has more than so many bytes of its responses, those in files included.
pub(crate) const UNSENT_BYTES_HIGH: usize = RESPONSE_BYTES_HIGH;

/// What a network thread moves for one connection before others have their turn.
pub(crate) const NETWORK_TURN_BYTES: usize = 256 << 10;

/// The same in time spent on its batches. One request is never interrupted.
pub(crate) const NETWORK_TURN_TIME: Duration = Duration::from_millis(2);

/// Topics for which one connection's batches are inspected on its network thread; beyond that the list starts again.
pub(crate) const INSPECTED_TOPICS_MAX: usize = 4096;

/// Above this many bytes waiting for the disk no further request is read: 16 ms of a journal that
/// takes 1 GB/s.
pub(crate) const APPENDS_WAITING_BYTES_HIGH: usize = 16 << 20;

/// Batches of about so many plain bytes are looked at by another thread: it takes 10 to 20 ms, in which nobody else would
/// be served.
pub(crate) const LONG_BATCH_BYTES: u64 = PLAIN_BYTES_UNSAID_MAX;

/// How often it is looked whether this node's disk has an append whose time limit is over: some ten writes of a fast
/// disk, and a hundredth of what a slow one takes when it stalls.
pub(crate) const OWN_DISK_LOOK: Duration = Duration::from_millis(5);

/// Appends that wait for more do not wait longer than until so many are there: half of what Kafka's producer
/// has under way, so that the other half comes while they are written.
pub(crate) const GATHER_BYTES: usize = 512 << 10;

/// Longest time that they wait; the runtime's timer adds up to a millisecond.
pub(crate) const GATHER_TIME: Duration = Duration::from_micros(2_500);

/// Least rate at which they wait, 128 MB/s: the time that they wait brings several requests then, and a client that
/// sends as much looks for throughput.
pub(crate) const GATHER_BYTES_PER_MICROSECOND: u64 = 128;

/// Shortest time over which the rate is taken: a client that sends a slower flow in bursts does not wait.
pub(crate) const GATHER_RATE_TIME: Duration = Duration::from_millis(50);

/// File extents shorter than this are read and sent from memory: below it `sendfile` costs more
/// than the copy (measured, see the performance notes).
pub(crate) const SENDFILE_BYTES_MIN: u64 = 32 << 10;

/// What is brought into the page cache at once for a reader far behind: 1 MiB, which a disk of 1 GB/s reads
/// in a millisecond.
pub(crate) const COLD_WINDOW_BYTES: usize = 1 << 20;

/// How far apart the page cache is asked whether it has a window: the kernel reads ahead further.
pub(crate) const COLD_PROBE_BYTES: usize = 64 << 10;

/// Responses that are read ahead after one has waited for the disk. Then a miss has to show that this is still needed.
pub(crate) const COLD_RESPONSES: u16 = 1024;

/// How far a response's extents are read ahead, in multiples of their length: this fetch, the next, and two more, because the shard
/// thread reads the batch header behind a fetch while the previous read-ahead is still running.
pub(crate) const READ_AHEAD_FETCHES: u64 = 4;

/// Threads of a blocking pool that read ahead at once. Each waits for one file at a time.
pub(crate) const READ_AHEAD_JOBS: usize = COLD_READERS_MAX / 2;

/// Bytes of a file that are enciphered at a time, for a client with TLS.
pub(crate) const ENCIPHERED_BYTES: usize = 64 << 10;

/// How often it is looked whether the files of certificates changed.
pub(crate) const CERTIFICATES_CHECK: Duration = Duration::from_secs(1);

/// Threads that make signatures for TLS.
pub(crate) const HANDSHAKE_THREADS: usize = 2;

/// Clients that may wait for them: as many as may wait to be accepted.
pub(crate) const HANDSHAKES_WAITING_MAX: usize = 10_000;

/// Decompressed size of a batch whose schema ids are checked on the shard thread, and of one that can be checked at all.
#[cfg(feature = "http-api")]
pub(crate) const SCHEMA_BATCH_BYTES_INLINE: usize = 8 << 20;
#[cfg(feature = "http-api")]
pub(crate) const SCHEMA_BATCH_BYTES_MAX: usize = 256 << 20;

/// Threads that wait for cold reads: enough to keep a disk busy.
pub(crate) const COLD_READERS_MAX: usize = 8;

/// Connections waiting to be accepted: 10,000 clients may come back at once.
pub(crate) const ACCEPT_BACKLOG: i32 = 4096;

/// Pause after the process ran out of descriptors, so that accepting does not spin.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A request that has begun, or an answer that leaves, may stand still for so long, or for as long
/// as a connection may be idle; then its connection ends. Clients give up sooner: their requests
/// time out after 30 s.
pub(crate) const TRANSFER_STALL_MAX: Duration = Duration::from_secs(60);

/// Least rate of such a transfer, from the end of the time that it may stand still. At 1 KiB/s a
/// default batch of 16 KiB would be 16 s on its way.
pub(crate) const TRANSFER_BYTES_PER_SECOND_MIN: u64 = 1 << 10;

/// Above this many bytes of answers in memory no further request of a connection is worked on: a
/// client that does not read its answers holds no more than this and one answer.
pub(crate) const RESPONSE_BYTES_HIGH: usize = 32 << 10;

/// Above this many bytes of answers in memory, over all connections, records are sent from files
/// only: twice the tail cache, which most of them share.
pub(crate) const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Slices handed to one vectored write: Linux takes 1,024.
pub(crate) const WRITE_SLICES_MAX: usize = 64;

/// Longest wait that a fetch may ask for. Kafka has no bound; clients ask for 500 ms, a day is
/// beyond any use.
pub(crate) const FETCH_WAIT_MAX: Duration = Duration::from_secs(24 * 3600);

/// A session unused for so long may be given up for another: Kafka's default.
pub(crate) const FETCH_SESSION_IDLE: Duration = Duration::from_secs(120);

/// So much of a partition is looked at for a member of a share group: some 500 records are wanted at a time, and what is behind them
/// would be read for nothing.
pub(crate) const SHARED_BYTES_MAX: usize = 256 << 10;

/// Partitions that one member of a share group may read at a node: 30 bytes each, for as long as its session lasts.
pub(crate) const SHARED_PARTITIONS_MAX: usize = 20_000;

/// Partitions that have samples of their own on the page of metrics: a page of so many has 260,000 lines in 18 MB.
pub(crate) const METRICS_PARTITIONS_MAX: usize = 20_000;

/// Positions of groups that have samples of their own.
pub(crate) const METRICS_POSITIONS_MAX: usize = 100_000;

/// Partitions that are looked at for the page before others are served: some 100 µs.
pub(crate) const METRICS_STEP: usize = 256;

/// Bytes of the page that are written before others are served: some 100 µs, too.
pub(crate) const METRICS_PIECE_BYTES: usize = 64 << 10;

/// Those who fetch metrics at the same time: one or two are usual, and a page takes up to 100 KiB of memory and 200 bytes for
/// each partition and position.
pub(crate) const METRICS_REQUESTS_MAX: usize = 16;

/// Connections to one HTTP listener; more wait.
pub(crate) const HTTP_CONNECTIONS_MAX: usize = 1_000;

/// Longest head of an HTTP request: tokens, cookies and cursors take some kilobytes.
pub(crate) const HTTP_HEAD_BYTES_MAX: usize = 64 << 10;

/// How long `/readyz` waits for partitions that have no leader: a new one has its own within milliseconds, and Kubernetes
/// waits a second for the answer.
pub(crate) const READY_PATIENCE: Duration = Duration::from_millis(500);

/// How long an HTTP connection may be idle, or its client not read.
pub(crate) const HTTP_STALL_MAX: Duration = Duration::from_secs(30);

/// How long after the newest journal block an empty one follows, if no other does: at most ten small
/// writes a second, and none while nothing is produced.
pub(crate) const VOUCH_AFTER: Duration = Duration::from_millis(100);

/// Descriptors besides connections and segment files: the journal's 64 chunks, the manifest, sockets
/// that listen, jobs that sync 256 partitions' files.
pub(crate) const OTHER_DESCRIPTORS: usize = 512;

/// How often it is looked whether the data directory is still there.
pub(crate) const DIRECTORY_CHECK: Duration = Duration::from_secs(1);

/// What may wait for one peer of records and parts of files: half a second of a 1 Gbit/s link. Above it messages are
/// dropped, which replicas notice, rather than kept for thousands of them.
pub(crate) const PEER_BULK_BYTES_MAX: usize = 64 << 20;

/// What may wait for one peer of votes, answers and questions: 80,000 of 100 bytes, for as many partitions.
pub(crate) const PEER_URGENT_BYTES_MAX: usize = 8 << 20;

/// Longest question or news that goes before records: 0.5 ms of a 1 Gbit/s link.
pub(crate) const PEER_URGENT_PAYLOAD_BYTES_MAX: usize = 64 << 10;

/// First size of the buffer in which a peer's messages are received.
pub(crate) const PEER_READ_BYTES: usize = 64 << 10;

/// A message of a peer up to this size gets its room at once; above it room grows with what comes.
pub(crate) const PEER_TRUSTED_FRAME_BYTES_MAX: usize = 4 << 20;

/// What is taken from one peer before others have their turn.
pub(crate) const PEER_TURN_BYTES: usize = 1 << 20;

/// A network thread stops reading from a peer with so many bytes queued for the shard thread.
pub(crate) const PEER_READ_AHEAD_BYTES: usize = 4 << 20;

/// Longest time until a connection to a peer stands, and until it has said who it is.
pub(crate) const PEER_DIAL_TIME_MAX: Duration = Duration::from_secs(1);

/// See [`PEER_DIAL_TIME_MAX`]; a node that starts may be busy for a moment.
pub(crate) const PEER_HELLO_TIME_MAX: Duration = Duration::from_secs(3);

/// How long a peer's machine may be silent before its connection ends: it is dialled anew then, and answers as soon as it can
/// be reached, while the kernel would try the old connection at ever longer intervals.
pub(crate) const PEER_SILENCE_MAX: Duration = Duration::from_secs(3);

/// Pause before a peer is dialled again, doubled each time up to [`PEER_REDIAL_MAX`]. It ends when the peer dials this node.
pub(crate) const PEER_REDIAL_MIN: Duration = Duration::from_millis(20);

/// See [`PEER_REDIAL_MIN`].
pub(crate) const PEER_REDIAL_MAX: Duration = Duration::from_secs(1);

/// Largest SASL message between nodes: a user name and a password, or a SCRAM proof.
pub(crate) const PEER_SASL_BYTES_MAX: usize = 8 << 10;

/// Connections to the peer port that have not said who they are: a cluster of as many nodes may start at once.
pub(crate) const PEER_UNIDENTIFIED_MAX: usize = 256;

/// Questions of one connection that are being answered.
pub(crate) const PEER_REQUESTS_MAX: usize = 1_024;

/// What a message of a peer may have beside the largest request that it may pass on or carry the records of: the
/// beginning of a log of 1 MiB, and as much.
pub(crate) const PEER_HEAD_BYTES_MAX: usize = 2 << 20;

/// How long a command waits for the leaders of the partitions that it made: many times what an election takes.
pub(crate) const LEADERS_AWAITED: Duration = Duration::from_secs(10);

/// How long a node looks for a controller before it says that there is none: many elections.
pub(crate) const CONTROLLER_AWAITED: Duration = Duration::from_secs(30);

/// How long a heartbeat waits for the topics of its application: less than the usual time until the next one.
pub(crate) const TOPICS_AWAITED: Duration = Duration::from_secs(4);

/// Pause before it is asked again who the controller is, where nobody said that this changed.
pub(crate) const CONTROLLER_LOOKED_FOR: Duration = Duration::from_millis(100);

/// Partitions in one message about who leads: some 40 bytes each.
pub(crate) const LEADS_PER_MESSAGE: usize = 1_000;

/// How long a node without data waits for the end of the one that had its id: four times what silence takes to be noticed.
pub(crate) const PREDECESSOR_AWAITED: Duration = Duration::from_secs(2);

/// How long after the loss of a leader a client's question waits for the next one: some elections.
pub(crate) const ELECTION_AWAITED: Duration = Duration::from_secs(1);

/// How long another node may take to say that it is there: some times what it may be silent before it counts as gone.
pub(crate) const CONFIRMED_WITHIN: Duration = Duration::from_secs(3);

/// How often is looked meanwhile whether it fell silent: a part of an election.
pub(crate) const SILENCE_LOOKED_FOR: Duration = Duration::from_millis(20);

/// How long a node that stops waits for others to lead what it led: an election takes some ten milliseconds.
pub(crate) const FAREWELL_TIME_MAX: Duration = Duration::from_secs(2);

/// How long a node that handed over what it led leaves clients to ask for it, and so to hear who leads instead.
pub(crate) const REFUSING_TIME: Duration = Duration::from_millis(50);

/// How long a node that stops waits for its last answers, and for clients to hear them.
pub(crate) const DEPARTURE_TIME_MAX: Duration = Duration::from_millis(100);

/// How often a node looks whether its moves are over: an election's time is nothing beside a move.
pub(crate) const MOVES_LOOKED_AT: Duration = Duration::from_millis(100);

/// How long a damaged replica waits for another to lead its partition before the operator is asked to restore it.
pub(crate) const DAMAGE_REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a node looks for partitions that have lost one of two replicas. It adds to their failover time.
pub(crate) const TAKEOVER_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a node is without a controller before it recovers the metadata quorum: many elections.
pub(crate) const QUORUM_LOSS_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a node that has a controller asks unreachable voters whether they belong to a recovered cluster.
pub(crate) const RECOVERY_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a node waits for another to say how complete its replicas are.
pub(crate) const LOG_ENDS_TIMEOUT: Duration = Duration::from_secs(5);

/// How often the controller looks whether brokers came or went, to give lost replicas others.
pub(crate) const UPKEEP_EVERY: Duration = Duration::from_secs(1);

/// How often a node looks which partitions lack most of their nodes. It says so when it sees the same twice: many elections.
pub(crate) const MISSED_LOOKED_FOR: Duration = Duration::from_secs(2);

/// Partitions that are named when many lack the same nodes: what fits into a line.
pub(crate) const MISSED_NAMED_MAX: usize = 10;

/// How long somebody who asks for other leaders waits for them: a leader that cannot hand over leads on after 1.5 s.
pub(crate) const ELECTIONS_AWAITED: Duration = Duration::from_secs(2);

/// Partitions that a node hands over at once when other leaders are preferred; each pauses for some milliseconds.
pub(crate) const HAND_OVERS_AT_ONCE: usize = 50;

/// Pause before the next ones.
pub(crate) const HAND_OVERS_PAUSE: Duration = Duration::from_millis(100);

/// Bytes of batches that wait for a topic's chain, in one partition: a module's work of some 40 ms. Above it the next Produce of those
/// who send more is not taken.
pub(crate) const LANE_BYTES_MAX: usize = 4 << 20;

/// The same in all partitions. An empty lane takes a batch all the same.
pub(crate) const LANES_BYTES_MAX: usize = 64 << 20;

/// Batches that a thread gets at a time to run a chain over: 10 to 20 ms in a module.
pub(crate) const LANE_JOB_BYTES: usize = 1 << 20;

/// Least time between two looks of the controller at the bucket and the tiered topics.
pub(crate) const TIER_COMPARE_PAUSE: Duration = Duration::from_millis(50);

/// Segments that are copied to the bucket of tiered storage at the same time: each is read, looked at and sent by a thread.
pub(crate) const TIER_COPIES_AT_ONCE: usize = 2;

/// Parts of objects that are fetched from the bucket at the same time: at 30 ms for a piece of 1 MiB, 250 MB/s.
pub(crate) const TIER_READS_AT_ONCE: usize = 8;

/// Batches that are fetched together. A reader of single records pays for that much, and a list of them for a segment of 1 GiB takes 24 KiB.
pub(crate) const TIER_PIECE_BYTES: u64 = 1 << 20;

/// Pieces that are fetched before a reader comes for them.
pub(crate) const TIER_AHEAD: usize = 3;

/// Bytes read at a time while a segment is looked at.
pub(crate) const TIER_COPY_BYTES: usize = 1 << 20;

/// Bytes of the object that names all others of a partition: 1.2 million segments.
pub(crate) const TIER_NAMES_BYTES_MAX: u64 = 64 << 20;

/// A failed copy is tried again after this time first.
pub(crate) const TIER_RETRY_MIN: Duration = Duration::from_millis(500);

/// How often is looked whether the replicas agreed on a list.
pub(crate) const TIER_AGREEMENT_LOOK: Duration = Duration::from_millis(5);

/// How often the log says that the bucket does not do what it should.
pub(crate) const TIER_TROUBLE_PAUSE: Duration = Duration::from_secs(60);

/// How often an edge node measures its backlog and looks for new topics.
pub(crate) const EDGE_BUDGET_EVERY: Duration = Duration::from_millis(250);

/// How often it saves its progress, if that has changed.
pub(crate) const EDGE_SAVE_EVERY: Duration = Duration::from_secs(5);

/// How often it contacts its core about an idle partition.
pub(crate) const EDGE_HEARTBEAT: Duration = Duration::from_secs(30);

/// Its pause after an error, which doubles up to [`EDGE_RETRY_MAX`].
pub(crate) const EDGE_RETRY_MIN: Duration = Duration::from_millis(50);

/// See [`EDGE_RETRY_MIN`].
pub(crate) const EDGE_RETRY_MAX: Duration = Duration::from_secs(10);

/// How long its core may take to connect, and for a request without records.
pub(crate) const EDGE_CORE_TIMEOUT: Duration = Duration::from_secs(20);

/// Its memory for the newest batches: two requests to the core.
pub(crate) const EDGE_TAIL_BYTES: usize = 2 << 20;

/// How long a core tries to commit the records of an edge; less than the edge waits.
pub(crate) const EDGE_APPEND_TIMEOUT: Duration = Duration::from_secs(15);

/// Threads on which a core validates them.
pub(crate) const EDGE_CHECKS_AT_ONCE: usize = 2;

/// Partitions of one request that it works on together.
pub(crate) const EDGE_PARTITIONS_AT_ONCE: usize = 256;

/// How far one request may move a log end. Every 2^30 offsets of a gap take a segment.
pub(crate) const EDGE_OFFSETS_MAX: i64 = 1 << 33;

/// The same for the first records of a binding, because an old topic begins at a high offset.
pub(crate) const EDGE_FIRST_OFFSETS_MAX: i64 = 1 << 40;

/// How often a link copies topics, configs, ACLs, quotas and group offsets.
pub(crate) const LINK_SYNC_EVERY: Duration = Duration::from_secs(5);

/// How often a link commits group offsets again that have not changed, so that they do not expire here.
pub(crate) const LINK_RENEW_EVERY: Duration = Duration::from_secs(300);

/// How long a link's source may take for an admin request. A client's request must be answered within [`CONTROLLER_AWAITED`].
pub(crate) const LINK_SOURCE_TIMEOUT: Duration = Duration::from_secs(8);

/// How long it may take for a fetch of 8 MiB.
pub(crate) const LINK_FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a link waits for new records, and after an error.
pub(crate) const LINK_PAUSE: Duration = Duration::from_millis(500);

/// How often a link looks at an entry that opens or promotes a mirror.
pub(crate) const LINK_POLL: Duration = Duration::from_millis(25);

/// How long the controller waits for the progress of a node, and for the source's end offsets in a status.
pub(crate) const LINK_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a source must not grow before a promotion.
pub(crate) const LINK_QUIET: Duration = Duration::from_secs(1);

/// How long a link's request may take in all, below [`CONTROLLER_AWAITED`].
pub(crate) const LINK_REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

/// Topics that one metadata batch creates or changes for a link.
pub(crate) const LINK_TOPICS_AT_ONCE: usize = 50;

/// Notices in one response about a link.
pub(crate) const LINK_NOTICES_MAX: usize = 100;

/// Free space below which producers are refused, or a twentieth of a smaller volume: what a fast
/// disk takes between two checks.
pub(crate) const FREE_BYTES_MIN: u64 = 256 << 20;

/// Space that is kept for the checkpoint that lets files go, or an eighth of a smaller volume: the
/// 24 MiB that may wait for their segments, and the manifest.
pub(crate) const RESERVE_BYTES_MAX: u64 = 32 << 20;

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

/// The pause after a repair that has left damage is so many times as long as the repair took.
pub(crate) const REPAIR_PAUSE_FACTOR: u32 = 10;

/// The shortest such pause, and the time for which a replica that was found intact counts as such.
pub(crate) const REPAIR_PAUSE_MIN: Duration = Duration::from_secs(10);

/// The scrub's pause between two checks of the index of aborted transactions.
pub(crate) const SCRUB_INDEX_PAUSE: Duration = Duration::from_millis(50);

/// Bytes that the scrub reads at once.
pub(crate) const SCRUB_STEP_BYTES: u64 = 1 << 20;

/// Time from the start to the first scrub, and the shortest pause between two.
pub(crate) const SCRUB_DELAY: Duration = Duration::from_secs(10);

/// The pause after a scrub is so many times as long as it took, up to [`SCRUB_PAUSE_MAX`].
pub(crate) const SCRUB_PAUSE_FACTOR: u32 = 30;

/// Longest pause between two scrubs: a week.
pub(crate) const SCRUB_PAUSE_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);

/// How often a starting node looks whether its replicas may vote.
pub(crate) const GUARD_WAITING_INTERVAL: Duration = Duration::from_millis(20);

/// How long after a start replicas that do not vote yet are worth a warning.
pub(crate) const GUARD_WARNING_DELAY: Duration = Duration::from_secs(5);

/// Terms that a replica skips when it starts without another voter: more than the elections that it
/// may have forgotten, and few enough for half a million such starts in a 31-bit leader epoch.
pub(crate) const SKIPPED_TERMS: std::ops::Range<u64> = 100..4_196;

/// How long a start waits until the other nodes are its witnesses, which takes a write to the disk.
pub(crate) const WITNESSES_AWAITED: Duration = Duration::from_secs(5);

/// A node that sends no status for this long is taken to accept clients.
pub(crate) const STATUS_AWAITED: Duration = Duration::from_secs(1);

/// How long another node may take to report its problems.
pub(crate) const PROBLEMS_TIMEOUT: Duration = Duration::from_secs(2);

/// How long UnregisterBroker waits for the change of the voters that it causes.
pub(crate) const VOTERS_AWAITED: Duration = Duration::from_secs(5);

/// How long a node has to be unable to accept connections before it hands its partitions over.
pub(crate) const SATURATION_DELAY: Duration = Duration::from_secs(2);

/// It counts as able again after so long without a failure: ten times [`ACCEPT_PAUSE`].
pub(crate) const SATURATION_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A lower memory limit counts as this one, below which the budgets would not hold one request.
pub(crate) const MEMORY_BYTES_MIN: usize = 64 << 20;

/// How often the watchdog looks at the shard thread.
pub(crate) const WATCHDOG_INTERVAL: Duration = Duration::from_millis(500);

/// It disconnects the clients after so many looks at a blocked thread: 4 s, as for a journal that hangs.
pub(crate) const WATCHDOG_SAMPLES: u32 = 8;
