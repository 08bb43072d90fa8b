//! The arguments of an aggregate function that the user wrote.
//!
//! They are packed into one ROW, by a call that also carries the function to its operator.

use flow_model::aggregation::SharedFunction;
use flow_model::{DataType, Field};

use crate::call::Call;
use crate::{Expr, ExprKind, Result};

/// Packs the arguments of the function with this identifier, whose results have the type `result`.
pub fn aggregate_arguments(
    identifier: &str,
    args: Vec<Expr>,
    result: &DataType,
    function: SharedFunction,
) -> Result<Expr> {
    let fields = args.iter().enumerate();
    let fields = fields.map(|(index, arg)| Field::new(index.to_string(), arg.data_type.clone()));
    let row = DataType::Row(fields.collect());

    let mut call = Call::new("UDAF", args);
    // The engine stores more for a function that cannot retract.
    let retracts = if function.retracts() { " RETRACT" } else { "" };
    call.parameters = format!(" TO {identifier} {result} {}{retracts}", function.layout());
    let mut expr = call.lazy(row, |args, row, context| {
        args.iter().map(|arg| arg.eval(row, context)).collect()
    })?;
    if let ExprKind::Call(bound, _) = &mut expr.kind {
        bound.aggregate = Some(function);
    }
    Ok(expr)
}

impl Expr {
    /// The function whose [arguments](aggregate_arguments) it computes.
    pub fn aggregate_function(&self) -> Option<&SharedFunction> {
        let ExprKind::Call(function, args) = &self.kind else {
            return None;
        };
        let inner = || args.iter().find_map(Self::aggregate_function);
        function.aggregate.as_ref().or_else(inner)
    }
}
