//! The file `edge-progress`: how far each partition is forwarded, so that a node that starts
//! offline knows what it may delete.
//!
//! After a line with the format's number, each line has a topic id, a partition, the next offset,
//! the dropped offsets and, until the core has responded, the first offset that was never sent.
//! Without the file, all records count as unsent until the core responds.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use thalweg_link::edge::progress::Saved;
use thalweg_model::Offset;
use tokio::task::spawn_blocking;

use crate::storage::small_file;

use super::outbox::Key;

const FORMAT: &str = "1";

pub(super) type SavedProgress = BTreeMap<Key, Saved>;

#[derive(Debug)]
pub(super) struct ProgressFile {
    path: PathBuf,
    /// The file's current contents.
    pub(super) progress: SavedProgress,
}

impl ProgressFile {
    pub(super) fn open(data: &Path) -> Self {
        let path = data.join("edge-progress");
        let read = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Some(SavedProgress::new()),
            text => text.ok().as_deref().and_then(parse),
        };
        if read.is_none() {
            tracing::warn!("ignoring {}, which is unreadable", path.display());
        }
        let progress = read.unwrap_or_default();
        Self { path, progress }
    }

    /// Replaces the contents atomically.
    pub(super) async fn save(&mut self, progress: SavedProgress) -> io::Result<()> {
        let (path, text) = (self.path.clone(), text(&progress));
        spawn_blocking(move || small_file::replace(&path, text.as_bytes())).await??;
        self.progress = progress;
        Ok(())
    }
}

fn text(progress: &SavedProgress) -> String {
    let lines = progress.iter().map(|((topic, index), saved)| {
        let unsent = saved.unsent_from.map(|from| format!(" {from}"));
        let (next, dropped, unsent) = (saved.next, saved.dropped, unsent.unwrap_or_default());
        format!("{topic} {index} {next} {dropped}{unsent}\n")
    });
    format!("{FORMAT}\n{}", lines.collect::<String>())
}

fn parse(text: &str) -> Option<SavedProgress> {
    let mut lines = text.lines();
    lines.next().filter(|format| *format == FORMAT)?;
    let entry = |line: &str| {
        let mut words = line.split(' ');
        let key = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let offset = |word: &str| Offset::from_wire(word.parse().ok()?);
        let saved = Saved {
            next: offset(words.next()?)?,
            dropped: words.next()?.parse().ok()?,
            unsent_from: match words.next() {
                Some(word) => Some(offset(word)?),
                None => None,
            },
        };
        Some((key, saved))
    };
    lines.map(entry).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_model::Uuid;

    use super::*;

    #[test]
    fn truncated_or_unknown_format_file_is_rejected() {
        let progress = [(1, Some(Offset::new(50))), (2, None)].map(|(index, unsent_from)| {
            let saved = Saved {
                next: Offset::new(40),
                dropped: 3,
                unsent_from,
            };
            ((Uuid::from_bytes([7; 16]), index), saved)
        });
        let progress = SavedProgress::from(progress);
        let text = text(&progress);
        assert_eq!(parse(&text), Some(progress));
        for damaged in ["", "2\n", &text[..text.len() - 3]] {
            assert_eq!(parse(damaged), None);
        }
    }
}
