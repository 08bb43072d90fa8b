//! Chooses which small files or manifests to merge.

/// Fewer are left alone.
const CANDIDATES_MIN: usize = 12;
const MERGED_MIN: usize = 4;

/// The smallest candidates, up to `total_max` in all. None of them is more than half of the result,
/// so a row is rewritten only a logarithmic number of times.
pub(crate) fn worth_merging<T>(
    items: impl IntoIterator<Item = T>,
    size: impl Fn(&T) -> u64,
    total_max: u64,
) -> Vec<T> {
    let is_small = |item: &T| size(item) <= total_max / MERGED_MIN as u64;
    let mut candidates = Vec::from_iter(items.into_iter().filter(is_small));
    if candidates.len() < CANDIDATES_MIN {
        return Vec::new();
    }
    candidates.sort_by_key(&size);

    let (mut total, mut chosen) = (0, 0);
    for (size, count) in candidates.iter().map(size).zip(1..) {
        if count >= MERGED_MIN && size <= total && total + size <= total_max {
            chosen = count;
        }
        total += size;
    }
    candidates.truncate(chosen);
    candidates
}
