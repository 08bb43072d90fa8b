//! The transaction coordinator for one `__transaction_state` partition.
//!
//! [`TransactionShard`] has one file per request type. `step.rs` is their shared context, and
//! `append_result.rs` handles completed appends. A transaction takes one of these paths:
//!
//! - `Empty` → `Ongoing` → `PrepareCommit` → `CompleteCommit`
//! - `Empty` → `Ongoing` → `PrepareAbort` → `CompleteAbort`
//!
//! A partition is added in `Ongoing`, before it accepts a record. The prepare record is the
//! decision: markers are written once it is committed. The next transaction moves from either
//! complete state back to `Ongoing`.

mod abort;
mod add_partitions;
mod append_result;
mod config;
mod describe;
mod end;
mod expiry;
mod init;
mod load;
mod messages;
mod record;
mod shard;
mod step;
mod tick;

pub use config::TransactionConfig;
pub use load::TransactionLoader;
pub use messages::{
    AddPartitions, EndTransaction, InitProducer, Job, Markers, ProducerIdAndEpoch, TransactionEnd,
    TransactionFilter, TransactionReply, TransactionResult,
};
pub use record::{ClientVersion, NamedPartition, Transaction, TransactionRecord, TransactionState};
pub use shard::{TransactionEffects, TransactionShard};
