//! A compiled module.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use wasmtime::{Caller, Extern, InstancePre, Linker};

use crate::conduct::Conduct;
use crate::engine::Engine;
use crate::guest::GuestState;
use crate::inspect::{COPY_RECORDS, Kind, ModuleError, ModuleFacts, inspect};
use crate::limits::output_bytes_max;

/// What a module is called with once, before the first record.
pub type Parameters = BTreeMap<String, String>;

/// A module's SHA-256: chains name it, so that an upload never changes one that runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ModuleHash(pub [u8; 32]);

impl ModuleHash {
    /// The hash of a module, unpacked.
    #[must_use]
    pub fn of(module: &[u8]) -> Self {
        Self(Sha256::digest(module).into())
    }
}

impl fmt::Display for ModuleHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for ModuleHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A module that can be started. A clone is the same module.
#[derive(Clone)]
pub struct Module {
    facts: ModuleFacts,
    engine: Engine,
    instance: Arc<InstancePre<GuestState>>,
    conduct: Conduct,
}

impl fmt::Debug for Module {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Module")
            .field("facts", &self.facts)
            .finish_non_exhaustive()
    }
}

impl Module {
    /// Checks and compiles a module, or takes what was compiled before from the engine's cache.
    ///
    /// # Errors
    /// It is no SmartModule, breaks a limit, or cannot be compiled.
    pub fn compile(engine: &Engine, bytes: &[u8]) -> Result<Self, ModuleError> {
        let facts = inspect(bytes)?;
        let failed = |error: wasmtime::Error| ModuleError::Compile(format!("{error:#}"));
        let module = wasmtime::Module::new(&engine.wasmtime, bytes).map_err(failed)?;
        let mut linker = Linker::new(&engine.wasmtime);
        linker.allow_shadowing(true);
        for import in module.imports() {
            debug_assert_eq!(import.name(), COPY_RECORDS);
            linker
                .func_wrap(import.module(), import.name(), copy_records)
                .map_err(failed)?;
        }
        let instance = linker.instantiate_pre(&module).map_err(failed)?;
        Ok(Self {
            facts,
            engine: engine.clone(),
            instance: Arc::new(instance),
            conduct: Conduct::default(),
        })
    }

    /// What it is.
    #[must_use]
    pub fn facts(&self) -> ModuleFacts {
        self.facts
    }

    /// What it does with records.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.facts.kind
    }

    /// Grows with each call that goes to a limit of time, memory, stack or output, in this chain or another, and shrinks with each that
    /// goes well.
    #[must_use]
    pub fn bad_marks(&self) -> u32 {
        self.conduct.bad_marks()
    }

    pub(crate) fn conduct(&self) -> &Conduct {
        &self.conduct
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    pub(crate) fn instance(&self) -> &InstancePre<GuestState> {
        &self.instance
    }
}

/// How a guest hands over what it made: the host copies it out at once, within bounds.
fn copy_records(
    mut caller: Caller<'_, GuestState>,
    pointer: i32,
    length: i32,
) -> wasmtime::Result<()> {
    let memory = caller.get_export("memory").and_then(Extern::into_memory);
    let Some(memory) = memory else {
        return Err(wasmtime::Error::msg("the module exports no memory"));
    };
    // Addresses of a guest are unsigned, whatever the signature says.
    let at = usize::try_from(pointer.cast_unsigned()).unwrap_or(usize::MAX);
    let length = usize::try_from(length.cast_unsigned()).unwrap_or(usize::MAX);
    let (data, state) = memory.data_and_store_mut(&mut caller);
    let max = output_bytes_max(state.input_bytes);
    if length > max {
        state.output_excess = Some(length);
        return Err(wasmtime::Error::msg("too much output"));
    }
    let made = data.get(at..).and_then(|from| from.get(..length));
    let Some(made) = made else {
        state.output_outside = true;
        return Err(wasmtime::Error::msg("output outside of the memory"));
    };
    state.output.clear();
    state.output.extend_from_slice(made);
    Ok(())
}
