//! SIMD scans of strings, sixteen bytes at a time. A library would select its instructions at run
//! time, which does not pay off for strings as short as those in records.

#![cfg_attr(
    target_arch = "x86_64",
    expect(unsafe_code, reason = "SSE2 has no safe interface")
)]

/// How many bytes precede the first quote, backslash or control character.
#[inline(always)]
pub(crate) fn plain_length(bytes: &[u8]) -> usize {
    #[cfg(target_arch = "x86_64")]
    if let Some(last) = bytes.last_chunk() {
        let mut rest = bytes;
        while let Some((block, after)) = rest.split_first_chunk() {
            let found = special_bytes(block);
            if found != 0 {
                return bytes.len() - rest.len() + found.trailing_zeros() as usize;
            }
            rest = after;
        }
        // The last block overlaps the one before it. The added bit stands for the end.
        let found = (special_bytes(last) | 1 << 16) >> (16 - rest.len());
        return bytes.len() - rest.len() + found.trailing_zeros() as usize;
    }
    plain_length_by_words(bytes)
}

/// A bit for each quote, backslash or control character.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
fn special_bytes(block: &[u8; 16]) -> u32 {
    use std::arch::x86_64::{
        _mm_cmpeq_epi8, _mm_loadu_si128, _mm_min_epu8, _mm_movemask_epi8, _mm_or_si128,
        _mm_set1_epi8, _mm_xor_si128,
    };
    // SAFETY: every x86-64 processor has SSE2, and the load reads the sixteen bytes of `block`.
    let found = unsafe {
        let bytes = _mm_loadu_si128(block.as_ptr().cast());
        // Flipping bit 1 moves the quote next to the control characters.
        let flipped = _mm_xor_si128(bytes, _mm_set1_epi8(2));
        let low = _mm_cmpeq_epi8(_mm_min_epu8(flipped, _mm_set1_epi8(0x20)), flipped);
        let backslashes = _mm_cmpeq_epi8(bytes, _mm_set1_epi8(0x5c));
        _mm_movemask_epi8(_mm_or_si128(low, backslashes))
    };
    found.cast_unsigned()
}

#[inline(never)]
fn plain_length_by_words(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
    let (words, tail) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        // Flipping bit 1 moves the quote next to the control characters.
        let found = (below(word ^ (ONES * 2), 0x21) | below(word ^ (ONES * 0x5c), 1)) & (ONES << 7);
        if found != 0 {
            return index * 8 + found.trailing_zeros() as usize / 8;
        }
    }
    let plain = (tail.iter()).take_while(|byte| !matches!(byte, ..0x20 | b'"' | b'\\'));
    words.len() * 8 + plain.count()
}

#[cfg(test)]
mod tests {
    use flow_model::text::ascii;

    use super::*;

    #[test]
    fn each_byte_is_recognized_at_each_place() {
        for length in 1..50 {
            for (at, byte) in (0..length).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
                let mut bytes = vec![b'!'; length];
                bytes[at] = byte;
                let is_special = matches!(byte, ..0x20 | b'"' | b'\\');
                let expected = if is_special { at } else { length };
                assert_eq!(plain_length(&bytes), expected, "{bytes:?}");
                assert_eq!(plain_length_by_words(&bytes), expected, "{bytes:?}");
                assert_eq!(ascii(&bytes).is_some(), byte < 0x80, "{bytes:?}");
            }
        }
    }
}
