//! A query of declared tables, run as a job whose rows come to the shell.

use flow_model::{DataType, Field, Row, Value};
use flow_plan::{Keyed, Node, Operator, Plan, Position, Rank};
use flow_query::RecordBatch;
use flow_runtime::job::{Environment, Job};
use flow_runtime::runner::RunningJob;
use flow_state::{Error, Result};
use tokio::sync::mpsc;

/// A running query, with the channel on which its rows arrive.
pub(super) struct StreamingQuery {
    job: RunningJob,
    results: mpsc::Receiver<Vec<Row>>,
    /// With `op` first if the query updates its results.
    pub(super) fields: Vec<Field>,
    updates: bool,
    /// The rows that a LIMIT still allows.
    remaining: usize,
}

impl StreamingQuery {
    pub(super) fn start(mut job: Job, environment: Environment) -> Result<Self> {
        let plan = &job.plan;
        let sink = plan
            .nodes
            .iter()
            .find(|node| matches!(node.operator, Operator::Sink(_)))
            .expect("a query has a sink");
        let (updates, remaining) = (sink.updates, limit(plan, sink).unwrap_or(usize::MAX));
        let mut fields = Vec::from_iter(updates.then(|| Field::new("op", DataType::String)));
        fields.extend(
            plan.sinks[0]
                .table
                .columns
                .iter()
                .map(|column| Field::new(&column.name, column.data_type.clone())),
        );
        let (sender, results) = mpsc::channel(1);
        job.results = Some(sender);
        Ok(Self {
            job: RunningJob::start(job, environment)?,
            results,
            fields,
            updates,
            remaining,
        })
    }

    /// Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        if self.remaining == 0 {
            return Ok(None);
        }
        let Some(rows) = self.results.recv().await else {
            return Ok(None);
        };
        self.remaining = self.remaining.saturating_sub(rows.len());
        let rows = rows.into_iter().map(|row| {
            self.updates
                .then(|| Value::from(row.kind.symbol()))
                .into_iter()
                .chain(row.values)
                .collect()
        });
        Ok(Some(flow_query::batch(
            &self.fields,
            &rows.collect::<Vec<_>>(),
        )?))
    }

    /// Ends the job, and returns its error unless the result was complete before.
    pub(super) async fn stop(mut self) -> Result<()> {
        self.results.close();
        self.job.stop();
        self.job.ended().await;
        self.job
            .status()
            .error
            .filter(|_| self.remaining > 0)
            .map_or(Ok(()), |error| Err(Error::Failed(error)))
    }
}

impl Drop for StreamingQuery {
    fn drop(&mut self) {
        self.job.stop();
    }
}

/// A statement after as much space as preceded it, so that both parsers count lines and columns as
/// in its script.
pub(super) fn in_place(at: Position, statement: &str) -> String {
    "\n".repeat(at.line - 1) + &" ".repeat(at.column - 1) + statement
}

/// The result of `EXPLAIN` for a query of declared tables.
pub(super) fn explanation(plan: &Plan) -> flow_query::Result<RecordBatch> {
    let text = plan.explain();
    let lines = text.lines().map(|line| vec![Value::string(line)]);
    flow_query::text_batch(&["plan"], &lines.collect::<Vec<_>>())
}

/// The result of `SHOW CREATE TABLE`, with a row for each line.
pub(super) fn definition(text: &str) -> flow_query::Result<RecordBatch> {
    let lines = text.lines().map(|line| vec![Value::string(line)]);
    flow_query::text_batch(&["definition"], &lines.collect::<Vec<_>>())
}

/// The number of rows after which a node emits no more.
fn limit(plan: &Plan, node: &Node) -> Option<usize> {
    match &node.operator {
        _ if node.updates => None,
        Operator::Sink(_) | Operator::Project(_) => limit(plan, &plan.nodes[node.inputs[0]]),
        Operator::Keyed {
            keys,
            logic:
                Keyed::Rank(Rank {
                    limit,
                    window: None,
                    ..
                }),
            ttl_ms: None,
        } if keys[0].is_empty() => Some(*limit),
        _ => None,
    }
}
