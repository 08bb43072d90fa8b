//! The clients that many tests start, with what makes a start cheap.

use std::fs;
use std::process::Command;

/// Prefers the newest real `psql` to Debian's Perl wrapper, which costs several times as much.
pub(crate) fn psql() -> Command {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten();
    let programs = versions.map(|version| version.unwrap().path().join("bin/psql"));
    let newest = programs.filter(|it| it.exists()).max();
    Command::new(newest.unwrap_or("psql".into()))
}

/// Returns the Python that has the packages of `requirements.txt`. They are installed without
/// bytecode, so it keeps what it compiles, outside the source tree.
pub(crate) fn python() -> Command {
    let bytecode = concat!(env!("CARGO_TARGET_TMPDIR"), "/bytecode");
    let mut python = Command::new(std::env::var_os("FLOW_PYTHON").unwrap_or("python3".into()));
    python
        .env_remove("PYTHONDONTWRITEBYTECODE")
        .env("PYTHONPYCACHEPREFIX", bytecode);
    python
}
