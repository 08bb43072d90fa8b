//! Lets a sink outlast the topic of its table, which is created again when a view is replaced.

use flow_connector_api::source::{Positions, position};
use flow_connector_api::table_job::TICK;
use flow_kafka::client::TOPIC_ID;
use flow_state::{Error, Result};
use thalweg_client::Client;
use tokio::time::sleep;

use super::{HOLDS_TABLE, Runtime};
use crate::catalog::contents::Contents;
use crate::catalog::stored::{Activity, TableStates};
use crate::job::Control;

/// The position of a sink that has found a table in its topic, and can follow it into a new one.
pub(super) const FOLLOWS: &str = "follows table";

async fn find_id(client: &Client, topic: &str) -> Result<Option<String>> {
    client.forget(topic);
    Ok(client.find_topic(topic).await?.map(|it| it.id.to_string()))
}

/// Tells the user what the sink waits for, and pauses.
async fn wait(control: &Control, cause: String) -> Result<()> {
    control.status.send_modify(|it| it.error = Some(cause));
    sleep(TICK * 2).await;
    control.check_stop()
}

/// Returns the id of the topic once it exists. If the sink created it, the table would lack its settings.
pub(super) async fn await_topic(client: &Client, topic: &str, control: &Control) -> Result<String> {
    loop {
        if let Some(id) = find_id(client, topic).await? {
            return Ok(id);
        }
        let cause =
            format!("topic '{topic}' was deleted; the sink continues when its table exists again");
        wait(control, cause).await?;
    }
}

impl Runtime<'_> {
    pub(super) fn set_following(&mut self) {
        self.set_position(FOLLOWS.to_owned(), Some(true.into()));
    }

    /// Whether the positions are those of an earlier topic.
    pub(super) fn is_replaced(&self) -> Result<bool> {
        let stored: Option<String> = position(&self.positions, TOPIC_ID)?;
        Ok(self.positions.contains_key(FOLLOWS)
            && stored.is_some_and(|it| it != self.context.topic_id))
    }

    /// Interrupts the job if its topic is gone, because its context has that topic's id.
    pub(super) async fn check_topic(&self) -> Result<()> {
        let (topic, id) = (&self.context.topic, &self.context.topic_id);
        if self.positions.contains_key(FOLLOWS)
            && find_id(&self.claim.client, topic).await?.as_ref() != Some(id)
        {
            return Err(Error::Interrupted(format!(
                "topic '{topic}' was deleted, as when its table is replaced"
            )));
        }
        Ok(())
    }

    /// Waits until a new topic has all rows of its table. The destination keeps the old ones meanwhile.
    pub(super) async fn await_table(&self) -> Result<()> {
        let topic = &self.context.topic;
        while self.is_replaced()? {
            self.check_topic().await?;
            let state = TableStates::read(&self.claim.client, topic)
                .await?
                .states
                .remove(topic);
            let has_ended = |it: Activity| matches!(it, Activity::Finished | Activity::Retired);
            let cause = if state
                .is_some_and(|it| it.caveats.incomplete.is_some() && !has_ended(it.activity))
            {
                "the sink continues when the table in it is complete"
            } else if self.read_contents().await? == Contents::Records {
                "the sink continues when it holds a table; if it never will, empty the destination and use --reset"
            } else {
                break;
            };
            wait(
                self.control,
                format!("topic '{topic}' was created again; {cause}"),
            )
            .await?;
        }
        Ok(())
    }

    /// Makes the next commit move the sink to the beginning of its present topic.
    pub(super) fn start_over(&mut self) {
        let names = Positions::clone(&self.positions).into_keys();
        for name in names.filter(|it| it != HOLDS_TABLE && it != FOLLOWS) {
            self.set_position(name, None);
        }
        // With the id and without offsets, each partition counts as a new one.
        self.set_position(
            TOPIC_ID.to_owned(),
            Some(self.context.topic_id.clone().into()),
        );
        self.context.log(
            "its table or its destination was replaced, so it copies the table from its beginning",
        );
    }
}
