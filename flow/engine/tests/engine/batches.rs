//! Functions that are called for many rows at once.

use std::sync::{Arc, Mutex};

use flow_model::{DataType, Kind, Row, Value, Zone};
use flow_sql::{
    BatchFunction, BatchResult, BoundFunction, FlinkCall, FunctionBody, FunctionDefinition,
    FunctionType,
};

use crate::job::{ByKey, Job, TABLES, row};

/// Adds the number of earlier batches, times 100, to its argument. It keeps the size of each batch.
#[derive(Clone, Default)]
struct Stamp(Arc<Mutex<Vec<usize>>>);

impl BatchFunction for Stamp {
    fn call(&self, count: usize, arguments: &[Value]) -> BatchResult {
        let mut sizes = self.0.lock().unwrap();
        let stamp = sizes.len() as i64 * 100;
        sizes.push(count);
        Ok(arguments
            .iter()
            .map(|it| Value::Int(it.as_int() + stamp))
            .collect())
    }

    fn is_deterministic(&self) -> bool {
        false
    }
}

impl flow_sql::Functions for Stamp {
    fn define(&self, _: &FunctionDefinition) -> Result<FunctionBody, String> {
        Err("no code".to_owned())
    }

    fn bind(&self, _: &FlinkCall<'_>) -> Result<Option<BoundFunction>, String> {
        Ok(Some(BoundFunction {
            parameters: vec![FunctionType::parse("INT")?],
            result: DataType::Int,
            is_table: false,
            body: Arc::new(self.clone()),
        }))
    }
}

fn start(query: &str) -> (Job, Stamp) {
    let (script, stamp) = (
        format!("{TABLES} CREATE FUNCTION f AS 'F'; {query}"),
        Stamp::default(),
    );
    let plan = flow_sql::plan(&script, Zone::UTC, &ByKey, Some(&stamp), None);
    (Job::of_plan(plan.unwrap()), stamp)
}

#[test]
fn each_call_is_one_batch_of_the_rows_that_reach_it() {
    let (mut job, stamp) = start("SELECT IF(v > 2, f(f(v)), k) FROM a WHERE v > 0 AND f(v) > 1");
    job.push("a", &Vec::from_iter((0..5).map(|v| row(7, v, v))));
    assert_eq!(job.take(), ["+I[7]", "+I[303]", "+I[304]"]);
    assert_eq!(*stamp.0.lock().unwrap(), [4, 2, 2]);
}

#[test]
fn a_random_condition_is_drawn_once_for_each_row() {
    let (mut job, stamp) = start("SELECT IF(RAND() < 0.5, f(v), 0) FROM a");
    job.push("a", &vec![row(0, 1, 0); 100]);
    let called = job.take().iter().filter(|row| *row == "+I[1]").count();
    assert_eq!(*stamp.0.lock().unwrap(), [called]);
}

#[test]
fn a_retraction_has_the_result_that_its_row_had() {
    let (mut job, _) = start("SELECT SUM(f(v)) FROM u");
    job.push("u", &[row(1, 1, 0), row(2, 2, 0)]);
    job.restart(1);
    job.push(
        "u",
        &[Row {
            kind: Kind::Delete,
            ..row(1, 1, 0)
        }],
    );
    assert_eq!(job.take().last().unwrap(), "+U[2]");
}
