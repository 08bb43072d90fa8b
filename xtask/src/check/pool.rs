//! Chooses the tests that a step gives to nextest.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

use super::costly::{self, CostlyTests};
use super::inventory::{Group, Test};
use super::source::Change;
use super::{Mode, Run, nextest};

/// CI runs one in this many of the tests that the change does not select.
const ROTATION: u64 = 10;

/// Runs the wanted tests, except those that the run's mode leaves out.
pub(super) fn run(run: &Run, is_wanted: impl Fn(&Test) -> bool) -> Result<()> {
    let mut tests: Vec<&Test> = run.tests()?.iter().filter(|it| is_wanted(it)).collect();
    ensure!(!tests.is_empty(), "the step has no test");
    // Steps overlap, as `pool` and `suites` do in `--full`.
    let ran = BTreeSet::from_iter(run.log.tests_of_this_run()?.into_iter().map(|it| it.name));
    tests.retain(|test| !ran.contains(&test.id()));

    let mut failed_earlier = Vec::new();
    match run.mode {
        Mode::Whole => {}
        Mode::Changed => {
            let reason = match run.change {
                Some(_) => "no change has touched them since they passed",
                None => "no source has passed on this machine, so the change is unknown",
            };
            // A test that has failed must not drop out of the rotating share before it is fixed.
            let failing = Vec::from_iter(tests.extract_if(.., |it| run.log.is_failing(&it.id())));
            let digest = run.source.digest();
            let is_touched = |test: &Test| run.is_touched(&test.id(), |it| selects(it, test));
            for (kind, count) in keep_selected(&mut tests, &run.costly, is_touched, digest) {
                run.leave_out(format!("{count} {kind}: {reason}"));
            }
            tests.extend(failing);
        }
        Mode::Resumed => {
            let result = |test: &Test| run.log.earlier_result(&test.id());
            let done = Vec::from_iter(tests.extract_if(.., |test| result(test).is_some()));
            run.leave_out(format!("{} tests that have run on this source", done.len()));
            let failed = done.into_iter().filter(|test| result(test) == Some(false));
            failed_earlier.extend(failed.map(Test::id));
        }
    }
    nextest::run(&tests, &run.log)?;
    ensure!(
        failed_earlier.is_empty(),
        "these tests have failed on this source, and resuming does not retry them:\n{}\n\
         If the cause was outside the source, run the step whole, by its name.",
        failed_earlier.join("\n")
    );
    Ok(())
}

/// Whether a change selects a costly test, or one of a suite.
fn selects(change: &Change, test: &Test) -> bool {
    if let Group::Suite(suite) = test.group {
        suite.selected_by(change).is_some()
    } else {
        costly::is_selected(test.group, change)
    }
}

/// Keeps what CI runs, and returns how many tests of each kind it has removed. The rotating share
/// follows from the source's digest, so a second run cannot pass by choosing other tests.
fn keep_selected(
    tests: &mut Vec<&Test>,
    costly: &CostlyTests,
    is_touched: impl Fn(&Test) -> bool,
    digest: u64,
) -> BTreeMap<String, usize> {
    let mut removed = BTreeMap::new();
    let mut turn = digest % ROTATION;
    tests.retain(|test| {
        let (is_selected, kind) = match test.group {
            Group::Suite(suite) => (
                suite.always_runs(&test.name) || is_touched(test),
                format!("tests of the suite {}", suite.name),
            ),
            _ if costly.contains(test) => (
                is_touched(test),
                format!("costly tests of {}", test.program),
            ),
            Group::Quick | Group::Broker | Group::Worker | Group::Exhaustive | Group::Full(_) => {
                return true;
            }
        };
        turn += 1;
        let is_kept = is_selected || turn.is_multiple_of(ROTATION);
        if !is_kept {
            *removed.entry(kind).or_default() += 1;
        }
        is_kept
    });
    removed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::suites;

    #[test]
    fn each_test_that_is_not_selected_has_one_turn() {
        let always = ["recovery::a", "connectors::kafka::records_go_a"].map(str::to_owned);
        let names = always
            .into_iter()
            .chain((0..17).map(|it| format!("iceberg::t{it}")))
            .chain((0..13).map(|it| format!("slow::t{it}")));
        let costly = CostlyTests::parse("flow-worker::process slow::");
        let all: Vec<Test> = names
            .map(|name| Test {
                program: suites::PROGRAM.to_owned(),
                group: suites::group_of(&name),
                name,
            })
            .collect();

        for (path, turns) in [
            (None, 1),
            (Some("broker/a.rs"), 1),
            (Some("Cargo.lock"), ROTATION),
        ] {
            let change = path.map(|path| [path.to_owned()].into());
            let mut runs: BTreeMap<&str, u64> = BTreeMap::new();
            for digest in 0..ROTATION {
                let mut tests = all.iter().collect();
                let removed = keep_selected(&mut tests, &costly, |it| selects(&change, it), digest);
                assert_eq!(removed.values().sum::<usize>() + tests.len(), all.len());
                for test in tests {
                    *runs.entry(&test.name).or_default() += 1;
                }
            }
            let runs: Vec<u64> = all.iter().map(|test| runs[&*test.name]).collect();
            assert_eq!(runs, [&[ROTATION; 2][..], &[turns; 30]].concat());
        }
    }
}
