//! Rewrites a script into the statements that continue one of its outputs on Flink.

use flow_connect::tables::job_options;
use flow_model::Timestamp;
use flow_model::time::{Fraction, write_timestamp};
use flow_plan::{Derivation, Operator, Position, Table};
use flow_sql::Excerpt;
use flow_state::Result;

use crate::job::Job;
use crate::script::Script;

/// A time that a script is unlikely to have.
const TRIAL_END: i64 = 123_456_789;

/// Rewrites a script for one of its sinks.
pub(super) struct Rewriter<'a> {
    pub(super) script: &'a Script,
    pub(crate) job: &'a Job,
    pub(super) sink: usize,
}

impl Rewriter<'_> {
    /// The sink and its sources, as they are planned.
    pub(super) fn tables(&self, derivation: &Derivation) -> Vec<Table> {
        let plan = &self.job.plan;
        let sources = derivation.sources.iter().map(|it| &plan.sources[*it].table);
        sources
            .chain([&plan.sinks[self.sink].table])
            .cloned()
            .collect()
    }

    /// The filter is placed by the text alone, so the planner has to confirm that it applies.
    pub(super) fn can_filter_windows(&self, derivation: &Derivation) -> bool {
        let Ok(statements) = self.statements(self.tables(derivation), Some(TRIAL_END)) else {
            return false;
        };
        let text = Vec::from_iter(statements.into_iter().map(|(_, text)| text)).join(";\n");
        let script = Script {
            text,
            ..self.script.clone()
        };

        let time = literal(TRIAL_END);
        script.plan(Some(&self.job.name)).is_ok_and(|job| {
            let mut operators = job.plan.nodes.iter().map(|node| &node.operator);
            operators.any(|it| matches!(it, Operator::Filter(it) if it.to_string().contains(&time)))
        })
    }

    /// Declares the sink and the sources as in `tables`, and leaves out the windows up to an end.
    pub(super) fn statements(
        &self,
        mut tables: Vec<Table>,
        last_window_end: Option<i64>,
    ) -> Result<Vec<(Position, String)>> {
        let (plan, sink) = (&self.job.plan, self.sink);
        // Flink would run the statements that create or drop them again, once for each sink.
        if flow_connect::tables::catalog_tables(plan) > 0 {
            return Err("a job with Iceberg tables cannot be handed over"
                .to_owned()
                .into());
        }

        let feeds = plan.reachable(|node| plan.nodes[node].operator == Operator::Sink(sink));
        let lookups = plan.lookups().filter(|(node, _)| feeds[*node]);
        tables.extend(lookups.map(|(_, lookup)| lookup.table.clone()));
        for table in &mut tables {
            table.options = job_options::declared(&table.options, plan);
        }

        let time = last_window_end.map(literal);
        let excerpt = Excerpt {
            sink,
            tables: &tables,
            last_window_end: time.as_deref(),
        };
        let statements = excerpt.statements(&self.script.text);
        Ok(statements.map_err(|error| format!("{}:{error}", self.script.file))?)
    }
}

fn literal(millis: i64) -> String {
    let mut text = Vec::new();
    write_timestamp(
        &mut text,
        Timestamp::from_millis(millis),
        b' ',
        Fraction::AtLeast(3),
    );
    String::from_utf8_lossy(&text).into_owned()
}
