//! One cache of compiled SmartModules for the tests of this crate, the broker and the worker.
//!
//! A debug build takes seconds of CPU time for a module. Wasmtime names each entry by the module's
//! content and the engine's settings, so the cache stays valid between commits.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use thalweg_smartmodule_host::{Engine, Module, ModuleHash, unpack};

fn created(name: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::create_dir_all(&directory).unwrap();
    directory
}

pub(crate) fn directory() -> PathBuf {
    created("modules")
}

/// Compiles a module with an engine that uses the cache, or waits for the test that is doing so.
pub(crate) fn compile(engine: &Engine, file: &Path) -> Module {
    let bytes = unpack(&fs::read(file).unwrap()).unwrap();
    // Wasmtime deletes foreign files in its directory, so the locks have their own.
    let lock = created("module-locks").join(ModuleHash::of(&bytes).to_string());
    let lock = File::create(lock).unwrap();
    lock.lock().unwrap();
    Module::compile(engine, &bytes).unwrap()
}
