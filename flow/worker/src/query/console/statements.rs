//! The entrance of the console: the statements of one request, with the rights of its caller.

use std::sync::Arc;

use flow_model::Zone;
use flow_query::{Engine, LateNotices, RecordBatch};
use flow_runtime::catalog::{LiveCatalog, Rights};
use futures::TryStreamExt;
use thalweg_client::sql::{Event, Problem};
use thalweg_model::acl::Operation;

use super::caller::Caller;
use super::{Console, located, problem};
use crate::query::catalog::Restricted;
use crate::query::changes::needs::Needs;
use crate::query::changes::{Changes, Failure, Origin};
use crate::query::interpreter::{Entrance, Interpreter, Output, Reply, Statements};

const STATEMENTS_MAX: usize = 50;
/// Of all results of a request. They pass through a topic, and end in a browser.
const ROWS_MAX: usize = 10_000;
const BYTES_MAX: usize = 8 << 20;
/// Longer values are cut.
const VALUE_BYTES_MAX: usize = 4 << 10;

/// Why a statement has ended early.
enum Stop {
    Truncated,
    Failed(Problem),
}

impl From<flow_query::Error> for Stop {
    fn from(error: flow_query::Error) -> Self {
        Self::Failed(Problem {
            position: error.position(),
            ..problem(error)
        })
    }
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Planning(error) => Self::Failed(located(error)),
            Failure::Running(error) => error.into(),
        }
    }
}

/// The state of one console request, with the rows and bytes that count against its limits.
struct Run<'a> {
    console: &'a Console,
    interpreter: Interpreter,
    caller: &'a mut Caller,
    rows: usize,
    bytes: usize,
}

/// Returns the engine and the catalog that have only the tables which `rights` allow.
fn restricted(console: &Console, rights: &Arc<Rights>) -> (Arc<Engine>, Arc<LiveCatalog>) {
    let tables = Restricted(Arc::clone(&console.catalog), Arc::clone(rights));
    let live = LiveCatalog::new(
        console.environment.cluster.clone(),
        Some(Arc::clone(rights)),
    );
    (
        Arc::new(console.engine.with_catalog(Arc::new(tables))),
        live,
    )
}

/// Sends the results, and returns the last event.
pub(super) async fn run(
    console: &Console,
    sql: &str,
    zone: String,
    rights: Arc<Rights>,
    author: Option<String>,
    caller: &mut Caller,
) -> Result<Event, Problem> {
    Zone::parse(&zone).ok_or_else(|| problem(format!("unknown time zone '{zone}'")))?;
    let statements: Statements = flow_sql::split(sql).map_err(located)?.into();
    if statements.len() > STATEMENTS_MAX {
        return Err(problem(format!(
            "a request has at most {STATEMENTS_MAX} statements"
        )));
    }
    let (engine, catalog) = restricted(console, &rights);
    let client = Changes {
        origin: Origin::Console,
        author,
        catalog,
        cached: Arc::clone(&console.catalog),
        engine,
        environment: console.environment.clone(),
        zone,
    };
    let mut run = Run {
        console,
        interpreter: Interpreter::new(client, Some(rights)),
        caller,
        rows: 0,
        bytes: 0,
    };
    for (index, (at, _)) in statements.iter().enumerate() {
        match run.statement(&statements, index).await {
            Ok(()) => {}
            Err(Stop::Truncated) => return Ok(Event::Done { truncated: true }),
            Err(Stop::Failed(mut problem)) => {
                problem.position.get_or_insert((at.line, at.column));
                return Err(problem);
            }
        }
    }
    Ok(Event::Done { truncated: false })
}

impl Run<'_> {
    async fn statement(&mut self, statements: &Statements, index: usize) -> Result<(), Stop> {
        match self.interpreter.run(statements, index, self.caller).await? {
            Reply::Done => {}
            Reply::Result(output) => self.send(output).await?,
            Reply::Changed { tag, created } => {
                self.caller.send(Event::Completed(tag)).await;
                if let Some(topic) = created.filter(|_| index + 1 < statements.len()) {
                    self.add_if_readable(topic).await;
                }
            }
        }
        Ok(())
    }

    /// The request lists only the readable topics that existed when it was sent.
    async fn add_if_readable(&mut self, topic: String) {
        let needs = Needs::of("Read", &topic).topic(&[Operation::Read], &topic);
        let Interpreter { client, rights, .. } = &mut self.interpreter;
        if let (Some(rights), Ok(())) = (rights, self.caller.authorize(needs).await) {
            let topics = rights.topics.iter().cloned().chain([topic]).collect();
            *rights = Arc::new(Rights {
                topics,
                has_acls: rights.has_acls,
            });
            (client.engine, client.catalog) = restricted(self.console, rights);
        }
    }

    async fn send(&mut self, output: Output) -> Result<(), Stop> {
        let notices = LateNotices::default();
        let mut batches = output.into_batches(notices.clone())?;
        let columns = batches
            .schema()
            .fields()
            .iter()
            .map(|it| (it.name().clone(), it.data_type().is_numeric()))
            .collect();
        self.caller.send(Event::Columns(columns)).await;
        loop {
            let next = batches.try_next().await;
            for text in notices.take() {
                self.caller.warn(text).await;
            }
            match next.map_err(flow_query::Error::from)? {
                Some(batch) => self.push(&batch).await?,
                None => return Ok(()),
            }
        }
    }

    async fn push(&mut self, batch: &RecordBatch) -> Result<(), Stop> {
        let mut rows = Vec::new();
        while rows.len() < batch.num_rows() && self.rows < ROWS_MAX && self.bytes < BYTES_MAX {
            let mut row = flow_query::row_text(batch, rows.len())?;
            for text in row
                .iter_mut()
                .flatten()
                .filter(|it| it.len() > VALUE_BYTES_MAX)
            {
                *text = format!("{}…", &text[..text.floor_char_boundary(VALUE_BYTES_MAX)]);
            }
            self.rows += 1;
            self.bytes += serde_json::to_vec(&row).map_or(0, |json| json.len());
            rows.push(row);
        }
        let is_complete = rows.len() == batch.num_rows();
        if !rows.is_empty() {
            self.caller.send(Event::Rows(rows)).await;
        }
        is_complete.then_some(()).ok_or(Stop::Truncated)
    }
}
