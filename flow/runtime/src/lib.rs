//! Plans and runs jobs: their changelogs, the catalog, connector files and the handover with Flink.

pub mod allocator;
pub mod catalog;
pub mod change;
mod connector_file;
pub mod continuation;
mod difference;
mod guesses;
pub mod handover;
pub mod job;
pub mod log;
pub mod old_data;
mod replicas;
pub mod result_topics;
pub mod retention;
pub mod runner;
pub mod script;
pub mod state;
mod text_uses;

pub use thalweg_smartmodule_host::native::serve as serve_transform_steps;
