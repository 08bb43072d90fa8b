//! A seeded random number generator.

use thalweg_model::random::SplitMix64;

/// The state of a [`SplitMix64`], with the draws that fuzz targets need.
#[derive(Clone, Debug)]
pub struct Rng(pub u64);

impl Rng {
    /// The next random number.
    pub fn next_u64(&mut self) -> u64 {
        let mut random = SplitMix64(self.0);
        let number = random.next_u64();
        self.0 = random.0;
        number
    }

    /// A number below `bound`; 0 if that is 0.
    pub fn below(&mut self, bound: usize) -> usize {
        let bound = u64::try_from(bound).unwrap_or(u64::MAX).max(1);
        usize::try_from(self.next_u64() % bound).unwrap_or(0)
    }

    /// A random element of `items`.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }

    /// Random bytes.
    pub fn bytes(&mut self, count: usize) -> Vec<u8> {
        (0..count)
            .map(|_| self.next_u64().to_le_bytes()[0])
            .collect()
    }
}
