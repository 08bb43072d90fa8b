//! Reads a file of Kafka client properties.

use std::path::Path;

use flow_state::{Error, Result};
use thalweg_text::properties;

/// Keys and values, of which later ones win.
pub(super) type Properties = Vec<(String, String)>;

/// Returns the entries of a properties file in their order.
pub(super) fn read(path: &Path) -> Result<Properties> {
    let file = std::fs::read(path).map_err(Error::file("read", path))?;
    let entries = properties::parse(&file).map_err(Error::file("read", path))?;
    Ok(entries.into_iter().map(|it| (it.key, it.value)).collect())
}
