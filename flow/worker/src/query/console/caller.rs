//! The broker that has sent a request.

use thalweg_client::sql::{Event, Verdict};
use tokio::sync::mpsc;

use crate::query::changes::needs::Needs;
use crate::query::interpreter::Entrance;

/// The lines to that broker, and its responses.
pub(super) struct Caller {
    pub(super) lines: mpsc::Sender<Vec<u8>>,
    pub(super) verdicts: mpsc::Receiver<Vec<u8>>,
}

impl Caller {
    /// Sends an event. The request's task is canceled when the receiver goes away.
    pub(super) async fn send(&self, event: Event) {
        drop(self.lines.send(event.line()).await);
    }
}

impl Entrance for Caller {
    async fn notice(&mut self, text: String) {
        self.send(Event::Notice(text)).await;
    }

    async fn authorize(&mut self, needs: Needs) -> Result<(), String> {
        self.send(Event::Authorize(needs.0)).await;
        match serde_json::from_slice(&self.verdicts.recv().await.unwrap_or_default()) {
            Ok(Verdict::Allowed) => Ok(()),
            Ok(Verdict::Denied(cause)) => Err(cause),
            Err(_) => Err("the broker has not authorized the statement".to_owned()),
        }
    }
}
