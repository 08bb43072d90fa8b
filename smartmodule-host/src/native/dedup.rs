//! `dedup`: a record whose key was there before is dropped; without a key, one whose value was.

use std::time::Duration;

use sha2::{Digest as _, Sha256};

use super::parameters::{Given, ParameterError};
use crate::chain::LookBack;
use crate::item::Item;
use crate::limits::REMEMBERED_MAX;
use crate::memory::{Digest, Memory};

/// How long a record is remembered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Dedup {
    /// So many different ones.
    count: usize,
    /// So long, by the records' own timestamps.
    age: Option<Duration>,
}

impl Dedup {
    pub(super) fn read(given: &mut Given<'_>) -> Result<Self, ParameterError> {
        let count = given.number("count")?;
        let age = given.time("age")?;
        let count = match (count, age) {
            (Some(count), _) => count,
            (None, Some(_)) => REMEMBERED_MAX,
            (None, None) => return Err(given.wrong("the parameter count or age is missing")),
        };
        if !(1..=REMEMBERED_MAX).contains(&count) {
            return Err(given.wrong(format!("count is between 1 and {REMEMBERED_MAX}")));
        }
        Ok(Self { count, age })
    }

    pub(super) fn wants(&self) -> LookBack {
        LookBack {
            last: u64::try_from(self.count).unwrap_or(u64::MAX),
            age: self.age,
        }
    }

    /// Whether the record passes; it is remembered if so. A tombstone always passes, and its key is forgotten.
    pub(super) fn admit(&self, memory: &mut Memory, item: &Item<'_>) -> bool {
        let digest = digest(item);
        if item.value.is_none() {
            if item.key.is_some() {
                memory.remove(digest);
            }
            return true;
        }
        let horizon = self.age.map_or(i64::MIN, |age| {
            let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            item.timestamp.0.saturating_sub(age)
        });
        if memory.seen_at(&digest).is_some_and(|at| at.0 >= horizon) {
            return false;
        }
        memory.insert(digest, item.timestamp);
        while let Some((oldest, at)) = memory.oldest()
            && (at.0 < horizon || memory.window_len() > self.count)
        {
            memory.remove(oldest);
        }
        true
    }
}

/// So much of a SHA-256 that no two different records have the same: one that was taken for another would be lost.
fn digest(item: &Item<'_>) -> Digest {
    let bytes = item.key.as_deref().or(item.value.as_deref());
    let digest = Sha256::new_with_prefix([u8::from(item.key.is_some())])
        .chain_update(bytes.unwrap_or_default())
        .finalize();
    *digest.first_chunk().expect("a SHA-256 has 32 bytes")
}
