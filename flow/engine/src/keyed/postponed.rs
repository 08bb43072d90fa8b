//! Keeps the work that an operator of a view has postponed, and does it in slices.
//!
//! Each item of the backlog is a [`Turn`], a key and a task that only the operator can read.

use super::KeyedOperator;
use super::release::ITEM_BYTES;
use crate::event::{Event, events_bytes};
use crate::operators::{Errors, Turn};
use crate::state::key_length;

/// What reading an entry is taken to cost, so that a slice without results ends too.
const READ_BYTES: usize = 16;

impl KeyedOperator {
    /// Starts a batch, whose rows may have about `bytes` of results before the rest is postponed.
    pub(crate) fn allow_results(&mut self, bytes: usize) -> Result<(), String> {
        let Some(backlog) = &mut self.backlog else {
            return Ok(());
        };
        let rows = match backlog.first()? {
            Some((item, _)) if item[0] == Turn::Next as u8 => 0,
            _ => bytes / ITEM_BYTES * 2 / self.shards.len(),
        };
        for shard in &mut self.shards {
            shard.scope.allowance = rows;
        }
        Ok(())
    }

    /// Stores the tasks that the shards have postponed, and takes their errors.
    pub(crate) fn collect(&mut self, errors: &mut Errors) -> Result<(), String> {
        if let Some(backlog) = &mut self.backlog {
            for shard in &mut self.shards {
                errors.append(&mut shard.scope.errors);
                for (item, weight) in shard.scope.postponed.drain(..) {
                    backlog.add(&item, weight)?;
                }
            }
        }
        Ok(())
    }

    /// Whether its consumers lack changes that follow from its input.
    pub(crate) fn is_pending(&mut self) -> Result<bool, String> {
        match &mut self.backlog {
            Some(backlog) => Ok(backlog.first()?.is_some()),
            None => Ok(self.shards.iter().any(|it| it.scope.held.bytes > 0)),
        }
    }

    /// Does postponed tasks, as far as `budget_bytes` allows. Returns how many entries it has read.
    pub(crate) fn work_off(
        &mut self,
        mut budget_bytes: usize,
        output: &mut Vec<Event>,
        errors: &mut Errors,
    ) -> Result<u64, String> {
        let mut all_reads = 0;
        while budget_bytes > 0
            && let Some(backlog) = &mut self.backlog
            && let Some((item, count)) = backlog.pop()?
        {
            let (key, task) = item[1..].split_at(key_length(&item[1..], self.shared.keys[0].len()));
            let shard = &mut self.shards[self.shared.owner(key)];
            let scope = &mut shard.scope;
            let (cached, read, emitted) = (scope.cache_bytes(), scope.sorted.reads, output.len());
            key.clone_into(&mut scope.key);
            self.shared.logic.resume(scope, task, count)?;

            let reads = scope.sorted.reads - read;
            let growth = scope.cache_bytes().saturating_sub(cached);
            let cost = growth + reads as usize * READ_BYTES + scope.errors.len() * ITEM_BYTES;
            shard.take_output(0, output);
            let rows = &output[emitted..];
            let cost = cost + item.len() + events_bytes(rows).max(rows.len() * ITEM_BYTES);
            budget_bytes = budget_bytes.saturating_sub(cost);
            all_reads += reads;
            self.collect(errors)?;
        }
        Ok(all_reads)
    }
}
