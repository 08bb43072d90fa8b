//! How a module fails.

use crate::limits::{MEMORY_BYTES_MAX, STACK_BYTES_MAX};

/// A module that ended badly, and the record at which it did.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("SmartModule {module} {cause}")]
pub struct Fault {
    /// The name under which the chain knows the module.
    pub module: String,
    /// The record's place in the batch; none where no single record is at fault.
    pub index: Option<u32>,
    /// What happened.
    pub cause: Cause,
}

/// What ended a module.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// It computed for longer than any honest module does.
    #[error("ran for too long and was stopped: an endless loop?")]
    TooLong,
    /// It asked for more memory than there is for one.
    #[error("needed more than {} MiB of memory", MEMORY_BYTES_MAX >> 20)]
    Memory,
    /// It called itself too deeply.
    #[error("needed more than {} KiB of stack: an endless recursion?", STACK_BYTES_MAX >> 10)]
    Stack,
    /// It panicked.
    #[error("panicked")]
    Panic,
    /// Another trap of WebAssembly.
    #[error("ended with a trap: {0}")]
    Trap(String),
    /// It returned more than it may.
    #[error("returned {bytes} bytes, at most {max} are allowed for this input")]
    Output {
        /// What it returned.
        bytes: usize,
        /// What it may.
        max: usize,
    },
    /// What it returned is not what such a module returns.
    #[error("returned malformed output: {0}")]
    Nonsense(&'static str),
    /// It could not read what it was given, or not write what it made.
    #[error(
        "was built with an incompatible release of fluvio-smartmodule (code {0}): build it with 0.50"
    )]
    Code(i32),
    /// Its `init` function refused the parameters.
    #[error("refused its parameters: {0}")]
    Init(String),
    /// Its `look_back` function refused a record.
    #[error("rejected a record during look-back: {0}")]
    LookBack(String),
    /// There is no room for another instance; not the module's fault.
    #[error("cannot be started: {0}")]
    NoInstance(String),
}

impl Cause {
    /// Whether it took all that a call may take.
    pub(crate) fn is_limit(&self) -> bool {
        match self {
            Self::TooLong | Self::Memory | Self::Stack | Self::Output { .. } => true,
            Self::Panic
            | Self::Trap(_)
            | Self::Nonsense(_)
            | Self::Code(_)
            | Self::Init(_)
            | Self::LookBack(_)
            | Self::NoInstance(_) => false,
        }
    }
}
