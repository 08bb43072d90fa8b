//! Functions that choose one of their arguments.

use flow_model::{DataType as T, Value};

use super::Engines::{Both, Streams};
use super::Family;
use crate::call::Call;
use crate::call::Param::{Any, Bool};
use crate::coercion::operator_type;
use crate::shortcut::Form;
use crate::{Expr, Result};

pub(super) const FUNCTIONS: Family = &[
    (&["CASE"], Both, case),
    (&["IF"], Streams, |c| case(c.takes(&[Bool, Any, Any])?)),
    (&["COALESCE"], Both, |c| {
        coalesce(c.takes_repeated(&[Any], Any)?)
    }),
    (&["IFNULL"], Both, |c| coalesce(c.takes(&[Any, Any])?)),
    (&["NULLIF"], Both, null_if),
    (&["GREATEST"], Both, |c| extreme(c, Value::gt)),
    (&["LEAST"], Both, |c| extreme(c, Value::lt)),
];

fn case(mut call: Call) -> Result<Expr> {
    let (branches, otherwise) = call.args.as_chunks::<2>();
    call.require(
        otherwise.len() == 1
            && branches
                .iter()
                .all(|[when, _]| matches!(when.data_type, T::Boolean | T::Null)),
    )?;
    let last = call.args.len() - 1;
    let result = call.unify_by(operator_type, |index| index % 2 == 1 || index == last)?;
    let case = call.lazy(result, move |args, row, context| {
        for [when, then] in args.as_chunks::<2>().0 {
            if when.holds(row, context)? {
                return then.eval(row, context);
            }
        }
        args[last].eval(row, context)
    })?;
    Ok(Form::Case.of(case))
}

fn coalesce(mut call: Call) -> Result<Expr> {
    let result = call.unify(|_| true)?;
    call.lazy(result, |args, row, context| {
        args.iter()
            .map(|arg| arg.eval(row, context))
            .find(|value| !matches!(value, Ok(Value::Null)))
            .unwrap_or(Ok(Value::Null))
    })
}

fn null_if(call: Call) -> Result<Expr> {
    let call = call.takes(&[Any, Any])?;
    let equal = super::call(
        "=",
        (0..2)
            .map(|index| Expr::column(index, call.type_of(index)))
            .collect(),
    )?;
    let result = call.type_of(0);
    call.lazy(result, move |args, row, context| {
        let pair = [args[0].eval(row, context)?, args[1].eval(row, context)?];
        Ok(if equal.eval(&pair, context)?.is_true() {
            Value::Null
        } else {
            pair[0].clone()
        })
    })
}

fn extreme(call: Call, better: fn(&Value, &Value) -> bool) -> Result<Expr> {
    let mut call = call.takes_repeated(&[Any], Any)?;
    let result = call.unify(|_| true)?;
    call.strict(result, move |a| best(a, better))
}

/// The best value that is not NULL.
pub(super) fn best(values: &[Value], better: fn(&Value, &Value) -> bool) -> Option<Value> {
    values
        .iter()
        .filter(|value| !value.is_null())
        .reduce(|best, value| if better(value, best) { value } else { best })
        .cloned()
}
