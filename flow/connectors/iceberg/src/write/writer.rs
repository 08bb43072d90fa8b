//! Stages rows, deletions and new columns, and commits them.

use std::collections::HashMap;
use std::sync::Arc;

use flow_connector_api::{Error, Result};
use flow_model::{Field, Kind, Value};
use iceberg::TableIdent;
use iceberg::spec::{
    DataContentType, NestedFieldRef, Schema, SchemaRef, TableMetadata, TableMetadataBuilder,
};

use super::partitioning::Partitioner;
use super::spool::Spool;
use super::upserts::Upserts;
use super::{Arrival, Offsets};
use crate::catalog::{Catalog, Table};
use crate::commit::{Attempts, Committer, Draft};
use crate::files::RollingWriter;
use crate::maintain::Maintenance;
use crate::schema::{Layout, columns_of, conform, evolve};

const NEEDS_KEY: &str = "an update or a deletion needs a table with a key";

/// How a table is written.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Names the writer's offsets in the table. It must change when the topic does.
    pub writer_id: String,
    /// The memory for staged rows, row groups and the index of keys.
    pub memory_bytes: usize,
    /// The columns by which rows replace each other. Without any, rows are appended.
    pub key: Vec<String>,
}

/// A writer's newest snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Its id.
    pub snapshot_id: i64,
    /// Milliseconds since 1970.
    pub timestamp_ms: i64,
}

/// Writes one table. After any error but [`Rejected`](Error::Rejected), and those of
/// [`Self::maintain`], it is dropped, and a new one continues at its [`Self::offsets`].
pub struct TableWriter {
    pub(super) committer: Committer,
    maintenance: Maintenance,
    memory_bytes: usize,
    /// What the table must still have for the staged rows to be committed.
    basis: Basis,
    /// The schema of the basis, with the columns that staged rows add or widen.
    schema: SchemaRef,
    partitioner: Partitioner,
    /// The partition of the latest row.
    partition: Vec<u8>,
    spool: Spool,
    upserts: Option<Upserts>,
    /// Whether the next commit removes all stored rows.
    is_truncated: bool,
    properties: HashMap<String, String>,
    /// The arrival of the next changes, if the topic's partitions are merged by their timestamps.
    pub(crate) arrival: Option<Arrival>,
}

/// The schema and partition spec of the table on which staged changes are based.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Basis {
    schema_id: i32,
    last_column_id: i32,
    spec_id: i32,
}

impl Basis {
    fn of(table: &Table) -> Self {
        Self {
            schema_id: table.metadata.current_schema_id(),
            last_column_id: table.metadata.last_column_id(),
            spec_id: table.metadata.default_partition_spec_id(),
        }
    }
}

impl TableWriter {
    /// Opens a table for writing. Returns `None` if it does not exist.
    pub async fn open(
        catalog: Catalog,
        ident: TableIdent,
        settings: Settings,
    ) -> Result<Option<Self>> {
        let table = catalog.load(&ident).await?;
        table
            .map(|table| Self::new(catalog, table, &settings))
            .transpose()
    }

    pub(crate) fn new(catalog: Catalog, table: Table, settings: &Settings) -> Result<Self> {
        let (schema, memory_bytes) = (
            Arc::clone(table.metadata.current_schema()),
            settings.memory_bytes,
        );
        let mut writer = Self {
            basis: Basis::of(&table),
            partitioner: Partitioner::new(table.metadata.default_partition_spec(), &schema)?,
            committer: Committer::new(catalog, table, &settings.writer_id, memory_bytes)?,
            maintenance: Maintenance::default(),
            memory_bytes,
            schema,
            partition: Vec::new(),
            spool: Spool::new(memory_bytes / 4),
            upserts: None,
            is_truncated: false,
            properties: HashMap::new(),
            arrival: None,
        };
        writer.set_key(&settings.key)?;
        Ok(writer)
    }

    /// No row may be staged.
    pub(crate) fn set_key(&mut self, key: &[String]) -> Result<()> {
        let upserts = (!key.is_empty()).then(|| Upserts::new(&self.schema, key, self.memory_bytes));
        self.upserts = upserts.transpose()?;
        Ok(())
    }

    /// Tells the table from a later one of the same name.
    pub fn uuid(&self) -> String {
        self.committer.table.metadata.uuid().to_string()
    }

    /// Returns the offsets of the last commit.
    pub fn offsets(&self) -> &Offsets {
        self.committer.offsets()
    }

    /// Returns the writer's last commit, even if an earlier process has made it.
    pub fn last_commit(&self) -> Option<Committed> {
        self.committer.progress.as_ref().map(|progress| Committed {
            snapshot_id: progress.snapshot_id,
            timestamp_ms: progress.timestamp_ms,
        })
    }

    /// Whether more rows would exceed the writer's memory or its temporary file.
    pub fn is_full(&self) -> bool {
        self.spool.is_full() || self.upserts.as_ref().is_some_and(Upserts::is_full)
    }

    /// Makes room for more upserts in the same commit. Returns whether the table takes upserts.
    pub(crate) fn spill(&mut self) -> Result<bool> {
        self.upserts
            .as_mut()
            .map_or(Ok(false), |it| it.spill().map(|()| true))
    }

    pub(crate) fn has_rows(&self) -> bool {
        !self.spool.is_empty()
    }

    pub(crate) fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The indexes of the key's columns.
    pub(crate) fn key(&self) -> &[usize] {
        self.upserts.as_ref().map_or(&[], Upserts::key_columns)
    }

    /// Encodes the key of a row. Returns `None` if the table has no key, or the row no valid one.
    pub(crate) fn encoded_key(&self, row: &[Value]) -> Option<Vec<u8>> {
        let columns = self.schema.as_struct().fields();
        self.upserts.as_ref()?.key_of(columns, row).ok()
    }

    /// The value of a table property. If there is none, the next commit sets this one.
    pub(crate) fn property_or(&mut self, key: &str, value: &str) -> &str {
        match self.committer.table.metadata.properties().get(key) {
            Some(stored) => stored,
            None => self
                .properties
                .entry(key.to_owned())
                .or_insert_with(|| value.to_owned()),
        }
    }

    pub(crate) fn table(&self) -> &Table {
        &self.committer.table
    }

    /// Makes the next commit set a table property.
    pub(crate) fn set_property(&mut self, key: String, value: String) {
        self.properties.insert(key, value);
    }

    /// From now on, changes replace those that have arrived so far, whatever their timestamps.
    pub fn forget_arrivals(&self) -> Result<()> {
        self.upserts.iter().try_for_each(|it| it.times.clear())
    }

    /// The number of stored rows for whose key no change has arrived. None without a key.
    pub async fn count_rows_without_arrival(&mut self) -> Result<Option<u64>> {
        let Some(upserts) = &mut self.upserts else {
            return Ok(None);
        };
        upserts
            .refresh(&mut self.committer, self.schema.as_struct().fields())
            .await?;
        upserts.count_rows_without_arrival().map(Some)
    }

    /// Commits the deletion of the rows that [`Self::count_rows_without_arrival`] of another writer of
    /// this table has counted. Nothing else may be staged.
    pub(crate) async fn delete_rows_without_arrival(&mut self, witness: &Self) -> Result<()> {
        // A connector learns its key from its first record, and may have read none yet.
        let lacks_key = self.upserts.is_none();
        if lacks_key {
            let columns = witness.schema.as_struct().fields();
            self.set_key(&Vec::from_iter(
                witness.key().iter().map(|at| columns[*at].name.clone()),
            ))?;
        }
        if let Some((own, witness)) = self.upserts.as_mut().zip(witness.upserts.as_ref()) {
            own.delete_rows_without_arrival(witness)?;
        }
        self.commit(self.offsets().clone()).await?;
        self.upserts.take_if(|_| lacks_key);
        Ok(())
    }

    /// Matches the fields of an input to columns by name. The next commit adds and widens columns.
    pub fn bind(&mut self, fields: &[Field]) -> Result<Layout> {
        self.adopt(self.evolved(&columns_of(fields).map_err(Error::Rejected)?)?)?;
        Ok(Layout::new(self.schema.as_struct().fields(), fields))
    }

    /// The schema that would also hold these columns.
    pub(crate) fn evolved(&self, wanted: &[NestedFieldRef]) -> Result<Schema> {
        let evolved = evolve(&self.schema, self.basis.last_column_id, wanted);
        let evolved = evolved.map_err(Error::Rejected)?;
        let is_new = |name| {
            self.schema.field_by_name(name).is_none() && evolved.field_by_name(name).is_some()
        };
        let specs = self.committer.table.metadata.partition_specs_iter();
        match specs.flat_map(|it| it.fields()).find(|it| is_new(&it.name)) {
            Some(taken) => Err(Error::Rejected(format!(
                "a new column cannot be named `{}`, like a partition field of the table",
                taken.name
            ))),
            None => Ok(evolved),
        }
    }

    pub(crate) fn adopt(&mut self, evolved: Schema) -> Result<()> {
        self.check_basis()?;
        let spec = self.committer.table.metadata.default_partition_spec();
        self.partitioner = Partitioner::new(spec, &evolved)?;
        self.schema = evolved.into();
        Ok(())
    }

    /// Stages a change. A retraction deletes the row of its key.
    pub fn write(&mut self, layout: &Layout, kind: Kind, values: &[Value]) -> Result<()> {
        match layout.arrange(values) {
            row if kind.adds() => self.put(row),
            row => self.delete(&row),
        }
    }

    /// Makes the next commit remove all rows but those that are staged from now on.
    pub(crate) fn truncate(&mut self) {
        self.is_truncated = true;
        self.spool.clear();
        self.upserts.iter_mut().for_each(Upserts::clear);
    }

    pub(crate) fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    pub(crate) fn put(&mut self, mut row: Vec<Value>) -> Result<()> {
        self.check_row(&mut row, &[]).map_err(Error::Rejected)?;
        let Some(upserts) = &mut self.upserts else {
            return match self.arrival {
                Some(arrival) if arrival.is_recalled => Ok(()),
                _ => self.spool.push(&self.partition, &row),
            };
        };
        let key = upserts.key_of(self.schema.as_struct().fields(), &row)?;
        if upserts.admits(&key, self.arrival)? {
            upserts.set(key, Some(&row));
        }
        Ok(())
    }

    /// As [`Self::put`], for a row that already conforms to the schema.
    pub(crate) fn append_packed(&mut self, row: &[u8]) -> Result<()> {
        assert!(self.upserts.is_none(), "rows with a key are not appended");
        self.partitioner
            .key_of_packed(row, &mut self.partition)
            .map_err(Error::Rejected)?;
        match self.arrival {
            Some(arrival) if arrival.is_recalled => Ok(()),
            _ => self.spool.push_packed(&self.partition, row),
        }
    }

    /// Stages the deletion of a row, of which only the key matters.
    pub(crate) fn delete(&mut self, row: &[Value]) -> Result<()> {
        let upserts = self
            .upserts
            .as_mut()
            .ok_or_else(|| Error::Rejected(NEEDS_KEY.to_owned()))?;
        let key = upserts.key_of(self.schema.as_struct().fields(), row)?;
        if upserts.admits(&key, self.arrival)? {
            upserts.set(key, None);
        }
        Ok(())
    }

    /// Replaces the row with the key of `old` by one that keeps its `unchanged` columns.
    pub(crate) async fn replace(
        &mut self,
        old: &[Value],
        mut row: Vec<Value>,
        unchanged: &[usize],
    ) -> Result<()> {
        self.check_row(&mut row, unchanged)
            .map_err(Error::Rejected)?;
        let upserts = self
            .upserts
            .as_mut()
            .ok_or_else(|| Error::Rejected(NEEDS_KEY.to_owned()))?;
        let columns = self.schema.as_struct().fields();
        let [old_key, key] = [
            upserts.key_of(columns, old)?,
            upserts.key_of(columns, &row)?,
        ];
        if old_key != key {
            upserts.admits(&old_key, self.arrival)?;
        }
        if !upserts.admits(&key, self.arrival)? {
            return Ok(());
        }

        if unchanged.is_empty() {
            upserts.set(old_key, None);
            upserts.set(key, Some(&row));
            return Ok(());
        }
        Box::pin(upserts.refresh(&mut self.committer, columns)).await?;
        upserts.patch([old_key, key], row, unchanged, !self.is_truncated)
    }

    /// Finds everything that would fail the commit, which cannot leave out a row.
    fn check_row(&mut self, row: &mut Vec<Value>, unchanged: &[usize]) -> Result<(), String> {
        let columns = self.schema.as_struct().fields();
        row.resize(columns.len(), Value::Null);
        for (at, (column, value)) in columns.iter().zip(row.iter_mut()).enumerate() {
            if unchanged.contains(&at) {
                *value = Value::Null;
            } else {
                conform(column, value)?;
            }
        }
        self.partitioner.key_of(row, &mut self.partition)
    }

    /// Follows the opening of a table. If other engines have expired so much that a rollback cannot
    /// be ruled out, `on_doubt` gets the cause. Unless it fails, [`Self::offsets`] then stand.
    pub async fn confirm_offsets(
        &mut self,
        on_doubt: impl FnOnce(String) -> Result<()>,
    ) -> Result<()> {
        self.committer.confirm_offsets(on_doubt).await?;
        self.committer.renew_proof().await
    }

    /// For an idle writer: loads the table again, and fails unless it still has [`Self::offsets`].
    pub async fn check_offsets(&mut self) -> Result<()> {
        self.committer.reload().await?;
        self.committer.check_offsets().await?;
        self.committer.renew_proof().await
    }

    /// Adds one snapshot with everything that is staged, which must be what the topic has between
    /// [`Self::offsets`] and `offsets`.
    pub async fn commit(&mut self, offsets: Offsets) -> Result<()> {
        self.committer.reload().await?;
        self.committer.check_offsets().await?;
        let with_rows = if self.is_truncated && self.has_new_schema() {
            self.write_rows_with_schema().await?
        } else {
            self.commit_schema().await?;
            self.write_rows().await?
        };

        // Which rows are replaced depends on the parent, so each attempt finds them again.
        let mut attempts = Attempts::default();
        loop {
            self.check_basis()?;
            let mut draft = with_rows.clone();
            if self.is_truncated {
                let files = self
                    .committer
                    .inventory
                    .files(&self.committer.table)
                    .await?;
                draft
                    .removed
                    .extend(files.iter().map(|file| Arc::clone(&file.path)));
            } else if let Some(upserts) = &mut self.upserts {
                upserts
                    .follow(&mut self.committer, self.schema.as_struct().fields())
                    .await?;
                upserts
                    .delete_stored_rows(&self.committer, &mut draft)
                    .await?;
            }
            if self
                .committer
                .attempt(&mut draft, &offsets, &mut attempts)
                .await?
            {
                break;
            }
        }

        if let Some(schema) = with_rows.schema {
            // If another writer has changed the schema since, the next check fails.
            let metadata = &self.committer.table.metadata;
            self.basis.schema_id = schema.schema_id();
            self.basis.last_column_id = metadata.last_column_id();
        }
        self.is_truncated = false;
        self.upserts.iter_mut().try_for_each(Upserts::on_committed)
    }

    fn check_basis(&self) -> Result<()> {
        let table = &self.committer.table;
        if Basis::of(table) == self.basis {
            return Ok(());
        }
        Err(Error::Unavailable(format!(
            "the columns or partitions of table {} have changed",
            table.ident
        )))
    }

    /// New field ids are committed before any file has them, so no other writer can take them.
    pub(super) async fn commit_schema(&mut self) -> Result<()> {
        self.check_basis()?;
        let (spec_id, mut attempts) = (self.basis.spec_id, Attempts::default());
        while self.has_new_schema() {
            self.check_basis()?;
            let (requirements, updates) = self.committer.schema_change(&self.schema);
            self.committer
                .update(requirements, updates, &mut attempts)
                .await?;
        }
        self.basis = Basis {
            spec_id,
            ..Basis::of(&self.committer.table)
        };
        Ok(())
    }

    fn has_new_schema(&self) -> bool {
        self.committer.table.metadata.current_schema().as_struct() != self.schema.as_struct()
    }

    /// For a commit that replaces all rows. If their schema came first, the old rows would have NULL in its new columns.
    async fn write_rows_with_schema(&mut self) -> Result<Draft> {
        self.check_basis()?;
        let metadata = &mut self.committer.table.metadata;
        let next = TableMetadataBuilder::new_from_metadata(TableMetadata::clone(metadata), None)
            .add_current_schema(Schema::clone(&self.schema))
            .and_then(TableMetadataBuilder::build)
            .map_err(|error| error.message().to_owned())?
            .metadata;
        let schema = Some(Arc::clone(next.current_schema()));
        let stored = std::mem::replace(metadata, next.into());
        let written = self.write_rows().await;
        self.committer.table.metadata = stored;
        let mut draft = written?;
        draft.schema = schema;
        Ok(draft)
    }

    async fn write_rows(&mut self) -> Result<Draft> {
        let (columns, mut draft) = (self.schema.as_struct().fields(), Draft::new());
        draft.properties = std::mem::take(&mut self.properties);
        if let Some(upserts) = &mut self.upserts {
            upserts.follow(&mut self.committer, columns).await?;
            let stage = |row: &[Value]| {
                self.partitioner.key_of(row, &mut self.partition)?;
                self.spool.push(&self.partition, row)
            };
            upserts
                .for_each_row(&self.committer, columns, stage)
                .await?;
        }

        let (table, destination) = (&self.committer.table, self.committer.destination()?);
        let mut writer = None;
        for rows in self.spool.partitions() {
            let partition = self.partitioner.partition(&rows.partition);
            let writer = writer.get_or_insert_with(|| {
                RollingWriter::new(&destination, columns, &partition, DataContentType::Data)
            });
            writer.set_partition(partition);
            self.spool.replay(rows, writer).await?;
            draft.add(table, writer.finish().await?).await?;
        }
        self.spool.clear();
        draft.write_manifests(table).await?;
        Ok(draft)
    }

    /// Compacts files and expires snapshots, if the table asks for that and either is due.
    pub async fn maintain(&mut self) -> Result<()> {
        self.check_basis()?;
        self.maintenance.run(&mut self.committer).await
    }
}
