//! Reads a file of Kafka client properties.

use std::path::Path;

use flow_state::{Error, Result};
use java_properties::PropertiesIter;

/// Keys and values, of which later ones win.
pub(super) type Properties = Vec<(String, String)>;

/// Returns the entries of a properties file in their order.
pub(super) fn read(path: &Path) -> Result<Properties> {
    let file = std::fs::File::open(path).map_err(Error::file("read", path))?;
    let mut properties = Vec::new();
    PropertiesIter::new_with_encoding(file, encoding_rs::UTF_8)
        .read_into(|key, value| properties.push((key, value)))
        .map_err(Error::file("read", path))?;
    Ok(properties)
}
