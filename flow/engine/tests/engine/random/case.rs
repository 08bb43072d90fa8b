//! A query with its input, and the ways to get its result.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use fastrand::Rng;
use flow_model::{Row, Value};

use super::batch::{Table, line};
use super::history::History;
use super::query::{FLINK, Generator, Query};
use crate::job::Job;

const DEPTH: usize = 3;

#[derive(Clone)]
pub(super) struct Case {
    pub(super) seed: u64,
    query: Query,
    pub(super) history: History,
}

/// Applies changes by `key`, or without one by value.
fn apply(changes: Vec<Row>, key: Option<&Vec<usize>>) -> Table {
    let (mut rows, mut counts) = (BTreeMap::new(), BTreeMap::new());
    let text = |values: &[Value]| {
        line(
            values
                .iter()
                .map(|value| (!value.is_null()).then(|| value.as_int())),
        )
    };
    for change in changes {
        match key {
            Some(key) => {
                let key: Vec<_> = key
                    .iter()
                    .map(|column| change.values[*column].clone())
                    .collect();
                rows.insert(text(&key), change.kind.adds().then(|| text(&change.values)));
            }
            None => {
                let count = counts.entry(text(&change.values)).or_insert(0);
                *count += change.kind.weight();
                if *count < 0 {
                    return vec![format!("retracts an absent row: {change:?}")];
                }
            }
        }
    }
    let counted = counts
        .into_iter()
        .flat_map(|(row, count)| vec![row; count as usize]);
    let mut table: Table = rows.into_values().flatten().chain(counted).collect();
    table.sort();
    table
}

impl Case {
    pub(super) fn random(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let depth = rng.usize(1..=DEPTH + 1).min(DEPTH);
        let query = Generator {
            rng: &mut rng,
            views: 0,
        }
        .query(depth);
        let history = History::random(&mut rng);
        Self {
            seed,
            query,
            history,
        }
    }

    pub(super) fn statements(&self, dialect: usize, key: &str) -> Vec<String> {
        self.query.statements(dialect, key)
    }

    pub(super) fn batch_result(&self) -> Table {
        self.query.batch_result(&self.history)
    }

    /// The job's script. It prints its changes, or writes upserts with or without a key that the
    /// planner can see.
    pub(super) fn script(&self) -> String {
        let sink = if self.query.has_key { self.seed % 3 } else { 0 };
        let mut statements = self.statements(FLINK, if sink == 2 { "a + 0" } else { "a" });
        if sink > 0 {
            statements
                .last_mut()
                .unwrap()
                .insert_str(0, "INSERT INTO upserts ");
        }
        format!(
            "CREATE TABLE s1 (a BIGINT, b BIGINT, c BIGINT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '{}' SECOND);
CREATE TABLE s2 LIKE s1;
CREATE TABLE keyless (a BIGINT, b BIGINT, c BIGINT, m BIGINT METADATA) WITH ('format' = 'debezium-json');
CREATE TABLE cdc (PRIMARY KEY (a) NOT ENFORCED) LIKE keyless;
CREATE TABLE ups (a BIGINT PRIMARY KEY NOT ENFORCED, b BIGINT, c BIGINT, m BIGINT METADATA);
CREATE TABLE upserts (a BIGINT PRIMARY KEY NOT ENFORCED, b BIGINT, c BIGINT, s BIGINT);
{};",
            self.history.delay_ms / 1_000,
            statements.join(";\n")
        )
    }

    /// The result of the job, with random epochs, evictions, restarts, threads and slices.
    pub(super) fn stream_result(&self) -> Result<Table, String> {
        let run = || {
            let (mut job, mut rng) = (Job::of_script(&self.script()), Rng::with_seed(self.seed));
            for (record, offset) in self.history.records().iter().zip(0..) {
                job.now_ms += 1_000;
                job.push(record.table, &record.rows(offset));
                match rng.u8(..20) {
                    0 => {
                        job.slice_bytes = 1 << rng.u8(8..16);
                        job.restart(rng.usize(1..4));
                    }
                    1 | 2 => job.evict_some(&mut rng),
                    3..8 => job.end_epoch(),
                    _ => {}
                }
            }
            job.end_input();

            // A consumer of changes with a unique key applies them by that key.
            let (sink, table) = (job.plan.nodes.last().unwrap(), &job.plan.sinks[0].table);
            let key = Some(&table.primary_key).filter(|key| !key.is_empty());
            apply(
                std::mem::take(&mut job.output),
                key.or(sink.unique_keys.first()),
            )
        };
        catch_unwind(AssertUnwindSafe(run))
            .map_err(|panic| panic.downcast_ref::<String>().cloned().unwrap_or_default())
    }

    pub(super) fn is_wrong(&self) -> bool {
        self.stream_result() != Ok(self.batch_result())
    }

    /// A wrong case with no part of its query and no step of its history to spare.
    pub(super) fn shrunk(self) -> Self {
        let subqueries = self.query.parts.iter().map(|query| Self {
            query: query.clone(),
            ..self.clone()
        });
        let shorter = (0..self.history.steps.len()).rev().map(|step| {
            let mut case = self.clone();
            case.history.steps.remove(step);
            case
        });
        let smaller = subqueries.chain(shorter).find(Self::is_wrong);
        smaller.map_or(self, Self::shrunk)
    }
}
