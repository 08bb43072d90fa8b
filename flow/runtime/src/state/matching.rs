//! Matches a version of a job with what the job has stored, and decides what a replay must compute.
//!
//! A replay computes new states and changed updating sinks, and for that everything that feeds
//! them. Where it may not reproduce a stored state, its result replaces that state, and so it must
//! also compute everything that this state feeds.

use std::collections::BTreeSet;
use std::sync::Arc;

use flow_connect::tables::{capabilities, location};
use flow_connector_api::table::Output;
use flow_kafka::table::{is_kafka, owns_topic};
use flow_plan::{Fingerprint, Keyed, Operator, Plan, Table, UnknownRows, digest};

use super::lineage::{Lineage, Origins, Prefix, SinkRecord, SourceRecord, StateRecord};
use super::shape::Shape;
use super::stand_ins::StandIns;
use super::version::{Destination, Version};

/// The number of earlier definitions that a job remembers of a sink.
const SHAPES_MAX: usize = 16;

/// How much of the stored results a change computes again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Nothing: each state is kept if its entries can be read, and otherwise starts empty.
    Nothing,
    /// What has changed, except that a new watermark, a longer time to live, and a new filter
    /// before append-only sinks apply to new rows.
    Essentials,
    /// What has changed.
    Changes,
    /// What has changed, from an input that no longer has all the records that the job has read.
    ChangesFromRemains,
    Everything,
}

/// How a replay reads a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    Unused,
    /// From where the job began up to its offsets.
    Held,
    /// The job has not read it. The job continues where the replay has caught up.
    Fresh,
    /// It has no log, so it is read as if it were fresh.
    Again,
}

/// What becomes of a state of the new version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Kept,
    Rebuilt,
    Empty,
}

/// What a destination gets of a replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Treatment {
    /// The replay does not compute its rows.
    Untouched,
    Muted,
    /// It gets the difference between its rows and those of the replay.
    Repaired,
    /// It is new and append-only, or its topic is created again, and it gets all rows.
    Filled,
}

/// A destination of the new version.
pub(crate) struct SinkMatch {
    pub(crate) destination: Destination,
    pub(crate) stored: Option<SinkRecord>,
    pub(crate) treatment: Treatment,
    /// Whether both versions give it the same rows for the input that the job has read.
    pub(crate) is_current: bool,
    /// Whether its rows are not those that the new version gives.
    pub(crate) is_outdated: bool,
    /// Whether both versions have the same primary keys, so that no row needs to be deleted.
    pub(crate) keeps_keys: bool,
}

/// A state of the new version.
pub(crate) struct StateMatch {
    pub(crate) node: usize,
    pub(crate) fate: Fate,
    /// The index of the stored state that it can continue from.
    stored: Option<usize>,
    /// Whether that state has lost late or expired rows that the new version would have kept.
    lacks_rows: bool,
}

/// The outcome for each source, state and destination of a version.
pub(crate) struct Matching {
    /// The plan, with the stored ids of its sources.
    pub(crate) plan: Arc<Plan>,
    pub(crate) prints: Vec<Fingerprint>,
    pub(crate) sources: Vec<Reading>,
    pub(crate) states: Vec<StateMatch>,
    pub(crate) sinks: Vec<SinkMatch>,
    /// What to store once the version runs.
    pub(crate) lineage: Lineage,
    /// The names of the stored states that nothing replaces.
    pub(crate) dropped: Vec<String>,
    /// Sentences that say what the job loses, to which the user must agree.
    pub(crate) losses: Vec<String>,
    /// Whether the job has read each source.
    is_known: Vec<bool>,
}

/// Identifies the options that say where a table starts.
pub(crate) fn start_of(table: &Table) -> u64 {
    digest(&Vec::from_iter(
        table
            .options
            .iter()
            .filter(|(key, _)| key.starts_with("scan.startup.")),
    ))
}

/// Returns the id of each source, and whether the job has read it under that id.
fn match_sources(plan: &Plan, stored: &Lineage) -> Vec<(String, bool)> {
    let mut found: Vec<Option<&String>> = vec![None; plan.sources.len()];
    for (by_name, by_start) in [(true, true), (true, false), (false, true), (false, false)] {
        for (index, source) in plan.sources.iter().enumerate() {
            let table = &source.table;
            let candidates = stored.sources.iter().filter(|(id, record)| {
                !found.contains(&Some(*id))
                    && record.location == location(table)
                    && (record.table == table.name || (!by_name && record.index.is_some()))
                    && (!by_start || record.start == Some(start_of(table)))
            });
            let first = candidates.min_by_key(|(_, record)| record.index.unwrap_or(usize::MAX));
            found[index] = found[index].or(first.map(|(id, _)| id));
        }
    }
    let ids = found.into_iter().zip(plan.source_ids());
    ids.map(|(found, mut id)| {
        while stored.sources.contains_key(&id) {
            id.push('+');
        }
        (
            found.cloned().unwrap_or(id),
            found.is_some() && !stored.is_reset,
        )
    })
    .collect()
}

/// Returns `wanted`, or another prefix if that is `taken`, and takes it.
pub(crate) fn take_prefix(mut wanted: Prefix, taken: &mut BTreeSet<Prefix>) -> Prefix {
    while !taken.insert(wanted) {
        wanted = (digest(&(wanted, taken.len())) as u32).to_be_bytes();
        wanted[0] = wanted[0].clamp(1, 254);
    }
    wanted
}

impl Matching {
    /// No new state gets a prefix that is `taken`. A job that `lacks_old_rows` has state format 1.
    pub(super) fn new(
        version: &Version,
        stored: &Lineage,
        scope: Scope,
        taken: BTreeSet<Prefix>,
        lacks_old_rows: bool,
    ) -> Self {
        let (ids, is_known): (Vec<_>, Vec<_>) =
            match_sources(&version.plan, stored).into_iter().unzip();
        let mut known = ids.iter().zip(&is_known).zip(&version.plan.sources);
        let decodes_otherwise = known.any(|((id, is_known), source)| {
            *is_known && StandIns::of(source).replace(&stored.sources[id].stand_ins)
        });
        let scope = match scope {
            Scope::Changes | Scope::ChangesFromRemains if decodes_otherwise => Scope::Everything,
            scope => scope,
        };
        let mut plan = Arc::clone(&version.plan);
        Arc::make_mut(&mut plan).set_source_ids(ids.clone());
        // A new branch of a union leaves the results so far as they are.
        let so_far = version.fingerprints(
            ids.iter()
                .zip(&is_known)
                .map(|(id, is_known)| is_known.then(|| id.clone())),
        );
        let mut matching = Self {
            prints: version.fingerprints(ids.into_iter().map(Some)),
            sources: vec![Reading::Unused; plan.sources.len()],
            plan,
            states: Vec::new(),
            sinks: Vec::new(),
            lineage: Lineage {
                script: version.script,
                is_reset: false,
                refills: false,
                states: Vec::new(),
                ..stored.clone()
            },
            dropped: Vec::new(),
            losses: Vec::new(),
            is_known,
        };
        let has_replaced_source = matching.record_sources(stored);
        matching.match_sinks(stored, &so_far, has_replaced_source);
        matching.match_states(stored, &so_far, scope, has_replaced_source);
        matching.add_states(stored, scope, lacks_old_rows);
        if scope != Scope::Nothing {
            matching.spread(stored, scope);
        }
        matching.record_states(stored, taken);
        matching.record_sinks(stored, scope);
        matching.find_dropped(stored);
        matching
    }

    /// Whether the version needs a replay before it can run.
    pub(crate) fn replays(&self) -> bool {
        self.sinks
            .iter()
            .any(|it| it.treatment != Treatment::Untouched)
    }

    /// A later release may compute other fingerprints for the same script.
    fn has_same_script(&self, stored: &Lineage) -> bool {
        stored.script.is_some() && stored.script == self.lineage.script
    }

    /// Returns whether a new source takes the place of one that the job has read.
    fn record_sources(&mut self, stored: &Lineage) -> bool {
        let ids = self.plan.source_ids();
        self.lineage
            .sources
            .values_mut()
            .for_each(|it| it.index = None);
        for (index, source) in self.plan.sources.iter().enumerate() {
            let record = self.lineage.sources.entry(ids[index].clone()).or_default();
            *record = SourceRecord {
                index: Some(index),
                table: source.table.name.clone(),
                location: location(&source.table),
                start: Some(start_of(&source.table)),
                stand_ins: StandIns::of(source).after(&record.stand_ins),
                ..record.clone()
            };
        }
        let was_read = |id: &String| stored.sources.get(id).is_some_and(|it| it.index.is_some());
        let removed = stored
            .sources
            .iter()
            .find(|(id, _)| was_read(id) && !ids.contains(id));
        let added = ids
            .iter()
            .find(|id| !was_read(id))
            .map(|id| &self.lineage.sources[id]);
        let replaced = removed.zip(added).filter(|_| !stored.is_reset);
        self.losses.extend(replaced.map(|((_, old), new)| {
            format!(
                "the stored job reads `{}` from {}, and this one `{}` from {}",
                old.table, old.location, new.table, new.location
            )
        }));
        replaced.is_some()
    }

    fn match_sinks(&mut self, stored: &Lineage, so_far: &[Fingerprint], has_replaced_source: bool) {
        for destination in Destination::all(&self.plan) {
            let table = destination.table(&self.plan);
            // An earlier release has not told the tables of several servers apart.
            let unnumbered = stored
                .sinks
                .get(&location(table))
                .filter(|it| it.contents.is_none());
            let [_, database] = destination.address(&self.plan);
            let record = stored
                .sinks
                .get(&destination.id)
                .or(unnumbered)
                .filter(|it| it.address.is_none_or(|it| it[1] == database));
            let is_current = record.is_some_and(|record| {
                let has_same_rows = record.contents.map_or(!has_replaced_source, |it| {
                    it == destination.contents(&self.plan, so_far)
                });
                let is_reshaped = record.shape.as_ref().is_some_and(|it| !it.serves(table));
                !record.is_stale
                    && (self.has_same_script(stored) || (has_same_rows && !is_reshaped))
            });
            let keys = destination.keys(&self.plan, so_far);
            self.sinks.push(SinkMatch {
                is_current,
                is_outdated: destination.is_updating && !is_current,
                keeps_keys: keys.is_some() && keys == record.and_then(|it| it.keys),
                stored: record.cloned(),
                treatment: Treatment::Untouched,
                destination,
            });
        }
        let mut written = stored
            .sinks
            .iter()
            .filter(|(_, it)| !it.is_retired && !stored.is_reset);
        if let Some((id, _)) = written
            .next()
            .filter(|_| self.sinks.iter().all(|it| it.stored.is_none()))
        {
            self.losses.push(format!(
                "the stored job writes to {id}, and this one to none of its tables"
            ));
        }
    }

    fn match_states(
        &mut self,
        stored: &Lineage,
        so_far: &[Fingerprint],
        scope: Scope,
        has_replaced_source: bool,
    ) {
        let upstream = Vec::from_iter(
            self.sinks
                .iter()
                .map(|it| (&it.destination, it.destination.upstream(&self.plan))),
        );
        let mut is_append_only = Vec::new();
        for state in self.plan.states() {
            let fed = upstream
                .iter()
                .filter(|(_, feeds)| feeds[state.node])
                .map(|(it, _)| it);
            is_append_only.push(fed.clone().all(|it| !it.is_updating));
            let (node, print) = (&self.plan.nodes[state.node], &self.prints[state.node]);
            self.states.push(StateMatch {
                node: state.node,
                fate: Fate::Kept,
                lacks_rows: false,
                stored: None,
            });
            self.lineage.states.push(StateRecord {
                sinks: fed.map(|it| it.id.clone()).collect(),
                name: state.name,
                schema: state.schema,
                prefix: state.prefix,
                contents: Some(print.state),
                timing: Some(print.timing.clone()),
                watermarks: print.watermarks.clone(),
                ttl_ms: (0..node.inputs.len())
                    .map(|side| node.ttl_of_input(side))
                    .collect(),
                // A replay postpones other changes than the job has.
                is_exact: print.is_repeatable() && !self.plan.postpones_changes(state.node),
                is_mid_stream: false,
            });
        }

        let takes_any = scope == Scope::Nothing || self.has_same_script(stored);
        for (by_contents, by_name) in [(true, true), (true, false), (false, true), (false, false)] {
            for (index, new) in self.lineage.states.iter_mut().enumerate() {
                let contents = Some(so_far[self.states[index].node].state);
                let may_differ = |old: &StateRecord| {
                    old.contents.is_none()
                        || (scope == Scope::Essentials
                            && is_append_only[index]
                            && old.timing == new.timing)
                };
                let fits = |old: &StateRecord| {
                    old.schema == new.schema
                        && old.name_parts().1 == new.name_parts().1
                        && (by_name || !old.sinks.is_disjoint(&new.sinks))
                        && (takes_any || (may_differ(old) && !has_replaced_source))
                };
                let found = stored.states.iter().enumerate().find(|(at, old)| {
                    (!by_name || old.name == new.name)
                        && (if by_contents {
                            old.contents == contents
                        } else {
                            fits(old)
                        })
                        && self.states.iter().all(|it| it.stored != Some(*at))
                });
                if let (None, Some((at, old))) = (self.states[index].stored, found) {
                    self.states[index].stored = Some(at);
                    new.is_exact &= by_contents && old.is_exact;
                    new.is_mid_stream = old.is_mid_stream;
                    let print = &so_far[self.states[index].node];
                    let waits_otherwise = stored.has_late_rows
                        && !print.timing.is_empty()
                        && old.watermarks != print.watermarks;
                    // The history of a new source is behind the watermark.
                    let has_late_branch = !print.timing.is_empty() && contents != new.contents;
                    let lives_longer = old
                        .ttl_ms
                        .iter()
                        .zip(&new.ttl_ms)
                        .any(|(old, new)| old.unwrap_or(i64::MAX) < new.unwrap_or(i64::MAX));
                    self.states[index].lacks_rows =
                        (waits_otherwise || lives_longer || has_late_branch)
                            && !takes_any
                            && !is_append_only[index]
                            && scope != Scope::Essentials;
                }
            }
        }
    }

    /// Decides about the states that the job has not stored.
    fn add_states(&mut self, stored: &Lineage, scope: Scope, lacks_old_rows: bool) {
        let states = self.states.iter_mut().zip(&mut self.lineage.states);
        for (state, record) in states.filter(|(it, _)| it.stored.is_none()) {
            let upstream = self
                .plan
                .nodes
                .iter()
                .zip(self.plan.reachable(|node| node == state.node));
            let has_missed_rows = upstream
                .filter(|(_, feeds)| *feeds)
                .any(|(node, _)| match node.operator {
                    Operator::Source(source, _) => self.is_known[source],
                    _ => {
                        node.operator == Operator::Start
                            && !stored.is_reset
                            && !stored.sinks.is_empty()
                    }
                });
            let unknown = match self.plan.nodes[state.node].operator {
                Operator::Keyed {
                    logic: Keyed::OldRows(old_rows),
                    ..
                } => Some(old_rows.unknown),
                _ => None,
            };
            // No operator counts on such a state to have every row.
            let is_optional =
                unknown.is_some_and(|it| lacks_old_rows || it != UnknownRows::NeverAdded);
            if has_missed_rows && !is_optional && scope != Scope::Nothing {
                state.fate = Fate::Rebuilt;
            } else {
                state.fate = Fate::Empty;
                record.is_exact &= !has_missed_rows;
                record.is_mid_stream = has_missed_rows && unknown.is_some();
            }
        }
    }

    /// Whether a new topic can be left unread until the switch, so that an append-only sink gets its
    /// rows too. Its branch must only add to what the stored sinks have.
    fn can_wait(&self, source: usize) -> bool {
        let fed = || {
            self.sinks
                .iter()
                .filter(|it| it.destination.sources(&self.plan).contains(&source))
        };
        is_kafka(&self.plan.sources[source].table)
            && fed().any(|it| it.is_current && !it.destination.is_updating)
            && fed().all(|it| {
                (it.is_current || it.stored.is_none())
                    && it.destination.timing(&self.prints).is_empty()
            })
    }

    /// Extends the replay until nothing outside it depends on a result that it replaces.
    fn spread(&mut self, stored: &Lineage, scope: Scope) {
        let (plan, ids) = (Arc::clone(&self.plan), self.plan.source_ids());
        let count = plan.nodes.len();
        // The offsets of a source that returns are old. Only append-only sinks need to go on from them.
        let appending = self
            .sinks
            .iter()
            .filter(|it| !it.destination.is_updating && it.stored.is_some());
        let appended = BTreeSet::from_iter(appending.flat_map(|it| it.destination.sources(&plan)));
        let starts_over = |at: usize| {
            !appended.contains(&at)
                && stored
                    .sources
                    .get(&ids[at])
                    .is_some_and(|it| it.index.is_none())
        };
        // A node varies if the replay may give it other rows than the job has given it.
        let (mut varies, mut follows_new_state, mut needed) =
            (vec![false; count], vec![false; count], vec![false; count]);
        loop {
            for (index, node) in plan.nodes.iter().enumerate() {
                varies[index] = node.inputs.iter().any(|input| varies[*input]);
                follows_new_state[index] =
                    node.inputs.iter().any(|input| follows_new_state[*input]);
                if let Operator::Source(at, _) = node.operator
                    && (needed[index] || self.lineage.sources[&ids[at]].is_stale)
                {
                    self.sources[at] = match (
                        (self.is_known[at] && !starts_over(at)) || self.can_wait(at),
                        is_kafka(&plan.sources[at].table),
                    ) {
                        (false, _) => Reading::Fresh,
                        (true, true) => Reading::Held,
                        (true, false) => Reading::Again,
                    };
                    varies[index] = self.sources[at] != Reading::Held;
                }
                if let Some(at) = self.states.iter().position(|it| it.node == index) {
                    let is_reproduced = scope == Scope::Changes && self.lineage.states[at].is_exact;
                    varies[index] |= self.states[at].lacks_rows
                        || scope == Scope::Everything
                        || (needed[index] && !is_reproduced);
                    if varies[index] {
                        self.states[at].fate = Fate::Rebuilt;
                    }
                    follows_new_state[index] |= self.states[at].fate == Fate::Rebuilt;
                }
            }
            for sink in &mut self.sinks {
                let any = |flags: &[bool]| sink.destination.nodes.iter().any(|at| flags[*at]);
                let (varies, follows_new_state) = (any(&varies), any(&follows_new_state));
                sink.treat(
                    &plan,
                    varies || (scope == Scope::Everything && sink.destination.is_updating),
                    follows_new_state,
                );
                if stored.refills && owns_topic(sink.destination.table(&plan)) {
                    sink.treatment = Treatment::Filled;
                }
            }
            let replayed = self
                .sinks
                .iter()
                .filter(|it| it.treatment != Treatment::Untouched);
            let roots = BTreeSet::from_iter(replayed.flat_map(|it| &it.destination.nodes));
            let next = plan.reachable(|node| roots.contains(&node));
            if std::mem::replace(&mut needed, next) == needed {
                return;
            }
        }
    }

    fn record_states(&mut self, stored: &Lineage, mut taken: BTreeSet<Prefix>) {
        for (state, record) in self.states.iter().zip(&mut self.lineage.states) {
            record.prefix = match state.stored.filter(|_| state.fate == Fate::Kept) {
                Some(at) => stored.states[at].prefix,
                None => take_prefix(record.prefix, &mut taken),
            };
            if state.fate == Fate::Rebuilt {
                (record.is_exact, record.is_mid_stream) =
                    (self.prints[state.node].is_repeatable(), false);
            }
        }
        for record in self.lineage.sources.values_mut() {
            let Some(index) = record.index else { continue };
            record.is_stale = false;
            if !self.is_known[index] && self.sources[index] == Reading::Unused {
                record.origins = Origins::Pending;
            }
        }
    }

    fn record_sinks(&mut self, stored: &Lineage, scope: Scope) {
        let ids = self.plan.source_ids();
        for record in self.lineage.sinks.values_mut() {
            (record.is_retired, record.is_stale, record.keys) = (true, true, None);
        }
        for sink in &self.sinks {
            let destination = &sink.destination;
            let is_first_start = scope == Scope::Nothing && stored.sinks.is_empty();
            let has_all_keys = is_first_start
                || sink.treatment == Treatment::Repaired
                || (sink.keeps_keys && !sink.is_outdated);
            let (table, old) = (
                destination.table(&self.plan),
                sink.stored.clone().unwrap_or_default(),
            );
            let earlier = old
                .shape
                .iter()
                .chain(&old.earlier_shapes)
                .filter(|it| it.differs_from(table) && it.conflict(table, true).is_none());
            let volatile_columns =
                &old.volatile_columns | &destination.volatile_columns(&self.plan);
            let mut pairing = destination.pairing(&self.plan, &volatile_columns);
            if sink.treatment != Treatment::Repaired {
                pairing = pairing.max(old.pairing);
            }
            let record = SinkRecord {
                earlier_shapes: earlier.take(SHAPES_MAX).cloned().collect(),
                address: Some(destination.address(&self.plan)),
                is_updating: destination.is_updating,
                sources: destination
                    .sources(&self.plan)
                    .into_iter()
                    .map(|at| ids[at].clone())
                    .collect(),
                contents: Some(destination.contents(&self.plan, &self.prints)),
                keys: destination
                    .keys(&self.plan, &self.prints)
                    .filter(|_| has_all_keys),
                timing: Some(destination.timing(&self.prints)),
                shape: Some(Shape::of(table)),
                is_retired: false,
                owns_all_keys: false,
                has_earlier_rows: sink.treatment != Treatment::Repaired
                    && !stored.is_reset
                    && (old.has_earlier_rows || (sink.stored.is_some() && !sink.is_current)),
                has_unrecorded_rows: old.has_unrecorded_rows || old.is_unverified,
                // The first script that gives the sink a fingerprint counts as unchanged.
                is_unverified: old.is_unverified
                    && old.contents.is_some()
                    && sink.treatment != Treatment::Repaired,
                is_stale: false,
                volatile_columns,
                pairing,
                copied_key: destination.copied_key(&self.plan).to_vec(),
                ..old
            };
            self.lineage.sinks.insert(destination.id.clone(), record);
        }
    }

    /// A stored state is replaced, and not dropped, if one of its sinks gets a new state.
    fn find_dropped(&mut self, stored: &Lineage) {
        for (at, old) in stored.states.iter().enumerate() {
            let mut states = self.states.iter().zip(&self.lineage.states);
            if states.any(|(state, new)| {
                let is_successor =
                    state.stored.is_none() && (old.is_auxiliary() || !new.is_auxiliary());
                state.stored == Some(at) || (is_successor && !new.sinks.is_disjoint(&old.sinks))
            }) {
                continue;
            }
            self.dropped.push(old.name.clone());
            if !old.is_auxiliary()
                || !self
                    .sinks
                    .iter()
                    .any(|it| old.sinks.contains(&it.destination.id))
            {
                self.losses
                    .push(format!("state '{}' would be dropped", old.name));
            }
        }
    }
}

impl SinkMatch {
    fn treat(&mut self, plan: &Plan, varies: bool, follows_new_state: bool) {
        let is_unknown = self.stored.as_ref().is_some_and(|it| it.is_unverified);
        let is_doubtful = varies || (follows_new_state && is_unknown);
        let is_discarded = capabilities(self.destination.table(plan))
            .is_some_and(|it| it.output == Output::Discarded);
        self.keeps_keys &= !varies;
        self.treatment = if self.is_outdated || (self.destination.is_updating && is_doubtful) {
            Treatment::Repaired
        } else if !varies && !follows_new_state {
            Treatment::Untouched
        } else if self.stored.is_none() && !is_discarded {
            Treatment::Filled
        } else {
            Treatment::Muted
        };
    }
}
