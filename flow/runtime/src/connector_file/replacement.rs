//! Removes the rows of a replaced table from the destination of a database or search sink.
//!
//! The sink knows the keys that it has written. It deletes those that the new table lacks, and then
//! writes that table from its beginning. The deletions come first, because a database can take two keys
//! for the same, such as `North` and `north`. Rows without known keys can only be deleted all at once,
//! which needs a destination that has no others: one that was empty, and has as many as the sink has put there.

use std::collections::BTreeSet;
use std::sync::Arc;

use flow_connector_api::sink::{Deletions, HeldTable, Holding, Note, TableRows};
use flow_connector_api::source::position;
use flow_connector_api::table_job::{Interruption, Transforms};
use flow_connector_api::{Error, Record};
use flow_kafka::client::TopicReader;
use flow_kafka::reconcile::{Removals, WholeTopic};
use flow_model::Field;
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, LocalStore, MemoryBudget};
use serde::{Deserialize, Serialize};
use thalweg_client::TopicPartition;

use super::deletions::KEYS_UNTIL;
use super::repair::Repair;
use super::table_rows::{has_key, hidden_key};
use super::written_keys::WrittenKeys;
use crate::catalog::contents::Contents;
use crate::state::direct::cluster_id;

const COPIED: &str = "copied table";
/// The position that counts the rows of a table without a key in the destination. A crash can leave it too low.
pub(super) const ROWS_WRITTEN: &str = "rows written";

/// The table whose rows the destination has.
#[derive(Serialize, Deserialize)]
struct Copied {
    /// The digest of the options that name the destination.
    destination: u64,
    is_captured: bool,
    /// Empty without a key. Two rows with equal keys are the same one only while this stays the same.
    key: Vec<String>,
    columns: BTreeSet<String>,
    /// Whether the destination had rows from elsewhere.
    is_shared: bool,
}

/// All integers have the same text.
fn describe_key(field: Field) -> String {
    let field = Field {
        nullable: true,
        ..field
    };
    match field.type_sql() {
        data_type if data_type.ends_with("INT") => field.name,
        data_type => format!("{} {data_type}", field.name),
    }
}

/// Describes a table for the sink, and for its checkpoint.
fn describe(
    contents: &Contents,
    origin: u64,
    destination: u64,
) -> Result<Option<(HeldTable, Copied)>, Error> {
    let (name, key, columns, hidden) = match contents {
        Contents::Records => return Ok(None),
        Contents::Rows(table) => {
            let key = if has_key(table)? {
                &table.primary_key[..]
            } else {
                &[]
            };
            let key = Vec::from_iter(
                key.iter()
                    .map(|at| describe_key(table.columns[*at].field())),
            );
            let columns = table.columns.iter().map(|it| it.name.clone());
            (&table.name, key, columns.collect(), hidden_key(table))
        }
        Contents::Captured { name, key, columns } => {
            let key = key.iter().map(|it| format!("{name}.{it}"));
            (name, key.collect(), columns.clone(), None)
        }
    };
    let is_captured = matches!(contents, Contents::Captured { .. });
    let table = HeldTable {
        name: name.clone(),
        origin,
        is_captured,
        has_key: !key.is_empty(),
        hidden_key: hidden.map(str::to_owned),
    };
    Ok(Some((
        table,
        Copied {
            destination,
            is_captured,
            key,
            columns,
            is_shared: false,
        },
    )))
}

impl Repair<'_, '_> {
    /// Makes the destination fit the table that the topic holds now. Returns whether the sink has to be
    /// opened again, to read that from its beginning.
    pub(super) async fn follow(
        mut self,
        (form, destination): (TableRows, &str),
        reader: &TopicReader,
    ) -> Result<bool, Interruption> {
        let (context, is_replaced) = (self.runtime.context, self.runtime.is_replaced()?);
        let cluster = cluster_id(&self.runtime.claim.client).await?;
        let origin = flow_plan::digest(&format!("{cluster} {}", context.topic));
        let Some((table, mut new)) = describe(
            &self.runtime.contents,
            origin,
            flow_plan::digest(&destination),
        )?
        else {
            return Ok(false);
        };
        let old: Option<Copied> = position(&self.runtime.positions, COPIED)?;
        let holding = self.writer.hold(&table).await?;
        // A secret in the address can lead to another database too.
        let lacks_note = form == TableRows::Events && holding.note.is_none();
        if old
            .as_ref()
            .is_some_and(|it| it.destination != new.destination || lacks_note)
        {
            return self.start_anew(table.has_key, reader).await.map(|()| true);
        }
        let noted_rows = holding.note.map_or(0, |it| it.rows);
        if !table.has_key && (old.is_none() || !holding.has_rows) {
            // A new search sink writes each document again, and counts it then.
            let rows = (holding.has_rows
                && form == TableRows::Events
                && holding.note.is_some_and(|it| it.is_of(&context.topic_id)))
            .then_some(noted_rows);
            self.runtime
                .set_position(ROWS_WRITTEN.to_owned(), rows.map(Into::into));
        }
        let was_shared = old
            .as_ref()
            .map(|it| it.is_shared)
            .or(holding.note.map(|it| it.is_shared));
        new.is_shared = reader.starts.len() < reader.partition_count()
            || holding.has_other_notes
            || (holding.has_rows && was_shared != Some(false));

        let is_outdated = match &old {
            Some(_) if is_replaced => true,
            // A source sends the difference itself, and added rows stay what they were.
            Some(old) if old.is_captured || old.key.is_empty() => false,
            Some(old) => old.key != new.key || !old.columns.is_subset(&new.columns),
            None => match holding.note {
                Some(note) if !note.is_of(&context.topic_id) => true,
                // Only the earlier sink had the keys of the rows whose tombstones are gone.
                Some(_) if table.has_key => self.lacks_only_tombstones(reader).await?,
                Some(_) | None => false,
            },
        };
        if is_outdated {
            self.remove_rows(old.as_ref(), &new, form, &holding).await?;
        } else if old.is_none() && holding.has_rows && table.has_key && !table.is_captured {
            // An earlier sink may have written any row of the table.
            let mut keys = WrittenKeys::of_rows(self.runtime.checkpoints.clone());
            let mut whole = self.open_topic().await?;
            while let Some(epoch) = self.next_keys(&mut whole, &mut keys).await? {
                self.runtime.commit(Vec::new(), epoch).await?;
            }
        }

        let starts_over = is_replaced || (is_outdated && old.is_some());
        if starts_over || is_outdated || (old.is_none() && !holding.has_rows && !table.has_key) {
            self.rewind(reader).await?;
        }
        self.writer
            .note(Note::new(&context.topic_id, new.is_shared, noted_rows))
            .await?;
        if starts_over {
            self.runtime.start_over();
        }
        self.runtime
            .set_position(COPIED.to_owned(), Some(serde_json::json!(new)));
        self.runtime.commit(Vec::new(), Epoch::default()).await?;
        Ok(starts_over)
    }

    async fn rewind(&mut self, reader: &TopicReader) -> Result<(), Error> {
        let earlier = self
            .runtime
            .positions
            .keys()
            .filter_map(|it| it.parse().ok());
        for partition in BTreeSet::from_iter(earlier.chain(reader.starts.keys().copied())) {
            self.writer.rewind(partition).await?;
        }
        Ok(())
    }

    /// Forgets the earlier destination, so that the sink starts as a new one does.
    async fn start_anew(
        &mut self,
        has_key: bool,
        reader: &TopicReader,
    ) -> Result<(), Interruption> {
        // The offsets of a table without a key belong to its destination.
        if has_key {
            self.rewind(reader).await?;
        }
        let checkpoints = self.runtime.checkpoints.clone();
        self.forget(&mut WrittenKeys::new(checkpoints.clone()))
            .await?;
        self.forget(&mut WrittenKeys::of_rows(checkpoints)).await?;
        self.runtime.start_over();
        self.runtime.commit(Vec::new(), Epoch::default()).await?;
        Ok(())
    }

    /// Returns how many rows the sink has put into the destination of a table.
    fn own_rows(&self, table: &Copied) -> Result<u64, Interruption> {
        let checkpoints = self.runtime.checkpoints.clone();
        Ok(match (table.key.is_empty(), table.is_captured) {
            (true, _) => position(&self.runtime.positions, ROWS_WRITTEN)?.unwrap_or(0),
            (false, true) => WrittenKeys::new(checkpoints).count()?,
            (false, false) => WrittenKeys::of_rows(checkpoints).count()?,
        })
    }

    /// Tells a later sink how many rows of the destination are this one's. All its writes must be committed.
    pub(super) async fn note_own_rows(self) -> Result<(), Interruption> {
        let copied: Option<Copied> = position(&self.runtime.positions, COPIED)?;
        if let Some(table) = copied.filter(|it| !it.is_shared) {
            let note = Note::new(
                &self.runtime.context.topic_id,
                false,
                self.own_rows(&table)?,
            );
            self.writer.note(note).await?;
        }
        Ok(())
    }

    /// Whether the sink reads all rows of its table, but cannot read all deletions.
    async fn lacks_only_tombstones(&self, reader: &TopicReader) -> Result<bool, Error> {
        let (client, topic) = (&self.runtime.claim.client, &self.runtime.context.topic);
        let (mut removals, mut has_expired) = (
            Removals::of_topic(client, topic, &reader.starts).await,
            false,
        );
        for partition in reader.starts.keys() {
            let answer = removals
                .look_up(&TopicPartition::new(&**topic, *partition))
                .await?;
            has_expired |= answer.since(0).has_tombstone;
        }
        Ok(has_expired && reader.starts.values().all(|it| *it == 0))
    }

    async fn remove_rows(
        &mut self,
        old: Option<&Copied>,
        new: &Copied,
        form: TableRows,
        holding: &Holding,
    ) -> Result<(), Interruption> {
        let (context, checkpoints) = (self.runtime.context, self.runtime.checkpoints.clone());
        let (mut of_records, mut of_rows) = (
            WrittenKeys::new(checkpoints.clone()),
            WrittenKeys::of_rows(checkpoints),
        );
        let has_keys = |it: &&Copied| {
            !it.key.is_empty()
                && (!it.is_captured || self.runtime.positions.contains_key(KEYS_UNTIL))
        };
        let stays = |cause: &str| {
            let rows = match holding.note {
                Some(note) if old.is_none() && note.is_of(&context.topic_id) => {
                    "may have rows whose tombstones have expired in topic"
                }
                _ => "has rows of an earlier table",
            };
            context.gap(format_args!(
                "the destination {rows} '{}', {cause}; empty it or choose another, and start the sink again",
                context.topic
            ))
        };

        let Some(old) = old.filter(has_keys).filter(|_| holding.has_rows) else {
            let own_rows = match old {
                Some(old) => self.own_rows(old)?,
                None => holding.note.map_or(0, |it| it.rows),
            };
            if holding.has_rows && (new.is_shared || !self.writer.clear(own_rows).await?) {
                stays("which the sink cannot tell from other rows, or may not delete")?;
            }
            self.forget(&mut of_records).await?;
            return self.forget(&mut of_rows).await;
        };

        // An upsert would leave the values of a column that the new table lacks.
        let keeps_rows = !new.key.is_empty()
            && old.is_captured == new.is_captured
            && (form == TableRows::Documents
                || (old.key == new.key && old.columns.is_subset(&new.columns)));
        let store = Arc::new(LocalStore::temporary(MemoryBudget::SCRATCH)?);
        let mut current = WrittenKeys::of_rows(Checkpoints::new(Arc::clone(&store), "current"));
        if keeps_rows {
            let mut whole = self.open_topic().await?;
            while let Some(epoch) = self.next_keys(&mut whole, &mut current).await? {
                store.write(epoch.state(), None)?;
            }
        }

        // The new table may have no key.
        self.writer.replace_by_key();
        self.writer.fence_with(self.runtime.owner());
        let written = if old.is_captured {
            &mut of_records
        } else {
            &mut of_rows
        };
        match self
            .delete_all_but(written, |key| Ok(current.table(key)?.is_some()))
            .await
        {
            Err(Interruption::Connector(Error::Rejected(cause))) => {
                // The destination may lack the columns of the earlier key.
                if new.is_shared || !self.writer.clear(written.count()?).await? {
                    stays(&format!("which it refuses to delete: {cause}"))?;
                }
                self.forget(written).await?;
            }
            deleted => deleted?,
        }
        // The keys of a view's records have the id of a schema that is gone.
        if !old.is_captured {
            self.forget(&mut of_records).await?;
        }
        Ok(())
    }

    fn row_format(&self) -> Box<dyn Deletions> {
        self.writer
            .deletions()
            .expect("a sink of rows with keys deletes them")
    }

    /// Reads on in the topic, and returns what adds the keys of those rows to `keys`.
    async fn next_keys(
        &mut self,
        whole: &mut WholeTopic,
        keys: &mut WrittenKeys,
    ) -> Result<Option<Epoch>, Interruption> {
        self.runtime.control.check_stop()?;
        let Some(responses) = whole.read().await? else {
            return Ok(None);
        };
        let mut rows = Vec::new();
        for record in responses.iter().flat_map(|it| &it.records) {
            // A bad record is reported when it is to be written.
            rows.extend(
                self.chain
                    .apply(record, &mut |_, _, _| {})?
                    .unwrap_or_default(),
            );
        }
        Ok(Some(keys.plan(&*self.row_format(), rows.iter())?.0))
    }

    /// Deletes the rows of the keys that do not stay, and then those keys.
    pub(super) async fn delete_all_but(
        &mut self,
        keys: &mut WrittenKeys,
        stays: impl Fn(&[u8]) -> flow_state::Result<bool>,
    ) -> Result<(), Interruption> {
        let (format, mut page) = (self.row_format(), keys.page(&[])?);
        while !page.is_empty() {
            let mut deletions = Vec::new();
            for (key, table) in &page {
                if !stays(key)? {
                    let tombstone = Record {
                        key: Some(key.clone()),
                        ..Record::default()
                    };
                    deletions.push(format.deletion(&tombstone, table));
                }
            }
            self.write(&deletions).await?;
            keys.remove(deletions.into_iter().filter_map(|it| it.key));
            self.runtime
                .commit(Vec::new(), keys.take_removals())
                .await?;
            page = keys.page(&page)?;
        }
        Ok(())
    }

    async fn forget(&mut self, keys: &mut WrittenKeys) -> Result<(), Interruption> {
        while let page = keys.page(&[])?
            && !page.is_empty()
        {
            keys.remove(page.into_iter().map(|it| it.0));
            self.runtime
                .commit(Vec::new(), keys.take_removals())
                .await?;
        }
        Ok(())
    }
}
