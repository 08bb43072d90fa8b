//! The broker's core data types: ids, offsets, epochs, error codes and record batches.
//!
//! No I/O, no clock, no async. Higher crates use these types in their interfaces.

pub mod acl;
pub mod backoff;
pub mod batch;
pub mod compression;
pub mod defect;
mod epoch;
mod error_code;
mod ids;
pub mod limits;
mod offset;
pub mod random;
mod time;
mod topic_name;
mod uuid;
pub mod varint;

pub use epoch::{LeaderEpoch, LogIndex, Term};
pub use error_code::ErrorCode;
pub use ids::{BrokerId, PartitionIndex, ProducerEpoch, ProducerId, ReplicaId, TopicPartition};
pub use offset::Offset;
pub use time::{Now, Tick, Timestamp};
pub use topic_name::{
    AUDIT_TOPIC, METRICS_TOPIC, QUERIES_TOPIC, SMARTMODULES_TOPIC, TRANSFORM_STATE_TOPIC,
    TopicNameError, check_topic_name, is_internal_topic,
};
pub use uuid::Uuid;
