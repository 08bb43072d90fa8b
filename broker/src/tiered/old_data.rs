//! The files in which a single node up to release 0.6.0 noted the objects that it had to delete
//! from the bucket. They are deleted once their topics are recorded in the metadata log.
//!
//! A note is one line. That of a deleted topic is its prefix, as in `orders-TOPIC_ID/`. That of a
//! partition whose tiering was turned off adds the last list, as in `orders-TOPIC_ID/7/ 3 9`.

use std::path::Path;
use std::{fs, io};

use thalweg_tiering::names;

use super::recorded_topics::UnrecordedTopic;

const FOLDER: &str = "tiered-removals";

/// The topics of all notes in a data directory.
pub(super) fn read(data: &Path) -> Vec<UnrecordedTopic> {
    let files = fs::read_dir(data.join(FOLDER)).into_iter().flatten();
    let texts = files.filter_map(|file| fs::read_to_string(file.ok()?.path()).ok());
    texts.filter_map(|text| parse(&text)).collect()
}

/// `None` for a note that a crash has cut short.
fn parse(text: &str) -> Option<UnrecordedTopic> {
    let (folder, partition) = text.strip_suffix('\n')?.split_once('/')?;
    let id = names::topic_id(folder)?;
    Some(UnrecordedTopic {
        id,
        name: folder.strip_suffix(&format!("-{id}"))?.into(),
        is_deleted: partition.is_empty(),
    })
}

/// Deletes all notes.
pub(super) fn delete(data: &Path) {
    if let Err(error) = fs::remove_dir_all(data.join(FOLDER))
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(%error, "cannot delete {FOLDER} in the data directory");
    }
}
