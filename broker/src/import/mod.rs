//! `thalweg import`: converts the log directories of a stopped Apache Kafka node into a Thalweg
//! data directory.
//!
//! Kafka's segments are copied unchanged (`log::adopted`), so offsets, timestamps and leader epochs
//! are preserved. Topics and configs come from Kafka's metadata log. Committed offsets and
//! transaction state are in internal topics, which are imported like any other. Nothing is written
//! to Kafka's directories.

mod catalog;
mod copy;
mod partition;
mod plan;
pub(crate) mod protections;
mod security;
mod settings;
mod source;
mod target;

use std::path::PathBuf;

use thalweg_cli::{Cell, ImportFailure, ImportOptions, Listing};
use thalweg_metadata::start::DATA_DEFAULT;

use crate::storage::staging::StagingDir;
use catalog::Catalog;
use plan::{Plan, PlannedTopic};
use source::Source;
pub(crate) use target::write_metadata_log;

const COLUMNS: &[&str] = &["TOPIC", "PARTITIONS", "BYTES", "TAKEN", "NOTES"];

/// Runs the import, or lists what it would import. `progress` receives the completed and the total
/// bytes.
pub(crate) fn import(
    options: &ImportOptions,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Listing, ImportFailure> {
    let source = Source::open(&options.log_dirs)?;
    let catalog = Catalog::read(&source.metadata_log_dir()?)
        .map_err(|error| failure("the topics cannot be read").because(error.to_string()))?;
    let mut plan = Plan::build(&source, &catalog)?;
    let data = options
        .data
        .clone()
        .unwrap_or_else(|| PathBuf::from(DATA_DEFAULT));

    if options.dry_run {
        return Ok(listing(&plan, Vec::new()));
    }
    if !options.partial {
        plan.check_no_blockers()?;
    }
    if source.contains(&data) {
        let message = format!("{} is within Kafka's own directory", data.display());
        return Err(failure(message).fix("choose another directory with --data DIR"));
    }

    let staging = StagingDir::begin(&data).map_err(|error| failure(error.to_string()))?;
    let filled = target::populate(
        &source,
        &catalog,
        &mut plan,
        &staging,
        options.partial,
        progress,
    );
    let directory = match filled.and_then(|directory| source.check_unused().map(|()| directory)) {
        Ok(directory) => directory,
        Err(failure) => {
            // Leftovers stay marked as incomplete, and the next attempt removes them.
            let _ignored = staging.discard();
            return Err(failure);
        }
    };

    staging
        .finish(source.node, &source.cluster_id, directory)
        .map_err(|error| cannot_write(&error))?;

    let mut start_command = format!(
        "thalweg start -f server.properties --data {}",
        data.display()
    );
    if source.node.0 != 1 {
        start_command.push_str(&format!(" --override node.id={}", source.node));
    }
    Ok(listing(
        &plan,
        vec![format!("start a node on it: {start_command}")],
    ))
}

fn listing(plan: &Plan, extra_notices: Vec<String>) -> Listing {
    let row = |topic: &PlannedTopic| {
        let imported = if topic.blockers.is_empty() {
            "yes"
        } else {
            "no"
        };
        let notes: Vec<_> = topic.blockers.iter().chain(&topic.notes).collect();
        let notes = notes.iter().map(|note| note.as_str()).collect::<Vec<_>>();
        vec![
            topic.name.as_str().into(),
            Cell::count(topic.partition_count),
            Cell::number(topic.bytes()),
            imported.into(),
            if notes.is_empty() {
                Cell::None
            } else {
                notes.join("; ").into()
            },
        ]
    };

    Listing {
        heads: COLUMNS,
        rows: plan.topics.iter().map(row).collect(),
        notices: plan.notices.iter().cloned().chain(extra_notices).collect(),
    }
}

fn failure(message: impl Into<String>) -> ImportFailure {
    ImportFailure {
        what: message.into(),
        why: None,
        fix: None,
    }
}

fn cannot_write(error: &dyn std::fmt::Display) -> ImportFailure {
    failure("the new directory cannot be written").because(error.to_string())
}
