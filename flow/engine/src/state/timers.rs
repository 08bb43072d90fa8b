//! Timers of all keys, in the order of time. They cannot be cancelled: operators ignore stale ones.

use flow_model::codec;

use super::{Backing, Bytes, Sorted, concat, decode_int, ints};

/// How many timers are read from the store at once.
const PAGE: usize = 4_096;

pub(crate) struct Timers {
    pub(crate) table: Sorted,
    /// Stored timers from this one on are not cached yet.
    unread: Option<Bytes>,
}

fn split(mut timer: &[u8]) -> (i64, &[u8]) {
    (
        codec::take_int(&mut timer).expect("a timer starts with its time"),
        timer,
    )
}

impl Timers {
    pub(crate) fn new(backing: Backing) -> Self {
        Self {
            unread: (!backing.all_cached).then(Bytes::new),
            table: Sorted::new(backing),
        }
    }

    pub(crate) fn set(&mut self, time: i64, key: &[u8]) {
        self.table.put(&ints(&[time]), key, &[]);
    }

    /// Removes the first timer if it is due. `owns` selects this shard's keys.
    pub(crate) fn pop(
        &mut self,
        now: i64,
        owns: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<(i64, Bytes)>, String> {
        while let Some(from) = self.unread.take_if(|unread| {
            self.table
                .cache
                .keys()
                .next()
                .is_none_or(|first| first >= unread)
        }) {
            let mut count = 0;
            self.table.backing.clone().scan(&from, &[], |timer, _| {
                count += 1;
                if count > PAGE {
                    self.unread = Some(Bytes::from_slice(timer));
                } else if owns(split(timer).1) {
                    self.table.adopt(timer, &[]);
                }
                count <= PAGE
            })?;
        }
        let Some(timer) = self
            .table
            .cache
            .keys()
            .next()
            .filter(|timer| decode_int(timer) <= now)
            .map(|timer| concat(&[timer]))
        else {
            return Ok(None);
        };
        self.table.remove_cached(&timer);
        let (time, key) = split(&timer);
        Ok(Some((time, Bytes::from_slice(key))))
    }

    pub(crate) fn evict(&mut self) {
        self.table.evict();
        self.unread = (!self.table.backing.all_cached).then(Bytes::new);
    }
}
