//! The built-in functions and operators, one module for each family.

mod arithmetic;
mod calendar;
pub mod clock;
mod collection;
mod comparison;
mod conditional;
mod date_conversion;
pub mod dialect;
mod encoding;
mod json;
mod math;
pub mod numeric;
mod printf;
mod random;
mod regex;
pub(crate) mod row_id;
pub mod source_types;
pub mod standard;
mod string;
mod variant;
pub mod windows;

use crate::call::Call;
use crate::{Expr, Result};

/// Which engines may get a `SELECT` that calls a function.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Engines {
    /// The name does not decide between the engine for queries and the engine for streams.
    Both,
    /// The engine for queries has no function of this name, so a call makes the statement a stream.
    Streams,
}

/// Function names, the engines that have them, and what binds a call to one of them.
type Family = &'static [(&'static [&'static str], Engines, fn(Call) -> Result<Expr>)];

const FAMILIES: [Family; 14] = [
    arithmetic::FUNCTIONS,
    calendar::FUNCTIONS,
    collection::FUNCTIONS,
    comparison::FUNCTIONS,
    conditional::FUNCTIONS,
    date_conversion::FUNCTIONS,
    encoding::FUNCTIONS,
    json::FUNCTIONS,
    math::FUNCTIONS,
    printf::FUNCTIONS,
    random::FUNCTIONS,
    regex::FUNCTIONS,
    string::FUNCTIONS,
    variant::FUNCTIONS,
];

/// Binds a function or operator, named in upper case: checks the types of its arguments and inserts
/// implicit casts.
///
/// Units and modes, such as the `DAY` of `EXTRACT`, are passed as string literals in upper case.
pub fn call(name: &str, args: Vec<Expr>) -> Result<Expr> {
    for (names, _, bind) in FAMILIES.into_iter().flatten() {
        if let Some(name) = names.iter().find(|known| **known == name) {
            let computing = [
                arithmetic::FUNCTIONS,
                calendar::FUNCTIONS,
                date_conversion::FUNCTIONS,
                math::FUNCTIONS,
            ];
            let uses_calendar = computing
                .into_iter()
                .flatten()
                .any(|it| it.0.contains(name));
            return bind(Call {
                uses_calendar,
                ..Call::new(name, args)
            });
        }
    }
    Err(format!("function {name} is not supported"))
}

/// Binds a function that a script declares. It is also called with NULL, and never while planning.
pub fn call_external(
    name: &str,
    args: Vec<Expr>,
    data_type: flow_model::DataType,
    body: impl Fn(&[flow_model::Value]) -> Result<flow_model::Value> + Send + Sync + 'static,
) -> Result<Expr> {
    let mut call = Call::new("CALL", args);
    call.parameters = format!(" TO {name}");
    call.lazy(data_type, move |args, row, context| {
        let mut values = Vec::with_capacity(args.len());
        for arg in args {
            values.push(arg.eval(row, context)?);
        }
        body(&values)
    })
}

/// As `expr`, but NULL in place of an error for a row that one of the `conditions` rejects.
pub fn guarded(expr: Expr, conditions: Vec<Expr>) -> Expr {
    let (data_type, is_batched) = (expr.data_type.clone(), expr.is_batched());
    let call = Call::new("GUARDED", [vec![expr], conditions].concat());
    let bound = call.lazy(data_type, move |args, row, context| {
        let is_rejected = |context: &mut crate::Context| {
            let mut results = args[1..]
                .iter()
                .map(|condition| condition.eval(row, context));
            results.any(|result| result.is_ok_and(|holds| !holds.is_true()))
        };
        // An error in a batch cannot be taken back.
        if is_batched && is_rejected(context) {
            return Ok(flow_model::Value::Null);
        }
        args[0].eval(row, context).or_else(|error| {
            is_rejected(context)
                .then_some(flow_model::Value::Null)
                .ok_or(error)
        })
    });
    bound.expect("binding checks nothing")
}

/// The names that [`call()`] accepts, sorted.
pub fn function_names() -> Vec<&'static str> {
    let mut names: Vec<_> = FAMILIES
        .into_iter()
        .flatten()
        .flat_map(|(names, ..)| *names)
        .copied()
        .collect();
    names.sort_unstable();
    names
}

/// Returns the names of the functions that the engine for queries lacks.
pub fn stream_function_names() -> impl Iterator<Item = &'static str> {
    let rows = FAMILIES.into_iter().flatten();
    rows.filter(|(_, engines, _)| *engines == Engines::Streams)
        .flat_map(|(names, ..)| names.iter().copied())
}
