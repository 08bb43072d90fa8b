//! One cache of compiled SmartModules for the brokers of all tests.
//!
//! A debug build takes seconds of CPU time for a module, and the broker compiles at a low priority,
//! so beside other tests it can exceed its timeout. The test
//! `error_for_a_grown_batch_names_the_exceeded_setting` covers compiling with an empty cache.

#[path = "../../../smartmodule-host/tests/host/cache.rs"]
mod cache;

use std::path::Path;

use thalweg_smartmodule_host::{Allocation, Engine};

use crate::harness::Broker;

/// Makes a broker use the cache, and compiles these files of `smartmodule-host/tests/modules` into
/// it. The broker must not have loaded a module yet.
pub(crate) fn share(broker: &Broker, files: &[&str]) {
    std::os::unix::fs::symlink(cache::directory(), broker.data.join("smartmodules")).unwrap();
    for file in files {
        precompile(file, Allocation::Pooled);
    }
}

/// Compiles a module into the cache, or waits for the test that is compiling it.
pub(crate) fn precompile(file: &str, allocation: Allocation) {
    let modules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../smartmodule-host/tests/modules");
    let engine = Engine::compiling(Some(&cache::directory()), allocation).unwrap();
    cache::compile(&engine, &modules.join(file));
}
