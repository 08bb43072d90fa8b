//! Compares jobs whose state is large for their `--memory` with the same jobs under an ample limit.

use std::collections::HashMap;

use fastrand::Rng;

use crate::broker::{Broker, Message};
use crate::digest::hash;
use crate::job::{Input, Job, template};
use crate::{Result, figures};

/// With a limit of this multiple of the state, all keys stay hot.
const AMPLE_PER_STATE: u64 = 20;
/// One record of so many has a new key.
const RECORDS_PER_KEY: u64 = 3;
const NOTE_BYTES: usize = 80;

/// Which of the earlier keys a record has.
#[derive(Clone, Copy)]
enum Access {
    /// Each is equally likely, so no cache helps.
    Even,
    /// The chance of a key falls with its number, as in Zipf's law.
    Skewed,
}

/// A job and its input.
struct Case {
    name: &'static str,
    script: &'static str,
    access: Access,
    /// The stored size of a key's state. For the small groups it is their size in the cache.
    key_bytes: u64,
}

const fn case(name: &'static str, script: &'static str, access: Access, key_bytes: u64) -> Case {
    Case {
        name,
        script,
        access,
        key_bytes,
    }
}

const SMALL_GROUPS: &str = "small_groups";
const CASES: [Case; 5] = [
    case("GROUP BY, even", "large_groups", Access::Even, 132),
    case("GROUP BY, skewed", "large_groups", Access::Skewed, 132),
    case("GROUP BY, small keys", SMALL_GROUPS, Access::Even, 175),
    case("join, even", "large_join", Access::Even, 510),
    case("join, skewed", "large_join", Access::Skewed, 460),
];

impl Case {
    fn record(&self, number: u64) -> Message {
        let rng = &mut Rng::with_seed(hash(number));
        let (newest, is_first) = (
            number / RECORDS_PER_KEY,
            number.is_multiple_of(RECORDS_PER_KEY),
        );
        let key = hash(match self.access {
            _ if is_first => newest,
            Access::Even => rng.u64(..=newest),
            Access::Skewed => ((newest + 1) as f64).powf(rng.f64()) as u64 - 1,
        });
        let value = rng.u16(..1_000);
        if self.script == SMALL_GROUPS {
            return (key, format!(r#"{{"k":{},"v":{value}}}"#, key >> 24));
        }
        let customer = format!("{key:016x}{:016x}", hash(key));
        let note = String::from_iter((0..NOTE_BYTES).map(|_| rng.lowercase()));
        let json = format!(
            r#"{{"is_first":{is_first},"customer":"{customer}","v":{value},"note":"{note}"}}"#
        );
        (key, json)
    }
}

/// The size of the keys and values that a job has left in its changelog.
fn state_mib(broker: &Broker, job: &Job<'_>) -> Result<f64> {
    let mut sizes = HashMap::new();
    broker.read_partitions(&job.changelog(), &[0], |record| {
        let key = record.key.unwrap_or_default();
        sizes.insert(hash(key), record.value.map_or(0, |it| key.len() + it.len()));
    })?;
    Ok(sizes.values().sum::<usize>() as f64 / f64::from(1 << 20))
}

pub(crate) fn beyond_memory(broker: &Broker, memory_mib: u64) -> Result {
    compare(
        broker,
        &CASES,
        ("beyond memory", memory_mib),
        10 * (memory_mib << 20),
    )
}

pub(crate) fn within_memory(broker: &Broker, memory_mib: u64) -> Result {
    let cases = Vec::from_iter(CASES.into_iter().filter(|it| it.script != SMALL_GROUPS));
    compare(
        broker,
        &cases,
        ("packed", memory_mib),
        (memory_mib << 20) * 2 / 5,
    )
}

/// `limited` has the name of a variant, and its limit in MiB.
fn compare(broker: &Broker, cases: &[Case], limited: (&str, u64), state_bytes: u64) -> Result {
    for (index, case) in cases.iter().enumerate() {
        let topic = format!("records-{index}");
        let keys = state_bytes / case.key_bytes;
        let records = (0..keys * RECORDS_PER_KEY).map(|number| case.record(number));
        broker.writer(&topic)?.write(records)?;

        let mut expected = None;
        for (variant, limit) in [
            ("in memory", (state_bytes * AMPLE_PER_STATE) >> 20),
            limited,
        ] {
            let job = Job::new(broker, &template(&[case.script])?, Input::Bounded(&topic))?;
            let usage = job
                .run_with(&["--memory", &format!("{limit}MB")])?
                .finish()?;
            let state = state_mib(broker, &job)?;
            job.into_digest()?.check(&mut expected, case.name)?;
            let figures = [
                ("cpu_seconds", usage.cpu_seconds),
                ("peak_mebibytes", usage.peak_mib),
                ("state_mebibytes", state),
            ];
            figures::of_variant(variant, case.name, &figures);
        }
        broker.delete(&topic)?;
    }
    Ok(())
}
