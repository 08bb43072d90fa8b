//! Resource limits for modules. Real modules have 60 to 250 KB and functions of at most 17 KB.

use std::time::Duration;

/// Bytes of a module. One with a library of regular expressions, or one that is not stripped, has
/// more than 1 MiB. The compiler's process has its own limits on time and memory.
pub const MODULE_BYTES_MAX: usize = 4 << 20;

/// Functions of a module: real ones have some 250.
pub const FUNCTIONS_MAX: usize = 10_000;

/// Bytes of one function: the time to compile one grows faster than its size.
pub const FUNCTION_BYTES_MAX: usize = 64 << 10;

/// Modules and native steps of one chain.
pub const STEPS_MAX: usize = 8;

/// Total bytes of a chain's parameter names and values: the size limit of a Kafka setting.
pub const PARAMETER_BYTES_MAX: usize = 32 << 10;

/// Bytes of records that one call gets, unless one record has more: a call of 1 MB takes 10 to 20
/// ms.
pub const CALL_BYTES: usize = 16 << 10;

/// Base fuel for one call; each input byte adds more. Typical modules use 75 to 137 per byte and at
/// least 17,000. With 16 KiB of input, an endless loop is stopped after about 30 ms.
pub const FUEL_PER_CALL: u64 = 10_000_000;

/// See [`FUEL_PER_CALL`].
pub const FUEL_PER_BYTE: u64 = 500;

/// Fuel for each step of a WASI function, and for each byte that it reads or writes.
pub(crate) const FUEL_PER_HOST_CALL: u64 = 200;

/// See [`FUEL_PER_HOST_CALL`].
pub(crate) const FUEL_PER_HOST_BYTE: u64 = 20;

/// The lines that one module can print to the log in a minute.
pub(crate) const PRINTED_LINES_MAX: u32 = 100;

/// Memory of one instance. A record of 1 MB needs 8.3 MiB, one of 4 MB 25.5 MiB.
pub const MEMORY_BYTES_MAX: usize = 32 << 20;

/// An instance above this size is replaced before its next call, because guests never free their
/// output.
pub const MEMORY_BYTES_RENEW: usize = 16 << 20;

/// Elements of an instance's tables.
pub const TABLE_ELEMENTS_MAX: usize = 10_000;

/// Stack of a call.
pub const STACK_BYTES_MAX: usize = 512 << 10;

/// Instances at a time. A module that looks back keeps one for each partition, and a Fluvio stream
/// one for each module. A 32-bit process has 3 GiB of address space, of which 48 full instances
/// take half.
pub const INSTANCES_MAX: u32 = if usize::BITS == 32 { 48 } else { 4_096 };

/// The output limit of a call is the larger of this and four times its input.
pub const OUTPUT_BYTES_MIN: usize = 1 << 20;

/// See [`OUTPUT_BYTES_MIN`].
pub const OUTPUT_FACTOR_MAX: usize = 4;

/// Bytes kept of a module's error message, which goes into responses and logs, and of a line that
/// it prints.
pub const ERROR_TEXT_BYTES_MAX: usize = 1 << 10;

/// The number of faulting records at which a whole batch fails. Isolating one takes up to six
/// calls.
pub const FAULTS_PER_RUN_MAX: usize = 5;

/// Penalty points for a call that hits a limit. The caller delays the module's next work
/// accordingly.
pub const PENALTY_POINTS_PER_CALL: u32 = 5;

/// The cap on a module's penalty points.
pub const PENALTY_POINTS_MAX: u32 = 20;

/// The maximum number of records in a `dedup` window.
pub const REMEMBERED_MAX: usize = 1_000_000;

/// The output limit for a call with `input_bytes` of input.
#[must_use]
pub const fn output_bytes_max(input_bytes: usize) -> usize {
    let scaled = input_bytes.saturating_mul(OUTPUT_FACTOR_MAX);
    if scaled > OUTPUT_BYTES_MIN {
        scaled
    } else {
        OUTPUT_BYTES_MIN
    }
}

/// The fuel for a call with `input_bytes` of input.
#[must_use]
pub const fn fuel(input_bytes: usize) -> u64 {
    FUEL_PER_CALL + FUEL_PER_BYTE * input_bytes as u64
}

/// The stack of an isolated step. It holds a recursion over [`JSON_DEPTH_MAX`] levels.
pub(crate) const ISOLATED_STACK_BYTES: usize = 16 * STACK_BYTES_MAX;

/// How often the time and memory of an isolated step are measured.
pub(crate) const ISOLATED_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A batch may take this many times as long as one record of its size.
pub(crate) const ISOLATED_RUN_FACTOR: u32 = 4;

/// The steps that a child process keeps parsed.
pub(crate) const PARSED_STEPS_MAX: usize = 64;

/// The buffer at each end of a pipe to a child process: the size of the pipe.
pub(crate) const PIPE_BUFFER_BYTES: usize = 64 << 10;

/// Levels of a JSON value for `jq`, as for `serde_json` in a module.
#[cfg(feature = "jq")]
pub(crate) const JSON_DEPTH_MAX: usize = 128;

/// The terms that `jq` may evaluate for one record. A projection takes a few for each field.
#[cfg(feature = "jq")]
pub(crate) const fn jq_steps_max(input_bytes: usize) -> u64 {
    500_000 + 10 * input_bytes as u64
}

/// The CPU time of an isolated step for one record. A 32-bit board, or a build without optimization,
/// is about ten times slower.
pub(crate) const fn isolated_time_max(input_bytes: usize) -> Duration {
    let is_slow = cfg!(debug_assertions) || usize::BITS == 32;
    let slowness = if is_slow { 10 } else { 1 };
    Duration::from_micros((250_000 + 2 * input_bytes as u64) * slowness)
}

/// The memory of an isolated step for one record. Parsed JSON is many times larger than its text.
pub(crate) const fn isolated_memory_bytes_max(input_bytes: usize) -> usize {
    MEMORY_BYTES_MAX.saturating_add(input_bytes.saturating_mul(64))
}

/// The output of an isolated step for one batch: what a module may return in as many calls.
pub(crate) const fn run_output_bytes_max(input_bytes: usize) -> usize {
    OUTPUT_BYTES_MIN.saturating_mul(1 + input_bytes / CALL_BYTES)
}

const _: () = assert!(MEMORY_BYTES_RENEW < MEMORY_BYTES_MAX);
const _: () = assert!(FUNCTION_BYTES_MAX < MODULE_BYTES_MAX);

/// The schemas that a session keeps, so that it need not ask its source for each record.
pub(crate) const SESSION_SCHEMAS_MAX: usize = 64;

/// The JSON that is decoded before a child process gets it. It can be far larger than its batch.
pub(crate) const DECODED_BYTES_MAX: usize = 4 << 20;
