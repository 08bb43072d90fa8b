//! Counts a program's instructions with Callgrind, which needs no hardware counters.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use thalweg_testkit::Pid;

use super::generator::output;

/// A script that runs a program under Callgrind, and the directory that gets the counts.
#[derive(Debug)]
pub(super) struct Counted {
    pub(super) script: PathBuf,
    dumps: PathBuf,
}

/// Instructions in user space.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Instructions {
    pub(super) main_thread: f64,
    pub(super) all: f64,
}

impl Counted {
    /// A server runs several times as fast until [`Self::during`] counts.
    pub(super) fn new(binary: &Path, home: &Path, is_server: bool) -> Result<Self> {
        let (script, dumps) = (home.join("counted"), home.join("dumps"));
        fs::create_dir_all(&dumps)?;
        symlink(binary, home.join("program"))?;
        let at_start = if is_server { "no" } else { "yes" };
        let text = format!(
            "#!/bin/sh\nhere=$(dirname \"$0\")\nexec valgrind --quiet --tool=callgrind --fair-sched=yes \
             --separate-threads=yes --instr-atstart={at_start} \
             --callgrind-out-file=\"$here/dumps/%p\" \"$here/program\" \"$@\"\n"
        );
        fs::write(&script, text)?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        Ok(Self { script, dumps })
    }

    /// Counts what a running server executes during `work`.
    pub(super) fn during<T>(
        &self,
        server: Pid,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<(T, Instructions)> {
        let tell = |command: &str| {
            output(
                Command::new("vgdb")
                    .arg(format!("--pid={}", server.raw()))
                    .args(command.split(' ')),
            )
        };
        tell("instrumentation on -c zero")?;
        let result = work()?;
        tell("dump -c instrumentation off")?;
        Ok((result, self.take()?))
    }

    /// Adds up and removes the dumps. A program writes one for each thread when it exits.
    pub(super) fn take(&self) -> Result<Instructions> {
        let mut sum = Instructions::default();
        for entry in fs::read_dir(&self.dumps)? {
            let path = entry?.path();
            sum.add(&String::from_utf8_lossy(&fs::read(&path)?))?;
            fs::remove_file(path)?;
        }
        ensure!(sum.main_thread > 0.0, "Callgrind has counted nothing");
        Ok(sum)
    }
}

impl Instructions {
    fn add(&mut self, dump: &str) -> Result<()> {
        // Callgrind creates an empty file to see whether it may write.
        if dump.is_empty() {
            return Ok(());
        }
        let field = |name| dump.lines().find_map(|line| line.strip_prefix(name));
        let count: f64 = field("totals: ")
            .context("a dump of Callgrind is incomplete")?
            .parse()?;
        self.all += count;
        if field("thread: ") == Some("1") {
            self.main_thread += count;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_are_added_and_an_incomplete_dump_is_refused() {
        let mut sum = Instructions::default();
        for dump in ["", "thread: 1\ntotals: 70\n", "thread: 12\ntotals: 5\n"] {
            sum.add(dump).unwrap();
        }
        assert_eq!(
            sum,
            Instructions {
                main_thread: 70.0,
                all: 75.0
            }
        );
        assert!(sum.add("thread: 1\n").is_err());
    }
}
