//! Plans the change of a job: an edit, a reset, a rewind or a start from a savepoint.
//!
//! Planning changes nothing. It refuses what cannot be exact, and the runner carries out the rest.

mod appended_rows;
mod assessment;
pub(crate) mod authors;
pub(crate) mod beginning;
pub(crate) mod contents;
mod doubts;
mod identities;
mod input;
pub mod outboxes;
mod outdated;
pub(crate) mod plan;
pub(crate) mod repair;
mod replaced_inputs;
mod reset;
mod reset_record;
pub mod savepoint;
mod sink_check;
mod steps;
pub(crate) mod writers;

pub use crate::job::change::{ChangeFlags, OtherRows, UpgradeStatus};
pub use appended_rows::keeps_appended_rows;
pub(crate) use assessment::Change;
pub use assessment::plan_change;
pub use plan::{ChangePlan, Consent, Step};
pub use replaced_inputs::has_replaced_input;
pub use reset::{Reset, can_compute_beside};
pub use reset_record::ResetRecord;
