//! The publication of the tables whose names match.

use flow_connector_api::Result;
use tokio_postgres::Client;

use super::{PostgresCapture, TEMPORARY_PREFIX};
use crate::capture::{Names, Request};
use crate::change::quote;
use crate::sources::postgres::session::Session;

/// An administrator creates it for Debezium and Flink if their user does not own the tables.
const DEBEZIUM: &str = "dbz_publication";
const TABLES: &str = "SELECT c.oid, nspname::text, relname::text, pg_has_role(relowner, 'USAGE'),
        CASE WHEN relispartition THEN ARRAY(SELECT relid::oid FROM pg_partition_ancestors(c.oid)) ELSE '{}' END,
        (nspname, relname) IN (SELECT schemaname, tablename FROM pg_publication_tables WHERE pubname = $1)
    FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid >= 16384 ORDER BY c.oid";

/// A table that may belong in the publication.
struct Table {
    oid: u32,
    names: Names,
    is_owned: bool,
    ancestors: Vec<u32>,
    is_published: bool,
}

/// Leaves out a partition if its parent matches too.
async fn matching(client: &Client, request: &Request, publication: &str) -> Result<Vec<Table>> {
    let rows = client.query(TABLES, &[&publication]).await?;
    let tables = rows.iter().map(|row| Table {
        oid: row.get(0),
        names: [row.get(1), row.get(2)],
        is_owned: row.get(3),
        ancestors: row.get(4),
        is_published: row.get(5),
    });
    let mut tables: Vec<_> = tables
        .filter(|it| request.tables.matches(&it.names))
        .collect();

    let oids: Vec<_> = tables.iter().map(|table| table.oid).collect();
    tables.retain(|it| {
        !it.ancestors
            .iter()
            .any(|oid| *oid != it.oid && oids.binary_search(oid).is_ok())
    });
    Ok(tables)
}

/// The existing publication to use, or none if the reader is to create its own.
pub(super) async fn choose(
    client: &Client,
    request: &Request,
    capture: &PostgresCapture,
) -> Result<Option<String>> {
    let name = capture.publication.as_deref().unwrap_or(DEBEZIUM);
    let tables = matching(client, request, name).await?;
    let found: Vec<_> = tables.iter().map(|table| table.names.clone()).collect();
    request.tables.check_found(&found)?;

    let can_create = capture.creates_publication && tables.iter().all(|table| table.is_owned);
    match tables.iter().find(|table| !table.is_published) {
        None if capture.publication.is_some() || !can_create => Ok(Some(name.to_owned())),
        Some(table) if !can_create => Err(format!(
            "table {} is not in publication '{name}', and the job may not create one of its own",
            table.names.join(".")
        )
        .into()),
        _ => Ok(None),
    }
}

pub(super) async fn remove(client: &Client, name: &str) -> Result<()> {
    let command = format!("DROP PUBLICATION IF EXISTS {}", quote(name));
    Ok(client.batch_execute(&command).await?)
}

/// Replaces the reader's own publication, and removes the temporary ones of killed readers.
pub(super) async fn create(session: &Session<'_>, request: &Request) -> Result<()> {
    let stale = "SELECT pubname::text FROM pg_publication WHERE pubname ~ ('^' || $1::text || '[0-9]+$')
        AND pg_has_role(pubowner, 'USAGE') AND pubname NOT IN (SELECT $1 || pid FROM pg_stat_activity)";
    for row in session.client.query(stale, &[&TEMPORARY_PREFIX]).await? {
        remove(&session.client, row.get(0)).await?;
    }

    let tables = matching(&session.client, request, "").await?;
    session
        .create_publication(&entries(session, &tables).await?)
        .await
}

/// Publishes the tables that have begun to match.
pub(super) async fn extend(session: &Session<'_>, request: &Request) -> Result<()> {
    let name = &session.publication;
    let mut tables = matching(&session.client, request, name).await?;
    tables.retain(|table| !table.is_published);
    let Some(first) = tables.first() else {
        return Ok(());
    };
    if *name != session.slot {
        return Err(format!(
            "table {} is not in publication '{name}'",
            first.names.join(".")
        )
        .into());
    }

    let entries = entries(session, &tables).await?.join(", ");
    let command = format!("ALTER PUBLICATION {} ADD TABLE {entries}", quote(name));
    Ok(session.client.batch_execute(&command).await?)
}

async fn entries(session: &Session<'_>, tables: &[Table]) -> Result<Vec<String>> {
    let oids = Vec::from_iter(tables.iter().map(|it| it.oid));
    session.check_publishable(&oids, Vec::new()).await?;
    let names = tables.iter().map(|it| &it.names);
    let entries = names.map(|[schema, table]| format!("ONLY {}.{}", quote(schema), quote(table)));
    Ok(entries.collect())
}
