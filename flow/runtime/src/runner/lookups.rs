//! Looks missing keys up again, as a `LOOKUP` hint asks. The keys of a batch share each pause.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use flow_engine::{LookupTable, Matches};
use flow_model::Value;
use flow_plan::{Lookup, Retry};
use flow_state::{Error, Result};

use crate::job::Control;

/// The pauses of a run's lookup joins. A stop ends a pause, and with it the run. The epoch is then
/// not committed, so that the next start looks its rows up again.
#[derive(Default)]
pub(super) struct Pauses {
    control: OnceLock<Control>,
    was_stopped: AtomicBool,
}

impl Pauses {
    /// Adds the retries that `lookup` asks for to its table.
    pub(super) fn add_to(
        self: &Arc<Self>,
        table: Box<dyn LookupTable>,
        lookup: &Lookup,
    ) -> Box<dyn LookupTable> {
        match lookup.retry {
            Some(retry) => Box::new(Retrying {
                table,
                retry,
                pauses: Arc::clone(self),
            }),
            None => table,
        }
    }

    /// Lets a stop end the pauses during `run`.
    pub(super) fn during<T>(
        &self,
        control: &Control,
        run: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.control.get_or_init(|| Control {
            stop: Arc::clone(&control.stop),
            ..Control::default()
        });
        run().map_err(|error| match self.was_stopped.load(Relaxed) {
            true => Error::Stopped,
            false => error,
        })
    }

    fn pause(&self, length: Duration) -> Result<(), String> {
        let control = self.control.get().expect("rows are read during the run");
        control.sleep(length);
        if control.should_stop() {
            self.was_stopped.store(true, Relaxed);
            return Err("the job was stopped".to_owned());
        }
        Ok(())
    }
}

struct Retrying {
    table: Box<dyn LookupTable>,
    retry: Retry,
    pauses: Arc<Pauses>,
}

impl LookupTable for Retrying {
    fn find(&mut self, keys: &[Vec<Value>]) -> Result<Vec<Matches>, String> {
        let mut found = self.table.find(keys)?;
        let can_match = |index: &usize| !keys[*index].iter().any(Value::is_null);
        let mut missing = Vec::from_iter((0..keys.len()).filter(can_match));
        for _ in 0..self.retry.count {
            missing.retain(|index| found[*index].is_empty());
            if missing.is_empty() {
                break;
            }
            self.pauses
                .pause(Duration::from_millis(self.retry.delay_ms))?;
            let again = Vec::from_iter(missing.iter().map(|index| keys[*index].clone()));
            for (index, rows) in missing.iter().zip(self.table.find(&again)?) {
                found[*index] = rows;
            }
        }
        Ok(found)
    }
}
