//! Records the directory of a shared RocksDB in the program and its tests, so that they start
//! without `LD_LIBRARY_PATH`.

use std::env;

fn main() {
    // The variables are those of `librocksdb-sys`, and mean the same here.
    for variable in ["ROCKSDB_COMPILE", "ROCKSDB_LIB_DIR", "ROCKSDB_STATIC"] {
        println!("cargo::rerun-if-env-changed={variable}");
    }
    println!("cargo::rustc-check-cfg=cfg(shared_rocksdb)");
    let bundled = env::var("ROCKSDB_COMPILE")
        .is_ok_and(|value| value == "1" || value.eq_ignore_ascii_case("true"));
    if bundled || env::var_os("ROCKSDB_STATIC").is_some() {
        return;
    }
    if let Some(directory) = env::var("ROCKSDB_LIB_DIR")
        .ok()
        .filter(|directory| !directory.is_empty())
    {
        println!("cargo::rustc-link-arg=-Wl,-rpath,{directory}");
        println!("cargo::rustc-cfg=shared_rocksdb");
    }
}
