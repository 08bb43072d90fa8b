//! Prepares the new version of a job beside the old one, and then takes the old one's place.
//!
//! The old version may run in this process, in another one or nowhere. The replay follows what it
//! has committed, in rounds that become shorter, and fences it before the last. The states are
//! staged and the sinks are compared before that, so the pause has only the difference to write.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::table::Context;
use flow_model::Value;
use flow_state::{Error, LocalStore, Result, clock};

use super::claimant::Claimant;
use super::draft::{Draft, Setting};
use super::predecessor::{Predecessor, SharedStore};
use super::staging::Staging;
use super::switch::{Switch, interim_manifest};
use crate::change::authors::unless_failed;
use crate::change::contents::{Until, is_in_catalog};
use crate::change::outboxes::{OUTBOX_TIMEOUT, await_outboxes};
use crate::change::plan::refusal_of;
use crate::change::writers::COMMIT_DELAY_MAX;
use crate::change::{Change, beginning};
use crate::handover::stored;
use crate::state::changelog::{self, Changelog};
use crate::state::direct::DirectProducers;
use crate::state::follower::Follower;
use crate::state::journal::{self, Journal, Receipt, Request};
use crate::state::matching::Treatment;
use crate::state::pages::value;
use crate::state::tables::PublishedTables;
use crate::state::written_keys::records_keys;

/// After a round of at most this length, the next one hardly delays the output.
const ROUND_MAX: Duration = Duration::from_millis(500);
/// A replay that is no faster than the input would never get closer.
const SLOW_ROUNDS_MAX: usize = 3;
/// How long the old version may take to emit the windows that it has closed.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(60);
/// A version that has such windows, and commits nothing for this long, is not running.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The tables that were read while the old version kept its journal.
struct EarlyRead {
    destinations: Vec<usize>,
    receipt: Receipt,
    _request: Request,
}

/// A change that needs a replay or a savepoint.
pub(super) struct Upgrade<'a> {
    pub(super) setting: Setting<'a>,
    pub(super) change: Change,
    pub(super) claimant: &'a mut Claimant,
    /// The old version if it runs in this process, and its store.
    pub(super) predecessor: &'a mut Option<Predecessor>,
    pub(super) old_store: &'a SharedStore,
    /// Copies the state of an old version that does not.
    pub(super) follower: Option<Follower>,
    /// The staged states, and how often the follower had opened a store before them.
    pub(super) staging: Option<(Staging<'a>, usize)>,
}

impl Upgrade<'_> {
    /// Commits the new version with its `tables`. The job then starts as if it were unchanged.
    pub(super) fn run(mut self, tables: &PublishedTables) -> Result<()> {
        let Setting {
            job,
            home,
            context,
            control,
            ..
        } = self.setting;
        match &self.change.savepoint {
            Some((savepoint, _)) => tracing::info!("job '{}' reads {savepoint}", job.name),
            None => tracing::info!("job '{}' replays its input", job.name),
        }
        let with_generation;
        let mut draft = Draft::open(self.setting, &self.change, &self.claimant.directory)?;
        draft.try_sinks(&self.change)?;
        draft.load_savepoint(&self.change)?;
        let runs_beside = self.change.exclusive_sources().is_empty();
        let (follows, mut early) = (runs_beside && self.change.has_stored(), None);
        if follows {
            let started = clock::now();
            self.follow()?;
            self.with_old_state(|old| draft.check_input(&self.change, old))?;
            let (_, first_offset) = self.with_old_state(journal::progress)?;
            self.catch_up(&mut draft)?;
            let replay_time = started.elapsed();
            self.check_deletions(&mut draft)?;
            early =
                unless_failed(self.read_tables(&mut draft, replay_time, first_offset))?.flatten();
            draft.compare(&self.change)?;
        }
        // The switch checks this too, but the old version has stopped by then.
        if !draft.may_be_inexact(&self.change) {
            draft.read_sinks(&self.change, Until::Now)?;
            draft.check_rows(&self.change)?;
        }
        if follows {
            self.start_staging()?;
            self.catch_up(&mut draft)?;
        }

        tracing::info!("job '{}' pauses its output for the switch", job.name);
        let (store, mut changelog) = self.take_over()?;
        if let Some(early) = early {
            self.apply_journal(&early, &mut draft, &store, &changelog)?;
        }
        let generation = Some(changelog.generation());
        if !runs_beside {
            // The replication slot must outlast the replay.
            with_generation = Context {
                generation: generation.clone(),
                ..context.clone()
            };
            draft.setting.context = &with_generation;
        }
        let frontiers = draft.frontiers(&self.change, &store)?;
        draft.replay(&self.change, frontiers)?;

        let matching = self
            .change
            .matching
            .as_mut()
            .expect("only SQL jobs are replayed");
        // The replay may have dropped late rows too.
        matching.lineage.has_late_rows |= matching.prints.iter().any(|it| !it.timing.is_empty());
        let first_offsets = beginning::record(matching, job, &store, home, context, control)?;
        let switch = Switch {
            setting: self.setting,
            change: &self.change,
            context: &Context {
                home: Some(home.clone()),
                generation,
                ..context.clone()
            },
            store: &store,
            changelog: &mut changelog,
            owner: Rc::new(self.claimant.owner(home, &job.name)),
            producers: DirectProducers::default(),
            has_effects: false,
        };
        switch.run(&mut draft, first_offsets, tables)?;
        self.claimant.standby = Arc::into_inner(store);
        draft.store.discard()
    }

    /// Looks at the state of the old version, as of the last catch-up or later.
    fn with_old_state<T>(&self, look: impl FnOnce(&LocalStore) -> Result<T>) -> Result<T> {
        let shared = self.old_store.get();
        let state = shared
            .as_deref()
            .or(self.follower.as_ref().and_then(Follower::store));
        look(state.ok_or_else(|| {
            Error::Interrupted("its previous version has just stopped".to_owned())
        })?)
    }

    /// Refuses to delete a key from a table unless the job has written it.
    fn check_deletions(&mut self, draft: &mut Draft<'_>) -> Result<()> {
        let Setting {
            job,
            context,
            control,
            memory,
            ..
        } = self.setting;
        let repairs = self.change.repairs.iter();
        let guards =
            Vec::from_iter(repairs.filter_map(|(index, it)| Some((*index, it.guard.clone()?))));
        for (index, guard) in &guards {
            let keys = guard.read_keys(context, control, memory)?;
            let (kept, started) = (draft.tables[index].0.clone(), clock::now());
            let mut is_overdue = false;
            while !self.with_old_state(|old| guard.allows(&keys, Some(&kept.0.borrow()), old))? {
                if is_overdue {
                    return Err(format!("{}\n- {}", refusal_of(&job.name), guard.refusal).into());
                }
                control.sleep(ROUND_MAX);
                is_overdue = started.elapsed() > COMMIT_DELAY_MAX;
                self.catch_up(draft)?;
            }
        }
        Ok(())
    }

    /// Brings the copy of the old version's state up to date, unless that version runs here.
    fn follow(&mut self) -> Result<()> {
        let Setting {
            job,
            home,
            context,
            control,
            memory,
        } = self.setting;
        if self.old_store.get().is_none() {
            // The follower opens the same directory.
            self.claimant.standby = None;
            let directory = self.claimant.directory.clone();
            let follower = self.follower.get_or_insert_with(|| {
                Follower::new(Arc::clone(&home.client), &job.name, directory, memory)
            });
            context
                .runtime
                .block_on(follower.catch_up(|| control.should_stop()))?;
        }
        Ok(())
    }

    /// Reads the repaired tables that have no offsets, if the old version keeps a journal of them.
    /// Its state was at `first_offset` before the replay.
    fn read_tables(
        &mut self,
        draft: &mut Draft<'_>,
        replay_time: Duration,
        first_offset: i64,
    ) -> Result<Option<EarlyRead>> {
        let Setting {
            job,
            home,
            context,
            control,
            ..
        } = self.setting;
        let repairs = self.change.repairs.iter().filter(|(index, repair)| {
            let stored = self.change.matched().sinks[**index].stored.as_ref();
            let shape = stored.and_then(|it| it.shape.as_ref());
            repair.reads
                && records_keys(&repair.old)
                && shape.is_some_and(|it| it.conflict(&repair.old.table, false).is_none())
        });
        let destinations = Vec::from_iter(repairs.map(|(index, _)| *index));
        if destinations.is_empty() {
            return Ok(None);
        }
        let (mut request, is_running) = (
            Request::start(&context.runtime, &home.client, &job.name)?,
            self.old_store.get().is_some()
                || self.with_old_state(journal::progress)?.1 > first_offset,
        );
        let mut look = || {
            self.follow()?;
            self.with_old_state(journal::progress)
        };
        let (Some(receipt), _) = request.await_receipt(is_running, &mut look)? else {
            return Ok(None);
        };

        if destinations
            .iter()
            .any(|it| is_in_catalog(&self.change.repairs[it].old.table))
        {
            // The table of a short replay is small, and not worth the wait for its next snapshot.
            let timeout = OUTBOX_TIMEOUT.min(replay_time * 10);
            context
                .runtime
                .block_on(await_outboxes(&home.client, &job.name, timeout, control))?;
        }
        for index in &destinations {
            draft.contents(*index).read(Until::End, context, control)?;
        }
        Ok(Some(EarlyRead {
            destinations,
            receipt,
            _request: request,
        }))
    }

    /// Has each key that the old version has changed since the early read written or deleted. If
    /// the journal has a gap, the switch reads the tables again.
    fn apply_journal(
        &self,
        early: &EarlyRead,
        draft: &mut Draft<'_>,
        store: &LocalStore,
        changelog: &Changelog,
    ) -> Result<()> {
        let journal = early.receipt.journal;
        if Receipt::read(store)?.is_none_or(|it| it.journal != journal)
            || changelog.previous_claim.is_none_or(|it| it.1 != journal.0)
        {
            return Ok(());
        }
        for index in &early.destinations {
            let (table, rows) = (
                &self.change.repairs[index].old.table,
                &mut draft.contents(*index).rows,
            );
            // With its further value, this stand-in differs from any row.
            let mut unknown = vec![Value::Null; table.columns.len() + 1];
            Journal::of(&self.change.matched().sinks[*index].destination.id).for_each_key(
                store,
                &mut |key| {
                    table
                        .primary_key
                        .iter()
                        .zip(key)
                        .for_each(|(at, value)| unknown[*at] = value);
                    rows.add(&unknown, 1);
                    rows.store_beyond(self.setting.memory.collected_rows())
                },
            )?;
            rows.store_beyond(0)?;
            draft.complete.insert(*index);
            tracing::info!("`{}` was read while the previous version ran", table.name);
        }
        Ok(())
    }

    fn start_staging(&mut self) -> Result<()> {
        if !self.change.prepared_states().is_empty()
            && !std::mem::replace(&mut self.claimant.has_staged, true)
        {
            let staging = self
                .setting
                .context
                .runtime
                .block_on(Staging::start(self.setting, &mut self.change))?;
            self.staging = Some((staging, self.follower.as_ref().map_or(0, |it| it.openings)));
            tracing::info!("job '{}' stores its new state", self.setting.job.name);
        }
        Ok(())
    }

    /// Replays up to the offsets of the old version, until little is left.
    fn catch_up(&mut self, draft: &mut Draft<'_>) -> Result<()> {
        let control = self.setting.control;
        let (mut shortest, mut slow_rounds, mut releasing_since) = (Duration::MAX, 0, None);
        loop {
            let started = clock::now();
            self.follow()?;
            let (frontiers, released) = self.with_old_state(|old| {
                Ok((
                    draft.frontiers(&self.change, old)?,
                    self.check_released(old),
                ))
            })?;
            if shortest < Duration::MAX && released.is_ok() && draft.has_reached(&frontiers) {
                break;
            }
            draft.replay(&self.change, frontiers)?;
            draft.read_sinks(&self.change, Until::Now)?;
            draft.compare_changes()?;
            if let Some((staging, _)) = &mut self.staging {
                draft.upload(&self.change, &mut |epoch| {
                    staging.send(epoch, self.old_store.get().as_deref())
                })?;
            }

            let length = started.elapsed();
            slow_rounds += usize::from(length >= shortest);
            shortest = shortest.min(length);
            match released {
                Ok(()) if length <= ROUND_MAX || slow_rounds >= SLOW_ROUNDS_MAX => break,
                Ok(()) => releasing_since = None,
                Err(error) => {
                    let (_, offset) = self.with_old_state(journal::progress)?;
                    let (since, first) = *releasing_since.get_or_insert((clock::now(), offset));
                    let is_running = offset > first || self.old_store.get().is_some();
                    if since.elapsed()
                        > if is_running {
                            RELEASE_TIMEOUT
                        } else {
                            SILENCE_MAX
                        }
                    {
                        return Err(error);
                    }
                    control.sleep(ROUND_MAX);
                }
            }
            control.check_stop()?;
        }
        Ok(())
    }

    /// The replay mutes all windows that the old version has closed, so that must have written them.
    fn check_released(&self, old: &LocalStore) -> Result<()> {
        let mut sinks = self.change.matched().sinks.iter();
        let mutes = sinks.any(|it| it.treatment == Treatment::Muted && !it.destination.is_updating);
        if mutes
            && !self.setting.job.takeover.allow_inexact
            && value(old, &stored::key(stored::RELEASING))?.is_some_and(|it| it == b"true")
        {
            return Err(format!("job '{}' cannot be changed:\n- it has not written all windows that it has closed; let its previous script run until it has", self.setting.job.name).into());
        }
        Ok(())
    }

    /// Ends the old version. Its tables stay published until the switch.
    fn take_over(&mut self) -> Result<(Arc<LocalStore>, Changelog)> {
        let Setting {
            job, home, context, ..
        } = self.setting;
        let tables = context
            .runtime
            .block_on(changelog::read_tables(&home.client, &job.name))?;
        let (staging, openings) = self.staging.take().unzip();
        if let Some(staging) = &staging {
            context.runtime.block_on(staging.check())?;
        }
        let shared = self.old_store.get();
        if let Some(Err(Error::Fenced)) = self.predecessor.take().and_then(|mut it| it.stop()) {
            return Err(Error::Fenced);
        }
        let is_complete = match (shared, self.follower.take()) {
            (Some(store), _) => {
                self.claimant.standby = Arc::into_inner(store);
                staging.as_ref().is_some_and(|it| it.is_mirrored)
            }
            (None, Some(follower)) => {
                let is_same = openings == Some(follower.openings);
                self.claimant.standby = follower.into_store();
                is_same
            }
            (None, None) => false,
        };
        context.runtime.block_on(async {
            let adopted = staging.as_ref().map(|it| it.offsets.start);
            let mut changelog = self
                .claimant
                .claim(self.setting, &self.change, &tables, adopted)
                .await?;
            staging
                .iter()
                .try_for_each(|it| it.check_adopted(&changelog))?;
            changelog.has_complete_standby = is_complete;
            let store = self.claimant.restore(self.setting, &changelog).await?;
            self.check_released(&store)
                .map_err(|error| Error::Interrupted(error.to_string()))?;
            changelog
                .commit_manifest(interim_manifest(&self.change))
                .await?;
            Ok((store, changelog))
        })
    }
}
