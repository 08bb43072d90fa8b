//! Data of other brokers, told by what they leave in a directory.

use std::fs;
use std::path::Path;

use super::data_dir::{has_joined, holds_data};
use super::further::is_further;

const KAFKA: &str = "Apache Kafka";

/// What Apache Kafka writes beside its partitions, in KRaft mode and before.
const KAFKA_FILES: &[&str] = &[
    "bootstrap.checkpoint",
    "cleaner-offset-checkpoint",
    "log-start-offset-checkpoint",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
];

/// Where Redpanda keeps its controller's log and its topics.
const REDPANDA_FILES: &[&str] = &["redpanda/controller", "kafka_internal"];

/// Data of another broker.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Found {
    /// Who wrote it.
    pub(super) product: &'static str,
    /// What shows it.
    pub(super) what: String,
}

impl Found {
    /// How the topics get from there to a node's own directory.
    pub(super) fn way_out(&self, path: &Path) -> String {
        if self.product == KAFKA {
            let path = path.display();
            return format!(
                "stop Apache Kafka and run `thalweg import --log-dir {path} --data DIR` with that directory"
            );
        }
        "run both and copy them with a tool such as Kafka's MirrorMaker 2".to_owned()
    }
}

/// Looks for data of another broker; a directory in which this one has written before is its own.
pub(super) fn look(path: &Path) -> Option<Found> {
    if holds_data(path) || is_further(path) || has_joined(path) {
        return None;
    }
    let found = |product, what| Some(Found { product, what });
    let partitions = partitions(path);
    if let Some(first) = partitions.first() {
        let what = match partitions.len() {
            1 => format!("the partition {first}"),
            many => format!("{many} partitions, {first} among them"),
        };
        return found(KAFKA, what);
    }
    let there = |names: &[&str]| {
        let name = names.iter().find(|name| path.join(name).exists())?;
        Some(format!("there is {name}"))
    };
    if let Some(what) = there(KAFKA_FILES) {
        return found(KAFKA, what);
    }
    there(REDPANDA_FILES).and_then(|what| found("Redpanda", what))
}

/// Folders that hold the log of a partition, those of users' topics first.
pub(super) fn partitions(path: &Path) -> Vec<String> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let mut names: Vec<String> = entries
        .filter(|entry| holds_a_log(&entry.path()))
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| is_partition(name))
        .collect();
    names.sort_by_key(|name| (name.starts_with("__"), name.clone()));
    names
}

/// `orders-0`, and what becomes of it when the topic is deleted or the partition moves.
fn is_partition(name: &str) -> bool {
    let name = ["-delete", "-future", "-stray"]
        .iter()
        .find_map(|end| name.strip_suffix(end))
        .unwrap_or(name);
    let is_marked = name.rsplit_once('.').is_some_and(|(_, id)| id.len() == 32);
    let number = name.rsplit_once('-').map(|(_, number)| number);
    is_marked || number.is_some_and(|number| number.parse::<u32>().is_ok())
}

pub(super) fn holds_a_log(path: &Path) -> bool {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.into_iter().any(|entry| {
        let path = entry.path();
        let is_segment = path.extension().is_some_and(|end| end == "log")
            && path.file_stem().is_some_and(|stem| stem.len() == 20);
        is_segment || path.ends_with("partition.metadata")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(files: &[&str]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for file in files {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
        dir
    }

    fn found(files: &[&str]) -> Option<(&'static str, String)> {
        look(directory(files).path()).map(|found| (found.product, found.what))
    }

    #[test]
    fn what_other_brokers_wrote_is_told_by_their_files() {
        let kafka = |what: &str| Some(("Apache Kafka", what.to_owned()));
        let log = "00000000000000000000.log";
        assert_eq!(
            found(&[
                "meta.properties",
                &format!("__cluster_metadata-0/{log}"),
                &format!("orders-0/{log}"),
            ]),
            kafka("2 partitions, orders-0 among them")
        );
        assert_eq!(
            found(&[&format!("a-b-12/{log}")]),
            kafka("the partition a-b-12")
        );
        let deleted = format!("t-0.{}-delete/{log}", "a".repeat(32));
        assert!(found(&[&deleted]).is_some());
        // Formatted, and never started.
        assert_eq!(
            found(&["meta.properties", "bootstrap.checkpoint"]),
            kafka("there is bootstrap.checkpoint")
        );
        assert_eq!(
            found(&["redpanda/controller/0_0/0-1-v1.log", "pid.lock"]),
            Some(("Redpanda", "there is redpanda/controller".to_owned()))
        );
    }

    #[test]
    fn other_things_in_a_directory_are_no_data() {
        assert_eq!(found(&[]), None);
        assert_eq!(look(Path::new("/nowhere/at/all")), None);
        assert_eq!(
            found(&["lost+found/x", "backup-1/notes.log", ".lock"]),
            None
        );
        // Ours, and what an earlier version left beside it.
        assert_eq!(found(&["manifest", "cleaner-offset-checkpoint"]), None);
    }
}
