//! The declarations and settings of one client. They stay on a thread, because planning blocks.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock, mpsc};

use flow_connect::tables::BuiltIn;
use flow_model::Zone;
use flow_sql::Session;
use tokio::sync::oneshot;

use super::changes::Changes;

type Work = Box<dyn FnOnce(Session<'static>) -> Session<'static> + Send>;

/// The thread starts at the first use, and ends when this is dropped.
#[derive(Default)]
pub(super) struct SessionThread(OnceLock<mpsc::Sender<Work>>);

impl SessionThread {
    /// Calls `work` with the session, which then has the catalog of `client`.
    pub(super) async fn with<T: Send + 'static>(
        &self,
        client: &Changes,
        work: impl FnOnce(&mut Session<'static>) -> T + Send + 'static,
    ) -> flow_query::Result<T> {
        let queue = self.0.get_or_init(|| {
            let (sender, queue) = mpsc::channel::<Work>();
            let zone = Zone::parse(&client.zone).unwrap_or(Zone::UTC);
            let serve = move || {
                drop(
                    queue
                        .iter()
                        .fold(Session::new(zone, &BuiltIn), |session, work| work(session)),
                )
            };
            client.environment.runtime.spawn_blocking(serve);
            sender
        });
        let (catalog, (sender, result)) = (Arc::clone(&client.catalog), oneshot::channel());
        let _ = queue.send(Box::new(move |session| {
            let mut session = session.with_catalog(catalog);
            // A statement that fails leaves the session as it was.
            let _ = catch_unwind(AssertUnwindSafe(|| drop(sender.send(work(&mut session)))));
            session
        }));
        result
            .await
            .map_err(|_| flow_query::Error::unreadable("internal error: the planner panicked"))
    }
}
