//! Authorization of requests, before their handlers run. An API without a rule here does not compile.
//!
//! Authorization precedes existence checks, so a denied name gets the same response whether it exists or not. An unknown topic id
//! is reported as unknown: ids are not secret, the names behind them are.

mod cluster;
mod configs;
mod edge;
mod groups;
mod records;
mod shares;
mod topics;
mod transactions;

use thalweg_model::ErrorCode;
use thalweg_wire::{Request, Str};

use crate::kafka::answer::Caller;
pub(crate) use crate::kafka::rights::Rights;

/// The result of authorizing a request.
pub(crate) enum Authorization<R> {
    /// The handler gets the whole request.
    Granted,
    /// The handler gets the allowed part; this adds the errors for the rest to its response.
    Partial(Box<dyn FnOnce(&mut R)>),
    /// This is the response.
    Denied(R),
}

/// A request that is subject to ACLs.
pub(crate) trait Authorize: Request {
    /// Takes out of the request what its sender may not do.
    fn authorize(&mut self, rights: &Rights) -> Authorization<Self::Response>;
}

/// Authorizes a request. Without an authorizer everything is allowed.
pub(crate) fn authorize<R: Authorize>(
    request: &mut R,
    caller: &Caller,
) -> Authorization<R::Response> {
    match caller.rights() {
        Some(rights) => request.authorize(&rights),
        None => Authorization::Granted,
    }
}

/// The answer gets what is said of those that were taken out.
fn completed<R, T: 'static>(
    refused: Vec<T>,
    complete: impl FnOnce(&mut R, Vec<T>) + 'static,
) -> Authorization<R> {
    if refused.is_empty() {
        return Authorization::Granted;
    }
    Authorization::Partial(Box::new(move |response| complete(response, refused)))
}

/// Takes out those that are not allowed.
fn take_out<T>(all: &mut Vec<T>, is_allowed: impl Fn(&T) -> bool) -> Vec<T> {
    all.extract_if(.., |one| !is_allowed(one)).collect()
}

/// All of a request is refused, or nothing.
fn all_or_nothing<R>(is_allowed: bool, refusal: impl FnOnce() -> R) -> Authorization<R> {
    if is_allowed {
        Authorization::Granted
    } else {
        Authorization::Denied(refusal())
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
