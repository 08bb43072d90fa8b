//! The key of a timer, or a bound between cached entries. Its first bytes decide most comparisons,
//! without a call and without a cache miss.

use std::cmp::Ordering;
use std::ops::Deref;

pub(super) const HEAD_BYTES: usize = 16;
const INLINE_BYTES: usize = 23;

/// A byte string whose first bytes are stored inline.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Name {
    /// The first bytes, and then zeros.
    start: [u8; INLINE_BYTES],
    /// How many of those belong to it.
    length: u8,
    /// All bytes, if there are more.
    long: Option<Box<[u8]>>,
}

/// What a [`Probe`] searches.
pub(super) trait Named {
    /// The first bytes of the name, and then zeros.
    fn head(&self) -> u128;

    fn name(&self) -> &[u8];
}

/// Bytes to compare with names.
#[derive(Clone, Copy)]
pub(super) struct Probe<'a> {
    pub(super) head: u128,
    pub(super) bytes: &'a [u8],
}

impl<'a> Probe<'a> {
    #[inline(always)]
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        // Overlapping words are much cheaper than a copy of variable size.
        let spare_bits = 8 * HEAD_BYTES.saturating_sub(bytes.len());
        let head = if let Some(head) = bytes.first_chunk() {
            u128::from_be_bytes(*head)
        } else if let (Some(first), Some(last)) = (bytes.first_chunk(), bytes.last_chunk()) {
            let [first, last] = [first, last].map(|word| u128::from(u64::from_be_bytes(*word)));
            first << 64 | last << spare_bits
        } else if let (Some(first), Some(last)) = (bytes.first_chunk(), bytes.last_chunk()) {
            let [first, last] = [first, last].map(|word| u128::from(u32::from_be_bytes(*word)));
            first << 96 | last << spare_bits
        } else {
            let byte = |at: usize| bytes.get(at).copied().unwrap_or(0);
            u128::from(u32::from_be_bytes([byte(0), byte(1), byte(2), 0])) << 96
        };
        Self { head, bytes }
    }

    /// Finds the name among ascending items, with the result of a binary search. It branches only
    /// where heads are equal.
    #[inline(always)]
    pub(super) fn search<T: Named>(self, items: &[T]) -> Result<usize, usize> {
        let first = items.partition_point(|item| item.head() < self.head);
        let compare = |item: &T| {
            (item.head().cmp(&self.head)).then_with(|| compare_rest(item.name(), self.bytes))
        };
        match items.get(first).map(compare) {
            None | Some(Ordering::Greater) => Err(first),
            Some(Ordering::Equal) => Ok(first),
            Some(Ordering::Less) => items.binary_search_by(compare),
        }
    }
}

impl Name {
    #[inline]
    pub(super) fn new(bytes: &[u8]) -> Self {
        let (mut start, length) = ([0; INLINE_BYTES], bytes.len().min(INLINE_BYTES));
        start[..HEAD_BYTES].copy_from_slice(&Probe::new(bytes).head.to_be_bytes());
        if length > HEAD_BYTES {
            start[HEAD_BYTES..length].copy_from_slice(&bytes[HEAD_BYTES..length]);
        }
        Self {
            start,
            length: length as u8,
            long: (bytes.len() > INLINE_BYTES).then(|| bytes.into()),
        }
    }

    #[inline]
    pub(super) fn bytes(&self) -> &[u8] {
        (self.long.as_deref()).unwrap_or(&self.start[..usize::from(self.length)])
    }
}

impl Named for Name {
    #[inline]
    fn head(&self) -> u128 {
        u128::from_be_bytes(*self.start.first_chunk().expect("it is longer"))
    }

    #[inline]
    fn name(&self) -> &[u8] {
        self.bytes()
    }
}

/// Compares two names whose heads are equal.
#[inline]
fn compare_rest(a: &[u8], b: &[u8]) -> Ordering {
    if a.len().min(b.len()) <= HEAD_BYTES {
        a.len().cmp(&b.len())
    } else {
        a[HEAD_BYTES..].cmp(&b[HEAD_BYTES..])
    }
}

impl Deref for Name {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.bytes()
    }
}

impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        (self.head().cmp(&other.head())).then_with(|| compare_rest(self.bytes(), other.bytes()))
    }
}

impl PartialOrd for Name {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_as_their_bytes() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let a = Vec::from_iter((0..rng.usize(..30)).map(|_| [0, 1, 255][rng.usize(..3)]));
            let mut b = a[..rng.usize(..=a.len())].to_vec();
            b.extend((0..rng.usize(..4)).map(|_| rng.u8(..2)));
            let name = Name::new(&a);
            assert_eq!(name.bytes(), a);
            assert_eq!(name.cmp(&Name::new(&b)), a.cmp(&b), "{a:?} {b:?}");
            assert_eq!(
                Probe::new(&b).search(&[name]),
                [&a].binary_search(&&b),
                "{a:?} {b:?}"
            );
        }
    }
}
