//! What PostgreSQL's catalog says about the published tables at one moment.
//!
//! A `version` or `link` is the id of the transaction that last wrote a row of the catalog. It
//! shows a change even if that was undone, or left the same definition.

use std::collections::{BTreeMap, BTreeSet};

use flow_connector_api::Result;
use serde::{Deserialize, Serialize};
use tokio_postgres::{Client, Statement};

use super::first_row::{FirstRow, VALUE_CHARS_MAX};
use super::moment::Moment;
use crate::capture::Names;
use crate::change::{join, quote};

/// A published table. The members that are skipped are not needed for comparing it later.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Description {
    pub(super) oid: u32,
    pub(super) names: Names,
    pub(super) is_partitioned: bool,
    #[serde(default, skip_serializing)]
    pub(super) row_filter: Option<String>,
    /// Its file, which TRUNCATE and every rewrite replace. At first it equals `oid`; a partitioned
    /// table has 0.
    pub(super) storage: u32,
    /// Its table of large values, or 0. Only a rewrite by ALTER TABLE replaces that.
    #[serde(default)]
    pub(super) toast: u32,
    /// The table as the holder of its own rows, if it can be made unlogged. PostgreSQL refuses that
    /// for a table that a publication lists by name.
    #[serde(default, skip_serializing)]
    pub(super) unlisted: Option<Partition>,
    /// The entries of the publication that include it.
    pub(super) memberships: Vec<u32>,
    /// Changes with the publication's settings, and when the table joins a listed schema or parent.
    pub(super) link: String,
    /// The entries that have included it since its creation, if they existed then.
    #[serde(default, skip_serializing)]
    pub(super) created_in: Vec<u32>,
    pub(super) key: Option<Key>,
    pub(super) columns: Vec<Column>,
    /// The table's partitions on all levels, by OID.
    pub(super) partitions: BTreeMap<u32, Partition>,
    /// The tables that inherit from it.
    #[serde(default, skip_serializing)]
    pub(super) children: Vec<u32>,
}

/// The index of the replica identity, or else the primary key.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Key {
    pub(super) id: u32,
    pub(super) columns: Vec<String>,
}

/// A column as the catalog describes it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Column {
    pub(super) number: i16,
    pub(super) name: String,
    pub(super) version: String,
    pub(super) is_published: bool,
    /// Whether only `exclude-columns` keeps it from being published.
    #[serde(default, skip_serializing)]
    pub(super) is_excluded: bool,
    /// What decides the text of its values: its type, and the labels of enums and the attributes
    /// of composite types within that. Values keep their text while none of these disappears.
    #[serde(default)]
    pub(super) spellings: Vec<String>,
    /// Its type with domains resolved.
    #[serde(default, skip_serializing)]
    pub(super) base_type: u32,
    #[serde(default, skip_serializing)]
    pub(super) modifier: i32,
    #[serde(default, skip_serializing)]
    pub(super) is_domain: bool,
    /// How its values compare, unless their text does so in the same way.
    #[serde(default, skip_serializing)]
    pub(super) source_type: Option<String>,
    #[serde(default, skip_serializing)]
    pub(super) is_generated: bool,
    /// Whether the stream leaves out its large values if an update does not change them.
    #[serde(default, skip_serializing)]
    pub(super) may_be_omitted: bool,
    /// Whether it was added with a default, which the rows of that time have without a rewrite.
    #[serde(default, skip_serializing)]
    pub(super) fills_old_rows: bool,
    /// Whether such a label or attribute may have changed since the table was created.
    #[serde(default, skip_serializing)]
    pub(super) is_respelled: bool,
}

/// A table that stores rows of a published table, as the catalog describes it.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Partition {
    pub(super) name: String,
    /// Changes when it, or a level above it, is attached.
    pub(super) link: String,
    pub(super) storage: u32,
    #[serde(default, skip_serializing)]
    pub(super) version: u32,
    /// The transaction or subtransaction that created it.
    #[serde(default, skip_serializing)]
    pub(super) created_by: u32,
    #[serde(default, skip_serializing)]
    pub(super) is_logged: bool,
    #[serde(default, skip_serializing)]
    pub(super) is_readable: bool,
    /// Whether it may have been a table of its own before.
    #[serde(default, skip_serializing)]
    pub(super) was_attached: bool,
}

impl Description {
    /// Names it in messages.
    pub(super) fn label(&self) -> String {
        self.names.join(".")
    }

    pub(super) fn sql_name(&self) -> String {
        self.names.each_ref().map(|name| quote(name)).join(".")
    }

    /// Returns the partition with this OID, or the table itself if it is unlisted.
    pub(super) fn holder(&self, oid: u32) -> Option<&Partition> {
        let own = self.unlisted.as_ref().filter(|_| oid == self.oid);
        own.or_else(|| self.partitions.get(&oid))
    }

    pub(super) fn published_columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.is_published)
    }

    /// For a column that is seen for the first time, whether the stream can lack some of its
    /// values. A gap in the numbers after `last_seen` was a column that may have had the same name.
    pub(super) fn hides_values(&self, column: &Column, last_seen: i16) -> bool {
        let exists = |number| self.columns.iter().any(|it| it.number == number);
        column.fills_old_rows || column.is_respelled || !(last_seen + 1..column.number).all(exists)
    }

    pub(super) fn last_column_number(&self) -> i16 {
        self.columns.last().map_or(0, |column| column.number)
    }

    pub(super) fn is_key(&self, column: &str) -> bool {
        let mut columns = self.key.iter().flat_map(|key| &key.columns);
        columns.any(|name| name == column)
    }

    /// Refuses a table whose records would be keyed by a part of its key.
    pub(super) fn check_key(&self) -> Result<(), String> {
        let mut columns = self.columns.iter();
        let Some(column) = columns.find(|c| !c.is_published && self.is_key(&c.name)) else {
            return Ok(());
        };
        let reason = match column.is_generated {
            true => "is generated, and not published (PostgreSQL 18 can publish stored ones)",
            false => "is not in the publication's column list",
        };
        Err(format!(
            "table {} cannot be captured: its key column {:?} {reason}",
            self.label(),
            column.name
        ))
    }
}

/// What the rows of a table or partition say about the replacement of its file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rewrite {
    /// The rewrite has kept an earlier row, as VACUUM FULL and CLUSTER do.
    Harmless,
    /// It may have rows that the same transaction wrote, as ALTER TABLE does with all of them.
    Refilled,
    /// It has neither, as after TRUNCATE.
    Emptied,
}

/// A publication and its tables.
pub(super) struct Catalog {
    pub(super) moment: Moment,
    pub(super) tables: Vec<Description>,
    /// Its own id and those of its entries for schemas and partitioned tables.
    pub(super) memberships: BTreeSet<u32>,
    /// The operations that its `publish` leaves out.
    pub(super) omitted: Vec<String>,
}

/// Reads the catalog. Readings agree only within a transaction with `REPEATABLE READ`.
pub(super) struct CatalogReader<'a> {
    client: &'a Client,
    publication: &'a str,
    summary: Statement,
    tables: Statement,
}

const SUMMARY: &str = "SELECT txid_snapshot_xmin(s), txid_snapshot_xmax(s), ARRAY(SELECT txid_snapshot_xip(s)),
        (pg_current_wal_insert_lsn() - '0/0')::int8, (pg_current_wal_flush_lsn() - '0/0')::int8,
        (extract(epoch FROM now()) * 1000)::int8,
        p.oid || ARRAY(SELECT objid FROM pg_depend WHERE refclassid = 'pg_publication'::regclass AND refobjid = p.oid
            EXCEPT SELECT r.oid FROM pg_publication_rel AS r JOIN pg_class AS c ON c.oid = prrelid WHERE relkind <> 'p'),
        array_remove(ARRAY[CASE WHEN NOT pubinsert THEN 'INSERT' END, CASE WHEN NOT pubupdate THEN 'UPDATE' END,
            CASE WHEN NOT pubdelete THEN 'DELETE' END, CASE WHEN NOT pubtruncate THEN 'TRUNCATE' END], NULL)
    FROM pg_publication AS p, txid_current_snapshot() AS s WHERE pubname = $1";

impl<'a> CatalogReader<'a> {
    pub(super) async fn new(client: &'a Client, publication: &'a str) -> Result<Self> {
        // Planning and compiling the query would take longer than running it.
        let settings = "SET jit = off; SET plan_cache_mode = force_generic_plan";
        client.batch_execute(settings).await?;
        Ok(Self {
            client,
            publication,
            summary: client.prepare(SUMMARY).await?,
            tables: client.prepare(include_str!("describe.sql")).await?,
        })
    }

    pub(super) async fn read(&self) -> Result<Catalog> {
        let (client, name) = (self.client, self.publication);
        let summary = client.query_opt(&self.summary, &[&name]).await?;
        let summary = summary.ok_or_else(|| format!("publication '{name}' does not exist"))?;

        let rows = client.query(&self.tables, &[&name]).await?;
        let tables = rows.iter().map(|row| serde_json::from_str(row.get(0)));
        let tables = tables.collect::<Result<_, _>>();
        let tables = tables.map_err(|cause| format!("cannot read the catalog: {cause}"))?;

        Ok(Catalog {
            moment: Moment {
                horizon: summary.get(0),
                next_transaction: summary.get(1),
                running: summary.get(2),
                lsn: summary.get::<_, i64>(3) as u64,
                flushed_lsn: summary.get::<_, i64>(4) as u64,
                timestamp_ms: summary.get(5),
            },
            tables,
            memberships: summary.get::<_, Vec<u32>>(6).into_iter().collect(),
            omitted: summary.get(7),
        })
    }

    /// The columns of a table's primary key, if they are as they were before this transaction. The
    /// table need not be published.
    pub(super) async fn key_since(
        &self,
        table: u32,
        transaction: u32,
    ) -> Result<Option<Vec<String>>> {
        // Unlike the row of its constraint, that of the index stays when the table changes its
        // schema.
        let query = "SELECT array_agg(attname::text) FROM pg_index AS i
            JOIN pg_attribute AS a ON attrelid = indrelid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
            WHERE indrelid = $1 AND indisprimary AND indimmediate
            HAVING min(least(age(i.xmin), age(a.xmin))) > age($2::text::xid)";
        let transaction = transaction.to_string();
        let row = self
            .client
            .query_opt(query, &[&table, &transaction])
            .await?;
        Ok(row.map(|row| row.get(0)))
    }

    /// Returns the given partitions that can have rows.
    pub(super) async fn nonempty(&self, partitions: Vec<u32>) -> Result<BTreeSet<u32>> {
        if partitions.is_empty() {
            return Ok(BTreeSet::new());
        }
        // One that has been dropped since has no size.
        let query =
            "SELECT id FROM unnest($1::oid[]) AS id WHERE (pg_relation_size(id) = 0) IS NOT TRUE";
        let rows = self.client.query(query, &[&partitions]).await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    /// Looks at a holder of rows whose file was replaced by a transaction from `horizon` on.
    pub(super) async fn rewrite(
        &self,
        oid: u32,
        holder: &Partition,
        horizon: i64,
    ) -> Result<Rewrite> {
        if !holder.is_readable {
            return Ok(match self.nonempty(vec![oid]).await?.is_empty() {
                true => Rewrite::Emptied,
                false => Rewrite::Refilled,
            });
        }

        let is_earlier = format!(
            "age('{0}'::xid) >= 0 AND age(xmin) > age('{0}'::xid)",
            horizon as u32
        );
        let query = format!(
            "SELECT {is_earlier} FROM ONLY {} WHERE {is_earlier} OR xmin = '{}'::xid LIMIT 1",
            holder.name, holder.version
        );
        let row = self.client.query_opt(&query, &[]).await?;
        Ok(match row.map(|row| row.get(0)) {
            Some(true) => Rewrite::Harmless,
            Some(false) => Rewrite::Refilled,
            None => Rewrite::Emptied,
        })
    }

    /// Whether a partition still has its first row. That is usually the first that a scan finds.
    pub(super) async fn has_row(
        &self,
        table: &Description,
        partition: &Partition,
        row: &FirstRow,
    ) -> Result<bool> {
        let exists = |name: &String| table.published_columns().any(|it| it.name == *name);
        if !row.columns.iter().all(exists) {
            return Ok(false);
        }

        let texts = join(0..row.columns.len(), ", ", |at| {
            let column = quote(&row.columns[at]);
            format!("left(format('%s', {column}), {VALUE_CHARS_MAX}) COLLATE \"C\"")
        });
        let from = match partition.is_readable {
            true => partition.name.clone(),
            false => table.sql_name(),
        };
        let query = format!("SELECT FROM {from} WHERE ARRAY[{texts}] = $1::text[] LIMIT 1");
        let found = self.client.query_opt(&query, &[&row.values]).await?;
        Ok(found.is_some())
    }
}
