//! The limits of this crate.

use std::time::Duration;

/// The maximum response size. Kafka's largest batch by default is 1 MiB, a fetch requests 16 MiB,
/// and one batch may exceed that; 256 MiB leaves room for topics with a raised `max.message.bytes`.
pub(crate) const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// Requests that wait for the socket of one connection; each is at most a produce request.
pub(crate) const QUEUED_REQUESTS_MAX: usize = 16;

/// How long a TCP connection may take to be made.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a bootstrap server may take to respond before the next one is tried as well.
pub(crate) const NEXT_BROKER_DELAY: Duration = Duration::from_secs(1);

/// How long a topic may stay unknown after the request to create it.
pub(crate) const CREATION_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a broker with ZooKeeper may list brokers but no topics before the client accepts that
/// there are none. A new controller sends it the brokers first, and the partitions in a later
/// request.
pub(crate) const TOPICS_DELAY_MAX: Duration = Duration::from_secs(5);

/// The longest pause that a broker's quota can impose on a connection.
pub(crate) const THROTTLE_MAX: Duration = Duration::from_secs(3600);

/// How long an OAuth token is kept if neither the response nor the token says when it expires.
pub(crate) const TOKEN_LIFETIME_DEFAULT: Duration = Duration::from_secs(60);

/// The messages of one compressed message set of format 0 or 1, decompressed.
pub(crate) const LEGACY_UNCOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// First and longest pause before something is tried again: 50, 100, 200, 400, 800, 1000, 1000, …
/// ms.
pub(crate) const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
/// See [`RETRY_PAUSE_MIN`].
pub(crate) const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// First pause on the commit path, where the previous transaction's markers are usually a few
/// milliseconds away.
pub(crate) const RETRY_PAUSE_SHORT: Duration = Duration::from_millis(1);

/// Produce requests in flight to one leader. Brokers detect duplicates among a producer's last five
/// batches.
pub(crate) const IN_FLIGHT_MAX: usize = 5;

/// A produce request takes no more batches once it has this size; brokers accept 100 MiB by
/// default.
pub(crate) const PRODUCE_REQUEST_BYTES: usize = 4 << 20;

/// How long a broker may hold a fetch when there are no records.
pub(crate) const FETCH_WAIT_MS: i32 = 500;
/// The longest wait of a fetch whose partitions have long been idle.
pub(crate) const FETCH_WAIT_IDLE_MS: i32 = 5000;
/// The same for partitions that were resumed while the broker holds another fetch.
pub(crate) const FETCH_WAIT_SHORT_MS: i32 = 10;
