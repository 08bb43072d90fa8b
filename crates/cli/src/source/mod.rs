//! Reads input files with any common line ending and CSV delimiter.

mod csv;
mod lines;
mod text;

pub(crate) use csv::{Delimiter, open as open_table};
pub(crate) use lines::Lines;
pub(crate) use text::Encoding;

/// An error in the input, with an optional fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub(crate) struct InputError {
    /// The reason, including the offending value.
    pub(crate) why: String,
    pub(crate) fix: Option<String>,
}

impl InputError {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self {
            why: reason.into(),
            fix: None,
        }
    }

    /// Adds a suggested fix.
    pub(crate) fn fix(mut self, fix: impl Into<String>) -> Self {
        self.fix = Some(fix.into());
        self
    }
}

impl From<InputError> for std::io::Error {
    fn from(error: InputError) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}

impl From<std::io::Error> for InputError {
    /// Unwraps an `InputError` that the I/O error carries.
    fn from(error: std::io::Error) -> Self {
        match error.downcast::<Self>() {
            Ok(error) => error,
            Err(error) => Self::new(error.to_string()),
        }
    }
}

/// Truncates long text for use in a message.
pub(crate) fn shortened(text: &str) -> String {
    const CHARS_MAX: usize = 60;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
