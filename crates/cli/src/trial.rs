//! `thalweg smartmodule test`: what the command line asks of the binary, which has the machine that runs modules.

use std::collections::BTreeMap;

/// A record of a trial.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrialRecord {
    /// Its number, counted from 0; of one that passed, that of the record that it came from.
    pub number: u32,
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value; none in a tombstone.
    pub value: Option<Vec<u8>>,
}

/// Records for a module, as a topic would show them to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trial {
    /// What to run, as a topic's transforms name it.
    pub transforms: String,
    /// The modules that these name.
    pub modules: BTreeMap<String, Vec<u8>>,
    /// The records.
    pub records: Vec<TrialRecord>,
}

/// What came of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tried {
    /// What passed.
    pub records: Vec<TrialRecord>,
    /// What was refused: the number of the record, and the module's words.
    pub refused: Vec<(u32, String)>,
}

/// What commands have that run no modules.
pub(crate) fn no_modules(_: &Trial) -> Result<Tried, String> {
    Err("this command runs no modules".to_owned())
}

/// Runs a trial, or says why it cannot.
pub type Try = fn(&Trial) -> Result<Tried, String>;
