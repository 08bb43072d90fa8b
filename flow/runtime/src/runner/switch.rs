//! Replaces the stored version of a job with a draft.
//!
//! The new states are committed under prefixes that the manifest marks as dropped, so a crash leaves
//! only garbage. One transaction then writes the differences to the sinks, and the new manifest.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use flow_connect::tables::{open_sink, sink_ids, source_owners};
use flow_connector_api::table::{Context, Sink};
use flow_engine::stored_watermarks;
use flow_kafka::table::is_kafka;
use flow_model::Row;
use flow_state::epoch::{Epoch, Route};
use flow_state::{Checkpoints, Error, LocalStore, Result};

use super::collectors::Spool;
use super::draft::{Draft, Setting};
use super::frontier::lower_watermarks;
use crate::change::Change;
use crate::change::beginning::is_in_transaction;
use crate::change::contents::{Until, is_in_catalog, is_readable};
use crate::difference::Difference;
use crate::result_topics;
use crate::state::changelog::Changelog;
use crate::state::direct::DirectProducers;
use crate::state::held_rows::{self, HeldRows};
use crate::state::lineage::SinkRecord;
use crate::state::manifest::Manifest;
use crate::state::marks::Mark;
use crate::state::matching::{Reading, Treatment};
use crate::state::owner::Owner;
use crate::state::pages::{SMALL_PAGE_BYTES, pages, value};
use crate::state::tables::PublishedTables;
use crate::state::written_keys::{self, WrittenKeys, records_keys};

const CHUNK_ROWS: usize = 256;

/// Emits rows to the function that it is given.
type Rows<'a> = dyn Fn(&mut dyn FnMut(Row) -> Result<()>) -> Result<()> + 'a;

/// Returns the stored manifest for the time in which a change has effects but is not committed.
pub(super) fn interim_manifest(change: &Change) -> Manifest {
    let (mut manifest, mut lineage) = (change.stored.clone(), change.stored_lineage().clone());
    manifest.dropped.extend(
        change
            .prepared_states()
            .into_iter()
            .map(|(_, prefix)| prefix),
    );
    let ids = change.matched().plan.source_ids();
    for source in change.exclusive_sources() {
        lineage
            .sources
            .entry(ids[source].clone())
            .and_modify(|it| it.is_stale = true);
    }
    manifest.set_lineage(lineage);
    manifest
}

/// A claimed job that takes over a draft.
pub(super) struct Switch<'a> {
    pub(super) setting: Setting<'a>,
    pub(super) change: &'a Change,
    /// The context of the job's real sinks.
    pub(super) context: &'a Context,
    pub(super) store: &'a Arc<LocalStore>,
    pub(super) changelog: &'a mut Changelog,
    pub(super) owner: Rc<Owner>,
    pub(super) producers: DirectProducers,
    /// Whether a sink may have changed in a way that an abort does not undo.
    pub(super) has_effects: bool,
}

impl Switch<'_> {
    /// The local store lacks the last transaction afterwards, and the next restore supplies it.
    pub(super) fn run(
        mut self,
        draft: &mut Draft<'_>,
        mut last: Epoch,
        tables: &PublishedTables,
    ) -> Result<()> {
        let (change, runtime) = (self.change, &self.context.runtime);
        draft.upload(change, &mut |epoch| {
            runtime.block_on(self.changelog.commit_state(epoch, self.store))
        })?;
        let mut tables = tables.clone();
        if change.stored_lineage().refills {
            let Setting {
                job, home, control, ..
            } = self.setting;
            control.check_stop()?;
            runtime.block_on(control.outputs.release());
            runtime.block_on(result_topics::renew(
                home,
                &self.context.defaults,
                job,
                &mut tables,
            ))?;
        }
        self.settle_sinks()?;
        draft.read_sinks(change, Until::End)?;
        draft.check_rows(change)?;
        draft.compare_changes()?;
        self.record_keys(draft)?;
        self.pass_on_marks(draft, &mut last)?;

        let stale = self.manifest_with_stale_sinks()?;
        runtime.block_on(self.changelog.commit_manifest(stale))?;
        let mut sinks = match self.write_all(draft, &mut last) {
            Ok(sinks) => sinks,
            Err(error @ (Error::Failed(_) | Error::Denied(_) | Error::Stopped)) => {
                runtime.block_on(self.changelog.abort())?;
                if !self.has_effects {
                    runtime.block_on(self.changelog.commit_manifest(interim_manifest(change)))?;
                }
                return Err(error);
            }
            Err(error) => return Err(error),
        };
        runtime.block_on(self.changelog.send_tables(&tables))?;
        runtime.block_on(self.changelog.commit_manifest(change.manifest()))?;
        tracing::info!("job '{}' has switched to its new version", self.context.job);
        // Rows of another statement must not overtake the difference on the way to an Iceberg table.
        let finished = sinks.iter_mut().try_for_each(|sink| sink.finish());
        finished.map_err(|error| Error::Interrupted(error.to_string()))
    }

    /// Gives the job the draft's marks, which come from its replay or its savepoint. The job keeps its
    /// own unless a replay has replaced all results.
    fn pass_on_marks(&self, draft: &Draft<'_>, last: &mut Epoch) -> Result<()> {
        let mut treatments = self.change.matched().sinks.iter().map(|it| it.treatment);
        let replaces_all = self.change.savepoint.is_none()
            && treatments.all(|it| matches!(it, Treatment::Repaired | Treatment::Filled));
        let (of_draft, own) = (Mark::all_in(&draft.store)?, Mark::all_in(self.store)?);
        for mark in Mark::ALL {
            if of_draft.contains(&mark) {
                mark.set(last, true);
                let announced = self.setting.control.announce_mark(mark, true);
                self.context.runtime.block_on(announced);
            } else if replaces_all && own.contains(&mark) {
                mark.set(last, false);
            }
        }
        Ok(())
    }

    /// Commits the keys of the new rows before a table can have them.
    fn record_keys(&mut self, draft: &Draft<'_>) -> Result<()> {
        let (matching, mut epoch) = (self.change.matched(), Epoch::default());
        let entries_max = self.setting.memory.state_growth() / written_keys::ENTRY_BYTES;
        let mut commit = |epoch: Epoch| {
            self.context
                .runtime
                .block_on(self.changelog.commit_state(&epoch, self.store))
        };
        for (index, (table, _)) in &draft.tables {
            let sink = &matching.plan.sinks[matching.sinks[*index].destination.sinks[0]];
            if !records_keys(sink) || matching.sinks[*index].keeps_keys {
                continue;
            }
            let mut keys = WrittenKeys::of(&sink.table);
            // A row that stays needs a record only if the job takes it over with this repair.
            let stored = matching.sinks[*index].stored.as_ref();
            let has_records = self.change.repairs[index].checks_keys
                && stored.is_some_and(|it| !it.has_unrecorded_rows && !it.is_unverified);
            let (all, excerpt) = (table.0.borrow(), draft.excerpts.get(index));
            let rows = excerpt.filter(|_| has_records).map_or(&*all, |it| &it.new);
            rows.for_each(&mut |entry| {
                written_keys::record(keys.hash(&entry.values()), &mut epoch);
                if epoch.checkpoints.len() > entries_max {
                    commit(std::mem::take(&mut epoch))?;
                }
                Ok(())
            })?;
        }
        if epoch.is_empty() {
            Ok(())
        } else {
            commit(epoch)
        }
    }

    /// Opens `sink` in the place of the plan's sink at `index`.
    fn open(&self, sink: &flow_plan::Sink, index: usize) -> Result<Box<dyn Sink>> {
        let owner = format!("sink {}", sink_ids(&self.change.matched().plan)[index]);
        let opened = open_sink(
            sink,
            self.context,
            &Checkpoints::new(Arc::clone(self.store), &owner),
        );
        let mut opened = opened.map_err(|error| error.in_table(&sink.table.name))?;
        opened.fence_with(self.owner.clone())?;
        Ok(opened)
    }

    /// Ends the old version's sessions, and delivers what it has committed, before tables are read.
    fn settle_sinks(&self) -> Result<()> {
        let matching = self.change.matched();
        for at in self
            .change
            .repairs
            .keys()
            .flat_map(|index| &matching.sinks[*index].destination.sinks)
        {
            let sink = &matching.plan.sinks[*at];
            if !is_kafka(&sink.table) {
                self.open(sink, *at)?.finish()?;
            }
        }
        Ok(())
    }

    /// A sink outside the transaction changes first. After a crash, either version must repair it.
    fn manifest_with_stale_sinks(&self) -> Result<Manifest> {
        let (matching, mut manifest) = (self.change.matched(), interim_manifest(self.change));
        let mut lineage = manifest.lineage.clone().unwrap_or_default();
        for sink in self
            .change
            .repairs
            .keys()
            .map(|index| &matching.sinks[*index])
        {
            let (id, table) = (&sink.destination.id, sink.destination.table(&matching.plan));
            if !is_in_catalog(table) && !is_in_transaction(table, self.setting.home, self.context)?
            {
                let new = || SinkRecord {
                    is_retired: true,
                    ..matching.lineage.sinks[id].clone()
                };
                let record = lineage.sinks.entry(id.clone()).or_insert_with(new);
                (record.is_stale, record.has_plain_records) = (true, true);
                record.keys = record.keys.filter(|_| sink.keeps_keys);
            }
        }
        manifest.set_lineage(lineage);
        Ok(manifest)
    }

    /// Writes all of the transaction but the manifest. Returns the sinks that it has opened.
    fn write_all(&mut self, draft: &Draft<'_>, last: &mut Epoch) -> Result<Vec<Box<dyn Sink>>> {
        let (matching, mut opened) = (self.change.matched(), Vec::new());
        self.context
            .runtime
            .block_on(self.changelog.begin_unbounded())?;
        for (index, matched) in matching.sinks.iter().enumerate() {
            let in_table =
                |error: Error| error.in_table(&matched.destination.table(&matching.plan).name);
            if matched.treatment == Treatment::Repaired {
                opened.push(self.repair(draft, index).map_err(in_table)?);
            }
            for at in matched
                .destination
                .sinks
                .iter()
                .filter(|_| matched.treatment == Treatment::Filled)
            {
                let (planned, spool) = (&matching.plan.sinks[*at], Spool::open(&draft.store, *at)?);
                let mut sink = self.open(planned, *at)?;
                self.write(&mut *sink, &|emit| {
                    spool.read(&draft.store, planned.table.columns.len(), emit)
                })
                .map_err(in_table)?;
                opened.push(sink);
            }
        }
        self.move_sources(draft)?;

        (self.has_effects, last.is_last) = (true, true);
        opened.iter_mut().try_for_each(|sink| sink.flush(last))?;
        self.send(std::mem::take(last))?;
        Ok(opened)
    }

    fn repair(&mut self, draft: &Draft<'_>, index: usize) -> Result<Box<dyn Sink>> {
        let (matching, repair, (new, old)) = (
            self.change.matched(),
            &self.change.repairs[&index],
            &draft.tables[&index],
        );
        let at = matching.sinks[index].destination.sinks[0];
        let planned = &matching.plan.sinks[at];
        let new = new.0.borrow();
        let mut difference = Difference {
            old: &old.rows,
            new: &new,
            excerpt: draft.excerpts.get(&index),
            is_reshaped: repair.is_reshaped,
            has_inexact_retractions: false,
        };
        if repair.deletes {
            difference = old.views.widen(difference)?;
        }
        if repair.identities.has_unique_key && old.views.tally(&old.rows)?.unmatched > 0 {
            tracing::warn!(
                "`{}` has retractions of rows that it never got, so a reader that sums its changes stays wrong; declare the PRIMARY KEY in that reader",
                planned.table.name
            );
        }
        // Such a table has no transactions either.
        self.has_effects |= !is_readable(&planned.table);

        let (mut sink, mut removed) = (self.open(&repair.old, at)?, 0);
        let (store, others) = (self.store, Cell::new(old.skipped_rows));
        if repair.deletes {
            removed = self.write(&mut *sink, &|emit| {
                let mut keys = WrittenKeys::of(&repair.old.table);
                difference.removals(&mut |mut row| {
                    if repair.checks_keys && !keys.contains(&row.values, store)? {
                        others.set(others.get() + 1);
                        return Ok(());
                    }
                    // The stand-in for a key from the journal has one more value.
                    row.values.truncate(repair.old.table.columns.len());
                    emit(row)
                })
            })?;
        }
        removed += self.replace_held_rows(index, &mut *sink)?;
        if repair.old.table != planned.table {
            sink = self.open(planned, at)?;
        }
        let written = if repair.adds {
            self.write(&mut *sink, &|emit| difference.additions(emit))?
        } else {
            0
        };
        let name = &planned.table.name;
        tracing::info!("`{name}` gets {written} new or changed rows, and loses {removed}");
        if others.get() > 0 && repair.deletes {
            tracing::warn!(
                "`{name}` has {} rows of another writer, which stay; --rebuild --other-rows delete deletes them",
                others.get()
            );
        }
        Ok(sink)
    }

    /// Discards the held rows of a repaired destination. Unless the repair looks for rows to delete,
    /// `sink` gets the deletions among them. Returns their number.
    fn replace_held_rows(&mut self, index: usize, sink: &mut dyn Sink) -> Result<u64> {
        let (matched, repair) = (
            &self.change.matched().sinks[index],
            &self.change.repairs[&index],
        );
        let held = HeldRows::of(&matched.destination.id, self.store)?;
        let mut part = Epoch::default();
        for rows in &held {
            rows.forget(&mut part);
        }
        self.send(part)?;
        if repair.deletes || !matched.keeps_keys || held.is_empty() {
            return Ok(0);
        }
        let deletions = held_rows::deletions(&held, &repair.old.table)?;
        self.write(sink, &|emit| deletions.iter().cloned().try_for_each(emit))
    }

    /// Passes rows through a sink into the open transaction, and returns their number.
    fn write(&mut self, sink: &mut dyn Sink, rows: &Rows<'_>) -> Result<u64> {
        let (mut chunk, mut count) = (Vec::new(), 0);
        let mut pass = |chunk: Vec<Row>, is_forced: bool| {
            sink.write(chunk)?;
            if is_forced || sink.buffered_bytes() > self.setting.memory.output() {
                let mut part = Epoch::default();
                sink.spill(&mut part)?;
                self.send(part)?;
            }
            self.setting.control.check_stop()
        };
        // This tells the sink that all the rows belong together.
        pass(Vec::new(), true)?;
        rows(&mut |row| {
            chunk.push(row);
            count += 1;
            if chunk.len() < CHUNK_ROWS {
                Ok(())
            } else {
                pass(std::mem::take(&mut chunk), false)
            }
        })?;
        pass(chunk, true).map(|()| count)
    }

    fn send(&mut self, mut part: Epoch) -> Result<()> {
        self.context.runtime.block_on(async {
            for (route, batches) in std::mem::take(&mut part.batches) {
                match route {
                    Route::Transaction => self.changelog.send(batches).await?,
                    Route::Direct(client) => {
                        self.has_effects = true;
                        self.producers
                            .send(client, batches, Some(&mut *self.changelog))
                            .await?;
                    }
                }
            }
            self.changelog.send_state(&part).await
        })
    }

    /// Gives the job the draft's position in each source that the draft has not held at the job's.
    fn move_sources(&mut self, draft: &Draft<'_>) -> Result<()> {
        let (change, matching) = (self.change, self.change.matched());
        if let Some(time) = change.flags.set_watermark {
            let mut plan = (*matching.plan).clone();
            change.manifest().apply_to(&mut plan);
            self.send(lower_watermarks(self.store, &plan, time)?)?;
        }
        let moves_all = change.savepoint.is_some() || change.flags.rewind.is_some();
        let keys = source_owners(&matching.plan)
            .into_iter()
            .zip(stored_watermarks::source_keys(&matching.plan));
        for ((owner, watermark_key), reading) in keys.zip(&matching.sources) {
            let is_moved = moves_all || matches!(reading, Reading::Fresh | Reading::Again);
            let stores = [(&**self.store, false), (&*draft.store, true)];
            for (store, is_kept) in stores.into_iter().filter(|_| is_moved) {
                for page in pages(store, &Checkpoints::key_of(&owner, ""), SMALL_PAGE_BYTES) {
                    let entries = page?
                        .into_iter()
                        .map(|(key, value)| (key, is_kept.then_some(value)));
                    self.send(Epoch {
                        checkpoints: entries.collect(),
                        ..Epoch::default()
                    })?;
                }
            }
            let watermark = value(&draft.store, &watermark_key)?;
            if is_moved || watermark.is_some() {
                self.send(Epoch {
                    checkpoints: vec![(watermark_key, watermark)],
                    ..Epoch::default()
                })?;
            }
        }
        Ok(())
    }
}
