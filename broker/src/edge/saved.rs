//! The file `edge-progress`: how far each partition is forwarded, so that a node that starts offline knows what it may delete.
//!
//! After a line with the format's number, each line has a topic id, a partition, the next offset and the dropped offsets. Without the file,
//! all records count as unsent until the core responds.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use thalweg_model::Offset;
use tokio::task::spawn_blocking;

use super::outbox::Key;

const FORMAT: &str = "1";

/// The next offset and the dropped offsets of each partition.
pub(super) type Positions = BTreeMap<Key, (Offset, u64)>;

#[derive(Debug)]
pub(super) struct File {
    path: PathBuf,
    /// What it holds.
    pub(super) positions: Positions,
}

impl File {
    pub(super) fn open(data: &Path) -> Self {
        let path = data.join("edge-progress");
        let read = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Some(Positions::new()),
            text => text.ok().as_deref().and_then(parse),
        };
        if read.is_none() {
            tracing::warn!("ignoring {}, which is unreadable", path.display());
        }
        let positions = read.unwrap_or_default();
        Self { path, positions }
    }

    /// Replaces the contents atomically.
    pub(super) async fn save(&mut self, positions: Positions) -> io::Result<()> {
        let (path, text) = (self.path.clone(), text(&positions));
        let write = move || {
            let new = path.with_extension("new");
            let mut file = fs::File::create(&new)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(new, path)
        };
        spawn_blocking(write).await??;
        self.positions = positions;
        Ok(())
    }
}

fn text(positions: &Positions) -> String {
    let lines = positions
        .iter()
        .map(|((topic, index), (next, dropped))| format!("{topic} {index} {next} {dropped}\n"));
    format!("{FORMAT}\n{}", lines.collect::<String>())
}

fn parse(text: &str) -> Option<Positions> {
    let mut lines = text.lines();
    lines.next().filter(|format| *format == FORMAT)?;
    let entry = |line: &str| {
        let mut words = line.split(' ');
        let key = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let next = Offset::from_wire(words.next()?.parse().ok()?)?;
        Some((key, (next, words.next()?.parse().ok()?)))
    };
    lines.map(entry).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_model::Uuid;

    use super::*;

    #[test]
    fn only_a_whole_file_of_this_format_is_read() {
        let positions = Positions::from([((Uuid::from_bytes([7; 16]), 2), (Offset::new(40), 3))]);
        let text = text(&positions);
        assert_eq!(parse(&text), Some(positions));
        for damaged in ["", "2\n", &text[..text.len() - 3]] {
            assert_eq!(parse(damaged), None);
        }
    }
}
