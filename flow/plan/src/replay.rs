//! Decides whether another engine gets the same state and results by reading a job's input again.
//!
//! For example, a sum for each customer depends only on its source, so a replay of that whole source
//! rebuilds it. A sum for each hour of event time needs only the rows of the open windows
//! ([`Plan::windowed_input`]). A filter on the current time before either sum is among the
//! [`Derivation::influences`], because a replay would keep other rows.

use std::collections::BTreeSet;
use std::mem::discriminant;

use flow_expr::{Expr, ExprKind};
use flow_model::DataType;

use crate::expressions::{columns, inline, is_repeatable, is_volatile, name};
use crate::{Clock, JoinKind, Keyed, Node, Operator, Plan, Role, Time, WindowShape};

/// What a column says about the watermark that released its row, the most reliable kind first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReleaseTime {
    /// The end of the row's window.
    WindowEnd,
    /// The start of a window of a fixed length.
    WindowStart,
    /// The row's event time, which for a window is its last millisecond.
    Row,
}

/// How the rows of a node or a sink come about.
#[derive(Debug, Clone, Default)]
pub struct Derivation {
    /// The sources that they come from.
    pub sources: BTreeSet<usize>,
    /// The sources whose rows go into state.
    pub stored_sources: BTreeSet<usize>,
    /// What the state depends on besides the input.
    pub influences: BTreeSet<&'static str>,
    /// Whether Flink holds some of them back until the watermark has passed.
    pub waits_for_watermark: bool,
    /// Whether they are first rows by event time, which Flink may emit without waiting.
    pub may_precede_watermark: bool,
    /// For each column, whether it tells which rows have been released.
    pub release_times: Vec<Option<ReleaseTime>>,
    /// The columns that may have other values in another run.
    pub volatile_columns: BTreeSet<usize>,
    /// What would be among the influences if a stateful operator followed.
    pending_influences: BTreeSet<&'static str>,
    has_windows_of_varying_length: bool,
}

/// The input of an aggregate over tumbling, hopping or cumulating windows of event time.
#[derive(Debug, Clone)]
pub struct WindowedInput {
    /// Its only source.
    pub source: usize,
    /// The time of a row of that source.
    pub time: Expr,
    /// The watermark that such a row gives.
    pub watermark: Expr,
    /// The clock of both.
    pub clock: Clock,
    /// The length of the longest window.
    pub size_ms: i64,
}

const VOLATILE: &str = "the current time or random values";

impl Plan {
    /// Returns the derivation of each sink.
    pub fn derivations(&self) -> Vec<Derivation> {
        let mut all: Vec<Derivation> = Vec::new();
        for node in &self.nodes {
            let mut inputs = node.inputs.iter().map(|input| &all[*input]);
            let mut own = inputs.next().cloned().unwrap_or_default();
            inputs.for_each(|other| own.merge(other));

            own.apply(node);
            own.release_times.resize(node.columns.len(), None);
            all.push(own);
        }

        let of_sink = |sink| all[self.node_of_sink(sink)].clone();
        (0..self.sinks.len()).map(of_sink).collect()
    }

    /// If the state behind a sink is one window aggregate, and perhaps a top-N of each window, it
    /// can be rebuilt from the rows of the open windows alone.
    pub fn windowed_input(&self, sink: usize) -> Option<WindowedInput> {
        let mut node = &self.nodes[self.node_of_sink(sink)];
        let mut is_aggregated = false;
        let (time, windows) = loop {
            node = self.only_input(node)?;
            match &node.operator {
                Operator::Windows(time, windows) if is_aggregated => break (time, windows),
                Operator::Keyed { logic, .. } if !is_aggregated => match logic {
                    Keyed::Rank(rank) if rank.window.is_some() => {}
                    Keyed::Aggregate(_, Some(_)) => is_aggregated = true,
                    Keyed::MergedWindows(merged) => match &merged.shape {
                        WindowShape::Panes(windows)
                        | WindowShape::Growing(windows)
                        | WindowShape::Sliding(windows) => break (&merged.time, windows),
                        WindowShape::Sessions(_) => return None,
                    },
                    _ => return None,
                },
                Operator::Keyed { .. } | Operator::Windows(..) => return None,
                _ => {}
            }
        };

        let column = &self.only_input(node)?.columns[time.column];
        let mut expr = Expr::column(time.column, column.data_type.clone());
        loop {
            node = self.only_input(node)?;
            match &node.operator {
                Operator::Project(exprs) => expr = inline(&expr, exprs),
                Operator::Source(source, Some(watermark)) => {
                    let is_plain = |expr: &Expr| {
                        is_repeatable(expr) && !is_volatile(expr) && !expr.is_batched()
                    };
                    let is_usable = is_plain(&expr) && is_plain(watermark) && !node.updates;
                    return (is_usable && time.clock != Clock::Processing).then(|| WindowedInput {
                        source: *source,
                        time: expr.clone(),
                        watermark: watermark.clone(),
                        clock: time.clock,
                        size_ms: windows.size,
                    });
                }
                other => {
                    let width = self.only_input(node)?.columns.len();
                    if !other.is_stateless() || columns(&expr).last() >= Some(&width) {
                        return None;
                    }
                }
            }
        }
    }

    /// Returns the index of the node that writes a sink.
    pub fn node_of_sink(&self, sink: usize) -> usize {
        let is_it = |node: &Node| node.operator == Operator::Sink(sink);
        let found = self.nodes.iter().position(is_it);
        found.expect("each sink has a node")
    }

    fn only_input(&self, node: &Node) -> Option<&Node> {
        (node.inputs.len() == 1).then(|| &self.nodes[node.inputs[0]])
    }
}

impl Derivation {
    fn merge(&mut self, other: &Self) {
        self.sources.extend(&other.sources);
        self.stored_sources.extend(&other.stored_sources);
        self.influences.extend(&other.influences);
        self.pending_influences.extend(&other.pending_influences);
        self.volatile_columns.extend(&other.volatile_columns);
        self.waits_for_watermark |= other.waits_for_watermark;
        self.has_windows_of_varying_length |= other.has_windows_of_varying_length;
        // Each input has a watermark of its own.
        self.release_times.clear();
    }

    /// Turns what is known of a node's inputs into what is known of its output.
    fn apply(&mut self, node: &Node) {
        match &node.operator {
            Operator::Source(source, _) => self.sources.extend([source]),
            Operator::Project(exprs) => {
                let volatile = (0..exprs.len()).filter(|index| self.varies(&exprs[*index]));
                self.volatile_columns = volatile.collect();
                self.release_times = exprs.iter().map(|it| self.release_time(it)).collect();
            }
            Operator::Filter(expr) | Operator::Unnest(expr, _) => {
                if self.varies(expr) {
                    self.pending_influences.insert(VOLATILE);
                }
            }
            Operator::Lookup(_) => self.pending_influences.extend(["lookups"]),
            Operator::Windows(time, windows) => {
                self.has_windows_of_varying_length |= windows.cumulative;
                if time.clock == Clock::Processing {
                    self.pending_influences.insert("processing time");
                }
            }
            Operator::Keyed { logic, ttl_ms, .. } => {
                self.stored_sources.clone_from(&self.sources);
                self.influences.append(&mut self.pending_influences);
                self.influences.extend(ttl_ms.map(|_| "a time to live"));
                if !std::mem::take(&mut self.volatile_columns).is_empty() {
                    self.influences.insert(VOLATILE);
                }
                self.apply_keyed(node, logic);
            }
            Operator::Start | Operator::Union | Operator::Sink(_) | Operator::Service(_) => {}
        }
    }

    fn apply_keyed(&mut self, node: &Node, logic: &Keyed) {
        let earlier = std::mem::replace(&mut self.release_times, vec![None; node.columns.len()]);
        if let Keyed::Join(join) | Keyed::IntervalJoin(join, ..) = logic {
            if join.condition.as_ref().is_some_and(is_volatile) {
                self.influences.insert(VOLATILE);
            }
            if join.ttl_ms.iter().any(|ttl| *ttl > Some(0)) {
                self.influences.insert("a time to live");
            }
        }

        match logic {
            Keyed::Aggregate(_, Some(time)) => self.wait_for_window(node, *time),
            Keyed::MergedWindows(merged) => {
                self.has_windows_of_varying_length |= match merged.shape {
                    WindowShape::Panes(windows) => windows.cumulative,
                    WindowShape::Growing(_) | WindowShape::Sessions(_) => true,
                    WindowShape::Sliding(_) => false,
                };
                self.wait_for_window(node, merged.time);
            }
            Keyed::Sessions(time, _) => {
                self.has_windows_of_varying_length = true;
                self.wait_for_window(node, *time);
            }
            Keyed::Rank(rank) => match rank.window {
                Some(time) => self.wait_for_window(node, time),
                None => {
                    self.may_precede_watermark |= earlier.contains(&Some(ReleaseTime::Row));
                    self.release_times = earlier;
                }
            },
            Keyed::Over(time, ..)
            | Keyed::Sort(Some(time), _)
            | Keyed::During(time)
            | Keyed::TemporalJoin(_, [time, _]) => {
                self.wait_for(*time);
                self.release_times[time.column] = Some(ReleaseTime::Row);
            }
            Keyed::IntervalJoin(join, [time, _], bounds) => match (join.kind, bounds) {
                (JoinKind::Inner, None) => self.wait_for_window(node, *time),
                (JoinKind::Inner, Some(_)) if time.clock != Clock::Processing => {}
                _ => self.wait_for(*time),
            },
            Keyed::Pattern(pattern) => {
                self.wait_for(pattern.time);
                let conditions = pattern.variables.iter().flat_map(|it| &it.condition);
                let arguments = pattern.references.iter().flat_map(|it| &it.arguments);
                if conditions.chain(arguments).any(is_volatile) {
                    self.influences.insert(VOLATILE);
                }
            }
            Keyed::EarlyAggregate(_, time, _) => self.wait_for(*time),
            Keyed::Aggregate(_, None)
            | Keyed::Sort(None, _)
            | Keyed::SortedOver(_)
            | Keyed::Join(_)
            | Keyed::Normalize
            | Keyed::Materialize
            | Keyed::OldRows(_) => {}
        }

        if node.updates {
            self.release_times.clear();
        }
    }

    fn wait_for(&mut self, time: Time) {
        match time.clock {
            Clock::Processing => self.influences.extend(["processing time"]),
            Clock::Event | Clock::EventInstant => self.waits_for_watermark = true,
        }
    }

    fn wait_for_window(&mut self, node: &Node, time: Time) {
        self.wait_for(time);

        // Other operators also pass on the times of their input rows.
        let is_aggregate = matches!(
            node.operator,
            Operator::Keyed {
                logic: Keyed::Aggregate(..) | Keyed::MergedWindows(_),
                ..
            }
        );
        let is_fixed = !self.has_windows_of_varying_length;
        for (slot, column) in self.release_times.iter_mut().zip(&node.columns) {
            *slot = match column.role {
                Role::WindowEnd(_) => Some(ReleaseTime::WindowEnd),
                Role::WindowStart => is_fixed.then_some(ReleaseTime::WindowStart),
                Role::Time(_) => is_aggregate.then_some(ReleaseTime::Row),
                Role::Plain | Role::FormerTime(_) | Role::OpenStart(_) | Role::OpenEnd(_) => None,
            };
        }
    }

    fn varies(&self, expr: &Expr) -> bool {
        is_volatile(expr) || !columns(expr).is_disjoint(&self.volatile_columns)
    }

    /// A cast keeps it unless it cuts milliseconds, or moves an event time to another clock.
    fn release_time(&self, expr: &Expr) -> Option<ReleaseTime> {
        match (&expr.kind, &expr.data_type, expr.children()) {
            (ExprKind::Column(index), ..) => self.release_times[*index],
            (_, to @ (DataType::Timestamp(3..) | DataType::TimestampLtz(3..)), [from])
                if name(expr) == "CAST" =>
            {
                let keeps_clock = discriminant(to) == discriminant(&from.data_type);
                self.release_time(from)
                    .filter(|time| keeps_clock || *time != ReleaseTime::Row)
            }
            _ => None,
        }
    }
}
