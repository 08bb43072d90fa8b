//! The partial and the waiting matches of a key. They are stored in the entries `PARTIAL, chunk`
//! and `COMPLETE, chunk`. While there are any, the cell holds the number of the next row.

use flow_model::Value;
use flow_plan::Quantifier;

use crate::operators::{Result, Scope};
use crate::state::ints;

const PARTIAL: i64 = -2;
const COMPLETE: i64 = -3;
const RUNS_PER_ENTRY: usize = 16;

/// For one key, all of whose runs are in memory while it processes a row.
const RUNS_MAX: usize = 10_000;
const BYTES_MAX: usize = 32 << 20;

/// How far a run has come.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) variable: usize,
    /// The rows of that variable, counted only as far as its quantifier tells them apart.
    pub(super) taken: usize,
}

impl Place {
    pub(super) fn next_variable(self) -> Self {
        Self {
            variable: self.variable + 1,
            taken: 0,
        }
    }

    pub(super) fn after_row(self, quantifier: Quantifier) -> Self {
        let taken = self.taken + 1;
        match quantifier.max {
            Some(max) if taken == max => self.next_variable(),
            Some(_) => Self { taken, ..self },
            None => Self {
                taken: taken.min(quantifier.min.max(1)),
                ..self
            },
        }
    }
}

/// One way to map consecutive rows to the start of the pattern, or to all of it.
#[derive(Clone)]
pub(super) struct Run {
    /// The number of its first row.
    pub(super) start: i64,
    pub(super) start_ms: i64,
    pub(super) place: Place,
    /// The number of the first row at which a match may start after this one.
    pub(super) resume_at: Option<i64>,
    pub(super) slots: Vec<Value>,
}

impl Run {
    fn to_value(&self) -> Value {
        let numbers = [
            self.start,
            self.start_ms,
            self.place.variable as i64,
            self.place.taken as i64,
        ];
        let head = numbers
            .into_iter()
            .map(Value::Int)
            .chain([self.resume_at.into()]);
        head.chain(self.slots.iter().cloned()).collect()
    }

    fn from_value(value: &Value) -> Self {
        let [start, start_ms, variable, taken, resume_at, slots @ ..] = value.as_list() else {
            unreachable!("a stored run has these values")
        };
        Self {
            start: start.as_int(),
            start_ms: start_ms.as_int(),
            place: Place {
                variable: variable.as_int() as usize,
                taken: taken.as_int() as usize,
            },
            resume_at: (!resume_at.is_null()).then(|| resume_at.as_int()),
            slots: slots.to_vec(),
        }
    }
}

fn bytes(value: &Value) -> usize {
    let elements = value.as_list().iter().map(bytes);
    let entries = value
        .as_map()
        .iter()
        .map(|(key, value)| bytes(key) + bytes(value));
    size_of::<Value>() + value.as_bytes().len() + elements.chain(entries).sum::<usize>()
}

/// The partial and the complete matches of one key.
#[derive(Default)]
pub(super) struct Runs {
    pub(super) next_number: i64,
    /// The partial matches, ordered by their starts.
    pub(super) partial: Vec<Run>,
    /// Matches that wait for a partial one with an earlier start, as a binary heap by start. Flink
    /// emits the one of equal starts that its heap yields, so this one moves its items in that way.
    complete: Vec<Run>,
}

impl Runs {
    /// Removes them from the state.
    pub(super) fn take(scope: &mut Scope) -> Result<Self> {
        let Some(cell) = scope.cell()? else {
            return Ok(Self::default());
        };
        let mut list = |name| -> Result<Vec<Run>> {
            let name = ints(&[name]);
            let chunks = scope.take(&name, &name)?;
            Ok(chunks
                .iter()
                .flat_map(|(_, runs)| runs)
                .map(Run::from_value)
                .collect())
        };
        let runs = Self {
            next_number: cell[0].as_int(),
            partial: list(PARTIAL)?,
            complete: list(COMPLETE)?,
        };
        scope.cells.set(&scope.key, None).map(|()| runs)
    }

    pub(super) fn store(&self, scope: &mut Scope) -> Result {
        // No match waits then.
        if self.partial.is_empty() {
            return Ok(());
        }
        for (name, runs) in [(PARTIAL, &self.partial), (COMPLETE, &self.complete)] {
            for (chunk, number) in runs.chunks(RUNS_PER_ENTRY).zip(0..) {
                let values = Vec::from_iter(chunk.iter().map(Run::to_value));
                scope.put(&ints(&[name, number]), &values)?;
            }
        }
        scope.set_cell(&[self.next_number.into()])
    }

    pub(super) fn check_size(&self) -> Result {
        let slots = self
            .partial
            .iter()
            .chain(&self.complete)
            .flat_map(|run| &run.slots);
        let limit = if self.partial.len() + self.complete.len() > RUNS_MAX {
            RUNS_MAX.to_string()
        } else if slots.map(bytes).sum::<usize>() > BYTES_MAX {
            format!("{} MB of", BYTES_MAX >> 20)
        } else {
            return Ok(());
        };
        Err(format!(
            "MATCH_RECOGNIZE has more than {limit} unfinished matches for one key; end them sooner \
             with WITHIN, an upper bound in a quantifier, or a stricter DEFINE"
        ))
    }

    pub(super) fn add_complete(&mut self, run: Run) {
        let (mut at, heap) = (self.complete.len(), &mut self.complete);
        heap.push(run);
        while at > 0 && heap[at].start < heap[(at - 1) / 2].start {
            heap.swap(at, (at - 1) / 2);
            at = (at - 1) / 2;
        }
    }

    fn sift_down(&mut self, mut at: usize) {
        let heap = &mut self.complete;
        while let Some(child) = (2 * at + 1..heap.len())
            .take(2)
            .min_by_key(|it| heap[*it].start)
            && heap[child].start < heap[at].start
        {
            heap.swap(at, child);
            at = child;
        }
    }

    /// The earliest match, unless an earlier one may still come. Discards the runs that it skips.
    pub(super) fn pop_match(&mut self) -> Result<Option<Run>> {
        let earliest = self.partial.first().map_or(i64::MAX, |run| run.start);
        if self.complete.first().is_none_or(|run| run.start > earliest) {
            return Ok(None);
        }
        let found = self.complete.swap_remove(0);
        self.sift_down(0);

        let resume_at = found
            .resume_at
            .ok_or("AFTER MATCH SKIP TO names a variable that has no row in a match")?;
        if resume_at == found.start {
            return Err("AFTER MATCH SKIP TO names the first row of a match".to_owned());
        }
        self.partial.retain(|run| run.start >= resume_at);
        self.complete.retain(|run| run.start >= resume_at);
        (0..self.complete.len() / 2)
            .rev()
            .for_each(|at| self.sift_down(at));
        Ok(Some(found))
    }
}
