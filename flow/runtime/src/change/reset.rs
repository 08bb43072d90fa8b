//! `--reset`: discards all that a job has stored, and leaves a manifest that makes its next start
//! correct the updating sinks.

use std::collections::BTreeSet;
use std::sync::Arc;

use flow_connect::tables::{capabilities, connector_of, location};
use flow_connector_api::table::{Context, Output};
use flow_kafka::client::{Pace, is_authorized};
use flow_kafka::table::history::has_fixed_start;
use flow_kafka::table::is_kafka;
use flow_plan::Source;
use flow_state::cluster::ClusterConfig;
use flow_state::directory::Directory;
use flow_state::epoch::Epoch;
use flow_state::names::client_id;
use flow_state::{Error, MemoryBudget, Result};
use thalweg_client::Client;
use thalweg_model::acl::Operation;
use tokio::runtime::Handle;

use super::authors::{self, unless_failed};
use super::beginning::is_replaced;
use super::contents::{has_rows, is_readable};
use super::input::{Input, is_read_back};
use super::plan::ChangePlan;
use super::savepoint;
use super::sink_check::SinkCheck;
use super::writers;
use crate::job::change::OtherRows;
use crate::job::{Control, Job};
use crate::result_topics::EarlierResult;
use crate::state::changelog::{self, Changelog};
use crate::state::follower::Follower;
use crate::state::groups::ForeignGroups;
use crate::state::lineage::{Lineage, Origins, SinkRecord, SourceRecord};
use crate::state::manifest::Manifest;
use crate::state::matching::{Matching, Scope};
use crate::state::pages::pages;
use crate::state::pending_reset::PendingReset;
use crate::state::tables::PublishedTables;
use crate::state::written_keys::{self, records_keys};

const PARTIAL_REMEDY: &str = "--reset would replace the results with those of a part of the input, and --allow-inexact accepts that";

/// Generated rows have no end that a replay could reach, and no earlier part to miss.
fn is_generated(source: &Source) -> bool {
    location(&source.table).starts_with("connector ")
}

/// Whether the rows of a job can be computed again while it runs.
pub fn can_compute_beside(job: &Job) -> bool {
    job.plan.sources.iter().all(|it| {
        !is_generated(it) && connector_of(&it.table.options).is_ok_and(|it| it.can_go_back())
    })
}

/// A planned reset.
pub struct Reset {
    /// What it does, or why it is refused.
    pub plan: ChangePlan,
    pub(super) job: String,
    pub(super) results: Vec<EarlierResult>,
    /// The sinks to correct, and where to start reading for that.
    pub(super) remainder: Lineage,
    /// The tables that the job has published.
    pub(super) published: PublishedTables,
    /// Whether the repair needs the keys that the job has written.
    pub(super) keeps_keys: bool,
}

impl Reset {
    /// Plans the reset of a job, and changes nothing. It needs a multi-threaded runtime.
    pub async fn new(job: &Job, home: &Arc<Client>, defaults: &ClusterConfig) -> Result<Self> {
        let name = &job.name;
        // A reset is also the way out of a changelog that is lost or cannot be read.
        let mut stored = unless_failed(changelog::read_manifest(home, name).await)?.flatten();
        let mut published =
            unless_failed(changelog::read_tables(home, name).await)?.unwrap_or_default();
        if (stored.is_none() || published.is_empty())
            && let Some(pending) = unless_failed(PendingReset::read(home, name).await)?.flatten()
        {
            (stored, published) = (stored.or(Some(pending.manifest)), pending.tables);
        }
        let is_lost = unless_failed(changelog::check_not_lost(home, name).await)?.is_none();
        let mut reset = Self {
            plan: ChangePlan::default(),
            job: name.clone(),
            results: EarlierResult::find(home, job).await?,
            remainder: Lineage::default(),
            published: published.clone(),
            keeps_keys: false,
        };
        for (action, state) in job.manifest().changes(stored.as_ref(), true) {
            reset.plan.add(action, state);
        }
        for result in &reset.results {
            reset.plan.add("clear", format!("topic '{}'", result.topic));
        }

        let job = job.clone().in_cluster(defaults);
        job.check_credentials(defaults)?;
        let mut stored = stored.unwrap_or_else(|| {
            if is_lost {
                job.manifest()
            } else {
                Manifest::empty()
            }
        });
        let mut lineage = stored.lineage_for(&job.plan, &published);
        if !job.definitions().is_empty() {
            super::replaced_inputs::start_anew(&mut lineage, home).await?;
        }
        stored.lineage = Some(lineage);
        let Some((mut matching, _)) = job
            .manifest()
            .matched(&stored, Scope::Nothing)
            .filter(|_| !job.takeover.take_over)
        else {
            return Ok(reset);
        };
        let context = job.reading_context(defaults);
        let secrets = job.known_secrets();
        tokio::task::block_in_place(|| {
            let overwritten = reset.check_sinks(&job, &mut matching, home, &context)?;
            reset.check_sources(
                &job,
                &matching,
                &stored.lineage.unwrap_or_default(),
                &overwritten,
                home,
                &context,
            )
        })
        .map_err(|error| secrets.redact_error(error))?;
        reset.plan.redact(&secrets);
        Ok(reset)
    }

    /// As [`Self::new`], but the topic keeps its rows until the new ones are computed. It is refused if
    /// that is impossible, or if it could not delete that topic.
    pub async fn of_view(job: &Job, home: &Arc<Client>, defaults: &ClusterConfig) -> Result<Self> {
        let mut reset = Self::new(job, home, defaults).await?;
        for EarlierResult { topic, .. } in &reset.results {
            if !is_authorized(home, Operation::Delete, topic).await? {
                reset.plan.refuse(
                    &job.name,
                    &format!("computing its table again needs DELETE on topic '{topic}'"),
                );
            }
        }
        reset.remainder.refills = reset.results.iter().any(EarlierResult::exists);
        if reset.refills() && !can_compute_beside(job) {
            let table = &reset.results[0].topic;
            let cause = format!(
                "`{table}` needs a new topic, and its rows cannot be computed beforehand from generated rows or a CDC table; \
                create it under another name, or drop `{table}` first"
            );
            reset.plan.refuse(&job.name, &cause);
        }
        Ok(reset)
    }

    /// Whether the job computes its table before it creates the topic again.
    pub(crate) fn refills(&self) -> bool {
        self.remainder.refills
    }

    /// Returns the manifest that it leaves.
    pub(crate) fn manifest(&self) -> Manifest {
        let mut manifest = Manifest::empty();
        manifest.set_lineage(Lineage {
            is_reset: true,
            ..self.remainder.clone()
        });
        manifest
    }

    /// Returns the sources of the results that the reset replaces.
    fn check_sinks(
        &mut self,
        job: &Job,
        matching: &mut Matching,
        home: &Arc<Client>,
        context: &Context,
    ) -> Result<BTreeSet<usize>> {
        let (plan, control) = (&*matching.plan, &Control::default());
        let replays = !job.change.no_replay && !plan.sources.iter().any(is_generated);
        let (check, mut overwritten) = (
            SinkCheck {
                plan,
                home,
                context,
                control,
            },
            BTreeSet::new(),
        );
        let is_new_job = matching.sinks.iter().all(|it| it.stored.is_none());

        for matched in &mut matching.sinks {
            matched.keeps_keys = false;
            let (destination, was_written) = (&matched.destination, matched.stored.is_some());
            let sink = &plan.sinks[destination.sinks[0]];
            let (table, sources) = (&sink.table, destination.sources(plan).into_iter());
            let is_cleared = is_replaced(table)
                || self
                    .results
                    .iter()
                    .any(|it| table.options.get("topic") == Some(&it.topic));
            if !is_cleared
                && replays
                && was_written
                && !destination.is_updating
                && is_read_back(plan, table)
                && unless_failed(has_rows(sink, context, control))? == Some(true)
            {
                let doubt = format!(
                    "the job reads `{}` too, and would count its rows twice",
                    table.name
                );
                self.plan.settle(
                    &job.name,
                    vec![doubt],
                    job.takeover.allow_inexact,
                    "Delete that topic or empty that table first",
                );
            }
            if !is_cleared && (!replays || !destination.is_updating) {
                if was_written && capabilities(table).is_some_and(|it| it.output == Output::Stored)
                {
                    self.plan.warnings.push(format!("`{}` keeps its earlier rows beside the new ones; to avoid that, it must be emptied before --reset", table.name));
                }
                continue;
            }
            let has_rows = if replays {
                unless_failed(has_rows(sink, context, control))?
            } else {
                Some(false)
            };
            let is_filled = has_rows.unwrap_or(was_written);
            overwritten.extend(sources.filter(|_| is_filled));
            if is_cleared || (!is_filled && is_readable(table)) {
                continue;
            }

            let is_denied = !context.runtime.block_on(check.can_fetch(sink))?;
            if is_denied && sink.changelog == flow_model::Changelog::Retract {
                self.plan.refuse(
                    &job.name,
                    &format!(
                        "the changes in `{}` cannot be taken back; give the job READ on its topic",
                        table.name
                    ),
                );
            }
            let must_keep =
                has_rows.is_none() || is_denied || (is_new_job && job.change.other_rows.is_none());
            let other_rows = if must_keep {
                Some(OtherRows::Keep)
            } else {
                job.change.other_rows
            };
            let repair = is_filled
                .then(|| check.repair(matched, other_rows, false, &mut self.plan))
                .transpose()?;
            let deletes = repair.as_ref().is_some_and(|it| it.deletes);
            let mut stored = matched.stored.clone().unwrap_or_default();
            if let Some(repair) = repair {
                if let Some(guard) = &repair.guard
                    && !check.has_only_own_keys(guard)?
                {
                    self.plan.refuse(&job.name, &guard.refusal);
                }
                stored.owned_until = repair.owned_until;
            }
            self.keeps_keys |= deletes && other_rows.is_none() && records_keys(sink);
            if let Some(history) = context.runtime.block_on(writers::history(sink, context))? {
                stored.producers = context
                    .runtime
                    .block_on(authors::of_job(home, &job.name, &history, &stored, control))?;
            }
            // Changes that are not read back would be written twice.
            stored.has_plain_records |=
                stored.contents.is_none() && sink.changelog == flow_model::Changelog::Retract;
            let record = SinkRecord {
                is_stale: true,
                is_shared: !deletes,
                owns_all_keys: other_rows == Some(OtherRows::Delete),
                keys: None,
                ..stored
            };
            self.remainder.sinks.insert(destination.id.clone(), record);
            if is_filled {
                self.plan.replays = true;
                self.plan.add_repair(&table.name, deletes);
            }
        }
        Ok(overwritten)
    }

    /// Makes the sources start where the job began, unless the script names a fixed start.
    fn check_sources(
        &mut self,
        job: &Job,
        matching: &Matching,
        stored: &Lineage,
        overwritten: &BTreeSet<usize>,
        home: &Arc<Client>,
        context: &Context,
    ) -> Result<()> {
        let (plan, mut doubts) = (&*matching.plan, Vec::new());
        let updating = matching
            .sinks
            .iter()
            .map(|it| &it.destination)
            .filter(|it| it.is_updating && !job.change.no_replay);
        let replayed = BTreeSet::from_iter(updating.flat_map(|it| it.sources(plan)));
        let (stored_ids, new_ids) = (plan.source_ids(), job.plan.source_ids());

        // Only the state knows the topics that a pattern has matched since the job began.
        let mut offsets = None;
        if stored.sources.values().any(SourceRecord::is_pattern) && !overwritten.is_empty() {
            let directory = Directory::scratch()?;
            let mut follower = Follower::new(
                Arc::clone(home),
                &job.name,
                directory.path.clone(),
                MemoryBudget::SCRATCH,
            );
            match context.runtime.block_on(follower.catch_up(|| false)) {
                // The changelog is lost, or cannot be read.
                Err(Error::Failed(_) | Error::Denied(_) | Error::Fenced) => {}
                state => offsets = Some(savepoint::offsets(stored, state?)?),
            }
        }

        for &at in replayed.union(overwritten) {
            let table = &plan.sources[at].table;
            let origins = match stored.sources.get(&stored_ids[at]) {
                Some(record) => &record.origins,
                None if stored.sources.is_empty() && overwritten.contains(&at) => &Origins::Unknown,
                None if stored.sources.is_empty() => continue,
                None => &Origins::Pending,
            };
            let survey = |origins, stored: &Lineage| {
                Input::survey(plan, &matching.prints, at, origins, stored, context)
            };
            let mut input = survey(origins, stored)?;
            let mut own = std::mem::take(&mut input.doubts);
            if let Some(read) = offsets
                .as_ref()
                .and_then(|it| it.get(&stored_ids[at]))
                .filter(|_| own.is_empty())
            {
                let lost = read.keys().find(|it| !input.starts.contains_key(*it));
                own.extend(
                    lost.map(|it| format!("{it}, which the job has read, no longer exists")),
                );
            }
            let rewinds = is_kafka(table) && !has_fixed_start(table) && replayed.contains(&at);
            if !rewinds {
                let whole =
                    std::mem::replace(&mut input, survey(&Origins::Pending, &Lineage::default())?);
                if whole.starts.iter().any(|(name, first)| {
                    input
                        .starts
                        .get(name)
                        .is_some_and(|it| it.offset > first.offset)
                }) {
                    own.push(format!(
                        "`{}` now starts later than the job began to read it; while the earlier input is there, --rewind TIME in place of --reset keeps its results",
                        table.name
                    ));
                }
            }
            doubts.extend(own.into_iter().filter(|_| overwritten.contains(&at)));
            self.plan.replays |= rewinds;
            self.plan.input_records += input.records;
            self.plan.add("read", input.describe(table));
            let record = SourceRecord {
                index: Some(at),
                table: table.name.clone(),
                location: location(table),
                start: matching.lineage.sources[&stored_ids[at]].start,
                origins: Origins::Known(input.starts),
                ..SourceRecord::default()
            };
            self.remainder.sources.insert(new_ids[at].clone(), record);
        }
        self.plan.has_other_flag |= self.plan.settle(
            &job.name,
            doubts,
            job.takeover.allow_inexact,
            PARTIAL_REMEDY,
        );
        Ok(())
    }

    /// Whether it deletes the topics of result tables.
    pub fn clears_topics(&self) -> bool {
        !self.results.is_empty()
    }

    /// Fences the job's runner, and discards its state.
    pub async fn apply(self, home: &Arc<Client>, defaults: &ClusterConfig) -> Result<()> {
        assert!(
            self.plan.refusal.is_none(),
            "a refused reset is not applied"
        );
        // Until the topic is created again, only this record says that it is the job's own.
        let (refills, mut keeps_topics) = (self.refills(), self.refills());
        let pending = PendingReset {
            manifest: self.manifest(),
            tables: self.published,
        };
        if self.plan.replays || !self.results.is_empty() {
            match pending.store(home, &self.job).await {
                Err(Error::Failed(cause) | Error::Denied(cause)) => {
                    keeps_topics = false;
                    tracing::warn!(
                        "if this reset is interrupted, the job forgets where it began and what it has written: {cause}"
                    );
                }
                result => result?,
            }
        }
        let mut earlier = None;
        if self.keeps_keys {
            Pace::start(home, &client_id(&self.job), None).await?;
            let directory = Directory::scratch()?;
            let mut follower = Follower::new(
                Arc::clone(home),
                &self.job,
                directory.path.clone(),
                MemoryBudget::SCRATCH,
            );
            tokio::task::block_in_place(|| {
                Handle::current()
                    .block_on(follower.catch_up(|| false))
                    .map(drop)
            })?;
            earlier = follower.into_store().zip(Some(directory));
        }
        changelog::discard(home, &self.job).await?;
        for result in self.results.iter().filter(|_| !keeps_topics) {
            result.clear(home, defaults, refills).await?;
        }
        if self.plan.replays || refills {
            let (tables, groups) = (PublishedTables::new(), ForeignGroups::default());
            let (mut changelog, _) = Changelog::claim(
                home,
                &self.job,
                fastrand::u64(..),
                &tables,
                None,
                groups,
                Default::default(),
            )
            .await?;
            if let Some((store, _)) = &earlier {
                for page in pages(
                    store,
                    written_keys::PREFIX,
                    MemoryBudget::SCRATCH.state_growth(),
                ) {
                    let keys = Epoch {
                        checkpoints: page?
                            .into_iter()
                            .map(|(key, value)| (key, Some(value)))
                            .collect(),
                        ..Epoch::default()
                    };
                    changelog.commit(Vec::new(), &keys, false).await?;
                }
            }
            changelog.commit_manifest(pending.manifest).await?;
        }
        match keeps_topics {
            true => Ok(()),
            false => PendingReset::remove(home, &self.job).await,
        }
    }
}
