//! One version of a SQL job: its plan, its code and the tables that it writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flow_connect::tables::{capabilities, location};
use flow_connector_api::table::Output;
use flow_model::Changelog;
use flow_plan::{Fingerprint, Keyed, Operator, Plan, Table, digest};

use super::lineage::Pairing;

/// A planned script, with what identifies its results.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) plan: Arc<Plan>,
    /// The digest of the script.
    pub(crate) script: Option<u64>,
    /// The digest of each function's code, by its name in lower case. That of all jars and Python
    /// files has the empty name.
    pub(crate) code: BTreeMap<String, u64>,
}

impl Version {
    /// `ids` has the id of each source, or `None` to leave the source's rows out.
    pub(super) fn fingerprints(
        &self,
        ids: impl Iterator<Item = Option<String>>,
    ) -> Vec<Fingerprint> {
        let sources = ids.zip(&self.plan.sources);
        let sources =
            sources.map(|(id, source)| Some(format!("{} {}", id?, location(&source.table))));
        let code = |name: &str| self.code.get(&name.to_lowercase()).copied().unwrap_or(0);
        self.plan.fingerprints(&Vec::from_iter(sources), &code)
    }
}

/// A table in another system, which one or several statements write.
#[derive(Clone)]
pub(crate) struct Destination {
    /// Its location, with a number if other servers have a table of that name too.
    pub(crate) id: String,
    /// The indexes of its sinks, and those of their nodes.
    pub(crate) sinks: Vec<usize>,
    pub(crate) nodes: Vec<usize>,
    /// Whether it stores rows that the job can replace and delete.
    pub(crate) is_updating: bool,
}

fn server(table: &Table) -> [Option<&str>; 3] {
    ["url", "hosts", "properties.bootstrap.servers"].map(|key| table.options.get(key))
}

/// Whether a node passes on the change events of a source, which may be repeated, have only the
/// key of their old row, or delete a row that the input lacks.
fn copies_events(plan: &Plan, node: usize) -> bool {
    let node = &plan.nodes[node];
    let passes = matches!(
        node.operator,
        Operator::Project(_)
            | Operator::Filter(_)
            | Operator::Keyed {
                logic: Keyed::OldRows(_),
                ..
            }
    );
    if passes {
        copies_events(plan, node.inputs[0])
    } else {
        node.updates && matches!(node.operator, Operator::Source(..))
    }
}

impl Destination {
    pub(crate) fn all(plan: &Plan) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for (index, sink) in plan.sinks.iter().enumerate() {
            let place = location(&sink.table);
            let is_namesake = |other: &Self| location(other.table(plan)) == place;
            let known = all
                .iter()
                .position(|it| is_namesake(it) && server(it.table(plan)) == server(&sink.table));
            let at = known.unwrap_or(all.len());
            if known.is_none() {
                let id = match all.iter().filter(|it| is_namesake(it)).count() {
                    0 => place.clone(),
                    others => format!("{place}#{}", others + 1),
                };
                all.push(Self {
                    id,
                    sinks: Vec::new(),
                    nodes: Vec::new(),
                    is_updating: false,
                });
            }
            let is_stored = capabilities(&sink.table).is_some_and(|it| it.output == Output::Stored);
            all[at].is_updating |= is_stored && sink.changelog != Changelog::Append;
            all[at].sinks.push(index);
            all[at].nodes.push(plan.node_of_sink(index));
        }
        all
    }

    /// Returns the table of its first sink.
    pub(crate) fn table<'a>(&self, plan: &'a Plan) -> &'a Table {
        &plan.sinks[self.sinks[0]].table
    }

    /// Identifies its server and its database. The parameters of a URL can hold a password.
    pub(super) fn address(&self, plan: &Plan) -> [u64; 2] {
        let parts = server(self.table(plan)).map(|it| it?.split('?').next()?.rsplit('@').next());
        let database = parts[0].and_then(|url| url.rsplit('/').next());
        [digest(&parts), digest(&database)]
    }

    /// Returns whether each node feeds it.
    pub(crate) fn upstream(&self, plan: &Plan) -> Vec<bool> {
        plan.reachable(|node| self.nodes.contains(&node))
    }

    /// Returns the indexes of the sources that feed it.
    pub(crate) fn sources(&self, plan: &Plan) -> Vec<usize> {
        let nodes = plan.nodes.iter().zip(self.upstream(plan));
        nodes
            .filter_map(|(node, feeds)| match node.operator {
                Operator::Source(at, _) if feeds => Some(at),
                _ => None,
            })
            .collect()
    }

    /// Returns a unique key of the changes that it takes, or no columns.
    pub(crate) fn unique_key<'a>(&self, plan: &'a Plan) -> &'a [usize] {
        match self.nodes[..] {
            [node] if plan.sinks[self.sinks[0]].changelog == Changelog::Retract => {
                let keys = &plan.nodes[plan.nodes[node].inputs[0]].unique_keys;
                keys.first().map_or(&[], |key| &key[..])
            }
            _ => &[],
        }
    }

    /// Returns that key if its changes are the events of a source.
    pub(crate) fn copied_key<'a>(&self, plan: &'a Plan) -> &'a [usize] {
        let input = plan.nodes[self.nodes[0]].inputs[0];
        match copies_events(plan, input) && !plan.is_view(self.sinks[0]) {
            true => self.unique_key(plan),
            false => &[],
        }
    }

    /// Returns the names of the columns in which a retraction may differ from its row.
    pub(crate) fn volatile_columns(&self, plan: &Plan) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for (sink, node) in self.sinks.iter().zip(&self.nodes) {
            let sink = &plan.sinks[*sink];
            if sink.changelog == Changelog::Retract {
                let volatile = plan.volatile_columns(plan.nodes[*node].inputs[0]);
                let columns = volatile.iter().filter_map(|at| sink.table.columns.get(*at));
                names.extend(columns.map(|it| it.name.clone()));
            }
        }
        names
    }

    /// Returns how retractions find their rows if they may differ in the `volatile` columns.
    pub(crate) fn pairing(&self, plan: &Plan, volatile: &BTreeSet<String>) -> Pairing {
        let is_incidental = |name: &String| {
            let origins = self.sinks.iter().zip(&self.nodes).map(|(sink, node)| {
                let mut columns = plan.sinks[*sink].table.columns.iter();
                let at = columns.position(|it| it.name == *name)?;
                Some(plan.incidental_columns(plan.nodes[*node].inputs[0])[at])
            });
            let origins = BTreeSet::from_iter(origins.flatten());
            origins.len() <= 1 && !origins.contains(&None)
        };
        if volatile.iter().all(is_incidental) {
            return Pairing::Always;
        }
        let mut upstream = plan.nodes.iter().zip(self.upstream(plan));
        let has_branches = self.nodes.len() > 1
            || upstream.any(|(node, feeds)| feeds && node.operator == Operator::Union);
        let retracts = |at: &usize| plan.sources[*at].changelog == Changelog::Retract;
        match has_branches && self.sources(plan).iter().any(retracts) {
            true if self.unique_key(plan).is_empty() => Pairing::Never,
            _ => Pairing::IfLast,
        }
    }

    /// Identifies its rows, whatever the order of its statements.
    pub(super) fn contents(&self, plan: &Plan, prints: &[Fingerprint]) -> u64 {
        let mut parts = Vec::from_iter(
            self.nodes
                .iter()
                .map(|at| (prints[*at].rows, &prints[*at].columns)),
        );
        parts.sort();
        let sink = &plan.sinks[self.sinks[0]];
        // The shape of a sink tells whether an integer has become narrower.
        let types = sink.table.columns.iter().map(|it| &it.data_type);
        let types = Vec::from_iter(types.map(|it| (!it.is_integer()).then(|| it.to_string())));
        // Copied change events include the repeated ones, which any state drops.
        let is_copy = sink.changelog == Changelog::Retract
            && self
                .sources(plan)
                .iter()
                .any(|at| plan.sources[*at].needs_old_rows)
            && plan.states().iter().all(|it| !self.upstream(plan)[it.node]);
        digest(&(
            parts,
            types,
            sink.changelog,
            &sink.table.primary_key,
            is_copy,
        ))
    }

    /// Identifies its primary keys, if it takes upserts and every run has the same keys.
    pub(super) fn keys(&self, plan: &Plan, prints: &[Fingerprint]) -> Option<u64> {
        // A view may hold back deletions.
        if self.sinks.iter().any(|sink| plan.is_view(*sink)) {
            return None;
        }
        let parts = self.sinks.iter().zip(&self.nodes).map(|(sink, node)| {
            let (sink, print) = (&plan.sinks[*sink], &prints[*node]);
            let key = sink
                .table
                .primary_key
                .iter()
                .copied()
                .chain(sink.table.routing_columns());
            let key = Vec::from_iter(key.map(|at| print.columns[at]));
            (sink.changelog == Changelog::Upsert && print.is_repeatable())
                .then_some((print.rows, key))
        });
        Some(digest(&parts.collect::<Option<BTreeSet<_>>>()?))
    }

    pub(super) fn timing(&self, prints: &[Fingerprint]) -> BTreeSet<String> {
        self.nodes
            .iter()
            .flat_map(|at| prints[*at].timing.clone())
            .collect()
    }
}
