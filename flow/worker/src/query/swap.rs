//! Keeps a query from the moment in which a replaced view has no topic, or an empty one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_query::{Error, Result};
use flow_runtime::catalog::stored::Activity;
use flow_runtime::result_topics::renewing_job;
use flow_state::clock;
use flow_state::names::program;
use thalweg_client::{Client, OffsetAt};

use super::reading::Reading;

const WAIT_MAX: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(50);

/// Whether a topic looks as that of a view does until it has its new rows.
pub(super) async fn may_be_unfilled(reading: &Reading) -> bool {
    let Some(stored) = reading.states() else {
        return true;
    };
    match stored.states.get(&reading.topic) {
        Some(state) => state.caveats.incomplete.is_some(),
        None if stored.definition.is_some() => false,
        None => {
            let extent = reading
                .records
                .extent(&reading.topic, OffsetAt::Earliest)
                .await;
            extent
                .ok()
                .is_none_or(|it| reading.found.get_or_init(|| it).is_blank())
        }
    }
}

/// One search for a table.
pub(super) struct SwapWatch {
    started: Instant,
    was_clear: bool,
}

impl SwapWatch {
    pub(super) fn start() -> Self {
        Self {
            started: clock::now(),
            was_clear: false,
        }
    }

    /// Follows a look that has found the table missing or unfilled. A swap can end just after that look, so
    /// it counts only if there was none before it either.
    pub(super) async fn must_look_again(
        &mut self,
        client: &Arc<Client>,
        table: &str,
        reading: Option<&Reading>,
    ) -> Result<bool> {
        // Every reader gets the state, while the record of the swap needs a right in the job's pool.
        let state = reading.and_then(|it| it.states()?.states.get(&it.topic));
        let job = match state.filter(|it| it.is_unfilled && it.activity != Activity::Retired) {
            Some(state) => Some(state.writer.clone()),
            None => renewing_job(client, table).await?,
        };
        let Some(job) = job else {
            return Ok(!std::mem::replace(&mut self.was_clear, true));
        };
        if self.started.elapsed() > WAIT_MAX {
            let advice = match job.is_local() {
                true => format!("`{} describe {}` shows why", program(), job.job),
                false if job.is_hidden() => "the status of its job shows why".to_owned(),
                false => format!("the status of {job} shows why"),
            };
            return Err(Error::unreadable(format!(
                "table `{table}` is being replaced, and does not have its new rows yet; {advice}"
            )));
        }
        self.was_clear = false;
        tokio::time::sleep(POLL_PAUSE).await;
        Ok(true)
    }
}
