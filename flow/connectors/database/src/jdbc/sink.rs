//! Writes the rows of each epoch in one database transaction.

use std::rc::Rc;

use flow_connector_api::Error;
use flow_connector_api::sink::Ownership;
use flow_connector_api::table::{Context, Sink};
use flow_model::{DataType, Kind, Row};
use flow_plan::Table;
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Result};
use tokio::runtime::Handle;

use super::JdbcTable;
use super::database::{Database, Writer};
use crate::change::{Action, Change, ChangeWriter, Children, Shape, overwritten_deletions};

/// What a value takes in memory beside its text.
const CELL_BYTES: usize = 48;

/// Buffers the changes of an epoch, and writes them to a `jdbc` table.
pub(crate) struct JdbcSink {
    runtime: Handle,
    database: Box<dyn Database>,
    writer: Box<dyn Writer>,
    ownership: Option<Rc<dyn Ownership>>,
    types: Vec<DataType>,
    key: Vec<usize>,
    write: Rc<Shape>,
    delete: Rc<Shape>,
    changes: Vec<Change<'static>>,
    /// The kind of the row behind each change.
    kinds: Vec<Kind>,
    bytes: usize,
    /// Whether a transaction holds earlier changes of this epoch.
    is_open: bool,
    skips_refused: bool,
}

impl JdbcSink {
    pub(crate) fn open(
        table: &Table,
        context: &Context,
        checkpoints: &Checkpoints,
    ) -> Result<Self> {
        let (jdbc, key) = (JdbcTable::parse(table)?, &table.primary_key);
        let name = |index: usize| table.columns[index].name.clone();
        let mut write = Shape {
            action: if jdbc.has_key {
                Action::Upsert
            } else {
                Action::Insert
            },
            table: jdbc.name,
            children: Children::Included,
            columns: (0..table.columns.len()).map(name).collect(),
            key: key.clone(),
            binary: Vec::new(),
        };
        let session = context.generation.as_ref().map(|(state, _)| {
            format!(
                "thalweg-flow {state} {:08x}",
                thalweg_client::murmur2(&checkpoints.key(""))
            )
        });
        let opening = jdbc.database.writer(table, &mut write, session.as_deref());
        let writer = context.runtime.block_on(opening)?;

        let delete = Shape {
            action: Action::Delete,
            columns: key.iter().copied().map(name).collect(),
            key: (0..key.len()).collect(),
            binary: (0..key.len())
                .filter(|at| write.binary.contains(&key[*at]))
                .collect(),
            ..write.clone()
        };
        Ok(Self {
            database: jdbc.database,
            runtime: context.runtime.clone(),
            writer,
            ownership: None,
            types: table.columns.iter().map(|c| c.data_type.clone()).collect(),
            key: key.clone(),
            write: write.into(),
            delete: delete.into(),
            changes: Vec::new(),
            kinds: Vec::new(),
            bytes: 0,
            is_open: false,
            skips_refused: false,
        })
    }
}

impl Sink for JdbcSink {
    fn fence_with(&mut self, ownership: Rc<dyn Ownership>) -> Result<()> {
        let ownership = &**self.ownership.insert(ownership);
        Ok(self.runtime.block_on(self.writer.take_over(ownership))?)
    }

    fn skip_refused_rows(&mut self) {
        self.skips_refused = true;
    }

    fn write(&mut self, rows: Vec<Row>) -> Result<()> {
        for row in rows {
            let cell = |at: usize| {
                self.database
                    .text(&row.values[at], &self.types[at])
                    .map(Into::into)
            };
            let change = match row.kind.adds() {
                true => Change {
                    shape: Rc::clone(&self.write),
                    values: (0..self.types.len()).map(cell).collect(),
                },
                false => Change {
                    shape: Rc::clone(&self.delete),
                    values: self.key.iter().copied().map(cell).collect(),
                },
            };
            let lengths = change
                .values
                .iter()
                .map(|cell| cell.as_deref().map_or(0, str::len));
            self.bytes += lengths.map(|length| length + CELL_BYTES).sum::<usize>();
            self.changes.push(change);
            self.kinds.push(row.kind);
        }
        Ok(())
    }

    fn spill(&mut self, _: &mut Epoch) -> Result<()> {
        let changes = std::mem::take(&mut self.changes);
        let kinds = std::mem::take(&mut self.kinds);
        if std::mem::take(&mut self.bytes) == 0 {
            return Ok(());
        }

        // Deleting a row that is written again would reset its other columns, and cascade.
        let overwritten = overwritten_deletions(&changes);
        let without = |is_dropped: &dyn Fn(usize) -> bool| -> Vec<_> {
            let kept = (0..changes.len()).filter(|at| !is_dropped(*at));
            kept.map(|at| changes[at].borrowed()).collect()
        };

        let was_open = std::mem::replace(&mut self.is_open, true);
        let (writer, ownership) = (&mut *self.writer, self.ownership.as_deref());
        Ok(self.runtime.block_on(async {
            if was_open {
                writer.changes().run("SAVEPOINT spill").await?;
            } else {
                writer.begin(ownership).await?;
            }
            let mut applied = writer
                .changes()
                .apply(&without(&|at| overwritten[at]))
                .await;
            if let Err(Error::Rejected(_)) = applied {
                if was_open {
                    writer.changes().run("ROLLBACK TO spill").await?;
                } else {
                    writer.changes().run("ROLLBACK").await?;
                    writer.begin(ownership).await?;
                }
                let steps = without(&|at| overwritten[at] && kinds[at] == Kind::UpdateBefore);
                applied = apply_in_parts(writer.changes(), &steps, self.skips_refused).await;
            }
            match applied {
                Ok(()) => Ok(()),
                failed => writer.changes().finish(failed).await,
            }
        })?)
    }

    fn flush(&mut self, epoch: &mut Epoch) -> Result<()> {
        self.spill(epoch)?;
        if std::mem::take(&mut self.is_open) {
            self.runtime
                .block_on(self.writer.changes().finish(Ok(())))?;
        }
        Ok(())
    }

    fn buffered_bytes(&self) -> usize {
        self.bytes
    }
}

/// Halves what is rejected until it can name the row. This also succeeds where only the combined
/// changes violate a constraint, as when two rows swap the values of a unique column.
async fn apply_in_parts(
    writer: &mut dyn ChangeWriter,
    changes: &[Change<'_>],
    skips_refused: bool,
) -> Result<(), Error> {
    let mut parts = vec![changes];
    while let Some(part) = parts.pop() {
        writer.run("SAVEPOINT part").await?;
        match (writer.apply(part).await, part) {
            (Ok(()), _) => {}
            (Err(Error::Rejected(cause)), [change]) if skips_refused => {
                tracing::warn!("skipped {}: {cause}", change.describe());
                writer.run("ROLLBACK TO part").await?;
            }
            (Err(Error::Rejected(cause)), [change]) => {
                return Err(Error::Rejected(format!("{}: {cause}", change.describe())));
            }
            (Err(Error::Rejected(_)), _) => {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
                writer.run("ROLLBACK TO part").await?;
            }
            (Err(error), _) => return Err(error),
        }
        writer.run("RELEASE SAVEPOINT part").await?;
    }
    Ok(())
}
