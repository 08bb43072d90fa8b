//! The manifest of a job's stored state: its sources, sinks and states. It decides whether a
//! changed script can continue from that state.

use std::collections::{BTreeMap, BTreeSet};

use flow_connect::tables::{EMIT_STRATEGY, location, source_ids};
use flow_plan::{Keyed, Operator, Plan, UnknownRows};
use flow_state::Result;
use serde::{Deserialize, Serialize};

/// The version of the changelog's keys and values.
///
/// Format 2 adds the state `OldRows`, and an index to the state `Rank`. A job of format 1 keeps its
/// entries. It starts `OldRows` in mid-stream, and indexes each key of a `Rank` when that changes.
///
/// Format 3 adds packs of rows to the state `Join`. The entries of earlier formats stay beside them.
const FORMAT: u32 = 3;

/// The sources, sinks and states of a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manifest {
    format: u32,
    /// Topics or paths by source.
    sources: BTreeMap<String, String>,
    sinks: BTreeSet<String>,
    states: BTreeSet<State>,
    /// Key prefixes of states that earlier versions had.
    pub(crate) dropped: BTreeSet<[u8; 4]>,
    /// Key prefixes of states that were added when the job had already read rows.
    #[serde(default)]
    mid_stream: BTreeSet<[u8; 4]>,
    /// Whether watermarks are `on-event` unless a table says otherwise, as they were in format 1.
    #[serde(default)]
    defaults_to_on_event: bool,
    /// The definitions of the tables that the script does not declare.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[doc(hidden)]
    pub tables: Definitions,
    /// The `OldRows` states of the plan.
    #[serde(skip)]
    old_rows: BTreeMap<[u8; 4], UnknownRows>,
    /// The manifest of [`Plan::earlier`].
    #[serde(skip)]
    earlier: Option<Box<Manifest>>,
    /// Whether the job continues with [`Plan::earlier`].
    #[serde(skip)]
    is_earlier: bool,
}

/// The name, schema and key prefix of one operator's state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct State {
    name: String,
    schema: String,
    prefix: [u8; 4],
}

impl Manifest {
    /// Describes a plan.
    pub fn of(plan: &Plan) -> Self {
        let old_rows =
            plan.states()
                .into_iter()
                .filter_map(|state| match plan.nodes[state.node].operator {
                    Operator::Keyed {
                        logic: Keyed::OldRows(old_rows),
                        ..
                    } => Some((state.prefix, old_rows.unknown)),
                    _ => None,
                });
        Self {
            format: FORMAT,
            sources: source_ids(plan)
                .into_iter()
                .zip(plan.sources.iter().map(|source| location(&source.table)))
                .collect(),
            sinks: plan
                .sinks
                .iter()
                .map(|sink| location(&sink.table))
                .collect(),
            states: plan
                .states()
                .into_iter()
                .map(|state| State {
                    name: state.name,
                    schema: state.schema,
                    prefix: state.prefix,
                })
                .collect(),
            dropped: BTreeSet::new(),
            mid_stream: BTreeSet::new(),
            defaults_to_on_event: false,
            tables: Definitions::new(),
            old_rows: old_rows.collect(),
            earlier: plan.earlier.as_deref().map(|earlier| {
                Box::new(Self {
                    is_earlier: true,
                    ..Self::of(earlier)
                })
            }),
            is_earlier: false,
        }
    }

    /// Adapts the plan that this manifest describes to the history of its job.
    pub fn apply_to(&self, plan: &mut Plan) {
        if let Some(earlier) = plan.earlier.take().filter(|_| self.is_earlier) {
            *plan = *earlier;
        }
        for prefix in &self.mid_stream {
            plan.start_in_mid_stream(*prefix);
        }
        for source in &mut plan.sources {
            if self.defaults_to_on_event && source.table.options.get(EMIT_STRATEGY).is_none() {
                source.watermark_interval_ms = None;
            }
        }
    }

    /// Whether the job has a sink at this [`location`].
    #[doc(hidden)]
    pub fn writes(&self, location: &str) -> bool {
        self.sinks.contains(location)
    }

    /// Whether the job has a source at this [`location`].
    pub(crate) fn reads(&self, location: &str) -> bool {
        self.sources.values().any(|it| it == location)
    }

    pub(crate) fn is_stateless(&self) -> bool {
        self.states.is_empty()
    }

    /// Whether a state that `stored` lacks can start empty. That is so if no operator counts on it.
    fn may_add(&self, state: &State, stored: &Self) -> bool {
        let is_optional =
            |unknown: &UnknownRows| stored.format == 1 || *unknown != UnknownRows::NeverAdded;
        self.old_rows.get(&state.prefix).is_some_and(is_optional)
            && !stored.dropped.contains(&state.prefix)
    }

    /// Describes a job with the definitions of its undeclared tables. `ends` are the input and the
    /// output of a connector file.
    pub(crate) fn of_job(plan: &Plan, tables: &Definitions, ends: Option<[String; 2]>) -> Self {
        let mut manifest = Self::of(plan);
        manifest.tables.clone_from(tables);
        if let Some(earlier) = &mut manifest.earlier {
            earlier.tables.clone_from(tables);
        }
        if let Some([from, to]) = ends {
            manifest.sources.insert("input".to_owned(), from);
            manifest.sinks.insert(to);
        }
        manifest
    }

    /// What an upgrade from `stored` does with each state.
    pub fn changes(&self, stored: Option<&Self>, reset: bool) -> Vec<(&'static str, String)> {
        if let Some(earlier) = stored
            .filter(|_| !reset)
            .and_then(|stored| self.earlier_for(stored))
        {
            return earlier.changes(stored, reset);
        }
        let action = |state| match stored {
            None => "create",
            Some(stored) if !reset && stored.states.contains(state) => "keep",
            Some(stored) if !reset && self.may_add(state, stored) => "create",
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

    /// The manifest to store when this version continues from `stored`, or why it cannot.
    pub fn continue_from(&self, stored: Option<&Self>, job: &str) -> Result<Self> {
        let Some(stored) = stored else {
            return Ok(self.clone());
        };
        if stored.format > FORMAT {
            return Err(format!("the state of job '{job}' has format {}, and this version reads up to {FORMAT}; upgrade thalweg-flow", stored.format).into());
        }
        if let Some(earlier) = self.earlier_for(stored) {
            return earlier.continue_from(Some(stored), job);
        }
        if let Some(conflict) = self.conflict(stored) {
            return Err(format!(
                "job '{job}' has stored state that this script cannot continue from: {conflict}. \
                 Use --name to run it as another job, or --reset to discard the state and start over"
            ).into());
        }
        let mut dropped = stored.dropped.clone();
        dropped.extend(
            stored
                .states
                .difference(&self.states)
                .map(|state| state.prefix),
        );
        let is_mid_stream = |state: &&State| {
            !stored.states.contains(state) || stored.mid_stream.contains(&state.prefix)
        };
        Ok(Self {
            dropped,
            mid_stream: self
                .states
                .iter()
                .filter(is_mid_stream)
                .map(|state| state.prefix)
                .collect(),
            defaults_to_on_event: stored.format == 1 || stored.defaults_to_on_event,
            ..self.clone()
        })
    }

    /// The manifest of the earlier plan, if that is the one that fits the stored state.
    fn earlier_for(&self, stored: &Self) -> Option<&Self> {
        self.earlier
            .as_deref()
            .filter(|earlier| earlier.conflict(stored).is_none())
    }

    fn conflict(&self, stored: &Self) -> Option<String> {
        if self.sinks.is_disjoint(&stored.sinks) {
            return stored
                .sinks
                .first()
                .map(|sink| format!("the stored job writes to {sink}"));
        }
        // A source that replaces another may be the same data under a new name, which would be read
        // twice.
        let missing_in = |a: &Self, b: &Self| {
            a.sources
                .iter()
                .find(|(id, place)| b.sources.get(*id) != Some(place))
                .map(|(id, place)| format!("`{id}` from {place}"))
        };
        if let (Some(old), Some(new)) = (missing_in(stored, self), missing_in(self, stored)) {
            return Some(format!("the stored job reads {old}, and this one {new}"));
        }
        // Several scans of one table are told apart by their order only, and each has its own
        // offsets.
        for id in self.sources.keys().chain(stored.sources.keys()) {
            let is_in_both =
                |id: &str| self.sources.contains_key(id) && stored.sources.contains_key(id);
            if let Some((table, _)) = id
                .rsplit_once('#')
                .filter(|(table, _)| is_in_both(table) && !is_in_both(id))
            {
                return Some(format!("the number of scans of `{table}` has changed"));
            }
        }
        self.states
            .difference(&stored.states)
            .find(|state| !self.may_add(state, stored))
            .map(|state| format!("state '{}' is new or has changed", state.name))
    }
}

/// Each answer of a catalog, by its question. Both are part of stored jobs.
pub type Definitions = BTreeMap<String, String>;
