//! The destination of a table with a stored definition, and the note that its sink leaves there.
//!
//! A note is a row of the table of offsets. Its state identifies the destination, its partition the
//! table's topic, and its offset is the note. A second row has the note's number of rows.

use flow_connector_api::sink::{HeldTable, Holding, Note};
use flow_connector_api::{Error, Result};
use flow_plan::digest;

use super::destination::Destination;
use super::{Database, Dialect, OFFSETS_TABLE, Rows};
use crate::change::{Action, Change, Children, Shape};

/// What a sink knows of the destination of its table.
pub(super) struct Held {
    table: HeldTable,
    /// Its name in SQL.
    name: String,
    /// The state and the partition of the note's row.
    place: [String; 2],
    note: Option<Note>,
}

/// Returns the place of a note's number of rows.
fn place_of_rows([state, origin]: &[String; 2]) -> [String; 2] {
    [format!("rows of {state}"), origin.clone()]
}

impl Held {
    /// Whether all rows of the destination are the sink's.
    fn is_own(&self) -> bool {
        // The records of a captured table name their destination, so `name` may be another one.
        !self.table.is_captured && self.note.is_some_and(|it| !it.is_shared)
    }
}

impl<D: Database> Rows<'_, D> {
    /// Returns the names that a table may have in the destination.
    fn names(&self, table: &HeldTable) -> Vec<String> {
        let dialect = self.decoder.dialect;
        match (
            self.decoder.table,
            table.name.split_once('.').filter(|_| table.is_captured),
        ) {
            (Some(name), _) => vec![name.to_owned()],
            (None, Some((schema, name))) => vec![
                dialect.table_name(Some(schema), name),
                dialect.table_name(None, name),
            ],
            (None, None) => vec![dialect.table_name(None, &table.name)],
        }
    }

    /// A user who may only insert cannot rule rows out.
    async fn has_rows(&mut self, names: &[String]) -> Result<bool> {
        for name in names {
            match self.database.has_rows(name).await {
                // The table does not exist.
                Err(Error::Rejected(_)) if self.database.columns(name).await.is_err() => {}
                Err(Error::Rejected(_) | Error::Failed(_)) => return Ok(true),
                found => return found,
            }
        }
        Ok(false)
    }

    pub(super) async fn inspect(&mut self, table: &HeldTable) -> Result<Holding> {
        // One table of offsets can serve several schemas that have a table of this name.
        let schemas = match self.decoder.dialect {
            Dialect::Postgres => {
                self.database
                    .integer("SELECT hashtext(current_schemas(false)::text)::bigint")
                    .await?
            }
            Dialect::MySql | Dialect::Sqlite | Dialect::DuckDb => 0,
        };
        let mut names = self.names(table);
        let unquoted = names[0].replace(['"', '`'], "").to_lowercase();
        let (state, origin) = (
            format!("table {:016x}", digest(&format!("{schemas} {unquoted}"))),
            format!("{:016x}", table.origin),
        );
        if !table.has_key {
            // A second copy of a row would overwrite nothing, so a later sink continues at these offsets.
            self.state = format!("{state} {origin} {}", self.context.topic_id);
        }

        let others = format!(
            "SELECT count(*) FROM {OFFSETS_TABLE} WHERE state = '{state}' AND partition_id <> '{origin}'"
        );
        let place = [state, origin];
        let rows = self
            .database
            .offset(place_of_rows(&place).each_ref().map(String::as_str))
            .await?;
        let holding = Holding {
            has_rows: self.has_rows(&names).await?,
            note: Note::decode(
                self.database.offset([&place[0], &place[1]]).await?,
                rows as u64,
            ),
            has_other_notes: self.database.integer(&others).await? > 0,
        };
        self.held = Some(Held {
            table: table.clone(),
            name: names.swap_remove(0),
            place,
            note: holding.note,
        });
        Ok(holding)
    }

    /// Sets an offset whatever it was, in one transaction with some changes.
    pub(super) async fn set_offset(
        &mut self,
        [state, partition]: &[String; 2],
        offset: i64,
        changes: &[Change<'_>],
    ) -> Result<()> {
        let [to, from] = [offset, i64::MAX].map(|it| it.to_string());
        let parameters = [state, partition, &self.context.name, &to, &from];
        let committed = self
            .database
            .commit(
                parameters.map(String::as_str),
                changes,
                &Destination::default(),
            )
            .await;
        self.database.release();
        committed
    }

    pub(super) async fn store_note(&mut self, note: Note) -> Result<()> {
        let Some(held) = self.held.as_mut().filter(|it| it.note != Some(note)) else {
            return Ok(());
        };
        held.note = Some(note);
        let place = held.place.clone();
        self.set_offset(&place_of_rows(&place), note.rows as i64, &[])
            .await?;
        self.set_offset(&place, note.encode(), &[]).await
    }

    pub(super) async fn delete_all(&mut self, own_rows: u64) -> Result<bool> {
        let Some((held, note)) = self
            .held
            .as_ref()
            .filter(|it| it.is_own())
            .and_then(|it| Some((it, it.note?)))
        else {
            return Ok(false);
        };
        let shape = Shape {
            action: Action::Delete,
            table: held.name.clone(),
            children: Children::IfRouted,
            columns: Vec::new(),
            key: Vec::new(),
            binary: Vec::new(),
        };
        let (place, all) = (
            held.place.clone(),
            Change {
                shape: shape.into(),
                values: Vec::new(),
            },
        );
        let count = format!("SELECT count(*) FROM {}", held.name);
        let counted = self.database.integer(&count).await;
        self.database.release();
        if counted? as u64 != own_rows {
            return Ok(false);
        }
        match self.set_offset(&place, note.encode(), &[all]).await {
            Err(Error::Rejected(_)) => Ok(false),
            deleted => deleted.map(|()| true),
        }
    }
}
