//! Fluvio's libraries and Kafka's on the same topics: what each of Fluvio's has (`features`), and all of them (`load`) while the broker
//! is killed (`killed`) or one of three nodes (`cluster`).

mod cluster;
mod features;
mod killed;
mod load;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use thalweg_testkit::free_port;

use crate::faults::{Client, Node};
use crate::manifest::Manifest;
use crate::outcome::Outcome;
use crate::progress::Progress;

/// Kafka's libraries that write and read along.
const KAFKA: [&str; 2] = ["confluent-kafka-python", "franz-go"];

/// Whether a library has a part here.
pub(crate) fn takes_part(manifest: &Manifest) -> bool {
    manifest.speaks_fluvio || KAFKA.contains(&manifest.name.as_str())
}

/// Everybody, by the protocol that they speak.
struct Cast {
    fluvio: Vec<Client>,
    kafka: Vec<Client>,
}

impl Cast {
    fn everybody(&self) -> impl Iterator<Item = &Client> {
        self.kafka.iter().chain(&self.fluvio)
    }
}

/// What there is to play.
const PARTS: [&str; 3] = ["features", "killed", "cluster"];

/// Plays all parts, or those that are named; how many failed.
///
/// # Errors
/// When the machine lets the stage not be set, or a name is none of a part.
pub(crate) fn run(
    binary: &Path,
    clients: Vec<Client>,
    (only, work): (&[String], &Path),
    progress: &mut Progress,
) -> Result<usize> {
    for name in only {
        ensure!(
            PARTS.contains(&&**name),
            "no part {name}; there are: {PARTS:?}"
        );
    }
    let (kafka, fluvio): (Vec<_>, Vec<_>) = clients
        .into_iter()
        .partition(|client| KAFKA.contains(&client.name.as_str()));
    ensure!(
        !kafka.is_empty() && !fluvio.is_empty(),
        "libraries of both protocols are needed; of Kafka's, one of {KAFKA:?}"
    );
    let cast = Cast { fluvio, kafka };
    let mut failures = 0;
    let mut report = |name: &str, part: &str, played: Result<String>| {
        failures += usize::from(played.is_err());
        progress.report(name, part, &Outcome::of(played))
    };
    for part in PARTS {
        if !only.is_empty() && !only.iter().any(|name| name == part) {
            continue;
        }
        let folder = work.join(part);
        match part {
            "features" => {
                for client in &cast.fluvio {
                    let stage = Stage::set(binary, &folder.join(&client.name));
                    let played = stage
                        .and_then(|stage| features::play(&stage, (client, &cast.kafka[0]), work));
                    report(&client.name, "has", played)?;
                }
            }
            "killed" => {
                let stage = Stage::set(binary, &folder);
                let played = stage.and_then(|stage| killed::play(stage, &cast));
                report("everybody", "through kill -9", played)?;
            }
            _ => {
                let played = cluster::play(binary, &cast, &folder);
                report(
                    "everybody",
                    "on three nodes of which each is killed",
                    played,
                )?;
            }
        }
    }
    Ok(failures)
}

/// A broker with a folder of its own, and where clients of Fluvio begin.
struct Stage {
    node: Node,
    door: String,
}

impl Stage {
    fn set(binary: &Path, folder: &Path) -> Result<Self> {
        std::fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
        let log = folder.join("broker.log");
        let mut node = Node::new(binary, folder.join("data"), log, &[])?;
        let door = format!("127.0.0.1:{}", free_port()?);
        node.set([
            format!("thalweg.fluvio.admin.listener={door}"),
            format!("thalweg.fluvio.data.listener=127.0.0.1:{}", free_port()?),
        ]);
        node.start()?;
        Ok(Self { node, door })
    }
}
