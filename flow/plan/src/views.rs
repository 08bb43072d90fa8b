//! Finds the statements that are maintained as views: their sinks get the net change of each commit,
//! and their errors can be retracted.
//!
//! The operators of a view treat their input as a multiset. They may handle its changes in any order
//! in which no row is retracted before it is added, so a key is unique only when all work is done.

use std::collections::{BTreeMap, BTreeSet};

use flow_expr::Expr;

use crate::expressions::{is_computed, is_repeatable, is_volatile};
use crate::{Keyed, Node, Operator, Plan, Reducer, Table};

/// The text of the [`flow_model::SourceType`] of each column that has one, by table and column.
pub type SourceTypes = BTreeMap<String, BTreeMap<String, String>>;

/// What the planner has found out about a script. The sets hold the names of written tables.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    exact: BTreeSet<String>,
    views: BTreeSet<String>,
    /// The types of the columns that the job writes.
    pub written_types: SourceTypes,
    /// The types with which the columns that the job reads were planned.
    pub read_types: SourceTypes,
}

fn types_of(types: &SourceTypes, table: &str) -> Vec<(String, String)> {
    Vec::from_iter(types.get(table).cloned().unwrap_or_default())
}

/// Whether the rows of a node depend only on the current rows of its inputs, and not on their history.
fn is_timeless(node: &Node) -> bool {
    let is_pure = |expr: &Expr| is_repeatable(expr) && !is_volatile(expr) && !expr.is_batched();
    match &node.operator {
        Operator::Start | Operator::Union | Operator::Sink(_) => true,
        Operator::Source(_, watermark) => watermark.is_none(),
        Operator::Filter(expr) | Operator::Unnest(expr, _) => is_pure(expr),
        Operator::Project(exprs) => exprs.iter().all(is_pure),
        Operator::Windows(..) | Operator::Lookup(_) | Operator::Service(_) => false,
        Operator::Keyed { logic, .. } => {
            let expires = (0..node.inputs.len()).any(|side| node.ttl_of_input(side).is_some());
            let can_fail =
                |reducer| matches!(reducer, Reducer::JsonObjectAgg | Reducer::SingleValue);
            let is_supported = match logic {
                Keyed::Aggregate(calls, None) => !calls.iter().any(|it| can_fail(it.reducer)),
                Keyed::Join(join) => join.condition.iter().all(is_pure),
                Keyed::Rank(rank) => rank.window.is_none(),
                Keyed::SortedOver(over) => !over.is_batch && !can_fail(over.call.reducer),
                other => matches!(
                    other,
                    Keyed::During(_) | Keyed::Normalize | Keyed::Materialize
                ),
            };
            is_supported && !expires && !node.operator.has_user_aggregate()
        }
    }
}

/// Whether a node makes updating results of several rows.
fn combines_rows(node: &Node) -> bool {
    node.updates
        && matches!(&node.operator, Operator::Keyed { logic, .. } if *logic != Keyed::Normalize)
}

fn computes(node: &Node) -> bool {
    match &node.operator {
        Operator::Project(exprs) => exprs.iter().any(is_computed),
        other => matches!(other, Operator::Filter(_) | Operator::Unnest(..)),
    }
}

impl Plan {
    /// Records that the statements of the `exact` sinks have PostgreSQL's semantics, and finds the
    /// views among them. `is_owned` says whether a table has only this job's rows. Call it before
    /// the plan is optimized.
    pub fn find_views(&mut self, exact: &[usize], is_owned: &dyn Fn(&Table) -> bool) {
        let mut views = exact.to_vec();
        views.retain(|sink| self.can_be_view(*sink, is_owned(&self.sinks[*sink].table)));
        // Another statement needs each change of an operator that it shares, in order.
        loop {
            let (others, count) = (self.feeding(|sink| !views.contains(&sink)), views.len());
            views.retain(|view| {
                let own = self.feeding(|sink| sink == *view);
                !(0..own.len()).any(|at| own[at] && others[at] && combines_rows(&self.nodes[at]))
            });
            if views.len() == count {
                break;
            }
        }
        let name = |sink: &usize| self.sinks[*sink].table.name.clone();
        self.findings.exact = exact.iter().map(name).collect();
        self.findings.views = views.iter().map(name).collect();
    }

    fn can_be_view(&self, sink: usize, is_owned: bool) -> bool {
        let (root, feeds) = (self.node_of_sink(sink), self.feeding(|other| other == sink));
        let upstream = || {
            self.nodes
                .iter()
                .zip(&feeds)
                .filter(|it| *it.1)
                .map(|it| it.0)
        };
        let name = &self.sinks[sink].table.name;
        // A copy needs no state, and must pass on the deletions of rows that others have written.
        let needs_state = upstream().any(|it| combines_rows(it) || (is_owned && computes(it)));
        needs_state
            && self.nodes[root].updates
            && !self.sinks[sink].is_query
            && self.settings.state_ttl_ms.is_none()
            && self
                .sinks
                .iter()
                .filter(|it| it.table.name == *name)
                .count()
                == 1
            && self.writes_alone(root)
            && upstream().all(is_timeless)
    }

    /// Returns whether each node feeds one of the chosen sinks.
    fn feeding(&self, is_chosen: impl Fn(usize) -> bool) -> Vec<bool> {
        self.reachable(|at| matches!(self.nodes[at].operator, Operator::Sink(it) if is_chosen(it)))
    }

    /// Whether the statement of a sink has PostgreSQL's semantics.
    pub fn is_exact(&self, sink: usize) -> bool {
        self.findings.exact.contains(&self.sinks[sink].table.name)
    }

    /// Whether any statement has PostgreSQL's semantics.
    pub fn has_exact_sink(&self) -> bool {
        !self.findings.exact.is_empty()
    }

    /// Whether a sink gets only the net change of each commit.
    pub fn is_view(&self, sink: usize) -> bool {
        self.findings.views.contains(&self.sinks[sink].table.name)
    }

    /// Whether the aggregates of a node are computed as in PostgreSQL.
    pub fn aggregates_exactly(&self, node: usize) -> bool {
        self.feeding(|sink| self.is_exact(sink))[node]
    }

    /// Whether a node has updating results that only views read.
    pub fn is_in_view(&self, node: usize) -> bool {
        self.nodes[node].updates
            && (0..self.sinks.len()).any(|sink| self.is_view(sink))
            && !self.feeding(|sink| !self.is_view(sink))[node]
    }

    /// Whether the state of a node can have changes that its consumers have not seen yet.
    pub fn postpones_changes(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let can_postpone = match &node.operator {
            Operator::Keyed {
                logic: Keyed::Rank(_),
                ..
            } => self.nodes[node.inputs[0]].updates,
            Operator::Keyed { logic, .. } => {
                matches!(
                    logic,
                    Keyed::During(_) | Keyed::Join(_) | Keyed::SortedOver(_)
                )
            }
            other => matches!(other, Operator::Sink(_)),
        };
        can_postpone && self.is_in_view(index)
    }

    /// Returns the columns by which the readers of a sink replace its rows, if there are any.
    pub fn result_key(&self, sink: usize) -> Option<&[usize]> {
        match self.sinks[sink].changelog {
            flow_model::Changelog::Upsert => Some(&self.sinks[sink].table.primary_key),
            _ => self.nodes[self.node_of_sink(sink)]
                .unique_keys
                .first()
                .map(Vec::as_slice),
        }
    }

    /// Returns the columns of a written table that have a source type, each with its text.
    pub fn source_types(&self, table: &str) -> Vec<(String, String)> {
        types_of(&self.findings.written_types, table)
    }

    /// Like [`Self::source_types`], for a table that the job reads.
    pub fn read_types(&self, table: &str) -> Vec<(String, String)> {
        types_of(&self.findings.read_types, table)
    }
}
