//! The comparisons of columns with constants that a query's filters imply.

use datafusion::arrow::datatypes::Schema;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use datafusion::scalar::ScalarValue;
use flow_model::{Timestamp, Value};

/// Holds for every row that a query needs, and maybe for others. Values have the types of their
/// columns.
#[derive(Clone, Debug)]
pub enum Predicate {
    /// A column is equal to one of these values.
    OneOf(usize, Vec<Value>),
    /// A column has this value or a greater one.
    AtLeast(usize, Value),
    /// A column has this value or a lesser one.
    AtMost(usize, Value),
    /// All of these hold. Without any, every row may be needed.
    All(Vec<Predicate>),
    /// One of these holds.
    Any(Vec<Predicate>),
}

impl Predicate {
    /// What a filter implies. The optimizer has resolved `NOT` and `BETWEEN`, put columns on the
    /// left, and cast literals to their types.
    pub(crate) fn implied_by(filter: &Expr, schema: &Schema) -> Self {
        Self::of(filter, schema).unwrap_or(Self::All(Vec::new()))
    }

    fn of(filter: &Expr, schema: &Schema) -> Option<Self> {
        let column = |expr: &Expr| schema.index_of(&expr.try_as_col()?.name).ok();
        let BinaryExpr { left, op, right } = match filter {
            Expr::BinaryExpr(binary) => binary,
            Expr::InList(list) => {
                let values = list.list.iter().map(literal).collect::<Option<_>>()?;
                return match list.negated {
                    true => Self::none_of(column(&list.expr)?, values),
                    false => Some(Self::OneOf(column(&list.expr)?, values)),
                };
            }
            _ => return None,
        };

        let both = || [left, right].map(|side| Self::implied_by(side, schema));
        let bound = |step: i64| {
            Some(match literal(right)? {
                Value::Int(value) => Value::Int(value.saturating_add(step)),
                other => other,
            })
        };
        Some(match op {
            Operator::And => Self::All(both().into()),
            Operator::Or => match both() {
                [Self::OneOf(a, left), Self::OneOf(b, right)] if a == b => {
                    Self::OneOf(a, [left, right].concat())
                }
                both => Self::Any(both.into()),
            },
            Operator::Eq => Self::OneOf(column(left)?, vec![literal(right)?]),
            Operator::NotEq => Self::none_of(column(left)?, vec![literal(right)?])?,
            Operator::Gt => Self::AtLeast(column(left)?, bound(1)?),
            Operator::GtEq => Self::AtLeast(column(left)?, bound(0)?),
            Operator::Lt => Self::AtMost(column(left)?, bound(-1)?),
            Operator::LtEq => Self::AtMost(column(left)?, bound(0)?),
            _ => return None,
        })
    }

    /// The intervals around some integers.
    fn none_of(column: usize, values: Vec<Value>) -> Option<Self> {
        let integer = |value| match value {
            Value::Int(value) => Some(value),
            _ => None,
        };
        let mut values: Vec<_> = values.into_iter().map(integer).collect::<Option<_>>()?;
        values.sort_unstable();

        let firsts = values.iter().map(|value| value.saturating_add(1));
        let lasts = values.iter().map(|value| value.saturating_sub(1));
        let intervals = std::iter::once(i64::MIN)
            .chain(firsts)
            .zip(lasts.chain([i64::MAX]));
        let between = |(first, last)| {
            Self::All(vec![
                Self::AtLeast(column, Value::Int(first)),
                Self::AtMost(column, Value::Int(last)),
            ])
        };
        Some(Self::Any(intervals.map(between).collect()))
    }

    /// The only values that it allows in a column, if it lists them.
    pub(crate) fn values(&self, column: usize) -> Option<&[Value]> {
        match self {
            Self::OneOf(on, values) => (*on == column).then_some(values.as_slice()),
            Self::All(parts) => parts.iter().find_map(|part| part.values(column)),
            Self::AtLeast(..) | Self::AtMost(..) | Self::Any(_) => None,
        }
    }
}

fn literal(expr: &Expr) -> Option<Value> {
    Some(match expr.as_literal()? {
        ScalarValue::Int8(value) => Value::Int((*value)?.into()),
        ScalarValue::Int16(value) => Value::Int((*value)?.into()),
        ScalarValue::Int32(value) | ScalarValue::Date32(value) => Value::Int((*value)?.into()),
        ScalarValue::Int64(value) => Value::Int((*value)?),
        ScalarValue::Decimal128(digits, ..) => Value::Decimal((*digits)?),
        ScalarValue::Utf8(text) => Value::string(text.as_ref()?),
        ScalarValue::Binary(bytes) => Value::Bytes(bytes.as_deref()?.into()),
        ScalarValue::TimestampMicrosecond(Some(micros), _) => Value::Timestamp(Timestamp {
            millis: micros.div_euclid(1000),
            nanos: micros.rem_euclid(1000) as u32 * 1000,
        }),
        _ => return None,
    })
}
