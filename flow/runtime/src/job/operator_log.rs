//! Collects the output that users' operators print. All of it goes to standard error, and a worker
//! also reports the latest lines.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use flow_state::{clock, quoting};
use serde::{Deserialize, Serialize};

/// Together they keep a report below about 100 KB.
const LINES_MAX: usize = 100;
const REPORTED_BYTES_MAX: usize = 1000;

/// A line that an operator or a connector has logged.
#[derive(Clone, Serialize, Deserialize)]
pub struct LogLine {
    /// Microseconds since 1970, raised so that each line's are higher.
    pub micros: i64,
    /// The origin of the line, and its text.
    pub text: String,
}

/// The latest log lines of one job.
#[derive(Default)]
pub struct OperatorLog(Mutex<VecDeque<LogLine>>);

impl OperatorLog {
    /// Logs a line, and keeps it for the job's reports.
    pub fn add(&self, job: &str, origin: &str, line: &str) {
        // A record that an operator prints must not control the terminal or forge a line.
        let line = line.replace(|c: char| c.is_control() && c != '\t', " ");
        flow_state::log::relay(&format!("{job}/{origin}: {line}"));
        let mut text = format!("{origin}: {}", quoting::without_values(&line));
        text.truncate(text.floor_char_boundary(REPORTED_BYTES_MAX));
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let after_last = lines.back().map_or(0, |last| last.micros + 1);
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        let micros = after_last.max(clock::now_ms() * 1000);
        lines.push_back(LogLine { micros, text });
    }

    /// Returns the kept lines, oldest first.
    pub fn latest(&self) -> Vec<LogLine> {
        let lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lines.iter().cloned().collect()
    }
}
