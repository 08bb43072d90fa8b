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
mod exclusions;
mod foreign_keys;
mod geometry;
mod gtid;
mod ignored;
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
mod topic;
mod value;
mod xa;

use std::num::NonZeroU32;

use async_trait::async_trait;
use flow_connector_api::source::{Output, Positions, Source};
use flow_connector_api::source_host::{CapturedTable, Host};
use flow_connector_api::values::Text;
use flow_connector_api::{Context, Endpoint, Error, Record, Result};
use serde::Deserialize;

pub use database::MySqlCapture;
pub(crate) use ignored::IgnoredTables;
pub use position::MySqlStart;

use super::topics::{Publisher, Settings, subject};
use crate::capture::{
    Extent, Mirror, Names, Policy, Request, TableFilter, Truncation, tables_with_rows,
    unknown_exclusion,
};
use crate::mysql::Server;
use session::Session;
use topic::Topic;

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
    #[serde(default)]
    topic_per_table: bool,
    #[serde(default)]
    ignore_statements_on: Vec<String>,
    #[serde(default)]
    exclude_columns: Vec<String>,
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

    fn ignored(&self) -> Result<IgnoredTables, String> {
        IgnoredTables::parse(self.ignore_statements_on.iter().map(String::as_str))
    }

    async fn run(
        &self,
        host: &dyn Host,
        context: &Context,
        positions: &Positions,
        output: &Output,
    ) -> Result<()> {
        let server = Server::parse(&context.resolve(&self.url)?)?;
        let tables = self.tables(&server)?;
        let (extent, policy) = match self.snapshot {
            Some(false) => (Extent::Log, Policy::Warn),
            _ => (Extent::Everything, Policy::Snapshot),
        };
        let request = Request {
            id: String::new(),
            tables: TableFilter::listed(tables.clone()),
            tells_apart: [true; 2],
            columns: None,
            numeric_columns: Vec::new(),
            excluded: self.exclude_columns.clone(),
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
        let settings = Settings {
            has_mirror: extent == Extent::Everything && request.policy == Policy::Snapshot,
            has_topic_per_table: self.topic_per_table,
        };
        let publisher = Publisher::open(host, context, output, settings, positions).await?;
        let definitions = find_definitions(&capture.server, &tables, &self.exclude_columns).await?;
        let keys = definitions.iter().map(|(names, it)| {
            (
                names.clone(),
                it.as_ref().is_some_and(|it| !it.key.is_empty()),
            )
        });
        publisher.create_topics(&Vec::from_iter(keys)).await?;
        let mut present = std::collections::BTreeSet::new();
        for (names, table) in definitions {
            if let Some(table) = table {
                publisher.describe(&names, table, tables.len() == 1).await?;
                present.insert(names);
            }
        }
        publisher.set_present(present.iter()).await?;
        match positions.is_empty() && extent == Extent::Everything {
            true => publisher.restore(&tables).await?,
            false => publisher.adopt(&tables_with_rows(positions)?)?,
        }

        let topic = Topic {
            connector: &context.name,
            present: present.into(),
            staged: None.into(),
            has_several_tables: tables.len() > 1 && !self.topic_per_table,
            publisher,
        };
        let mirror = topic
            .publisher
            .has_mirror()
            .then_some(&topic as &dyn Mirror);
        capture
            .read(
                &request,
                context,
                positions,
                &topic,
                mirror,
                &self.ignored()?,
            )
            .await
    }
}

/// Returns each table, with its definition if that is known.
async fn find_definitions(
    server: &Server,
    tables: &[Names],
    exclusions: &[String],
) -> Result<Vec<(Names, Option<CapturedTable>)>> {
    let is_about_table = |entry: &String| {
        tables
            .iter()
            .any(|it| exclusions::named_column(entry, it).is_some())
    };
    if let Some(entry) = exclusions.iter().find(|it| !is_about_table(it)) {
        return Err(unknown_exclusion(entry).into());
    }
    let (mut session, mut found) = (Session::open(server).await?, Vec::new());
    for table in tables {
        let names = session.normalize(table.clone());
        let definition = match session.describe(table).await {
            // The capture reports a table that is missing or unsupported.
            Err(Error::Failed(_) | Error::Rejected(_)) => None,
            schema => {
                let schema = schema?;
                let excluded = exclusions::excluded_columns(exclusions, &names, &schema)?;
                Some(projection::definition(&names, &schema, &excluded))
            }
        };
        found.push((names, definition));
    }
    Ok(found)
}

impl Endpoint for MySql {
    fn guarantee(&self) -> &'static str {
        "exactly once"
    }

    fn subject(&self) -> Option<String> {
        let tables = format!("tables {}", self.tables.join(", "));
        Some(subject(tables, &self.exclude_columns, self.topic_per_table))
    }

    fn check(&self) -> Result<(), String> {
        if self.tables.is_empty() {
            return Err("`tables` must name a table".to_owned());
        }
        self.ignored()?;
        self.url.check(|url| self.tables(&Server::parse(url)?))
    }
}

#[async_trait(?Send)]
impl Source for MySql {
    fn captures_tables(&self) -> bool {
        true
    }

    fn has_topic_per_table(&self) -> bool {
        self.topic_per_table
    }

    async fn read(
        &self,
        host: &dyn Host,
        context: &Context,
        positions: Positions,
        output: &Output,
    ) -> Result<()> {
        self.run(host, context, &positions, output).await
    }

    fn has_long_transactions(&self) -> bool {
        true
    }

    fn describe(&self, record: &Record) -> Option<String> {
        super::postgres::describe(record)
    }
}
