//! Chains on produce and views, under the client libraries. Reading order: `stage` (the means of a play), then one file for each play.

mod bad;
mod ends;
mod examples;
mod kinds;
mod libraries;
mod refusals;
mod stage;
mod stretch;
mod unused;

use std::path::Path;

use anyhow::{Result, ensure};

use crate::manifest::Manifest;
use crate::progress::Progress;
use crate::{faults, toolchain};
use stage::Means;

/// A play; how many of its parts went wrong.
type Play = fn(&Means<'_>, &mut Progress) -> Result<usize>;

const PLAYS: [(&str, Play); 8] = [
    ("libraries", libraries::play),
    ("stretch", stretch::play),
    ("ends", ends::play),
    ("examples", examples::play),
    ("refusals", refusals::play),
    ("kinds", kinds::play),
    ("bad", bad::play),
    ("unused", unused::play),
];

/// Plays what is named, or everything; how many parts failed.
///
/// # Errors
/// When a name is none of a play, a client cannot be built, or a broker does not start.
pub(crate) fn run(
    broker: &Path,
    manifests: Vec<Manifest>,
    only: &[String],
    (work, port, count): (&Path, Option<u16>, Option<usize>),
    progress: &mut Progress,
) -> Result<usize> {
    for name in only {
        ensure!(
            PLAYS.iter().any(|(known, _)| known == name),
            "no play {name}; there are: {}",
            PLAYS.map(|(known, _)| known).join(", ")
        );
    }
    let (mut fluvio, manifests): (Vec<_>, Vec<_>) = manifests
        .into_iter()
        .partition(|manifest| manifest.speaks_fluvio);
    if !only.is_empty() && !only.iter().any(|name| name == "ends" || name == "examples") {
        fluvio.clear();
    }
    let fluvio = faults::prepare(fluvio, &toolchain::cache_folder()?)?;
    let idempotent: Vec<_> = manifests.iter().map(|of| of.idempotence).collect();
    let clients = faults::prepare(manifests, &toolchain::cache_folder()?)?;
    let clients: Vec<_> = clients.into_iter().zip(idempotent).collect();
    let means = Means {
        broker,
        clients: &clients,
        fluvio: &fluvio,
        work,
        port,
        count,
    };
    let mut failures = 0;
    for (name, play) in PLAYS {
        if only.is_empty() || only.iter().any(|wanted| wanted == name) {
            progress.say(name)?;
            failures += play(&means, progress)?;
        }
    }
    Ok(failures)
}
