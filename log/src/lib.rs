//! On-disk storage: partition logs, and the journal and manifest that they share.

pub mod adopted;
pub mod aligned;
mod checksum;
pub mod config;
mod damage_reports;
pub mod disk;
pub mod epochs;
mod fields;
mod file_cache;
pub mod group;
pub mod incoming;
mod index;
pub mod journal;
pub mod limits;
pub mod manifest;
mod old_data;
pub mod partition;
mod partition_files;
pub mod producers;
mod segment;
pub mod write_cache;

pub use checksum::crc32c;
pub use config::{CompactionConfig, LogConfig, TieringConfig};
pub use damage_reports::{DamageReports, DamagedFiles};
pub use file_cache::FileCache;
pub use group::GroupId;
pub use index::{AbortedTxn, EntryRecord};
pub use partition::PartitionLog;
pub use partition_files::PartitionFiles;
pub use segment::{Compacted, FileKind, SegmentId, SegmentState};
