//! The last change of each key since the last commit, and the stored rows that those replace.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use flow_connector_api::{Error, Result};
use flow_model::{Value, codec};
use iceberg::spec::{NestedFieldRef, Schema};

use super::index::{KeyIndex, Location};
use super::key_times::{Arrival, KeyTimes};
use super::overflow::Overflow;
use crate::commit::{Committer, Draft};
use crate::files::{Positions, write_deletes};
use crate::schema::{conform, member};

/// What an entry of the map takes beside its key and row.
const ENTRY_BYTES: usize = 128;
const MISSING_ROW: &str = "the row is missing, and the update lacks large values that it did not \
                           change; set REPLICA IDENTITY FULL on the source table";

/// Buffers the last change of each key until the next commit.
pub(super) struct Upserts {
    /// The indexes of the key columns.
    key: Vec<usize>,
    /// The staged rows by encoded key; `None` is a deletion.
    changes: BTreeMap<Vec<u8>, Option<NewRow>>,
    /// The changes before those, if they have left the memory.
    overflow: Option<Overflow>,
    bytes: usize,
    bytes_max: usize,
    index: KeyIndex,
    pub(super) times: KeyTimes,
}

/// The staged row of a key, with the columns that it inherits from an earlier row.
struct NewRow {
    encoded: Box<[u8]>,
    inherited: Option<Box<Inherited>>,
}

/// Columns whose values are still in a stored row.
#[derive(Clone)]
struct Inherited {
    key: Vec<u8>,
    columns: Vec<usize>,
}

impl NewRow {
    fn values(&self, width: usize) -> Vec<Value> {
        let mut values = codec::from_bytes(&self.encoded).expect("it was encoded in this process");
        values.resize(width, Value::Null);
        values
    }

    fn bytes(&self) -> usize {
        let inherited = |it: &Inherited| ENTRY_BYTES + it.key.len() + size_of_val(&it.columns[..]);
        self.encoded.len() + self.inherited.as_deref().map_or(0, inherited)
    }
}

impl Upserts {
    pub(super) fn new(schema: &Schema, key: &[String], memory_bytes: usize) -> Result<Self> {
        let columns = schema.as_struct().fields();
        let index_of = |name: &String| {
            let at = columns.iter().position(|column| column.name == *name);
            let at = at.ok_or_else(|| format!("the table lacks the key column `{name}`"))?;
            match &columns[at].field_type {
                exact if exact.is_primitive() && !exact.is_floating_type() => Ok(at),
                other => Err(format!(
                    "the key column `{name}` cannot have the type {other}"
                )),
            }
        };
        Ok(Self {
            key: key.iter().map(index_of).collect::<Result<_, _>>()?,
            changes: BTreeMap::new(),
            overflow: None,
            bytes: 0,
            bytes_max: memory_bytes / 4,
            index: KeyIndex::new(memory_bytes / 8)?,
            times: KeyTimes::new(memory_bytes / 16)?,
        })
    }

    pub(super) fn key_columns(&self) -> &[usize] {
        &self.key
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= self.bytes_max
    }

    pub(super) fn clear(&mut self) {
        (self.changes, self.overflow, self.bytes) = (BTreeMap::new(), None, 0);
    }

    /// Moves the staged changes to the disk. None of them may inherit from a stored row.
    pub(super) fn spill(&mut self) -> Result<()> {
        let overflow = match &mut self.overflow {
            Some(overflow) => overflow,
            none => none.insert(Overflow::new()?),
        };
        self.bytes = 0;
        for (key, row) in std::mem::take(&mut self.changes) {
            overflow.set(&key, row.as_ref().map(|it| &it.encoded[..]))?;
        }
        Ok(())
    }

    pub(super) fn key_of(&self, columns: &[NestedFieldRef], row: &[Value]) -> Result<Vec<u8>> {
        let mut key = Vec::new();
        for at in &self.key {
            let mut value = member(row, *at).clone();
            conform(&columns[*at], &mut value).map_err(Error::Rejected)?;
            codec::put(&mut key, &value);
        }
        Ok(key)
    }

    /// Whether a change of a key is to be staged. It is rejected if a newer one has overtaken it.
    pub(super) fn admits(&self, key: &[u8], arrival: Option<Arrival>) -> Result<bool> {
        arrival.map_or(Ok(true), |it| {
            self.times.note(key, it).map(|()| !it.is_recalled)
        })
    }

    pub(super) fn count_rows_without_arrival(&self) -> Result<u64> {
        self.index.count(|key| Ok(!self.times.has(key)?))
    }

    /// Stages the deletion of the rows that [`Self::count_rows_without_arrival`] of `witness` counts.
    pub(super) fn delete_rows_without_arrival(&mut self, witness: &Self) -> Result<u64> {
        witness.index.count(|key| {
            let is_gone = !witness.times.has(key)?;
            if is_gone {
                self.set(key.to_vec(), None);
            }
            if self.is_full() {
                self.spill()?;
            }
            Ok(is_gone)
        })
    }

    /// Stages the row of a key, or without a row its deletion.
    pub(super) fn set(&mut self, key: Vec<u8>, row: Option<&[Value]>) {
        self.insert(
            key,
            row.map(|row| NewRow {
                encoded: codec::to_bytes(row).into(),
                inherited: None,
            }),
        );
    }

    fn insert(&mut self, key: Vec<u8>, row: Option<NewRow>) {
        let key_bytes = key.len() + ENTRY_BYTES;
        let bytes = |row: &Option<NewRow>| key_bytes + row.as_ref().map_or(0, NewRow::bytes);
        self.bytes += bytes(&row);
        self.bytes -= self.changes.insert(key, row).as_ref().map_or(0, bytes);
    }

    /// Sets a row that takes the `unchanged` columns from the row of `old_key`. Stored rows count
    /// only if the table keeps them.
    pub(super) fn patch(
        &mut self,
        [old_key, key]: [Vec<u8>; 2],
        mut row: Vec<Value>,
        unchanged: &[usize],
        keeps_stored_rows: bool,
    ) -> Result<()> {
        let spilled = match &self.overflow {
            Some(overflow) if !self.changes.contains_key(&old_key) => overflow.get(&old_key)?,
            Some(_) | None => None,
        };
        let spilled = spilled.map(|row| {
            row.map(|encoded| NewRow {
                encoded: encoded.into(),
                inherited: None,
            })
        });
        let inherited = match self.changes.get(&old_key).or(spilled.as_ref()) {
            Some(Some(staged)) => {
                let values = staged.values(row.len());
                unchanged
                    .iter()
                    .for_each(|at| row[*at] = values[*at].clone());
                staged.inherited.clone().map(|mut inherited| {
                    inherited.columns.retain(|at| unchanged.contains(at));
                    inherited
                })
            }
            None if keeps_stored_rows && !self.index.find(&old_key)?.is_empty() => {
                Some(Box::new(Inherited {
                    key: old_key.clone(),
                    columns: unchanged.to_vec(),
                }))
            }
            _ => return Err(Error::Rejected(MISSING_ROW.to_owned())),
        };

        self.insert(old_key, None);
        self.insert(
            key,
            Some(NewRow {
                encoded: codec::to_bytes(&row).into(),
                inherited,
            }),
        );
        Ok(())
    }

    pub(super) async fn follow(
        &mut self,
        committer: &mut Committer,
        columns: &[NestedFieldRef],
    ) -> Result<()> {
        let key = Vec::from_iter(self.key.iter().map(|at| Arc::clone(&columns[*at])));
        self.index.follow(committer, &key).await
    }

    /// Does what [`Self::follow`] does, between commits. Files and credentials may have expired
    /// since.
    pub(super) async fn refresh(
        &mut self,
        committer: &mut Committer,
        columns: &[NestedFieldRef],
    ) -> Result<()> {
        if !self.index.describes(&committer.table) {
            committer.reload().await?;
            committer.check_offsets().await?;
            self.follow(committer, columns).await?;
        }
        Ok(())
    }

    /// Visits the new rows. Each file from which some inherit values is read once.
    pub(super) async fn for_each_row(
        &self,
        committer: &Committer,
        columns: &[NestedFieldRef],
        mut visit: impl FnMut(&[Value]) -> Result<()>,
    ) -> Result<()> {
        if let Some(overflow) = &self.overflow {
            overflow.for_each(|key, row| {
                match row.filter(|_| !self.changes.contains_key(&key)) {
                    Some(row) => visit(
                        &NewRow {
                            encoded: row.into(),
                            inherited: None,
                        }
                        .values(columns.len()),
                    ),
                    None => Ok(()),
                }
            })?;
        }
        let mut heirs = Vec::new();
        for row in self.changes.values().flatten() {
            let Some(inherited) = &row.inherited else {
                visit(&row.values(columns.len()))?;
                continue;
            };
            // The index also has the rows that other writers have replaced by equality deletes.
            let stored = self.index.find(&inherited.key)?.into_iter();
            let stored = stored.max_by_key(|at| (at.file.sequence_number, at.position));
            // If another writer has removed the row, the next reading refuses the record.
            heirs.push((
                stored.ok_or_else(|| Error::Unavailable(MISSING_ROW.to_owned()))?,
                row,
            ));
        }
        heirs.sort_by_key(|(at, _)| (Arc::clone(&at.file.path), at.position));

        for of_file in heirs.chunk_by(|a, b| a.0.file.path == b.0.file.path) {
            let file = &of_file[0].0.file;
            let mut reader = file.open(&committer.table, columns).await?;
            let (mut batch, mut first) = (Vec::new(), 0);
            for (Location { position, .. }, row) in of_file {
                while *position >= first + batch.len() as u64 {
                    first += batch.len() as u64;
                    batch = reader
                        .next()
                        .await?
                        .ok_or_else(|| format!("{} has lost rows", file.path))?;
                }
                let mut values = row.values(columns.len());
                for at in row.inherited.iter().flat_map(|it| &it.columns) {
                    values[*at] = batch[(position - first) as usize][*at].clone();
                }
                visit(&values)?;
            }
        }
        Ok(())
    }

    /// Adds position deletes for the stored rows of all changed keys.
    pub(super) async fn delete_stored_rows(
        &self,
        committer: &Committer,
        draft: &mut Draft,
    ) -> Result<()> {
        let mut by_partition = HashMap::<_, Positions>::new();
        let mut delete = |key: &[u8]| -> Result<()> {
            for Location { file, position } in self.index.find(key)? {
                let positions = by_partition.entry(file.partition.clone()).or_default();
                positions
                    .entry(Arc::clone(&file.path))
                    .or_default()
                    .insert(position);
            }
            Ok(())
        };
        self.changes.keys().try_for_each(|key| delete(key))?;
        if let Some(overflow) = &self.overflow {
            overflow.for_each(|key, _| delete(&key))?;
        }

        let destination = committer.destination()?;
        for (partition, positions) in by_partition {
            let files = write_deletes(&destination, &partition, &positions).await?;
            draft.add(&committer.table, files).await?;
        }
        Ok(())
    }

    pub(super) fn on_committed(&mut self) -> Result<()> {
        self.changes
            .keys()
            .try_for_each(|key| self.index.forget(key))?;
        if let Some(overflow) = &self.overflow {
            overflow.for_each(|key, _| self.index.forget(&key))?;
        }
        self.clear();
        Ok(())
    }
}
