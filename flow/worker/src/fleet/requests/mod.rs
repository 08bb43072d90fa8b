//! The work that a command leaves to a worker, because it needs a job's secrets.
//!
//! A command writes its request to the topic of jobs, so it needs the right to deploy. Each worker
//! offers itself in the status topic, and the command then names one of them. So a request runs at
//! most once, also for a paused job, and never starts long after its command has ended.

mod ask;
mod serve;
mod work;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) use ask::{ask, catalog};
pub(super) use serve::Server;
pub(crate) use work::Work;

/// Separates the name of a job from the id of a request in its key.
const KEY_INFIX: &str = "/request/";
/// How long each side waits for a sign of the other.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Returns the job if a key of the topic of jobs is that of a request.
pub(super) fn job_of(key: &str) -> Option<&str> {
    Some(key.split_once(KEY_INFIX)?.0)
}

/// A record of the topic of jobs. Its command removes it at the end.
#[derive(Clone, Serialize, Deserialize)]
struct Request {
    asked_at_ms: i64,
    work: Work,
    /// The key of the offer that the command has accepted.
    accepted: Option<String>,
}

/// A record of the status topic. Its key is that of the request, a `/` and a random number.
#[derive(Default, Serialize, Deserialize)]
struct Reply {
    worker: String,
    /// Grows while the worker is at work. It is 0 in an offer.
    beats: u64,
    warnings: Vec<String>,
    outcome: Option<Result<Value, String>>,
}
