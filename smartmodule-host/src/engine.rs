//! The Wasmtime engine, configured with all guest limits.

use std::path::Path;
use std::sync::Arc;

use wasmtime::{Cache, CacheConfig, Config, InstanceAllocationStrategy, PoolingAllocationConfig};

use crate::limits::{INSTANCES_MAX, MEMORY_BYTES_MAX, STACK_BYTES_MAX, TABLE_ELEMENTS_MAX};
use crate::printer::{Log, to_stderr};

/// Why no module can run on this machine.
#[derive(Debug, thiserror::Error)]
#[error("cannot start the WebAssembly runtime: {0}")]
pub struct EngineError(String);

/// Address space for an instance's guard regions when it is allocated on demand.
const GUARD_BYTES: u64 = 64 << 10;

/// Where instances get their memory. Compiled code is specific to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allocation {
    /// From a pool with 4 GiB of address space for each, which saves bounds checks.
    Pooled,
    /// When they start, and only as much address space as they may use.
    OnDemand,
}

/// Compiles modules and allocates their instances. Clones share the engine.
#[derive(Clone)]
pub struct Engine {
    pub(crate) wasmtime: wasmtime::Engine,
    allocation: Allocation,
    slots: Arc<Slots>,
    pub(crate) log: Log,
}

/// Counts instances: each holds a clone.
#[derive(Default)]
struct Slots(Arc<()>);

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Engine")
    }
}

impl Engine {
    /// An engine that runs modules and caches compiled code in `cache`, if given. It allocates on
    /// demand if the process cannot reserve address space for a pool.
    ///
    /// # Errors
    /// The cache directory cannot be used.
    pub fn new(cache: Option<&Path>) -> Result<Self, EngineError> {
        if usize::BITS == 32 {
            return Self::compiling(cache, Allocation::OnDemand);
        }
        let mut config = config(cache, Allocation::Pooled)?;
        config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool()));
        Self::build(&config, Allocation::Pooled)
            .or_else(|_no_address_space| Self::compiling(cache, Allocation::OnDemand))
    }

    /// An engine without a pool, whose compiled code suits engines with this allocation.
    ///
    /// # Errors
    /// The cache directory cannot be used.
    pub fn compiling(cache: Option<&Path>, allocation: Allocation) -> Result<Self, EngineError> {
        Self::build(&config(cache, allocation)?, allocation)
    }

    /// Sends the lines that modules print to `log` instead of the standard error.
    #[must_use]
    pub fn with_log(self, log: fn(&str)) -> Self {
        Self { log, ..self }
    }

    /// Where its instances get their memory.
    #[must_use]
    pub fn allocation(&self) -> Allocation {
        self.allocation
    }

    /// The right to run one instance, until it is dropped; none if [`INSTANCES_MAX`] run.
    pub(crate) fn slot(&self) -> Option<Arc<()>> {
        let slot = Arc::clone(&self.slots.0);
        let taken = u32::try_from(Arc::strong_count(&slot) - 1).ok()?;
        (taken <= INSTANCES_MAX).then_some(slot)
    }

    fn build(config: &Config, allocation: Allocation) -> Result<Self, EngineError> {
        let wasmtime = wasmtime::Engine::new(config).map_err(engine_error)?;
        Ok(Self {
            wasmtime,
            allocation,
            slots: Arc::default(),
            log: to_stderr,
        })
    }
}

fn engine_error(error: impl std::fmt::Display) -> EngineError {
    EngineError(format!("{error:#}"))
}

/// The settings that affect a module's behaviour or the validity of cached code.
fn config(cache: Option<&Path>, allocation: Allocation) -> Result<Config, EngineError> {
    let mut config = Config::new();
    config
        .consume_fuel(true)
        .max_wasm_stack(STACK_BYTES_MAX)
        // The same records give the same bytes on every node.
        .cranelift_nan_canonicalization(true)
        .relaxed_simd_deterministic(true)
        .wasm_memory64(false)
        .wasm_multi_memory(false)
        // Guest backtraces help only the module's author, and cost memory.
        .wasm_backtrace_max_frames(None);

    if allocation == Allocation::OnDemand {
        config
            .memory_reservation(u64::try_from(MEMORY_BYTES_MAX).expect("64 bits hold it"))
            .memory_reservation_for_growth(0)
            .memory_guard_size(GUARD_BYTES);
    }

    if let Some(directory) = cache {
        // Wasmtime requires an absolute path.
        let directory = std::path::absolute(directory).map_err(engine_error)?;
        let mut cache_config = CacheConfig::new();
        cache_config.with_directory(directory);
        config.cache(Some(Cache::new(cache_config).map_err(engine_error)?));
    }
    Ok(config)
}

fn pool() -> PoolingAllocationConfig {
    let mut pool = PoolingAllocationConfig::new();
    pool.total_core_instances(INSTANCES_MAX)
        .total_memories(INSTANCES_MAX)
        .total_tables(INSTANCES_MAX)
        .max_memories_per_module(1)
        .max_tables_per_module(1)
        .max_memory_size(MEMORY_BYTES_MAX)
        .table_elements(TABLE_ELEMENTS_MAX);
    pool
}
