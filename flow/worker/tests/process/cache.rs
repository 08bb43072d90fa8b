//! Work that several tests need, and that only the first of them does.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

const ROOT: &str = env!("CARGO_TARGET_TMPDIR");

/// Excludes other threads and processes that ask for this name, until the file is dropped.
pub(crate) fn lock(name: &str) -> File {
    fs::create_dir_all(ROOT).unwrap();
    let file = File::create(format!("{ROOT}/{name}.lock")).unwrap();
    file.lock().unwrap();
    file
}

/// Returns a directory that `fill` has filled. It outlasts commits, so `inputs` must have
/// everything on which its content depends.
pub(crate) fn directory(name: &str, inputs: impl Hash, fill: impl FnOnce(&Path)) -> PathBuf {
    let mut hasher = DefaultHasher::new();
    inputs.hash(&mut hasher);
    let directory = Path::new(ROOT).join(format!("{name}-{:016x}", hasher.finish()));

    let _lock = lock(name);
    if !directory.exists() {
        let draft = tempfile::tempdir_in(ROOT).unwrap();
        fill(draft.path());
        fs::rename(draft.path(), &directory).unwrap();
    }
    directory
}
