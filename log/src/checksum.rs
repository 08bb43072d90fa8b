//! CRC-32C, the checksum of record batches and of everything this crate writes.

use std::iter::successors;

use crc_fast::{CrcAlgorithm, Digest, checksum};

/// CRC-32C of `bytes`.
#[must_use]
pub fn crc32c(bytes: &[u8]) -> u32 {
    narrow(checksum(CrcAlgorithm::Crc32Iscsi, bytes))
}

/// CRC-32C of the concatenation of `pieces`.
pub(crate) fn crc32c_of<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> u32 {
    let mut pieces = pieces.into_iter();
    let (first, second) = (pieces.next(), pieces.next());
    match (first, second) {
        (None, _) => crc32c(&[]),
        (Some(only), None) => crc32c(only),
        (Some(first), Some(second)) => {
            let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
            digest.update(first);
            digest.update(second);
            for piece in pieces {
                digest.update(piece);
            }
            narrow(digest.finalize())
        }
    }
}

/// CRC-32C of two concatenated pieces, from their checksums and the second one's length.
///
/// `crc_fast::checksum_combine` takes 5.6 us, several times as long as re-reading a 16 KiB batch,
/// because it squares matrices on every call. The tables here are precomputed.
pub(crate) fn combine(first: u32, second: u32, second_bytes: usize) -> u32 {
    let mut shifted = first;
    let mut bytes = second_bytes;
    for powers in &POWERS {
        if bytes == 0 {
            break;
        }
        shifted = multiply(shifted, powers[bytes & 0xff]);
        bytes >>= 8;
    }
    assert_eq!(bytes, 0, "a piece is below 4 GiB");
    shifted ^ second
}

/// Whether one flipped bit in the last `tail_bytes` of a piece turns one checksum into the other.
///
/// One or two flipped bits elsewhere never have that effect in a piece below 256 MiB. Arbitrary
/// damage has it with a probability of `8 * tail_bytes / 2^32`.
pub(crate) fn differ_by_one_bit(first: u32, second: u32, tail_bytes: usize) -> bool {
    // The last bit changes the checksum by the polynomial, and each earlier one by x times as much.
    let changes = successors(Some(POLYNOMIAL), |&change| Some(times_x(change)));
    changes
        .take(8 * tail_bytes)
        .any(|change| change == first ^ second)
}

/// The CRC-32C polynomial without its highest term, in reflected bit order.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// The polynomial 1 in reflected bit order.
const ONE: u32 = 1 << 31;

/// `POWERS[k][n]` appends `n * 256^k` zero bytes: x to the power of eight times that, modulo the
/// polynomial.
static POWERS: [[u32; 256]; 4] = powers();

const fn powers() -> [[u32; 256]; 4] {
    let mut powers = [[ONE; 256]; 4];
    let mut step = ONE >> 8;
    let mut digit = 0;
    while digit < 4 {
        let mut n = 1;
        while n < 256 {
            powers[digit][n] = multiply(powers[digit][n - 1], step);
            n += 1;
        }
        step = multiply(powers[digit][255], step);
        digit += 1;
    }
    powers
}

/// Product of two polynomials over GF(2), modulo the checksum's.
const fn multiply(first: u32, second: u32) -> u32 {
    let (mut product, mut left, mut power) = (0, first, second);
    while left != 0 {
        // Masking avoids an unpredictable branch: the mask is all ones if the next bit is set.
        product ^= power & 0_u32.wrapping_sub(left >> 31);
        left <<= 1;
        power = times_x(power);
    }
    product
}

const fn times_x(value: u32) -> u32 {
    (value >> 1) ^ (POLYNOMIAL & 0_u32.wrapping_sub(value & 1))
}

fn narrow(checksum: u64) -> u32 {
    u32::try_from(checksum).expect("a 32-bit checksum")
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn combined_checksum_equals_checksum_of_concatenation(
            first in vec(any::<u8>(), 0..300),
            second in vec(any::<u8>(), 0..70_000),
        ) {
            let whole = crc32c(&[first.as_slice(), &second].concat());
            prop_assert_eq!(combine(crc32c(&first), crc32c(&second), second.len()), whole);
        }
    }

    #[test]
    fn a_flipped_bit_is_recognized_only_in_the_tail() {
        let piece = Vec::from_iter(0..100);
        for bit in 0..8 * piece.len() {
            let mut flipped = piece.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let is_in_tail = differ_by_one_bit(crc32c(&piece), crc32c(&flipped), 60);
            assert_eq!(is_in_tail, bit / 8 >= 40, "bit {bit}");
        }
    }

    #[test]
    fn combine_handles_a_long_piece() {
        let second = vec![7; 17 << 20];
        let whole = crc32c(&[b"head", second.as_slice()].concat());
        assert_eq!(
            combine(crc32c(b"head"), crc32c(&second), second.len()),
            whole
        );
    }
}
