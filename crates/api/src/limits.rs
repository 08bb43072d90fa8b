//! Limits of the HTTP API. `docs/reference/http.md` lists them.

use std::time::Duration;

/// Largest request body.
pub(crate) const BODY_BYTES_MAX: usize = 16 << 20;

/// Bytes of request bodies in memory, of all clients and of one. One body may exceed each pool, so
/// the totals are 64 and 24 MiB.
pub(crate) const NODE_POOL_BYTES: usize = 48 << 20;
pub(crate) const CLIENT_POOL_BYTES: usize = 8 << 20;

/// A body of this size never waits. The limit on connections bounds their total.
pub(crate) const FREE_BODY_BYTES: usize = 64 << 10;

/// A response of this size never waits. The limit on connections bounds their total.
pub(crate) const FREE_RESPONSE_BYTES: usize = 32 << 10;

/// Readers that hold a response to Fetch at once.
pub(crate) const FETCHES_MAX: usize = 8;

/// Largest uncompressed batch that can be read without the large-response permit.
pub(crate) const SMALL_UNCOMPRESSED_BYTES_MAX: usize = 4 << 20;

/// A JSON body of this size is parsed whatever the memory limit is: the text of a job, escaped.
pub(crate) const SMALL_JSON_BYTES_MAX: usize = 4 << 20;

/// Configs in one request. A topic has fewer than a hundred.
pub(crate) const CONFIGS_MAX: usize = 1_000;

/// Largest uncompressed batch that can be read. A search also checks its deadline after this many
/// bytes.
pub(crate) const UNCOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// Requests that parse or compare schemas at once. The HTTP thread has more helper threads than
/// this.
pub(crate) const SCHEMA_WORKERS: usize = 2;

/// Bytes of a request's keys and values once they are encoded with schemas, and the time that this
/// may take.
pub(crate) const ENCODED_BYTES_MAX: usize = 32 << 20;
pub(crate) const ENCODING_TIME_MAX: Duration = Duration::from_secs(10);

/// Schemas and Protobuf messages that the decoded records of a request may name. Each is compiled.
pub(crate) const ORIGINS_MAX: usize = 200;

/// How long a request body may take to arrive, and a Kafka request to complete.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How long verified credentials are trusted before they are verified again.
pub(crate) const CREDENTIALS_TTL: Duration = Duration::from_secs(10);

/// How long a session of the console lasts.
pub(crate) const SESSION_TTL: Duration = Duration::from_secs(8 * 3_600);

/// Sessions, and cached credentials, on one node. The oldest are evicted.
pub(crate) const SESSIONS_MAX: usize = 10_000;

/// Largest body of a sign-in.
pub(crate) const SIGN_IN_BYTES_MAX: usize = 4 << 10;

/// Memory for the encoded responses to schema lookups.
pub(crate) const SCHEMA_RESPONSES_BYTES_MAX: usize = 8 << 20;

/// Largest body of a request to the schema registry: a schema of 1 MiB, escaped.
pub(crate) const REGISTRY_BODY_BYTES_MAX: usize = 2 << 20;

/// Largest text of a query or a job.
pub(crate) const SQL_BYTES_MAX: usize = 1 << 20;

/// Queries and deployments that one node has in flight to workers. Each holds up to two messages of
/// 16 MiB.
pub(crate) const SQL_REQUESTS_MAX: usize = 16;

/// A node's copy of each of the two topics of jobs, without scripts.
pub(crate) const JOB_COPY_BYTES_MAX: usize = 16 << 20;

/// The pools of which a node keeps such copies. Those of others are read anew.
pub(crate) const JOB_COPIES_MAX: usize = 8;

/// After this time the copy is read anew, because compaction may have removed tombstones.
pub(crate) const JOB_COPY_AGE_MS_MAX: i64 = 600_000;

/// Deployments, pauses and resumptions in a job's record, as in the worker. The oldest are dropped.
pub(crate) const JOB_CHANGES_MAX: usize = 50;

/// Records in one request or response.
pub(crate) const RECORDS_MAX: usize = 100_000;

/// Bytes of JSON after which a page of records ends, and one on a WebSocket.
pub(crate) const PAGE_BYTES_MAX: usize = 4 << 20;
pub(crate) const SOCKET_PAGE_BYTES_MAX: usize = 192 << 10;

/// Longest wait of a long poll.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(60);

/// How long one request searches before it returns a cursor to continue with.
pub(crate) const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);

/// Uncompressed size of the batches that are produced, well below the default of
/// `max.message.bytes`.
pub(crate) const BATCH_BYTES: usize = 256 << 10;

/// The limits that are shares of the memory that the process may use, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Memory(pub(crate) usize);

impl Memory {
    /// Request bodies in memory.
    pub(crate) fn body_pool(self) -> usize {
        NODE_POOL_BYTES.min(self.0 / 32 * 3)
    }

    /// Largest JSON body of an administrative request, which takes many times its size when parsed.
    pub(crate) fn admin_body(self) -> usize {
        (self.0 / 128).clamp(SMALL_JSON_BYTES_MAX, BODY_BYTES_MAX)
    }

    /// Responses in memory. One large response may be in memory beside this pool and the next.
    pub(crate) fn response_pool(self) -> usize {
        (self.0 / 8).min(64 << 20)
    }

    /// The buffers of WebSockets. A message may take half of them.
    pub(crate) fn socket_pool(self) -> usize {
        (self.0 / 32 * 3).min(500 << 20)
    }

    /// Largest response. With 512 MiB of memory it fits a record of [`UNCOMPRESSED_BYTES_MAX`] in
    /// Base64. The cap fits such a record with every byte escaped.
    pub(crate) fn large_response(self) -> usize {
        (self.0 / 64 * 11).min(400 << 20)
    }

    /// Largest batch, decompressed.
    pub(crate) fn uncompressed_batch(self) -> usize {
        UNCOMPRESSED_BYTES_MAX.min(self.0 / 8)
    }
}
