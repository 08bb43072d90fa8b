//! Files as people save them: any usual encoding, line end and separator, read as text of one kind.

mod lines;
mod table;
mod text;

pub(crate) use lines::Lines;
pub(crate) use table::{Cell, Delimiter, Row, open as open_table};
pub(crate) use text::{Encoding, Text};

/// Why something cannot be read as it stands, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub(crate) struct Misread {
    /// The reason, with the value that is meant.
    pub(crate) why: String,
    /// What to do.
    pub(crate) fix: Option<String>,
}

impl Misread {
    /// A reason.
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Self {
            why: why.into(),
            fix: None,
        }
    }

    /// Adds what to do.
    pub(crate) fn fix(mut self, fix: impl Into<String>) -> Self {
        self.fix = Some(fix.into());
        self
    }
}

impl From<Misread> for std::io::Error {
    fn from(misread: Misread) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, misread)
    }
}

impl From<std::io::Error> for Misread {
    /// Takes the reason back out of an error that carries one.
    fn from(error: std::io::Error) -> Self {
        match error.downcast::<Self>() {
            Ok(misread) => misread,
            Err(error) => Self::new(error.to_string()),
        }
    }
}

/// A text for a message: its beginning, if it is long.
pub(crate) fn shortened(text: &str) -> String {
    const LETTERS_MAX: usize = 60;
    match text.char_indices().nth(LETTERS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
