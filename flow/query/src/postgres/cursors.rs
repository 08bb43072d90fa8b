//! The cursors of a connection. They move forward only, and read no further than they are fetched.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::sqlparser::ast::{Declare, FetchDirection, Ident, Statement};
use futures::lock::Mutex;
use futures::{TryStreamExt, stream};

use crate::error::code;
use crate::{Error, Result};

const CURSORS_MAX: usize = 16;

/// The open cursors of a connection, by name.
#[derive(Default)]
pub(super) struct Cursors(BTreeMap<String, Cursor>);

/// An open cursor.
struct Cursor {
    schema: SchemaRef,
    /// Whether it outlives its transaction.
    is_held: bool,
    rest: Arc<Mutex<Rest>>,
}

/// The rows of a cursor that are not fetched yet.
struct Rest {
    /// What the last fetch has left of a batch.
    started: Option<RecordBatch>,
    batches: SendableRecordBatchStream,
}

/// The declaration in a `DECLARE` statement, and its query.
pub(super) fn declaration(statement: &Statement) -> Option<(&Declare, Statement)> {
    let Statement::Declare { stmts } = statement else {
        return None;
    };
    let declare = stmts.first()?;
    Some((declare, Statement::Query(declare.for_query.clone()?)))
}

pub(super) fn name_of(name: &Ident) -> String {
    match name.quote_style {
        Some(_) => name.value.clone(),
        None => name.value.to_lowercase(),
    }
}

impl Cursors {
    pub(super) fn open(
        &mut self,
        declare: &Declare,
        batches: SendableRecordBatchStream,
    ) -> Result<()> {
        let name = declare.names.first().map(name_of).unwrap_or_default();
        if declare.scroll == Some(true) || declare.binary == Some(true) {
            return Err(Error::new(
                code::UNSUPPORTED,
                "a cursor can be neither SCROLL nor BINARY",
            ));
        } else if self.0.contains_key(&name) {
            return Err(Error::new(
                code::INVALID,
                format!(r#"cursor "{name}" already exists"#),
            ));
        } else if self.0.len() >= CURSORS_MAX {
            return Err(Error::new(
                code::LIMIT,
                format!("a connection has at most {CURSORS_MAX} open cursors"),
            ));
        }

        let cursor = Cursor {
            schema: batches.schema(),
            is_held: declare.hold == Some(true),
            rest: Arc::new(Mutex::new(Rest {
                started: None,
                batches,
            })),
        };
        self.0.insert(name, cursor);
        Ok(())
    }

    fn get(&self, name: &str) -> Result<&Cursor> {
        let missing = || {
            Error::new(
                code::UNDEFINED_CURSOR,
                format!(r#"cursor "{name}" does not exist"#),
            )
        };
        self.0.get(name).ok_or_else(missing)
    }

    pub(super) fn schema(&self, name: &str) -> Result<SchemaRef> {
        Ok(Arc::clone(&self.get(name)?.schema))
    }

    pub(super) fn fetch(
        &self,
        name: &Ident,
        direction: &FetchDirection,
    ) -> Result<SendableRecordBatchStream> {
        let count = match direction {
            FetchDirection::Next | FetchDirection::Forward { limit: None } => Some(1),
            FetchDirection::All | FetchDirection::ForwardAll => Some(usize::MAX),
            FetchDirection::Count { limit } | FetchDirection::Forward { limit: Some(limit) } => {
                limit.to_string().parse().ok().filter(|count| *count > 0)
            }
            _ => None,
        };
        let count =
            count.ok_or_else(|| Error::new(code::UNSUPPORTED, "a cursor can only move forward"))?;

        let cursor = self.get(&name_of(name))?;
        let batches = stream::try_unfold(
            (Arc::clone(&cursor.rest), count),
            |(shared, wanted)| async move {
                let mut rest = shared.lock().await;
                let batch = match rest.started.take_if(|_| wanted > 0) {
                    None if wanted > 0 => rest.batches.try_next().await?,
                    started => started,
                };
                let Some(batch) = batch else { return Ok(None) };
                let taken = batch.num_rows().min(wanted);
                rest.started = Some(batch.slice(taken, batch.num_rows() - taken))
                    .filter(|it| it.num_rows() > 0);
                drop(rest);
                Ok(Some((batch.slice(0, taken), (shared, wanted - taken))))
            },
        );
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            Arc::clone(&cursor.schema),
            batches,
        )))
    }

    pub(super) fn close(&mut self, name: &Ident) -> Result<()> {
        self.get(&name_of(name))?;
        self.0.remove(&name_of(name));
        Ok(())
    }

    pub(super) fn close_all(&mut self) {
        self.0.clear();
    }

    pub(super) fn end_transaction(&mut self) {
        self.0.retain(|_, cursor| cursor.is_held);
    }
}
