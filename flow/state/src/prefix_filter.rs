//! Adds the [first column](key_prefix) of each entry's key to RocksDB's Bloom filters. A scan for
//! one key then reads only the files that have that key.
//!
//! The `rocksdb` crate cannot make the prefix extractor: it calls the C function with the parameters
//! of its bundled RocksDB, and the older libraries of distributions take one more.

#![expect(unsafe_code, reason = "the extractor is made through RocksDB's C API")]

use std::ffi::{c_char, c_uchar, c_void};
use std::{ptr, slice};

use flow_engine::key_prefix;
use rocksdb::SliceTransform;

type Name = extern "C" fn(*mut c_void) -> *const c_char;

unsafe extern "C" {
    /// Newer libraries end with `name`. Older ones have a callback there that they never call, and
    /// take the name last. In the C calling conventions, a function ignores a further argument.
    fn rocksdb_slicetransform_create(
        state: *mut c_void,
        destructor: extern "C" fn(*mut c_void),
        transform: unsafe extern "C" fn(*mut c_void, *const u8, usize, *mut usize) -> *const u8,
        in_domain: unsafe extern "C" fn(*mut c_void, *const u8, usize) -> c_uchar,
        name: Name,
        older_name: Name,
    ) -> *mut c_void;
}

pub(crate) fn extractor() -> SliceTransform {
    // SAFETY: the callbacks have the types that RocksDB expects, and use no state.
    let inner = unsafe {
        rocksdb_slicetransform_create(ptr::null_mut(), destroy, transform, in_domain, name, name)
    };
    SliceTransform {
        inner: inner.cast(),
    }
}

extern "C" fn destroy(_: *mut c_void) {}

/// Each file records it. RocksDB uses no prefix filter of a file with another name, or with none.
extern "C" fn name(_: *mut c_void) -> *const c_char {
    c"thalweg.FirstColumn".as_ptr()
}

/// # Safety
/// `key` points to `length` bytes, unless there are none.
unsafe fn prefix_length(key: *const u8, length: usize) -> Option<usize> {
    // SAFETY: the caller guarantees it.
    let key = (length > 0).then(|| unsafe { slice::from_raw_parts(key, length) })?;
    key_prefix(key).map(<[u8]>::len)
}

unsafe extern "C" fn in_domain(_: *mut c_void, key: *const u8, length: usize) -> c_uchar {
    // SAFETY: RocksDB passes a key with its length.
    unsafe { prefix_length(key, length) }.is_some().into()
}

unsafe extern "C" fn transform(
    _: *mut c_void,
    key: *const u8,
    length: usize,
    result_length: *mut usize,
) -> *const u8 {
    // SAFETY: RocksDB passes a key with its length.
    let found = unsafe { prefix_length(key, length) };
    // SAFETY: RocksDB passes a place for the length of the result.
    unsafe { result_length.write(found.unwrap_or(length)) };
    key
}
