//! The SQL sink on MySQL and MariaDB.

use async_trait::async_trait;
use flow_cdc::Type;
use flow_connector_api::Result;
use mysql_async::prelude::Queryable;

use super::destination::{Column, Destination};
use super::{Database, OFFSETS_TABLE, any_row, check_moved};
use crate::change::{Change, ChangeWriter};
use crate::mysql::columns::Kind;
use crate::mysql::{Server, TableWriter};

/// A copy keeps a zero in an AUTO_INCREMENT column.
const SETTINGS: &str = "SET sql_mode = CONCAT(@@sql_mode, ',NO_AUTO_VALUE_ON_ZERO')";
const CREATE_OFFSETS: &str = "CREATE TABLE IF NOT EXISTS thalweg_flow_offsets
    (state varbinary(255), partition_id varbinary(20), connector text, next_offset bigint NOT NULL,
    PRIMARY KEY (state, partition_id)) ENGINE = InnoDB";
const READ_OFFSET: &str =
    "SELECT next_offset FROM thalweg_flow_offsets WHERE state = ? AND partition_id = ?";
/// Locks the row, so that the next statement sees what other processes have committed.
const ADD_OFFSET: &str =
    "INSERT INTO thalweg_flow_offsets (state, partition_id, connector, next_offset)
    VALUES (?, ?, ?, 0) ON DUPLICATE KEY UPDATE next_offset = next_offset";
const MOVE_OFFSET: &str = "UPDATE thalweg_flow_offsets SET next_offset = ?
    WHERE state = ? AND partition_id = ? AND next_offset <= CAST(? AS SIGNED)";

pub(super) fn is_url(url: &str) -> bool {
    url.starts_with("mysql:") || url.starts_with("mariadb:")
}

pub(super) async fn open(server: &Server, state: &str) -> Result<TableWriter> {
    let mut writer = TableWriter::open(server, Some(state)).await?;
    writer.run(SETTINGS).await?;
    // Even with IF NOT EXISTS, creating takes a privilege that using does not.
    if writer.load(OFFSETS_TABLE).await.is_err() {
        writer.run(CREATE_OFFSETS).await?;
    }
    Ok(writer)
}

#[async_trait(?Send)]
impl Database for TableWriter {
    async fn offset(&mut self, parameters: [&str; 2]) -> Result<i64> {
        let stored = self.connection.exec_first(READ_OFFSET, parameters.to_vec());
        Ok(stored.await?.unwrap_or(0))
    }

    async fn integer(&mut self, query: &str) -> Result<i64> {
        Ok(self.connection.query_first(query).await?.unwrap_or(0))
    }

    async fn has_rows(&mut self, table: &str) -> Result<bool> {
        let query = any_row(&self.load(table).await?.sql_name);
        Ok(self.integer(&query).await? > 0)
    }

    async fn columns(&mut self, table: &str) -> Result<Vec<Column>> {
        let table = self.load(table).await?;
        let columns = table.columns.iter().map(|column| Column {
            name: column.name.clone(),
            base_type: match column.kind {
                Kind::Integer | Kind::Float | Kind::Double => Type::Number,
                Kind::Bits(1) => Type::Boolean,
                Kind::Bytes => Type::Bytes,
                Kind::DateTime(digits) | Kind::Timestamp(digits) => Type::Timestamp {
                    precision: digits.into(),
                    has_zone: matches!(column.kind, Kind::Timestamp(_)),
                },
                Kind::Decimal(_) | Kind::Bits(_) | Kind::Characters | Kind::Date | Kind::Other => {
                    Type::parse(&column.sql_type)
                }
            },
            is_key: table.primary_key.contains(&column.name),
            is_generated: column.is_generated,
            rounds_to_integer: column.kind == Kind::Integer,
        });
        Ok(columns.collect())
    }

    async fn commit(
        &mut self,
        parameters: [&str; 5],
        changes: &[Change<'_>],
        _: &Destination,
    ) -> Result<()> {
        for run in changes.chunk_by(|a, b| a.shape.table == b.shape.table) {
            let table = self.table(&run[0].shape).await?;
            if !table.has_transactions {
                return Err(format!(
                    "table {} must have an engine with transactions, such as InnoDB",
                    table.sql_name
                )
                .into());
            }
        }

        let [state, partition, connector, to, from] = parameters;
        self.run("BEGIN").await?;
        self.connection
            .exec_drop(ADD_OFFSET, vec![state, partition, connector])
            .await?;
        self.connection
            .exec_drop(MOVE_OFFSET, vec![to, state, partition, from])
            .await?;
        check_moved(self.connection.affected_rows())?;

        let applied = self.apply(changes).await;
        self.finish(applied).await
    }
}
