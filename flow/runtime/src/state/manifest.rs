//! The manifest of a job's stored state: its sources, sinks and states. It decides whether a
//! changed script can continue from that state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flow_connect::tables::{EMIT_STRATEGY, leftover, location};
use flow_plan::Plan;
use flow_state::Result;
use serde::{Deserialize, Serialize};

use super::lineage::{Lineage, Prefix};
use super::matching::{Fate, Matching, Scope, Treatment};
use super::tables::PublishedTables;
use super::version::Version;

/// The version of the changelog's keys and values.
///
/// Format 2 adds the state `OldRows`, and an index to the state `Rank`. A job of format 1 keeps its
/// entries. It starts `OldRows` in mid-stream, and indexes each key of a `Rank` when that changes.
///
/// Format 3 adds packs of rows to the state `Join`. The entries of earlier formats stay beside them.
///
/// In format 4, the prefixes of states and the ids of sources need not follow from their names.
///
/// Format 5 adds [exact statements](Plan::is_exact), exact sums and the states of views. Every job
/// gets it at its next start, after which the workers of releases before 0.6.0 refuse the job.
const FORMAT: u32 = 5;

/// The sources, sinks and states of a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manifest {
    format: u32,
    /// Topics or paths by source.
    pub(crate) sources: BTreeMap<String, String>,
    pub(crate) sinks: BTreeSet<String>,
    pub(crate) states: BTreeSet<StoredState>,
    /// Key prefixes of states that earlier versions had.
    pub(crate) dropped: BTreeSet<Prefix>,
    /// Key prefixes of states that were added when the job had already read rows.
    #[serde(default)]
    pub(crate) mid_stream: BTreeSet<Prefix>,
    /// Whether watermarks are `on-event` unless a table says otherwise, as they were in format 1.
    #[serde(default)]
    defaults_to_on_event: bool,
    /// The definitions of the tables that the script does not declare.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tables: Definitions,
    /// Dataflows, connectors and the jobs of releases up to 0.4.0 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lineage: Option<Lineage>,
    /// The SQL job that it describes.
    #[serde(skip)]
    version: Option<Version>,
    /// Whether the job continues with [`Plan::earlier`].
    #[serde(skip)]
    is_earlier: bool,
}

/// The name, schema and key prefix of one operator's state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StoredState {
    pub(crate) name: String,
    pub(crate) schema: String,
    pub(crate) prefix: Prefix,
}

impl Manifest {
    /// Describes a job with the definitions of its undeclared tables. `ends` are the input and the
    /// output of a connector file.
    pub(crate) fn of_job(
        version: Version,
        tables: &Definitions,
        ends: Option<[String; 2]>,
    ) -> Self {
        let plan = Arc::clone(&version.plan);
        let states = plan.states().into_iter();
        let mut manifest = Self {
            sources: plan
                .source_ids()
                .into_iter()
                .zip(plan.sources.iter().map(|it| location(&it.table)))
                .collect(),
            sinks: plan
                .sinks
                .iter()
                .map(|sink| location(&sink.table))
                .collect(),
            states: states
                .map(|it| StoredState {
                    name: it.name,
                    schema: it.schema,
                    prefix: it.prefix,
                })
                .collect(),
            tables: tables.clone(),
            version: (ends.is_none() && !plan.is_dataflow()).then_some(version),
            ..Self::empty()
        };
        if let Some([from, to]) = ends {
            manifest.sources.insert("input".to_owned(), from);
            manifest.sinks.insert(to);
        }
        manifest
    }

    /// Describes a job that has stored nothing.
    pub(crate) fn empty() -> Self {
        Self {
            format: FORMAT,
            sources: BTreeMap::new(),
            sinks: BTreeSet::new(),
            states: BTreeSet::new(),
            dropped: BTreeSet::new(),
            mid_stream: BTreeSet::new(),
            defaults_to_on_event: false,
            tables: Definitions::new(),
            lineage: None,
            version: None,
            is_earlier: false,
        }
    }

    /// Adapts the plan that this manifest describes to the history of its job.
    pub fn apply_to(&self, plan: &mut Plan) {
        if let Some(earlier) = plan.earlier.take().filter(|_| self.is_earlier) {
            *plan = *earlier;
        }
        if let Some(lineage) = &self.lineage {
            let ids = lineage
                .sources
                .iter()
                .filter_map(|(id, it)| Some((it.index?, id.clone())));
            plan.set_source_ids(BTreeMap::from_iter(ids).into_values().collect());
            for (state, record) in plan.named_states.iter_mut().zip(&lineage.states) {
                state.prefix = record.prefix;
            }
        }
        for prefix in &self.mid_stream {
            plan.start_in_mid_stream(*prefix);
        }
        self.apply_emit_strategy(plan);
    }

    pub(crate) fn apply_emit_strategy(&self, plan: &mut Plan) {
        for source in &mut plan.sources {
            if self.defaults_to_on_event && source.table.options.get(EMIT_STRATEGY).is_none() {
                source.watermark_interval_ms = None;
            }
        }
    }

    /// Whether the job has a sink at this [`location`].
    pub fn writes(&self, location: &str) -> bool {
        self.sinks.contains(location)
    }

    /// Whether the job is a source connector that writes this topic, as far as its name tells.
    pub(crate) fn is_source_of(&self, topic: &str) -> bool {
        let input = self.sources.get("input").map_or("", String::as_str);
        let (kind, subject) = input.split_once(' ').unwrap_or((input, ""));
        let has_topic_per_table = subject.starts_with("with a topic for each of");
        let writes = |name: &str| self.writes(&format!("topic '{name}'"));
        let mut prefixes = topic.match_indices('.').map(|it| &topic[..it.0]);
        kind.ends_with("-source")
            && (writes(topic) || (has_topic_per_table && prefixes.any(writes)))
    }

    /// Whether the job has applied the command with this id.
    pub fn has_applied(&self, id: u64) -> bool {
        self.lineage
            .as_ref()
            .is_some_and(|it| it.applied.contains(&id))
    }

    /// Whether the manifest says how the job's results were computed.
    pub fn has_lineage(&self) -> bool {
        self.lineage.is_some()
    }

    /// Whether the job has a source at this [`location`].
    pub fn reads(&self, location: &str) -> bool {
        self.sources.values().any(|it| it == location)
    }

    /// Describes what the job's sources leave in other systems when it is deleted.
    pub fn leftover(&self, job: &str) -> Option<String> {
        let connectors = || self.sources.values().filter_map(|it| it.split(' ').next());
        leftover(job, |name| connectors().any(|it| it == name))
    }

    /// Whether it is from before [exact statements](Plan::is_exact), or has had none in release 0.6.0.
    pub(crate) fn precedes_exact_statements(&self) -> bool {
        self.format < 5
    }

    pub(crate) fn is_stateless(&self) -> bool {
        self.states.is_empty()
    }

    /// Returns the prefixes under which the job has or had entries.
    pub(crate) fn prefixes(&self) -> BTreeSet<Prefix> {
        self.states
            .iter()
            .map(|it| it.prefix)
            .chain(self.dropped.clone())
            .collect()
    }

    /// What an upgrade from `stored` does with each state.
    pub fn changes(&self, stored: Option<&Self>, reset: bool) -> Vec<(&'static str, String)> {
        let matched = stored
            .filter(|_| !reset)
            .and_then(|it| self.matched(it, Scope::Changes));
        if let Some((matching, _)) = matched {
            let states = matching.states.iter().zip(matching.lineage.states);
            let own = states.map(|(state, record)| match state.fate {
                Fate::Kept => ("keep", record.name),
                Fate::Rebuilt => ("rebuild", record.name),
                Fate::Empty => ("create", record.name),
            });
            return own
                .chain(matching.dropped.into_iter().map(|name| ("drop", name)))
                .collect();
        }
        let action = |state| match stored {
            None => "create",
            Some(stored) if !reset && stored.states.contains(state) => "keep",
            Some(_) => "rebuild",
        };
        let old = stored.iter().flat_map(|stored| &stored.states);
        let dropped = old
            .filter(|old| self.states.iter().all(|state| state.name != old.name))
            .map(|state| ("drop", state));
        self.states
            .iter()
            .map(|state| (action(state), state))
            .chain(dropped)
            .map(|(action, state)| (action, state.name.clone()))
            .collect()
    }

    pub(crate) fn check_format(&self, job: &str) -> Result<()> {
        if self.format > FORMAT {
            return Err(format!("the state of job '{job}' has format {}, and this version reads up to {FORMAT}; upgrade thalweg-flow", self.format).into());
        }
        Ok(())
    }

    /// The manifest to store when this version continues from `stored` without a replay, or why it
    /// cannot.
    pub fn continue_from(&self, stored: Option<&Self>, job: &str) -> Result<Self> {
        let Some(stored) = stored else {
            return Ok(self.clone());
        };
        stored.check_format(job)?;
        let (next, conflict) = match self.matched(stored, Scope::Essentials) {
            Some((matching, next)) => {
                let conflict = next
                    .conflict_of_tables(stored)
                    .or_else(|| need_of_replay(&matching));
                (next, conflict)
            }
            None => {
                let new = self.states.difference(&stored.states).next();
                let new = new.map(|state| format!("state '{}' is new or has changed", state.name));
                (
                    self.clone().after(stored),
                    self.conflict_of_tables(stored).or(new),
                )
            }
        };
        match conflict {
            Some(conflict) => Err(format!(
                "job '{job}' has stored state that this script cannot continue from: {conflict}. \
                 Use --name to run it as another job, or --reset to discard the state and start over"
            ).into()),
            None => Ok(next),
        }
    }

    /// Matches a SQL job with `stored`. Also returns the manifest to store after the change.
    pub(crate) fn matched(&self, stored: &Self, scope: Scope) -> Option<(Matching, Self)> {
        let mut version = self.version.clone()?;
        let is_only_earlier = |schema: &String| {
            let has = |manifest: &Self| manifest.states.iter().any(|it| it.schema == *schema);
            has(stored) && !has(self)
        };
        let earlier = version
            .plan
            .earlier
            .clone()
            .filter(|it| it.states().iter().any(|it| is_only_earlier(&it.schema)));
        let is_earlier = earlier.is_some();
        version.plan = earlier.map_or(version.plan, Arc::from);

        let lineage = stored.lineage_for(&version.plan, &PublishedTables::new());
        let matching = Matching::new(
            &version,
            &lineage,
            scope,
            stored.prefixes(),
            stored.format == 1,
        );
        let mut next = Self {
            is_earlier,
            ..Self::of_job(version, &self.tables, None)
        };
        next.set_lineage(matching.lineage.clone());
        Some((matching, next.after(stored)))
    }

    /// Takes the states and the sources of `lineage`.
    pub(crate) fn set_lineage(&mut self, lineage: Lineage) {
        let states = lineage.states.iter().cloned();
        self.states = states
            .map(|it| StoredState {
                name: it.name,
                schema: it.schema,
                prefix: it.prefix,
            })
            .collect();
        let sources = lineage.sources.iter().filter(|(_, it)| it.index.is_some());
        self.sources = sources
            .map(|(id, it)| (id.clone(), it.location.clone()))
            .collect();
        // Format 1 must stay recognizable until its states have been migrated.
        if self.format > 1 {
            self.format = self.format.max(FORMAT);
        }
        self.mid_stream = lineage
            .states
            .iter()
            .filter(|it| it.is_mid_stream)
            .map(|it| it.prefix)
            .collect();
        self.lineage = Some(lineage);
    }

    /// Marks the entries of `stored` that this version does not use for deletion.
    pub(crate) fn after(mut self, stored: &Self) -> Self {
        self.dropped = stored.prefixes();
        self.dropped
            .retain(|prefix| self.states.iter().all(|it| it.prefix != *prefix));
        self.defaults_to_on_event |= stored.format == 1 || stored.defaults_to_on_event;
        self
    }

    fn conflict_of_tables(&self, stored: &Self) -> Option<String> {
        if let Some(sink) = stored
            .sinks
            .first()
            .filter(|_| self.sinks.is_disjoint(&stored.sinks))
        {
            return Some(format!("the stored job writes to {sink}"));
        }
        // A source that replaces another may be the same data under a new name, which would be read
        // twice.
        let missing_in = |a: &Self, b: &Self| {
            a.sources
                .iter()
                .find(|(id, place)| b.sources.get(*id) != Some(place))
                .map(|(id, place)| format!("`{id}` from {place}"))
        };
        let inputs = stored.sources.get("input").zip(self.sources.get("input"));
        if let (Some(old), Some(new)) = (missing_in(stored, self), missing_in(self, stored))
            && !inputs.is_some_and(|(old, new)| only_adds_tables(old, new))
        {
            return Some(format!("the stored job reads {old}, and this one {new}"));
        }
        self.conflict_of_scans(stored)
    }

    /// Each scan of one table has its own offsets, and only their order may tell them apart.
    pub(crate) fn conflict_of_scans(&self, stored: &Self) -> Option<String> {
        let is_in_both =
            |id: &str| self.sources.contains_key(id) && stored.sources.contains_key(id);
        self.sources
            .keys()
            .chain(stored.sources.keys())
            .find_map(|id| {
                let (table, _) = id.rsplit_once('#')?;
                (is_in_both(table) && !is_in_both(id))
                    .then(|| format!("the number of scans of `{table}` has changed"))
            })
    }
}

/// Whether the `new` input of a CDC connector has all tables of the `old` one. The connector then
/// reads just the added ones.
fn only_adds_tables(old: &str, new: &str) -> bool {
    let lists = old.split_once(" tables ").zip(new.split_once(" tables "));
    lists.is_some_and(|((old_kind, old), (new_kind, new))| {
        let is_kept = |table| new.split(", ").any(|it| it == table);
        old_kind == new_kind && old.split(", ").all(is_kept)
    })
}

/// Says why a version cannot run without a replay.
fn need_of_replay(matching: &Matching) -> Option<String> {
    let mut states = matching.states.iter().zip(&matching.lineage.states);
    if let Some((_, record)) = states
        .find(|(it, _)| it.fate != Fate::Kept && (it.fate == Fate::Rebuilt || matching.replays()))
    {
        return Some(format!("state '{}' is new or has changed", record.name));
    }
    let sink = matching
        .sinks
        .iter()
        .find(|it| it.treatment != Treatment::Untouched)?;
    Some(format!("the rows of {} have changed", sink.destination.id))
}

/// Each answer of a catalog, by its question. Both are part of stored jobs.
pub type Definitions = BTreeMap<String, String>;
