//! A table of PostgreSQL. Values are sent and read as text.

use flow_connector_api::Result;
use flow_model::{DataType, Options, Value};
use flow_plan::{Column, Lookup, Table};
use futures::{FutureExt, TryStreamExt};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row};

use super::database::{
    Database, Finder, Key, Pending, Scan, ScanQuery, Scanned, Writer, unreadable,
};
use super::postgres_fence::FencedWriter;
use super::text;
use crate::change::{Shape, quote};
use crate::postgres::{self, Server, Transactions};

/// The primary key, unless the tables that inherit from this one can repeat its values.
const PRIMARY_KEY: &str =
    "SELECT attname::text FROM pg_constraint JOIN pg_class AS c ON c.oid = conrelid
    JOIN pg_attribute ON attrelid = conrelid AND attnum = ANY (conkey)
    WHERE conrelid = to_regclass($1) AND contype = 'p' AND (relkind = 'p' OR NOT relhassubclass)
    ORDER BY array_position(conkey, attnum)";
/// With these, an unchanged table gives its rows in the same order each time.
const SCAN_SETTINGS: &str =
    "SET LOCAL synchronize_seqscans = off; SET LOCAL max_parallel_workers_per_gather = 0;";

/// A `jdbc` table in PostgreSQL.
pub(super) struct Postgres {
    server: Server,
    name: String,
}

impl Postgres {
    pub(super) fn parse(url: &str, options: &Options) -> Result<Self, String> {
        let mut server = Server::parse_jdbc(url)?;
        if let Some(user) = options.get("username") {
            server.config.user(user);
        }
        if let Some(password) = options.get("password") {
            server.config.password(password);
        }
        Ok(Self {
            server,
            name: options.required("table-name")?.to_owned(),
        })
    }
}

impl Database for Postgres {
    fn supports(&self, data_type: &DataType) -> bool {
        text::is_supported(data_type)
    }

    fn text(&self, value: &Value, data_type: &DataType) -> Option<String> {
        text::write(value, data_type)
    }

    fn writer<'a>(
        &'a self,
        _: &'a Table,
        shape: &'a mut Shape,
        session: Option<&'a str>,
    ) -> Pending<'a, Box<dyn Writer>> {
        Box::pin(async move {
            let (client, transactions) = self.server.connect_stateless().await?;
            let writer = FencedWriter::new(client, transactions, session);
            writer.tables.check(shape).await?;
            Ok(Box::new(writer) as _)
        })
    }

    fn finder<'a>(&'a self, lookup: &'a Lookup) -> Pending<'a, Box<dyn Finder>> {
        Box::pin(async move {
            let (client, transactions) = self.server.connect_stateless().await?;
            let (finding, declared) = (
                postgres::Table::find(&client, &self.name),
                &lookup.table.columns,
            );
            let stored = transactions.run(&client, finding).await?;
            let selected = selected(&stored, declared)?.join(", ");

            let (mut arrays, mut aliases, mut conditions) = (Vec::new(), String::new(), Vec::new());
            for ((key, index), number) in lookup.keys.iter().zip(1..) {
                let column = stored.column(&declared[*index].name)?;
                // A number beyond the column's range matches nothing; a cast to the column's type
                // would fail.
                let sql_type = if key.data_type.is_integer() {
                    "bigint"
                } else {
                    &column.sql_type
                };
                arrays.push(format!("${number}::text[]"));
                aliases += &format!("k{number}, ");
                conditions.push(format!(
                    "t.{} = k.k{number}::{sql_type}",
                    quote(&column.name)
                ));
            }
            let query = format!(
                "SELECT k.n, {selected} FROM unnest({}) WITH ORDINALITY AS k ({aliases}n) JOIN {} AS t ON {}",
                arrays.join(", "),
                stored.sql_name,
                conditions.join(" AND ")
            );
            let mut join = Join {
                client,
                transactions,
                query,
                key_width: arrays.len(),
                columns: declared.clone(),
            };
            // This finds a mistake before the job's first row does.
            join.find(&[]).await?;
            Ok(Box::new(join) as _)
        })
    }

    fn scan<'a>(
        &'a self,
        scan: &'a Scan,
        take: &'a mut dyn FnMut(Scanned) -> bool,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let (client, transactions) = self.server.connect_stateless().await?;
            transactions.with(SCAN_SETTINGS).begin(&client).await?;
            let stored = postgres::Table::find(&client, &self.name).await?;

            let mut query = ScanQuery {
                selected: selected(&stored, &scan.columns)?,
                ..ScanQuery::default()
            };
            if let Some(bounds) = &scan.bounds {
                query.bounded = quote(&stored.column(&bounds.column)?.name);
            }
            for (row, number) in client
                .query_typed(PRIMARY_KEY, &[(&self.name, Type::TEXT)])
                .await?
                .iter()
                .zip(1..)
            {
                let column = stored.column(row.get(0))?;
                let name = format!("t.{}", quote(&column.name));
                query.selected.push(format!("{name}::text"));
                query.key.push(name);
                query
                    .placeholders
                    .push(format!("${number}::text::{}", column.sql_type));
            }

            let sql = query.sql(&stored.sql_name, scan)?;
            let after = Vec::from_iter(scan.after.iter().map(|it| (it, Type::TEXT)));
            let mut rows = std::pin::pin!(client.query_typed_raw(&sql, after).await?);
            // The first poll sends it, so the transaction ends with the query however slow the job is.
            drop(client.batch_execute("COMMIT").now_or_never());
            while let Some(row) = rows.try_next().await? {
                let values = values(&row, &scan.columns)?;
                let key = (values.len() + 1..row.len())
                    .map(|at| row.get(at))
                    .collect();
                if !take(Scanned { values, key }) {
                    break;
                }
            }
            Ok(())
        })
    }
}

/// Its statement takes an array for each key column. It returns a key's position, from 1, and the
/// columns.
struct Join {
    client: Client,
    transactions: Transactions,
    query: String,
    key_width: usize,
    columns: Vec<Column>,
}

impl Finder for Join {
    fn find<'a>(&'a mut self, keys: &'a [&Key]) -> Pending<'a, Vec<Vec<Vec<Value>>>> {
        Box::pin(async move {
            let array = |at: usize| keys.iter().map(|key| key[at].as_deref()).collect();
            let arrays: Vec<Vec<_>> = (0..self.key_width).map(array).collect();
            let parameters = postgres::text_arrays(&arrays);

            let mut found = vec![Vec::new(); keys.len()];
            let query = self.client.query_typed(&self.query, &parameters);
            for row in self.transactions.run_one(&self.client, query).await? {
                found[row.get::<_, i64>(0) as usize - 1].push(values(&row, &self.columns)?);
            }
            Ok(found)
        })
    }
}

/// The columns of the table `t` as text.
fn selected(stored: &postgres::Table, columns: &[Column]) -> Result<Vec<String>> {
    let expression = |column: &Column| {
        let name = quote(&stored.column(&column.name)?.name);
        Ok(match column.data_type {
            DataType::Array(_) => format!("t.{name}::text[]"),
            _ => format!("t.{name}::text"),
        })
    };
    columns.iter().map(expression).collect()
}

/// Reads those, from the second column of a result on.
fn values(row: &Row, columns: &[Column]) -> Result<Vec<Value>> {
    let values = columns.iter().zip(1..).map(|(column, at): (_, usize)| {
        let read = |text: Option<&str>, data_type| {
            text.map_or(Some(Value::Null), |text| text::read(text, data_type))
        };
        let value = match &column.data_type {
            DataType::Array(element) => match row.try_get::<_, Option<Vec<Option<&str>>>>(at) {
                Ok(Some(texts)) => {
                    let elements = texts.into_iter().map(|text| read(text, element));
                    elements.collect::<Option<_>>().map(Value::List)
                }
                Ok(None) => Some(Value::Null),
                Err(_) => None,
            },
            data_type => read(row.get(at), data_type),
        };
        value.ok_or_else(|| unreadable(column))
    });
    values.collect()
}
