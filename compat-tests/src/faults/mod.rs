//! Fault injection under load: each library produces and consumes numbered records while the broker
//! suffers a fault. Reading order: `ledger` (the invariants), `client_load` (one library),
//! `client_set` (all of them), `node` (the broker), `harness`, `scenarios`.

mod client_load;
mod client_set;
mod fault;
mod harness;
mod injection;
mod ledger;
mod node;
mod report;
mod scenarios;

use std::path::Path;

use anyhow::{Context, Result, ensure};

pub(crate) use client_load::topic_of;
pub(crate) use client_set::ClientSet;
pub(crate) use fault::{Client, FaultOutcome};
pub(crate) use harness::PARTITIONS;
pub(crate) use ledger::{Ledger, StoredRecord};
pub(crate) use node::Node;
pub(crate) use report::render;

use crate::child;
use crate::manifest::Manifest;
use crate::progress::Progress;
use crate::toolchain;

/// The libraries that go through the faults.
pub(crate) const LIBRARIES: [&str; 3] = ["confluent-kafka-python", "java-4", "franz-go"];

/// Builds the clients.
///
/// # Errors
/// When one cannot be built: the machine is at fault then.
pub(crate) fn prepare(manifests: Vec<Manifest>, cache: &Path) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for manifest in manifests {
        let program =
            toolchain::prepare(&manifest, cache).with_context(|| manifest.name.clone())?;
        let version = ["version".to_owned()];
        let version = child::run(&program, &version, Vec::new(), harness::STEP_TIMEOUT)?;
        clients.push(Client {
            name: manifest.name,
            title: manifest.title,
            version: version.trim().to_owned(),
            program,
        });
    }
    Ok(clients)
}

/// Runs the named faults, or all.
///
/// # Errors
/// A name is unknown, or progress cannot be printed.
pub(crate) fn run(
    broker: &Path,
    clients: &[Client],
    only: &[String],
    work: &Path,
    progress: &mut Progress,
) -> Result<Vec<FaultOutcome>> {
    let known = scenarios::all();
    for name in only {
        ensure!(
            known.iter().any(|fault| fault.name == name),
            "no fault {name}; there are: {}",
            known
                .iter()
                .map(|fault| fault.name)
                .collect::<Vec<_>>()
                .join(", ")
        );
    }

    let mut outcomes = Vec::new();
    for fault in known {
        if only.is_empty() || only.iter().any(|name| fault.name == name) {
            progress.print(fault.name)?;
            let outcome = fault.run(broker, clients, &work.join(fault.name));
            for line in outcome.lines() {
                progress.print(&format!("  {line}"))?;
            }
            outcomes.push(outcome);
        }
    }

    Ok(outcomes)
}
