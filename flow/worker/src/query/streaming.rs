//! A query of declared tables, run as a job whose rows come to its client.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flow_model::exact::{DIGITS_LOST, DIGITS_REMEDY};
use flow_model::{DataType, Field, Row, Value};
use flow_plan::{Keyed, Node, Operator, Plan, Position, Rank};
use flow_query::{Batches, LateNotices, RecordBatch};
use flow_runtime::job::{Environment, Job};
use flow_runtime::runner::RunningJob;
use flow_state::{Error, Result};
use futures::{StreamExt, stream};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

const NUMBERS_AS_TEXT: &str = "the query takes numbers for text, where 9 comes after 100, in a field that had only NULLs \
    when it began; repeat it, or cast the field to BIGINT, DOUBLE PRECISION or VARCHAR";

/// A running query, with the channel on which its rows arrive.
pub(super) struct StreamingQuery {
    job: RunningJob,
    results: mpsc::Receiver<Vec<Row>>,
    pub(super) fields: Vec<Field>,
    /// Whether each column stands for a plain `numeric`.
    is_padded: Vec<bool>,
    updates: bool,
    /// The rows that a LIMIT still allows.
    remaining: usize,
    /// The flags that the job can set, each with its warning, until the client has been told.
    warnings: Vec<(Arc<AtomicBool>, String)>,
    _slot: OwnedSemaphorePermit,
}

fn sink(plan: &Plan) -> &Node {
    let mut nodes = plan.nodes.iter();
    nodes
        .find(|node| matches!(node.operator, Operator::Sink(_)))
        .expect("a query has a sink")
}

/// Returns the columns of a query, with `op` first if it updates its results.
pub(super) fn fields(plan: &Plan) -> Vec<Field> {
    let op = sink(plan)
        .updates
        .then(|| Field::new("op", DataType::String));
    let columns = plan.sinks[0].table.columns.iter();
    op.into_iter()
        .chain(columns.map(|it| Field::new(&it.name, it.data_type.clone())))
        .collect()
}

fn is_plain_numeric(data_type: &DataType) -> bool {
    match data_type {
        DataType::Array(element) => is_plain_numeric(element),
        other => matches!(other, DataType::Decimal(38, 18..=20)),
    }
}

impl StreamingQuery {
    pub(super) fn start(
        mut job: Job,
        environment: Environment,
        slot: OwnedSemaphorePermit,
    ) -> Result<Self> {
        let (sink, fields) = (sink(&job.plan), fields(&job.plan));
        let (updates, remaining) = (sink.updates, limit(&job.plan, sink).unwrap_or(usize::MAX));
        let is_exact = job.plan.is_exact(0);
        let is_padded = Vec::from_iter(
            fields
                .iter()
                .map(|it| is_exact && is_plain_numeric(&it.data_type)),
        );
        let (sender, results) = mpsc::channel(1);
        job.results = Some(sender);
        let warnings = vec![
            (
                Arc::clone(job.has_lost_digits.insert(Arc::default())),
                format!("the query {DIGITS_LOST}; {DIGITS_REMEDY}"),
            ),
            (
                Arc::clone(&job.has_numbers_as_text),
                NUMBERS_AS_TEXT.to_owned(),
            ),
        ];
        Ok(Self {
            job: RunningJob::start(None, job, environment)?,
            results,
            fields,
            is_padded,
            updates,
            remaining,
            warnings,
            _slot: slot,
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
        Ok(Some(self.batch(&rows.collect::<Vec<_>>())?))
    }

    /// Says once for each cause that the rows so far may differ from those of PostgreSQL.
    pub(super) fn take_warnings(&mut self) -> Vec<String> {
        let due = (self.warnings).extract_if(.., |it| it.0.load(Ordering::Relaxed));
        due.map(|it| it.1).collect()
    }

    fn batch(&self, rows: &[Vec<Value>]) -> flow_query::Result<RecordBatch> {
        flow_query::without_padding(flow_query::batch(&self.fields, rows)?, &self.is_padded)
    }

    /// Returns its rows, followed by its error.
    pub(super) fn into_batches(self, notices: LateNotices) -> flow_query::Result<Batches> {
        let schema = self.batch(&[])?.schema();
        let batches = stream::try_unfold((self, notices), |(mut query, notices)| async {
            let next = query.next().await;
            notices.extend(query.take_warnings());
            match next? {
                Some(batch) => Ok(Some((batch, (query, notices)))),
                None => Ok(query.stop().await.map(|()| None)?),
            }
        });
        Ok(flow_query::batches(schema, batches.boxed()))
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
