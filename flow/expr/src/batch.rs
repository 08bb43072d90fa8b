//! Functions that are called for many rows at once.
//!
//! An expression is evaluated for each row until it needs a call whose result is not known. Those
//! calls are then made together, and their rows are evaluated again. So a call behind `CASE` or
//! `AND` is made only for the rows that reach it, and once for each.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use flow_model::aggregation::SharedFunction;
use flow_model::{DataType, Value};

use crate::call::Call;
use crate::{Context, Expr, ExprKind, Function, Result};

/// The name of a call whose result may differ for equal arguments.
pub const VOLATILE_UDF: &str = "VOLATILE_UDF";

/// Other functions whose result for a row must be remembered.
const UNREPEATABLE: [&str; 4] = ["RAND", "RAND_INTEGER", "UUID", "CALL"];

/// A value for each row, or the index of a row that failed and the cause.
pub type BatchResult = Result<Vec<Value>, (usize, String)>;

/// A function for which each call is expensive, but each further row is not.
pub trait BatchFunction: Send + Sync {
    /// Computes `count` rows, whose arguments follow each other.
    fn call(&self, count: usize, arguments: &[Value]) -> BatchResult;

    /// Whether equal arguments give equal results.
    fn is_deterministic(&self) -> bool;

    /// Returns it as an aggregate function, if it is one.
    fn into_aggregate(self: Arc<Self>) -> Option<SharedFunction> {
        None
    }
}

/// Binds such a function. It is also called with NULL, and never while planning.
pub fn call_batched(
    identifier: &str,
    args: Vec<Expr>,
    data_type: DataType,
    function: Arc<dyn BatchFunction>,
) -> Result<Expr> {
    let mut call = Call::new(
        if function.is_deterministic() {
            "UDF"
        } else {
            VOLATILE_UDF
        },
        args,
    );
    call.parameters = format!(" TO {identifier}");
    let single = Arc::clone(&function);
    let mut expr = call.nullable(data_type, 0, move |values| {
        Ok(single.call(1, values).map_err(|(_, cause)| cause)?.pop())
    })?;
    if let ExprKind::Call(bound, _) = &mut expr.kind {
        bound.batched = Some(function);
    }
    Ok(expr)
}

/// A row of a batch.
pub struct BatchRow<'a> {
    /// Its columns.
    pub values: &'a [Value],
    /// The watermark when it arrived.
    pub watermark: i64,
}

/// A call in an expression whose results are remembered.
struct Site {
    function: Option<Arc<dyn BatchFunction>>,
    /// The results of the call, by row.
    results: Vec<Option<Value>>,
    waiting: Vec<usize>,
    /// The arguments of the waiting rows.
    arguments: Vec<Value>,
}

/// The calls and results that the repeated evaluations of one batch share.
#[derive(Default)]
struct Replay {
    sites: Vec<Site>,
    row: usize,
    /// Whether that row has reached a call without a result, which voids the rest of its
    /// evaluation.
    is_waiting: bool,
}

impl Replay {
    fn make_calls(&mut self) -> Result<(), (usize, String)> {
        for site in self.sites.iter_mut().filter(|it| !it.waiting.is_empty()) {
            let function = site.function.as_ref().expect("rows wait only for batches");
            let results = function.call(site.waiting.len(), &site.arguments);
            let results = results.map_err(|(index, cause)| (site.waiting[index], cause))?;
            assert_eq!(results.len(), site.waiting.len(), "each row has a result");
            for (row, result) in site.waiting.drain(..).zip(results) {
                site.results[row] = Some(result);
            }
            site.arguments.clear();
        }
        Ok(())
    }
}

fn lock(replay: &Mutex<Replay>) -> MutexGuard<'_, Replay> {
    replay.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes each call in `expr` that must not be repeated a site of `replay`.
fn attach(expr: &mut Expr, replay: &Arc<Mutex<Replay>>, rows: usize) {
    expr.children_mut()
        .iter_mut()
        .for_each(|child| attach(child, replay, rows));
    let ExprKind::Call(function, _) = &mut expr.kind else {
        return;
    };
    let is_batched = function.batched.is_some();
    if !is_batched && !UNREPEATABLE.contains(&function.name) {
        return;
    }

    let site = lock(replay).sites.len();
    lock(replay).sites.push(Site {
        function: function.batched.clone(),
        results: vec![None; rows],
        waiting: Vec::new(),
        arguments: Vec::new(),
    });
    let (replay, body) = (Arc::clone(replay), Arc::clone(&function.body));
    function.body = Arc::new(move |args, values, context| {
        let state = lock(&replay);
        let row = state.row;
        if let Some(result) = &state.sites[site].results[row] {
            return Ok(result.clone());
        }
        drop(state);

        if !is_batched {
            let result = body(args, values, context)?;
            let mut state = lock(&replay);
            state.sites[site].results[row] = (!state.is_waiting).then(|| result.clone());
            return Ok(result);
        }

        let arguments = args.iter().map(|arg| arg.eval(values, context));
        let arguments = arguments.collect::<Result<Vec<_>>>()?;
        let mut state = lock(&replay);
        if !std::mem::replace(&mut state.is_waiting, true) {
            state.sites[site].waiting.push(row);
            state.sites[site].arguments.extend(arguments);
        }
        Err(String::new())
    });
}

const WATERMARK: &str = "CURRENT_WATERMARK";

impl Expr {
    /// Whether it calls a [`BatchFunction`].
    pub fn is_batched(&self) -> bool {
        matches!(&self.kind, ExprKind::Call(function, _) if function.batched.is_some())
            || self.children().iter().any(Self::is_batched)
    }

    /// Whether its value depends on the watermark.
    pub fn reads_watermark(&self) -> bool {
        matches!(&self.kind, ExprKind::Call(function, _) if function.name == WATERMARK)
            || self.children().iter().any(Self::reads_watermark)
    }

    /// Whether its value depends neither on other rows nor on the watermark, so that any thread can
    /// compute it at any time.
    pub fn is_isolated(&self) -> bool {
        let is_tied = |function: &Function| {
            function.batched.is_some()
                || function.aggregate.is_some()
                || function.name == WATERMARK
                || UNREPEATABLE.contains(&function.name)
        };
        !matches!(&self.kind, ExprKind::Call(function, _) if is_tied(function))
            && self.children().iter().all(Self::is_isolated)
    }

    /// The value for each row.
    pub fn eval_batch(&self, rows: &[BatchRow<'_>], context: &mut Context) -> BatchResult {
        let (mut expr, replay) = (self.clone(), Arc::default());
        attach(&mut expr, &replay, rows.len());

        let (mut results, mut open) =
            (vec![Value::Null; rows.len()], Vec::from_iter(0..rows.len()));
        while !open.is_empty() {
            for row in std::mem::take(&mut open) {
                lock(&replay).row = row;
                context.watermark = rows[row].watermark;
                let result = expr.eval(rows[row].values, context);
                if std::mem::take(&mut lock(&replay).is_waiting) {
                    open.push(row);
                } else {
                    results[row] = result.map_err(|cause| (row, cause))?;
                }
            }
            lock(&replay).make_calls()?;
        }
        Ok(results)
    }
}
