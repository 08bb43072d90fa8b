//! Keeps the connector's own publication from making the application's statements fail.

use flow_connector_api::Result;

use super::Session;

/// The tables of publication `$1` that have got a virtual generated column, or a replica identity with one.
const BLOCKED: &str = "SELECT DISTINCT prrelid, prrelid::regclass::text
    FROM pg_publication_rel JOIN pg_publication AS p ON p.oid = prpubid,
        LATERAL (SELECT prrelid UNION SELECT relid::oid FROM pg_partition_tree(prrelid)) AS holder (id)
    WHERE pubname = $1 AND EXISTS (SELECT FROM pg_class AS c JOIN pg_attribute ON attrelid = c.oid
        WHERE c.oid = holder.id AND relreplident = 'f' AND attgenerated = 'v' AND NOT attisdropped)";

impl Session<'_> {
    /// Whether the connector has created its publication, and may change it.
    pub(in crate::sources::postgres) fn owns_publication(&self) -> bool {
        self.publication == self.slot && (self.request.is_some() || !self.tables.is_empty())
    }

    /// Returns all that speaks against publishing these tables.
    pub(super) async fn obstacles(&self, tables: &[u32]) -> Result<Vec<String>> {
        let rows = self
            .client
            .query(include_str!("obstacles.sql"), &[&tables])
            .await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    /// Fails with all obstacles of these tables, after the `causes` that are known already.
    pub(in crate::sources::postgres) async fn check_publishable(
        &self,
        tables: &[u32],
        mut causes: Vec<String>,
    ) -> Result<()> {
        causes.extend(self.obstacles(tables).await?);
        match causes.is_empty() {
            true => Ok(()),
            false => Err(causes.join("\n").into()),
        }
    }

    /// From version 18 on, updates fail if the replica identity has a generated column that is not
    /// published. A publication that `pg_upgrade` has carried over gets the stored ones. A table with a
    /// virtual one leaves the publication, and the connector stops.
    pub(in crate::sources::postgres) async fn unblock_updates(&self) -> Result<()> {
        let (client, name) = (&self.client, &self.publication);
        let query = "SELECT FROM pg_publication AS p WHERE pubname = $1 AND to_jsonb(p) ->> 'pubgencols' = 'n'";
        if client.query_opt(query, &[name]).await?.is_some() {
            let command =
                format!("ALTER PUBLICATION \"{name}\" SET (publish_generated_columns = stored)");
            client.batch_execute(&command).await?;
        }

        let mut blocked = Vec::new();
        for row in client.query(BLOCKED, &[name]).await? {
            let table: &str = row.get(1);
            let command = format!("ALTER PUBLICATION \"{name}\" DROP TABLE ONLY {table}");
            client.batch_execute(&command).await?;
            self.warn(format_args!(
                "table {table} was taken out of publication '{name}', so that it can be updated"
            ));
            blocked.push(row.get(0));
        }
        match blocked.is_empty() {
            true => Ok(()),
            false => self.check_publishable(&blocked, Vec::new()).await,
        }
    }
}
