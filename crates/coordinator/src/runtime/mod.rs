//! What every coordinator needs, whatever it coordinates.
//!
//! A coordinator is a machine over the log of one partition. [`Effects`] is what a step wants done,
//! [`OpenAppends`] what waits for the log, [`Table`] the state that the log's records fold to, with
//! those that are on their way, and [`Timers`] what happens unless something comes before.

mod appends;
mod batch;
mod effects;
mod table;
mod timers;

pub(crate) use appends::{OpenAppend, OpenAppends};
pub use batch::BatchError;
pub(crate) use batch::{build, each_record, ending_of};
pub use effects::{Append, AppendFailure, AppendId, Effects, Form, ReplyToken};
pub(crate) use table::Table;
pub(crate) use timers::Timers;
