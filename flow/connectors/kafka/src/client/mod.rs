//! The Kafka layer of all jobs: SQL tables, dataflows and connectors read and write topics with it.

mod cluster;
mod consumer;
mod creation;
mod expiry;
mod group;
mod key_schemas;
mod merge;
mod offsets;
mod pace;
mod placement;
mod reader;
mod removals;
mod rights;
mod shared_keys;
mod survey;
mod truncation;
mod whole_topic;
mod writer;

pub(crate) use cluster::{ClientOptions, Tls, connect};
pub use consumer::{Consumer, Event, Position, Recovery};
#[doc(hidden)]
pub use creation::durable_replicas;
pub use creation::ensure_topic;
#[doc(hidden)]
pub use expiry::{CleanupPolicy, ExpiryWatch, Hole};
pub use group::{MARK, OtherUsers, TAKEOVER_DELAY, report_offsets};
#[doc(hidden)]
pub use merge::{Merge, Run};
#[doc(hidden)]
pub use offsets::{Offsets, has_reached, list_offsets};
#[doc(hidden)]
pub use pace::has_transactions;
pub use pace::{Pace, TRANSACTION_TIMEOUT_KEY, parse_transaction_timeout};
#[doc(hidden)]
pub use placement::{Placement, has_all_records};
pub use reader::{Partitions, Polled, ReaderOptions, Start, TOPIC_ID, TopicReader, epoch_position};
#[doc(hidden)]
pub use removals::{Answer, Removals, Removed};
#[doc(hidden)]
pub use rights::is_authorized;
#[doc(hidden)]
pub use shared_keys::SharedKeys;
pub(crate) use shared_keys::{is_same_table, key_columns};
#[doc(hidden)]
pub use survey::{KeySigns, Survey};
#[doc(hidden)]
pub use truncation::TruncationOrder;
#[doc(hidden)]
pub use whole_topic::WholeTopic;
pub use writer::{Spread, TopicWriter, WriterClient, WriterOptions, parse_compression};
