//! Connects the reader of chunks and changes to the topics of a `mysql-source`.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use flow_connector_api::source::Chunk;
use flow_connector_api::source_host::CapturedTable;
use flow_connector_api::{Record, Result};

use super::envelope;
use crate::capture::{Batch, Change, Consumer, Deletion, Mirror, Names, Stage};
use crate::sources::topics::Publisher;

/// The consumer that sends captured changes as envelopes.
pub(super) struct Topic<'a> {
    pub(super) connector: &'a str,
    pub(super) has_several_tables: bool,
    pub(super) publisher: Publisher<'a>,
    /// The captured tables that exist.
    pub(super) present: Cell<BTreeSet<Names>>,
    /// The definition that the staged rows have.
    pub(super) staged: Cell<Option<Arc<CapturedTable>>>,
}

impl Topic<'_> {
    fn truncation(&self, table: &Names, precedes_snapshot: bool) -> Record {
        envelope::truncation(
            self.connector,
            table,
            precedes_snapshot,
            self.has_several_tables,
        )
    }
}

#[async_trait(?Send)]
impl Consumer for Topic<'_> {
    /// Takes a page of a table that is being scanned.
    async fn take(&self, batch: Batch) -> Result<()> {
        let stage = Stage {
            is_in_transaction: false,
            is_in_snapshot: true,
        };
        self.take_at(batch, stage).await
    }

    async fn on_table(&self, table: &Names, exists: bool) -> Result<()> {
        let mut present = self.present.take();
        present.remove(table);
        present.extend(exists.then(|| table.clone()));
        self.present.set(present.clone());
        self.publisher.set_present(present.iter()).await
    }

    async fn take_at(&self, batch: Batch, stage: Stage) -> Result<()> {
        if stage.is_in_snapshot {
            self.publisher.output.set_in_snapshot(true);
        }
        self.publisher.output.set_connected();
        self.publisher.output.set_lag(batch.lag);
        let definitions = batch
            .changes
            .iter()
            .filter_map(|it| Some((&it.layout.names, it.after.as_ref()?.definition.as_ref()?)));
        for (names, table) in std::collections::BTreeMap::from_iter(definitions) {
            self.publisher
                .describe(names, (**table).clone(), !self.has_several_tables)
                .await?;
        }

        let (mut records, parents): (Vec<_>, _) = envelope::records(self.connector, &batch.changes)
            .into_iter()
            .unzip();
        for table in &batch.emptied {
            records.push(self.truncation(&table.names, table.precedes_snapshot));
        }
        if !records.is_empty() || !batch.positions.is_empty() || self.publisher.is_open.get() {
            let chunk = Chunk {
                positions: batch.positions,
                is_partial: stage.is_in_transaction,
                ..Chunk::new("MySQL", records)
            };
            self.publisher.send(chunk, parents).await?;
        }
        self.publisher.output.set_in_snapshot(stage.is_in_snapshot);
        Ok(())
    }
}

#[async_trait(?Send)]
impl Mirror for Topic<'_> {
    fn is_partial(&self, table: &Names) -> Result<bool> {
        self.publisher.is_partial(table)
    }

    fn has_rows(&self, table: &Names) -> Result<bool> {
        self.publisher.has_rows(table)
    }

    fn sent_columns(&self, table: &Names) -> Result<Vec<String>> {
        self.publisher.sent_columns(table)
    }

    fn begin(&self) -> Result<()> {
        self.staged.set(None);
        self.publisher.begin()
    }

    fn stage(&self, changes: Vec<Change>) -> Result<()> {
        if let Some(row) = changes.iter().rev().find_map(|it| it.after.as_ref()) {
            self.staged.set(row.definition.clone());
        }
        let mut records = envelope::records(self.connector, &changes).into_iter();
        records.try_for_each(|(record, parents)| self.publisher.stage(&record, parents))
    }

    fn abandon(&self) {
        self.publisher.abandon();
    }

    async fn finish(&self, table: &Names, is_baseline: bool) -> Result<()> {
        if let Some(definition) = self.staged.take() {
            self.publisher
                .describe(
                    table,
                    Arc::unwrap_or_clone(definition),
                    !self.has_several_tables,
                )
                .await?;
        }
        self.publisher
            .finish(&self.truncation(table, true), is_baseline)
            .await
    }

    async fn delete(&self, table: &Names, rows: &Deletion) -> Result<()> {
        self.publisher
            .delete(&self.truncation(table, false), rows)
            .await
    }
}
