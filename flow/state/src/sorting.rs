//! Orders changes by key. A table file needs ascending keys, and the memtable takes them much faster
//! than random ones.

/// A key, and its value unless it is deleted.
pub(crate) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// So many sorted changes are read ahead together, so that their cache misses overlap.
const READ_AHEAD: usize = 64;

/// The first bytes of a key as numbers, which decide most comparisons.
fn head(key: &[u8]) -> (u64, u64, u64) {
    let (mut bytes, length) = ([[0; 8]; 3], key.len().min(24));
    bytes.as_flattened_mut()[..length].copy_from_slice(&key[..length]);
    bytes.map(u64::from_be_bytes).into()
}

/// The last change of each key, in ascending order.
pub(crate) fn latest<'a>(changes: &[Change<'a>]) -> impl Iterator<Item = Change<'a>> {
    let mut order = Vec::from_iter(changes.iter().map(|(key, _)| head(key)).zip(0_usize..));
    order.sort_unstable_by_key(|(head, _)| *head);
    for ties in order.chunk_by_mut(|a, b| a.0 == b.0) {
        ties.sort_unstable_by_key(|(_, index)| (changes[*index].0, std::cmp::Reverse(*index)));
    }
    order.dedup_by(|a, b| a.0 == b.0 && changes[a.1].0 == changes[b.1].0);

    (0..order.len()).map(move |at| {
        if at % READ_AHEAD == 0 {
            let keys = order[at..]
                .iter()
                .take(READ_AHEAD)
                .map(|(_, index)| changes[*index].0);
            std::hint::black_box(keys.flat_map(<[u8]>::last).fold(0, |all, byte| all | byte));
        }
        changes[order[at].1]
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_last_change_of_each_key_remains() {
        let mut rng = fastrand::Rng::with_seed(1);
        let written = Vec::from_iter((0..2_000_u32).map(|number| {
            let mut key = vec![0; rng.usize(..28)];
            key.extend((0..rng.u8(..3)).map(|_| rng.u8(..3)));
            (key, rng.bool().then(|| number.to_be_bytes().to_vec()))
        }));
        let changes = Vec::from_iter(
            written
                .iter()
                .map(|(key, value)| (&key[..], value.as_deref())),
        );
        let mut expected = BTreeMap::new();
        expected.extend(changes.iter().copied());
        assert_eq!(Vec::from_iter(latest(&changes)), Vec::from_iter(expected));
    }
}
