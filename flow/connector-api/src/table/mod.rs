//! What the connectors of SQL tables implement and share. They exchange rows with the engine, and
//! commit with the epochs of their job.

mod catalog;
mod columns;
mod connector;
mod context;
mod options;
mod sink;
mod source;

pub use catalog::{catalog_location, wait};
pub use columns::{declare, gather, metadata_columns, physical_columns, spread};
pub use connector::{Capabilities, ConsoleAccess, Output, TableConnector, default_location};
pub use context::Context;
pub use options::{CHECKPOINT_INTERVAL, MACHINE_ZONE, TypedOptions, machine_zone};
pub use sink::{Sink, TableStatus};
pub use source::{
    Availability, Emit, PartitionOffsets, RepairStep, Source, StoredKeys, Unfinished,
};
pub use source::{CommitNumbers, Cut, Intake, Transactional};
