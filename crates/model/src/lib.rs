//! Nouns of the broker: ids, offsets, epochs, error codes and record batches.
//!
//! No I/O, no clock, no async. Everything a higher crate says to another is said in these types.

pub mod acl;
pub mod batch;
pub mod compression;
pub mod defect;
pub mod encoding;
mod epoch;
mod error_code;
mod ids;
pub mod limits;
mod offset;
pub mod properties;
mod short_time;
mod time;
mod topic_name;
mod uuid;

pub use epoch::{LeaderEpoch, LogIndex, Term};
pub use error_code::ErrorCode;
pub use ids::{BrokerId, PartitionIndex, ProducerEpoch, ProducerId, ReplicaId, TopicPartition};
pub use offset::Offset;
pub use short_time::parse_short_time;
pub use time::{Now, Tick, Timestamp};
pub use topic_name::{
    AUDIT_TOPIC, METRICS_TOPIC, QUERIES_TOPIC, SMARTMODULES_TOPIC, TRANSFORM_STATE_TOPIC,
    TopicNameError, check_topic_name, is_internal_topic,
};
pub use uuid::Uuid;
