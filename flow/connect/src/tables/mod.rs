//! Finds the connector of a SQL table, and passes each request on to it.

mod ids;
pub mod job_options;
mod planning;
mod secrets;

use flow_connector_api::table::{
    Capabilities, Context, Sink, Source, TableConnector, default_location,
};
use flow_model::Options;
use flow_plan::{Plan, Position, Table};
use flow_state::cluster::ClusterConfig;
use flow_state::{Checkpoints, Result};

use crate::registry::{DATAFLOW_TABLES, TABLES};

pub use ids::{sink_ids, source_checkpoints, source_owners};
pub use planning::{BuiltIn, EMIT_STRATEGY, idle_timeout};
pub use secrets::holds_password;

/// Returns the connector that the options of a table select.
pub fn connector_of(options: &Options) -> Result<&'static dyn TableConnector, String> {
    if let Some(connector) = TABLES.iter().find(|it| it.serves(options)) {
        return Ok(*connector);
    }
    let name = options.required("connector")?;
    let known = Vec::from_iter(TABLES.iter().flat_map(|it| it.names()).copied());
    Err(format!(
        "connector '{name}' is not supported; use one of: {}",
        known.join(", ")
    ))
}

/// Returns the capabilities of a table, or `None` if scripts have no such connector.
pub fn capabilities(table: &Table) -> Option<Capabilities> {
    let connector = connector_of(&table.options).ok()?;
    Some(connector.capabilities(&table.options))
}

/// Opens a source at its checkpoints, or where its options say if it has none.
pub fn open_source(
    source: &flow_plan::Source,
    context: &Context,
    checkpoints: Checkpoints,
) -> Result<Box<dyn Source>> {
    let mut source = source.clone();
    source.table = secrets::resolve(&source.table, &context.job)?;
    let options = &source.table.options;
    let connector = match DATAFLOW_TABLES.iter().find(|it| it.serves(options)) {
        Some(connector) => *connector,
        None => connector_of(options)?,
    };
    connector.open_source(&source, context, checkpoints)
}

/// Opens the table of a lookup join.
pub fn open_lookup(
    lookup: &flow_plan::Lookup,
    context: &Context,
) -> Result<Box<dyn flow_engine::LookupTable>> {
    let mut lookup = lookup.clone();
    lookup.table = secrets::resolve(&lookup.table, &context.job)?;
    connector_of(&lookup.table.options)?.open_lookup(&lookup, context)
}

/// Opens a sink, and completes what an earlier run committed.
pub fn open_sink(
    sink: &flow_plan::Sink,
    context: &Context,
    checkpoints: &Checkpoints,
) -> Result<Box<dyn Sink>> {
    let table = secrets::resolve(&sink.table, &context.job)?;
    connector_of(&table.options)?.open_sink(&table, context, checkpoints)
}

/// Returns the delivery guarantee of a sink, as far as the script shows it.
pub fn guarantee(table: &Table, home: Option<&ClusterConfig>) -> Result<&'static str> {
    let connector = connector_of(&table.options)?;
    Ok(match home {
        Some(home) => connector.guarantee(table, home)?,
        None => connector.guarantee_without_state(),
    })
}

/// Describes where a table's data is, without credentials. The text is part of stored keys.
pub fn location(table: &Table) -> String {
    location_of(&table.options)
}

/// Returns the [`location`] of a table with these options, even if only Flink has its connector.
pub fn location_of(options: &Options) -> String {
    connector_of(options).map_or_else(|_| default_location(options), |it| it.location(options))
}

/// Counts the sources and sinks that are stored in an Iceberg catalog.
pub fn catalog_tables(plan: &Plan) -> usize {
    let sources = plan.sources.iter().map(|source| &source.table);
    let tables = sources.chain(plan.sinks.iter().map(|sink| &sink.table));
    tables
        .filter_map(capabilities)
        .filter(|it| it.is_in_catalog)
        .count()
}

/// Refuses a plan whose settings one of its connectors cannot follow.
pub fn check_plan(plan: &Plan) -> Result<(), (Position, String)> {
    TABLES.iter().try_for_each(|it| it.check_plan(plan))
}

/// Returns the warnings of all connectors about a plan.
pub fn warnings(plan: &Plan) -> Vec<String> {
    TABLES.iter().flat_map(|it| it.warnings(plan)).collect()
}

/// Describes what a job may leave in other systems. `is_used` gets the names of the connectors.
pub fn leftover(job: &str, is_used: impl Fn(&str) -> bool) -> Option<String> {
    TABLES.iter().find_map(|connector| {
        let mut used = connector.names().iter().filter(|name| is_used(name));
        used.find_map(|name| connector.leftover(name, job))
    })
}

/// Removes the [`leftover`] of a job that has declared a table with these options. Blocks.
pub fn release(options: &Options, job: &str) -> Result<()> {
    let name = options.get("connector").unwrap_or_default();
    match connector_of(options) {
        Ok(connector) if connector.leftover(name, job).is_some() => {
            connector.release(&flow_state::secrets::resolve_all(options, Some(job))?, job)
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use flow_connector_api::table::declare;

    use super::*;

    #[test]
    fn locations_keep_the_text_of_stored_keys() {
        for (options, expected) in [
            ("connector=kafka topic=a;b", "topic 'a;b'"),
            (
                "connector=upsert-kafka topic-pattern=a.*",
                "topic-pattern 'a.*'",
            ),
            ("connector=filesystem path=/a", "path '/a'"),
            (
                "connector.type=filesystem connector.path=/a",
                "connector.path '/a'",
            ),
            ("connector=jdbc table-name=a", "table-name 'a'"),
            (
                "connector=mysql-cdc database-name=d table-name=a",
                "mysql-cdc 'd.a'",
            ),
            (
                "connector=postgres-cdc database-name=d schema-name=s table-name=a",
                "postgres-cdc 'd.s.a'",
            ),
            (
                "connector=iceberg catalog-name=c catalog-database=d catalog-table=a",
                "Iceberg table 'c.d.a'",
            ),
            ("connector=opensearch index=a", "index 'a'"),
            ("connector=faker", "connector 'faker'"),
            ("connector=schedule", "connector 'schedule'"),
        ] {
            let options = options.split(' ').filter_map(|it| it.split_once('='));
            assert_eq!(location_of(&options.collect()), expected);
        }
    }

    #[test]
    fn each_name_selects_one_connector() {
        for name in TABLES.iter().flat_map(|it| it.names()) {
            let options = Options::from_iter([("connector", *name)]);
            let all = TABLES.iter().chain(DATAFLOW_TABLES);
            assert_eq!(all.filter(|it| it.serves(&options)).count(), 1, "{name}");
        }
    }

    #[test]
    fn the_console_may_declare_only_topics_and_datagen() {
        let is_allowed = |name: &&str| {
            let table = declare(&[], &[("connector", name)]);
            capabilities(&table).unwrap().console
                != flow_connector_api::table::ConsoleAccess::Refused
        };
        let names = TABLES.iter().flat_map(|it| it.names()).copied();
        assert_eq!(
            Vec::from_iter(names.filter(is_allowed)),
            ["kafka", "upsert-kafka", "datagen"]
        );
    }
}
