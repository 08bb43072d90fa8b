//! Answers the planner's questions about tables.

use std::time::Duration;

use flow_connector_api::table::{Output, TypedOptions};
use flow_model::{Changelog, DataType, Options};
use flow_plan::Table;
use flow_state::Result;

use super::{capabilities, connector_of, job_options, secrets};
use crate::iceberg;

/// The option that says whether a watermark advances on a timer or with each row.
pub const EMIT_STRATEGY: &str = "scan.watermark.emit.strategy";

/// Validates tables for the planner, without any I/O.
pub struct BuiltIn;

impl flow_sql::Connectors for BuiltIn {
    fn source(&self, table: &Table) -> Result<Changelog, String> {
        check(table, |it| connector_of(&it.options)?.check_source(it))
    }

    fn sink(&self, table: &Table) -> Result<Changelog, String> {
        check(table, |it| connector_of(&it.options)?.check_sink(it))
    }

    fn advice_for_updates(&self, table: &Table) -> &'static str {
        let connector = connector_of(&table.options).ok();
        let advice = connector.and_then(|it| it.advice_for_updates(table));
        advice.unwrap_or("use 'upsert-kafka' or the format 'debezium-json'")
    }

    fn iceberg_catalog(&self, options: &Options) -> Result<(), String> {
        iceberg::check_catalog(options)
    }

    fn is_in_catalog(&self, options: &Options) -> bool {
        connector_of(options).is_ok_and(|it| it.capabilities(options).is_in_catalog)
    }

    fn with_settings(&self, mut options: Options, settings: &flow_plan::Settings) -> Options {
        job_options::add_settings(&mut options, settings);
        options
    }

    fn metadata(&self, options: &Options, key: &str, write: bool) -> Result<DataType, String> {
        connector_of(options)?.metadata(options, key, write)
    }

    fn shard_metadata(&self, table: &Table) -> Vec<&'static str> {
        connector_of(&table.options).map_or(Vec::new(), |it| it.shard_metadata(table))
    }

    fn skips_snapshot(&self, table: &Table) -> bool {
        connector_of(&table.options).is_ok_and(|it| it.skips_snapshot(table))
    }

    fn has_lookups(&self, table: &Table) -> bool {
        capabilities(table).is_some_and(|it| it.has_lookups)
    }

    fn collates_keys(&self, table: &Table) -> bool {
        connector_of(&table.options).is_ok_and(|it| it.collates_keys(table))
    }

    fn has_periodic_watermark(&self, table: &Table) -> bool {
        capabilities(table).is_some_and(|it| it.has_periodic_watermark)
            && emit_strategy(&table.options) == Ok("on-periodic")
    }

    fn stores_rows(&self, sink: &Table) -> bool {
        capabilities(sink).is_none_or(|it| it.output == Output::Stored)
    }

    fn misses_writes(&self, source: &Table, sink: &Table) -> bool {
        let connectors = [source, sink].map(|table| connector_of(&table.options));
        connectors
            .iter()
            .flatten()
            .any(|connector| connector.misses_writes(source, sink))
    }
}

/// Validates a table. A failed check is repeated, to learn which options its connector knows.
fn check(
    table: &Table,
    by_connector: fn(&Table) -> Result<Changelog, String>,
) -> Result<Changelog, String> {
    let checked =
        by_connector(table).and_then(|it| check_remaining_options(&table.options).map(|()| it));
    checked.map_err(|cause| {
        let mut table = table.clone();
        let missing = table.options.report_missing();
        let known = match by_connector(&table).map(|_| check_remaining_options(&table.options)) {
            Ok(_) => Vec::from_iter(missing.try_iter()),
            // The connector has not read all valid options, and may have stopped for lack of this one.
            Err(_) => Vec::from_iter(missing.try_iter().last()),
        };
        let mut unread = table.options.unread().into_iter();
        let advice =
            unread.find_map(|it| flow_sql::suggest_option(it, known.iter().map(String::as_str)));
        cause + &advice.unwrap_or_default()
    })
}

fn emit_strategy(options: &Options) -> Result<&'static str, String> {
    options.choice(EMIT_STRATEGY, &["on-periodic", "on-event"])
}

fn check_remaining_options(options: &Options) -> Result<(), String> {
    secrets::check(options)?;
    idle_timeout(options)?;
    emit_strategy(options)?;
    options.accept(&[flow_sql::UNTYPED_FIELDS]);
    // Partitions are always read in event-time order.
    options.accept(&[
        "scan.parallelism",
        "sink.parallelism",
        "scan.watermark.alignment.group",
        "scan.watermark.alignment.max-drift",
        "scan.watermark.alignment.update-interval",
    ]);
    match options.unread().as_slice() {
        [] => Ok(()),
        unknown => Err(format!(
            "unsupported options for connector '{}': '{}'",
            options.required("connector")?,
            unknown.join("', '")
        )),
    }
}

/// Returns the time after which a partition without rows stops holding back the watermark.
pub fn idle_timeout(options: &Options) -> Result<Option<Duration>, String> {
    options.duration("scan.watermark.idle-timeout")
}
