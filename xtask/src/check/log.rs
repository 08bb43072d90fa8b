//! The results of the tests and steps that have run, with the version of the source.
//!
//! `.config/time-test` appends a line as each test ends, so an interrupted run loses no result:
//! `0 1.50 0.20 0.10 flow-sql::scripts joins` has the exit status, the seconds, the user and
//! system CPU seconds, and the name.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs};

use anyhow::Result;

use crate::paths;

const RETENTION: Duration = Duration::from_hours(14 * 24);

/// The result of a test or a step. Only a test's name has a space, after that of its program.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) passed: bool,
    pub(super) seconds: f64,
    pub(super) cpu_seconds: f64,
    pub(super) name: String,
}

impl Entry {
    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.splitn(5, ' ');
        let passed = fields.next()? == "0";
        let mut number = || fields.next()?.parse::<f64>().ok();
        Some(Self {
            passed,
            seconds: number()?,
            cpu_seconds: number()? + number()?,
            name: fields.next()?.to_owned(),
        })
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.passed { "" } else { "  FAILED" };
        write!(
            f,
            "{:8.1} {:8.1}  {}{verdict}",
            self.seconds, self.cpu_seconds, self.name
        )
    }
}

/// The file of this run, and the results in those of earlier runs.
#[derive(Debug)]
pub(super) struct Log {
    pub(super) path: PathBuf,
    /// Whether each test and step passed when it last ran on this source.
    on_this_source: BTreeMap<String, bool>,
    /// The same for its last run on any source.
    on_any_source: BTreeMap<String, bool>,
    /// For each test and step whose last run passed, the record of that run's source.
    passed_on: BTreeMap<String, PathBuf>,
}

impl Log {
    pub(super) fn open(source_digest: u64) -> Result<Self> {
        Self::open_in(&paths::target_dir().join("check"), source_digest)
    }

    fn open_in(folder: &Path, source_digest: u64) -> Result<Self> {
        fs::create_dir_all(folder)?;
        let mut files = BTreeSet::new();
        for file in fs::read_dir(folder)? {
            let file = file?;
            if file
                .metadata()?
                .modified()?
                .elapsed()
                .is_ok_and(|age| age > RETENTION)
            {
                fs::remove_file(file.path())?;
            } else {
                files.insert(file.file_name().to_string_lossy().into_owned());
            }
        }

        // A file's name has the run's number, its process id and the source's digest.
        let source = format!("{source_digest:016x}.log");
        let last = files
            .iter()
            .rev()
            .find_map(|name| name.split('-').next()?.parse::<u64>().ok());
        let number = last.unwrap_or(0) + 1;
        let mut log = Self {
            path: folder.join(format!("{number:08}-{}-{source}", std::process::id())),
            on_this_source: BTreeMap::new(),
            on_any_source: BTreeMap::new(),
            passed_on: BTreeMap::new(),
        };
        for file in files.iter().filter(|it| !it.ends_with(".source")) {
            let path = folder.join(file);
            let is_kept = path.extension().is_some_and(|it| it == "log");
            for Entry { name, passed, .. } in read(&path)? {
                if !passed {
                    log.passed_on.remove(&name);
                } else if is_kept {
                    log.passed_on.insert(name.clone(), source_record_of(&path));
                }
                if file.ends_with(&source) {
                    log.on_this_source.insert(name.clone(), passed);
                }
                log.on_any_source.insert(name, passed);
            }
        }
        fs::File::create_new(&log.path)?;
        Ok(log)
    }

    /// Whether a test or step passed, if it has run on this source.
    pub(super) fn earlier_result(&self, name: &str) -> Option<bool> {
        self.on_this_source.get(name).copied()
    }

    /// The file for the record of this run's source.
    pub(super) fn source_record(&self) -> PathBuf {
        source_record_of(&self.path)
    }

    /// The record of the source on which a test or step has passed, unless it has failed since.
    pub(super) fn passed_on(&self, name: &str) -> Option<&Path> {
        self.passed_on.get(name).map(PathBuf::as_path)
    }

    /// Whether a test or step failed when it last ran, on whatever source.
    pub(super) fn is_failing(&self, name: &str) -> bool {
        self.on_any_source.get(name) == Some(&false)
    }

    pub(super) fn append(&self, entry: &Entry) -> Result<()> {
        let mut file = fs::File::options().append(true).open(&self.path)?;
        let status = u8::from(!entry.passed);
        let Entry {
            seconds,
            cpu_seconds,
            name,
            ..
        } = entry;
        Ok(writeln!(
            file,
            "{status} {seconds:.2} {cpu_seconds:.2} 0 {name}"
        )?)
    }

    pub(super) fn tests_of_this_run(&self) -> Result<Vec<Entry>> {
        let mut entries = read(&self.path)?;
        entries.retain(|entry| entry.name.contains(' '));
        Ok(entries)
    }

    /// Keeps later runs from relying on this one.
    pub(super) fn discard(&self) -> Result<()> {
        Ok(fs::rename(
            &self.path,
            self.path.with_extension("discarded"),
        )?)
    }
}

fn source_record_of(log: &Path) -> PathBuf {
    log.with_extension("source")
}

fn read(path: &Path) -> Result<Vec<Entry>> {
    Ok(fs::read_to_string(path)?
        .lines()
        .filter_map(Entry::parse)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cargo;

    fn run_test(log: &Log, name: &str, script: &str) -> std::process::Output {
        cargo::script(".config/time-test sh -c")
            .arg(script)
            .env("THALWEG_TEST_LOG", &log.path)
            .envs([
                ("NEXTEST_BINARY_ID", "program"),
                ("NEXTEST_TEST_NAME", name),
            ])
            .output()
            .unwrap()
    }

    #[test]
    fn the_wrapper_passes_on_and_records_each_result() {
        let folder = tempfile::tempdir().unwrap();
        for (end, status) in [("true", 0), ("exit 101", 101), ("kill -KILL $$", 137)] {
            let log = Log::open_in(folder.path(), 1).unwrap();
            let output = run_test(&log, "a::b", &format!("echo out; echo err >&2; {end}"));
            assert_eq!(output.status.code(), Some(status));
            assert_eq!([output.stdout, output.stderr], [b"out\n", b"err\n"]);
            let [entry] = log.tests_of_this_run().unwrap().try_into().unwrap();
            assert_eq!((&*entry.name, entry.passed), ("program a::b", status == 0));
        }
    }

    #[test]
    fn a_pass_counts_for_its_source_and_a_failure_until_a_pass() {
        let folder = tempfile::tempdir().unwrap();
        let open = |digest| Log::open_in(folder.path(), digest).unwrap();
        run_test(&open(1), "good", "true");
        run_test(&open(1), "bad", "true");
        run_test(&open(1), "bad", "false");
        let edited = open(1);
        run_test(&edited, "edited", "true");
        edited.discard().unwrap();

        let passed = |digest| {
            ["good", "bad", "edited"]
                .map(|name| open(digest).earlier_result(&format!("program {name}")))
        };
        assert_eq!(passed(1), [Some(true), Some(false), None]);
        assert_eq!(passed(2), [None; 3]);

        assert!(open(2).is_failing("program bad"));
        run_test(&open(2), "bad", "true");
        assert!(!open(3).is_failing("program bad"));
    }

    #[test]
    fn a_pass_names_its_source_until_a_failure() {
        let folder = tempfile::tempdir().unwrap();
        let open = |digest| Log::open_in(folder.path(), digest).unwrap();
        let (first, second, edited) = (open(1), open(2), open(3));
        for name in ["once", "twice", "broken"] {
            run_test(&first, name, "true");
        }
        run_test(&second, "twice", "true");
        run_test(&second, "broken", "false");
        run_test(&edited, "edited", "true");
        edited.discard().unwrap();

        let log = open(4);
        let records = ["once", "twice", "broken", "edited"].map(|name| {
            log.passed_on(&format!("program {name}"))
                .map(Path::to_owned)
        });
        let (first, second) = (first.source_record(), second.source_record());
        assert_eq!(records, [Some(first), Some(second), None, None]);
    }
}
