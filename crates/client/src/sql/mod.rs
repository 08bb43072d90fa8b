//! SQL that a broker's HTTP API passes to a worker of `thalweg-flow`, through a topic (ADR 0039).
//!
//! The API sends one [`Request`] over a [`Tunnel`]. The worker sends [`Event`]s as lines of JSON,
//! and closes it. The API responds to each [`Event::Authorize`] with a [`Verdict`].

mod tunnel;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use tunnel::{HEARTBEAT_INTERVAL, Invitation, Listener, Tunnel, TunnelError};

/// A request to a worker.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Run statements.
    Query {
        /// The statements.
        sql: String,
        /// The session time zone.
        zone: String,
        /// The topics that the caller may read. No others are read for it.
        readable: BTreeSet<String>,
        /// Who asks.
        #[serde(rename = "extensions")]
        options: Options,
    },
    /// Check that a script can be deployed under a name, and plan that change.
    Plan {
        /// The script.
        sql: String,
        /// The time zone of a new job.
        zone: String,
        /// The job's name.
        name: String,
        /// The topics that the caller may read. No others are tables for it.
        readable: BTreeSet<String>,
        /// Who asks, and with which flags.
        #[serde(rename = "extensions")]
        options: Options,
    },
}

/// The user of a request, and the flags that the user has chosen.
#[derive(Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// The principal of the user.
    pub user: Option<String>,
    /// Whether a refused change gives its plan instead of an error.
    pub dry_run: bool,
    /// The flags of `deploy`, without their dashes.
    pub accept: Vec<String>,
    /// Whether a query ends after its first result, which then has the limits of an export.
    pub is_export: bool,
    /// Always true. Without it, a worker of 0.6.0 sends no [`Event::Authorize`].
    pub authorizes: bool,
    /// Always true. Without it, a worker of 0.6.0 sends no [`Event::Change`].
    pub plans: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            user: None,
            dry_run: false,
            accept: Vec::new(),
            is_export: false,
            authorizes: true,
            plans: true,
        }
    }
}

/// A statement that waits for its authorization.
#[derive(Debug, Serialize, Deserialize)]
pub struct Statement {
    /// The name of the change in the audit log.
    pub action: String,
    /// The name of its job or table.
    pub name: String,
    /// Kafka's codes for each operation and resource type, and the name of the resource.
    pub needs: Vec<(i8, i8, String)>,
}

/// Whether the user has the rights that a [`Statement`] needs.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The user has all of them.
    Allowed,
    /// The text names one that is missing.
    Denied(String),
}

/// A part of a worker's response. The last is `Done`, `Checked` or `Error`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A result starts. Each column has its name, and whether it is a number.
    Columns(Vec<(String, bool)>),
    /// Follows `Columns`, and says how to read the text of each.
    Kinds(Vec<ColumnKind>),
    /// Rows of the last result, as text. None is NULL.
    Rows(Vec<Vec<Option<String>>>),
    /// All statements have ended.
    Done {
        /// Whether a limit on the rows or bytes of the response has ended them.
        truncated: bool,
    },
    /// A remark for the user.
    Notice(String),
    /// A statement has changed the cluster. The text is its tag, such as `INSERT 0 1`.
    Completed(String),
    /// The worker waits for a [`Verdict`].
    Authorize(Statement),
    /// A worker of 0.6.0 repeats the topics that it has had authorized.
    Planned(Value),
    /// The script can be deployed.
    Checked {
        /// Whether a job of this name is deployed.
        exists: bool,
        /// That job's time zone, or else the requested one. A broker of 0.6.0 requires it.
        zone: String,
        /// Whether that job is paused. A broker of 0.6.0 requires it.
        is_paused: bool,
    },
    /// A statement failed.
    Error(Problem),
    /// Precedes `Checked`.
    #[serde(untagged)]
    Change {
        /// The plan, as the HTTP API shows it.
        plan: Value,
        /// The fields of the job's new record; none if the job stays as it is.
        deployment: Option<Map<String, Value>>,
    },
}

/// What the text of a column's values stands for, as far as sorting and exporting need to know.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ColumnKind {
    /// A number, `NaN` or an infinity.
    Number,
    /// A boolean, a nested value or a JSON document.
    Json,
    /// A length of time.
    Interval,
    /// Anything else.
    Text,
}

/// Why a statement failed.
#[derive(Debug, Serialize, Deserialize)]
pub struct Problem {
    /// The cause.
    pub message: String,
    /// The line and the column in the request's text, from 1.
    pub position: Option<(usize, usize)>,
}

impl Event {
    /// As a line of JSON.
    #[must_use]
    pub fn line(&self) -> Vec<u8> {
        let mut line = serde_json::to_vec(self).unwrap_or_default();
        line.push(b'\n');
        line
    }
}
