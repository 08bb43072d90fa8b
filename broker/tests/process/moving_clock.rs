//! A wall clock that a test can move.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds a library for `LD_PRELOAD` that moves the wall clock by the number of seconds in the
/// file `MOVED_SECONDS_FILE`.
pub(crate) fn moving_clock(dir: &Path) -> PathBuf {
    let (c, library) = (dir.join("clock.c"), dir.join("clock.so"));
    fs::write(&c, include_str!("moving_clock.c")).unwrap();
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", "-O1", "-o"])
        .args([&library, &c])
        .arg("-ldl")
        .output()
        .expect("this test needs the C compiler cc; run `scripts/setup.sh test`");
    let errors = String::from_utf8_lossy(&built.stderr);
    assert!(built.status.success(), "cc failed: {errors}");
    library
}
