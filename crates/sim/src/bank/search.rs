//! Searches for a seed that exposes an injected defect.

use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};

use thalweg_model::defect::{self, Defect};

use super::known::recorded_run;
use super::run_kinds::{RunKind, run_kinds_for};

thread_local! {
    /// The message of this thread's last panic.
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Search options.
#[derive(Clone, Copy, Debug)]
pub struct Search {
    /// Try the seed from the checked-in table first.
    pub known_first: bool,
    /// The maximum number of seeds for each kind of run.
    pub seeds_max: u64,
}

/// A defect that was found.
#[derive(Clone, Debug)]
pub struct Found {
    /// The kind of run that exposed it.
    pub course: RunKind,
    /// The seed that exposed it.
    pub seed: u64,
    /// The number of runs that the search took.
    pub runs: u64,
    /// The violated guarantee or failed assertion.
    pub rule: String,
}

/// Runs seeds with a defect enabled until a check fails. Returns `None` if all of them pass.
#[must_use]
pub fn search(defect: Defect, options: Search) -> Option<Found> {
    let known = recorded_run(defect.name()).filter(|_| options.known_first);
    let all = (1..=options.seeds_max)
        .flat_map(|seed| run_kinds_for(defect).iter().map(move |&kind| (kind, seed)));
    for (runs, (kind, seed)) in (1..).zip(known.into_iter().chain(all)) {
        if let Some(rule) = run_with(defect, kind, seed) {
            return Some(Found {
                course: kind,
                seed,
                runs,
                rule,
            });
        }
    }
    None
}

/// Runs one seed with a defect enabled, and returns the violated rule or failed assertion.
fn run_with(defect: Defect, kind: RunKind, seed: u64) -> Option<String> {
    panic::set_hook(Box::new(|info| {
        let message = info.payload_as_str().unwrap_or("a panic").to_owned();
        PANIC.with_borrow_mut(|last| *last = message);
    }));
    let guard = defect::switch_on(defect);
    let outcome = panic::catch_unwind(AssertUnwindSafe(|| kind.run(seed)));
    drop(guard);
    drop(panic::take_hook());
    match outcome {
        Ok(violation) => violation.map(|violation| violation.rule.to_owned()),
        Err(_) => {
            let message = PANIC.with_borrow(Clone::clone);
            let first = message.lines().next().unwrap_or_default().to_owned();
            Some(format!("an assertion: {first}"))
        }
    }
}
