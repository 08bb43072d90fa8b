//! Random jobs that are edited in mid-stream, several times and with kills during the replay. After
//! each edit, SQLite computes over the whole input what the sinks must hold.
//!
//! `FLOW_EDITS` is the number of cases for each kind of sink, and `FLOW_EDITS_FROM` the first of
//! them. `FLOW_EDITS_AT_ONCE` cases of each kind run at the same time.
//! The queries and their input come from the engine's generator. A large campaign
//! should name optimized programs in `FLOW_BIN` and `THALWEG_BIN`.

#[path = "../../../../engine/tests/engine/random/batch.rs"]
mod batch;
mod driver;
#[expect(dead_code, reason = "only the engine's tests make rows of the records")]
#[path = "../../../../engine/tests/engine/random/history.rs"]
mod history;
mod input;
#[path = "../../../../engine/tests/engine/random/query.rs"]
mod query;
mod sinks;
mod version;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use fastrand::Rng;
use flow_connect::tables::BuiltIn;
use flow_model::Zone;

use crate::broker::Broker;
use crate::connectors::postgres::Postgres;
use crate::harness::{TIME_LIMIT, wait_until, watch_until};
use batch::Table;
use driver::{Driver, Phase};
use history::History;
use input::Input;
use query::{FLINK, Generator};
use sinks::{Reader, Sink, columns};
use version::Version;

const EDITS: usize = 3;
/// A case mostly waits, so several of each kind run at once.
const CONCURRENT_CASES: u64 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Default)]
struct Counts {
    accepted: usize,
    refused: usize,
    /// Accepted edits after which the updating sink needed other rows.
    with_difference: usize,
    /// The kills, by the [`Phase`] that they have interrupted.
    kills: [usize; 3],
}

/// One job with its input and its sinks.
struct Case<'a> {
    broker: &'a Broker,
    sink: &'a Sink,
    /// The name and the options of the updating sink.
    name: String,
    options: String,
    input: Input<'a>,
    /// The versions that were accepted.
    versions: Vec<Version>,
    /// The rows that the latest version appends for the input before it took over.
    earlier_appends: Table,
}

/// Returns the columns `a` and `b` of a row.
fn identity(row: &str) -> &str {
    row.rsplitn(3, ',').last().unwrap()
}

impl Case<'_> {
    fn inserts(&self, version: &Version) -> String {
        let mut statements = Vec::new();
        if version.is_updating {
            statements = version.updating(self.sink.has_key()).statements(FLINK, "a");
            let (query, more) = (
                statements.pop().unwrap(),
                if version.is_wide { ", b" } else { "" },
            );
            statements.push(format!(
                "INSERT INTO results_{} SELECT a, b, c, s{more} FROM ({query}) t",
                version.suffix
            ));
        }
        statements.push(format!(
            "INSERT INTO appended_{} {}",
            version.suffix,
            version.appended.statements(FLINK, "a")[0]
        ));
        statements.join(";\n")
    }

    /// Whether a version passes the events of `cdc` on to a topic of changes, as they are.
    fn is_plain_copy(&self, version: &Version) -> bool {
        let is_copied =
            |it: &flow_plan::Source| it.needs_old_rows && !it.table.primary_key.is_empty();
        let plan = || {
            flow_sql::plan(&self.plain_script(version), Zone::UTC, &BuiltIn, None, None).unwrap()
        };
        !self.sink.has_key() && plan().sources.iter().any(is_copied)
    }

    /// Returns the strictest reader for which the versions so far have written a valid topic.
    fn reader_of(&self, versions: &[Version]) -> Reader {
        let passes_on = |it: &Version| !self.input.has_bare_updates && self.is_plain_copy(it);
        match versions.iter().rposition(passes_on) {
            _ if !self.input.has_irregular_events => Reader::Strict,
            None => Reader::ExpectsTombstone,
            Some(at) if versions[at + 1..].iter().any(|it| it.is_updating) => Reader::Lenient,
            Some(_) => Reader::ByKey,
        }
    }

    /// A plain copy stops at an update without its old row, as in Flink. For such input, it gets
    /// the setting that its error advises.
    fn script(&self, version: &Version) -> String {
        let script = self.plain_script(version);
        if !self.input.has_bare_updates || !self.is_plain_copy(version) {
            return script;
        }
        // The setting allows no table of changes without a key.
        let lines = Vec::from_iter(script.lines().filter(|it| !it.contains("keyless_")));
        format!(
            "SET 'table.exec.source.cdc-events-duplicate' = 'true'; {}",
            lines.join("\n")
        )
    }

    fn plain_script(&self, version: &Version) -> String {
        let (suffix, options) = (version.suffix, &self.options);
        let key = if self.sink.has_key() {
            ", PRIMARY KEY (a) NOT ENFORCED"
        } else {
            ""
        };
        format!(
            "SET 'execution.checkpointing.interval' = '200 ms';
            {}CREATE TABLE results_{suffix} ({} BIGINT{key}) WITH ({options});
            CREATE TABLE appended_{suffix} (a BIGINT, b BIGINT, c BIGINT, s BIGINT) WITH ('connector' = 'kafka', 'topic' = 'appended', 'format' = 'json');
            {};",
            self.input.declarations(suffix), columns(version.is_wide).join(" BIGINT, "), self.inserts(version)
        )
    }

    fn current(&self) -> &Version {
        self.versions.last().unwrap()
    }

    fn expected(&self, is_wide: bool) -> Table {
        let mut rows = self
            .current()
            .updating(self.sink.has_key())
            .batch_result(&self.input.written);
        for row in rows.iter_mut().filter(|_| is_wide) {
            *row = format!("{row},{}", row.split(',').nth(1).unwrap());
        }
        rows
    }

    fn results(&self, is_wide: bool, reader: Reader) -> Table {
        self.sink
            .read(self.broker, &self.name, columns(is_wide), reader)
    }

    /// The append-only sink has each row at most once, and as one of the versions gives it. Returns
    /// the rows that it still lacks, of those that all versions give, and of those that the latest
    /// gives for the input since it took over.
    fn missing_appends(&self) -> Table {
        let results = Vec::from_iter(
            self.versions
                .iter()
                .map(|it| it.appended.batch_result(&self.input.written)),
        );
        let mut seen = BTreeMap::new();
        for value in self.broker.values("appended") {
            let row = sinks::row(&serde_json::from_str(&value).unwrap(), columns(false));
            assert!(
                seen.insert(identity(&row).to_owned(), row.clone())
                    .is_none(),
                "{row} is repeated"
            );
            assert!(
                results.iter().any(|it| it.contains(&row)),
                "no version gives {row}: {results:?}"
            );
        }
        let is_in_all = |row: &&String| {
            results
                .iter()
                .all(|rows| rows.iter().any(|it| identity(it) == identity(row)))
        };
        let is_new = |row: &str| {
            self.earlier_appends
                .iter()
                .all(|it| identity(it) != identity(row))
        };
        let is_missing = |row: &&String| match seen.get(identity(row)) {
            Some(written) => is_new(row) && written != *row,
            None => is_new(row) || is_in_all(row),
        };
        results
            .last()
            .unwrap()
            .iter()
            .filter(is_missing)
            .cloned()
            .collect()
    }

    fn verify(&mut self) {
        self.input.close_windows();
        let (started, version) = (Instant::now(), self.current());
        let (expected, reader) = (
            self.expected(version.is_wide),
            self.reader_of(&self.versions),
        );
        loop {
            std::thread::sleep(POLL_INTERVAL.max(started.elapsed() / 4));
            let (results, missing) = (
                self.results(version.is_wide, reader),
                self.missing_appends(),
            );
            if missing.is_empty() && (results == expected || !version.is_updating) {
                return;
            }
            assert!(
                started.elapsed() < TIME_LIMIT,
                "sink:  {results:?}\nbatch: {expected:?}\nnot appended: {missing:?}"
            );
        }
    }

    /// Waits for the latest version. Meanwhile a reader must see one of the `tables`, if any are given.
    fn await_switch(
        &self,
        driver: &mut Driver<'_>,
        tables: Option<[&Table; 2]>,
    ) -> Result<(), String> {
        let mut outcome = Ok(false);
        let readers =
            [1, 0].map(|less| self.reader_of(&self.versions[..self.versions.len() - less]));
        watch_until("the new version has taken over", || {
            std::thread::sleep(POLL_INTERVAL);
            outcome = driver.has_switched();
            let is_done = tables.is_none_or(|[before, after]| {
                let earlier = (readers[0] != readers[1]).then(|| self.results(false, readers[0]));
                let seen = self.results(false, readers[1]);
                assert!(
                    earlier.as_ref().unwrap_or(&seen) == before || seen == *after,
                    "a reader sees {seen:?} between {before:?} and {after:?}"
                );
                seen == *after || !self.current().is_updating
            });
            outcome.is_err() || (outcome == Ok(true) && is_done)
        });
        outcome.map(drop).inspect_err(|_| driver.give_up())
    }

    fn edit(
        &mut self,
        driver: &mut Driver<'_>,
        generator: &mut Generator<'_>,
        counts: &Mutex<Counts>,
    ) {
        let next = Version::after(&self.versions, generator);
        // Without new input, a reader must see the rows of one version or of the other.
        let is_quiet = generator.rng.u8(..3) == 0 && self.current().is_updating;
        let kill = generator.rng.bool().then(|| {
            (
                generator.pick(&[Phase::Replay, Phase::Replay, Phase::Switch]),
                Duration::from_millis(generator.pick(&[0, 0, 10, 20, 50, 100])),
                generator.rng.bool(),
            )
        });
        println!(
            "{}: {}, quiet: {is_quiet}, kill: {kill:?}\n{}",
            self.name,
            next.edit,
            self.inserts(&next)
        );

        let steps = if is_quiet { 0 } else { 5 };
        self.input.write(steps);
        let (before, accepted) = (self.expected(false), self.versions.len());
        let outcome = driver.submit(&self.script(&next)).and_then(|()| {
            self.versions.push(next);
            let after = self.expected(false);
            if let Some((phase, delay, loses_disk)) = kill {
                let interrupted = driver.kill(phase, delay, loses_disk);
                counts.lock().unwrap().kills[interrupted as usize] += 1;
            }
            self.input.write(steps);
            self.await_switch(driver, is_quiet.then_some([&before, &after]))?;
            counts.lock().unwrap().with_difference += usize::from(before != after);
            Ok(())
        });
        if let Err(refusal) = outcome {
            println!("{}: refused: {refusal}", self.name);
            counts.lock().unwrap().refused += 1;
            self.versions.truncate(accepted);
        } else {
            counts.lock().unwrap().accepted += 1;
            self.earlier_appends = self.current().appended.batch_result(&self.input.written);
        }
        self.input.write(5);
        self.verify();
    }
}

fn run_case(sink: &Sink, seed: u64, is_deployed: bool, counts: &Mutex<Counts>) {
    let (broker, mut rng, name) = (Broker::start(), Rng::with_seed(seed), format!("seed{seed}"));
    let input = Input::new(&broker, History::random(&mut rng), rng.bool());
    let mut generator = Generator {
        rng: &mut rng,
        views: 0,
    };
    let mut case = Case {
        broker: &broker,
        sink,
        options: sink.create(&name),
        name,
        input,
        versions: vec![Version::random(&mut generator)],
        earlier_appends: Table::new(),
    };
    println!(
        "{}: deployed: {is_deployed}\n{}",
        case.name,
        case.inserts(case.current())
    );

    let mut driver = Driver::new(&broker, is_deployed);
    case.input.write(25);
    driver.submit(&case.script(case.current())).unwrap();
    wait_until("the job runs", || driver.has_switched().unwrap());
    case.verify();
    for _ in 0..EDITS {
        case.edit(&mut driver, &mut generator, counts);
    }
    let Version {
        is_wide,
        is_updating,
        ..
    } = *case.current();
    let reader = case.reader_of(&case.versions);
    // Starting them costs more than the rest of a case.
    wait_until("other readers agree", || {
        !is_updating
            || seed % 100 >= 10
            || sink.read_with_peers(&broker, &case.name, columns(is_wide), reader)
                == case.expected(is_wide)
    });
}

/// Each `kind` of sink has its own seeds, and alternates between `run` and `deploy`.
fn campaign(kind: u64, sink: &Sink) {
    let number =
        |name, default| std::env::var(name).map_or(default, |text| text.parse::<u64>().unwrap());
    let (first, counts) = (number("FLOW_EDITS_FROM", 0), Mutex::<Counts>::default());
    let total = number("FLOW_EDITS", 1);
    let cases = Mutex::new(first..first + total);
    let fails = |case: &u64| {
        let run = || run_case(sink, case * 10 + kind, (case + kind) % 2 == 1, &counts);
        // The message of a panic has this name.
        let thread = std::thread::Builder::new()
            .name(format!("seed{}, FLOW_EDITS_FROM={case}", case * 10 + kind));
        let has_failed =
            std::thread::scope(|scope| thread.spawn_scoped(scope, run).unwrap().join().is_err());
        println!(
            "case {case} of kind {kind} has {}",
            if has_failed { "failed" } else { "passed" }
        );
        has_failed
    };
    let work = || Vec::from_iter(std::iter::from_fn(|| cases.lock().unwrap().next()).filter(fails));
    let failed = std::thread::scope(|scope| {
        let threads = 0..number("FLOW_EDITS_AT_ONCE", CONCURRENT_CASES);
        let threads = Vec::from_iter(threads.map(|_| scope.spawn(work)));
        Vec::from_iter(threads.into_iter().flat_map(|it| it.join().unwrap()))
    });
    let counts = counts.into_inner().unwrap();
    let edits = counts.accepted + counts.refused;
    let [in_replay, in_switch, others] = counts.kills;
    println!(
        "totals of kind {kind}: {total} cases, {} failed; {edits} edits, {} accepted ({:.1} %), {} with a difference; {in_replay} kills in a replay, {in_switch} in a switch, {others} elsewhere",
        failed.len(),
        counts.accepted,
        100.0 * counts.accepted as f64 / edits as f64,
        counts.with_difference
    );
    assert_eq!(failed, [0_u64; 0], "these cases have failed");
    assert!(
        counts.refused * 19 <= counts.accepted,
        "more than 5 % of the edits were refused"
    );
    assert!(
        total < 50 || in_replay.min(in_switch) * 10 >= in_replay + in_switch + others,
        "too few kills have hit a replay or a switch"
    );
}

#[test]
fn an_upsert_topic_equals_the_edited_script_over_the_whole_input() {
    campaign(0, &Sink::Upserts);
}

#[test]
fn a_debezium_topic_equals_the_edited_script_over_the_whole_input() {
    campaign(1, &Sink::Debezium);
}

#[test]
fn a_postgres_table_equals_the_edited_script_over_the_whole_input() {
    campaign(2, &Sink::Jdbc(Postgres::start("SELECT")));
}

#[cfg(feature = "iceberg")]
mod iceberg {
    use super::{Sink, campaign};
    use crate::iceberg::lake::Lake;

    #[test]
    fn a_table_equals_the_edited_script_over_the_whole_input() {
        campaign(3, &Sink::Iceberg(Box::new(Lake::local())));
    }
}
