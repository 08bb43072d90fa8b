//! Measures how busy and how back-pressured each operator of a job is.
//!
//! Operators take turns on one batch and have no queues between them. An operator is therefore
//! back-pressured while an operator downstream of it runs, and while the job waits for a commit.

use std::sync::Arc;
use std::time::Duration;

use flow_dataflow::Dataflow;
use flow_engine::OperatorStats;
use flow_plan::{Operator, Plan, Sink};

use crate::job::OperatorStatus;

/// Turns the time spent in operators and connectors into shares of each interval.
pub(super) struct Load {
    plan: Arc<Plan>,
    /// The time spent in each source's and each sink's connector since the start.
    pub(crate) sources: Vec<Duration>,
    pub(crate) sinks: Vec<Duration>,
    /// Each node's time at the last report.
    reported: Vec<Duration>,
    /// The table of each state of a dataflow, with the other services that read it.
    states: Vec<(String, Vec<usize>)>,
}

impl Load {
    pub(super) fn new(plan: &Arc<Plan>) -> Self {
        Self {
            plan: Arc::clone(plan),
            sources: vec![Duration::ZERO; plan.sources.len()],
            sinks: vec![Duration::ZERO; plan.sinks.len()],
            reported: vec![Duration::ZERO; plan.nodes.len()],
            states: Vec::new(),
        }
    }

    /// Shows the states of a dataflow as such, if the plan is that of one.
    pub(super) fn with_states_of(self, dataflow: Option<&Dataflow>) -> Self {
        let states = dataflow.map(Dataflow::state_readers).unwrap_or_default();
        Self { states, ..self }
    }

    /// `interval` has passed since the last call, and the share `waiting` of it was spent waiting
    /// for commits.
    pub(super) fn report(
        &mut self,
        stats: Vec<OperatorStats>,
        interval: Duration,
        waiting: f64,
    ) -> Vec<OperatorStatus> {
        let mut operators: Vec<OperatorStatus> = Vec::new();
        for (index, stats) in stats.into_iter().enumerate() {
            let (connector, table) = match self.plan.nodes[index].operator {
                Operator::Source(at, _) => (self.sources[at], Some(&self.plan.sources[at].table)),
                Operator::Sink(at) => (self.sinks[at], Some(&self.plan.sinks[at].table)),
                _ => (Duration::ZERO, None),
            };
            let total = stats.busy + connector;
            let recent = total - std::mem::replace(&mut self.reported[index], total);
            let busy = recent.div_duration_f64(interval).min(1.0);
            for (earlier, feeds) in operators
                .iter_mut()
                .zip(self.plan.reachable(|node| node == index))
            {
                if feeds {
                    earlier.back_pressure = (earlier.back_pressure + busy).min(1.0);
                }
            }
            operators.push(OperatorStatus {
                name: stats.name,
                table: table.map(|table| table.name.clone()),
                inputs: self.plan.nodes[index].inputs.clone(),
                rows_in: stats.rows_in,
                rows_out: stats.rows_out,
                rows_per_second: 0.0,
                late_rows: stats.late_rows,
                timeless_rows: stats.timeless_rows,
                unmatched_retractions: stats.unmatched_retractions,
                bad_records: 0,
                watermark: stats
                    .watermark
                    .filter(|watermark| ![i64::MIN, i64::MAX].contains(watermark)),
                cache_bytes: stats.cache_bytes as u64,
                state_bytes: stats.state_bytes,
                busy,
                back_pressure: waiting,
            });
        }
        self.show_states(&mut operators);
        operators
    }

    /// Names the sinks that publish a dataflow's states, and lists them as inputs of their readers.
    fn show_states(&self, operators: &mut [OperatorStatus]) {
        let nodes = || self.plan.nodes.iter().map(|node| &node.operator);
        for (table, readers) in &self.states {
            let is_state =
                |sink: &Sink| sink.table.name == *table && !sink.table.primary_key.is_empty();
            let sink = self
                .plan
                .sinks
                .iter()
                .position(is_state)
                .map(Operator::Sink);
            let Some(state) = nodes().position(|node| Some(node) == sink.as_ref()) else {
                continue;
            };
            operators[state].name = "State".to_owned();
            for (node, operator) in nodes().zip(&mut *operators) {
                if matches!(node, Operator::Service(it) if readers.contains(&it.index)) {
                    operator.inputs.push(state);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flow_connect::tables::BuiltIn;

    #[test]
    fn a_slow_sink_back_pressures_what_feeds_it_and_commits_everything() {
        let script = "CREATE TABLE t (k INT) WITH ('connector' = 'datagen');
            SELECT k FROM t; SELECT COUNT(*) FROM t;";
        let plan =
            Arc::new(flow_sql::plan(script, flow_model::Zone::UTC, &BuiltIn, None, None).unwrap());
        let sink = |index| {
            plan.nodes
                .iter()
                .position(|node| node.operator == Operator::Sink(index))
                .unwrap()
        };
        let mut load = Load::new(&plan);
        load.sinks[1] = Duration::from_millis(500);
        let mut report = |waiting| {
            let stats = vec![OperatorStats::default(); plan.nodes.len()];
            let operators = load.report(stats, Duration::from_secs(1), waiting);
            [0, sink(0), sink(1)].map(|node| (operators[node].busy, operators[node].back_pressure))
        };
        assert_eq!(report(0.25), [(0.0, 0.75), (0.0, 0.25), (0.5, 0.25)]);
        assert_eq!(report(0.0), [(0.0, 0.0); 3]);
    }
}
