//! The columns that `exclude-columns` keeps out of the topic.

use super::schema::Schema;
use crate::capture::{Names, column_in, unknown_exclusion};

/// Returns the column that an entry names in a table. A server may ignore the case of all names.
pub(super) fn named_column(entry: &str, names: &Names) -> Option<String> {
    column_in(
        &entry.to_lowercase(),
        &names.clone().map(|it| it.to_lowercase()),
    )
    .map(str::to_owned)
}

/// Returns the indexes of a table's excluded columns. Fails if one is missing, or in the key.
pub(super) fn excluded_columns(
    entries: &[String],
    names: &Names,
    schema: &Schema,
) -> Result<Vec<usize>, String> {
    let mut excluded = Vec::new();
    for entry in entries {
        let Some(name) = named_column(entry, names) else {
            continue;
        };
        let at = schema
            .columns
            .iter()
            .position(|it| it.name.to_lowercase() == name);
        let at = at.ok_or_else(|| unknown_exclusion(entry))?;
        if schema.key_indexes().contains(&at) {
            return Err(format!(
                "`exclude-columns` cannot leave out {entry}, which is in the key of table {}",
                names.join(".")
            ));
        }
        excluded.push(at);
    }
    Ok(excluded)
}
