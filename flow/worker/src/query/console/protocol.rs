//! What release 0.5.0 adds to the messages of `thalweg_client::sql`. A broker lists the additions
//! that it knows in each request; `crates/api/src/jobs` is the other side.

use std::collections::BTreeMap;

use flow_state::to_json;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::mpsc;

use crate::query::changes::needs::Needs;
use crate::query::interpreter::Entrance;

/// The field `extensions` of a request.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Extensions {
    /// Whether the broker responds to requests for authorization.
    pub(super) authorizes: bool,
    /// The principal of the user.
    pub(super) user: Option<String>,
    /// Whether the broker takes the plan of a change, and the record to store.
    pub(super) plans: bool,
    pub(super) dry_run: bool,
    /// The flags of `deploy` that the user has chosen, without their dashes.
    pub(super) accept: Vec<String>,
}

impl Extensions {
    pub(super) fn of(request: &[u8]) -> Self {
        #[derive(Deserialize)]
        struct Fields {
            extensions: Extensions,
        }
        let variant: BTreeMap<String, Fields> = serde_json::from_slice(request).unwrap_or_default();
        variant
            .into_values()
            .next()
            .map(|it| it.extensions)
            .unwrap_or_default()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Allowed,
    Denied(String),
}

/// The broker that has sent a request.
pub(super) struct Caller {
    pub(super) extensions: Extensions,
    pub(super) lines: mpsc::Sender<Vec<u8>>,
    pub(super) verdicts: mpsc::Receiver<Vec<u8>>,
}

impl Caller {
    /// Sends a line of JSON. The request's task is canceled when the receiver goes away.
    pub(super) async fn send(&self, message: impl Serialize) {
        let mut line = to_json(&message);
        line.push(b'\n');
        drop(self.lines.send(line).await);
    }
}

impl Entrance for Caller {
    async fn notice(&mut self, text: String) {
        self.send(json!({"notice": text})).await;
    }

    async fn authorize(&mut self, needs: Needs) -> Result<(), String> {
        if !self.extensions.authorizes {
            return Err(
                "upgrade the brokers to run this statement here, or use `thalweg-flow sql`"
                    .to_owned(),
            );
        }
        self.send(json!({"authorize": needs})).await;
        match serde_json::from_slice(&self.verdicts.recv().await.unwrap_or_default()) {
            Ok(Verdict::Allowed) => Ok(()),
            Ok(Verdict::Denied(cause)) => Err(cause),
            Err(_) => Err("the broker has not authorized the statement".to_owned()),
        }
    }
}
