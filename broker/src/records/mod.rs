//! Records on their way into the logs and out of them, for whoever brings or wants them: Kafka's and Fluvio's clients use the same
//! doors.
//!
//! [`admit`] takes a batch into a topic's partition, [`read`] gives committed batches from an offset on, [`wait`] waits for more.

#[expect(
    dead_code,
    reason = "the first who comes through `Node::admit` takes this line away"
)]
pub(crate) mod admit;
mod believed;
mod chained;
mod dead_letters;
pub(crate) mod lane;
mod look_back;
#[expect(
    dead_code,
    reason = "the first who makes a `Reader` takes this line away"
)]
pub(crate) mod read;
pub(crate) mod sequences;
pub(crate) mod state;
pub(crate) mod validate;
pub(crate) mod view;
pub(crate) mod wait;
