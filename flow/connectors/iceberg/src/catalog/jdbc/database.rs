//! Statements with text parameters, for PostgreSQL, MySQL, MariaDB and SQLite.

use std::path::PathBuf;

use flow_connector_api::{Error, Result};
use flow_database::{mysql, postgres};
use flow_model::Options;
use mysql_async::prelude::Queryable;
use rusqlite::{ErrorCode, OptionalExtension, params_from_iter};
use tokio_postgres::types::{ToSql, Type};

use crate::catalog::Config;

/// The properties `jdbc.*` that Iceberg does not pass to the driver.
const OWN_PROPERTIES: [&str; 3] = ["schema-version", "init-catalog-tables", "strict-mode"];

fn sqlite_path(properties: &Options) -> Option<PathBuf> {
    let name = properties.get("uri")?.strip_prefix("jdbc:sqlite:")?;
    Some(name.trim_start_matches("file:").split('?').next()?.into())
}

/// The address of the database that holds a catalog.
pub(super) enum Database {
    Postgres(Box<postgres::Server>),
    MySql(Box<mysql::Server>),
    Sqlite(PathBuf),
}

impl Database {
    pub(super) fn parse(config: &Config) -> Result<Self, String> {
        if let Some(path) = sqlite_path(&config.properties) {
            return match path.to_str() {
                Some("" | ":memory:") => Err("option 'uri' must name a file of SQLite".into()),
                _ => Ok(Self::Sqlite(path)),
            };
        }

        let uri = config.properties.required("uri")?;
        let mut url = uri.strip_prefix("jdbc:").unwrap_or_default().to_owned();
        for (key, value) in config.properties.iter() {
            if let Some(key) = key
                .strip_prefix("jdbc.")
                .filter(|it| !OWN_PROPERTIES.contains(it))
            {
                let separator = if url.contains('?') { '&' } else { '?' };
                let value = String::from_iter(form_urlencoded::byte_serialize(value.as_bytes()));
                url += &format!("{separator}{key}={}", value.replace('+', "%20"));
            }
        }

        let database = match url.split_once("://") {
            Some(("postgresql", _)) => postgres::Server::parse_jdbc(&url)
                .map(Box::new)
                .map(Self::Postgres),
            Some(("mysql" | "mariadb", _)) => {
                mysql::Server::parse(&url).map(|it| Self::MySql(Box::new(it)))
            }
            _ => {
                Err("expected jdbc:postgresql:, jdbc:mysql:, jdbc:mariadb: or jdbc:sqlite:".into())
            }
        };
        database.map_err(|cause| format!("option 'uri': {cause}"))
    }

    /// Commits are rare, so each has a connection of its own.
    pub(super) async fn connect(&self) -> Result<Connection> {
        Ok(match self {
            Self::Postgres(server) => {
                let (client, transactions) = server.connect_stateless().await?;
                Connection::Postgres(client, transactions)
            }
            Self::MySql(server) => Connection::MySql(server.connect().await?),
            Self::Sqlite(path) => {
                flow_connector_api::drivers::sqlite::check_path(&path.to_string_lossy())?;
                Connection::Sqlite(rusqlite::Connection::open(path).map_err(of_sqlite)?)
            }
        })
    }
}

/// An open connection to the database of a catalog.
pub(super) enum Connection {
    Postgres(tokio_postgres::Client, postgres::Transactions),
    MySql(mysql_async::Conn),
    Sqlite(rusqlite::Connection),
}

impl Connection {
    /// Whether the table `iceberg_tables` exists.
    pub(super) async fn has_catalog(&mut self) -> Result<bool> {
        let query = match self {
            Self::Postgres(..) => "SELECT to_regclass('iceberg_tables')::text",
            Self::MySql(_) => "SHOW TABLES LIKE 'iceberg_tables'",
            Self::Sqlite(_) => "SELECT name FROM sqlite_master WHERE name = 'iceberg_tables'",
        };
        Ok(self.text(query, Vec::new()).await?.is_some())
    }

    /// The only value of a query's result.
    pub(super) async fn text(
        &mut self,
        query: &str,
        parameters: Vec<String>,
    ) -> Result<Option<String>> {
        let value: Option<Option<String>> = match self {
            Self::Postgres(client, transactions) => {
                let (query, parameters) = (numbered(query), texts(&parameters));
                let row = transactions
                    .run_one(client, client.query_typed_opt(&query, &parameters))
                    .await?;
                row.map(|row| row.try_get(0)).transpose()?
            }
            Self::MySql(connection) => connection.exec_first(query, parameters).await?,
            Self::Sqlite(connection) => {
                let row =
                    connection.query_row(query, params_from_iter(parameters), |row| row.get(0));
                row.optional().map_err(of_sqlite)?
            }
        };
        Ok(value.flatten())
    }

    /// Returns the number of changed rows.
    pub(super) async fn execute(
        &mut self,
        statement: &str,
        parameters: Vec<String>,
    ) -> Result<u64> {
        Ok(match self {
            Self::Postgres(client, transactions) => {
                let (statement, parameters) = (numbered(statement), texts(&parameters));
                transactions
                    .run_one(client, client.execute_typed(&statement, &parameters))
                    .await?
            }
            Self::MySql(connection) => {
                connection.exec_drop(statement, parameters).await?;
                connection.affected_rows()
            }
            Self::Sqlite(connection) => {
                let changed = connection.execute(statement, params_from_iter(parameters));
                changed.map_err(of_sqlite)? as u64
            }
        })
    }
}

/// Returns the parameters of an unnamed statement of PostgreSQL.
fn texts(values: &[String]) -> Vec<(&(dyn ToSql + Sync), Type)> {
    values.iter().map(|it| (it as _, Type::TEXT)).collect()
}

/// Replaces each `?` with PostgreSQL's `$1`, `$2` and so on.
fn numbered(statement: &str) -> String {
    let parts = statement.split('?').enumerate();
    String::from_iter(parts.map(|(index, part)| match index {
        0 => part.to_owned(),
        _ => format!("${index}{part}"),
    }))
}

fn of_sqlite(error: rusqlite::Error) -> Error {
    let message = format!("SQLite: {error}");
    match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked | ErrorCode::DiskFull) => {
            Error::Unavailable(message)
        }
        _ => Error::Failed(message),
    }
}
