//! One instance of a module, and one call at a time.

use std::sync::Arc;

use wasmtime::{Instance, Memory, ResourceLimiter, Store, Trap, TypedFunc};

use crate::abi;
use crate::chain::LookBack;
use crate::fault::Cause;
use crate::limits::{
    INSTANCES_MAX, MEMORY_BYTES_MAX, MEMORY_BYTES_RENEW, TABLE_ELEMENTS_MAX, fuel, output_bytes_max,
};
use crate::module::{Module, Parameters};
use crate::penalty::Penalty;
use crate::printer::Printer;
use crate::wasi::Repeatable;

/// The arguments for starting an instance.
#[derive(Clone, Copy)]
pub(crate) struct InstanceSpec<'c> {
    pub(crate) name: &'c str,
    pub(crate) module: &'c Module,
    pub(crate) parameters: &'c Parameters,
    pub(crate) look_back: Option<LookBack>,
    /// The instance gets a [`Repeatable`] clock and random bytes.
    pub(crate) is_repeatable: bool,
    /// What it prints is not logged, because a later step may hide it.
    pub(crate) is_muted: bool,
}

/// Host-side state of an instance.
#[derive(Debug)]
pub(crate) struct GuestState {
    /// Size of the current input.
    pub(crate) input_bytes: usize,
    /// The bytes passed to `copy_records`.
    pub(crate) output: Vec<u8>,
    /// The size of an output that exceeded the limit.
    pub(crate) output_excess: Option<usize>,
    /// The output range was outside the guest's memory.
    pub(crate) output_outside: bool,
    /// The guest tried to grow beyond the memory limit.
    memory_refused: bool,
    pub(crate) printer: Printer,
    /// Without it, the clock and the random bytes are the system's.
    pub(crate) repeatable: Option<Repeatable>,
}

impl ResourceLimiter for GuestState {
    fn memory_growing(
        &mut self,
        _current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let granted = desired <= MEMORY_BYTES_MAX;
        self.memory_refused |= !granted;
        Ok(granted)
    }

    fn table_growing(
        &mut self,
        _current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        Ok(desired <= TABLE_ELEMENTS_MAX)
    }

    fn instances(&self) -> usize {
        1
    }

    fn tables(&self) -> usize {
        1
    }

    fn memories(&self) -> usize {
        1
    }
}

type Call = TypedFunc<(i32, i32, i32), i32>;

/// An instance with its memory. After a fault it is thrown away.
pub(crate) struct Guest {
    store: Store<GuestState>,
    instance: Instance,
    memory: Memory,
    alloc: TypedFunc<i32, i32>,
    process: Call,
    penalty: Penalty,
    _slot: Arc<()>,
}

impl std::fmt::Debug for Guest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Guest")
    }
}

impl Guest {
    /// Starts the module and gives it its parameters.
    pub(crate) fn start(spec: InstanceSpec<'_>) -> Result<Self, Cause> {
        let module = spec.module;
        let created = Self::instantiate(spec);
        if created.is_err() {
            module.penalty().record(&created);
        }
        let mut guest = created?;
        if module.facts().has_init {
            guest.init(spec.parameters, spec.look_back)?;
        }
        Ok(guest)
    }

    fn instantiate(spec: InstanceSpec<'_>) -> Result<Self, Cause> {
        let module = spec.module;
        let slot = module.engine().slot().ok_or_else(|| {
            Cause::NoInstance(format!("this node runs {INSTANCES_MAX} instances already"))
        })?;

        let state = GuestState {
            input_bytes: 0,
            output: Vec::new(),
            output_excess: None,
            output_outside: false,
            memory_refused: false,
            printer: module.printer(spec.name, spec.is_muted),
            repeatable: spec.is_repeatable.then(Repeatable::default),
        };
        let mut store = Store::new(&module.engine().wasmtime, state);
        store.limiter(|state| state);
        // A module may have a start function, which runs while the instance is made.
        refuel(&mut store, 0);
        let instance = match module.instance().instantiate(&mut store) {
            Ok(instance) => instance,
            Err(error) if error.downcast_ref::<Trap>().is_some() => {
                return Err(cause_of(&store, &error));
            }
            Err(error) => return Err(Cause::NoInstance(format!("{error:#}"))),
        };
        // A library for WASI runs its constructors in this function.
        if let Some(initialize) = instance.get_func(&mut store, "_initialize") {
            let result = initialize.call(&mut store, &[], &mut []);
            result.map_err(|error| cause_of(&store, &error))?;
        }

        let memory = instance.get_memory(&mut store, "memory");
        let memory = memory.ok_or(Cause::Nonsense("the module exports no memory"))?;
        let alloc = instance.get_typed_func(&mut store, "alloc");
        let alloc = alloc.map_err(|_other| Cause::Nonsense("alloc has another signature"))?;
        let process = function(&mut store, &instance, module.kind().export())?;
        Ok(Self {
            store,
            instance,
            memory,
            alloc,
            process,
            penalty: module.penalty().clone(),
            _slot: slot,
        })
    }

    fn init(&mut self, parameters: &Parameters, look_back: Option<LookBack>) -> Result<(), Cause> {
        let init = function(&mut self.store, &self.instance, "init")?;
        let input = abi::init_input(parameters, look_back);
        match self.call(&init, &input)? {
            0.. => Ok(()),
            abi::INIT_REFUSED => Err(Cause::Init(abi::error_message(&self.store.data().output))),
            code => Err(Cause::Code(code)),
        }
    }

    /// Passes existing records to the module's `look_back`.
    pub(crate) fn look_back(&mut self, input: &[u8]) -> Result<(), Cause> {
        let look_back = function(&mut self.store, &self.instance, "look_back")?;
        match self.call(&look_back, input)? {
            0.. => Ok(()),
            abi::LOOK_BACK_REFUSED => Err(Cause::LookBack(abi::error_message(
                &self.store.data().output,
            ))),
            code => Err(Cause::Code(code)),
        }
    }

    /// Processes records and returns the encoded output.
    pub(crate) fn process(&mut self, input: &[u8]) -> Result<&[u8], Cause> {
        let process = self.process.clone();
        match self.call(&process, input)? {
            0.. => Ok(&self.store.data().output),
            code => Err(Cause::Code(code)),
        }
    }

    /// The clock and the random bytes of an instance in a view.
    pub(crate) fn repeatable(&mut self) -> Option<&mut Repeatable> {
        self.store.data_mut().repeatable.as_mut()
    }

    /// Whether the instance uses so much memory that it should be replaced.
    pub(crate) fn needs_renewal(&self) -> bool {
        self.memory.data_size(&self.store) > MEMORY_BYTES_RENEW
    }

    fn call(&mut self, function: &Call, input: &[u8]) -> Result<i32, Cause> {
        let result = self.try_call(function, input);
        self.penalty.record(&result);
        self.store.data_mut().printer.end_line();
        result
    }

    fn try_call(&mut self, function: &Call, input: &[u8]) -> Result<i32, Cause> {
        let length = i32::try_from(input.len()).map_err(|_large| Cause::Memory)?;
        refuel(&mut self.store, input.len());
        let state = self.store.data_mut();
        state.input_bytes = input.len();
        state.output.clear();
        let at = match self.alloc.call(&mut self.store, length) {
            Ok(at) => at,
            Err(error) => return Err(cause_of(&self.store, &error)),
        };
        let address = usize::try_from(at.cast_unsigned()).unwrap_or(usize::MAX);
        self.memory
            .write(&mut self.store, address, input)
            .map_err(|_outside| {
                Cause::Nonsense("alloc returned an address outside of the memory")
            })?;
        function
            .call(&mut self.store, (at, length, abi::VERSION))
            .map_err(|error| cause_of(&self.store, &error))
    }
}

fn function(store: &mut Store<GuestState>, instance: &Instance, name: &str) -> Result<Call, Cause> {
    instance
        .get_typed_func(store, name)
        .map_err(|_other| Cause::Nonsense("a function has another signature than a SmartModule's"))
}

fn refuel(store: &mut Store<GuestState>, input_bytes: usize) {
    store
        .set_fuel(fuel(input_bytes))
        .expect("the engine counts fuel");
}

/// Classifies a failed call.
fn cause_of(store: &Store<GuestState>, error: &wasmtime::Error) -> Cause {
    let state = store.data();
    if let Some(bytes) = state.output_excess {
        let max = output_bytes_max(state.input_bytes);
        return Cause::Output { bytes, max };
    }
    if state.output_outside {
        return Cause::Nonsense("its output lies outside of its memory");
    }
    // A guest panics when allocation fails. Report the memory limit, which is the real cause.
    if state.memory_refused {
        return Cause::Memory;
    }

    match error.downcast_ref::<Trap>() {
        Some(Trap::OutOfFuel) => Cause::TooLong,
        Some(Trap::StackOverflow) => Cause::Stack,
        Some(Trap::UnreachableCodeReached) => Cause::Panic,
        Some(trap) => Cause::Trap(trap.to_string()),
        None => Cause::Trap(format!("{error:#}")),
    }
}
