//! Coordinators as pure state machines over their log.
//!
//! A [`GroupShard`] coordinates the groups of one `__consumer_offsets` partition, a
//! [`TransactionShard`](transaction::TransactionShard) the transactions of one
//! `__transaction_state` partition. Every call returns [`Effects`](runtime::Effects): records to
//! append and responses to send. A response that depends on records is deferred until the broker
//! reports the result of the append. Durable state changes only by replaying committed records, so
//! a shard that is loaded from the log equals the one that wrote it.

mod classic;
mod config;
pub mod consumer;
mod effects;
mod ids;
pub mod limits;
pub mod messages;
pub mod modern;
mod old_data;
mod placement;
pub mod runtime;
mod shard;
pub mod share;
pub mod stored;
pub mod streams;
pub mod transaction;

pub use config::{GroupConfig, MigrationPolicy, StreamsConfig};
pub use effects::{Append, AppendFailure, AppendId, Effects, ReplyToken};
pub use ids::{Generation, GroupId, InstanceId, MemberId, TopicName, TransactionalId};
pub use placement::{group_partition, share_state_partition, transaction_partition};
pub use shard::{DeletedTopic, GroupShard, ShardLoader};
