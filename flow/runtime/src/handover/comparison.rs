//! Compares the muted results of a replay with what Flink wrote, as tables and on disk.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use flow_connect::tables::location;
use flow_connector_api::table::Context;
use flow_engine::Store;
use flow_model::{Changelog, Kind, Row, Value, codec, print_row};
use flow_plan::{Plan, Table};
use flow_state::{LocalStore, MemoryBudget, Result};

use super::assessment::{Assessment, Boundary};
use super::{Doubts, written};
use crate::job::Control;

const EXAMPLE_CHARS_MAX: usize = 300;
/// Floating-point sums depend on the order of their terms, so about ten digits are compared.
const IGNORED_MANTISSA_BITS: u32 = 20;

/// The engine that produced a row.
#[derive(Clone, Copy)]
enum Side {
    Replay,
    Flink,
}

/// How the rows of a sink are compared.
struct Compared {
    /// The first sink of the same table.
    table: usize,
    columns: Vec<usize>,
    /// CSV writes NULL as it writes the empty string.
    is_csv: bool,
}

/// Collects the rows of both engines in a temporary store, to find those that differ.
pub(crate) struct Comparison {
    plan: Arc<Plan>,
    sinks: Vec<Option<Compared>>,
    /// By table and row, or by its primary key: for each [`Side`], a count and the row.
    store: LocalStore,
}

/// The rows that only one side has.
#[derive(Default)]
struct Surplus {
    rows: i64,
    example: Option<Value>,
}

impl Comparison {
    /// Each sink that cannot be compared adds a doubt.
    pub(crate) fn new(
        plan: &Arc<Plan>,
        assessment: &Assessment,
        doubts: &mut Doubts,
    ) -> Result<Self> {
        let mut sinks = Vec::new();
        for table in plan.sinks.iter().map(|sink| &sink.table) {
            let is_same = |other: &usize| location(&plan.sinks[*other].table) == location(table);
            let writers = Vec::from_iter((0..plan.sinks.len()).filter(is_same));
            let is_known = |sink: &usize| {
                plan.sinks[*sink].table == *table
                    && (!assessment.derivations[*sink].waits_for_watermark
                        || matches!(assessment.boundaries[*sink], Boundary::Time(..)))
            };
            let is_stable = |column: &usize| {
                let mut derivations = writers.iter().map(|sink| &assessment.derivations[*sink]);
                table.columns[*column].metadata.is_none()
                    && !derivations.any(|it| it.volatile_columns.contains(column))
            };

            let is_comparable = written::is_readable(table) && writers.iter().all(is_known);
            if !is_comparable {
                doubts.add(format!(
                    "the rows of `{}` cannot be compared with Flink's",
                    table.name
                ));
            }
            sinks.push(is_comparable.then(|| {
                Compared {
                    table: writers[0],
                    columns: (0..table.columns.len()).filter(is_stable).collect(),
                    is_csv: table
                        .options
                        .iter()
                        .any(|(key, value)| key.ends_with("format") && value == "csv"),
                }
            }));
        }
        Ok(Self {
            plan: Arc::clone(plan),
            sinks,
            store: LocalStore::temporary(MemoryBudget::SCRATCH)?,
        })
    }

    pub(super) fn add_replayed(&self, sink: usize, rows: &[Row]) -> Result<()> {
        self.add(Side::Replay, sink, rows)
    }

    /// Reads the sinks. Each that differs from the replay adds a doubt.
    pub(crate) fn finish(
        &self,
        context: &Context,
        control: &Control,
        doubts: &mut Doubts,
    ) -> Result<()> {
        for (index, (sink, compared)) in self.plan.sinks.iter().zip(&self.sinks).enumerate() {
            if let Some(compared) = compared.as_ref().filter(|it| it.table == index) {
                written::read(sink, context, control, &mut |rows| {
                    self.add(Side::Flink, index, &rows)
                })
                .map_err(|error| error.in_table(&sink.table.name))?;
                self.judge(&sink.table, compared, doubts)?;
            }
        }
        Ok(())
    }

    fn add(&self, side: Side, sink: usize, rows: &[Row]) -> Result<()> {
        let Some(compared) = self.sinks[sink].as_ref().filter(|_| !rows.is_empty()) else {
            return Ok(());
        };
        let sink = &self.plan.sinks[sink];
        let is_upsert = sink.changelog == Changelog::Upsert;
        let key_columns = if is_upsert {
            &sink.table.primary_key
        } else {
            &compared.columns
        };

        let mut changed = BTreeMap::new();
        for row in rows {
            let mut key = compared.table.to_be_bytes().to_vec();
            for column in key_columns {
                codec::put(&mut key, &compared.normalize(&row.values[*column]));
            }
            let entry = match changed.entry(key) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    let stored = self.store.get(entry.key()).map_err(|error| error.0)?;
                    entry.insert(decode(&stored.unwrap_or_default()))
                }
            };

            let [count, values] = &mut entry[side as usize];
            *count = Value::Int(if is_upsert {
                row.kind.adds().into()
            } else {
                count.as_int() + row.kind.weight()
            });
            *values = compared
                .columns
                .iter()
                .map(|column| row.values[*column].clone())
                .collect();
        }

        let encoded = Vec::from_iter(
            changed
                .iter()
                .map(|(key, entry)| (key, codec::to_bytes(entry.as_flattened()))),
        );
        self.store.write(
            encoded
                .iter()
                .map(|(key, value)| (&key[..], Some(&value[..]))),
            None,
        )
    }

    fn judge(&self, table: &Table, compared: &Compared, doubts: &mut Doubts) -> Result<()> {
        let (mut equal, mut surpluses) = (0, <[Surplus; 2]>::default());
        let [from, to] = [compared.table, compared.table + 1].map(usize::to_be_bytes);
        let mut visit = |_: &[u8], entry: &[u8]| {
            let sides = decode(entry);
            let [ours, theirs] = sides
                .each_ref()
                .map(|[_, row]| codec::to_bytes(&[compared.normalize(row)]));
            let common = if ours == theirs {
                sides[0][0].as_int().min(sides[1][0].as_int())
            } else {
                0
            };
            equal += common.abs();
            for (surplus, [count, row]) in surpluses.iter_mut().zip(sides) {
                if count.as_int() != common {
                    surplus.rows += (count.as_int() - common).abs();
                    surplus.example.get_or_insert(row);
                }
            }
            true
        };
        self.store
            .scan(&from, &to, &mut visit)
            .map_err(|error| error.0)?;

        let name = &table.name;
        if surpluses.iter().all(|surplus| surplus.rows == 0) {
            tracing::info!("verified `{name}`: the replay gives the {equal} rows that Flink wrote");
        }
        for (surplus, side) in surpluses.into_iter().zip(["the replay", "Flink"]) {
            if let Some(example) = surplus.example {
                let types = compared
                    .columns
                    .iter()
                    .map(|column| &table.columns[*column].data_type);
                let mut text = Vec::new();
                let row = Row {
                    kind: Kind::Insert,
                    values: example.as_list().to_vec(),
                };
                print_row(&mut text, &row, types);
                doubts.add(format!(
                    "`{name}` has {equal} equal rows, and {} that only {side} gives, such as {:.EXAMPLE_CHARS_MAX$}",
                    surplus.rows,
                    String::from_utf8_lossy(&text)
                ));
            }
        }
        Ok(())
    }
}

impl Compared {
    fn normalize(&self, value: &Value) -> Value {
        match value {
            Value::String(text) if self.is_csv && text.is_empty() => Value::Null,
            Value::Double(number) if number.is_finite() => {
                let rounded = number.to_bits() + (1 << (IGNORED_MANTISSA_BITS - 1));
                Value::Double(f64::from_bits(
                    rounded >> IGNORED_MANTISSA_BITS << IGNORED_MANTISSA_BITS,
                ))
            }
            Value::List(values) => values.iter().map(|it| self.normalize(it)).collect(),
            Value::Map(entries) => {
                let entries = entries
                    .iter()
                    .map(|(key, value)| (key.clone(), self.normalize(value)));
                let mut entries = Vec::from_iter(entries);
                entries.sort_by_cached_key(|(key, _)| codec::to_bytes(std::slice::from_ref(key)));
                Value::Map(entries.into())
            }
            other => other.clone(),
        }
    }
}

/// Decodes a stored entry; an empty one means that neither side has the row.
fn decode(mut entry: &[u8]) -> [[Value; 2]; 2] {
    [(); 2]
        .map(|()| [Value::Int(0), Value::Null].map(|none| codec::take(&mut entry).unwrap_or(none)))
}
