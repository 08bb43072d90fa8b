//! Compares jobs that have ten times as much state as `--memory` with the same jobs in memory.

use std::collections::HashMap;

use fastrand::Rng;

use crate::broker::{Broker, Message};
use crate::digest::hash;
use crate::job::{Input, Job, template};
use crate::{Result, figures};

const STATE_PER_MEMORY: u64 = 10;
/// With this multiple of the small limit, no key leaves the cache.
const AMPLE_PER_MEMORY: u64 = 200;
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
    case("GROUP BY, even", "large_groups", Access::Even, 125),
    case("GROUP BY, skewed", "large_groups", Access::Skewed, 125),
    case("GROUP BY, small keys", SMALL_GROUPS, Access::Even, 175),
    case("join, even", "large_join", Access::Even, 400),
    case("join, skewed", "large_join", Access::Skewed, 320),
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

pub(crate) fn measure(broker: &Broker, memory_mib: u64) -> Result {
    for (index, case) in CASES.iter().enumerate() {
        let topic = format!("records-{index}");
        let keys = STATE_PER_MEMORY * (memory_mib << 20) / case.key_bytes;
        let records = (0..keys * RECORDS_PER_KEY).map(|number| case.record(number));
        broker.writer(&topic)?.write(records)?;

        let mut expected = None;
        for (variant, limit) in [
            ("in memory", memory_mib * AMPLE_PER_MEMORY),
            ("beyond memory", memory_mib),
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
