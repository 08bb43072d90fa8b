//! The options of Flink CDC, and those of Debezium that scripts pass through it.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use flow_connector_api::table::TypedOptions;
use flow_model::{Changelog, Options, Zone};
use flow_plan::Table;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::{Database, convert};
use crate::capture::{Extent, Policy, Request, TableFilter, Truncation};
use crate::sources::mysql::{IgnoredTables, MySqlCapture, MySqlStart};
use crate::sources::postgres::PostgresCapture;
use crate::{mysql, postgres};

const STARTUP_MODE: &str = "scan.startup.mode";
const FAILOVER: &str = "debezium.slot.failover";
const INCREMENTAL: &str = "scan.incremental.snapshot.enabled";
/// The options that tune how Flink reads, and change no result.
const TUNING: [&str; 22] = [
    "chunk-key.even-distribution.factor.lower-bound",
    "chunk-key.even-distribution.factor.upper-bound",
    "chunk-meta.group.size",
    "connect.max-retries",
    "connect.timeout",
    "connection.pool.size",
    "decoding.plugin.name",
    "heartbeat.interval",
    "heartbeat.interval.ms",
    "scan.include-partitioned-tables.enabled",
    "scan.incremental.close-idle-reader.enabled",
    "scan.incremental.snapshot.backfill.skip",
    "scan.incremental.snapshot.chunk.key-column",
    "scan.incremental.snapshot.unbounded-chunk-first.enabled",
    "scan.lsn-commit.checkpoints-num-delay",
    "scan.newly-added-table.enabled",
    "scan.parse.online.schema.changes.enabled",
    "scan.snapshot.fetch.size",
    "split-key.even-distribution.factor.lower-bound",
    "split-key.even-distribution.factor.upper-bound",
    "table-id.include-database",
    "use.legacy.json.format",
];
/// How the properties of Debezium start that choose or change rows, or secure the connection.
/// Those that nothing here reads are refused, and all others are ignored.
const SIGNIFICANT: [&str; 19] = [
    "binary.handling",
    "column.",
    "converters",
    "database.blacklist",
    "database.exclude",
    "database.initial",
    "database.ssl",
    "gtid.source",
    "hstore.handling",
    "interval.handling",
    "money.",
    "schema.blacklist",
    "schema.exclude",
    "snapshot.include",
    "snapshot.select",
    "table.blacklist",
    "table.exclude",
    "time.precision",
    "transforms",
];

/// The settings of the reader for one kind of server.
pub(super) enum Capture {
    MySql(Box<MySqlCapture>, IgnoredTables),
    /// The flag is the option [`FAILOVER`].
    Postgres(Box<PostgresCapture>, Option<bool>),
}

/// The validated options of a table.
pub(crate) struct CdcTable {
    pub(super) capture: Capture,
    /// The capture request, still without its id and its columns.
    pub(super) request: Request,
    /// `server-time-zone`.
    pub(super) zone: Option<Zone>,
    /// Debezium's letters for the operations to leave out.
    pub(super) skipped: Vec<char>,
    pub(crate) changelog: Changelog,
    /// The metadata that a row's key needs beside the declared columns.
    pub(crate) shard_metadata: Vec<&'static str>,
}

impl CdcTable {
    pub(super) fn parse(table: &Table, database: Database) -> Result<Self, String> {
        let options = &table.options;
        if let Some(column) = table
            .columns
            .iter()
            .find(|it| !convert::is_supported(&it.data_type))
        {
            let (name, data_type) = (&column.name, &column.data_type);
            return Err(format!(
                "column `{name}`: no column of a database can be read as {data_type}"
            ));
        }

        let mode = startup_mode(options, database)?;
        let (capture, schema) = match database {
            Database::MySql => (
                Capture::MySql(
                    mysql(options, mode)?.into(),
                    options
                        .parsed("ignore-statements-on", |it| {
                            IgnoredTables::parse(it.split(','))
                        })?
                        .unwrap_or_default(),
                ),
                "database-name",
            ),
            Database::Postgres => {
                let failover = options.get(FAILOVER).map(|_| options.flag(FAILOVER, true));
                (
                    Capture::Postgres(postgres(options)?.into(), failover.transpose()?),
                    "schema-name",
                )
            }
        };
        let skipped = options
            .parsed("debezium.skipped.operations", operations)?
            .unwrap_or_default();
        let chunk_rows = options.number::<NonZeroU32>("scan.incremental.snapshot.chunk.size")?;

        let names = [options.required(schema)?, options.required("table-name")?];
        let are_patterns =
            names.map(|it| it.contains(['.', '*', '+', '?', '[', '(', '|', '\\', '{']));
        let keys_overlap = options.choice("shard-keys", &["overlapping", "distinct"])?
            == "overlapping"
            && !table.primary_key.is_empty();
        let shard_metadata = std::iter::zip(database.name_metadata(), are_patterns)
            .filter_map(|(key, is_pattern)| (keys_overlap && is_pattern).then_some(key));

        let numeric = table.columns.iter().filter(|it| it.data_type.is_numeric());
        let request = Request {
            id: String::new(),
            tables: TableFilter::patterns(names[0], names[1])?,
            tells_apart: are_patterns.map(|is_pattern| is_pattern || !keys_overlap),
            columns: None,
            numeric_columns: numeric.map(|it| it.name.clone()).collect(),
            excluded: Vec::new(),
            extent: match mode {
                "initial" => Extent::Everything,
                "snapshot" => Extent::Snapshot,
                _ => Extent::Log,
            },
            chunk_rows: chunk_rows.map_or(Request::CHUNK_ROWS, |rows| rows.get() as usize),
            policy: policy(options, mode == "initial" && skipped.is_empty())?,
            truncation: if skipped.contains(&'t') {
                Truncation::Skipped
            } else {
                Truncation::Unsent
            },
        };

        accept_tuning(options)?;
        let zone = |name: &str| Zone::parse(name).ok_or(format!("unknown time zone '{name}'"));
        Ok(Self {
            capture,
            request,
            zone: options.parsed("server-time-zone", zone)?,
            skipped,
            changelog: changelog(table)?,
            shard_metadata: shard_metadata.collect(),
        })
    }

    pub(crate) fn skips_snapshot(&self) -> bool {
        self.request.extent == Extent::Log
    }
}

/// Only a job that has all rows of a table can be corrected by reading it again.
fn policy(options: &Options, has_all_rows: bool) -> Result<Policy, String> {
    let choices = &["snapshot", "stop", "warn"][usize::from(!has_all_rows)..];
    Ok(match options.choice("on-unsent-change", choices)? {
        "snapshot" => Policy::Snapshot,
        "stop" => Policy::Stop,
        _ => Policy::Warn,
    })
}

fn accept_tuning(options: &Options) -> Result<(), String> {
    options.accept(&TUNING);
    options.choice("debezium.binary.handling.mode", &["bytes"])?;
    options.choice(
        "debezium.time.precision.mode",
        &["adaptive", "adaptive_time_microseconds"],
    )?;
    for (key, _) in options.iter() {
        let property = key.strip_prefix("debezium.");
        if property.is_some_and(|it| !SIGNIFICANT.iter().any(|start| it.starts_with(start))) {
            options.accept(&[key]);
        }
    }
    Ok(())
}

fn changelog(
    Table {
        options,
        primary_key,
        ..
    }: &Table,
) -> Result<Changelog, String> {
    let is_append_only = options.flag("scan.read-changelog-as-append-only.enabled", false)?;
    match options.choice("changelog-mode", &["all", "upsert"])? {
        _ if is_append_only => Ok(Changelog::Append),
        "all" => Ok(Changelog::Retract),
        _ if primary_key.is_empty() => {
            Err("'changelog-mode' = 'upsert' needs a PRIMARY KEY".into())
        }
        _ => Ok(Changelog::Upsert),
    }
}

fn startup_mode(options: &Options, database: Database) -> Result<&'static str, String> {
    const MODES: [&str; 6] = [
        "initial",
        "snapshot",
        "latest-offset",
        "earliest-offset",
        "specific-offset",
        "timestamp",
    ];
    let mode = match database {
        Database::MySql => options.choice(STARTUP_MODE, &MODES)?,
        Database::Postgres => options.choice(STARTUP_MODE, &MODES[..3])?,
    };

    // Only Flink's older reader leaves the snapshot to Debezium.
    if options.flag(INCREMENTAL, database == Database::MySql)? || mode != "initial" {
        return Ok(mode);
    }
    let modes = [
        "initial",
        "always",
        "exported",
        "when_needed",
        "initial_only",
        "never",
        "schema_only",
    ];
    Ok(match options.choice("debezium.snapshot.mode", &modes)? {
        "initial_only" => "snapshot",
        "never" if database == Database::MySql => "earliest-offset",
        "never" | "schema_only" => "latest-offset",
        _ => "initial",
    })
}

fn operations(text: &str) -> Result<Vec<char>, String> {
    let names = text
        .split(',')
        .map(str::trim)
        .filter(|name| *name != "none");
    let letters = names.map(|name| name.parse().ok().filter(|it: &char| "cudt".contains(*it)));
    letters
        .collect::<Option<_>>()
        .ok_or_else(|| "expected none, or some of c, u, d and t".into())
}

fn mysql(options: &Options, mode: &str) -> Result<MySqlCapture, String> {
    let port = options.number("port")?.unwrap_or(mysql::Server::PORT);
    let mut server = mysql::Server::new(options.required("hostname")?.trim(), port);
    for (key, _) in options.iter() {
        let parameter = key
            .strip_prefix("jdbc.properties.")
            .or(key.strip_prefix("debezium.database."));
        if let Some(parameter) = parameter {
            options.parsed(key, |value| server.set(&parameter.replace('.', ""), value))?;
        }
    }
    server.user = Some(options.required("username")?.to_owned());
    server.password = Some(options.required("password")?.to_owned());

    Ok(MySqlCapture {
        server,
        server_ids: options.parsed("server-id", server_ids)?,
        start: mysql_start(options, mode)?,
    })
}

fn server_ids(text: &str) -> Result<RangeInclusive<u32>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.trim().parse(), last.trim().parse()) {
        (Ok(first @ 1..), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(format!(
            "'{text}' is not a number such as 5400 or a range such as 5400-5408"
        )),
    }
}

fn mysql_start(options: &Options, mode: &str) -> Result<MySqlStart, String> {
    const TIME: &str = "scan.startup.timestamp-millis";
    let [file, offset, gtids, events, rows] =
        ["file", "pos", "gtid-set", "skip-events", "skip-rows"]
            .map(|name| format!("scan.startup.specific-offset.{name}"));
    options.accept(&[TIME, &file, &offset, &gtids, &events, &rows]);

    Ok(match mode {
        "earliest-offset" => MySqlStart::Earliest,
        "timestamp" => MySqlStart::Timestamp(options.required_number(TIME)?),
        "specific-offset" => {
            options.choice(&events, &["0"])?;
            options.choice(&rows, &["0"])?;
            match options.parsed(&gtids, MySqlStart::after_gtids)? {
                Some(start) => start,
                None => MySqlStart::Offset(
                    options.required(&file)?.to_owned(),
                    options.required_number(&offset)?,
                ),
            }
        }
        _ => MySqlStart::Latest,
    })
}

pub(super) fn postgres(options: &Options) -> Result<PostgresCapture, String> {
    let host = options
        .required("hostname")?
        .trim()
        .trim_matches(['[', ']']);
    if host.is_empty() || host.contains(['/', '@', '?', '#', '%']) {
        return Err("option 'hostname' must be the name or the address of a host".to_owned());
    }
    let port: u16 = options.number("port")?.unwrap_or(5432);
    let mut url = match host.parse::<std::net::Ipv6Addr>() {
        Ok(address) => format!("postgresql://[{address}]:{port}?"),
        Err(_) => format!("postgresql://{host}:{port}?"),
    };

    let modes = [
        "prefer",
        "disable",
        "allow",
        "require",
        "verify-ca",
        "verify-full",
    ];
    url += &format!(
        "sslmode={}",
        options.choice("debezium.database.sslmode", &modes)?
    );
    for name in ["sslrootcert", "sslcert", "sslkey", "sslpassword"] {
        if let Some(value) = options.get(&format!("debezium.database.{name}")) {
            url += &format!("&{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
        }
    }
    let mut server = postgres::Server::parse(&url).map_err(|_| "option 'hostname' is malformed")?;
    server
        .config
        .dbname(options.required("database-name")?)
        .user(options.required("username")?)
        .password(options.required("password")?);

    let name = |key: &str| {
        let checked = |name: &str| PostgresCapture::check_name(key, name).map(|()| name.to_owned());
        options.get(key).map(checked).transpose()
    };
    let creation = ["all_tables", "filtered", "disabled"];
    Ok(PostgresCapture {
        server,
        slot: name("debezium.slot.name")?
            .or(name("slot.name")?)
            .unwrap_or_else(|| "flink".into()),
        publication: name("debezium.publication.name")?,
        creates_publication: options.choice("debezium.publication.autocreate.mode", &creation)?
            != "disabled",
        is_temporary: false,
    })
}
