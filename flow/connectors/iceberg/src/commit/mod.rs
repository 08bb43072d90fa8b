//! Turns files into snapshots, exactly once.
//!
//! Every snapshot names the offsets that it reaches, and is accepted only on top of the snapshot in
//! which the previous offsets were read. A request that arrives late or twice is therefore refused.

mod committer;
mod draft;
mod inventory;
mod lineage;
mod manifests;
mod progress;
mod properties;
mod summary;
mod tiers;

pub(crate) use committer::{Attempts, Committer, references};
pub(crate) use draft::{Draft, new_snapshot_id};
pub(crate) use inventory::LiveFile;
pub(crate) use manifests::{check_spec, read_entries, read_list};
pub use progress::Offsets;
pub(crate) use progress::{
    EarlierTopics, REPLACED_BY, ancestors, earlier_topics, has_other_writers, progress_corrections,
    writers_ending_in,
};
pub(crate) use properties::Properties;
pub(crate) use tiers::worth_merging;
