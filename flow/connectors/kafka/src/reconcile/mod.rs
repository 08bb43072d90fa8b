//! Decides about compacted and repartitioned input, for SQL jobs, sinks, Iceberg tables and queries.
//!
//! After a possible loss, a consumer gets the rows that a fresh reading of the topic would give.
//! `watch` finds the evidence of a loss, `latest` finds each key's last record, and `verdict` says
//! what happens where those records do not tell the rows.

mod key_schemas;
mod latest;
mod merge;
mod moved_keys;
mod placement;
mod removals;
mod shared_keys;
mod survey;
mod truncation;
mod verdict;
mod watch;
mod whole_topic;

pub(crate) use key_schemas::KeySchemas;
pub(crate) use latest::{KeyVersions, LatestRecords, Version, order_versions};
pub use merge::{Merge, Run};
pub use moved_keys::MovedKeys;
pub use placement::{Placement, has_all_records};
pub use removals::{Answer, Removals, Removed};
pub(crate) use shared_keys::{SharedKeys, is_same_table, key_columns};
pub use survey::{KeySigns, Survey};
pub use truncation::TruncationOrder;
pub use verdict::{Consumer, Evidence, Obstacle, SUSPECTED_LOSS, Verdict};
pub(crate) use watch::may_be_compacted;
pub use watch::{CleanupPolicy, ExpiryWatch, Hole};
pub use whole_topic::{WholeTopic, judge_current_rows};
