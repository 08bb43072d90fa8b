//! A compiled module.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use wasmtime::{Caller, Extern, InstancePre, Linker};

use crate::engine::Engine;
use crate::guest::GuestState;
use crate::inspect::{COPY_RECORDS, Kind, ModuleError, ModuleFacts, inspect};
use crate::limits::output_bytes_max;
use crate::penalty::Penalty;
use crate::printer::{LineBudget, Printer};
use crate::wasi;

/// The parameters passed to a module's `init`.
pub type Parameters = BTreeMap<String, String>;

/// A module's SHA-256. Chains refer to modules by hash, so an upload never changes a running chain.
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
    penalty: Penalty,
    lines: LineBudget,
}

impl fmt::Debug for Module {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Module")
            .field("facts", &self.facts)
            .finish_non_exhaustive()
    }
}

impl Module {
    /// Validates and compiles a module, using the engine's cache if possible.
    ///
    /// # Errors
    /// It is not a SmartModule, exceeds a limit, or fails to compile.
    pub fn compile(engine: &Engine, bytes: &[u8]) -> Result<Self, ModuleError> {
        let facts = inspect(bytes)?;
        let failed = |error: wasmtime::Error| ModuleError::Compile(format!("{error:#}"));
        let module = wasmtime::Module::new(&engine.wasmtime, bytes).map_err(failed)?;
        let mut linker = Linker::new(&engine.wasmtime);
        linker.allow_shadowing(true);
        for import in module.imports() {
            let (from, name) = (import.module(), import.name());
            match import.ty().func().filter(|_| name != COPY_RECORDS) {
                Some(shape) => wasi::define(&mut linker, name, shape.clone()),
                None => linker.func_wrap(from, name, copy_records).map(drop),
            }
            .map_err(failed)?;
        }
        let instance = linker.instantiate_pre(&module).map_err(failed)?;
        Ok(Self {
            facts,
            engine: engine.clone(),
            instance: Arc::new(instance),
            penalty: Penalty::default(),
            lines: LineBudget::default(),
        })
    }

    /// The module's properties.
    #[must_use]
    pub fn facts(&self) -> ModuleFacts {
        self.facts
    }

    /// The kind of transform.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.facts.kind
    }

    /// Increases with each call, in any chain, that hits the time, memory, stack or output limit,
    /// and decreases with each successful call.
    #[must_use]
    pub fn penalty_points(&self) -> u32 {
        self.penalty.penalty_points()
    }

    pub(crate) fn penalty(&self) -> &Penalty {
        &self.penalty
    }

    /// The printer for an instance that a chain knows by this name.
    pub(crate) fn printer(&self, name: &str, is_muted: bool) -> Printer {
        Printer::new(name, self.engine.log, self.lines.clone(), is_muted)
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    pub(crate) fn instance(&self) -> &InstancePre<GuestState> {
        &self.instance
    }
}

/// The host function through which a guest returns output. Checks the bounds and copies it
/// immediately.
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

    let output = data.get(at..).and_then(|from| from.get(..length));
    let Some(output) = output else {
        state.output_outside = true;
        return Err(wasmtime::Error::msg("output outside of the memory"));
    };

    state.output.clear();
    state.output.extend_from_slice(output);
    Ok(())
}
