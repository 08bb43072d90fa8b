//! The last step before a connector: `NOT NULL`, and updates as upserts.

use flow_model::{Changelog, Kind, Row, codec};
use flow_plan::{Operator, Plan, Sink, Table};
use hashbrown::HashSet;

use crate::event::{Body, Event, Failure};

/// Orders the changes of statements that update the same table. A row can move from one statement
/// to another, and its deletion by the first must not overtake its upsert by the second.
pub(crate) struct SharedTables {
    /// The first sink of the same table, for each sink that shares its table.
    first_sinks: Vec<Option<usize>>,
    /// The first sink, the origin and the row of each change in the current batch.
    held: Vec<(usize, usize, Row)>,
}

impl SharedTables {
    pub(crate) fn new(plan: &Plan) -> Self {
        let updates = |sink| {
            let mut nodes = plan.nodes.iter();
            nodes.any(|node| node.updates && node.operator == Operator::Sink(sink))
        };
        let first_sink = |sink: &Sink| {
            let all = 0..plan.sinks.len();
            let same: Vec<_> = all
                .filter(|other| is_same_table(&sink.table, &plan.sinks[*other].table))
                .collect();
            let is_shared = sink.changelog == Changelog::Upsert
                && same.len() > 1
                && same.iter().copied().any(updates);
            is_shared.then(|| same[0])
        };
        Self {
            first_sinks: plan.sinks.iter().map(first_sink).collect(),
            held: Vec::new(),
        }
    }

    pub(crate) fn shares(&self, sink: usize) -> bool {
        self.first_sinks[sink].is_some()
    }

    /// Keeps the rows of a sink that [shares](Self::shares) its table, each with its origin.
    pub(crate) fn hold(&mut self, sink: usize, rows: impl Iterator<Item = (usize, Row)>) {
        let first = self.first_sinks[sink].unwrap_or(sink);
        self.held
            .extend(rows.map(|(origin, row)| (first, origin, row)));
    }

    /// Ends a batch. Of the changes that one input row has caused, the deletions come first.
    pub(crate) fn release(&mut self, outputs: &mut [Vec<Row>]) {
        self.held
            .sort_by_key(|(_, origin, row)| (*origin, row.kind.adds()));
        for (sink, _, row) in self.held.drain(..) {
            outputs[sink].push(row);
        }
    }
}

fn is_same_table(a: &Table, b: &Table) -> bool {
    (&a.name, &a.options, &a.columns, &a.primary_key)
        == (&b.name, &b.options, &b.columns, &b.primary_key)
}

/// `updates` says whether the input may retract rows. `origins` gets the origin of each new row.
pub(crate) fn write(
    sink: &Sink,
    updates: bool,
    events: Vec<Event>,
    output: &mut Vec<Row>,
    mut origins: Option<&mut Vec<usize>>,
) -> Result<(), Failure> {
    let is_upsert = sink.changelog == Changelog::Upsert;
    output.reserve(events.len());
    if !is_upsert && origins.is_none() && sink.table.columns.iter().all(|column| column.nullable) {
        output.extend(events.into_iter().filter_map(|event| match event.body {
            Body::Row(row) => Some(row),
            Body::Watermark(_) => None,
        }));
        return Ok(());
    }

    // The origin of the current run of rows, and where that run starts in `output`.
    let (mut origin, mut start) = (0, output.len());
    let mut finish = |origin, start: usize, output: &mut Vec<Row>| {
        if is_upsert && updates {
            keep_last_of_each_key(&sink.table.primary_key, output, start);
        }
        if let Some(origins) = &mut origins {
            origins.extend(std::iter::repeat_n(origin, output.len() - start));
        }
        let mut rows = output[start..].iter();
        rows.try_for_each(|row| check_nulls(&sink.table, is_upsert, row))
            .map_err(|cause| (origin, cause))
    };

    for event in events {
        let Body::Row(mut row) = event.body else {
            continue;
        };
        if event.origin != origin {
            finish(origin, start, output)?;
            (origin, start) = (event.origin, output.len());
        }
        if is_upsert && !row.kind.adds() {
            row.kind = Kind::Delete;
        }
        output.push(row);
    }
    finish(origin, start, output)
}

/// One input change gives each key one change: an update that keeps its key needs no tombstone.
fn keep_last_of_each_key(key: &[usize], output: &mut Vec<Row>, start: usize) {
    match &output[start..] {
        [] | [_] => {}
        [first, second] => {
            if key
                .iter()
                .all(|column| first.values[*column] == second.values[*column])
            {
                output.remove(start);
            }
        }
        // The places of a top-N come in ascending order.
        rows if rows.is_sorted_by(|a, b| precedes(key, a, b)) => {}
        rows => {
            let mut later = HashSet::with_capacity(rows.len());
            let is_last = rows.iter().rev().map(|row| {
                let mut bytes = Vec::new();
                for column in key {
                    codec::put(&mut bytes, &row.values[*column]);
                }
                later.insert(bytes)
            });
            let mut is_last: Vec<_> = is_last.collect();
            output
                .extract_if(start.., |_| is_last.pop() == Some(false))
                .for_each(drop);
        }
    }
}

fn precedes(key: &[usize], a: &Row, b: &Row) -> bool {
    let [a, b] = [a, b].map(|row| key.iter().map(|column| &row.values[*column]));
    a.lt(b)
}

fn check_nulls(table: &Table, is_upsert: bool, row: &Row) -> Result<(), String> {
    // A deletion may have only its key.
    let is_written = |index| row.kind.adds() || !is_upsert || table.primary_key.contains(&index);
    for (index, (column, value)) in table.columns.iter().zip(&row.values).enumerate() {
        if !column.nullable && value.is_null() && is_written(index) {
            return Err(format!(
                "column `{}` of table `{}` is NOT NULL, but the value is NULL; SET 'table.exec.sink.not-null-enforcer' = 'DROP' skips such rows",
                column.name, table.name
            ));
        }
    }
    Ok(())
}
