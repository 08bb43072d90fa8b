//! Produce transforms and views, tested with the client libraries. Read `harness` first, then one
//! file per scenario.

mod encodings;
mod examples;
mod faulty_modules;
mod filtered_tail;
mod harness;
mod libraries;
mod module_kinds;
mod projection;
mod rejected_records;
mod sparse_view;
mod unused_modules;

use std::path::Path;

use anyhow::{Result, ensure};

use crate::manifest::Manifest;
use crate::progress::Progress;
use crate::{faults, toolchain};
use harness::Harness;

/// Returns the number of failed checks.
type Scenario = fn(&Harness<'_>, &mut Progress) -> Result<usize>;

const SCENARIOS: [(&str, Scenario); 10] = [
    ("libraries", libraries::run_scenario),
    ("stretch", sparse_view::run_scenario),
    ("ends", filtered_tail::run_scenario),
    ("examples", examples::run_scenario),
    ("refusals", rejected_records::run_scenario),
    ("kinds", module_kinds::run_scenario),
    ("encodings", encodings::run_scenario),
    ("projection", projection::run_scenario),
    ("bad", faulty_modules::run_scenario),
    ("unused", unused_modules::run_scenario),
];

/// Runs the named scenarios, or all, and returns the number of failed checks.
///
/// # Errors
/// A name is unknown, a client cannot be built, or a broker does not start.
pub(crate) fn run(
    broker: &Path,
    manifests: Vec<Manifest>,
    only: &[String],
    work: &Path,
    port: Option<u16>,
    count: Option<usize>,
    progress: &mut Progress,
) -> Result<usize> {
    for name in only {
        ensure!(
            SCENARIOS.iter().any(|(known, _)| known == name),
            "no play {name}; there are: {}",
            SCENARIOS.map(|(known, _)| known).join(", ")
        );
    }

    let (mut fluvio, manifests): (Vec<_>, Vec<_>) = manifests
        .into_iter()
        .partition(|manifest| manifest.speaks_fluvio);
    if !only.is_empty() && !only.iter().any(|name| name == "ends" || name == "examples") {
        fluvio.clear();
    }
    let fluvio = faults::prepare(fluvio, &toolchain::cache_folder()?)?;
    let idempotent: Vec<_> = manifests
        .iter()
        .map(|manifest| manifest.idempotence)
        .collect();
    let clients = faults::prepare(manifests, &toolchain::cache_folder()?)?;
    let clients: Vec<_> = clients.into_iter().zip(idempotent).collect();
    let harness = Harness {
        broker,
        clients: &clients,
        fluvio: &fluvio,
        work,
        port,
        count,
    };

    let mut failures = 0;
    for (name, run_scenario) in SCENARIOS {
        if only.is_empty() || only.iter().any(|wanted| wanted == name) {
            progress.print(name)?;
            failures += run_scenario(&harness, progress)?;
        }
    }
    Ok(failures)
}
