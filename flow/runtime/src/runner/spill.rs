//! Keeps a job within its memory at a point where it cannot commit: within a source transaction, or
//! within a read that has no position yet.

use flow_engine::{Changes, Engine};
use flow_state::epoch::Epoch;
use flow_state::{LocalStore, MemoryBudget, Result, clock};

use super::cache_limit::CacheLimit;
use super::committer::Committer;
use super::intake::Downstream;
use super::load::Load;
use super::outputs::Outputs;

/// The parts of a pipeline that hold the results of an epoch.
pub(super) struct EpochMemory<'a> {
    pub(super) outputs: &'a mut Outputs,
    pub(super) load: &'a mut Load,
    pub(super) committer: &'a mut Committer,
    pub(super) store: &'a LocalStore,
    pub(super) budget: MemoryBudget,
    pub(super) output_max: usize,
    pub(super) cache: &'a mut CacheLimit,
    pub(super) rows_in: &'a mut u64,
    pub(super) splits_chunks: bool,
}

impl EpochMemory<'_> {
    /// Whether the epoch has twice its limits. Up to there, it may wait for a place to end.
    pub(super) fn is_exhausted(&self, engine: &Engine) -> bool {
        self.outputs.buffered_bytes() > 2 * self.output_max
            || engine.cache_bytes() > self.cache.bytes_at_start + 2 * self.budget.state_growth()
    }

    /// Sends changed state and the sinks' rows to a transaction that stays open.
    pub(super) fn send_part(&mut self, changes: Changes, engine: &mut Engine) -> Result<()> {
        let mut part = Epoch {
            changes: Some(changes),
            ..Epoch::default()
        };
        for (table, sink) in &mut self.outputs.sinks {
            sink.spill(&mut part)
                .map_err(|error| error.in_table(table))?;
        }
        self.committer
            .submit_part(part, *self.rows_in + self.outputs.rows)?;
        self.shrink_cache(engine)
    }

    /// Follows the submission of all changed state.
    pub(super) fn shrink_cache(&mut self, engine: &mut Engine) -> Result<()> {
        if let Some(target) = self.cache.pack(engine, self.store) {
            // The engine may forget only what the store has.
            self.committer.wait()?;
            self.store.catch_up()?;
            free_in_background(engine.evict(target));
        }
        self.cache.bytes_at_start = engine.cache_bytes();
        Ok(())
    }
}

impl Downstream for EpochMemory<'_> {
    fn on_pushed(&mut self, engine: &mut Engine, rows: usize) -> Result<bool> {
        *self.rows_in += rows as u64;
        self.outputs.drain(engine, self.load)?;
        Ok(self.is_exhausted(engine))
    }

    fn splits_chunks(&self) -> bool {
        self.splits_chunks
    }

    fn spill(&mut self, engine: &mut Engine) -> Result<()> {
        engine.set_input(flow_engine::InputState::InTransaction);
        loop {
            let changes = engine.finish_epoch(clock::now_ms())?;
            self.outputs.drain(engine, self.load)?;
            self.send_part(changes, engine)?;
            if !engine.is_releasing() {
                return Ok(());
            }
            engine.resume(clock::now_ms())?;
        }
    }
}

/// Freeing a full cache would delay results, or a stop, by a tenth of a second. If no thread can
/// start, it is freed here.
pub(super) fn free_in_background(caches: impl Send + 'static) {
    let _ = std::thread::Builder::new().spawn(|| drop(caches));
}
