//! Transactions of one `__transaction_state` partition.
//!
//! [`TransactionShard`] has one file per question; `turn.rs` is what they share, `outcome.rs` what
//! happens when the log answers. A transaction's life:
//!
//! ```text
//!   Empty ──► Ongoing ──► PrepareCommit ──► CompleteCommit
//!                │   └──► PrepareAbort  ──► CompleteAbort ──► Ongoing …
//!                │            │ the decision: markers are written once it is committed
//!                └ a partition joins here before it takes a record
//! ```

mod abort;
mod add_partitions;
mod config;
mod describe;
mod end;
mod expiry;
mod init;
mod load;
mod messages;
mod outcome;
mod record;
mod shard;
mod tick;
mod turn;

pub use config::TransactionConfig;
pub use load::TransactionLoader;
pub use messages::{
    AddPartitions, EndTransaction, Ending, Identity, InitProducer, Job, Markers, TransactionEnd,
    TransactionFilter, TransactionReply,
};
pub use record::{ClientVersion, NamedPartition, Transaction, TransactionRecord, TransactionState};
pub use shard::{TransactionEffects, TransactionShard};
