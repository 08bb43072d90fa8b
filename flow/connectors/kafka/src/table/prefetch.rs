//! Brings fetched bytes into the cache of the core that decodes them. Going from record to record
//! would wait for one cache miss after the other.

const LINE_BYTES: usize = 64;
/// More than the records of a chunk, which are located before the first of them is decoded.
const AHEAD_BYTES: usize = 48 << 10;

/// Reads the start of some records, and waits for it.
pub(super) fn start_of(bytes: &[u8]) {
    let length = if cfg!(target_arch = "x86_64") {
        bytes.len().min(AHEAD_BYTES)
    } else {
        bytes.len()
    };
    let lines = bytes[..length].iter().step_by(LINE_BYTES);
    std::hint::black_box(lines.fold(0, |all, byte| all | byte));
}

/// Asks for as many later bytes as a record has, without waiting for them.
#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "SSE has no safe interface")]
#[inline]
pub(super) fn behind(value: &[u8]) {
    use std::arch::x86_64::{_MM_HINT_T1, _mm_prefetch};
    let first = value.as_ptr().wrapping_add(AHEAD_BYTES);
    for line in 0..=value.len().min(AHEAD_BYTES) / LINE_BYTES {
        // SAFETY: every x86-64 processor has SSE, and the hint is ignored for an invalid address.
        unsafe { _mm_prefetch::<_MM_HINT_T1>(first.wrapping_add(line * LINE_BYTES).cast()) };
    }
}

#[cfg(not(target_arch = "x86_64"))]
pub(super) fn behind(_: &[u8]) {}
