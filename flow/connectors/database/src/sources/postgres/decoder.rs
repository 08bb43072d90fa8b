//! Turns the events of one replication connection into records.

use std::collections::{BTreeMap, BTreeSet};

use flow_connector_api::{Record, Result};
use pgwire_replication::{Lsn, ReplicationEvent};

use super::Position;
use super::catalog::Description;
use super::envelope::{Encoder, Field, Origin, built_in_type, mark_unread};
use super::exclusions::retain;
use super::first_row::{FirstRow, RowChange, Verdict};
use super::monitor::Monitor;
use super::pgoutput::{self, Datum, Message, Relation};
use super::session::Session;
use super::tracked::{Finding, Tracked};
use super::typed_rows::{RowMessage, TypedRows};

/// The milliseconds from 1970 to PostgreSQL's epoch.
const EPOCH_MS: i64 = 946_684_800_000;

/// The transaction whose messages are being decoded.
struct Transaction {
    id: u32,
    commit_lsn: u64,
    timestamp_ms: i64,
    changes: u64,
    /// The tables that it has truncated and not written to since.
    truncated: BTreeSet<u32>,
}

/// A table that changes are published as.
struct Table {
    /// Its description, without the excluded columns.
    relation: Relation,
    /// Whether each value of a row in the stream belongs to a column of that.
    kept: Vec<bool>,
    /// The table's partitions that the stream has described.
    partitions: BTreeMap<u32, Relation>,
    /// The indexes of the key's columns.
    key: Vec<usize>,
    encoder: Encoder,
    /// Why its updates and deletes do not say which row they are about.
    fault: Option<String>,
    /// Whether its key is unknown, and the rows of another table are about to replace its own.
    is_replaced: bool,
}

/// Converts replication messages to records, and advances the position.
pub(super) struct Decoder<'a> {
    session: &'a Session<'a>,
    /// The built-in base type of each other type, or an empty name.
    types: BTreeMap<u32, String>,
    /// The descriptions since the last change. They are of the tables of the next one, and of the
    /// partition that holds its row.
    announced: Vec<Relation>,
    /// The announced partition, if the change is its first and this transaction may have created
    /// it.
    new_partition: Option<u32>,
    tables: BTreeMap<u32, Table>,
    transaction: Option<Transaction>,
    pub(super) position: Position,
    pub(super) records: Vec<Record>,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(session: &'a Session<'a>, position: Position) -> Self {
        Self {
            session,
            types: BTreeMap::new(),
            announced: Vec::new(),
            new_partition: None,
            tables: BTreeMap::new(),
            transaction: None,
            position,
            records: Vec::new(),
        }
    }

    pub(super) fn is_between_transactions(&self) -> bool {
        self.transaction.is_none()
    }

    /// Whether the next change comes with a new description of its table.
    pub(super) fn has_announced(&self) -> bool {
        !self.announced.is_empty()
    }

    /// With `typed`, that gets the changes, and there are no records.
    pub(super) async fn on_event(
        &mut self,
        event: ReplicationEvent,
        monitor: &mut Monitor<'_>,
        mut typed: Option<&mut TypedRows<'_>>,
    ) -> Result<()> {
        match event {
            ReplicationEvent::Begin {
                final_lsn,
                xid,
                commit_time_micros,
            } => {
                self.transaction = Some(Transaction {
                    id: xid,
                    commit_lsn: final_lsn.as_u64(),
                    timestamp_ms: commit_time_micros / 1000 + EPOCH_MS,
                    changes: 0,
                    truncated: BTreeSet::new(),
                });
            }
            ReplicationEvent::Commit { end_lsn, .. } => {
                if let Some(Transaction { id, truncated, .. }) = self.transaction.take() {
                    for oid in truncated {
                        if let Some(tracked) = monitor.table_mut(oid) {
                            tracked.on_truncate(id);
                        }
                    }
                }
                self.advance(end_lsn);
            }
            ReplicationEvent::KeepAlive { wal_end, .. } if self.transaction.is_none() => {
                self.advance(wal_end);
            }
            ReplicationEvent::XLogData {
                wal_start, data, ..
            } => match pgoutput::parse(&data).ok_or_else(|| malformed(wal_start))? {
                Message::Relation(relation) => {
                    if let Some(typed) = &mut typed {
                        typed.on_relation(&relation);
                    }
                    self.announced.push(relation);
                }
                Message::Type { oid, schema, name } => {
                    if let Some(typed) = typed.filter(|_| schema.is_empty()) {
                        typed.on_domain(oid, name);
                    }
                    let base_type = schema.is_empty().then(|| name.to_owned());
                    self.types.insert(oid, base_type.unwrap_or_default());
                }
                Message::Other => {}
                change @ (Message::Row { .. } | Message::Truncate(_)) => {
                    if !self.announced.is_empty() {
                        self.on_announced(&change, wal_start, monitor).await?;
                    }
                    self.on_change(change, wal_start, monitor, typed)?;
                }
            },
            _ => {}
        }
        Ok(())
    }

    fn advance(&mut self, lsn: Lsn) {
        self.position.lsn = self.position.lsn.max(lsn.as_u64());
        let reached = self.position.lsn;
        self.position
            .partial
            .take_if(|(commit_lsn, _)| *commit_lsn < reached);
    }

    /// A table is described before its first change, and again after any DDL.
    async fn on_announced(
        &mut self,
        change: &Message<'_>,
        lsn: Lsn,
        monitor: &mut Monitor<'_>,
    ) -> Result<()> {
        let transaction = self.transaction.as_ref().ok_or_else(|| malformed(lsn))?;
        let (id, commit_lsn) = (transaction.id, transaction.commit_lsn);
        monitor.check_after(id, self.position.lsn).await?;

        let announced = std::mem::take(&mut self.announced).into_iter();
        let (relations, mut partitions): (Vec<_>, Vec<_>) =
            announced.partition(|it| !matches!(change, Message::Row { oid, .. } if *oid != it.oid));
        for mut relation in relations {
            let now = monitor.table(relation.oid).map(|it| &it.table);
            let kept = self.session.exclusions.strip(&mut relation, now);
            monitor.on_change(relation.oid, &relation.names)?;
            let tracked = monitor.table(relation.oid);
            if let Some(finding) = tracked.and_then(|it| it.check_order(&column_names(&relation))) {
                monitor.report(relation.oid, finding)?;
            }

            // After a change of the columns, each partition is described again before it is used.
            let known = self.tables.remove(&relation.oid);
            let known = known.filter(|it| column_names(&it.relation) == column_names(&relation));
            let mut known = known.map(|table| table.partitions).unwrap_or_default();
            for partition in partitions.drain(..) {
                if let Some(tracked) = monitor.table_mut(relation.oid) {
                    if tracked.is_new_in(partition.oid, id) {
                        self.new_partition = Some(partition.oid);
                    }
                    let name = partition.names.join(".");
                    tracked.on_partition_change(partition.oid, &name, commit_lsn);
                }
                known.insert(partition.oid, partition);
            }

            let key = key(&relation, id, commit_lsn, monitor).await?;
            let successor = monitor.successor(relation.oid, &relation.names);
            let is_replaced = key.is_none() && successor.is_some_and(Tracked::is_skipped);
            let description = monitor.table(relation.oid).map(|it| &it.table);
            let table = Table {
                is_replaced,
                kept,
                ..self.table(relation, known, key.unwrap_or_default(), description)
            };
            self.tables.insert(table.relation.oid, table);
        }
        Ok(())
    }

    fn table(
        &self,
        relation: Relation,
        partitions: BTreeMap<u32, Relation>,
        key: Vec<usize>,
        description: Option<&Description>,
    ) -> Table {
        // An old row has the replica identity of the partition that held it, not that of its table.
        let own = partitions.is_empty().then_some(&relation);
        let (mut identities, mut fault) = (BTreeSet::new(), None);
        for holder in partitions.values().chain(own).filter(|it| !it.is_full) {
            let is_identity = |at: &usize| {
                let mut columns = holder.columns.iter();
                columns.any(|it| it.is_identity && it.name == relation.columns[*at].name)
            };
            let identity: Vec<_> = (0..relation.columns.len()).filter(is_identity).collect();
            // Without any, PostgreSQL refuses updates and deletes.
            if identity.is_empty() {
                continue;
            }
            if let Some(at) = key.iter().find(|at| !identity.contains(at)) {
                fault = Some(format!(
                    "the replica identity of partition {} lacks the key column {:?} of table {}; correct it, and start over with --reset",
                    holder.names.join("."),
                    relation.columns[*at].name,
                    relation.names.join(".")
                ));
            }
            identities.insert(identity);
        }

        let fields = relation.columns.iter().enumerate().map(|(at, column)| {
            let described = self.types.get(&column.type_oid).cloned();
            Field {
                name: &column.name,
                is_domain: described.is_some(),
                base_type: described.unwrap_or_else(|| built_in_type(column.type_oid)),
                modifier: column.modifier,
                is_key: key.contains(&at),
            }
        });
        let identities = identities.into_iter().collect();
        Table {
            encoder: Encoder::new(self.session, &relation.names, fields, identities)
                .for_table(description),
            relation,
            kept: Vec::new(),
            partitions,
            key,
            fault,
            is_replaced: false,
        }
    }

    fn on_change(
        &mut self,
        change: Message<'_>,
        lsn: Lsn,
        monitor: &mut Monitor<'_>,
        mut typed: Option<&mut TypedRows<'_>>,
    ) -> Result<()> {
        let transaction = self.transaction.as_mut().ok_or_else(|| malformed(lsn))?;
        transaction.changes += 1;
        let reached = Some((transaction.commit_lsn, transaction.changes));
        let is_sent = reached <= self.position.partial;
        self.position.partial = self.position.partial.max(reached);

        let new_partition = self.new_partition.take();
        let is_left_out = |monitor: &Monitor<'_>, oid| {
            is_sent
                || monitor.table(oid).is_some_and(Tracked::is_skipped)
                || self.tables.get(&oid).is_some_and(|table| table.is_replaced)
        };
        let origin = Origin {
            lsn: lsn.as_u64(),
            transaction: Some(transaction.id),
            timestamp_ms: transaction.timestamp_ms,
        };
        match change {
            Message::Row {
                oid,
                is_insert,
                mut old,
                mut new,
            } => {
                transaction.truncated.remove(&oid);
                if is_left_out(monitor, oid) {
                    return Ok(());
                }

                let table = self.tables.get(&oid).ok_or_else(|| malformed(lsn))?;
                let Table { encoder, fault, .. } = table;
                if table.kept.len() != encoder.width() {
                    old.iter_mut()
                        .chain(&mut new)
                        .for_each(|row| retain(row, &table.kept));
                }
                if old
                    .iter()
                    .chain(&new)
                    .any(|row| row.len() != encoder.width())
                {
                    return Err(malformed(lsn).into());
                } else if let Some(fault) = fault.as_deref().filter(|_| !is_insert)
                    && self.session.captures(&table.relation.names)
                {
                    return Err(fault.into());
                }

                for (new, old) in new.iter_mut().flatten().zip(old.iter().flatten()) {
                    if *new == Datum::Unchanged && *old != Datum::Null {
                        *new = *old;
                    }
                }
                let (old, new) = (old.as_deref(), new.as_deref());
                match typed {
                    Some(typed) => {
                        let row = RowMessage {
                            is_insert,
                            old,
                            new,
                            timestamp_ms: origin.timestamp_ms,
                        };
                        typed.on_row(oid, encoder, &row);
                    }
                    None => encoder.change(is_insert, old, new, origin, &mut self.records),
                }
                if new.is_some_and(|row| row.contains(&Datum::Unchanged))
                    && monitor.table(oid).is_none_or(|it| it.lacks_rows)
                {
                    let update = self.records.pop().map(mark_unread);
                    self.records.extend(update);
                }

                let change = RowChange {
                    transaction: transaction.id,
                    columns: &table.relation.columns,
                    before: old.or(new).filter(|_| !is_insert),
                    after: new,
                };
                watch_first_rows(table, &change, new_partition, monitor)?;
            }
            Message::Truncate(oids) => {
                transaction.truncated.extend(&oids);
                for oid in oids {
                    if is_left_out(monitor, oid) {
                        continue;
                    }
                    let table = self.tables.get(&oid).ok_or_else(|| malformed(lsn))?;
                    let has_other_tables = monitor.has_several_tables();
                    match &mut typed {
                        Some(typed) => typed.on_truncate(oid),
                        None => self
                            .records
                            .push(table.encoder.truncation(origin, has_other_tables)),
                    }
                    forget_first_rows(oid, transaction.id, monitor)?;
                }
            }
            Message::Relation(_) | Message::Type { .. } | Message::Other => {}
        }
        Ok(())
    }
}

fn watch_first_rows(
    table: &Table,
    change: &RowChange<'_>,
    new_partition: Option<u32>,
    monitor: &mut Monitor<'_>,
) -> Result<()> {
    let oid = table.relation.oid;
    let verdicts = monitor.table(oid).map(|it| it.verdicts(change));
    monitor.settle(oid, &verdicts.unwrap_or_default())?;

    if let Some(partition) = new_partition
        && let Some(row) = FirstRow::new(change, &table.key)
        && let Some(tracked) = monitor.table_mut(oid)
    {
        tracked.first_rows.insert(partition, row);
    }
    Ok(())
}

/// After a TRUNCATE of the whole table, only what the same transaction goes on to do matters.
fn forget_first_rows(oid: u32, transaction: u32, monitor: &mut Monitor<'_>) -> Result<()> {
    let rows = monitor.table(oid).into_iter().flat_map(|it| &it.first_rows);
    let verdicts = rows.map(|(partition, row)| match row.transaction == transaction {
        true => (*partition, Verdict::Doubtful),
        false => (*partition, Verdict::Intact),
    });
    let verdicts: Vec<_> = verdicts.collect();
    monitor.settle(oid, &verdicts)
}

fn malformed(lsn: Lsn) -> String {
    format!("cannot decode the change at LSN {lsn}")
}

fn column_names(relation: &Relation) -> Vec<&str> {
    relation.columns.iter().map(|it| &*it.name).collect()
}

/// The indexes of the key's columns at the time of a change, if they are known.
async fn key(
    relation: &Relation,
    transaction: u32,
    commit_lsn: u64,
    monitor: &mut Monitor<'_>,
) -> Result<Option<Vec<usize>>> {
    let all = 0..relation.columns.len();
    if !relation.is_full {
        let identity = all.filter(|at| relation.columns[*at].is_identity);
        return Ok(Some(identity.collect()));
    }

    let (names, tracked) = (column_names(relation), monitor.table(relation.oid));
    let is_published = tracked.is_some_and(|it| it.left_at.is_none());
    let key = match tracked.and_then(|it| it.key_at(commit_lsn, &names)) {
        Some(key) => Some(key.to_vec()),
        None if is_published => {
            let cause = "has changes from a time when its key may have had other columns";
            monitor.report(relation.oid, Finding::rows(cause))?;
            None
        }
        None => monitor.reader.key_since(relation.oid, transaction).await?,
    };
    Ok(key.and_then(|key| {
        let is_key = |at: &usize| key.iter().any(|it| it == names[*at]);
        let indexes: Vec<_> = all.filter(is_key).collect();
        (indexes.len() == key.len()).then_some(indexes)
    }))
}
