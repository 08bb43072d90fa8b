//! The entrance of the console: the statements of one request, with the rights of its caller.

use std::sync::Arc;

use flow_model::Zone;
use flow_query::{Engine, LateNotices, RecordBatch, TextKind};
use flow_runtime::catalog::{LiveCatalog, Rights};
use futures::TryStreamExt;
use thalweg_client::sql::{ColumnKind, Event, Options, Problem};
use thalweg_model::acl::Operation;

use super::caller::Caller;
use super::{Console, located, problem};
use crate::query::catalog::Restricted;
use crate::query::changes::needs::Needs;
use crate::query::changes::{Changes, Failure, Origin};
use crate::query::interpreter::{Entrance, Interpreter, Output, Reply, Statements};

const STATEMENTS_MAX: usize = 50;
/// Of all results of a request. They pass through a topic, and end in a browser.
const SHOWN: Allowance = Allowance {
    rows: 10_000,
    bytes: EVENT_BYTES_MAX,
};
/// Of an export, which ends in a file. The topic keeps twice as much.
const EXPORTED: Allowance = Allowance {
    rows: 1_000_000,
    bytes: 128 << 20,
};
/// Of the rows in one event, and so of one row.
const EVENT_BYTES_MAX: usize = 8 << 20;

/// What a request may still send.
#[derive(Clone, Copy)]
struct Allowance {
    rows: usize,
    bytes: usize,
}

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

/// The state of one console request.
struct Run<'a> {
    console: &'a Console,
    interpreter: Interpreter,
    caller: &'a mut Caller,
    left: Allowance,
    has_result: bool,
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
    options: Options,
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
        author: options.user,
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
        left: if options.is_export { EXPORTED } else { SHOWN },
        has_result: false,
    };
    for (index, (at, _)) in statements.iter().enumerate() {
        match run.statement(&statements, index).await {
            // The user has seen no later statement run, and it may change something.
            Ok(()) if options.is_export && run.has_result => break,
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
        let schema = batches.schema();
        let kinds = schema
            .fields()
            .iter()
            .map(|it| match flow_query::text_kind(it.data_type()) {
                TextKind::Number => ColumnKind::Number,
                TextKind::Json => ColumnKind::Json,
                TextKind::Interval => ColumnKind::Interval,
                TextKind::Other => ColumnKind::Text,
            });
        let kinds = Vec::from_iter(kinds);
        let columns = (schema.fields().iter().zip(&kinds))
            .map(|(field, kind)| (field.name().clone(), matches!(kind, ColumnKind::Number)))
            .collect();
        self.has_result = true;
        self.caller.send(Event::Columns(columns)).await;
        self.caller.send(Event::Kinds(kinds)).await;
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

    /// Sends whole rows, as many as the limits allow.
    async fn push(&mut self, batch: &RecordBatch) -> Result<(), Stop> {
        let (mut rows, mut event_bytes, mut outcome) = (Vec::new(), 0, Ok(()));
        for index in 0..batch.num_rows() {
            let row = flow_query::row_text(batch, index)?;
            let bytes = serde_json::to_vec(&row).map_or(0, |json| json.len());
            if self.left.rows == 0 || bytes > self.left.bytes.min(EVENT_BYTES_MAX) {
                outcome = Err(Stop::Truncated);
                break;
            } else if event_bytes + bytes > EVENT_BYTES_MAX {
                let full = std::mem::take(&mut rows);
                self.caller.send(Event::Rows(full)).await;
                event_bytes = 0;
            }
            self.left.rows -= 1;
            self.left.bytes -= bytes;
            event_bytes += bytes;
            rows.push(row);
        }
        if !rows.is_empty() {
            self.caller.send(Event::Rows(rows)).await;
        }
        outcome
    }
}
