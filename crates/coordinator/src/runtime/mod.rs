//! Building blocks shared by all coordinators.
//!
//! A coordinator is a state machine over the log of one partition. [`Effects`] is the output of a
//! step, [`InFlightAppends`] tracks uncommitted appends, [`Table`] holds the committed and
//! in-flight value of each key, and [`Timers`] holds the deadlines.

mod appends;
mod batch;
mod effects;
mod table;
mod timers;

pub(crate) use appends::{InFlightAppend, InFlightAppends};
pub use batch::BatchError;
pub(crate) use batch::{build, for_each_record, marker_result};
pub use effects::{Append, AppendFailure, AppendId, BatchKind, Effects, ReplyToken};
pub(crate) use table::Table;
pub(crate) use timers::Timers;
