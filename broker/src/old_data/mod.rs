//! Reads what only earlier releases have left in a data directory.

pub(crate) mod removal_notes;

use std::fs;
use std::path::Path;

use crate::storage::data_dir::{CLASSES_CHECKED, META, holds_data, value};

/// Whether the directory has data of a release that ignored unsupported security classes.
pub(crate) fn predates_class_check(dir: &Path) -> bool {
    let meta = fs::read_to_string(dir.join(META));
    holds_data(dir) && meta.is_ok_and(|text| value(&text, CLASSES_CHECKED).is_none())
}
