//! `thalweg import`: the log directories of a stopped Apache Kafka node become a data directory of this program.
//!
//! Kafka's segments are copied as they are (`log::adopted`): offsets, timestamps and leader epochs stay. Topics and settings come from the log of
//! Kafka's controllers; positions of groups and transactions are in topics of their own, which are taken like any other.
//! Nothing is written to Kafka's directories.

mod catalog;
mod copy;
mod fill;
mod partition;
mod plan;
mod rights;
mod settings;
mod source;

use std::path::PathBuf;

use thalweg_cli::{Cell, ImportFailure, ImportOptions, Listing};
use thalweg_metadata::start::DATA_DEFAULT;

use crate::storage::filling::Filling;
use catalog::Catalog;
pub(crate) use fill::write_metadata_log;
use plan::{Plan, PlannedTopic};
use source::Source;

const HEADS: &[&str] = &["TOPIC", "PARTITIONS", "BYTES", "TAKEN", "NOTES"];

const STATIC_SETTINGS: &str = "Kafka's server.properties is not imported: without it, topics that have no retention of their own lose records older than 7 days, and ACLs are not enforced";

/// Imports, or says what would be imported. `progress` hears how many of how many bytes are done.
pub(crate) fn import(
    options: &ImportOptions,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Listing, ImportFailure> {
    let source = Source::open(&options.log_dirs)?;
    let catalog = Catalog::read(&source.controllers_log()?)
        .map_err(|error| failure("the topics cannot be read").because(error.to_string()))?;
    let mut plan = Plan::make(&source, &catalog)?;
    let data = options
        .data
        .clone()
        .unwrap_or_else(|| PathBuf::from(DATA_DEFAULT));
    if options.dry_run {
        return Ok(listing(&plan, Vec::new()));
    }
    if !options.partial {
        plan.refuse_obstacles()?;
    }
    if source.holds(&data) {
        let what = format!("{} is within Kafka's own directory", data.display());
        return Err(failure(what).fix("choose another directory with --data DIR"));
    }
    let filling = Filling::begin(&data).map_err(|error| failure(error.to_string()))?;
    let filled = fill::fill(
        (&source, &catalog),
        &mut plan,
        (&filling, options.partial),
        progress,
    );
    let directory = match filled.and_then(|directory| source.check_unused().map(|()| directory)) {
        Ok(directory) => directory,
        Err(failure) => {
            // What could not be removed is marked, and removed by the next attempt.
            let _left = filling.give_up();
            return Err(failure);
        }
    };
    filling
        .finish(source.node, &source.cluster_id, directory)
        .map_err(|error| cannot_write(&error))?;
    let mut start = format!(
        "thalweg start -f server.properties --data {}",
        data.display()
    );
    if source.node.0 != 1 {
        start.push_str(&format!(" --override node.id={}", source.node));
    }
    Ok(listing(
        &plan,
        vec![
            STATIC_SETTINGS.to_owned(),
            format!("start a node on it: {start}"),
        ],
    ))
}

fn listing(plan: &Plan, more: Vec<String>) -> Listing {
    let row = |topic: &PlannedTopic| {
        let is_taken = if topic.obstacles.is_empty() {
            "yes"
        } else {
            "no"
        };
        let notes: Vec<_> = topic.obstacles.iter().chain(&topic.notes).collect();
        let notes = notes.iter().map(|note| note.as_str()).collect::<Vec<_>>();
        vec![
            topic.name.as_str().into(),
            Cell::count(topic.partition_count),
            Cell::number(topic.bytes()),
            is_taken.into(),
            if notes.is_empty() {
                Cell::None
            } else {
                notes.join("; ").into()
            },
        ]
    };
    Listing {
        heads: HEADS,
        rows: plan.topics.iter().map(row).collect(),
        notices: plan.notices.iter().cloned().chain(more).collect(),
    }
}

fn failure(what: impl Into<String>) -> ImportFailure {
    ImportFailure {
        what: what.into(),
        why: None,
        fix: None,
    }
}

fn cannot_write(error: &dyn std::fmt::Display) -> ImportFailure {
    failure("the new directory cannot be written").because(error.to_string())
}
