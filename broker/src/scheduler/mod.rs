//! Decides which task runs next on the shard thread, and measures for how long.

mod fair_queue;
pub(crate) mod stalls;
pub(crate) mod turns;
