//! Configuration errors that prevent a node from starting.

use std::io;
use std::path::PathBuf;

use thalweg_metadata::start::Problem;
use thalweg_text::encoding::NotText;
use thalweg_text::properties;

/// The configuration cannot be read or is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    /// The properties file cannot be read.
    #[error("cannot read the settings in {}: {cause}; check the path and its permissions", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        #[source]
        cause: io::Error,
    },
    /// The properties file has a syntax error.
    #[error("cannot read the settings in {}: {cause}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The syntax error.
        #[source]
        cause: properties::Error,
    },
    /// A file that holds the value of a setting is not text.
    #[error("cannot read the settings in {}: {cause}", path.display())]
    NoText {
        /// The file.
        path: PathBuf,
        /// The decoding error.
        #[source]
        cause: NotText,
    },
    /// Some settings are wrong.
    #[error("{} wrong:{}", if .0.len() == 1 { "one setting is" } else { "several settings are" }, list(.0))]
    Invalid(Vec<Problem>),
}

fn list(problems: &[Problem]) -> String {
    problems
        .iter()
        .map(|problem| format!("\n  {problem}"))
        .collect()
}
