//! Bounds the depth and the work of a walk over types that may refer to each other.

use crate::error::Checked;
use crate::limits::{
    COMPARISON_DEPTH_MAX, COMPARISON_STEPS_MAX, RECORD_STEPS_MIN, RECORD_STEPS_PER_BYTE,
};

pub(crate) struct Budget {
    depth: usize,
    steps: usize,
    steps_max: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self::for_record(0)
    }
}

impl Budget {
    /// For a walk over a record of this size.
    pub(crate) fn for_record(bytes: usize) -> Self {
        Self {
            depth: 0,
            steps: 0,
            steps_max: COMPARISON_STEPS_MAX + 8 * bytes,
        }
    }

    /// For a walk that a broker makes over every record, so that small records must be cheap.
    pub(crate) fn for_each_record(bytes: usize) -> Self {
        Self {
            steps_max: RECORD_STEPS_MIN + RECORD_STEPS_PER_BYTE * bytes,
            ..Self::default()
        }
    }

    /// Goes down one level. After one failure, all calls fail.
    pub(crate) fn descend(&mut self) -> Checked {
        self.steps += 1;
        if self.depth >= COMPARISON_DEPTH_MAX {
            self.steps = self.steps.max(self.steps_max + 1);
        }
        self.check()?;
        self.depth += 1;
        Ok(())
    }

    /// Accounts for work or memory beyond one step.
    pub(crate) fn spend(&mut self, steps: usize) {
        self.steps += steps;
    }

    /// Clones a cached verdict, and accounts for its memory.
    pub(crate) fn keep(&mut self, verdict: &Checked) -> Checked {
        self.spend(verdict.as_ref().err().map_or(0, |reason| reason.len() / 32));
        verdict.clone()
    }

    pub(crate) fn ascend(&mut self) {
        self.depth -= 1;
    }

    pub(crate) fn check(&self) -> Checked {
        if self.steps > self.steps_max {
            return Err(format!(
                "too complex to check: more than {COMPARISON_DEPTH_MAX} levels or {} steps",
                self.steps_max
            ));
        }
        Ok(())
    }
}
