//! Plans and starts the statements with which clients of the PostgreSQL listener write.

use std::sync::Arc;

use flow_connect::tables::BuiltIn;
use flow_model::Zone;
use flow_query::{Progress, Writer};
use flow_runtime::catalog::LiveCatalog;
use flow_runtime::job::Environment;
use flow_sql::{Command, Session, SqlError};
use flow_state::Result;
use futures::StreamExt;
use futures::stream::{self, BoxStream};

use super::catalog::ClusterCatalog;
use super::changes::{Changes, Message, Origin, needs};
use crate::fleet::registry::is_denial;

/// Each statement has a session of its own, so nothing can be declared.
fn plan(changes: &Changes, statement: &str, zone: &str) -> Result<Command> {
    let message = |error: SqlError| error.message;
    let mut session = Session::new(Zone::UTC, &BuiltIn).with_catalog(changes.catalog.clone());
    if zone != "UTC" {
        session
            .execute(&format!("SET 'table.local-time-zone' = '{zone}'"))
            .map_err(message)?;
    }
    let command = match &flow_sql::split(statement).map_err(message)?[..] {
        [only] => session.command(only, &[]).map_err(message)?,
        _ => None,
    };
    command.ok_or_else(|| {
        "this listener writes only with CREATE TABLE without a connector, CREATE MATERIALIZED VIEW, their DROP, and INSERT … VALUES; \
         use `thalweg-flow sql` or `thalweg-flow deploy` for other statements".to_owned().into()
    })
}

fn failure(cause: String) -> Progress {
    if cause.starts_with(needs::REFUSAL) || is_denial(&cause) {
        Progress::Denied(cause)
    } else {
        Progress::Failed(cause)
    }
}

impl Changes {
    /// Returns a writer that has the credentials of `environment`.
    pub(super) fn writer(
        origin: Origin,
        cached: Arc<ClusterCatalog>,
        environment: Environment,
    ) -> Arc<dyn Writer> {
        Arc::new(Self {
            origin,
            author: None,
            catalog: LiveCatalog::new(environment.cluster.clone(), None),
            cached,
            environment,
            zone: "UTC".to_owned(),
        })
    }
}

impl Writer for Changes {
    fn start(&self, statement: String, zone: &str) -> BoxStream<'static, Progress> {
        let zone = zone.to_owned();
        let mut messages = Changes::start(self, move |changes| plan(changes, &statement, &zone));
        let progress =
            stream::poll_fn(move |context| messages.poll_recv(context)).map(
                |message| match message {
                    Message::Notice(text) => Progress::Notice(text),
                    Message::Ended(Ok(tag)) => Progress::Completed(tag),
                    Message::Ended(Err(error)) => failure(error.to_string()),
                    Message::Authorize(..) => {
                        unreachable!("only the console authorizes statements")
                    }
                },
            );
        progress.boxed()
    }
}
