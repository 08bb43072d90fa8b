//! Write-back caches before the store.
//!
//! A stored key is an operator's prefix, the number of a table and the key in that table. A cache
//! is authoritative for what it has loaded or written, so the store may lag behind until the next
//! eviction.

mod backlog;
mod cells;
mod cold;
mod coverage;
mod entries;
mod entry;
mod eviction;
mod filter;
mod name;
mod packed;
mod present;
mod slots;
mod sorted;
mod store;
mod timers;

pub(crate) use backlog::{BACKLOG_TABLE, Backlog, ERROR_TABLE};
pub(crate) use cells::Cells;
pub(crate) use eviction::{Census, Eviction, Purpose};
pub(crate) use filter::KeyFilter;
use flow_model::{Value, codec};
pub(crate) use name::Name;
pub(crate) use slots::{Place, Slots};
pub(crate) use sorted::{Sorted, key_length};
pub use store::key_prefix;
pub(crate) use store::{Backing, ENTRY_TABLE, INDEX_TABLE};
pub use store::{Changes, EmptyStore, Store, StoreError};
pub(crate) use timers::Timers;

pub(crate) type Bytes = smallvec::SmallVec<[u8; 24]>;

/// Evicted keys, which take a while to free.
pub(crate) type Garbage = Box<dyn Send>;

/// Memory of a cache entry beyond its bytes, with the slack of its container.
const ENTRY_BYTES: usize = 160;

pub(crate) fn concat(parts: &[&[u8]]) -> Bytes {
    let (mut bytes, mut length) = ([0; 24], 0);
    for part in parts {
        match bytes.get_mut(length..length + part.len()) {
            Some(place) => place.copy_from_slice(part),
            None => return Bytes::from_vec(parts.concat()),
        }
        length += part.len();
    }
    Bytes::from_buf_and_len(bytes, length)
}

pub(crate) fn decode(bytes: &[u8]) -> Vec<Value> {
    codec::from_bytes(bytes).expect("state is checksummed and in this release's encoding")
}

/// Appends the result of [`decode`] to `values`.
pub(crate) fn decode_into(values: &mut Vec<Value>, bytes: &[u8]) {
    codec::take_all(bytes, values).expect("state is checksummed and in this release's encoding");
}

/// The integer at the start of `bytes`.
pub(crate) fn decode_int(mut bytes: &[u8]) -> i64 {
    codec::take_int(&mut bytes).expect("state is checksummed and in this release's encoding")
}

pub(crate) fn ints(values: &[i64]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(48);
    values
        .iter()
        .for_each(|value| codec::put_int(&mut bytes, *value));
    bytes
}
