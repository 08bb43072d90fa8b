//! Reads tables as of one moment: all of them at the first start, and later those that have changed
//! in ways that PostgreSQL does not send.

use std::pin::pin;

use flow_connector_api::source::Chunk;
use flow_connector_api::{Error, Record, Result};
use futures::TryStreamExt;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::catalog::Description;
use super::envelope::{Encoder, Field, Origin, built_in_type};
use super::monitor::Monitor;
use super::pgoutput::Datum;
use super::session::{Exported, Session};
use super::tracked::Unread;
use super::{POSITION, Position};
use crate::change::quote;

const CHUNK_BYTES: usize = 256 << 10;
/// Whether table $1 still has the name $2 and the columns $3 to $4, and relations $5 their files
/// $6.
const IS_UNCHANGED: &str = "SELECT (to_regclass($2) = $1::oid) IS TRUE
    AND NOT EXISTS (SELECT FROM unnest($3::int2[], $4::text[]) AS c (number, name)
        WHERE (pg_identify_object_as_address('pg_class'::regclass, $1, number)).object_names[3] IS DISTINCT FROM name)
    AND NOT EXISTS (SELECT FROM unnest($5::oid[], $6::oid[]) AS f (relation, file)
        WHERE coalesce(pg_relation_filenode(relation), 0) <> file)";

/// Sends what is unread, in partial chunks, so that an interruption leaves nothing in the topic.
/// The stream must have been sent up to exactly the snapshot's LSN.
pub(super) async fn send(
    session: &Session<'_>,
    monitor: &mut Monitor<'_>,
    exported: &Exported,
    position: Position,
) -> Result<()> {
    // Row security would leave rows out without a word.
    let begin = format!(
        "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT '{}';
        SET LOCAL statement_timeout = 0; SET LOCAL row_security = off",
        exported.name.replace('\'', "")
    );
    session.client.batch_execute(&begin).await?;
    let catalog = monitor.read_tables().await?;

    let mut unread = Vec::new();
    for table in catalog.tables {
        let Some(tracked) = monitor.table(table.oid) else {
            continue;
        };
        let what = tracked.unread.clone();
        if what.is_some() || monitor.needs_baseline(tracked)? && tracked.table.names == table.names
        {
            table.check_key()?;
            lock(&session.client, &table).await?;
            unread.push((monitor.use_name(&table.names), what, table));
        }
    }

    let reading = Reading {
        session,
        position,
        origin: Origin {
            lsn: exported.lsn,
            transaction: None,
            timestamp_ms: catalog.moment.timestamp_ms,
        },
        has_several_tables: monitor.has_several_tables(),
    };
    // If a long snapshot is committed in parts and then interrupted, this has it repeated.
    let start = Chunk {
        positions: monitor.take_positions(),
        ..reading.chunk(Vec::new())
    };
    session.send(start).await?;

    for (has_records, what, table) in unread {
        let partitions = table.partitions.keys().copied().collect();
        let nonempty = monitor.reader.nonempty(partitions).await?;
        let (publisher, names) = (session.publisher, table.names.clone());
        // The mirror shows which rows have new values.
        let is_mirrored = publisher.has_mirror() && !publisher.is_partial(&names)?;
        let what = what.map(|it| if is_mirrored { Unread::Rows } else { it });
        reading
            .send_table(&table, what.as_ref(), has_records)
            .await?;
        if let (Some(tracked), Some(what)) = (monitor.table_mut(table.oid), what) {
            tracked.require(what);
            tracked.on_read(table, &nonempty);
            if publisher.has_mirror() {
                tracked.note_sent_columns(publisher.sent_columns(&names)?);
            }
        }
    }
    session.client.batch_execute("COMMIT").await?;

    // A view that gets the new rows must find their definition.
    monitor.describe().await?;
    monitor.rewind(&catalog.moment);
    let end = Chunk {
        positions: monitor.take_positions(),
        ..Chunk::default()
    };
    let finished = Position {
        needs_snapshot: false,
        ..position
    };
    session.commit(end.at(POSITION, finished)).await
}

pub(super) fn from_clause(table: &Description) -> String {
    let only = if table.is_partitioned { "" } else { "ONLY " };
    format!("FROM {only}{}", table.sql_name())
}

/// Keeps DDL away from a table. Statements name it as it is now, and a snapshot sees no rows in one
/// that was truncated or rewritten later, so the snapshot is of no use if DDL came first.
pub(super) async fn lock(client: &Client, table: &Description) -> Result<()> {
    let outdated = || {
        let label = table.label();
        Error::Unavailable(format!(
            "table {label} was altered while its snapshot began"
        ))
    };

    // LOCK TABLE would need the right to read all columns.
    let query = format!("SELECT {} LIMIT 0", from_clause(table));
    match client.batch_execute(&query).await {
        Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => return Err(outdated()),
        other => other?,
    }

    let columns = table.published_columns();
    let (numbers, names): (Vec<_>, Vec<_>) = columns.map(|it| (it.number, &it.name)).unzip();
    let partitions = table.partitions.iter().map(|(oid, it)| (*oid, it.storage));
    let (relations, files): (Vec<_>, Vec<_>) =
        partitions.chain([(table.oid, table.storage)]).unzip();
    let name = table.sql_name();
    let row = client
        .query_one(
            IS_UNCHANGED,
            &[&table.oid, &name, &numbers, &names, &relations, &files],
        )
        .await?;
    row.get::<_, bool>(0).then_some(()).ok_or_else(outdated)
}

/// What all tables of one snapshot share.
struct Reading<'a> {
    session: &'a Session<'a>,
    position: Position,
    origin: Origin,
    has_several_tables: bool,
}

impl Reading<'_> {
    fn chunk(&self, records: Vec<Record>) -> Chunk {
        Chunk {
            is_partial: true,
            ..Chunk::new("a snapshot", records).at(POSITION, self.position)
        }
    }

    /// `has_records` says whether the topic may have rows under the table's name already. A table
    /// of which nothing is unread is read as a baseline.
    async fn send_table(
        &self,
        table: &Description,
        what: Option<&Unread>,
        has_records: bool,
    ) -> Result<()> {
        let Self {
            session, origin, ..
        } = *self;
        let columns: Vec<_> = table.published_columns().collect();
        let fields = columns.iter().map(|column| Field {
            name: &column.name,
            base_type: built_in_type(column.base_type),
            modifier: column.modifier,
            is_domain: column.is_domain,
            is_key: table.is_key(&column.name),
        });
        let encoder =
            Encoder::new(session, &table.names, fields, Vec::new()).for_table(Some(table));

        let (mut records, mut bytes) = (Vec::new(), 0);
        let (publisher, marker) = (
            session.publisher,
            encoder.truncation(origin, self.has_several_tables),
        );
        let refreshed: Option<Vec<_>> = match what {
            None | Some(Unread::Rows) => {
                records.extend((has_records && !publisher.has_mirror()).then(|| marker.clone()));
                None
            }
            Some(Unread::Columns(numbers)) => {
                let is_refreshed = |at: &usize| numbers.contains(&columns[*at].number);
                Some((0..columns.len()).filter(is_refreshed).collect())
            }
        };
        // The columns have been dropped since, or are later than the snapshot.
        if refreshed.as_ref().is_some_and(Vec::is_empty) {
            return Ok(());
        }

        let is_staged = refreshed.is_none()
            && (publisher.is_partial(&table.names)? || publisher.has_rows(&table.names)?);
        if is_staged {
            publisher.begin()?;
        }

        let names: Vec<_> = columns.iter().map(|column| quote(&column.name)).collect();
        let filter = table.row_filter.as_deref().unwrap_or("true");
        let query = format!(
            "SELECT {} {} WHERE {filter}",
            names.join(", "),
            from_clause(table)
        );
        let mut messages = pin!(session.client.simple_query_raw(&query).await?);
        while let Some(message) = messages.try_next().await? {
            if let SimpleQueryMessage::Row(row) = message {
                let value = |index| Ok(row.try_get(index)?.map_or(Datum::Null, Datum::Text));
                let values = (0..columns.len()).map(value).collect::<Result<Vec<_>>>()?;
                let record = match &refreshed {
                    Some(refreshed) => encoder.refresh(&values, refreshed, origin),
                    None => encoder.record("r", None, Some(&values), origin),
                };
                bytes += record.bytes();
                match is_staged {
                    true => publisher.stage(&record, Vec::new())?,
                    false => records.push(record),
                }
            }
            if bytes >= CHUNK_BYTES {
                let full = self.chunk(std::mem::take(&mut records));
                session.send(full).await?;
                bytes = 0;
            }
        }
        if is_staged {
            publisher.finish(&marker, what.is_none()).await?;
            session
                .context
                .log(format_args!("has read the rows of table {}", table.label()));
        }
        session.send(self.chunk(records)).await
    }
}
