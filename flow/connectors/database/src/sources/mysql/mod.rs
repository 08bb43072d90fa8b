//! The rows and the binary log of MySQL and MariaDB, for `mysql-source` and for `mysql-cdc` tables.

mod alter;
mod binary;
mod cascades;
mod catalog;
mod charset;
mod column;
mod coverage;
mod database;
mod decoder;
mod envelope;
mod event;
mod foreign_keys;
mod geometry;
mod gtid;
mod json;
mod position;
mod projection;
mod schema;
mod session;
mod snapshot;
mod start;
mod statement;
mod stream;
mod table_map;
mod temporal;
mod tokens;
mod value;

use std::num::NonZeroU32;

use async_trait::async_trait;
use flow_connector_api::source::{Chunk, Output, Positions, Source};
use flow_connector_api::values::Text;
use flow_connector_api::{Context, Endpoint, Record, Result};
use serde::Deserialize;

pub use database::MySqlCapture;
pub use position::MySqlStart;

use crate::capture::{Batch, Consumer, Extent, Names, Policy, Request, TableFilter, Truncation};
use crate::mysql::Server;

/// The section `mysql` of a `mysql-source`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct MySql {
    url: Text,
    tables: Vec<String>,
    snapshot: Option<bool>,
    chunk_size: Option<NonZeroU32>,
    server_id: Option<NonZeroU32>,
    on_unsent_change: Option<Policy>,
}

impl MySql {
    fn tables(&self, server: &Server) -> Result<Vec<Names>, String> {
        let names = |table: &String| match (table.split_once('.'), &server.database) {
            (Some((database, table)), _) => Ok([database.to_owned(), table.to_owned()]),
            (None, Some(database)) => Ok([database.clone(), table.clone()]),
            (None, None) => Err(format!(
                "`url` names no database, so write DATABASE.{table}"
            )),
        };
        self.tables.iter().map(names).collect()
    }
}

impl Endpoint for MySql {
    fn guarantee(&self) -> &'static str {
        "exactly once"
    }

    fn subject(&self) -> Option<String> {
        Some(format!("tables {}", self.tables.join(", ")))
    }

    fn check(&self) -> Result<(), String> {
        if self.tables.is_empty() {
            return Err("`tables` must name a table".to_owned());
        }
        self.url.check(|url| self.tables(&Server::parse(url)?))
    }
}

#[async_trait(?Send)]
impl Source for MySql {
    async fn read(&self, context: &Context, positions: Positions, output: &Output) -> Result<()> {
        let server = Server::parse(&context.resolve(&self.url)?)?;
        let (extent, policy) = match self.snapshot {
            Some(false) => (Extent::Log, Policy::Warn),
            _ => (Extent::Everything, Policy::Snapshot),
        };
        let request = Request {
            id: String::new(),
            tables: TableFilter::listed(self.tables(&server)?),
            tells_apart: [true; 2],
            columns: None,
            numeric_columns: Vec::new(),
            extent,
            chunk_rows: self
                .chunk_size
                .map_or(Request::CHUNK_ROWS, |it| it.get() as usize),
            policy: self.on_unsent_change.unwrap_or(policy),
            truncation: Truncation::Sent,
        };

        let capture = MySqlCapture {
            server,
            server_ids: self.server_id.map(|id| id.get()..=id.get()),
            start: MySqlStart::Latest,
        };
        let topic = Topic {
            connector: &context.name,
            has_several_tables: self.tables.len() > 1,
            output,
        };
        capture.read(&request, context, &positions, &topic).await
    }

    fn describe(&self, record: &Record) -> Option<String> {
        super::postgres::describe(record)
    }
}

/// The consumer that sends captured changes to the connector's topic.
struct Topic<'a> {
    connector: &'a str,
    has_several_tables: bool,
    output: &'a Output,
}

#[async_trait(?Send)]
impl Consumer for Topic<'_> {
    async fn take(&self, batch: Batch) -> Result<()> {
        self.output.set_connected();
        self.output.set_lag(batch.lag);

        let mut records = envelope::records(self.connector, &batch.changes);
        for table in &batch.emptied {
            records.push(envelope::truncation(
                self.connector,
                table,
                self.has_several_tables,
            ));
        }
        if !records.is_empty() || !batch.positions.is_empty() {
            let chunk = Chunk {
                positions: batch.positions,
                ..Chunk::new("MySQL", records)
            };
            self.output.send(chunk).await;
        }
        Ok(())
    }
}
