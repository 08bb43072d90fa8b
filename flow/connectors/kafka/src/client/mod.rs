//! The Kafka layer of all jobs: SQL tables, dataflows and connectors read and write topics with it.

mod cluster;
mod commit_stamp;
mod consumer;
mod creation;
mod group;
mod offsets;
mod pace;
mod reader;
mod rights;
mod writer;

pub(crate) use cluster::{ClientOptions, Tls, connect};
pub use commit_stamp::CommitStamp;
pub use consumer::{Consumer, Event, Position, Recovery};
pub use creation::durable_replicas;
pub use creation::ensure_topic;
pub use group::{MARK, OtherUsers, TAKEOVER_DELAY, report_offsets};
pub use offsets::{Offsets, has_reached, list_offsets};
pub use pace::has_transactions;
pub use pace::{Pace, TRANSACTION_TIMEOUT_KEY, parse_transaction_timeout};
pub use reader::{Partitions, Polled, ReaderOptions, Start, TOPIC_ID, TopicReader, epoch_position};
pub use rights::is_authorized;
pub use writer::{Spread, TopicWriter, WriterClient, WriterOptions, parse_compression};
