//! Removes the slots and the publications of a deleted job, whose WAL would fill the database's disk.

use flow_connector_api::Result;
use tokio::time::{Instant, sleep};

use super::RELEASE_TIMEOUT;
use crate::change::quote;
use crate::postgres::Server;

/// Drops the slots whose names match a regular expression, and with `has_publications`, the
/// publications of such names.
pub(in crate::sources::postgres) async fn remove(
    server: &Server,
    names: &str,
    has_publications: bool,
) -> Result<()> {
    const OWN: &str =
        "FROM pg_replication_slots WHERE slot_name ~ $1 AND database = current_database()";
    let client = server.connect_unpooled().await?;
    let (active, deadline) = (
        format!("SELECT {OWN} AND active LIMIT 1"),
        Instant::now() + RELEASE_TIMEOUT,
    );
    while client.query_opt(&active, &[&names]).await?.is_some() && Instant::now() < deadline {
        sleep(RELEASE_TIMEOUT / 100).await;
    }
    // This fails for a slot that another reader uses, whose publication then stays too.
    let slots = format!("SELECT pg_drop_replication_slot(slot_name) {OWN}");
    client.execute(&slots, &[&names]).await?;

    let publications = "SELECT pubname::text FROM pg_publication WHERE pubname ~ $1 AND $2";
    for row in client
        .query(publications, &[&names, &has_publications])
        .await?
    {
        let command = format!("DROP PUBLICATION IF EXISTS {}", quote(row.get(0)));
        client.batch_execute(&command).await?;
    }
    Ok(())
}
