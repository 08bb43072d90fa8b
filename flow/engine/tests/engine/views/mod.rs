//! Statements with PostgreSQL's semantics, which are maintained by the net change of each commit.

mod costs;
mod transactions;
mod values;

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_engine::InputState;
use flow_model::{Changelog, DataType, Kind, Options, Row, Value, Zone, codec, print_value};
use flow_plan::{Plan, Table};
use flow_sql::{Access, Catalog, Connectors, InCluster, LookupError};

use crate::job::Job;

const NUMBERS: &str = "a INT, b INT";

/// A cluster in which each name is a captured table with these columns behind its `id`, except that
/// `events` has only insertions.
struct Cluster {
    columns: String,
    options: String,
}

impl Catalog for Cluster {
    fn table(&self, _: Option<&str>, name: &str, _: Access) -> Result<Option<String>, LookupError> {
        let Self { columns, options } = self;
        Ok(Some(match name {
            "events" => format!("CREATE TABLE events (id INT, {columns})"),
            _ => format!(
                "CREATE TABLE {name} (id INT PRIMARY KEY NOT ENFORCED, {columns}) WITH ('format' = 'debezium-json'{options})"
            ),
        }))
    }

    fn registry(&self) -> Result<Option<String>, String> {
        Ok(None)
    }
}

impl Connectors for Cluster {
    fn source(&self, table: &Table) -> Result<Changelog, String> {
        crate::job::ByKey.source(table)
    }

    fn sink(&self, table: &Table) -> Result<Changelog, String> {
        Ok(match table.options.get("connector") {
            Some("upsert-kafka") => Changelog::Upsert,
            _ => Changelog::Retract,
        })
    }

    fn metadata(&self, _: &Options, _: &str, _: bool) -> Result<DataType, String> {
        Ok(DataType::BigInt)
    }
}

impl Cluster {
    fn new(columns: &str) -> Self {
        Self {
            columns: columns.to_owned(),
            options: String::new(),
        }
    }

    fn plan(self, query: &str) -> Result<Plan, String> {
        self.plan_script(&format!("CREATE TABLE v AS {query}"))
    }

    fn plan_script(self, script: &str) -> Result<Plan, String> {
        let own = Arc::new(self);
        let cluster = InCluster {
            catalog: own.clone(),
            result_table: None,
        };
        flow_sql::plan(script, Zone::UTC, &*own, None, Some(cluster))
            .map_err(|errors| errors[0].message.clone())
    }
}

/// A job, and the table that a reader makes of its output.
struct View {
    job: Job,
    /// The text and the copies of each row, by its key.
    table: BTreeMap<Vec<u8>, (String, i64)>,
}

impl View {
    fn new(columns: &str, query: &str) -> Self {
        let plan = Cluster::new(columns).plan(query).expect(query);
        assert!(plan.is_view(0), "{query}");
        Self::of_plan(plan)
    }

    fn of_plan(plan: Plan) -> Self {
        Self {
            job: Job::of_plan(plan),
            table: BTreeMap::new(),
        }
    }

    /// Inserts or updates a row. Without values, it deletes the row by its key alone.
    fn set(&mut self, table: &str, id: i64, values: &[Value]) {
        let kind = if values.is_empty() {
            Kind::Delete
        } else {
            Kind::Insert
        };
        let mut values = [&[id.into()], values].concat();
        values.resize(self.job.plan.sources[0].table.columns.len(), Value::Null);
        self.job.push(table, &[Row { kind, values }]);
    }

    /// Ends a commit, and returns the rows.
    fn commit(&mut self) -> String {
        self.commit_with(|_| ())
    }

    fn commit_with(&mut self, mut between_slices: impl FnMut(&mut Job)) -> String {
        self.job.engine.set_input(InputState::CaughtUp);
        self.job.end_epoch();
        while !self.job.engine.is_settled() {
            between_slices(&mut self.job);
            self.job.engine.resume(0).unwrap();
            self.job.end_epoch();
        }
        assert!(!self.job.engine.is_partial() && !self.job.engine.is_releasing());
        self.rows()
    }

    fn rows(&mut self) -> String {
        let (plan, mut rows) = (&self.job.plan, Vec::new());
        for row in self.job.output.drain(..) {
            let cells =
                row.values
                    .iter()
                    .zip(&plan.sinks[0].table.columns)
                    .map(|(value, column)| {
                        let mut text = Vec::new();
                        print_value(&mut text, value, &column.data_type);
                        String::from_utf8(text).unwrap()
                    });
            let text = Vec::from_iter(cells).join(",");
            if let Some(key) = plan.result_key(0) {
                let key = Vec::from_iter(key.iter().map(|at| row.values[*at].clone()));
                self.table
                    .insert(codec::to_bytes(&key), (text, row.kind.adds().into()));
            } else {
                let (_, copies) = self
                    .table
                    .entry(codec::to_bytes(&row.values))
                    .or_insert((text, 0));
                *copies += row.kind.weight();
                assert!(*copies >= 0, "{row:?} is absent");
            }
        }
        self.table.retain(|_, (_, copies)| *copies > 0);
        for (text, copies) in self.table.values() {
            rows.extend(std::iter::repeat_n(text.as_str(), *copies as usize));
        }
        rows.sort_unstable();
        rows.join(" ")
    }
}
