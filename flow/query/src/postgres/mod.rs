//! A connection in PostgreSQL's protocol.
//!
//! The message loop is not pgwire's, which continues after some failed logins, accepts messages of
//! 1 GB before a login, and cannot cancel a query that has started to return rows.

mod copy;
mod cursors;
pub(crate) mod data_type;
pub(crate) mod decode;
pub(crate) mod encode;
mod interpreted;
mod numeric;
mod prepared;
mod retained;
mod session;
pub(crate) mod settings;
mod startup;

use std::future::{pending, poll_fn};
use std::io;
use std::os::fd::AsFd;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::Poll;

use futures::future::Either;
use futures::{FutureExt, SinkExt, StreamExt};
use pgwire::api::cancel::DefaultCancelHandler;
use pgwire::api::store::PortalStore;
use pgwire::api::{
    ClientInfo, ClientPortalStore, ConnectionManager, NoopHandler, PgWireConnectionState,
};
use pgwire::error::{ErrorInfo, PgWireError};
use pgwire::messages::response::TransactionStatus;
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use pgwire::tokio::server::{negotiate_tls, process_error, process_message};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::error::code;
use crate::server::HANDSHAKE_TIMEOUT;
use crate::syntax::REQUEST_BYTES_MAX;
use crate::{Access, Account, Engine, Error};
pub(crate) use interpreted::literal;
use session::Session;
use startup::Startup;

/// Clients choose their catalog queries by it.
pub(crate) const SERVER_VERSION: &str =
    concat!("14.0 (thalweg-flow ", env!("CARGO_PKG_VERSION"), ")");

impl From<Error> for PgWireError {
    fn from(error: Error) -> Self {
        // A message may quote a record, and NUL would end it.
        let message = error.to_string().replace('\0', "\\0");
        Self::UserError(Box::new(ErrorInfo::new(
            "ERROR".to_owned(),
            error.code.to_owned(),
            message,
        )))
    }
}

pub(crate) async fn serve(
    socket: TcpStream,
    engine: Arc<Engine>,
    access: Access,
    cancellation: Arc<ConnectionManager>,
) -> io::Result<()> {
    let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
    let watched = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
    let Some(mut socket) =
        timeout_at(deadline, negotiate_tls(socket, access.tls.clone())).await??
    else {
        return Ok(());
    };
    let mut session = Arc::new(Session::new(engine, access.interpreter.as_deref()));
    let startup = Arc::new(Startup::new(&access, Arc::clone(&session.settings)));
    let canceler = Arc::new(DefaultCancelHandler::new(Arc::clone(&cancellation)));
    let mut registration = None;
    let fatal = loop {
        let is_starting = matches!(
            socket.state(),
            PgWireConnectionState::AwaitingStartup
                | PgWireConnectionState::AuthenticationInProgress
        );
        let next = poll_fn(|context| match socket.poll_next_unpin(context) {
            Poll::Pending if socket.read_buffer().len() > REQUEST_BYTES_MAX => {
                let message = format!("a message has at most {REQUEST_BYTES_MAX} bytes");
                Poll::Ready(Some(Err(Error::new(code::LIMIT, message).into())))
            }
            polled => polled,
        });
        let next = tokio::select! {
            next = next => next,
            () = sleep_until(deadline), if is_starting => None,
        };
        let message = match next {
            None | Some(Ok(PgWireFrontendMessage::Terminate(_))) => return Ok(()),
            Some(Ok(message)) => message,
            Some(Err(error)) => break error,
        };
        let (is_copying, is_extended) = match socket.state() {
            PgWireConnectionState::CopyInProgress(is_extended) => (true, is_extended),
            _ => (false, message.is_extended_query()),
        };
        let (id, key) = socket.pid_and_secret_key();
        if matches!(socket.state(), PgWireConnectionState::ReadyForQuery) {
            let admitted = session.retained().admit(socket.portal_store(), &message);
            if let Err(error) = admitted {
                process_error(&mut socket, error.into(), is_extended).await?;
                continue;
            }
        }
        let may_end_transaction = matches!(
            message,
            PgWireFrontendMessage::Sync(_) | PgWireFrontendMessage::Query(_)
        );
        let processed = if is_copying {
            Either::Left(session.continue_copy(&mut socket, message, is_extended))
        } else {
            Either::Right(process_message(
                message,
                &mut socket,
                Arc::clone(&startup),
                Arc::clone(&session),
                Arc::clone(&session),
                Arc::new(NoopHandler),
                Arc::clone(&canceler),
            ))
        };
        let result = if is_starting {
            processed.await
        } else {
            let (handle, _) = registration.get_or_insert_with(|| cancellation.register(id, key));
            let (canceled, limit) = (
                handle.start_query().await,
                session.settings.statement_timeout(),
            );
            tokio::select! {
                biased;
                _ = canceled => Err(PgWireError::QueryCanceled),
                () = sleep(limit), if !limit.is_zero() => Err(Error::new(code::CANCELED, "the statement timed out").into()),
                () = closed(&watched) => return Ok(()),
                result = AssertUnwindSafe(processed).catch_unwind() => result.unwrap_or_else(|_| {
                    Err(Error::new(code::INTERNAL, "the query engine has failed; see the log").into())
                }),
            }
        };
        match result {
            Ok(()) => {}
            Err(error) if is_starting || error.is_fatal() => break error,
            Err(error) => process_error(&mut socket, error, is_extended).await?,
        }
        if let Some(Account {
            engine,
            interpreter,
        }) = startup.take_account()
        {
            let mut own = Session::new(engine, Some(&*interpreter));
            own.settings = Arc::clone(&session.settings);
            session = Arc::new(own);
        }
        if may_end_transaction && socket.transaction_status() == TransactionStatus::Idle {
            socket.portal_store().clear_portals();
            session.cursors().end_transaction();
        }
    };
    let mut error = ErrorInfo::from(fatal);
    error.severity = "FATAL".to_owned();
    socket
        .send(PgWireBackendMessage::ErrorResponse(error.into()))
        .await?;
    socket.close().await
}

/// Completes when the client has gone, unless it has sent more before.
async fn closed(socket: &TcpStream) {
    if socket.peek(&mut [0]).await.is_ok_and(|bytes| bytes > 0) {
        pending::<()>().await;
    }
}
