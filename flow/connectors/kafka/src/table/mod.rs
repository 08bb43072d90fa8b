//! The `kafka` and `upsert-kafka` connectors.

mod change_events;
mod comparison;
mod connector;
mod current_rows;
mod cut;
mod decoder;
mod former_keys;
pub mod history;
mod layout;
mod newest_rows;
mod old_rows;
mod partition;
mod pieces;
mod prefetch;
mod reader;
pub mod registry;
mod repair;
mod rounds;
mod rows;
mod scan;
mod second_reading;
mod sink;
mod source;
mod truncation;
mod used_columns;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::table::{Context, TableConnector, TypedOptions};
use flow_model::{Changelog, Options};
use flow_plan::{Plan, Table};
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use flow_state::epoch::Route;
use thalweg_client::{Client, parse_bootstrap};
use thalweg_model::check_topic_name;

pub use change_events::{ChangeReader, Changes};
pub use connector::KafkaConnector;
pub use rows::{RowReader, TableFormat};
pub use sink::{KafkaSink, Trial};

use crate::client::{TRANSACTION_TIMEOUT_KEY, parse_transaction_timeout};
use layout::{Layout, Metadata};
use scan::Scan;
pub use writer::NEEDS_TOPIC;
use writer::WriterOptions;

const PLAIN: &str = "kafka";
const UPSERT: &str = "upsert-kafka";
const BOOTSTRAP: &str = "properties.bootstrap.servers";
const STARTUP_MODE: &str = "scan.startup.mode";
const TRANSACTION_TIMEOUT: &str = "properties.transaction.timeout.ms";

/// The options of a table, for reading and for writing.
pub(super) struct KafkaTable {
    cluster: ClusterConfig,
    layout: Layout,
    scan: Scan,
    writer: WriterOptions,
    is_transactional: bool,
    has_primary_key: bool,
    /// Whether the topic was made for the table.
    owns_topic: bool,
    /// Whether changes get [`CHANGES_HEADER`] although the job does not own the topic.
    marks_changes: bool,
}

impl KafkaTable {
    pub(super) fn parse(table: &Table) -> Result<Self, String> {
        let options = &table.options;
        let is_upsert = is_upsert_kafka(options);
        check_complete(options, is_upsert)?;
        options.accept(&[
            "sink.transactional-id-prefix",
            "sink.transaction-naming-strategy",
            "sink.buffer-flush.max-rows",
            "sink.buffer-flush.interval",
        ]);
        for key in [
            "properties.partitioner.class",
            "properties.interceptor.classes",
        ] {
            if options.get(key).is_some() {
                return Err(format!(
                    "option '{key}' names a Java class, which cannot run here"
                ));
            }
        }
        if options
            .get("properties.security.protocol")
            .is_some_and(|it| it.to_uppercase().contains("SASL"))
        {
            options.parsed(
                "properties.sasl.mechanism",
                thalweg_client::Security::check_mechanism,
            )?;
        }
        options.parsed(TRANSACTION_TIMEOUT, parse_transaction_timeout)?;
        let is_exactly_once = |key| {
            options
                .choice(key, &["exactly-once", "at-least-once", "none"])
                .map(|choice| choice == "exactly-once")
        };
        // Only the planner uses it.
        options.flag(flow_plan::CHECKS_OLD_ROWS, false)?;
        Ok(Self {
            cluster: any_cluster_config(options)?,
            layout: Layout::parse(table, is_upsert)?,
            scan: Scan::parse(options, is_upsert)?,
            writer: WriterOptions::parse(options, is_upsert)?,
            is_transactional: is_exactly_once("sink.delivery-guarantee")?
                & is_exactly_once("sink.semantic")?,
            has_primary_key: !table.primary_key.is_empty(),
            owns_topic: options.flag(flow_sql::OWNS_TOPIC, false)?,
            marks_changes: options.flag(flow_sql::MARKS_CHANGES, false)?,
        })
    }

    /// Parses a table with the process's settings for its schema registry.
    fn open(table: &Table, context: &Context) -> Result<Self, String> {
        Self::parse(&registry::with_defaults(table, &context.defaults))
    }

    /// The configs of a topic that a sink creates. Retention would delete the rows that have not
    /// changed for a week.
    fn topic_configs(&self) -> &'static [(&'static str, &'static str)] {
        match self.layout.value.format.changelog() {
            _ if self.layout.is_upsert => &[("cleanup.policy", "compact")],
            Changelog::Retract => &[("retention.ms", "-1")],
            _ => &[],
        }
    }

    pub(super) fn check_source(&self) -> Result<Changelog, String> {
        self.scan.check()?;
        self.changelog()
    }

    pub(super) fn check_sink(&self) -> Result<Changelog, String> {
        if self.scan.topics.single().is_none() && self.layout.column_of(Metadata::Topic).is_none() {
            return Err("a sink needs a single 'topic', or a 'topic' metadata column".to_owned());
        }
        for part in self.layout.key.iter().chain([&self.layout.value]) {
            part.format.check_writable()?;
        }
        self.changelog()
    }

    pub(super) fn misses_writes(&self, sink: &Self) -> bool {
        self.scan.end == Some(scan::Bound::At(thalweg_client::OffsetAt::Latest))
            && (self.cluster.overlaps(&sink.cluster)
                || self.cluster.bootstrap == sink.cluster.bootstrap)
            && sink
                .scan
                .topics
                .single()
                .is_some_and(|topic| self.scan.topics.contains(topic))
    }

    fn changelog(&self) -> Result<Changelog, String> {
        match self.layout.value.format.changelog() {
            _ if self.layout.is_upsert => Ok(Changelog::Upsert),
            Changelog::Append if self.has_primary_key => Err("a 'kafka' table with an insert-only format cannot have a PRIMARY KEY; use 'upsert-kafka'".to_owned()),
            changelog => Ok(changelog),
        }
    }

    pub(super) fn guarantee(&self, home: &ClusterConfig) -> &'static str {
        match (self.is_transactional, self.cluster.overlaps(home)) {
            (true, true) => "exactly once",
            (true, false) => {
                "at least once, unless its servers belong to the cluster that holds the state"
            }
            (false, _) => "at least once, as 'sink.delivery-guarantee' says",
        }
    }

    /// A client with the table's credentials, and whether the job's transaction reaches its
    /// cluster.
    fn connect(&self, context: &Context) -> Result<(Arc<Client>, Route)> {
        let cluster = context
            .runtime
            .block_on(self.cluster.with_defaults(&context.defaults).connect())?;
        let is_home = context
            .home
            .as_ref()
            .is_some_and(|home| home.is_same(&cluster));
        Ok((
            Arc::clone(&cluster.client),
            if is_home {
                Route::Transaction
            } else {
                Route::Direct(cluster.client)
            },
        ))
    }
}

/// The cluster that a table's `properties.*` describe.
pub fn cluster_config(options: &Options) -> Result<ClusterConfig, String> {
    options.required(BOOTSTRAP)?;
    any_cluster_config(options)
}

/// Returns the cluster settings of a table, without servers if it names none.
fn any_cluster_config(options: &Options) -> Result<ClusterConfig, String> {
    let property = |(key, _): (&str, _)| {
        Some((
            key.strip_prefix("properties.")?.to_owned(),
            options.get(key)?.to_owned(),
        ))
    };
    Ok(ClusterConfig {
        bootstrap: options
            .parsed(BOOTSTRAP, parse_bootstrap)?
            .unwrap_or_default(),
        properties: options.iter().filter_map(property).collect(),
    })
}

/// Whether a table belongs to either of the two connectors.
pub fn is_kafka(table: &Table) -> bool {
    KafkaConnector.serves(&table.options)
}

/// Whether a table has a row or a change event in each record, and can start at any offset.
pub fn is_plain_kafka(options: &Options) -> bool {
    options.get("connector") == Some(PLAIN)
}

/// Whether each record of a table replaces or deletes the row of its key.
pub fn is_upsert_kafka(options: &Options) -> bool {
    options.get("connector") == Some(UPSERT)
}

/// Whether a table is on a topic of the job's own cluster.
pub fn lacks_servers(options: &Options) -> bool {
    KafkaConnector.serves(options) && options.get(BOOTSTRAP).is_none()
}

/// Flink requires servers, so a table without any need not start where it would in Flink.
fn starts_at_earliest(options: &Options) -> bool {
    let has = |key| options.get(key).is_some();
    lacks_servers(options) && !has(STARTUP_MODE) && !has("properties.group.id")
}

/// Gives a table the bootstrap servers of `cluster`.
pub fn set_servers(options: &mut Options, cluster: &ClusterConfig) {
    let servers = Vec::from_iter(cluster.bootstrap.iter().map(ToString::to_string));
    options.set(BOOTSTRAP, servers.join(","));
}

/// Puts a table that [lacks servers](lacks_servers) in `cluster`.
pub fn default_to(options: &mut Options, cluster: &ClusterConfig) {
    if starts_at_earliest(options) {
        options.set(STARTUP_MODE, "earliest-offset");
    }
    if lacks_servers(options) {
        set_servers(options, cluster);
    }
}

/// Marks the records of a result table that update and delete its rows. Without the job's
/// changelog, nothing else would keep a query from adding up all versions of a row.
pub const CHANGES_HEADER: &[u8] = b"thalweg.changes";
/// The option that says whether a job stops where its topic does not tell which rows are current.
pub const ON_GAP: &str = "scan.on-gap";

/// Whether a table has this topic of `cluster`, as far as its addresses tell.
pub fn reads(table: &Table, cluster: &ClusterConfig, topic: &str) -> bool {
    let options = &table.options;
    (lacks_servers(options) || cluster_config(options).is_ok_and(|it| it.overlaps(cluster)))
        && scan::Topics::parse(options).is_ok_and(|it| it.contains(topic))
}

/// Whether the topic of a sink holds nothing but its rows.
pub fn owns_topic(sink: &Table) -> bool {
    sink.options.flag(flow_sql::OWNS_TOPIC, false) == Ok(true)
}

/// The configs that the topic of a sink needs.
pub fn configs_for(sink: &Table) -> Result<&'static [(&'static str, &'static str)], String> {
    KafkaTable::parse(sink).map(|table| table.topic_configs())
}

/// Names all required options at once, if several are missing.
fn check_complete(options: &Options, is_upsert: bool) -> Result<(), String> {
    let required: &[&[&str]] = &[
        &["topic", "topic-pattern"],
        &["value.format", "format"],
        &["key.format"],
    ];
    let has = |key: &&str| options.iter().any(|(written, _)| written == *key);
    let missing = required.iter().take(2 + usize::from(is_upsert));
    let missing = missing
        .filter(|keys| !keys.iter().any(has))
        .map(|keys| keys[0]);
    match &Vec::from_iter(missing)[..] {
        [] | [_] => Ok(()),
        several => Err(format!(
            "the options '{}' are required",
            several.join("', '")
        )),
    }
}

/// The longest timeout that a sink table sets for the job's transactions, or else that of the
/// cluster's properties.
pub fn transaction_timeout(plan: &Plan, home: &ClusterConfig) -> Result<Option<Duration>> {
    let mut longest = None;
    for sink in &plan.sinks {
        let options = &sink.table.options;
        longest = longest.max(options.parsed(TRANSACTION_TIMEOUT, parse_transaction_timeout)?);
    }

    let mut properties = home.properties.iter();
    let property = properties.rfind(|(key, _)| key == TRANSACTION_TIMEOUT_KEY);
    let property = property.map(|(key, value)| {
        parse_transaction_timeout(value).map_err(|cause| format!("{key}: {cause}"))
    });
    Ok(longest.or(property.transpose()?))
}

fn topic_name(name: &str) -> Result<String, String> {
    check_topic_name(name)
        .map(|()| name.to_owned())
        .map_err(|cause| format!("'{name}' is not a topic name: {cause}"))
}

/// The entries of a list option, which Flink separates by semicolons.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(';')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
}
