//! What a job does about Flink before it reads its first row.

use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use flow_connector_api::table::{Context, Sink};
use flow_model::parse_duration_ms;
use flow_state::epoch::Epoch;
use flow_state::{LocalStore, MemoryBudget, Result};

use super::collectors::Muted;
use super::committer::Committer;
use super::pipeline::Pipeline;
use crate::handover::Doubts;
use crate::handover::activity::Activity;
use crate::handover::assessment::Assessment;
use crate::handover::comparison::Comparison;
use crate::handover::cut::{Cut, Survey};
use crate::handover::replay::Replay;
use crate::handover::stored::{self, FlinkJobs};
use crate::job::{Control, Job};
use crate::script::INTERVAL_SETTING;
use crate::state::changelog::Changelog;

/// Prepares the state of a job that continues a Flink job.
pub(super) struct Takeover<'a> {
    pub(crate) job: &'a Job,
    pub(super) context: &'a Context,
    pub(super) control: &'a Control,
    pub(super) memory: MemoryBudget,
}

impl Takeover<'_> {
    /// Commits the cut if the job asks for a takeover and has none yet.
    pub(super) fn prepare(&self, store: &Arc<LocalStore>, changelog: &mut Changelog) -> Result<()> {
        let Self { job, context, .. } = self;
        let (request, checkpoints) = (&job.takeover, stored::checkpoints(store));
        let submitted: FlinkJobs = checkpoints.get(stored::SUBMITTED)?.unwrap_or_default();
        let has_cut = checkpoints.get::<Cut>(stored::CUT)?.is_some();
        changelog.follows_flink = has_cut || request.take_over;

        let epoch = if !submitted.is_empty() {
            if request.take_over || !request.allow_inexact {
                let cause = "it was submitted to Flink. Stop it there and start it with --reset \
                    --take-over, or with --allow-inexact alone to repeat what Flink has written";
                return Err(cause.to_owned().into());
            }
            tracing::warn!(
                "job '{}' goes on from where it was submitted to Flink",
                job.name
            );
            Epoch {
                checkpoints: vec![(checkpoints.key(stored::SUBMITTED), None)],
                ..Epoch::default()
            }
        } else if !request.take_over || has_cut {
            return Ok(());
        } else if changelog.has_earlier_results {
            let cause = "it has run here before, so --take-over needs --reset or another --name";
            return Err(cause.to_owned().into());
        } else {
            let survey = self.survey()?;
            survey.cut.first_epoch(&job.plan, &survey.starts, store)
        };
        context
            .runtime
            .block_on(changelog.commit_state(&epoch, store))
    }

    fn survey(&self) -> Result<Survey> {
        let Self {
            job,
            context,
            control,
            ..
        } = self;
        tracing::info!(
            "job '{}' is looking for the point at which Flink stopped",
            job.name
        );
        let assessment = Assessment::of(job)?;
        let watching = Activity::watch(&job.plan, context, self.checkpoint_interval()?);
        let activity = context.runtime.block_on(watching)?;
        let mut survey = Survey::take(job, &assessment, context, control)?;
        let mut doubts = std::mem::take(&mut survey.doubts);
        let comparison = (job.takeover.verify
            || (assessment.rebuilds_state() && !job.takeover.allow_inexact))
            .then(|| Comparison::new(&job.plan, &assessment, &mut doubts));
        doubts.settle(job.takeover.allow_inexact)?;

        let mut differences = Doubts::default();
        if let Some(comparison) = comparison.transpose()?.map(Rc::new) {
            self.try_out(&survey, &comparison)?;
            comparison.finish(context, control, &mut differences)?;
        }
        activity.await_silence(control, &mut differences)?;
        survey.cut.check_unmoved(&job.plan, context)?;
        differences.settle(job.takeover.allow_inexact)?;
        Ok(survey)
    }

    fn checkpoint_interval(&self) -> Result<Option<Duration>> {
        let setting = self.job.plan.settings.all.get(INTERVAL_SETTING);
        let millis = setting.map(|it| parse_duration_ms(it)).transpose()?;
        Ok(millis.map(|it| Duration::from_millis(it.unsigned_abs())))
    }

    /// Replays all of Flink's input with temporary state, so that a difference leaves no trace.
    fn try_out(&self, survey: &Survey, comparison: &Rc<Comparison>) -> Result<()> {
        let Self {
            job,
            context,
            control,
            memory,
        } = *self;
        let store = Arc::new(LocalStore::temporary(memory)?);
        let epoch = survey.cut.first_epoch(&job.plan, &survey.origins, &store);
        store.write(epoch.state(), None)?;
        let mut replay = Replay::restore(&job.plan, &store)?.expect("the cut was just written");
        replay.comparison = Some(Rc::clone(comparison));

        let sinks = Vec::from_iter(
            job.plan
                .sinks
                .iter()
                .map(|_| Box::new(Muted) as Box<dyn Sink>),
        );
        thread::scope(|scope| {
            let committer = Committer::start(scope, context.runtime.clone(), &store, None)?;
            Pipeline::open(job, sinks, context, Arc::clone(&store), committer, memory)?
                .with_replay(Some(replay))?
                .run(context, control)
        })?;
        control.check_stop()
    }
}
