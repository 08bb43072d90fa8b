//! A history of client requests and responses, and a checker that decides whether a correct
//! Kafka-compatible cluster could have produced it.
//!
//! A history is independent of its source: the simulator, a process test and a client in another
//! language all write the same [`Operation`]s ([`text`] is their JSON Lines format). [`check`]
//! reports each violated [`Invariant`] with the fewest operations that prove it.

mod groups;
mod invariant;
mod lookups;
mod operation;
mod order;
mod records;
mod register;
pub mod text;
mod view;

pub use invariant::{Invariant, InvariantViolation};
pub use operation::{
    Acks, Call, Member, Observed, Operation, OperationId, Outcome, Partition, Place, ProducerRef,
    Sent,
};

use view::View;

/// Returns all violations in a history, without duplicates.
#[must_use]
pub fn check(history: &[Operation]) -> Vec<InvariantViolation> {
    let view = View::new(history);
    let mut violations = Vec::new();
    records::check(&view, &mut violations);
    order::check(&view, &mut violations);
    lookups::check(&view, &mut violations);
    groups::check(&view, &mut violations);
    violations.sort_by_key(|violations| (violations.invariant, violations.operations.clone()));
    violations.dedup();
    violations
}
