//! Runs a plan: rows and the time go in, rows and state changes come out. There is no clock and no
//! I/O here, and results depend neither on how input is cut into batches and epochs nor on the
//! number of threads. The exceptions are views and scripts that ask for mini-batches: they may get
//! fewer updates, which leave the same table after each epoch.

mod crew;
mod engine;
mod event;
mod keyed;
mod operators;
mod segment;
mod services;
mod state;
pub mod stored_rows;
pub mod stored_watermarks;
mod watermarks;

pub use crew::Crew;
pub use engine::{Engine, EngineError, OperatorStats};
pub use engine::{InputState, Prepared};
pub use operators::lookup::{LookupTable, Matches};
pub use segment::{CHUNK_ROWS, Encoded, Encoder};
pub use services::{Progress, Services, Table};
pub use state::key_prefix;
pub use state::{Changes, EmptyStore, Store, StoreError};
pub use watermarks::Activity;
