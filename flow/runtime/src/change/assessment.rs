//! Works out how a job gets from what it has stored to the version that is started.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_connect::tables::connector_of;
use flow_connector_api::table::Context;
use flow_state::cluster::ClusterConfig;
use flow_state::{Error, Result, to_json};
use thalweg_client::Client;

use super::input::Input;
use super::plan::{ChangePlan, Consent};
use super::repair::Repair;
use super::sink_check::SinkCheck;
use crate::job::change::{ChangeFlags, OtherRows};
use crate::job::{Control, Job};
use crate::state::changelog;
use crate::state::lineage::{Lineage, Origins, Positions, Prefix};
use crate::state::manifest::Manifest;
use crate::state::matching::{Fate, Matching, Reading, Scope, Treatment, take_prefix};
use crate::state::pending_reset::PendingReset;
use crate::state::savepoints::{Description, Savepoint};

/// The number of commands that a job remembers having applied.
const APPLIED_MAX: usize = 16;
const DROP_REMEDY: &str = "--allow-drop accepts this, or run the script as another job, with its own --name, sinks and consumer group";
/// Ends the refusal of a job that its user need not have changed.
const MIGRATION: &str = "\nThe job counts as changed because it had the rules of release 0.5.0, whose results can differ from those of its query. Its tables keep their rows meanwhile";

/// Returns what starting `job` would do. It needs a multi-threaded runtime.
pub fn plan_change(job: &Job, home: &Arc<Client>, defaults: &ClusterConfig) -> Result<ChangePlan> {
    let (job, control) = (job.clone().in_cluster(defaults), Control::default());
    let context = job.reading_context(defaults);
    job.check_credentials(defaults)?;
    let planned = tokio::task::block_in_place(|| -> Result<ChangePlan> {
        let mut change = Change::new(&job, home, &context)?;
        match change.survey(&job, home, &context, &control) {
            // The addresses in a script may be reachable from the workers alone.
            Err(Error::Interrupted(cause)) => change.plan.warnings.push(format!(
                "only the worker can check the job's tables: {cause}"
            )),
            result => result?,
        }
        change.describe();
        Ok(change.plan)
    });
    // A worker plans for the users of the console, and a server's error can quote a secret.
    let secrets = job.known_secrets();
    let mut plan = planned.map_err(|error| secrets.redact_error(error))?;
    plan.redact(&secrets);
    Ok(plan)
}

/// A planned start of a job.
pub(crate) struct Change {
    /// The flags, unless the job has applied them.
    pub(crate) flags: ChangeFlags,
    /// The manifest as it was read.
    pub(crate) read: Option<Manifest>,
    /// That manifest, or an empty one, with a lineage if the job is one of SQL.
    pub(crate) stored: Manifest,
    /// The manifest after the change, except for [`Matching::lineage`].
    pub(crate) next: Manifest,
    /// None for a dataflow or a connector.
    pub(crate) matching: Option<Matching>,
    pub(crate) savepoint: Option<(Savepoint, Description)>,
    /// The prefix that each restored state has in the savepoint, and its new one.
    restored: Vec<(Prefix, Prefix)>,
    /// What the replay reads, by source, and how it corrects the sinks, by destination.
    pub(super) inputs: BTreeMap<usize, Input>,
    pub(crate) repairs: BTreeMap<usize, Repair>,
    pub(crate) plan: ChangePlan,
    /// Whether an earlier release has planned the stored job by other rules.
    pub(crate) migrates: bool,
}

impl Change {
    /// Matches a job with its stored state. Only the cluster that holds the state is contacted.
    pub(crate) fn new(job: &Job, home: &Arc<Client>, context: &Context) -> Result<Self> {
        let (runtime, name) = (&context.runtime, &job.name);
        runtime.block_on(changelog::check_not_lost(home, name))?;
        let (read, staged) = runtime.block_on(changelog::read_manifest_and_staged(home, name))?;
        if read.is_none()
            && job.is_sql()
            && runtime.block_on(PendingReset::read(home, name))?.is_some()
        {
            return Err(
                format!("the reset of job '{name}' was interrupted; --reset completes it").into(),
            );
        }
        let mut stored = read.clone().unwrap_or_else(Manifest::empty);
        stored.dropped.extend(staged);
        Self::of_manifest(job, read, stored, home, context)
    }

    /// Returns the start that would follow a reset which leaves this manifest.
    pub(crate) fn after_reset(
        job: &Job,
        left: Manifest,
        home: &Arc<Client>,
        context: &Context,
    ) -> Result<Self> {
        Self::of_manifest(job, Some(left.clone()), left, home, context)
    }

    fn of_manifest(
        job: &Job,
        read: Option<Manifest>,
        stored: Manifest,
        home: &Arc<Client>,
        context: &Context,
    ) -> Result<Self> {
        let (runtime, name) = (&context.runtime, &job.name);
        stored.check_format(name)?;
        let mut change = Self {
            migrates: stored.precedes_exact_statements()
                && job.plan.has_exact_sink()
                && !stored.lineage.as_ref().is_some_and(|it| it.is_reset),
            flags: if stored.has_applied(job.change.id) {
                ChangeFlags::default()
            } else {
                job.change.clone()
            },
            read,
            stored,
            next: job.manifest(),
            matching: None,
            savepoint: None,
            restored: Vec::new(),
            inputs: BTreeMap::new(),
            repairs: BTreeMap::new(),
            plan: ChangePlan::default(),
        };
        if !job.is_sql() {
            change.match_by_names(name);
            return Ok(change);
        }

        if change.stored.lineage.is_none() {
            change.infer_lineage(job, home, context)?;
        }
        if change.migrates {
            change.migrate_lineage(&job.plan);
        }
        if let Some(text) = change.flags.from_savepoint.clone() {
            let savepoint = Savepoint::parse(&text, name)?;
            crate::job::check_name(&savepoint.job)?;
            let description = runtime
                .block_on(savepoint.describe(home))?
                .ok_or_else(|| savepoint.missing())?;
            description.manifest.check_format(&savepoint.job)?;
            change.match_savepoint(job, &savepoint, &description)?;
            change.savepoint = Some((savepoint, description));
        } else {
            change.match_stored(job, Scope::Changes);
            change.check_times(job);
            change.check_offsets(job);
        }
        let losses = change.matched().losses.clone();
        if !change.flags.allow_drop && change.plan.settle(name, losses, false, DROP_REMEDY) {
            change.plan.consents.insert(Consent::AllowDrop);
        }
        Ok(change)
    }

    /// Returns the matching of a SQL job.
    pub(crate) fn matched(&self) -> &Matching {
        self.matching.as_ref().expect("only SQL jobs get here")
    }

    pub(crate) fn stored_lineage(&self) -> &Lineage {
        self.stored
            .lineage
            .as_ref()
            .expect("only SQL jobs get here")
    }

    /// Whether the job has a stored manifest.
    pub(crate) fn has_stored(&self) -> bool {
        self.read.is_some()
    }

    /// Whether it was planned against this manifest.
    pub(crate) fn is_based_on(&self, stored: Option<&Manifest>) -> bool {
        to_json(&self.read) == to_json(&stored)
    }

    /// Whether the new version must be prepared, and then replace the old one in one transaction.
    pub(crate) fn needs_switch(&self) -> bool {
        self.matching.as_ref().is_some_and(Matching::replays)
            || self.savepoint.is_some()
            || self.flags.rewind.is_some()
    }

    /// Whether the new version lacks a destination of the stored one.
    pub(crate) fn removes_sink(&self) -> bool {
        self.matching.as_ref().is_some_and(|matching| {
            let is_kept = |id: &String| matching.sinks.iter().any(|it| it.destination.id == *id);
            let mut stored = self.stored_lineage().sinks.iter();
            stored.any(|(id, it)| !it.is_retired && !is_kept(id))
        })
    }

    /// Returns the sources that only one version can read at a time.
    pub(crate) fn exclusive_sources(&self) -> Vec<usize> {
        let Matching { plan, sources, .. } = self.matched();
        let is_exclusive = |at: &usize| {
            connector_of(&plan.sources[*at].table.options).is_ok_and(|it| !it.can_go_back())
        };
        (0..sources.len())
            .filter(|at| sources[*at] != Reading::Unused)
            .filter(is_exclusive)
            .collect()
    }

    /// Returns where the replay starts, by source.
    pub(crate) fn starts(&self) -> impl Iterator<Item = (usize, &Positions)> {
        self.inputs.iter().map(|(at, input)| (*at, &input.starts))
    }

    /// Returns the prefix of each state that is prepared for the job, and its prefix in the job.
    pub(crate) fn prepared_states(&self) -> Vec<(Prefix, Prefix)> {
        let matching = self.matched();
        let states = matching
            .states
            .iter()
            .zip(matching.plan.states())
            .zip(&matching.lineage.states);
        let rebuilt = states.filter(|((it, _), _)| it.fate == Fate::Rebuilt);
        rebuilt
            .map(|((_, own), record)| (own.prefix, record.prefix))
            .chain(self.restored.clone())
            .collect()
    }

    /// Gives the prepared states prefixes that no other attempt uses.
    pub(crate) fn choose_unique_prefixes(&mut self) {
        let (mut taken, prepared) = (self.manifest().prefixes(), self.prepared_states());
        let states = self
            .matching
            .iter_mut()
            .flat_map(|it| &mut it.lineage.states);
        for state in states.filter(|state| prepared.iter().any(|it| it.1 == state.prefix)) {
            let unique = take_prefix(fastrand::u32(1 << 24..255 << 24).to_be_bytes(), &mut taken);
            self.restored
                .iter_mut()
                .filter(|it| it.1 == state.prefix)
                .for_each(|it| it.1 = unique);
            state.prefix = unique;
        }
    }

    /// Returns the manifest to store when the new version runs.
    pub(crate) fn manifest(&self) -> Manifest {
        let mut next = self.next.clone();
        if let Some(matching) = &self.matching {
            let mut lineage = matching.lineage.clone();
            lineage
                .applied
                .extend((self.flags.id != 0).then_some(self.flags.id));
            lineage
                .applied
                .drain(..lineage.applied.len().saturating_sub(APPLIED_MAX));
            next.set_lineage(lineage);
        }
        next.after(&self.stored)
    }

    /// The code of a dataflow can have any effect, so its input is never replayed.
    fn match_by_names(&mut self, job: &str) {
        let changes = self.next.changes(self.read.as_ref(), false);
        let refusal = self.next.continue_from(self.read.as_ref(), job).err();
        self.plan.refusal = refusal.map(|it| it.to_string());
        let dropped = changes
            .iter()
            .filter(|(action, _)| *action == "drop" && !self.flags.allow_drop);
        let losses = dropped.map(|(_, name)| format!("state '{name}' would be dropped"));
        if self.plan.settle(job, losses.collect(), false, DROP_REMEDY) {
            self.plan.consents.insert(Consent::AllowDrop);
        }
        if self.flags.acts_without_edit() {
            self.plan.refuse(job, "only SQL jobs can be rebuilt, rewound or started from a savepoint; --reset starts over");
        }
        changes
            .into_iter()
            .for_each(|(action, name)| self.plan.add(action, name));
    }

    pub(super) fn match_stored(&mut self, job: &Job, scope: Scope) {
        let scope = match &self.flags {
            flags if flags.no_replay || self.read.is_none() => Scope::Nothing,
            flags if flags.rebuild || flags.rewind.is_some() => Scope::Everything,
            _ => scope,
        };
        let (matching, next) = job
            .manifest()
            .matched(&self.stored, scope)
            .expect("it is a SQL job");
        (self.matching, self.next) = (Some(matching), next);
    }

    /// Takes the sources and states of a savepoint, and the job's own history of its sinks.
    fn match_savepoint(
        &mut self,
        job: &Job,
        savepoint: &Savepoint,
        description: &Description,
    ) -> Result<()> {
        let (mut saved, current) = (description.manifest.clone(), self.stored_lineage().clone());
        let lineage = saved.lineage.get_or_insert_default();
        lineage.sources.retain(|_, it| it.index.is_some());
        (lineage.sinks, lineage.applied) = (current.sinks, current.applied);
        let lineage = lineage.clone();
        let (mut matching, next) = job
            .manifest()
            .matched(&saved, Scope::Nothing)
            .expect("it is a SQL job");

        let (mut taken, mut lacks) = (self.stored.prefixes(), Vec::new());
        let has_same_script = lineage.script == matching.lineage.script;
        for (state, record) in matching.states.iter().zip(&mut matching.lineage.states) {
            let (from, to) = (record.prefix, take_prefix(record.prefix, &mut taken));
            record.prefix = to;
            self.restored
                .extend((state.fate == Fate::Kept).then_some((from, to)));
            if !lineage
                .states
                .iter()
                .any(|it| it.prefix == from && (has_same_script || it.contents == record.contents))
            {
                lacks.push(format!("{savepoint} does not have state '{}'", record.name));
            }
        }
        for sink in matching
            .sinks
            .iter_mut()
            .filter(|it| it.destination.is_updating)
        {
            let record = matching
                .lineage
                .sinks
                .get_mut(&sink.destination.id)
                .expect("it was matched");
            (record.keys, sink.keeps_keys, sink.is_outdated) = (None, false, true);
            match record
                .contents
                .is_some_and(|it| description.rows_for(&sink.destination.id, it).is_some())
            {
                true => sink.treatment = Treatment::Repaired,
                false => lacks.push(format!(
                    "{savepoint} does not have the rows of `{}`",
                    sink.destination.table(&job.plan).name
                )),
            }
        }
        let remedy = "Start with the queries that the job had then, and edit them afterwards. --no-replay goes on without what is missing";
        if self
            .plan
            .settle(&job.name, lacks, self.flags.no_replay, remedy)
        {
            self.plan.consents.insert(Consent::NoReplay);
        }
        for table in job.plan.sources.iter().map(|it| &it.table) {
            if !connector_of(&table.options)?.can_go_back() {
                self.plan.refuse(&job.name, &format!("`{}` cannot go back to an earlier position; --rebuild reads the table again", table.name));
            }
        }
        (self.matching, self.next) = (Some(matching), next);
        Ok(())
    }

    /// Checks that the sources still have the input, and that the sinks can be corrected.
    pub(crate) fn survey(
        &mut self,
        job: &Job,
        home: &Arc<Client>,
        context: &Context,
        control: &Control,
    ) -> Result<()> {
        self.survey_replay(job, home, context, control)?;
        if let Some(refusal) = self.plan.refusal.as_mut().filter(|_| self.migrates) {
            *refusal += MIGRATION;
        }
        Ok(())
    }

    fn survey_replay(
        &mut self,
        job: &Job,
        home: &Arc<Client>,
        context: &Context,
        control: &Control,
    ) -> Result<()> {
        if self.matching.is_none() || self.plan.refusal.is_some() {
            return Ok(());
        }
        self.survey_inputs(context)?;
        if self
            .inputs
            .values()
            .any(|it| it.is_compacted || !it.doubts.is_empty())
        {
            self.match_stored(job, Scope::ChangesFromRemains);
            self.survey_inputs(context)?;
        }
        self.check_going_back(job, context)?;
        let is_reset = self.stored_lineage().is_reset;
        if !is_reset && self.savepoint.is_none() {
            let mut doubts = Vec::from_iter(self.inputs.values().flat_map(|it| it.doubts.clone()));
            doubts.extend(
                self.matched()
                    .sinks
                    .iter()
                    .filter_map(|it| self.doubt_about(it)),
            );
            if doubts.is_empty()
                || job.takeover.allow_inexact
                || !self.goes_on_without_replay(job, &doubts[0])
            {
                let remedy = self.remedy();
                if self
                    .plan
                    .settle(&job.name, doubts, job.takeover.allow_inexact, &remedy)
                    && !self.flags.rebuild
                    && self.flags.rewind.is_none()
                {
                    self.plan.consents.insert(Consent::NoReplay);
                }
            }
        }

        let stops_first = !self.exclusive_sources().is_empty();
        let matching = self.matching.as_mut().expect("that was checked");
        let ids = matching.plan.source_ids();
        for (at, input) in self
            .inputs
            .iter()
            .filter(|(at, _)| matching.sources[**at] == Reading::Fresh)
        {
            matching
                .lineage
                .sources
                .entry(ids[*at].clone())
                .or_default()
                .origins = Origins::Known(input.starts.clone());
        }
        let check = SinkCheck {
            plan: &matching.plan,
            home,
            context,
            control,
        };
        for (index, sink) in matching.sinks.iter().enumerate() {
            if sink.treatment == Treatment::Repaired {
                let record = matching
                    .lineage
                    .sinks
                    .entry(sink.destination.id.clone())
                    .or_default();
                // The reset has settled this.
                let settled = match (
                    record.is_shared,
                    sink.stored.as_ref().is_some_and(|it| it.owns_all_keys),
                ) {
                    (true, _) => Some(OtherRows::Keep),
                    (false, owns_all_keys) => owns_all_keys.then_some(OtherRows::Delete),
                };
                let other_rows = self.flags.other_rows.or(settled.filter(|_| is_reset));
                record.is_shared = other_rows.map_or(record.is_shared, |it| it == OtherRows::Keep);
                let repair = check.repair(sink, other_rows, is_reset, &mut self.plan)?;
                record.owned_until.clone_from(&repair.owned_until);
                if self.savepoint.is_some() && record.has_unrecorded_rows && repair.checks_keys {
                    self.plan.refuse(&job.name, &format!("the job has not recorded which rows of `{}` are its own; --other-rows delete sets the whole table back", repair.old.table.name));
                    self.plan.consents.insert(Consent::DeleteOtherRows);
                } else if repair.deletes {
                    record.has_unrecorded_rows = false;
                } else if other_rows.is_some() && !repair.identities.new.is_key {
                    // A row that the sink already has is not written again.
                    record.has_unrecorded_rows = true;
                }
                // Otherwise the replay finds out in time whether there is anything to delete.
                if let Some(guard) = repair.guard.as_ref().filter(|_| stops_first)
                    && !check.has_only_own_keys(guard)?
                {
                    self.plan.refuse(&job.name, &guard.refusal);
                    self.plan.consents.extend(Consent::OTHER_ROWS);
                }
                self.repairs.insert(index, repair);
            } else if !self.flags.no_replay {
                check.stored_shape(sink, &mut self.plan)?;
            }
        }
        Ok(())
    }

    /// Keeps all states despite a `doubt` about the replay, if the edit leaves them usable.
    fn goes_on_without_replay(&mut self, job: &Job, doubt: &str) -> bool {
        let strict = (self.matching.take(), self.next.clone());
        self.match_stored(job, Scope::Essentials);
        if self.needs_switch() {
            (self.matching, self.next) = strict;
            return false;
        }
        self.inputs.clear();
        self.plan.warnings.push(format!(
            "the edit applies to new rows only, because {doubt}"
        ));
        true
    }

    fn survey_inputs(&mut self, context: &Context) -> Result<()> {
        let matching = self.matching.as_ref().expect("only SQL jobs get here");
        for (at, id) in matching.plan.source_ids().iter().enumerate() {
            if matching.sources[at] != Reading::Unused && !self.inputs.contains_key(&at) {
                let origins = &matching.lineage.sources[id].origins;
                self.inputs.insert(
                    at,
                    Input::survey(
                        &matching.plan,
                        &matching.prints,
                        at,
                        origins,
                        self.stored_lineage(),
                        context,
                    )?,
                );
            }
        }
        Ok(())
    }
}
