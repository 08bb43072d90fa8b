//! What a request asks leave for, before its handler sees it. Each request has its rule here, or there is no API.
//!
//! Leave comes before existence: of a name that somebody may not see, the answer is the same whether it is there or not. A topic's id
//! that nobody has is unknown first: ids are no secrets, the names behind them are.

mod cluster;
mod configs;
mod groups;
mod records;
mod shares;
mod topics;
mod transactions;

use thalweg_model::ErrorCode;
use thalweg_wire::{Request, Str};

use crate::net::answer::Caller;
pub(crate) use crate::net::rights::May;

/// What comes of a request.
pub(crate) enum Leave<R> {
    /// Its handler gets it as it is.
    Whole,
    /// Its handler gets what is left of it, and the answer is completed.
    Partly(Box<dyn FnOnce(&mut R)>),
    /// This is the answer.
    Refused(R),
}

/// A request whose sender needs leave.
pub(crate) trait Guarded: Request {
    /// Takes out of the request what its sender may not do.
    fn ask(&mut self, may: &May) -> Leave<Self::Response>;
}

/// Asks for a request's leave; all may do everything where access is not controlled.
pub(crate) fn ask<R: Guarded>(request: &mut R, caller: &Caller) -> Leave<R::Response> {
    match May::of(&caller.node, &caller.peer, caller.version) {
        Some(may) => request.ask(&may),
        None => Leave::Whole,
    }
}

/// The answer gets what is said of those that were taken out.
fn completed<R, T: 'static>(
    refused: Vec<T>,
    complete: impl FnOnce(&mut R, Vec<T>) + 'static,
) -> Leave<R> {
    if refused.is_empty() {
        return Leave::Whole;
    }
    Leave::Partly(Box::new(move |response| complete(response, refused)))
}

/// Takes out those that are not allowed.
fn take_out<T>(all: &mut Vec<T>, is_allowed: impl Fn(&T) -> bool) -> Vec<T> {
    all.extract_if(.., |one| !is_allowed(one)).collect()
}

/// All of a request is refused, or nothing.
fn all_or_nothing<R>(is_allowed: bool, refusal: impl FnOnce() -> R) -> Leave<R> {
    if is_allowed {
        Leave::Whole
    } else {
        Leave::Refused(refusal())
    }
}

/// Kafka's words for a refusal.
fn words(code: ErrorCode) -> Option<Str> {
    const WORDS: [(ErrorCode, &str); 4] = [
        (
            ErrorCode::TopicAuthorizationFailed,
            "Topic authorization failed.",
        ),
        (
            ErrorCode::GroupAuthorizationFailed,
            "Group authorization failed.",
        ),
        (
            ErrorCode::ClusterAuthorizationFailed,
            "Cluster authorization failed.",
        ),
        (
            ErrorCode::TransactionalIdAuthorizationFailed,
            "Transactional Id authorization failed.",
        ),
    ];
    let found = WORDS.iter().find(|(known, _)| *known == code);
    found.map(|(_, words)| Str::from(*words))
}
