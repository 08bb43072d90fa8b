//! An asynchronous Kafka client that works on record batches.
//!
//! [`Client`] holds the metadata and connections of one cluster. [`Producer`], [`Fetcher`] and
//! [`Membership`] are built on it. All types are `Send` and need a Tokio runtime of either flavor.

#![expect(
    clippy::missing_errors_doc,
    reason = "nearly every function sends requests, and fails in the ways that its error type lists"
)]

mod address;
mod admin;
#[cfg(feature = "aws")]
pub mod aws;
pub mod cgroup;
mod compaction;
mod connection;
mod controller;
mod error;
pub mod exported;
mod fetcher;
mod group_offsets;
pub mod groups;
pub mod http;
pub mod legacy;
mod limits;
mod membership;
mod metadata;
mod offsets;
mod partition;
mod pool;
mod portable_security;
mod produce_frame;
mod producer;
pub mod providers;
pub mod quantity;
mod registry;
mod registry_call;
mod retry;
mod router;
mod security;
mod smartmodules;
pub mod sql;
pub mod tables;
mod token;
pub mod transforms;
mod users;
mod versions;

use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub use address::{Address, DEFAULT_PORT, parse_bootstrap};
pub use admin::{NewTopic, all_acls};
pub use connection::Connection;
pub use error::{ClientError, check, check_text};
pub use fetcher::{FetchError, Fetched, Fetcher, FetcherConfig, LeaderEpochs};
pub use membership::{GroupConfig, GroupMember, GroupProtocol, MemberState, Membership, Rejoin};
pub use offsets::{Bounds, OffsetAt};
pub use partition::{Offsets, TopicPartition, murmur2};
pub use pool::Pool;
pub use producer::{
    Acks, Batch, BatchWriter, Idempotence, ProduceError, Producer, ProducerOptions, Receipt,
};
pub use registry::{RegistryClient, RegistryError};
pub use retry::Retry;
pub use router::{Client, Partition, Topic, is_same_topic};
pub use security::{Security, trust};

/// The future of an operation that sends requests. The body of an `async fn` is compiled again in
/// every crate that awaits it, but behind a box it is compiled once, here.
type Boxed<'a, T> = Pin<Box<dyn Future<Output = Result<T, ClientError>> + Send + 'a>>;

/// Every critical section of this crate is one operation on a collection, so a poisoned lock still
/// guards a valid value.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
