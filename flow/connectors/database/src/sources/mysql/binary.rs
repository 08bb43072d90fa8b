//! The numbers of the binary log. Reading gives none where the bytes are malformed.

use std::fmt::Write;

/// The bytes that a decimal takes for up to nine digits.
const GROUP_BYTES: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

pub(super) fn big_endian(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

pub(super) fn little_endian(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .rfold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

/// Decodes a signed integer of one to eight bytes.
pub(super) fn signed(bytes: &[u8]) -> i64 {
    let unused = 64 - 8 * bytes.len();
    (little_endian(bytes) << unused).cast_signed() >> unused
}

pub(super) fn bit(bitmap: &[u8], index: usize) -> bool {
    bitmap[index / 8] >> (index % 8) & 1 == 1
}

/// The unread bytes of an event.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a>(pub(super) &'a [u8]);

impl<'a> Cursor<'a> {
    pub(super) fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    pub(super) fn number(&mut self, bytes: usize) -> Option<u64> {
        self.take(bytes).map(little_endian)
    }

    pub(super) fn size(&mut self, bytes: usize) -> Option<usize> {
        self.number(bytes)?.try_into().ok()
    }

    /// The bytes that follow their own length.
    pub(super) fn counted(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        let length = self.size(length_bytes)?;
        self.take(length)
    }

    /// The protocol's length-encoded integer.
    pub(super) fn packed(&mut self) -> Option<usize> {
        match self.size(1)? {
            252 => self.size(2),
            253 => self.size(3),
            254 => self.size(8),
            small => Some(small),
        }
    }
}

/// The shape of a decimal, which is stored in groups of nine digits on both sides of its point.
#[derive(Clone, Copy)]
pub(super) struct Decimal {
    pub(super) precision: u8,
    pub(super) scale: u8,
}

impl Decimal {
    /// The digits of each group.
    fn groups(self) -> impl Iterator<Item = usize> {
        let whole = usize::from(self.precision.saturating_sub(self.scale));
        let scale = usize::from(self.scale);
        let full = std::iter::repeat_n(9, whole / 9 + scale / 9);
        [whole % 9]
            .into_iter()
            .chain(full)
            .chain([scale % 9])
            .filter(|digits| *digits > 0)
    }

    pub(super) fn bytes(self) -> usize {
        self.groups().map(|digits| GROUP_BYTES[digits]).sum()
    }

    /// Passes on the value and the digits of each group, and returns whether the sign is minus.
    fn read(self, bytes: &[u8], mut each: impl FnMut(u64, usize) -> Option<()>) -> Option<bool> {
        let (is_negative, mut cursor) = (bytes.first()? & 0x80 == 0, Cursor(bytes));
        for (index, digits) in self.groups().enumerate() {
            let bits = 8 * GROUP_BYTES[digits];
            let sign = u64::from(index == 0) << (bits - 1);
            let inverted = if is_negative { (1 << bits) - 1 } else { 0 };
            each(big_endian(cursor.take(bits / 8)?) ^ sign ^ inverted, digits)?;
        }
        Some(is_negative)
    }

    pub(super) fn digits(self, bytes: &[u8]) -> Option<i128> {
        let mut sum = 0_i128;
        let is_negative = self.read(bytes, |group, digits| {
            let shifted = sum.checked_mul(10_i64.pow(digits as u32).into())?;
            shifted.checked_add(group.into()).map(|next| sum = next)
        })?;
        Some(if is_negative { -sum } else { sum })
    }

    pub(super) fn text(self, bytes: &[u8]) -> Option<String> {
        let mut all = "0".to_owned();
        let is_negative = self.read(bytes, |group, digits| write!(all, "{group:0digits$}").ok())?;

        let (whole, fraction) = all.split_at(all.len() - usize::from(self.scale));
        let whole = &whole[whole.find(|c| c != '0').unwrap_or(whole.len() - 1)..];
        let sign = if is_negative { "-" } else { "" };
        let point = if fraction.is_empty() { "" } else { "." };
        Some(format!("{sign}{whole}{point}{fraction}"))
    }
}
