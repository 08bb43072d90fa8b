//! Restricts the tables that a remote client's streaming query may read. Anything that is not allowed here
//! would use the worker's files, network or permissions.

use flow_connect::tables::capabilities;
use flow_connector_api::table::ConsoleAccess;
use flow_kafka::table::{self as kafka, registry};
use flow_plan::{Plan, Table};
use flow_runtime::catalog::{Rights, is_internal};
use flow_state::cluster::ClusterConfig;

const KAFKA_OPTIONS: [&str; 9] = [
    flow_sql::ROW_PER_RECORD,
    flow_sql::UNTYPED_FIELDS,
    "connector",
    "topic",
    "format",
    "properties.bootstrap.servers",
    "properties.auto.offset.reset",
    "properties.isolation.level",
    "scan.on-gap",
];
const KAFKA_PREFIXES: [&str; 15] = [
    "scan.startup.",
    "scan.bounded.",
    "scan.watermark.",
    "key.",
    "value.",
    "json.",
    "debezium-json.",
    "canal-json.",
    "maxwell-json.",
    "csv.",
    "raw.",
    "avro.",
    "protobuf.",
    "avro-confluent.",
    "protobuf-confluent.",
];

/// Refuses a plan that reads anything but generated rows and readable topics of the worker's own
/// cluster. Only the console has `rights`; other clients read with the credentials of `cluster`.
pub(super) fn confine(
    plan: &mut Plan,
    cluster: &ClusterConfig,
    rights: Option<&Rights>,
) -> Result<(), String> {
    let place = if rights.is_some() {
        "the console"
    } else {
        "this listener"
    };
    if plan.lookups().next().is_some() {
        return Err(format!("{place} cannot run lookup joins"));
    }
    for source in &mut plan.sources {
        let table = &mut source.table;
        kafka::default_to(&mut table.options, cluster);
        match capabilities(table).map(|it| it.console) {
            Some(ConsoleAccess::GeneratedRows) => check_generated(table),
            Some(ConsoleAccess::Topics) => check_topics(table, cluster, rights, place).map(|()| {
                *table = registry::with_own_registry(
                    table,
                    cluster,
                    rights.map(Rights::schemas).as_ref(),
                )
            }),
            Some(ConsoleAccess::Refused) | None => Err(format!(
                "{place} reads only 'kafka', 'upsert-kafka' and 'datagen' tables"
            )),
        }
        .map_err(|cause| format!("table `{}`: {cause}", table.name))?;
    }
    Ok(())
}

/// Generated values are not counted against any memory limit.
fn check_generated(table: &Table) -> Result<(), String> {
    let is_long = |(key, value): &(&str, &str)| key.ends_with(".length") && value.trim().len() > 2;
    match table.options.iter().find(is_long) {
        Some((key, _)) => Err(format!("in the console, option '{key}' is at most 99")),
        None => Ok(()),
    }
}

fn check_topics(
    table: &Table,
    cluster: &ClusterConfig,
    rights: Option<&Rights>,
    place: &str,
) -> Result<(), String> {
    for (key, _) in table.options.iter() {
        let name = key
            .strip_prefix("debezium-")
            .filter(|it| it.starts_with("avro-"))
            .unwrap_or(key);
        if !KAFKA_OPTIONS.contains(&key) && !KAFKA_PREFIXES.iter().any(|it| name.starts_with(it)) {
            return Err(format!("option '{key}' is not allowed in {place}"));
        }
    }
    let named = kafka::cluster_config(&table.options)?.bootstrap;
    if named.is_empty() || !named.iter().all(|it| cluster.bootstrap.contains(it)) {
        let servers = Vec::from_iter(cluster.bootstrap.iter().map(ToString::to_string));
        return Err(format!(
            "{place} reads only its own cluster; set 'properties.bootstrap.servers' = '{}', or leave it out",
            servers.join(",")
        ));
    }
    let mut topics = kafka::list(table.options.required("topic")?);
    match topics
        .find(|topic| is_internal(topic) || rights.is_some_and(|it| !it.topics.contains(*topic)))
    {
        Some(topic) => Err(format!(
            "topic '{topic}' does not exist, or you may not read it"
        )),
        None => Ok(()),
    }
}
