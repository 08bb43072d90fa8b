//! A mutation fuzzer for every decoder of untrusted network input or possibly corrupt files.
//!
//! A [`Target`] generates valid inputs, recomputes checksums after a mutation, and runs the
//! decoder. The decoder may reject an input, but must not panic, hang, or use more memory than the
//! input's size allows. There is no coverage feedback: each input is a valid one with a few
//! mutations. Half of them get their checksums recomputed, to reach the code after the checksum
//! test. Inputs that once failed are kept under `regressions/`.

mod mutate;
mod rng;
mod targets;

use std::alloc::System;

use cap::Cap;

pub use rng::Rng;
pub use targets::{ALL, Target};

/// Tracks and limits the decoders' allocations.
#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

/// The memory allowed for every input, however small.
const MEMORY_BASE: usize = 64 << 10;

/// Runs one input.
///
/// # Panics
/// If the input triggers a bug.
pub fn run(target: &Target, input: &[u8]) {
    (target.take)(input);
}

/// Calls a decoder with a memory limit of `bytes` plus 64 KiB, its result included. Exceeding the
/// limit aborts the process.
pub(crate) fn with_memory_limit<T>(bytes: usize, decode: impl FnOnce() -> T) -> T {
    let limit = ALLOCATOR.allocated().saturating_add(bytes + MEMORY_BASE);
    ALLOCATOR
        .set_limit(limit)
        .expect("the limit is above what is in use");
    let decoded = decode();
    remove_memory_limit();
    decoded
}

/// Calls a decoder with the default memory limit: twice the input's size, plus 64 KiB.
pub(crate) fn with_default_limit<T>(input: &[u8], decode: impl FnOnce() -> T) -> T {
    with_memory_limit(2 * input.len(), decode)
}

/// Removes the memory limit, which a panicking decoder leaves in place.
///
/// # Panics
/// Never: memory use cannot be above the maximum limit.
pub fn remove_memory_limit() {
    ALLOCATOR
        .set_limit(usize::MAX)
        .expect("there is no larger limit");
}

/// The next input of a target.
#[must_use]
pub fn input(target: &Target, rng: &mut Rng) -> Vec<u8> {
    let mut input = (target.make)(rng);
    if rng.below(20) == 0 {
        return input;
    }
    for _ in 0..=rng.below(4) {
        mutate::mutate_once(&mut input, rng);
    }
    if rng.below(2) == 0 {
        (target.repair)(&mut input);
    }
    input
}
