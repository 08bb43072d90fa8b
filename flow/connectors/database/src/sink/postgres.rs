//! The SQL sink on PostgreSQL.

use async_trait::async_trait;
use flow_connector_api::{Error, Result};
use tokio_postgres::types::{ToSql, Type};

use super::destination::{Column, Destination};
use super::{
    CREATE_OFFSETS, Database, MOVE_OFFSET, OFFSETS_TABLE, READ_OFFSET, any_row, check_moved,
};
use crate::change::Change;
use crate::postgres::{Server, TableWriter};

/// Beside the offsets, a row under this name and that of a table says that its trigger diverts
/// rows.
const DIVERTING_PREFIX: &str = "diverts rows: ";
/// Takes the state and the prefix.
const READ_DIVERTING: &str = "SELECT substr(partition_id, length($2) + 1) FROM thalweg_flow_offsets
    WHERE state = $1 AND left(partition_id, length($2)) = $2";
/// Also takes the connector and the tables.
const WRITE_DIVERTING: &str =
    "INSERT INTO thalweg_flow_offsets (state, partition_id, connector, next_offset)
    SELECT $1, $2::text || name, $3, 0 FROM unnest($4::text[]) AS name ON CONFLICT DO NOTHING";

/// Returns the parameters of an unnamed statement.
fn texts<'a>(values: &'a [&str]) -> Vec<(&'a (dyn ToSql + Sync), Type)> {
    values.iter().map(|it| (it as _, Type::TEXT)).collect()
}

pub(super) async fn open(server: &Server) -> Result<TableWriter> {
    let (client, transactions) = server.connect_stateless().await?;
    // A process that hangs in a transaction must not keep its successor waiting for the offset's
    // row.
    let settings =
        "SET LOCAL idle_in_transaction_session_timeout = '60s'; SET CONSTRAINTS ALL DEFERRED;";
    let writer = TableWriter::new(client, transactions.with(settings));
    // Even with IF NOT EXISTS, creating takes a privilege that using does not.
    if writer.find(OFFSETS_TABLE).await.is_err() {
        let script =
            format!("SELECT pg_advisory_xact_lock(hashtext('{OFFSETS_TABLE}')); {CREATE_OFFSETS}");
        writer
            .transactions
            .run_one(&writer.client, writer.client.batch_execute(&script))
            .await
            .map_err(|cause| match cause {
                Error::Failed(cause) => {
                    Error::Failed(format!("cannot create table {OFFSETS_TABLE}: {cause}"))
                }
                other => other,
            })?;
    }
    Ok(writer)
}

#[async_trait(?Send)]
impl Database for TableWriter {
    async fn offset(&mut self, [state, partition]: [&str; 2]) -> Result<i64> {
        let (client, transactions) = (&self.client, &self.transactions);
        let tables = transactions
            .run_one(
                client,
                client.query_typed(READ_DIVERTING, &texts(&[state, DIVERTING_PREFIX])),
            )
            .await?;
        self.diverting
            .extend(tables.iter().map(|row| row.get::<_, String>(0)));

        let row = transactions
            .run_one(
                client,
                client.query_typed_one(READ_OFFSET, &texts(&[state, partition])),
            )
            .await?;
        Ok(row.try_get(0)?)
    }

    async fn integer(&mut self, query: &str) -> Result<i64> {
        let row = self.client.query_typed_one(query, &[]);
        Ok(self
            .transactions
            .run_one(&self.client, row)
            .await?
            .try_get(0)?)
    }

    async fn has_rows(&mut self, table: &str) -> Result<bool> {
        let query = any_row(&self.find(table).await?.sql_name);
        Ok(self.integer(&query).await? > 0)
    }

    async fn columns(&mut self, table: &str) -> Result<Vec<Column>> {
        let columns = self.find(table).await?.columns.into_iter();
        let columns = columns.map(|column| Column {
            name: column.name,
            base_type: column.base_type,
            is_key: column.is_key,
            is_generated: column.is_generated,
            rounds_to_integer: false,
        });
        Ok(columns.collect())
    }

    async fn commit(
        &mut self,
        parameters: [&str; 5],
        changes: &[Change<'_>],
        _: &Destination,
    ) -> Result<()> {
        self.transactions.begin(&self.client).await?;
        check_moved(
            self.client
                .execute_typed(MOVE_OFFSET, &texts(&parameters))
                .await?,
        )?;
        let known = self.diverting.clone();
        let applied = self.apply(changes).await;
        if applied.is_err() {
            // Its rows are rolled back.
            self.diverting = known;
        } else if self.diverting != known {
            let ([state, _, connector, ..], tables) = (parameters, Vec::from_iter(&self.diverting));
            let names = [state, DIVERTING_PREFIX, connector];
            let mut typed = texts(&names);
            typed.push((&tables, Type::TEXT_ARRAY));
            self.client.execute_typed(WRITE_DIVERTING, &typed).await?;
        }
        self.finish(applied).await
    }
}
