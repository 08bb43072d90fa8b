//! Turns the standard output and error of a module into a bounded number of log lines.

use std::io::Write;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::UNIX_EPOCH;

use crate::limits::{ERROR_TEXT_BYTES_MAX, PRINTED_LINES_MAX};

/// Receives a line for the log.
pub(crate) type Log = fn(&str);

/// The log of an engine that was given no other one.
pub(crate) fn to_stderr(line: &str) {
    drop(writeln!(std::io::stderr(), "{line}"));
}

/// The start of the current minute in seconds, and the lines that a module has printed since. All
/// its instances share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct LineBudget(Arc<Mutex<(u64, u32)>>);

impl LineBudget {
    /// Counts a line, and returns the number of earlier lines in this minute.
    fn count(&self, now: u64) -> u32 {
        let mut guard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (since, lines) = &mut *guard;
        if now.abs_diff(*since) >= 60 {
            (*since, *lines) = (now, 0);
        }
        std::mem::replace(lines, lines.saturating_add(1))
    }
}

/// Collects the lines of one instance.
#[derive(Debug)]
pub(crate) struct Printer {
    module: String,
    log: Log,
    budget: LineBudget,
    line: Vec<u8>,
    is_muted: bool,
}

impl Printer {
    pub(crate) fn new(module: &str, log: Log, budget: LineBudget, is_muted: bool) -> Self {
        Self {
            module: module.to_owned(),
            log,
            budget,
            line: Vec::new(),
            is_muted,
        }
    }

    pub(crate) fn print(&mut self, bytes: &[u8]) {
        for part in bytes.split_inclusive(|&byte| byte == b'\n') {
            let room = ERROR_TEXT_BYTES_MAX - self.line.len();
            self.line.extend_from_slice(&part[..part.len().min(room)]);
            if part.ends_with(b"\n") {
                self.end_line();
            }
        }
    }

    /// Logs the text since the last line. Control characters are replaced, so that a record cannot
    /// forge a line of the log or command a terminal.
    pub(crate) fn end_line(&mut self) {
        let (module, line) = (&self.module, self.line.trim_ascii_end());
        if !line.is_empty() {
            let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
            let message = match self.budget.count(now) {
                0 if self.is_muted => Some(
                    "printed a line, which is not logged because a later step may hide it"
                        .to_owned(),
                ),
                _ if self.is_muted => None,
                ..PRINTED_LINES_MAX => Some(format!("printed: {}", String::from_utf8_lossy(line))),
                PRINTED_LINES_MAX => Some(format!(
                    "has printed {PRINTED_LINES_MAX} lines within a minute; its further lines of this minute are dropped"
                )),
                _ => None,
            };
            if let Some(message) = message {
                (self.log)(
                    &format!("SmartModule {module} {message}").replace(char::is_control, " "),
                );
            }
        }
        self.line.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_is_renewed_after_a_minute_or_a_step_of_the_clock() {
        let budget = LineBudget::default();
        let counts = [100, 100, 159, 160, 161, 5].map(|now| budget.count(now));
        assert_eq!(counts, [0, 1, 2, 0, 1, 0]);
    }
}
