//! Computes the rows of a plan in this process, without writing them.

use flow_model::Row;
use flow_plan::Plan;
use flow_runtime::runner::RunningJob;
use flow_state::{Error, Result};
use tokio::sync::mpsc;

use super::Change;

impl Change {
    /// Passes the rows of a plan whose sources end to `take`. It stops if the client leaves.
    pub(super) async fn compute(
        &self,
        mut plan: Plan,
        mut take: impl FnMut(Vec<Row>),
    ) -> Result<()> {
        plan.sinks.iter_mut().for_each(|it| it.is_query = true);
        let (script, (sender, mut results)) =
            (self.shared.script("query", String::new()), mpsc::channel(1));
        let mut job = script
            .job(plan, Some("query"))?
            .in_cluster(&self.shared.catalog.cluster);
        (job.memory, job.results) = (None, Some(sender));
        let running = RunningJob::start(None, job, self.shared.environment.clone())?;
        let read = async {
            while let Some(rows) = results.recv().await {
                take(rows);
            }
        };
        let has_left = tokio::select! {
            () = read => false,
            () = self.messages.closed() => true,
        };
        if has_left {
            results.close();
            running.stop();
        }
        running.ended().await;
        match running.status().error {
            _ if has_left => Err(Error::Stopped),
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }
}
