//! The sinks of a job, and the results that wait in them for the end of an epoch.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flow_connect::tables as connectors;
use flow_connector_api::table::{Context, Sink};
use flow_engine::Engine;
use flow_plan::Plan;
use flow_state::{Checkpoints, LocalStore, Result, clock};

use super::holdback::Holdback;
use super::load::Load;
use super::recorder::Recorder;
use crate::handover::replay::Replay;
use crate::job::Job;
use crate::state::written_keys::records_keys;

/// The open sinks of a job.
pub(super) struct Outputs {
    /// Each with the name of its table.
    pub(super) sinks: Vec<(String, Box<dyn Sink>)>,
    pub(super) rows: u64,
    pub(super) replay: Option<Replay>,
    pub(super) recorder: Option<Recorder>,
    pub(super) holdback: Holdback,
    /// See [`Job::has_lost_digits`].
    pub(super) has_lost_digits: Option<Arc<AtomicBool>>,
}

impl Outputs {
    /// Lets the job's threads encode the rows that nothing but their sink has to see.
    pub(super) fn lend_encoders(&self, plan: &Plan, engine: &mut Engine) {
        for (index, (_, sink)) in self.sinks.iter().enumerate() {
            if self.replay.is_none()
                && !self.holdback.holds(index)
                && !records_keys(&plan.sinks[index])
            {
                engine.encode_with(index, &|| sink.encoder());
            }
        }
    }

    /// Whether the rows can leave memory before their commit.
    pub(super) fn can_spill(&self) -> bool {
        self.recorder.is_none()
            && !self.holdback.holds_any()
            && !self.replay.as_ref().is_some_and(Replay::is_running)
    }

    /// The memory of the rows that wait for the end of the epoch.
    pub(super) fn buffered_bytes(&self) -> usize {
        let in_sinks = self.sinks.iter().map(|(_, sink)| sink.buffered_bytes());
        let recorded = self.recorder.as_ref().map_or(0, |it| it.bytes);
        in_sinks.sum::<usize>() + recorded + self.holdback.bytes
    }

    pub(super) fn drain(&mut self, engine: &mut Engine, load: &mut Load) -> Result<()> {
        if let Some(flag) = &self.has_lost_digits {
            flag.fetch_or(engine.has_lost_digits(), Ordering::Relaxed);
        }
        for (index, (table, sink)) in self.sinks.iter_mut().enumerate() {
            for (count, rows) in engine.take_encoded(index) {
                self.rows += count as u64;
                let started = clock::now();
                (sink.write_encoded(rows)).map_err(|error| error.in_table(table))?;
                load.sinks[index] += started.elapsed();
            }
            let mut rows = engine.take_output(index);
            if let Some(replay) = &mut self.replay {
                replay
                    .mute(index, &mut rows)
                    .map_err(|error| error.in_table(table))?;
            }
            if !rows.is_empty() {
                self.rows += rows.len() as u64;
                if let Some(recorder) = &mut self.recorder {
                    recorder.note(index, &rows);
                }
                self.holdback.note(index, &rows);
                let started = clock::now();
                sink.write(rows).map_err(|error| error.in_table(table))?;
                load.sinks[index] += started.elapsed();
            }
        }
        Ok(())
    }
}

/// Opens the sinks of a job. They come before its sources, since they create their topics and a
/// script may read what it writes.
pub(super) fn open_sinks(
    job: &Job,
    context: &Context,
    store: &Arc<LocalStore>,
) -> Result<Vec<Box<dyn Sink>>> {
    let mut sinks: Vec<Box<dyn Sink>> = Vec::new();
    for (planned, id) in job.plan.sinks.iter().zip(connectors::sink_ids(&job.plan)) {
        let checkpoints = Checkpoints::new(Arc::clone(store), &format!("sink {id}"));
        let sink: Box<dyn Sink> = match &job.results {
            Some(results) => Box::new(results.clone()),
            None => connectors::open_sink(planned, context, &checkpoints)
                .map_err(|error| error.in_table(&planned.table.name))?,
        };
        sinks.push(sink);
    }
    for (planned, sink) in job.plan.sinks.iter().zip(&sinks) {
        sink.remove_uncommitted()
            .map_err(|error| error.in_table(&planned.table.name))?;
    }
    Ok(sinks)
}
