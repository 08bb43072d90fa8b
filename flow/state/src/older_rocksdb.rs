//! A stub for the one function of RocksDB's C API that the `rocksdb` crate refers to and Debian
//! 12's library lacks.

#![expect(unsafe_code, reason = "the symbol must have RocksDB's name")]

/// The destructor of `Options` refers to it, and calls it only for a write buffer manager.
#[unsafe(no_mangle)]
extern "C" fn rocksdb_write_buffer_manager_destroy(_manager: *mut std::ffi::c_void) {
    unreachable!("the worker creates no write buffer manager, because RocksDB 7.8 has none");
}
