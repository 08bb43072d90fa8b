//! The new version of a job while it is prepared: its states, and the rows that its sinks should
//! have. A draft is local, so nothing outside the process changes until the switch.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use flow_connect::tables::{open_sink, source_checkpoints, source_owners};
use flow_connector_api::table::{Context, Sink};
use flow_kafka::client::Position as SourcePosition;
use flow_kafka::table::history::History;
use flow_kafka::table::{ON_GAP, Trial, is_kafka, owns_topic};
use flow_model::Changelog;
use flow_plan::digest;
use flow_state::cluster::Cluster;
use flow_state::directory::remove_stores;
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Error, LocalStore, MemoryBudget, Position, Result, clock};
use thalweg_client::is_same_topic;

use super::collectors::{Muted, Spool, TableCollector};
use super::committer::Committer;
use super::frontier::Frontier;
use super::pipeline::{Goal, Pipeline};
use crate::change::contents::{Contents, Until, has_rows, is_in_catalog};
use crate::change::plan::refusal_of;
use crate::change::repair::NEW_TABLE;
use crate::change::{Change, UpgradeStatus, savepoint};
use crate::difference::{Excerpt, RowSet, Views};
use crate::handover::cut;
use crate::job::{Control, Job};
use crate::state::matching::{Reading, Treatment};
use crate::state::pages::{entries, pages, value};

/// The subdirectories of a job's that hold the draft, and the rows that the sinks have.
const DIRECTORIES: [&str; 2] = ["replay", "sinks"];
const FRONTIERS: &str = "frontiers";
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// No reader waits for the epochs of a replay. A crash loses the last one.
const EPOCH_MAX: Duration = Duration::from_secs(10);

/// Deletes the drafts in the directory of a job that no process uses.
pub fn remove_drafts(directory: &Path) -> Result<()> {
    DIRECTORIES
        .iter()
        .try_for_each(|name| remove_stores(&directory.join(name)))
}

/// What all steps of a change work with.
#[derive(Clone, Copy)]
pub(super) struct Setting<'a> {
    pub(super) job: &'a Job,
    pub(super) home: &'a Cluster,
    /// It has no home, so that nothing is committed through it.
    pub(super) context: &'a Context,
    pub(super) control: &'a Control,
    pub(super) memory: MemoryBudget,
}

/// The prepared states and rows of a new version.
pub(super) struct Draft<'a> {
    pub(super) setting: Setting<'a>,
    pub(super) store: Arc<LocalStore>,
    /// The rows that each repaired destination should have, and those that it has.
    pub(super) tables: BTreeMap<usize, (TableCollector, Contents)>,
    /// The rows in which those differ, for the destinations that are compared before the pause.
    pub(super) excerpts: BTreeMap<usize, Excerpt>,
    /// Where the last round has ended, by source.
    reached: Option<BTreeMap<usize, Frontier>>,
    /// The prefix behind which the store has the keys that have changed since the last upload.
    changed_prefix: Option<Vec<u8>>,
    /// The destinations that need not be read again.
    pub(super) complete: BTreeSet<usize>,
    logged: Cell<Instant>,
}

impl<'a> Draft<'a> {
    /// Continues the draft that an earlier run has left for the same change, or starts one.
    pub(super) fn open(setting: Setting<'a>, change: &Change, directory: &Path) -> Result<Self> {
        let (matching, memory) = (change.matched(), setting.memory);
        let is_resumable = change.savepoint.is_none()
            && change
                .starts()
                .all(|(at, _)| is_kafka(&matching.plan.sources[at].table));
        let id = digest(&(
            matching.lineage.script,
            matching.plan.source_ids(),
            &matching.sources,
            Vec::from_iter(matching.sinks.iter().map(|it| it.treatment)),
            Vec::from_iter(change.starts()),
            (change.flags.rewind, change.flags.set_watermark),
            env!("CARGO_PKG_VERSION"),
        ));
        let [own, of_sinks] = DIRECTORIES.map(|name| directory.join(name));
        let store = Arc::new(LocalStore::open(&own, memory, |it| {
            is_resumable && it.claim == id
        })?);
        if store.position().is_some() {
            tracing::info!("job '{}' continues an earlier replay", setting.job.name);
        } else {
            let (mut epoch, checkpoints) =
                (Epoch::default(), source_checkpoints(&matching.plan, &store));
            for (at, starts) in change.starts() {
                starts
                    .iter()
                    .for_each(|(name, start)| epoch.checkpoint(checkpoints[at].key(name), start));
            }
            store.write(epoch.state(), Some(&Position::new(id, 0)))?;
        }

        let (written, mut tables) = (
            Arc::new(LocalStore::open(&of_sinks, memory.side_store(), |_| false)?),
            BTreeMap::new(),
        );
        for (index, repair) in &change.repairs {
            let prefix = [b"\xffr", &index.to_be_bytes()[..]].concat();
            let mut identity = repair.identities.new.clone();
            // A savepoint has rows, and not the events that have left them.
            if change.savepoint.is_some() {
                (identity.replaces, identity.is_ordered) = (false, false);
            }
            let new = RowSet::new(&store, prefix.clone(), identity).tallied();
            let old = RowSet::new(&written, prefix, repair.identities.old.clone()).tallied();
            let only_keys = repair.is_reshaped && old.identity.is_key;
            let mut old = Contents::new(&repair.old, old, only_keys, memory);
            old.views = Views::beside(&old.rows, repair.identities.views.clone());
            old.authors = repair.authors.clone();
            tables.insert(*index, (TableCollector(Rc::new(RefCell::new(new))), old));
        }
        Ok(Self {
            setting,
            store,
            tables,
            excerpts: BTreeMap::new(),
            reached: None,
            changed_prefix: None,
            complete: BTreeSet::new(),
            logged: Cell::new(clock::now()),
        })
    }

    /// Finds a missing column or right while the old version still runs, and creates new topics.
    pub(super) fn try_sinks(&self, change: &Change) -> Result<()> {
        let Setting {
            context,
            control,
            home,
            ..
        } = self.setting;
        let (matching, checkpoints) = (
            change.matched(),
            Checkpoints::new(Arc::clone(&self.store), "trial"),
        );
        // Without a generation, a sink does not end the session of the old version.
        let trial = Context {
            home: Some(home.clone()),
            generation: None,
            ..context.clone()
        };
        for (index, matched) in matching.sinks.iter().enumerate() {
            let sink = &matching.plan.sinks[matched.destination.sinks[0]];
            let in_table = |error: Error| error.in_table(&sink.table.name);
            // Its subjects may refuse the new schema until they are deleted.
            if change.stored_lineage().refills && owns_topic(&sink.table) {
                continue;
            }
            if is_kafka(&sink.table)
                || (sink.changelog == Changelog::Upsert && !is_in_catalog(&sink.table))
            {
                open_sink(sink, &trial, &checkpoints).map_err(in_table)?;
                if change.repairs.get(&index).is_some_and(|it| it.reads) {
                    has_rows(sink, context, control).map_err(in_table)?;
                }
            }
        }
        Ok(())
    }

    /// Finds a row that the job's own topics would refuse, while they still have the old ones.
    pub(super) fn try_rows(&self, change: &Change) -> Result<()> {
        let context = Context {
            home: Some(self.setting.home.clone()),
            generation: None,
            ..self.setting.context.clone()
        };
        let sinks = change.matched().plan.sinks.iter().map(|it| &it.table);
        for (at, table) in sinks.enumerate().filter(|it| owns_topic(it.1)) {
            let mut trial = Trial::open(table, &context)?;
            Spool::open(&self.store, at)?
                .read(&self.store, table.columns.len(), &mut |row| {
                    trial.check(row)
                })
                .map_err(|error| error.in_table(&table.name))?;
        }
        Ok(())
    }

    fn report(&self, replayed: u64, remaining: u64) {
        let status = UpgradeStatus {
            replayed,
            remaining,
            error: None,
        };
        if self.logged.get().elapsed() >= LOG_INTERVAL {
            self.logged.set(clock::now());
            tracing::info!("job '{}': {status}", self.setting.job.name);
        }
        self.setting.control.upgrade.send_replace(Some(status));
    }

    /// Fills the draft from the savepoint, if the change has one.
    pub(super) fn load_savepoint(&self, change: &Change) -> Result<()> {
        let Some((savepoint, description)) = &change.savepoint else {
            return Ok(());
        };
        let Setting {
            home,
            context,
            control,
            memory,
            ..
        } = self.setting;
        let progress = |read, left| {
            self.report(read, left);
            control.check_stop()
        };
        context.runtime.block_on(savepoint.load(
            &home.client,
            description,
            &self.store,
            memory,
            progress,
        ))?;

        let matching = change.matched();
        for (index, (table, _)) in &self.tables {
            let id = &matching.sinks[*index].destination.id;
            let saved = matching.lineage.sinks[id]
                .contents
                .and_then(|it| description.rows_for(id, it));
            let mut rows = table.0.borrow_mut();
            let saved = RowSet::new(
                &self.store,
                savepoint::rows_prefix(saved.expect("only saved sinks are repaired")),
                rows.identity.clone(),
            );
            saved.for_each(&mut |entry| {
                rows.add(&entry.values(), entry.count);
                rows.store_beyond(memory.collected_rows())
            })?;
            rows.store_beyond(0)?;
        }
        Ok(())
    }

    /// Whether a doubt about the results is only a warning.
    pub(super) fn may_be_inexact(&self, change: &Change) -> bool {
        self.setting.job.takeover.allow_inexact || change.stored_lineage().is_reset
    }

    fn doubt(&self, change: &Change, cause: &str) -> Result<()> {
        let job = self.setting.job;
        if !self.may_be_inexact(change) {
            return Err(format!(
                "job '{}' cannot be changed:\n- {cause}\n  --allow-inexact accepts this",
                job.name
            )
            .into());
        }
        tracing::warn!("{cause}");
        Ok(())
    }

    /// Checks that the topics still reach the offsets that the `old` version has committed.
    pub(super) fn check_input(&self, change: &Change, old: &LocalStore) -> Result<()> {
        let (matching, context) = (change.matched(), self.setting.context);
        let owners = source_owners(&matching.plan).into_iter().enumerate();
        for (at, owner) in owners.filter(|(at, _)| matching.sources[*at] == Reading::Held) {
            let prefix = Checkpoints::key_of(&owner, "");
            let stored = entries(old, &prefix)?;
            let history = context
                .runtime
                .block_on(History::open(&matching.plan.sources[at], &context.defaults))?;
            for (key, value) in stored {
                // The mark of a source that has ended is no position.
                let Ok(position) = serde_json::from_slice::<SourcePosition>(&value) else {
                    continue;
                };
                let name = String::from_utf8_lossy(&key[prefix.len()..]);
                let Some(extent) = history.extents.iter().find(|it| it.name == name) else {
                    self.doubt(
                        change,
                        &format!("{name}, which the job has read, no longer exists"),
                    )?;
                    continue;
                };
                let ids = position
                    .topic_id
                    .parse()
                    .ok()
                    .zip(extent.start.topic_id.parse().ok());
                if !ids.is_some_and(|(then, now)| is_same_topic(then, now))
                    || (position.offset > extent.retained.end && change.flags.rewind.is_none())
                {
                    return Err(format!("{}\n- {name} has lost the records that the job has read; --reset starts over", refusal_of(&context.job)).into());
                }
            }
        }
        Ok(())
    }

    /// Returns where the replay must end, given the state that the `old` version has committed.
    pub(super) fn frontiers(
        &self,
        change: &Change,
        old: &LocalStore,
    ) -> Result<BTreeMap<usize, Frontier>> {
        cut::check_settled(old)?;
        let (matching, mut frontiers) = (change.matched(), BTreeMap::new());
        for (at, reading) in matching.sources.iter().enumerate() {
            if *reading == Reading::Held
                || (change.flags.rewind.is_some() && *reading == Reading::Unused)
            {
                let mut frontier = Frontier::read(old, &matching.plan, at)?;
                frontier.watermark = frontier
                    .watermark
                    .min(change.flags.set_watermark.or(Some(i64::MAX)));
                if let Some(time) = change.flags.rewind {
                    self.rewind(change, at, time, &mut frontier)?;
                }
                frontiers.insert(at, frontier);
            }
        }
        Ok(frontiers)
    }

    /// Moves a frontier back to a time. A source that needs no replay is put there at once.
    fn rewind(
        &self,
        change: &Change,
        source: usize,
        time: i64,
        frontier: &mut Frontier,
    ) -> Result<()> {
        let (matching, context) = (change.matched(), self.setting.context);
        let history = context.runtime.block_on(History::open(
            &matching.plan.sources[source],
            &context.defaults,
        ))?;
        let (mut epoch, checkpoints) = (
            Epoch::default(),
            source_checkpoints(&matching.plan, &self.store),
        );
        (frontier.reaches_watermark, frontier.has_ended) = (false, false);
        for extent in &history.extents {
            if let Some(offset) = frontier.offsets.get_mut(&extent.name) {
                *offset = context
                    .runtime
                    .block_on(history.offset_at(&extent.partition, time))?
                    .min(*offset);
                let position = SourcePosition {
                    offset: *offset,
                    ..extent.start.clone()
                };
                epoch.checkpoint(checkpoints[source].key(&extent.name), &position);
            }
        }
        match matching.sources[source] {
            Reading::Unused => self.store.write(epoch.state(), None),
            Reading::Held | Reading::Fresh | Reading::Again => Ok(()),
        }
    }

    pub(super) fn has_reached(&self, frontiers: &BTreeMap<usize, Frontier>) -> bool {
        self.reached.as_ref() == Some(frontiers)
    }

    /// Runs the new version up to `frontiers`, and until its other sources have caught up.
    pub(super) fn replay(
        &mut self,
        change: &Change,
        frontiers: BTreeMap<usize, Frontier>,
    ) -> Result<()> {
        if change.savepoint.is_some() || !change.matched().replays() || self.has_reached(&frontiers)
        {
            return Ok(());
        }
        let checkpoints = Checkpoints::new(Arc::clone(&self.store), "replay");
        let earlier: BTreeMap<usize, Frontier> = checkpoints.get(FRONTIERS)?.unwrap_or_default();
        if !earlier
            .iter()
            .all(|(at, it)| frontiers.get(at).is_some_and(|now| now.follows(it)))
        {
            self.store.discard()?;
            return Err(Error::Interrupted(
                "the job has gone back in its input, so the replay starts over".to_owned(),
            ));
        }
        let mut epoch = Epoch::default();
        epoch.checkpoint(checkpoints.key(FRONTIERS), &frontiers);
        self.store.write(epoch.state(), None)?;

        self.run(change, self.sinks(change)?, &frontiers)?;
        self.reached = Some(frontiers);
        Ok(())
    }

    /// Runs the part of the job that feeds `sinks`.
    pub(super) fn run(
        &self,
        change: &Change,
        sinks: BTreeMap<usize, Box<dyn Sink>>,
        frontiers: &BTreeMap<usize, Frontier>,
    ) -> Result<()> {
        let Setting {
            context,
            control,
            memory,
            ..
        } = self.setting;
        let (indexes, sinks): (Vec<_>, Vec<_>) = sinks.into_iter().unzip();
        let (job, ends) = self.replaying_job(change, &indexes, frontiers);
        let before = control
            .upgrade
            .borrow()
            .as_ref()
            .map_or(0, |it| it.replayed);
        let goal = Goal {
            ends,
            changed_prefix: self.changed_prefix.as_deref(),
            report: &|rows, lag| self.report(before + rows, lag),
        };
        thread::scope(|scope| {
            let committer = Committer::start(scope, context.runtime.clone(), &self.store, None)?;
            Pipeline::open(
                &job,
                sinks,
                context,
                Arc::clone(&self.store),
                committer,
                memory,
            )?
            .until(goal)
            .run(context, control)
        })?;
        control.check_stop()
    }

    /// Returns a stand-in for each sink that the replay computes, by its index.
    fn sinks(&self, change: &Change) -> Result<BTreeMap<usize, Box<dyn Sink>>> {
        let mut sinks = BTreeMap::new();
        for (index, matched) in change.matched().sinks.iter().enumerate() {
            for at in &matched.destination.sinks {
                let sink: Box<dyn Sink> = match matched.treatment {
                    Treatment::Untouched => continue,
                    Treatment::Muted => Box::new(Muted),
                    Treatment::Repaired => Box::new(self.tables[&index].0.clone()),
                    Treatment::Filled => Box::new(Spool::open(&self.store, *at)?),
                };
                sinks.insert(*at, sink);
            }
        }
        Ok(sinks)
    }

    /// Returns the part of the job that feeds `sinks`, and where each of its sources ends.
    fn replaying_job(
        &self,
        change: &Change,
        sinks: &[usize],
        frontiers: &BTreeMap<usize, Frontier>,
    ) -> (Job, Vec<Option<Frontier>>) {
        let whole = &change.matched().plan;
        let (mut plan, ids) = (whole.restricted_to(sinks), whole.source_ids());
        change.manifest().apply_emit_strategy(&mut plan);

        let end = |id: String| {
            frontiers
                .get(&ids.iter().position(|it| *it == id)?)
                .cloned()
        };
        let ends = Vec::from_iter(plan.source_ids().into_iter().map(end));
        for (source, _) in plan
            .sources
            .iter_mut()
            .zip(&ends)
            .filter(|(_, end)| end.is_some())
        {
            source.table.options.set("scan.bounded.mode", "unbounded");
            // Records that expire during the replay must not be skipped.
            source
                .table
                .options
                .set("properties.auto.offset.reset", "none");
        }
        for source in &mut plan.sources {
            if self.setting.job.takeover.allow_inexact && is_kafka(&source.table) {
                source.table.options.set(ON_GAP, "continue");
            }
        }
        (
            Job {
                plan: Arc::new(plan),
                epoch_max: EPOCH_MAX,
                ..self.setting.job.clone()
            },
            ends,
        )
    }

    /// Reads more of what the repaired sinks hold.
    pub(super) fn read_sinks(&mut self, change: &Change, until: Until<'_>) -> Result<()> {
        let tables = self.tables.iter_mut();
        tables
            .filter(|(index, _)| change.repairs[*index].reads && !self.complete.contains(index))
            .try_for_each(|(_, (_, contents))| {
                contents.read(until, self.setting.context, self.setting.control)
            })
    }

    /// Compares the sinks that have been read with the new rows, unless all rows are written anyway.
    pub(super) fn compare(&mut self, change: &Change) -> Result<()> {
        for (index, repair) in &change.repairs {
            if !repair.is_reshaped && self.tables[index].1.was_read {
                self.compare_table(*index)?;
            }
        }
        Ok(())
    }

    /// Compares the rows of those sinks that have changed since.
    pub(super) fn compare_changes(&mut self) -> Result<()> {
        for index in Vec::from_iter(self.excerpts.keys().copied()) {
            self.compare_table(index)?;
        }
        Ok(())
    }

    fn compare_table(&mut self, index: usize) -> Result<()> {
        let (new, old) = self.tables.get_mut(&index).expect("it is repaired");
        let (earlier, bytes) = (
            self.excerpts.remove(&index),
            self.setting.memory.collected_rows(),
        );
        let excerpt = Excerpt::of(&mut old.rows, &mut new.0.borrow_mut(), earlier, bytes)?;
        self.excerpts.insert(index, excerpt);
        Ok(())
    }

    /// Returns the rows that a repaired destination has.
    pub(super) fn contents(&mut self, index: usize) -> &mut Contents {
        &mut self.tables.get_mut(&index).expect("it is repaired").1
    }

    /// Passes on the entries of the prepared states, under their keys in the job: at first all,
    /// and then those that have changed since the last call.
    pub(super) fn upload(
        &mut self,
        change: &Change,
        send: &mut dyn FnMut(&Epoch) -> Result<()>,
    ) -> Result<()> {
        let next = [b"\xffd", &fastrand::u64(..).to_be_bytes()[..]].concat();
        let changed = self.changed_prefix.replace(next).unwrap_or_default();
        for (from, to) in change.prepared_states() {
            for page in pages(
                &self.store,
                &[&changed[..], &from].concat(),
                self.setting.memory.output(),
            ) {
                self.setting.control.check_stop()?;
                let mut epoch = Epoch::default();
                for (mut key, entry) in page? {
                    key.drain(..changed.len());
                    let entry = if changed.is_empty() {
                        Some(entry)
                    } else {
                        value(&self.store, &key)?
                    };
                    key[..to.len()].copy_from_slice(&to);
                    epoch.checkpoints.push((key, entry));
                }
                send(&epoch)?;
            }
        }
        Ok(())
    }

    /// Refuses changes that do not add up to a table, in the replay or in a sink.
    pub(super) fn check_rows(&self, change: &Change) -> Result<()> {
        for (index, (new, old)) in &self.tables {
            let repair = &change.repairs[index];
            let (name, unmatched) = (&repair.old.table.name, new.0.borrow().tally()?.unmatched);
            if unmatched > 0 {
                self.doubt(change, &format!("the input retracts {unmatched} rows of `{name}` that it has not added, and those retractions are left out"))?;
            }
            if new.0.borrow().has_guesses()? {
                self.doubt(change, &format!("retractions of `{name}` do not repeat values such as the time or a random number, and so do not tell which of its rows remain; compute those values in the reader"))?;
            }
            let unmatched = old.views.tally(&old.rows)?.unmatched;
            if unmatched > 0 && !repair.identities.has_unique_key {
                self.doubt(change, &format!("`{name}` has {unmatched} retractions of rows that it never got, so a repair is right only for readers that have ignored them; {NEW_TABLE}"))?;
            }
        }
        Ok(())
    }
}
