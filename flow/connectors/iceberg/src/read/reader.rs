//! Reads a table's rows, snapshot by snapshot, from a position that a job can store.

use flow_connector_api::Result;
use flow_model::Value;
use iceberg::TableIdent;
use iceberg::spec::Operation;
use serde::{Deserialize, Serialize};

use super::history::{History, snapshot};
use super::projection::Projection;
use super::scan::{Cursor, Scan};
use super::selection::{Part, SKIP_OVERWRITES};
use super::{Request, Selection};
use crate::catalog::{Catalog, Table};

/// Where a reader continues after a restart.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Position {
    table_uuid: String,
    /// The id of the snapshot, or `None` before the first one.
    snapshot: Option<i64>,
    /// What is left of it.
    part: Part,
    cursor: Cursor,
    /// Where a bounded read ends. None if the table was empty, or the reader began as a stream.
    last_snapshot: Option<i64>,
}

impl Position {
    fn first(table: &Table, selection: &Selection) -> Result<Self> {
        let history = History::new(&table.metadata, selection.branch.as_deref())?;
        let end = selection.end.as_ref().map(|end| history.find(end));
        Ok(Self {
            table_uuid: table.metadata.uuid().to_string(),
            snapshot: history.find(&selection.start)?,
            part: selection.part,
            cursor: Cursor::default(),
            last_snapshot: end.transpose()?.flatten(),
        })
    }
}

/// Reads one table. After an error, a new reader continues at the position of the last rows.
pub struct TableReader {
    catalog: Catalog,
    request: Request,
    table: Table,
    position: Position,
    scan: Option<Scan>,
    /// The snapshots after that of the position, the newest first.
    pending: Vec<i64>,
}

async fn load(catalog: &Catalog, ident: &TableIdent, position: Option<&Position>) -> Result<Table> {
    let table = catalog.load(ident).await?;
    let table = table.ok_or_else(|| format!("the Iceberg table {ident} does not exist"))?;
    if position.is_some_and(|it| it.table_uuid != table.metadata.uuid().to_string()) {
        return Err(format!("the Iceberg table {ident} was replaced; --reset starts over").into());
    }
    Ok(table)
}

impl TableReader {
    /// Opens a table at a position, or without one where the request says.
    pub async fn open(
        catalog: Catalog,
        request: Request,
        position: Option<Position>,
    ) -> Result<Self> {
        let table = load(&catalog, &request.ident, position.as_ref()).await?;
        Projection::new(table.metadata.current_schema(), &request.fields)?;
        let position = position.map_or_else(|| Position::first(&table, &request.selection), Ok)?;

        let mut reader = Self {
            catalog,
            request,
            table,
            position,
            scan: None,
            pending: Vec::new(),
        };
        reader.find_pending()?;
        Ok(reader)
    }

    /// The position behind the rows that have been returned.
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// Whether no known snapshot follows that of the position.
    pub fn is_at_last_snapshot(&self) -> bool {
        self.pending.is_empty()
    }

    /// Looks for new snapshots.
    pub async fn refresh(&mut self) -> Result<()> {
        self.table = load(&self.catalog, &self.request.ident, Some(&self.position)).await?;
        self.find_pending()
    }

    fn find_pending(&mut self) -> Result<()> {
        let (selection, position) = (&self.request.selection, &self.position);
        let history = History::new(&self.table.metadata, selection.branch.as_deref())?;
        let last = match selection.is_bounded() {
            true => position.last_snapshot.or(position.snapshot),
            false => history.head,
        };
        self.pending = history.between(position.snapshot, last)?;
        Ok(())
    }

    /// The next rows; none when the known snapshots have been read.
    pub async fn next(&mut self) -> Result<Option<Vec<Vec<Value>>>> {
        loop {
            if self.scan.is_none() {
                self.scan = self.plan().await?;
            }
            if let Some(scan) = &mut self.scan
                && let Some(rows) = scan.next(&self.table, &mut self.position.cursor).await?
            {
                return Ok(Some(rows));
            }

            self.scan = None;
            (self.position.part, self.position.cursor) = (Part::Nothing, Cursor::default());
            let Some(id) = self.pending.pop() else {
                return Ok(None);
            };
            (self.position.snapshot, self.position.part) = (Some(id), Part::AddedRows);
        }
    }

    /// Plans the scan of the position's snapshot. Returns `None` if that has nothing to read.
    async fn plan(&self) -> Result<Option<Scan>> {
        let part = self.position.part;
        let Some(id) = self.position.snapshot.filter(|_| part != Part::Nothing) else {
            return Ok(None);
        };

        let snapshot = snapshot(&self.table.metadata, id)?;
        match (part, &snapshot.summary().operation) {
            (Part::AllRows, _) | (_, Operation::Append) => {
                Scan::plan(&self.table, snapshot, part, &self.request)
                    .await
                    .map(Some)
            }
            (_, Operation::Overwrite) if !self.request.selection.skips_overwrites => Err(format!(
                "snapshot {id} overwrites rows, but only appended rows can be followed; \
                 '{SKIP_OVERWRITES}' = 'true' leaves out such snapshots"
            )
            .into()),
            (_, Operation::Overwrite | Operation::Delete | Operation::Replace) => Ok(None),
        }
    }
}
