//! The description of the steps that a guest, an instance of user code, runs. The drivers for
//! JavaScript and Python read it as JSON.

use serde::{Deserialize, Serialize};

/// The language of an operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Language {
    /// Compiled to WebAssembly.
    #[default]
    Rust,
    /// Run by QuickJS.
    #[serde(alias = "js")]
    JavaScript,
    /// Run by CPython in a child process.
    Python,
}

/// What is done with the result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// The result replaces the value.
    Map,
    /// The result says whether the record goes on.
    Filter,
    /// The result replaces the value, if there is one.
    FilterMap,
    /// Each of its elements goes on.
    FlatMap,
    /// The result is the event time. The record goes on once for each of its open windows.
    AssignTimestamp,
    /// The result is the key of the state rows.
    AssignKey,
    /// There is none.
    UpdateState,
    /// The result is the value of a closed window.
    Flush,
    /// It is the result of a SQL function, whose arguments are the fields `0`, `1` and so on of the
    /// value.
    Call,
}

impl std::fmt::Display for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = serde_json::to_value(self).unwrap_or_default();
        f.write_str(name.as_str().unwrap_or_default())
    }
}

/// One function of the user.
#[derive(Clone, Debug, Serialize)]
pub struct Step {
    /// Its role.
    pub kind: Kind,
    /// The function's name.
    pub name: String,
    /// Its source, after enough line feeds to give it the line numbers of its file.
    pub source: String,
    /// The file that the user edits.
    pub file: String,
    /// Where the function starts.
    pub line: usize,
}

/// A state that the program may write.
#[derive(Clone, Debug, Serialize)]
pub struct State {
    /// What the host calls it.
    pub id: usize,
    /// The function that returns the current key's row.
    pub name: String,
    /// Names and initial values.
    pub columns: Vec<(String, serde_json::Value)>,
    /// Whether it is one number.
    pub is_counter: bool,
    /// Whether the host removes rows by itself, so that a guest cannot cache them.
    pub expires: bool,
}

/// The steps of a service. Lists hold indexes into `steps`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Program {
    /// All functions.
    pub steps: Vec<Step>,
    /// What the records of each source pass first.
    pub sources: Vec<Vec<usize>>,
    /// What all records pass.
    pub main: Vec<usize>,
    /// If there is one, it feeds the sinks in place of `main`.
    pub flush: Option<usize>,
    /// What records pass on the way to each sink.
    pub sinks: Vec<Vec<usize>>,
    /// The service's own states.
    pub states: Vec<State>,
    /// The length of a window in milliseconds.
    pub size_ms: i64,
    /// The distance between windows.
    pub slide_ms: i64,
}
