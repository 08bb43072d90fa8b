//! Messages for the operator, on standard error.

use std::io::{IsTerminal, Write};

use crate::clock;

/// Writes one line. On a terminal it replaces the progress line, which is then drawn again below.
pub(crate) fn log(message: impl std::fmt::Display) {
    let mut stderr = std::io::stderr().lock();
    let prefix = if stderr.is_terminal() {
        "\r\x1b[2K".to_owned()
    } else {
        clock::format_ms(clock::now_ms()) + " "
    };
    // A job keeps running when its log is closed.
    let _ = stderr.write_all(format!("{prefix}{message}\n").as_bytes());
}
