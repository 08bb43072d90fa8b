//! Transactions that bring their settings along.
//!
//! Behind a transaction pooler, each one can run on another connection of the server, which other
//! applications use in between. So sinks, lookups, scans and catalogs keep nothing in a session: no
//! setting, no name, no lock and no named statement.

use flow_connector_api::Result;
use tokio_postgres::Client;

/// Returns a statement that changes a setting for the session, or for the transaction if `is_local`.
pub(super) fn set(name: &str, value: &str, is_local: bool) -> String {
    let value = value.replace('\\', r"\\").replace('\'', "''");
    format!("SELECT pg_catalog.set_config('{name}', E'{value}', {is_local});")
}

/// The commands that start each transaction of a connection.
pub struct Transactions(String);

impl Default for Transactions {
    fn default() -> Self {
        Self("BEGIN;".to_owned())
    }
}

impl Transactions {
    /// Adds commands, each with its semicolon. Their effects must end with the transaction.
    pub(crate) fn with(self, commands: &str) -> Self {
        Self(self.0 + commands)
    }

    pub(crate) async fn begin(&self, client: &Client) -> Result<()> {
        Ok(client.batch_execute(&self.0).await?)
    }

    /// Runs `work` in a transaction, which the server rolls back if a statement has failed.
    pub(crate) async fn run<T>(
        &self,
        client: &Client,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.begin(client).await?;
        let result = work.await;
        let ended = client.batch_execute("COMMIT").await;
        result.and_then(|value| Ok(ended.map(|()| value)?))
    }

    /// Runs one unnamed statement in a transaction, with a single round trip.
    pub async fn run_one<T>(
        &self,
        client: &Client,
        statement: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T> {
        // The client sends each request when it is first polled, and `join3` polls in order.
        let commit = client.batch_execute("COMMIT");
        let (begun, result, ended) =
            futures::future::join3(self.begin(client), statement, commit).await;
        begun?;
        let value = result?;
        ended?;
        Ok(value)
    }
}
