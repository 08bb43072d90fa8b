//! Fast paths for comparisons and `CASE`. They avoid a call that returns a value, because moving a
//! value that was just written costs more CPU time than evaluating such an expression.

use std::cmp::Ordering;

use flow_model::Value;

use crate::{Context, Expr, ExprKind, Result};

/// What a function computes, if there is a shortcut for it.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum Form {
    Other,
    /// The results for less, equal, greater and unordered.
    Comparison([bool; 4]),
    In,
    /// `AND` or `OR`, with the operand that decides it.
    Connective(bool),
    Case,
}

impl Form {
    pub(crate) fn comparison(holds: impl Fn(Option<Ordering>) -> bool) -> Self {
        use Ordering::{Equal, Greater, Less};
        Self::Comparison([Some(Less), Some(Equal), Some(Greater), None].map(holds))
    }

    /// Marks a call.
    pub(crate) fn of(self, mut call: Expr) -> Expr {
        if let ExprKind::Call(function, _) = &mut call.kind {
            function.form = self;
        }
        call
    }

    /// The result, if the arguments that it needs can be borrowed.
    fn result<'a>(self, args: &'a [Expr], row: &'a [Value]) -> Option<&'a Value> {
        let mut is_unknown = false;
        let truth = match self {
            Self::Other => return None,
            Self::Comparison(results) => {
                let order = match (args[0].borrowed(row)?, args[1].borrowed(row)?) {
                    (Value::Int(a), Value::Int(b)) => Some(a.cmp(b)),
                    (Value::Null, _) | (_, Value::Null) => return Some(&Value::Null),
                    (a, b) => a.partial_cmp(b),
                };
                results[order.map_or(3, |order| (order as i8 + 1) as usize)]
            }
            Self::In => {
                let needle = args[0].borrowed(row)?;
                for item in &args[1..] {
                    match equals(needle, item.borrowed(row)?) {
                        Some(true) => return Some(boolean(true)),
                        other => is_unknown |= other.is_none(),
                    }
                }
                false
            }
            Self::Connective(decisive) => {
                for arg in args {
                    match arg.tested(row)? {
                        Value::Bool(value) if *value == decisive => return Some(boolean(decisive)),
                        other => is_unknown |= other.is_null(),
                    }
                }
                !decisive
            }
            Self::Case => {
                for [when, then] in args.as_chunks().0 {
                    if when.tested(row)?.is_true() {
                        return then.borrowed(row);
                    }
                }
                return args.last()?.borrowed(row);
            }
        };
        Some(if is_unknown {
            &Value::Null
        } else {
            boolean(truth)
        })
    }
}

#[inline]
fn boolean(truth: bool) -> &'static Value {
    if truth {
        &Value::Bool(true)
    } else {
        &Value::Bool(false)
    }
}

/// `None` is unknown.
#[inline]
pub(crate) fn equals(a: &Value, b: &Value) -> Option<bool> {
    match (a, b) {
        (Value::Int(a), Value::Int(b)) => Some(a == b),
        (Value::Null, _) | (_, Value::Null) => None,
        _ => Some(a == b),
    }
}

impl Expr {
    /// The value, if it is a literal, a column or a column's field, or follows from comparing and
    /// choosing among those.
    #[inline(always)]
    pub fn borrowed<'a>(&'a self, row: &'a [Value]) -> Option<&'a Value> {
        match &self.kind {
            ExprKind::Call(function, _) if matches!(function.form, Form::Other) => None,
            ExprKind::Call(function, args) => function.form.result(args, row),
            _ => self.stored(row),
        }
    }

    /// The value, if it is a literal, a column or a column's field.
    #[inline(always)]
    pub(crate) fn stored<'a>(&'a self, row: &'a [Value]) -> Option<&'a Value> {
        match &self.kind {
            ExprKind::Column(index) => Some(&row[*index]),
            ExprKind::Literal(value) => Some(value),
            ExprKind::Field(parent, index) => match parent.kind {
                ExprKind::Column(column) => {
                    Some(row[column].as_list().get(*index).unwrap_or(&Value::Null))
                }
                _ => None,
            },
            ExprKind::Call(..) => None,
        }
    }

    /// As [`Self::borrowed`], without a call if it compares an integer with a constant.
    #[inline(always)]
    pub fn tested<'a>(&'a self, row: &'a [Value]) -> Option<&'a Value> {
        if let ExprKind::Call(function, args) = &self.kind
            && let (Form::Comparison(results), [left, right]) = (&function.form, &args[..])
            && let ExprKind::Literal(Value::Int(constant)) = &right.kind
            && let Some(Value::Int(value)) = left.stored(row)
        {
            return Some(boolean(results[(value.cmp(constant) as i8 + 1) as usize]));
        }
        self.borrowed(row)
    }

    /// Passes the value to `apply`, without a copy.
    #[inline(always)]
    pub fn with<R>(
        &self,
        row: &[Value],
        context: &mut Context,
        apply: impl FnOnce(&Value, &mut Context) -> Result<R>,
    ) -> Result<R> {
        let computed;
        let value = match self.borrowed(row) {
            Some(value) => value,
            None => {
                computed = self.eval(row, context);
                computed.as_ref().map_err(String::clone)?
            }
        };
        apply(value, context)
    }

    /// Whether the value is TRUE.
    #[inline(always)]
    pub fn holds(&self, row: &[Value], context: &mut Context) -> Result<bool> {
        match self.tested(row) {
            Some(value) => Ok(value.is_true()),
            None => self.eval(row, context).map(|value| value.is_true()),
        }
    }
}
