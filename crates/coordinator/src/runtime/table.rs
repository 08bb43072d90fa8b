//! The state of a compacted log, with what is on its way there.

use std::borrow::Borrow;
use std::collections::{BTreeMap, VecDeque};

use super::AppendId;

/// Values by key: the newest committed one of each, and those of open appends on top.
///
/// Each record holds a key's whole value, so taking back an append that failed is forgetting it.
#[derive(Debug)]
pub(crate) struct Table<K, V> {
    committed: BTreeMap<K, V>,
    /// In log order; no value is a tombstone.
    open: BTreeMap<K, VecDeque<(AppendId, Option<V>)>>,
}

impl<K: Ord + Clone, V: Clone> Table<K, V> {
    pub(crate) fn new(committed: BTreeMap<K, V>) -> Self {
        Self {
            committed,
            open: BTreeMap::new(),
        }
    }

    /// What readers may see.
    pub(crate) fn committed(&self) -> &BTreeMap<K, V> {
        &self.committed
    }

    /// The value once everything open is committed: what decisions are based on.
    pub(crate) fn newest<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match self.open.get(key).and_then(VecDeque::back) {
            Some((_, value)) => value.as_ref(),
            None => self.committed.get(key),
        }
    }

    /// The open append that holds a key's newest value; none if that is committed.
    pub(crate) fn open_append<Q: Ord + ?Sized>(&self, key: &Q) -> Option<AppendId>
    where
        K: Borrow<Q>,
    {
        self.open.get(key)?.back().map(|(append, _)| *append)
    }

    /// Notes a record of an open append.
    pub(crate) fn write(&mut self, append: AppendId, key: &K, value: Option<V>) {
        let open = self.open.entry(key.clone()).or_default();
        open.push_back((append, value));
    }

    /// Notes that a record is committed; called for each in log order.
    ///
    /// # Panics
    /// If the key's oldest open record is of another append.
    pub(crate) fn commit(&mut self, append: AppendId, key: &K) {
        let open = self.open.get_mut(key);
        let open = open.expect("a record is open until it is committed");
        let (oldest, value) = open.pop_front().expect("an entry has records");
        assert!(oldest == append, "records are committed in their order");
        if open.is_empty() {
            self.open.remove(key);
        }
        match value {
            Some(value) => {
                self.committed.insert(key.clone(), value);
            }
            None => {
                self.committed.remove(key);
            }
        }
    }

    /// Forgets a key's records in an append that failed.
    pub(crate) fn fail(&mut self, append: AppendId, key: &K) {
        if let Some(open) = self.open.get_mut(key) {
            open.retain(|(of, _)| *of != append);
            if open.is_empty() {
                self.open.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_failed_is_forgotten_and_what_is_committed_stays() {
        let mut table = Table::new(BTreeMap::from([("a", 1)]));
        let (first, second, third) = (AppendId(1), AppendId(2), AppendId(3));
        table.write(first, &"a", Some(2));
        table.write(second, &"a", None);
        table.write(third, &"a", Some(3));
        assert_eq!(table.newest("a"), Some(&3));
        assert_eq!(table.open_append("a"), Some(third));
        table.commit(first, &"a");
        assert_eq!(table.committed().get("a"), Some(&2));
        table.fail(third, &"a");
        assert_eq!(table.newest("a"), None);
        table.fail(second, &"a");
        assert_eq!(table.newest("a"), Some(&2));
        assert_eq!(table.open_append("a"), None);
    }
}
