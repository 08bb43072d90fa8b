//! Guests that are compiled from Rust. `flow/guest` is the other side of this interface.

use std::path::Path;
use std::time::Duration;

use wasmtime::{
    Cache, CacheConfig, Caller, Config, Engine, Linker, Memory, OptLevel, RegallocAlgorithm,
    ResourceLimiter, Store, StoreContextMut, Trap, TypedFunc, UpdateDeadline, format_err,
};

use crate::{
    Call, Fault, Guest, Operation, Policy, Record, SharedHost, Watchdog, lock, too_large, too_slow,
    wasi,
};

/// How often a running guest is checked against its time limit.
const TICK: Duration = Duration::from_millis(100);
const TABLE_ELEMENTS_MAX: usize = 100_000;
/// The call with which a guest reports an error: the message, and the place of a panic.
const FAIL: u32 = 100;
const NO_KEY: u32 = u32::MAX;

/// Machine code, from which instances start quickly.
#[derive(Clone)]
pub struct Module(wasmtime::Module);

impl Module {
    /// Compiles a module, or takes it from the directory `cache`.
    pub fn compile(bytes: &[u8], cache: Option<&Path>) -> Result<Self, String> {
        let mut config = Config::new();
        config
            .epoch_interruption(true)
            .wasm_multi_memory(false)
            .wasm_backtrace_max_frames(None);
        if cfg!(debug_assertions) {
            // An unoptimized compiler would take a minute for each module.
            config
                .cranelift_opt_level(OptLevel::None)
                .cranelift_regalloc_algorithm(RegallocAlgorithm::SinglePass);
        }
        // Without a usable cache, each start compiles.
        config.cache(cache.and_then(|directory| {
            let mut wanted = CacheConfig::new();
            wanted.with_directory(std::path::absolute(directory.join("modules")).ok()?);
            Cache::new(wanted).ok()
        }));
        let failed = |cause| format!("cannot load the compiled operators: {cause:#}");
        let engine = Engine::new(&config).map_err(failed)?;
        let module = wasmtime::Module::new(&engine, bytes).map_err(failed)?;
        let engine = engine.weak();
        let tick = move || {
            while engine.upgrade().map(|it| it.increment_epoch()).is_some() {
                std::thread::sleep(TICK);
            }
        };
        let thread = std::thread::Builder::new().name("watchdog".to_owned());
        thread
            .spawn(tick)
            .map_err(|cause| format!("cannot start a thread: {cause}"))?;
        Ok(Self(module))
    }
}

/// The host's state for one WebAssembly instance.
pub(crate) struct Data {
    pub(crate) host: SharedHost,
    pub(crate) memory: Option<Memory>,
    /// `NAME=VALUE` and a zero byte.
    pub(crate) variables: Vec<String>,
    /// Output without its line feed yet.
    pub(crate) line: Vec<u8>,
    /// The address of two numbers that the guest keeps current: its record and its step.
    position: usize,
    reply: Vec<u8>,
    fault: Option<Fault>,
    watchdog: Watchdog,
    memory_bytes_max: usize,
}

impl Data {
    fn position(&self, memory: &[u8]) -> [usize; 2] {
        [0, 4].map(|offset| {
            let bytes = memory.get(self.position + offset..);
            let bytes = bytes.and_then(|bytes| bytes.first_chunk());
            bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes) as usize)
        })
    }
}

impl ResourceLimiter for Data {
    fn memory_growing(&mut self, _: usize, to: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        if to > self.memory_bytes_max {
            return Err(format_err!("{}", too_large(self.memory_bytes_max)));
        }
        Ok(true)
    }

    fn table_growing(&mut self, _: usize, to: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        Ok(to <= TABLE_ELEMENTS_MAX)
    }
}

/// Fails once the current record has taken too long.
pub(crate) fn check_time(mut store: StoreContextMut<'_, Data>) -> wasmtime::Result<()> {
    let data = store.data();
    let memory = data.memory.map_or(&[][..], |memory| memory.data(&store));
    let [record, _] = data.position(memory);
    let watchdog = &mut store.data_mut().watchdog;
    if watchdog.has_expired(record) {
        return Err(format_err!("{}", too_slow(watchdog.timeout)));
    }
    Ok(())
}

pub(crate) fn parts<'a>(
    caller: &'a mut Caller<'_, Data>,
) -> wasmtime::Result<(&'a mut [u8], &'a mut Data)> {
    let memory = caller.data().memory;
    let memory = memory.ok_or_else(|| format_err!("the module calls the host before it starts"))?;
    Ok(memory.data_and_store_mut(caller))
}

pub(crate) fn slice(memory: &[u8], at: u32, length: u32) -> wasmtime::Result<&[u8]> {
    let bytes = memory.get(at as usize..at as usize + length as usize);
    bytes.ok_or_else(|| Trap::MemoryOutOfBounds.into())
}

pub(crate) fn write(memory: &mut [u8], at: u32, bytes: &[u8]) -> wasmtime::Result<()> {
    let place = memory.get_mut(at as usize..at as usize + bytes.len());
    place.ok_or(Trap::MemoryOutOfBounds)?.copy_from_slice(bytes);
    Ok(())
}

/// Each span has its address in the upper half. Returns the length of the reply, or the complement
/// of that of an error.
fn call(
    mut caller: Caller<'_, Data>,
    operation: u32,
    a: i64,
    b: i64,
    first: u64,
    second: u64,
) -> wasmtime::Result<i32> {
    let (memory, data) = parts(&mut caller)?;
    let span = |span: u64| slice(memory, (span >> 32) as u32, span as u32);
    let (first, second) = (span(first)?, span(second)?);
    if operation == FAIL {
        let fault = Fault::from(String::from_utf8_lossy(first).into_owned());
        data.fault = Some(fault.locate(&String::from_utf8_lossy(second)));
        return Err(format_err!("failed"));
    }
    let call = Call {
        operation: Operation::from_number(operation).map_err(wasmtime::Error::msg)?,
        record: data.position(memory)[0],
        a,
        b,
        first,
        second,
    };
    data.reply.clear();
    match lock(&data.host).call(&call, &mut data.reply) {
        Ok(()) => Ok(data.reply.len() as i32),
        Err(cause) if matches!(call.operation, Operation::Sql | Operation::Http) => {
            data.reply = cause.into_bytes();
            Ok(!(data.reply.len() as i32))
        }
        Err(cause) => Err(wasmtime::Error::msg(cause)),
    }
}

fn copy_reply(mut caller: Caller<'_, Data>, at: u32) -> wasmtime::Result<()> {
    let (memory, data) = parts(&mut caller)?;
    write(memory, at, &data.reply)
}

/// An instance of a module that runs one of its services.
pub struct Wasm {
    store: Store<Data>,
    memory: Memory,
    reserve: TypedFunc<u32, u32>,
    run: TypedFunc<(u32, u32), ()>,
    service: u32,
    input: Vec<u8>,
}

impl Wasm {
    /// Instantiates the module for the service of this index.
    pub fn start(
        module: &Module,
        service: usize,
        policy: &Policy,
        host: SharedHost,
    ) -> Result<Self, Fault> {
        Self::instantiate(&module.0, service as u32, policy, host)
            .map_err(|cause| format!("cannot start the compiled operators: {cause:#}").into())
    }

    fn instantiate(
        module: &wasmtime::Module,
        service: u32,
        policy: &Policy,
        host: SharedHost,
    ) -> wasmtime::Result<Self> {
        let variables = policy.variables.iter();
        let data = Data {
            host,
            memory: None,
            variables: variables
                .map(|(name, value)| format!("{name}={value}\0"))
                .collect(),
            line: Vec::new(),
            position: 0,
            reply: Vec::new(),
            fault: None,
            watchdog: Watchdog::new(policy),
            memory_bytes_max: policy.memory_bytes,
        };
        let mut store = Store::new(module.engine(), data);
        store.limiter(|data| data);
        store.set_epoch_deadline(1);
        store.epoch_deadline_callback(|store| {
            check_time(store).map(|()| UpdateDeadline::Continue(1))
        });
        let mut linker = Linker::new(module.engine());
        linker.func_wrap("flow", "call", call)?;
        linker.func_wrap("flow", "reply", copy_reply)?;
        wasi::link(&mut linker, module)?;
        let instance = linker.instantiate(&mut store, module)?;
        let memory = instance.get_memory(&mut store, "memory");
        let memory = memory.ok_or_else(|| format_err!("the module has no memory"))?;
        store.data_mut().memory = Some(memory);
        let start = instance.get_typed_func::<(), u32>(&mut store, "flow_start")?;
        store.data_mut().position = start.call(&mut store, ())? as usize;
        Ok(Self {
            reserve: instance.get_typed_func(&mut store, "flow_reserve")?,
            run: instance.get_typed_func(&mut store, "flow_run")?,
            store,
            memory,
            service,
            input: Vec::new(),
        })
    }

    fn send(&mut self, entry: u32) -> wasmtime::Result<()> {
        self.store.data_mut().watchdog.seen = None;
        let length = self.input.len() as u32;
        let at = self.reserve.call(&mut self.store, length)?;
        write(self.memory.data_mut(&mut self.store), at, &self.input)?;
        self.run.call(&mut self.store, (self.service, entry))
    }
}

impl Guest for Wasm {
    fn run(&mut self, entry: usize, records: &[Record<'_>]) -> Result<(), Fault> {
        self.input.clear();
        for record in records {
            let key_length = record.key.map_or(NO_KEY, |key| key.len() as u32);
            for part in [
                &record.timestamp.to_le_bytes()[..],
                &key_length.to_le_bytes(),
                &(record.value.len() as u32).to_le_bytes(),
                record.key.unwrap_or_default(),
                record.value,
            ] {
                self.input.extend_from_slice(part);
            }
        }
        self.send(entry as u32).map_err(|error| {
            let [record, step] = self.store.data().position(self.memory.data(&self.store));
            let fault = self.store.data_mut().fault.take();
            let fault = fault.unwrap_or_else(|| error.root_cause().to_string().into());
            Fault {
                record: Some(record),
                step: fault.step.or(Some(step)),
                ..fault
            }
        })
    }
}
