//! One job: its script, and the loop that reads, computes and commits it.

mod committer;
mod inputs;
mod load;
mod memory;
mod pipeline;
mod runner;
mod script;
mod status;

pub use memory::MemoryBudget;
pub use runner::{Environment, RunningJob};
pub use script::{Job, Script, check_name};
pub use status::{JobStatus, OperatorStatus, Phase, SourceStatus};
