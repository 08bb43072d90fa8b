//! Executes statements of the simple and the extended protocol.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::LogicalPlan;
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{CloseCursor, DiscardObject, Statement};
use flow_model::Value;
use futures::future::BoxFuture;
use futures::{Sink, SinkExt};
use pgwire::api::copy::send_copy_in_response;
use pgwire::api::portal::{Format, Portal, PortalExecutionState};
use pgwire::api::query::{
    ExtendedQueryHandler, SimpleQueryHandler, send_describe_response, send_execution_response,
    send_partial_query_response, send_query_response, send_ready_for_query,
};
use pgwire::api::results::{DescribePortalResponse, QueryResponse, Response, Tag};
use pgwire::api::store::{Entry, PortalStore};
use pgwire::api::{ClientInfo, ClientPortalStore, DEFAULT_NAME, PgWireConnectionState};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::extendedquery::{Describe, Execute, TARGET_TYPE_BYTE_PORTAL};
use pgwire::messages::response::{EmptyQueryResponse, TransactionStatus};
use pgwire::messages::simplequery::Query;
use pgwire::messages::startup::ParameterStatus;
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};

use super::copy::{CopyIn, CopyOut};
use super::cursors::{Cursors, declaration};
use super::encode;
use super::interpreted::{self, Request};
use super::prepared::{Prepared, described_fields};
use super::retained::Retained;
use super::settings::{Settings, check_isolation};
use crate::engine::ResultTypes;
use crate::erased::Erased;
use crate::error::code;
use crate::{Engine, Error, Interpreter, LateNotices, Result, syntax, text_batch};

/// The state of one client connection.
#[derive(Clone)]
pub(super) struct Session {
    pub(super) engine: Arc<Engine>,
    pub(super) settings: Arc<Settings>,
    /// None if the listener runs only plain queries.
    pub(super) interpreter: Option<Arc<dyn Interpreter>>,
    pub(super) late_notices: LateNotices,
    retained: Arc<Mutex<Retained>>,
    cursors: Arc<Mutex<Cursors>>,
    copy: Arc<Mutex<Option<CopyIn>>>,
}

/// What is left to do for a statement after [`Session::begin`].
enum Begun {
    Rows(QueryResponse),
    Copy(CopyOut, SendableRecordBatchStream),
    /// The client has to send the rows.
    Load(CopyIn),
    /// The cursor is open.
    Cursor,
    /// The statement has no query, and has yet to run.
    Command,
}

pub(super) fn returns_rows(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Query(_)
            | Statement::Explain { .. }
            | Statement::ExplainTable { .. }
            | Statement::ShowTables { .. }
            | Statement::ShowVariable { .. }
            | Statement::Fetch { into: None, .. }
    )
}

fn tagged(mut response: QueryResponse, statement: &Statement) -> QueryResponse {
    if matches!(statement, Statement::Fetch { .. }) {
        response.set_command_tag("FETCH");
    }
    response
}

pub(super) fn check_transaction(
    status: TransactionStatus,
    statement: Option<&Statement>,
) -> Result<()> {
    if status == TransactionStatus::Error
        && !matches!(
            statement,
            Some(Statement::Commit { .. } | Statement::Rollback { .. })
        )
    {
        return Err(Error::new(
            code::FAILED_TRANSACTION,
            "the transaction has failed; end it with ROLLBACK",
        ));
    }
    Ok(())
}

impl Session {
    pub(super) fn new(engine: Arc<Engine>, interpreter: Option<&dyn Interpreter>) -> Self {
        Self {
            engine,
            settings: Arc::new(Settings::new(
                interpreter.is_some_and(Interpreter::allows_writes),
            )),
            interpreter: interpreter.map(Interpreter::new_session),
            late_notices: LateNotices::default(),
            retained: Arc::default(),
            cursors: Arc::default(),
            copy: Arc::default(),
        }
    }

    pub(super) fn retained(&self) -> MutexGuard<'_, Retained> {
        self.retained.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn cursors(&self) -> MutexGuard<'_, Cursors> {
        self.cursors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn copy(&self) -> MutexGuard<'_, Option<CopyIn>> {
        self.copy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a statement that returns rows.
    pub(super) async fn start(
        &self,
        mut statement: Statement,
        parameters: &[ScalarValue],
        notices: &mut BTreeSet<String>,
    ) -> Result<SendableRecordBatchStream> {
        self.settings.substitute(&mut statement)?;
        match &statement {
            Statement::Fetch {
                name, direction, ..
            } => self.cursors().fetch(name, direction),
            Statement::ShowVariable { .. } => {
                self.engine
                    .run(
                        self.plan(statement).await?,
                        Some(self.settings.zone()),
                        ResultTypes::Postgres,
                    )
                    .await
            }
            _ => {
                let zone = Some(self.settings.zone());
                self.engine
                    .start(statement, parameters, zone, ResultTypes::Postgres, notices)
                    .await
            }
        }
    }

    pub(super) async fn plan(&self, mut statement: Statement) -> Result<LogicalPlan> {
        self.settings.substitute(&mut statement)?;
        let (false, Statement::ShowVariable { variable }) =
            (syntax::shows_jobs(&statement), &statement)
        else {
            return self.engine.plan(statement, true).await;
        };
        let words: Vec<_> = variable.iter().map(|word| word.value.as_str()).collect();
        let (name, value) = self.settings.show(&words.join(" "))?;
        self.engine
            .constant(text_batch(&[name], &[vec![Value::string(value)]])?)
    }

    /// Does the part of a statement's work that needs no client. The simple protocol has no portal.
    fn begin<'s>(
        &'s self,
        statement: &'s Statement,
        portal: Option<&'s Portal<Arc<Prepared>>>,
        status: TransactionStatus,
        notices: &'s mut BTreeSet<String>,
    ) -> BoxFuture<'s, Result<Begun>> {
        let start = move |query| async move {
            match portal {
                Some(portal) => self.start_portal(portal, statement, notices).await,
                None => self.start(query, &[], notices).await,
            }
        };
        Box::pin(async move {
            Ok(if returns_rows(statement) {
                let batches = start(statement.clone()).await?;
                let fields = match portal {
                    Some(portal) => described_fields(portal, &batches.schema())?,
                    None => encode::fields(&batches.schema(), &Format::UnifiedText)?,
                };
                Begun::Rows(tagged(encode::response(fields, batches), statement))
            } else if let Some(copy) = CopyOut::of(statement)? {
                let batches = start(copy.query.clone()).await?;
                Begun::Copy(copy, batches)
            } else if let Some(copy) = CopyIn::begin(self, statement, status).await? {
                Begun::Load(copy)
            } else if let Some((declare, query)) = declaration(statement) {
                let batches = start(query).await?;
                self.cursors().open(declare, batches)?;
                Begun::Cursor
            } else {
                Begun::Command
            })
        })
    }

    /// Executes a statement that is not left to the interpreter.
    async fn read<C>(
        &self,
        client: &mut C,
        statement: &Erased<Statement>,
        portal: Option<&Portal<Arc<Prepared>>>,
    ) -> PgWireResult<Response>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        check_transaction(client.transaction_status(), Some(statement))?;
        let mut notices = BTreeSet::new();
        let status = client.transaction_status();
        let begun = self.begin(statement, portal, status, &mut notices).await;
        for message in notices {
            client.feed(interpreted::notice(&message)).await?;
        }
        let tag = match begun? {
            Begun::Rows(rows) => return Ok(Response::Query(rows)),
            Begun::Copy(copy, batches) => copy.send(client, batches).await?,
            Begun::Load(copy) => {
                let response = self.copy().insert(copy).response();
                client.set_state(PgWireConnectionState::CopyInProgress(portal.is_some()));
                return Ok(Response::CopyIn(response));
            }
            Begun::Cursor => Tag::new("DECLARE CURSOR"),
            Begun::Command => self.reported_command(client, statement).await?,
        };
        Ok(Response::Execution(tag))
    }

    /// Handles a message during `COPY … FROM STDIN`. An error ends that statement.
    pub(super) async fn continue_copy<C>(
        &self,
        client: &mut C,
        message: PgWireFrontendMessage,
        is_extended: bool,
    ) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let unexpected = || Error::new(code::PROTOCOL, "unexpected message during COPY");
        let mut copy = self.copy().take().ok_or_else(unexpected)?;
        match message {
            PgWireFrontendMessage::CopyData(it) => copy.push(&it.data)?,
            // Drivers send these before they know that the statement is a COPY.
            PgWireFrontendMessage::Flush(_) | PgWireFrontendMessage::Sync(_) => {}
            PgWireFrontendMessage::CopyFail(it) => {
                let message = format!("the client has ended the COPY: {}", it.message);
                return Err(Error::new(code::CANCELED, message).into());
            }
            PgWireFrontendMessage::CopyDone(_) => {
                let later = std::mem::take(&mut copy.later);
                let load = copy.finish(self.settings.zone())?;
                let run = |call| self.interpreter().load(load, call);
                let count = self.call(client, run).await?;
                client.set_state(PgWireConnectionState::ReadyForQuery);
                send_execution_response(client, Tag::new("COPY").with_rows(count)).await?;
                if is_extended {
                    return Ok(());
                } else if !later.is_empty() {
                    return self.on_query(client, Query::new(later)).await;
                }
                let status = client.transaction_status();
                return send_ready_for_query(client, status).await;
            }
            _ => return Err(unexpected().into()),
        }
        *self.copy() = Some(copy);
        Ok(())
    }

    /// Tells the client if a command has changed the time zone, in which it decodes instants.
    async fn reported_command<C>(
        &self,
        client: &mut C,
        statement: &Erased<Statement>,
    ) -> PgWireResult<Tag>
    where
        C: ClientInfo
            + ClientPortalStore<PortalStore: PortalStore>
            + Sink<PgWireBackendMessage>
            + Unpin,
        PgWireError: From<C::Error>,
    {
        let before = self.settings.zone();
        let tag = self.command(client, statement)?;
        if self.settings.zone() != before {
            let (name, value) = self.settings.show("time zone")?;
            let status = ParameterStatus::new(name.to_owned(), value);
            client
                .feed(PgWireBackendMessage::ParameterStatus(status))
                .await?;
        }
        Ok(tag)
    }

    /// Executes a statement without rows. Transactions hold nothing, since each statement reads
    /// what is committed.
    fn command<C>(&self, client: &mut C, statement: &Statement) -> Result<Tag>
    where
        C: ClientInfo + ClientPortalStore<PortalStore: PortalStore>,
    {
        use TransactionStatus::{Idle, Transaction};
        let status = client.transaction_status();
        let (tag, status) = match statement {
            Statement::StartTransaction { modes, .. } => {
                check_isolation(modes).map(|()| ("BEGIN", Transaction))?
            }
            Statement::Commit { chain, .. } => {
                let has_failed = status == TransactionStatus::Error;
                let tag = if has_failed { "ROLLBACK" } else { "COMMIT" };
                (tag, if *chain { Transaction } else { Idle })
            }
            Statement::Rollback {
                chain: false,
                savepoint: None,
            } => ("ROLLBACK", Idle),
            Statement::Rollback { .. } => ("ROLLBACK", Transaction),
            Statement::Savepoint { .. } => ("SAVEPOINT", status),
            Statement::ReleaseSavepoint { .. } => ("RELEASE", status),
            Statement::Set(set) => self.settings.apply(set).map(|()| ("SET", status))?,
            Statement::Reset(_) => {
                self.settings
                    .reset(statement.to_string().trim_start_matches("RESET "));
                ("RESET", status)
            }
            Statement::Discard { object_type } => {
                if *object_type == DiscardObject::ALL {
                    self.settings.reset("ALL");
                    self.cursors().close_all();
                    self.retained().deallocate_all(client.portal_store());
                }
                ("DISCARD", status)
            }
            Statement::Close {
                cursor: CloseCursor::Specific { name },
            } => self
                .cursors()
                .close(name)
                .map(|()| ("CLOSE CURSOR", status))?,
            Statement::Close {
                cursor: CloseCursor::All,
            } => {
                self.cursors().close_all();
                ("CLOSE CURSOR ALL", status)
            }
            // Connection pools send it. There are no channels.
            Statement::UNLISTEN { .. } => ("UNLISTEN", status),
            Statement::Deallocate { name, .. } if name.to_string().eq_ignore_ascii_case("ALL") => {
                self.retained().deallocate_all(client.portal_store());
                ("DEALLOCATE ALL", status)
            }
            Statement::Deallocate { name, .. } => {
                client.portal_store().rm_statement(&name.value);
                ("DEALLOCATE", status)
            }
            _ => return Err(Error::of_statement(statement)),
        };
        match (tag, statement) {
            (
                _,
                Statement::Rollback {
                    savepoint: Some(_), ..
                },
            ) => {}
            ("COMMIT" | "ROLLBACK", _) => self.settings.end_transaction(tag == "COMMIT"),
            _ => {}
        }
        if status == Transaction {
            self.settings.join_transaction();
        }
        client.set_transaction_status(status);
        Ok(Tag::new(tag))
    }
}

#[async_trait]
impl SimpleQueryHandler for Session {
    /// Unlike the default, takes the transaction status from the client, where [`Session::command`]
    /// keeps it.
    async fn on_query<C>(&self, client: &mut C, query: Query) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        SimpleQueryHandler::do_query(self, client, &query.query).await?;
        if matches!(client.state(), PgWireConnectionState::CopyInProgress(_)) {
            return Ok(());
        }
        let status = client.transaction_status();
        send_ready_for_query(client, status).await
    }

    /// Sends each response before it starts the next statement, and so returns none.
    async fn do_query<C>(&self, client: &mut C, sql: &str) -> PgWireResult<Vec<Response>>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let (mut is_empty, texts) = (true, interpreted::split(sql));
        for (at, text) in texts.iter().enumerate() {
            for request in self.requests(text).await? {
                is_empty = false;
                let response = match request {
                    Request::Read(statement) => self.read(client, &statement, None).await?,
                    Request::Interpreted(sql) => self.interpret(client, &sql, None).await?,
                };
                match response {
                    Response::Query(rows) => {
                        let sent = send_query_response(client, rows, true).await;
                        self.send_late_notices(client).await?;
                        sent?;
                    }
                    Response::Execution(tag) => send_execution_response(client, tag).await?,
                    Response::CopyIn(response) => {
                        if let Some(copy) = &mut *self.copy() {
                            copy.later = texts[at + 1..].join(";");
                        }
                        send_copy_in_response(client, response).await?;
                        return Ok(Vec::new());
                    }
                    _ => unreachable!("a statement returns rows or a tag"),
                }
            }
        }
        if is_empty {
            client
                .feed(PgWireBackendMessage::EmptyQueryResponse(
                    EmptyQueryResponse::new(),
                ))
                .await?;
        }
        Ok(Vec::new())
    }
}

#[async_trait]
impl ExtendedQueryHandler for Session {
    type Statement = Arc<Prepared>;
    type QueryParser = Self;

    fn query_parser(&self) -> Arc<Self> {
        Arc::new(self.clone())
    }

    /// A cursor is a portal too.
    async fn on_describe<C>(&self, client: &mut C, message: Describe) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let name = message
            .name
            .as_ref()
            .filter(|_| message.target_type == TARGET_TYPE_BYTE_PORTAL);
        let Some(schema) = name.and_then(|name| self.cursors().schema(name).ok()) else {
            return self._on_describe(client, message).await;
        };
        let fields = encode::fields(&schema, &Format::UnifiedText)?;
        send_describe_response(client, &DescribePortalResponse::new(fields)).await
    }

    /// Streams the rows. The default collects them all first.
    async fn on_execute<C>(&self, client: &mut C, message: Execute) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let Some(Entry::Value(portal)) = client
            .portal_store()
            .get_portal(message.name.as_deref().unwrap_or(DEFAULT_NAME))
        else {
            return self._on_execute(client, message).await;
        };
        let rows_max = usize::try_from(message.max_rows).unwrap_or(0);
        let mut state = portal.state.lock().await;
        let mut rows = match std::mem::replace(&mut *state, PortalExecutionState::Finished) {
            PortalExecutionState::Initial => {
                match ExtendedQueryHandler::do_query(self, client, &portal, rows_max).await? {
                    Response::Query(rows) => rows,
                    Response::Execution(tag) => return send_execution_response(client, tag).await,
                    Response::CopyIn(it) => return send_copy_in_response(client, it).await,
                    _ => unreachable!("a statement returns rows or a tag"),
                }
            }
            PortalExecutionState::Suspended(rows) => rows,
            PortalExecutionState::Finished => {
                return send_execution_response(client, Tag::new("SELECT").with_rows(0)).await;
            }
        };
        let is_suspended = send_partial_query_response(client, &mut rows, rows_max).await;
        self.send_late_notices(client).await?;
        if is_suspended? {
            *state = PortalExecutionState::Suspended(rows);
        }
        Ok(())
    }

    async fn do_query<C>(
        &self,
        client: &mut C,
        portal: &Portal<Self::Statement>,
        _rows_max: usize,
    ) -> PgWireResult<Response>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        match &portal.statement.statement.request {
            Request::Read(statement) => self.read(client, statement, Some(portal)).await,
            Request::Interpreted(sql) => {
                let sql = interpreted::bind(sql, &self.parameter_values(portal)?)?;
                self.interpret(client, &sql, Some(portal)).await
            }
        }
    }
}
