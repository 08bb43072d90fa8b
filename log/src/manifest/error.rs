//! Why a manifest does not open.

use std::io;
use std::path::PathBuf;

/// A manifest that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// The disk refused.
    #[error("{path}: {source}")]
    Io {
        /// File or directory.
        path: PathBuf,
        /// What the operating system said.
        source: io::Error,
    },
    /// Something that was durable is damaged. Nothing was changed.
    #[error("{file} is damaged at {position}")]
    Corrupt {
        /// The manifest.
        file: PathBuf,
        /// Where in it.
        position: u64,
    },
    /// An intact commit has records that this release does not know. Nothing was changed.
    #[error("{file} was written by a later release")]
    Unsupported {
        /// The manifest.
        file: PathBuf,
    },
}
