//! Why a batch was not stored.

use thalweg_model::ErrorCode;
use thalweg_replica::Appended;

use crate::errors;
use crate::partition::appends::Outcome;

/// Why a partition's batch is refused.
#[derive(Debug)]
pub(crate) struct Rejection {
    pub(crate) error: ErrorCode,
    pub(crate) text: Option<String>,
    /// Records that are at fault, with what is wrong with each.
    pub(crate) records: Vec<(i32, Option<String>)>,
}

impl Rejection {
    pub(crate) fn code(error: ErrorCode) -> Self {
        Self {
            error,
            text: None,
            records: Vec::new(),
        }
    }

    pub(crate) fn text(error: ErrorCode, text: String) -> Self {
        Self {
            error,
            text: Some(text),
            records: Vec::new(),
        }
    }
}

/// The result of an append; without an outcome it timed out.
pub(super) fn appended(outcome: Outcome) -> Result<Appended, Rejection> {
    match outcome {
        Some(Ok(appended)) => Ok(appended),
        Some(Err(error)) => Err(Rejection::text(errors::append(&error), error.to_string())),
        None => Err(Rejection::code(ErrorCode::RequestTimedOut)),
    }
}
