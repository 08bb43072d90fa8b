//! Applies changes to tables, with prepared statements for many rows each.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::{Error, Result};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Value};
use tokio::time::Instant;

use super::columns::{Column, Kind, Table};
use super::{Server, quote};
use crate::change::{Action, Change, ChangeWriter, MISSING_ROW, Shape, join, statements};

const ROWS_MAX: usize = 512;
/// The protocol's limit.
const PARAMETERS_MAX: usize = 65_535;
/// What a parameter takes at most in a packet, or its placeholder in a statement, beside its text.
const PARAMETER_BYTES: usize = 32;
/// ALTER TABLE can change the types.
const TABLE_LIFETIME: Duration = Duration::from_millis(250);

/// A connection, with the tables that it has written to lately.
pub struct TableWriter {
    pub(crate) connection: Conn,
    packet_bytes_max: usize,
    tables: HashMap<String, Rc<Table>>,
    cleared_at: Instant,
}

impl TableWriter {
    /// Connects, and ends an earlier connection with the same `session`. A predecessor that was
    /// only paused must neither hold locks nor overwrite newer rows when it wakes up.
    pub async fn open(server: &Server, session: Option<&str>) -> Result<Self> {
        let mut connection = server
            .connect_with(|options| options.client_found_rows(true))
            .await?;
        connection.query_drop("SET wait_timeout = 2147483").await?;
        if let Some(session) = session {
            take_over(&mut connection, session).await?;
        }

        let packet_bytes_max = connection
            .query_first("SELECT @@max_allowed_packet")
            .await?;
        Ok(Self {
            connection,
            packet_bytes_max: packet_bytes_max.unwrap_or(4 << 20),
            tables: HashMap::new(),
            cleared_at: Instant::now(),
        })
    }

    /// Describes a table as it is now.
    pub async fn load(&mut self, name: &str) -> Result<Rc<Table>> {
        let table = Rc::new(Table::find(&mut self.connection, name).await?);
        self.tables.insert(name.to_owned(), Rc::clone(&table));
        Ok(table)
    }

    /// The table of a shape, one of whose columns may have just been added.
    pub(crate) async fn table(&mut self, shape: &Shape) -> Result<Rc<Table>> {
        if self.cleared_at.elapsed() > TABLE_LIFETIME {
            self.tables.clear();
            self.cleared_at = Instant::now();
        }
        match self.tables.get(&shape.table) {
            Some(table) if shape.columns.iter().all(|it| table.column(it).is_ok()) => {
                Ok(Rc::clone(table))
            }
            _ => self.load(&shape.table).await,
        }
    }

    async fn execute(
        &mut self,
        shape: &Shape,
        template: &Template<'_>,
        mut rows: &[&Change<'_>],
    ) -> Result<()> {
        while !rows.is_empty() {
            let (part, rest) = rows.split_at(self.rows_that_fit(template, rows)?);
            rows = rest;

            let (sql, parameters) = (template.sql(part.len()), template.parameters(part)?);
            self.connection.exec_drop(sql, parameters).await?;
            if shape.needs_row() && self.connection.affected_rows() == 0 {
                return Err(Error::Rejected(MISSING_ROW.to_owned()));
            }
        }
        Ok(())
    }

    /// A power of two, so that few statements have to be prepared. The server would close the
    /// connection after too large a packet.
    fn rows_that_fit(&self, template: &Template<'_>, rows: &[&Change<'_>]) -> Result<usize> {
        let mut bytes = 0;
        let fitting = rows.iter().take(template.rows_max()).take_while(|row| {
            for (cell, column) in row.values.iter().zip(&template.columns) {
                let text = cell.as_deref().unwrap_or_default();
                let is_hex = column.kind == Kind::Bytes && text.starts_with("\\x");
                bytes += PARAMETER_BYTES + if is_hex { text.len() / 2 } else { text.len() };
            }
            bytes < self.packet_bytes_max
        });
        match fitting.count() {
            0 => Err(Error::Rejected(
                "the row exceeds the server's max_allowed_packet".to_owned(),
            )),
            count => Ok(1 << count.ilog2()),
        }
    }
}

#[async_trait(?Send)]
impl ChangeWriter for TableWriter {
    async fn run(&mut self, command: &str) -> Result<()> {
        Ok(self.connection.query_drop(command).await?)
    }

    async fn apply(&mut self, changes: &[Change<'_>]) -> Result<()> {
        for rows in statements(changes) {
            let shape = &rows[0].shape;
            let table = match self.table(shape).await {
                Err(error @ Error::Failed(_)) => return Err(shape.blame(error)),
                table => table?,
            };
            let template = Template::new(shape, &table)?;
            let executed = self.execute(shape, &template, &rows).await;
            executed.map_err(|error| shape.blame(error))?;
        }
        Ok(())
    }
}

async fn take_over(connection: &mut Conn, session: &str) -> Result<()> {
    const UNKNOWN_THREAD: u16 = 1094;

    let holder: Option<Option<u64>> = connection
        .exec_first("SELECT IS_USED_LOCK(SHA2(?, 224))", (session,))
        .await?;
    if let Some(id) = holder.flatten() {
        match connection.query_drop(&*format!("KILL {id}")).await {
            Err(mysql_async::Error::Server(error)) if error.code == UNKNOWN_THREAD => {}
            killed => killed?,
        }
    }

    let locked: Option<Option<u64>> = connection
        .exec_first("SELECT GET_LOCK(SHA2(?, 224), 30)", (session,))
        .await?;
    match locked.flatten() {
        Some(1) => Ok(()),
        _ => Err(Error::Unavailable(
            "MySQL: the job's earlier connection has not ended yet".to_owned(),
        )),
    }
}

/// The statement of a shape, for any number of rows.
struct Template<'a> {
    shape: &'a Shape,
    table: &'a str,
    /// One for each of the shape's.
    columns: Vec<&'a Column>,
    /// The indexes of the values that are stored. They are a row's first parameters.
    stored: Vec<usize>,
    /// The indexes of those that find the row.
    compared: &'a [usize],
}

impl<'a> Template<'a> {
    fn new(shape: &'a Shape, table: &'a Table) -> Result<Self> {
        let columns = shape.columns.iter().map(|name| table.column(name));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let is_repeated = |at: &usize| columns[..*at].iter().any(|it| it.name == columns[*at].name);
        if shape.action != Action::Move
            && let Some(at) = (0..columns.len()).find(is_repeated)
        {
            let cause = format!("column {:?} is given twice", columns[at].name);
            return Err(shape.blame(Error::Rejected(cause)));
        }

        let is_in_key = |name: &String| shape.key.iter().any(|at| columns[*at].name == *name);
        let has_index = table
            .unique_keys
            .iter()
            .any(|key| key.iter().all(is_in_key));
        if shape.action == Action::Upsert && !has_index {
            let key = join(shape.key.iter().copied(), ", ", |at| {
                quote(&columns[at].name)
            });
            return Err(format!("an upsert needs a primary key or a unique index on ({key}), or else each update would add a row").into());
        }

        // A generated column can be part of the key, but it cannot be written.
        let writable =
            (0..columns.len()).filter(|at| !(columns[*at].is_generated && shape.key.contains(at)));
        let (stored, compared) = match shape.action {
            Action::Insert | Action::Upsert => (writable.collect(), &[][..]),
            Action::Update | Action::UpdateIfPresent => (writable.collect(), &shape.key[..]),
            Action::Move => (shape.others().collect(), &shape.key[..]),
            Action::Delete | Action::DeleteWithNulls => (Vec::new(), &shape.key[..]),
        };
        Ok(Self {
            shape,
            table: &table.sql_name,
            columns,
            stored,
            compared,
        })
    }

    fn rows_max(&self) -> usize {
        match self.shape.action {
            Action::Insert | Action::Upsert | Action::Delete => {
                ROWS_MAX.min(PARAMETERS_MAX / self.columns.len().max(1))
            }
            Action::Update | Action::UpdateIfPresent | Action::Move | Action::DeleteWithNulls => 1,
        }
    }

    fn sql(&self, rows: usize) -> String {
        let (table, name) = (self.table, |at: usize| quote(&self.columns[at].name));
        let stored = |item: &dyn Fn(usize) -> String| join(self.stored.iter().copied(), ", ", item);
        let each_row = |text: &str, separator| vec![text; rows].join(separator);
        let insert = || {
            let values = each_row(&stored(&|_| "?".to_owned()), "), (");
            format!("INSERT INTO {table} ({}) VALUES ({values})", stored(&name))
        };
        let equals = if self.shape.action == Action::DeleteWithNulls {
            "<=>"
        } else {
            "="
        };
        let same_key = join(self.compared.iter().copied(), " AND ", |at| {
            format!("{} {equals} {}", name(at), self.columns[at].placeholder())
        });

        match (self.shape.action, self.compared) {
            (Action::Insert, _) => insert(),
            (Action::Upsert, _) => {
                let set = stored(&|at| format!("{0} = VALUES({0})", name(at)));
                format!("{} ON DUPLICATE KEY UPDATE {set}", insert())
            }
            (Action::Update | Action::UpdateIfPresent | Action::Move, _) => {
                let set = stored(&|at| format!("{} = ?", name(at)));
                format!("UPDATE {table} SET {set} WHERE {same_key}")
            }
            (Action::Delete, []) => format!("DELETE FROM {table}"),
            (Action::Delete, [at]) => {
                let keys = each_row(&self.columns[*at].placeholder(), ", ");
                format!("DELETE FROM {table} WHERE {} IN ({keys})", name(*at))
            }
            (Action::Delete | Action::DeleteWithNulls, _) => {
                format!("DELETE FROM {table} WHERE {}", each_row(&same_key, " OR "))
            }
        }
    }

    fn parameters(&self, rows: &[&Change<'_>]) -> Result<Vec<Value>> {
        let mut parameters = Vec::with_capacity(rows.len() * self.columns.len());
        for row in rows {
            for at in self.stored.iter().chain(self.compared) {
                let column = self.columns[*at];
                parameters.push(match row.values[*at].as_deref() {
                    None => Value::NULL,
                    Some(text) if self.shape.binary.contains(at) => text.into(),
                    Some(text) => match column.parameter(text) {
                        Some(value) => value,
                        // The server rounds a fraction, and names what is wrong with other text.
                        None if column.kind == Kind::Integer && self.compared.is_empty() => {
                            text.into()
                        }
                        None => {
                            let Column { name, sql_type, .. } = column;
                            return Err(Error::Rejected(format!(
                                "the value of column {name:?} is not a {sql_type}"
                            )));
                        }
                    },
                });
            }
        }
        Ok(parameters)
    }
}
