//! Keeps an earlier process of a job from overwriting rows in PostgreSQL, without session state.
//!
//! Each transaction of a sink takes a shared advisory lock, and then confirms that its process still
//! owns the job. A successor claims the job, and then waits until nobody has that lock. So each
//! transaction of a predecessor either ends before the successor writes, or writes nothing.

use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::sink::Ownership;
use flow_connector_api::{Error, Result};
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use super::database::Writer;
use crate::change::ChangeWriter;
use crate::postgres::{TableWriter, Transactions};

/// How long a predecessor may take to end its transaction.
const GRACE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The connection of a `jdbc` sink.
pub(super) struct FencedWriter {
    pub(super) tables: TableWriter,
    /// The key of the advisory lock. A job without state has no successor.
    lock: Option<u64>,
}

impl FencedWriter {
    pub(super) fn new(
        client: Client,
        mut transactions: Transactions,
        session: Option<&str>,
    ) -> Self {
        // The key must fit a `bigint`.
        let lock = session.map(|it| flow_plan::digest(&it) >> 1);
        if let Some(lock) = lock {
            transactions =
                transactions.with(&format!("SELECT pg_advisory_xact_lock_shared({lock});"));
        }
        Self {
            tables: TableWriter::new(client, transactions),
            lock,
        }
    }

    /// Returns whether the lock was free at some moment within [`GRACE`].
    async fn await_release(&self, lock: u64) -> Result<bool> {
        let query = format!("SELECT WHERE pg_try_advisory_xact_lock({lock})");
        let deadline = Instant::now() + GRACE;
        while self.tables.client.execute_typed(&query, &[]).await? == 0 {
            if Instant::now() > deadline {
                return Ok(false);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(true)
    }
}

#[async_trait(?Send)]
impl Writer for FencedWriter {
    async fn take_over(&mut self, ownership: &dyn Ownership) -> Result<()> {
        ownership.confirm().await?;
        let Some(lock) = self.lock else { return Ok(()) };
        if self.await_release(lock).await? {
            return Ok(());
        }

        // A frozen process would keep its row locks, and no timeout of the server covers one that
        // has stopped within a message. The lock identifies its transaction, also behind a pooler.
        ownership.confirm().await?;
        let end_holders = format!(
            "SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid)
            WHERE locktype = 'advisory' AND objsubid = 1 AND (classid::int8 << 32 | objid::int8) = {lock}
                AND granted AND datname = current_database() AND usename = session_user"
        );
        self.tables.client.batch_execute(&end_holders).await?;
        match self.await_release(lock).await? {
            true => Ok(()),
            false => Err(Error::Unavailable(format!(
                "an earlier process of the job still has a transaction in PostgreSQL, with advisory lock {lock}"
            ))),
        }
    }

    async fn begin(&mut self, ownership: Option<&dyn Ownership>) -> Result<()> {
        self.tables.transactions.begin(&self.tables.client).await?;
        match ownership {
            Some(ownership) => ownership.confirm().await,
            None => Ok(()),
        }
    }

    fn changes(&mut self) -> &mut dyn ChangeWriter {
        &mut self.tables
    }
}
