//! The options of an Iceberg table, and the columns of one that a script does not declare.

use std::time::Duration;

use flow_connector_api::table::{CHECKPOINT_INTERVAL, TypedOptions, wait};
use flow_model::{Changelog, Options};
use flow_plan::{Column, Position, Table};
use flow_sql::{LookupError, Obstacle};
use iceberg::TableIdent;

use crate::catalog::{Catalog, Config, check_name};
use crate::read::{self, Selection};
use crate::write::{Definition, Partitioning};

pub(super) const UPSERT_PROPERTY: &str = "write.upsert.enabled";
const DEFAULT_INTERVAL: Duration = Duration::from_secs(60);
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The options that a new table stores as its properties. Any other could be a misspelled secret.
const PROPERTIES: [&str; 4] = ["format", "format-version", "location", "comment"];
const PROPERTY_PREFIXES: [&str; 8] = [
    "write.",
    "read.",
    "commit.",
    "history.",
    "gc.",
    "engine.",
    "compatibility.",
    "thalweg.maintenance.",
];
/// The options that tune Flink's runtime and change no result.
const TUNING: [&str; 14] = [
    "split-size",
    "split-lookback",
    "split-file-open-cost",
    "max-planning-snapshot-count",
    "max-allowed-planning-failures",
    "include-column-stats",
    "distribution-mode",
    "range-distribution-statistics-type",
    "range-distribution-sort-key-base-weight",
    "write-parallelism",
    "target-file-size-bytes",
    "compression-level",
    "table-refresh-interval",
    "uid-suffix",
];

/// The validated options of an Iceberg table.
pub(super) struct IcebergTable {
    pub(super) config: Config,
    pub(super) ident: TableIdent,
    pub(super) definition: Definition,
    pub(super) selection: Selection,
    pub(super) monitor_interval: Duration,
    pub(super) commit_interval: Duration,
    /// Whether the options enable upserts; `None` leaves that to the properties of the stored
    /// table.
    pub(super) wants_upserts: Option<bool>,
    /// Whether a job that starts anew drops the table first.
    pub(super) is_replaced: bool,
}

fn ident(options: &Options) -> Result<TableIdent, String> {
    let base = options
        .get("base-namespace")
        .into_iter()
        .flat_map(|it| it.split('.'));
    let own = [
        options.required("catalog-database")?,
        options.required("catalog-table")?,
    ];
    let ident = TableIdent::from_strs(base.chain(own)).map_err(|cause| cause.to_string())?;
    check_name(&ident).map(|()| ident)
}

fn definition(table: &Table) -> Definition {
    let options = &table.options;
    let is_property = |key: &&str| {
        PROPERTIES.contains(key) || PROPERTY_PREFIXES.iter().any(|it| key.starts_with(it))
    };
    let keys = options.iter().map(|(key, _)| key).filter(is_property);
    let name = |at: &usize| table.columns[*at].name.as_str();
    Definition {
        fields: table.columns.iter().map(Column::field).collect(),
        comments: (table.columns.iter().map(|it| &it.name))
            .filter_map(|name| {
                let comment = options.get(&format!("{}{name}", flow_sql::COLUMN_COMMENT))?;
                Some((name.clone(), comment.to_owned()))
            })
            .collect(),
        key: table
            .primary_key
            .iter()
            .map(name)
            .map(str::to_owned)
            .collect(),
        partitioning: table
            .partition_keys
            .iter()
            .map(name)
            .map(Partitioning::identity)
            .collect(),
        properties: keys
            .filter_map(|key| Some((key.to_owned(), options.get(key)?.to_owned())))
            .collect(),
    }
}

impl IcebergTable {
    pub(super) fn parse(table: &Table) -> Result<Self, String> {
        let options = &table.options;
        options.required("catalog-name")?;
        options.accept(&TUNING);
        options.accept(&Vec::from_iter(ignored_catalog_options(options)));
        options.choice("write-format", &["parquet"])?;

        let interval = |key| {
            Ok::<_, String>(
                options
                    .duration(key)?
                    .unwrap_or(DEFAULT_INTERVAL)
                    .max(INTERVAL_MIN),
            )
        };
        let upsert_key = ["upsert-enabled", UPSERT_PROPERTY]
            .into_iter()
            .find(|it| options.get(it).is_some());
        Ok(Self {
            config: Config::from_options(options)?,
            ident: ident(options)?,
            definition: definition(table),
            selection: Selection::from_options(options)?,
            monitor_interval: interval("monitor-interval")?,
            commit_interval: interval(CHECKPOINT_INTERVAL)?,
            wants_upserts: upsert_key.map(|key| options.flag(key, false)).transpose()?,
            is_replaced: options.flag(flow_sql::REPLACES_TABLE, false)?,
        })
    }
}

/// Validates the options of `CREATE CATALOG`.
pub fn check_catalog(options: &Options) -> Result<(), String> {
    Config::from_options(options)?;
    options.accept(&["base-namespace"]);
    options.accept(&Vec::from_iter(ignored_catalog_options(options)));
    match options.unread().as_slice() {
        [] => Ok(()),
        unknown => Err(format!(
            "unsupported options for an Iceberg catalog: '{}'",
            unknown.join("', '")
        )),
    }
}

pub(crate) fn check_source(table: &Table) -> Result<Changelog, String> {
    crate::schema::check_fields(&IcebergTable::parse(table)?.definition.fields)?;
    Ok(Changelog::Append)
}

pub(crate) fn check_sink(table: &Table) -> Result<Changelog, String> {
    let parsed = IcebergTable::parse(table)?;
    parsed.definition.check()?;
    table.options.choice("write.format.default", &["parquet"])?;
    table.options.choice("branch", &["main"])?;

    if !table.primary_key.is_empty() {
        Ok(Changelog::Upsert)
    } else if parsed.wants_upserts == Some(true) {
        Err("upserts need a PRIMARY KEY".to_owned())
    } else {
        Ok(Changelog::Append)
    }
}

/// The `CREATE TABLE` statement with the columns of a stored table. It holds no credentials.
pub fn declaration(options: &Options) -> Result<Option<String>, LookupError> {
    let (ident, config) = (
        ident(options)?,
        Config::from_options(options)?.for_reading(),
    );
    let unreachable = |cause| {
        let message = format!(
            "table `{ident}`: it is not declared, and its catalog does not respond: {cause}"
        );
        Err(LookupError(Some(Obstacle::Unreachable), message))
    };
    let stored = match wait(async { Catalog::new(&config)?.load(&ident).await }) {
        Ok(Some(stored)) => stored,
        // The script may be meant for another machine.
        Ok(None) if let Some(directory) = config.missing_directory() => {
            return unreachable(format!("the warehouse {directory} does not exist"));
        }
        Ok(None) => return Ok(None),
        Err(flow_connector_api::Error::Unavailable(cause)) => return unreachable(cause),
        Err(cause) => return Err(format!("table `{ident}`: {cause}").into()),
    };

    let columns = read::columns(&stored)?;
    let table = Table {
        name: ident.name,
        columns: columns
            .fields
            .into_iter()
            .map(|it| Column::new(it, None))
            .collect(),
        primary_key: columns.key,
        partition_keys: columns.partition_keys,
        options: Options::from_iter([("connector", "iceberg")]),
        position: Position::default(),
    };
    Ok(Some(flow_sql::declaration(&table, None)))
}

/// Iceberg reads no option with this prefix, so Flink runs as if they were absent. Other unknown
/// options are refused, since Iceberg may know them.
pub(super) fn ignored_catalog_options(options: &Options) -> impl Iterator<Item = &str> {
    let keys = options.iter().map(|(key, _)| key);
    keys.filter(|key| key.starts_with("rest-catalog."))
}
