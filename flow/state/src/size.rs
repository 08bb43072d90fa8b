//! Memory and file sizes as Flink writes them.

use thalweg_text::size::{self, Units};

/// Parses `1024`, `64 kb`, `512m` or `2GiB`. All units are powers of 1,024.
pub fn parse_bytes(text: &str) -> Result<usize, String> {
    size::parse(text, Units::Flink)
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(|| format!("'{text}' is not a size such as '512 MB' or '2 GB'"))
}
