//! Applies changes to tables. A statement takes any number of rows, as one array of text for each
//! column.
//!
//! No statement has a name on the server. Behind a transaction pooler, another process could have
//! given that name to another statement.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::{Error, Result};
use tokio::time::Instant;
use tokio_postgres::Client;
use tokio_postgres::types::{ToSql, Type};

use super::catalog::OnInsert;
use super::{Table, Transactions};
use crate::change::{
    Action, Change, ChangeWriter, Children, MISSING_ROW, Shape, join, quote, statements,
};

/// Records choose their columns, so there can be any number of shapes.
const STATEMENTS_MAX: usize = 256;
/// A statement casts to the types of its columns, which ALTER TABLE can change.
const STATEMENT_LIFETIME: Duration = Duration::from_millis(250);
const DIVERTED: &str = "a trigger has skipped the row or written it to another table, where later changes would miss it";
const IN_CHILD: &str = "the deletion would miss a row that a trigger may have written to a table that inherits from this one";
const OUT_OF_REACH: &str = "the deletion cannot reach the rows that a trigger writes to other tables; make those inherit from this one";

/// A connection with the statements that it has built.
pub struct TableWriter {
    /// The connection, which callers may use for statements of other kinds.
    pub client: Client,
    pub(crate) transactions: Transactions,
    prepared: HashMap<Shape, Arc<Prepared>>,
    cleared_at: Instant,
    /// The tables without children whose triggers were seen to keep a row out of them.
    pub(crate) diverting: BTreeSet<String>,
}

/// The statements that apply one shape of change to a table.
struct Prepared {
    /// Runs first, with the same parameters.
    update: Option<String>,
    statement: String,
    /// The cause if the statement changes fewer rows than it is given. None if that is no fault.
    shortfall: Option<String>,
    /// Returns a row if a trigger has put one where the statement, or a later one, would miss it.
    search: Option<String>,
    /// Whether the table has no children, and a trigger that may keep rows in other tables.
    may_divert: bool,
}

/// Returns the parameters of an unnamed statement that takes arrays of text.
pub(crate) fn text_arrays<'a>(
    arrays: &'a [Vec<Option<&str>>],
) -> Vec<(&'a (dyn ToSql + Sync), Type)> {
    arrays
        .iter()
        .map(|array| (array as _, Type::TEXT_ARRAY))
        .collect()
}

impl TableWriter {
    /// Takes over a connection whose settings are those of its transactions.
    pub(crate) fn new(client: Client, transactions: Transactions) -> Self {
        Self {
            client,
            transactions,
            prepared: HashMap::new(),
            cleared_at: Instant::now(),
            diverting: BTreeSet::new(),
        }
    }

    /// Applies the changes. A transaction must be open.
    pub async fn apply(&mut self, changes: &[Change<'_>]) -> Result<()> {
        if self.cleared_at.elapsed() > STATEMENT_LIFETIME {
            self.prepared.clear();
            self.cleared_at = Instant::now();
        }
        for rows in statements(changes) {
            let shape = &rows[0].shape;
            let prepared = self.prepared(shape).await?;
            let executed = self.execute(shape, &prepared, &rows).await;
            executed.map_err(|error| shape.blame(error))?;
        }
        Ok(())
    }

    async fn execute(
        &mut self,
        shape: &Shape,
        prepared: &Prepared,
        rows: &[&Change<'_>],
    ) -> Result<()> {
        let column = |index: usize| {
            rows.iter()
                .map(|row| row.values[index].as_deref())
                .collect()
        };
        let arrays: Vec<Vec<_>> = (0..shape.columns.len()).map(column).collect();
        let parameters = text_arrays(&arrays);

        let finds_stray_row = async || match &prepared.search {
            Some(search) => self.client.execute_typed(search, &parameters).await,
            None => Ok(0),
        };
        let is_deletion = shape.action == Action::Delete;
        if is_deletion && finds_stray_row().await? > 0 {
            return Err(Error::Rejected(IN_CHILD.to_owned()));
        }

        if let Some(update) = &prepared.update {
            self.client.execute_typed(update, &parameters).await?;
        }
        let changed = self.client.execute_typed(&prepared.statement, &parameters);
        let falls_short = changed.await? < rows.len() as u64;
        let is_diverted = match shape.action {
            Action::Insert => falls_short && prepared.may_divert,
            Action::Upsert => finds_stray_row().await? > 0,
            Action::Update
            | Action::UpdateIfPresent
            | Action::Move
            | Action::Delete
            | Action::DeleteWithNulls => false,
        };

        // A table that is only added to can have its rows anywhere, so only a deletion is refused.
        let is_known_to_divert = prepared.may_divert && self.diverting.contains(&shape.table);
        if is_deletion && is_known_to_divert && (falls_short || shape.key.is_empty()) {
            return Err(Error::Rejected(OUT_OF_REACH.to_owned()));
        } else if is_diverted && prepared.may_divert {
            self.diverting.insert(shape.table.clone());
        } else if is_diverted {
            return Err(Error::Rejected(DIVERTED.to_owned()));
        }
        let cause = prepared.shortfall.clone().filter(|_| falls_short);
        cause.map_or(Ok(()), |cause| Err(Error::Rejected(cause)))
    }

    /// Commits the open transaction if `result` is a success, and otherwise rolls it back.
    pub async fn finish(&mut self, result: Result<()>) -> Result<()> {
        ChangeWriter::finish(self, result).await
    }

    /// Fails if the table or a column of a shape is missing.
    pub(crate) async fn check(&self, shape: &Shape) -> Result<()> {
        sql(shape, &self.find(&shape.table).await?).map(drop)
    }

    /// Describes a table. No transaction may be open.
    pub(crate) async fn find(&self, table: &str) -> Result<Table> {
        let finding = Table::find(&self.client, table);
        self.transactions.run(&self.client, finding).await
    }

    async fn prepared(&mut self, shape: &Shape) -> Result<Arc<Prepared>> {
        if let Some(prepared) = self.prepared.get(shape) {
            return Ok(prepared.clone());
        }

        let table = Table::find(&self.client, &shape.table).await?;
        let prepared = Arc::new(sql(shape, &table)?);
        if self.prepared.len() == STATEMENTS_MAX {
            self.prepared.clear();
        }
        self.prepared.insert(shape.clone(), prepared.clone());
        Ok(prepared)
    }
}

#[async_trait(?Send)]
impl ChangeWriter for TableWriter {
    async fn run(&mut self, command: &str) -> Result<()> {
        Ok(self.client.batch_execute(command).await?)
    }

    async fn apply(&mut self, changes: &[Change<'_>]) -> Result<()> {
        TableWriter::apply(self, changes).await
    }
}

/// The text of the statements of a shape.
fn sql(shape: &Shape, table: &Table) -> Result<Prepared> {
    let columns = shape.columns.iter().map(|name| table.column(name));
    let columns = columns.collect::<Result<Vec<_>>>()?;
    let names: Vec<_> = columns.iter().map(|column| quote(&column.name)).collect();
    if shape.action != Action::Move
        && let Some(at) = (0..names.len()).find(|at| names[..*at].contains(&names[*at]))
    {
        let cause = format!("column {} is given twice", names[at]);
        return Err(shape.blame(Error::Rejected(cause)));
    }

    let is_routed = table.has_children
        && table.on_insert == OnInsert::Routes
        && shape.children != Children::Excluded;
    let has_all = table.is_partitioned || is_routed || shape.children == Children::Included;
    let only = if has_all { "" } else { "ONLY " };
    let may_stray = table.has_children && !has_all && table.on_insert != OnInsert::Nothing;
    let may_divert = !table.has_children
        && table.on_insert >= OnInsert::Writes
        && shape.children != Children::Included;
    let diverted = table.has_children.then(|| DIVERTED.to_owned());
    let (all, oid, table) = (0..names.len(), table.oid, &table.sql_name);
    let arrays = join(all.clone(), ", ", |at| format!("${}::text[]", at + 1));
    let aliases = join(all.clone(), ", ", |at| format!("c{at}"));
    let rows = format!("unnest({arrays}) AS v ({aliases})");
    let value = |at: usize| match shape.binary.contains(&at) {
        true => format!("convert_to(v.c{at}, 'UTF8')"),
        false => format!("v.c{at}::{}", columns[at].sql_type),
    };
    let equals = |at: usize| format!("{} = {}", names[at], value(at));
    let matches = |indexes: &[usize]| {
        join(indexes.iter().copied(), " AND ", |at| {
            format!("t.{}", equals(at))
        })
    };

    // No statement can update an identity column, so its value has to be right already.
    let is_fixed = |at: &usize| columns[*at].is_always_identity && shape.action != Action::Move;
    let (fixed, settable): (Vec<_>, Vec<_>) = shape.others().partition(is_fixed);
    let fixed_differs = fixed.first().map(|at| {
        format!(
            "the row has another value in column {}, which is GENERATED ALWAYS; make it GENERATED BY DEFAULT",
            names[*at]
        )
    });

    let same_row = matches(&[&shape.key[..], &fixed].concat());
    let set = join(settable.iter().copied(), ", ", equals);
    let update = (!set.is_empty())
        .then(|| format!("UPDATE {only}{table} AS t SET {set} FROM {rows} WHERE {same_row}"));
    // ON CONFLICT would not see the rows that are in the children.
    let updates_first = is_routed && shape.action == Action::Upsert;

    let (statement, shortfall) = match shape.action {
        Action::Insert | Action::Upsert => {
            // A generated column can be part of the key, but it cannot be written.
            let written = all.filter(|at| !(columns[*at].is_generated && shape.key.contains(at)));
            let insert = format!(
                "INSERT INTO {table} AS t ({}) OVERRIDING SYSTEM VALUE SELECT {} FROM {rows}",
                join(written.clone(), ", ", |at| names[at].clone()),
                join(written, ", ", value),
            );
            let on_conflict = shape.on_conflict(&names, settable.iter().copied());

            if shape.action == Action::Insert {
                (insert, None)
            } else if updates_first || (settable.is_empty() && !fixed.is_empty()) {
                // A row that is there with other fixed values violates the key.
                let exists = format!("EXISTS (SELECT FROM {only}{table} AS t WHERE {same_row})");
                (format!("{insert} WHERE NOT {exists}"), None)
            } else if fixed.is_empty() {
                (
                    insert + &on_conflict,
                    diverted.filter(|_| !settable.is_empty()),
                )
            } else {
                let same = |at: usize| format!("t.{0} = excluded.{0}", names[at]);
                let same = join(fixed.into_iter(), " AND ", same);
                (format!("{insert}{on_conflict} WHERE {same}"), fixed_differs)
            }
        }
        Action::Update | Action::UpdateIfPresent | Action::Move => {
            let select = || format!("SELECT FROM {only}{table} AS t, {rows} WHERE {same_row}");
            let text = update.clone().unwrap_or_else(select);
            let cause = fixed_differs.map_or(MISSING_ROW.to_owned(), |differs| {
                format!("either {differs}, or {MISSING_ROW}")
            });
            // What follows a move either has the whole row or is an update.
            (text, shape.needs_row().then_some(cause))
        }
        Action::Delete if shape.key.is_empty() => (format!("DELETE FROM {only}{table}"), None),
        Action::DeleteWithNulls => {
            let same = |at: usize| format!("t.{} IS NOT DISTINCT FROM {}", names[at], value(at));
            let matches = join(shape.key.iter().copied(), " AND ", same);
            (
                format!("DELETE FROM {only}{table} AS t USING {rows} WHERE {matches}"),
                None,
            )
        }
        Action::Delete => {
            let matches = matches(&shape.key);
            let text = format!("DELETE FROM {only}{table} AS t USING {rows} WHERE {matches}");
            (text, None)
        }
    };

    let same_key = matches(&shape.key);
    let is_absent = format!("NOT EXISTS (SELECT FROM {only}{table} AS t WHERE {same_key})");
    let misses_children = may_stray && shape.children == Children::IfRouted;
    let search = match shape.action {
        Action::Upsert if may_stray || may_divert || is_routed => {
            Some(format!("{rows} WHERE {is_absent}"))
        }
        Action::Delete if misses_children && shape.key.is_empty() => {
            Some(format!("{table} WHERE tableoid <> {oid}::oid"))
        }
        Action::Delete if misses_children => Some(format!(
            "{table} AS t, {rows} WHERE {same_key} AND {is_absent}"
        )),
        Action::Insert
        | Action::Upsert
        | Action::Update
        | Action::UpdateIfPresent
        | Action::Move
        | Action::Delete
        | Action::DeleteWithNulls => None,
    };
    Ok(Prepared {
        search: search.map(|from| format!("SELECT FROM {from} LIMIT 1")),
        may_divert,
        update: update.filter(|_| updates_first),
        statement,
        shortfall,
    })
}
