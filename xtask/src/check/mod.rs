//! `cargo xtask check`: runs a tier or the named steps, and reports their costs and what was left
//! out.

mod campaigns;
#[cfg(test)]
mod ci_script_tests;
mod costly;
mod inventory;
mod limits;
mod lints;
mod log;
mod nextest;
mod pool;
mod real_clients;
mod source;
mod steps;
mod suites;

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use self::costly::CostlyTests;
use self::inventory::Test;
use self::log::{Entry, Log};
use self::source::{Change, Source};
use self::steps::{STEPS, Step, Tier};
use crate::cargo;
use crate::stopwatch::Stopwatch;

const SLOWEST_SHOWN: usize = 20;

/// Which of its work a run may leave out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// The run leaves out nothing of its steps.
    Whole,
    /// The run leaves out the suites and the costly tests that the change does not touch.
    Changed,
    /// The run leaves out what has passed on the same source.
    Resumed,
}

/// What the steps of one run share.
#[derive(Debug)]
struct Run {
    mode: Mode,
    source: Source,
    change: Change,
    costly: CostlyTests,
    log: Log,
    tests: OnceCell<Vec<Test>>,
    left_out: RefCell<Vec<String>>,
    /// The change since each earlier run, by the record of its source.
    changes: RefCell<BTreeMap<PathBuf, Change>>,
}

impl Run {
    /// Builds and lists all tests of the workspace, once.
    fn tests(&self) -> Result<&[Test]> {
        if let Some(tests) = self.tests.get() {
            return Ok(tests);
        }
        let tests = inventory::list()?;
        Ok(self.tests.get_or_init(|| tests))
    }

    /// Whether the change `selects` a test or step. If that has passed on a later source than CI, as
    /// in the long tier, the change since then must select it too.
    fn is_touched(&self, name: &str, selects: impl Fn(&Change) -> bool) -> bool {
        selects(&self.change)
            && self.log.passed_on(name).is_none_or(|record| {
                let mut changes = self.changes.borrow_mut();
                let change = (changes.entry(record.to_owned()))
                    .or_insert_with(|| self.source.change_since(record));
                change.is_none() || selects(change)
            })
    }

    /// Adds a line to the summary's list of what did not run.
    fn leave_out(&self, what: String) {
        self.left_out.borrow_mut().push(what);
    }
}

/// Entry point of the command. A failure stops the run only if it is in [`Tier::First`].
pub(crate) fn run(args: &[String]) -> Result<()> {
    let (mode, mut steps) = steps::select(args)?;
    let source = Source::read()?;
    if mode != Mode::Whole {
        source.ensure_known()?;
    }
    let run = Run {
        mode,
        change: source.change()?,
        costly: CostlyTests::read()?,
        log: Log::open(source.digest())?,
        source,
        tests: OnceCell::new(),
        left_out: RefCell::default(),
        changes: RefCell::default(),
    };
    run.source.record(&run.log.source_record())?;
    for (name, selects) in steps::SELECTED {
        if mode == Mode::Changed && !run.is_touched(name, selects) && !run.log.is_failing(name) {
            steps.retain(|step| step.name != name);
        }
    }

    let mut outcomes: Vec<Entry> = Vec::new();
    let mut must_stop = false;
    for step in steps {
        if must_stop && step.tier != Tier::First {
            break;
        }
        let outcome = run_step(step, &run)?;
        must_stop |= !outcome.passed && step.tier == Tier::First;
        outcomes.push(outcome);
    }

    let is_passed = outcomes.iter().all(|outcome| outcome.passed);
    let is_unchanged = Source::read()?.digest() == run.source.digest();
    summarize(&run, &outcomes)?;
    if !is_unchanged {
        // The results are those of neither version of the source.
        run.log.discard()?;
    } else if is_passed && mode == Mode::Changed {
        run.source.record_as_passed()?;
    }
    ensure!(is_passed, "not everything passed");
    Ok(())
}

fn run_step(step: &Step, run: &Run) -> Result<Entry> {
    println!("==> {}", step.name);
    let (started, cpu_before) = (Stopwatch::start(), cpu_seconds()?);
    let result = if run.mode == Mode::Resumed && run.log.earlier_result(step.name) == Some(true) {
        run.leave_out(format!("{}, which has passed on this source", step.name));
        Ok(())
    } else {
        let setup = format!("scripts/setup.sh build {}", step.needs);
        cargo::run(&mut cargo::script(&setup)).and_then(|()| (step.run)(run))
    };
    if let Err(error) = &result {
        println!("{error:#}");
    }
    let entry = Entry {
        passed: result.is_ok(),
        seconds: started.elapsed().as_secs_f64(),
        cpu_seconds: cpu_seconds()? - cpu_before,
        name: step.name.to_owned(),
    };
    run.log.append(&entry)?;
    Ok(entry)
}

/// The CPU time of this process and of the descendants that have been waited for. Only Linux
/// reports it.
fn cpu_seconds() -> Result<f64> {
    if cfg!(not(target_os = "linux")) {
        return Ok(0.0);
    }
    let usage = thalweg_testkit::Pid::new(std::process::id().try_into()?)?.usage();
    Ok(usage.context("cannot read the CPU time")?.cpu_seconds)
}

fn summarize(run: &Run, steps: &[Entry]) -> Result<()> {
    let mut tests = run.log.tests_of_this_run()?;
    tests.sort_by(|a, b| b.cpu_seconds.total_cmp(&a.cpu_seconds));
    if !tests.is_empty() {
        println!("\n seconds      CPU  the slowest tests");
    }
    for test in tests.iter().take(SLOWEST_SHOWN) {
        println!("{test}");
    }

    println!("\n seconds      CPU  step");
    let all = Entry {
        passed: true,
        seconds: steps.iter().map(|step| step.seconds).sum(),
        cpu_seconds: steps.iter().map(|step| step.cpu_seconds).sum(),
        name: "all".to_owned(),
    };
    for step in steps.iter().chain([&all]) {
        println!("{step}");
    }

    println!("\nThis run left out:");
    for what in run.left_out.borrow().iter() {
        println!("  {what}");
    }
    for (tier, command) in Tier::COMMANDS {
        let names: Vec<&str> = STEPS
            .iter()
            .filter(|step| step.tier == tier && steps.iter().all(|ran| ran.name != step.name))
            .map(|step| step.name)
            .collect();
        if !names.is_empty() {
            println!("  of `{command}`: {}", names.join(", "));
        }
    }

    // The failures come last, so that a reader of the tail sees them.
    println!();
    let (passed, failed): (Vec<_>, Vec<_>) = tests.iter().partition(|test| test.passed);
    for test in &failed {
        println!("{test}");
    }
    let failures = failed
        .len()
        .max(steps.iter().filter(|step| !step.passed).count());
    if !tests.is_empty() {
        let unit = if nextest::is_installed()? {
            ""
        } else {
            "programs: "
        };
        println!("{unit}{} passed, {failures} failed", passed.len());
    }
    Ok(())
}
