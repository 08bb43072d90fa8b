//! Brings views up to date at the end of a commit.
//!
//! Each operator does its postponed work once those before it have done theirs, and the sinks come
//! last. This goes in slices, and all that is left to do is in the state, so an epoch can end at
//! any point.

use flow_plan::Operator;

use super::{Engine, count_rows};
use crate::event::{Event, Failure};
use crate::operators::view::{self, HeldResult};
use crate::operators::{Errors, sink};
use crate::state::Sorted;

/// A job that is behind reads a row for this many entries that settling has read.
const READS_PER_ROW: u64 = 4;

/// What the rows that were pushed so far amount to. It concerns only views.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InputState {
    /// The source has had these rows, and the end of each epoch settles them.
    #[default]
    CaughtUp,
    /// The source has had these rows, and more are waiting. Costly views are settled less often.
    Behind,
    /// The source has never had these rows, so no result and no error is shown.
    InTransaction,
    /// Readers know that the results are incomplete. They get those that need no postponed work.
    Backfill,
}

/// The progress of the current commit.
#[derive(Default)]
pub(super) struct Settling {
    input: InputState,
    pub(super) is_running: bool,
    /// Whether a sink has got some of its changes.
    pub(super) has_output: bool,
    /// The entries that it has read, and the rows of all sources when it began.
    reads: u64,
    rows_in: u64,
}

impl Engine {
    /// Says what the rows that were pushed so far amount to, until the next call.
    pub fn set_input(&mut self, input: InputState) {
        self.settling.input = input;
    }

    /// Ends a commit. The caller [resumes](Self::resume) the engine while it is releasing.
    pub fn settle(&mut self) {
        if !self.settling.is_running && !self.is_settled() {
            self.settling = Settling {
                is_running: true,
                reads: 0,
                rows_in: self.source_rows(),
                ..self.settling
            };
        }
    }

    /// Whether each view has the results of all rows, or has an [error](Self::blocking_error).
    pub fn is_settled(&self) -> bool {
        self.results().all(|it| !it.is_pending)
    }

    /// Whether the sinks of views have only a part of a commit's change.
    pub fn is_partial(&self) -> bool {
        self.settling.has_output
    }

    /// Returns why the query of a view fails for the current rows. The view keeps its last results
    /// until those rows are corrected.
    pub fn blocking_error(&self) -> Option<String> {
        self.results().find_map(|it| it.error.clone())
    }

    pub(super) fn results(&self) -> impl Iterator<Item = &HeldResult> {
        self.stages.iter().flat_map(|stage| &stage.result)
    }

    pub(super) fn result_tables(&mut self) -> impl Iterator<Item = &mut Sorted> {
        let results = self.stages.iter_mut().flat_map(|stage| &mut stage.result);
        results.flat_map(HeldResult::tables)
    }

    fn source_rows(&self) -> u64 {
        let stages = self.stages.iter().zip(&self.nodes);
        let sources = stages.filter(|(_, node)| node.inputs.is_empty());
        sources.map(|(stage, _)| stage.rows_in).sum()
    }

    /// Ends a commit with the epoch, if the input allows that. A job that is behind spends a bounded
    /// share of its time on this, even if each commit changes all results.
    pub(super) fn settle_if_due(&mut self) {
        let rows = self.source_rows() - self.settling.rows_in;
        match self.settling.input {
            InputState::CaughtUp => self.settle(),
            InputState::Behind if rows >= self.settling.reads / READS_PER_ROW => self.settle(),
            InputState::Behind | InputState::InTransaction | InputState::Backfill => {}
        }
    }

    /// Takes a batch through a node of a view.
    pub(super) fn run_in_view(
        &mut self,
        index: usize,
        events: Vec<Event>,
        budget_bytes: usize,
        held_bytes_max: usize,
    ) -> Result<(), Failure> {
        let (node, mut errors) = (&self.nodes[index], Errors::new());
        let waits = node.inputs.iter().any(|it| self.stages[*it].is_pending);
        let (stage, settles) = (&mut self.stages[index], self.settling.is_running && !waits);
        let failed = |cause| (0, cause);
        stage.is_pending = waits;
        if let (Some(result), Operator::Sink(at)) = (&mut stage.result, &node.operator) {
            result.hold(events).map_err(failed)?;
            result.is_pending |= waits;
            let released = match self.settling.input {
                _ if settles => result.settle(budget_bytes),
                InputState::Backfill if !waits && !self.is_pushing => result.release(budget_bytes),
                _ => return Ok(()),
            };
            let (released, output) = (released.map_err(failed)?, &mut self.outputs[*at]);
            let queued = output.len();
            self.settling.has_output |= settles && !released.is_empty();
            sink::write(&self.plan.sinks[*at], true, released, output, None)?;
            stage.rows_out += (output.len() - queued) as u64;
            return Ok(());
        } else if let Some(keyed) = &mut stage.keyed {
            keyed.allow_results(self.slice_bytes).map_err(failed)?;
            stage.output = keyed.process(&self.crew, events, stage.context.now_ms, usize::MAX)?;
            let held_bytes_max = if settles { 0 } else { held_bytes_max };
            keyed.settle(&self.crew, held_bytes_max, &mut stage.output)?;
            keyed.collect(&mut errors).map_err(failed)?;
            if settles {
                let reads = keyed.work_off(budget_bytes, &mut stage.output, &mut errors);
                self.settling.reads += reads.map_err(failed)?;
            }
            stage.is_pending |= keyed.is_pending().map_err(failed)?;
        } else {
            let projection = stage.projection.as_ref();
            stage.output =
                view::transform(node, projection, events, &mut stage.context, &mut errors);
        }
        stage.rows_out += count_rows(&stage.output);
        self.count_errors(index, &errors).map_err(failed)
    }

    /// Adds the errors of a node to those of the views that it feeds.
    fn count_errors(&mut self, index: usize, errors: &Errors) -> Result<(), String> {
        if errors.is_empty() {
            return Ok(());
        }
        for (root, stage) in self.stages.iter_mut().enumerate() {
            if let Some(result) = &mut stage.result
                && self.plan.reachable(|node| node == root)[index]
            {
                for (cause, weight) in errors {
                    result.count_error(cause, *weight)?;
                }
            }
        }
        Ok(())
    }
}
