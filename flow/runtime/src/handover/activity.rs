//! Finds out whether the Flink job of a takeover still runs.
//!
//! Flink's readers do not join their group, but commit to it at each checkpoint, even without new
//! records. That erases a mark on the offsets. A job that commits nothing shows only in its output.

use std::time::{Duration, Instant};

use flow_connector_api::table::Context;
use flow_kafka::client::MARK;
use flow_kafka::table::history::{History, flink_group};
use flow_plan::{Plan, Sink};
use flow_state::{Result, clock};
use thalweg_client::Offsets;

use super::{Doubts, written};
use crate::job::Control;
use crate::state::groups::still_runs;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Assumed of a Flink job whose script sets no checkpoint interval.
const ASSUMED_INTERVAL: Duration = Duration::from_secs(10);

/// A consumer group of the Flink job, with the offsets that were marked in it.
pub(crate) struct Group {
    pub(crate) name: String,
    history: History,
    marked: Offsets,
}

/// What Flink would change if it ran.
pub(crate) struct Activity<'a> {
    context: &'a Context,
    since: Instant,
    /// Between Flink's checkpoints, if the script says.
    interval: Option<Duration>,
    pub(crate) groups: Vec<Group>,
    /// The watched sinks, each with the sum of its end offsets. Others may write them too, so they
    /// count only if the groups prove nothing.
    sinks: Vec<(&'a Sink, i64)>,
}

impl<'a> Activity<'a> {
    /// Marks the offsets in Flink's groups, without moving them.
    pub(crate) async fn watch(
        plan: &'a Plan,
        context: &'a Context,
        interval: Option<Duration>,
    ) -> Result<Self> {
        let mut groups = Vec::new();
        for source in &plan.sources {
            let Some(name) = flink_group(&source.table) else {
                continue;
            };
            let history = History::open(source, &context.defaults).await?;
            let marked = history.committed().await?;
            if marked.is_empty() {
                continue;
            }
            match history
                .client
                .commit_with_metadata(&name, &marked, MARK)
                .await
            {
                Ok(()) => groups.push(Group {
                    name,
                    history,
                    marked,
                }),
                Err(error) if error.is_transient() => return Err(error.into()),
                Err(error) => {
                    tracing::warn!("group '{name}' cannot show whether Flink still runs: {error}")
                }
            }
        }

        let mut sinks = Vec::new();
        if groups.len() < plan.sources.len() || interval.is_none() {
            for sink in &plan.sinks {
                let end = written::end(sink, &context.defaults).await?;
                sinks.extend(end.map(|end| (sink, end)));
            }
        }
        Ok(Self {
            context,
            since: clock::now(),
            interval,
            groups,
            sinks,
        })
    }

    /// Returns once Flink has missed a checkpoint.
    pub(crate) fn await_silence(&self, control: &Control, doubts: &mut Doubts) -> Result<()> {
        let Context {
            runtime,
            defaults,
            job,
            ..
        } = self.context;
        if self.groups.is_empty() && self.sinks.is_empty() {
            tracing::warn!(
                "without a consumer group or a Kafka sink, nothing shows whether Flink has stopped"
            );
            return Ok(());
        }

        if self.interval.is_none() && !self.groups.is_empty() {
            tracing::warn!(
                "the script does not set 'execution.checkpointing.interval', so a Flink job that \
                 takes checkpoints less often than every {ASSUMED_INTERVAL:?} may go unnoticed"
            );
        }

        let interval = self.interval.unwrap_or(ASSUMED_INTERVAL);
        let silence = interval + interval / 2;
        tracing::info!("job '{job}' makes sure that Flink is silent for {silence:?}");
        let mut is_over = false;
        while !is_over {
            control.sleep(POLL_INTERVAL);
            control.check_stop()?;
            is_over = self.since.elapsed() >= silence;
            for group in &self.groups {
                if runtime.block_on(group.history.marked(&group.name))? != group.marked {
                    return Err(still_runs(&group.name));
                }
            }
        }

        for (sink, end) in &self.sinks {
            if runtime.block_on(written::end(sink, defaults))? != Some(*end) {
                doubts.add(format!(
                    "`{}` still gets records, so the Flink job may still run",
                    sink.table.name
                ));
            }
        }
        Ok(())
    }
}
