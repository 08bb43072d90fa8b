//! The `jdbc` connector for PostgreSQL, MySQL and MariaDB: a sink, a bounded source, and the table
//! of a lookup join.

mod connector;
mod database;
mod lookup;
mod mysql;
mod postgres;
mod postgres_fence;
mod scan;
mod sink;
mod text;

use std::num::NonZeroU32;
use std::time::Duration;

use flow_connector_api::table::TypedOptions;
use flow_model::{Changelog, Options};
use flow_plan::Table;
use flow_state::secrets;

pub use connector::JdbcConnector;

use database::{Bounds, Database};

/// The validated options of a table.
pub(super) struct JdbcTable {
    database: Box<dyn Database>,
    bounds: Option<Bounds>,
    name: String,
    has_key: bool,
    /// Whether only a secret tells which kind of database it is.
    is_of_unknown_kind: bool,
    retries: u32,
    cache: Option<Cache>,
}

/// The size and expiry settings of the lookup cache.
#[derive(Clone, Copy)]
struct Cache {
    rows_max: usize,
    after_write: Duration,
    after_access: Duration,
    keeps_missing: bool,
}

impl JdbcTable {
    pub(super) fn parse(table: &Table) -> Result<Self, String> {
        let options = &table.options;
        let written = options.required("url")?.trim().trim_start_matches("jdbc:");
        let is_of_unknown_kind = written.starts_with("${{");
        // A script is planned without its secrets. PostgreSQL takes all types that MySQL takes.
        let url = match written.split_once("://") {
            _ if !secrets::hides_address(written) => written,
            Some((scheme, _)) if !is_of_unknown_kind => &format!("{scheme}://secret.invalid"),
            _ => "postgresql://secret.invalid",
        };
        let database: Box<dyn Database> = match url.split_once(':') {
            Some(("postgresql" | "postgres", _)) => Box::new(postgres::Postgres::parse(url, options)?),
            Some(("mysql" | "mariadb", _)) => Box::new(mysql::MySql::parse(url, options)?),
            _ => return Err("option 'url' must start with jdbc:postgresql://, jdbc:mysql:// or jdbc:mariadb://; other databases are not supported".to_owned()),
        };
        if let Some(column) = table
            .columns
            .iter()
            .find(|c| !database.supports(&c.data_type))
        {
            let (name, data_type) = (&column.name, &column.data_type);
            return Err(format!(
                "column `{name}`: the connector 'jdbc' does not support {data_type}"
            ));
        }
        options.accept(&[
            "driver",
            "connection.max-retry-timeout",
            "sink.buffer-flush.max-rows",
            "sink.buffer-flush.interval",
            "sink.max-retries",
            "scan.fetch-size",
            "scan.auto-commit",
            "filter.handling.policy",
        ]);
        Ok(Self {
            database,
            bounds: bounds(options)?,
            name: options.required("table-name")?.to_owned(),
            has_key: !table.primary_key.is_empty(),
            is_of_unknown_kind,
            retries: options.number("lookup.max-retries")?.unwrap_or(3),
            cache: Cache::parse(table)?,
        })
    }

    pub(super) fn changelog(&self) -> Changelog {
        if self.has_key {
            Changelog::Upsert
        } else {
            Changelog::Append
        }
    }

    pub(super) fn collates_keys(&self) -> bool {
        self.is_of_unknown_kind || self.database.collates_keys()
    }

    pub(super) fn guarantee(&self) -> &'static str {
        match self.has_key {
            true => "at least once; a repeated row overwrites itself",
            false => "at least once",
        }
    }
}

impl Cache {
    /// Takes Flink's present options and its older ones.
    fn parse(Table { options, .. }: &Table) -> Result<Option<Self>, String> {
        let older = (
            options.number("lookup.cache.max-rows")?,
            options.duration("lookup.cache.ttl")?,
        );
        let rows_max = options.number("lookup.partial-cache.max-rows")?.or(older.0);
        let after_write = options
            .duration("lookup.partial-cache.expire-after-write")?
            .or(older.1);
        let after_access = options.duration("lookup.partial-cache.expire-after-access")?;
        let keeps_missing = options.flag("lookup.cache.caching-missing-key", true)?
            & options.flag("lookup.partial-cache.cache-missing-key", true)?;
        let is_on = match options
            .get("lookup.cache")
            .map(str::to_uppercase)
            .as_deref()
        {
            None | Some("NONE") => older.0.is_some() && older.1.is_some(),
            Some("PARTIAL") => true,
            Some(_) => return Err("option 'lookup.cache' must be NONE or PARTIAL".to_owned()),
        };
        Ok(is_on.then(|| Self {
            rows_max: rows_max.unwrap_or(100_000),
            after_write: after_write.unwrap_or(Duration::MAX),
            after_access: after_access.unwrap_or(Duration::MAX),
            keeps_missing,
        }))
    }
}

fn bounds(options: &Options) -> Result<Option<Bounds>, String> {
    if !options
        .iter()
        .any(|(key, _)| key.starts_with("scan.partition."))
    {
        return Ok(None);
    }
    options.required_number::<NonZeroU32>("scan.partition.num")?;
    let bounds = Bounds {
        column: options.required("scan.partition.column")?.to_owned(),
        lower: options.required_number("scan.partition.lower-bound")?,
        upper: options.required_number("scan.partition.upper-bound")?,
    };
    if bounds.lower > bounds.upper {
        return Err(
            "option 'scan.partition.lower-bound' must not exceed the upper bound".to_owned(),
        );
    }
    Ok(Some(bounds))
}
