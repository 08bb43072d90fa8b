//! Counts what a chain does with its records.

/// The counts of one or more runs. Unless a step makes several records of one, `read` is the sum of
/// the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The records that entered the chain.
    pub read: usize,
    /// The records that left it.
    pub passed: usize,
    /// The records that a step dropped, as it is meant to.
    pub filtered: usize,
    /// The records that were unreadable or rejected, alone or with their batch.
    pub failed: usize,
    /// The newest error.
    pub last_error: Option<String>,
}

impl Tally {
    /// The counts of a batch that is rejected as a whole.
    #[must_use]
    pub fn rejected(records: usize, error: String) -> Self {
        Self {
            read: records,
            failed: records,
            last_error: Some(error),
            ..Self::default()
        }
    }

    /// Adds the counts of a later run.
    pub fn add(&mut self, later: Self) {
        self.read += later.read;
        self.passed += later.passed;
        self.filtered += later.filtered;
        self.failed += later.failed;
        self.last_error = later.last_error.or_else(|| self.last_error.take());
    }
}
