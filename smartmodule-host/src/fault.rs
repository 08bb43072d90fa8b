//! Failures of a running module.

use crate::limits::{MEMORY_BYTES_MAX, STACK_BYTES_MAX};

/// A module failure and the record that caused it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("SmartModule {module} {cause}")]
pub struct Fault {
    /// The name under which the chain knows the module.
    pub module: String,
    /// The record's index in the batch; `None` if no single record caused it.
    pub index: Option<u32>,
    /// The reason for the failure.
    pub cause: Cause,
}

/// Why a module failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// It ran out of fuel.
    #[error("ran for too long and was stopped: an endless loop?")]
    TooLong,
    /// It exceeded the memory limit.
    #[error("needed more than {} MiB of memory", MEMORY_BYTES_MAX >> 20)]
    Memory,
    /// It overflowed its stack.
    #[error("needed more than {} KiB of stack: an endless recursion?", STACK_BYTES_MAX >> 10)]
    Stack,
    /// It panicked.
    #[error("panicked")]
    Panic,
    /// Another trap of WebAssembly.
    #[error("ended with a trap: {0}")]
    Trap(String),
    /// It exceeded the output limit.
    #[error("returned {bytes} bytes, at most {max} are allowed for this input")]
    Output {
        /// The output size.
        bytes: usize,
        /// The limit for this input.
        max: usize,
    },
    /// It violated the ABI, for example with malformed output.
    #[error("returned malformed output: {0}")]
    Nonsense(&'static str),
    /// It could not decode its input or encode its output.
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
    /// The schema registry is not available at the moment.
    #[error("cannot be started: waiting for the schema registry: {0}")]
    NoRegistry(String),
}

impl Fault {
    /// Whether the run has to be repeated when the registry is available.
    #[must_use]
    pub fn awaits_schema(&self) -> bool {
        matches!(self.cause, Cause::NoRegistry(_))
    }
}

impl Cause {
    /// Whether the run can be repeated later, because the module is not at fault.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::NoInstance(_) | Self::NoRegistry(_))
    }

    /// Whether the call hit a resource limit.
    pub(crate) fn is_limit(&self) -> bool {
        match self {
            Self::TooLong | Self::Memory | Self::Stack | Self::Output { .. } => true,
            Self::Panic
            | Self::Trap(_)
            | Self::Nonsense(_)
            | Self::Code(_)
            | Self::Init(_)
            | Self::LookBack(_)
            | Self::NoInstance(_)
            | Self::NoRegistry(_) => false,
        }
    }
}
