//! Expressions and aggregates that a [`Dialect`](flow_model::dialect::Dialect) has compiled.

use std::collections::BTreeSet;

use flow_model::dialect::Evaluator;
use flow_model::{DataType as T, Field, Value, codec};

use crate::call::Call;
use crate::{Expr, Result};

/// A compiled expression.
pub struct Compiled {
    /// Identifies it in plans and in the state.
    pub text: String,
    /// The type of its result.
    pub data_type: T,
    /// Computes it.
    pub evaluate: Evaluator,
}

/// How an aggregate gets its rows. Each has the sort keys, the keys of `DISTINCT`, and the arguments.
#[derive(Debug)]
pub struct Arrangement {
    /// Whether each sort key is descending, and whether NULL comes first.
    pub order: Vec<(bool, bool)>,
    /// The number of the keys of `DISTINCT`.
    pub distinct: usize,
}

impl Arrangement {
    fn sort_key(&self, row: &[Value]) -> Vec<u8> {
        let mut key = Vec::new();
        for (value, (descends, nulls_first)) in row.chunks(1).zip(&self.order) {
            key.push(u8::from(value[0].is_null() != *nulls_first));
            key.extend(
                codec::to_bytes(value)
                    .iter()
                    .map(|it| if *descends { !it } else { *it }),
            );
        }
        key
    }

    fn arguments<'a>(&self, collection: &'a Value) -> Vec<&'a [Value]> {
        let counted = collection.as_map().iter();
        let counted =
            counted.flat_map(|(row, count)| std::iter::repeat_n(row, count.as_int() as usize));
        let mut rows = Vec::from_iter(counted.chain(collection.as_list()).map(Value::as_list));
        rows.sort_by_cached_key(|row| self.sort_key(row));

        let mut seen = BTreeSet::new();
        let parts = rows
            .into_iter()
            .map(|row| row[self.order.len()..].split_at(self.distinct));
        let kept = parts.filter(|(key, _)| key.is_empty() || seen.insert(codec::to_bytes(key)));
        kept.map(|(_, arguments)| arguments).collect()
    }
}

impl Compiled {
    /// Binds it to the values of its columns.
    pub fn scalar(self, args: Vec<Expr>) -> Result<Expr> {
        let (mut call, evaluate) = (Call::new("POSTGRES", args), self.evaluate);
        call.parameters = format!(" IN {}", self.text);
        call.eager(
            self.data_type,
            0,
            Box::new(move |row, context| evaluate(&[row], &mut context.has_lost_digits)),
        )
        .map(Expr::folded)
    }

    /// Binds it to an array or a multiset of [packed] rows.
    pub fn aggregate(self, rows: Expr, arrangement: Arrangement) -> Result<Expr> {
        let (mut call, evaluate) = (Call::new("POSTGRES", vec![rows]), self.evaluate);
        call.parameters = format!(
            " IN {} {:?} {}",
            self.text, arrangement.order, arrangement.distinct
        );
        call.eager(
            self.data_type,
            0,
            Box::new(move |a, context| {
                evaluate(&arrangement.arguments(&a[0]), &mut context.has_lost_digits)
            }),
        )
    }
}

/// Returns a ROW of any values. It is never NULL, so neither aggregates nor joins skip it.
pub fn packed(args: Vec<Expr>) -> Result<Expr> {
    let fields = args.iter().enumerate();
    let row = T::Row(
        fields
            .map(|(at, it)| Field::new(at.to_string(), it.data_type.clone()))
            .collect(),
    );
    Call::new("PACKED", args).nullable(row, 0, |a| Ok(Value::List(a.into())))
}

/// Returns an equality that a join can use as its key, and in which NULL equals itself.
pub fn same_keys(left: Vec<Expr>, right: Vec<Expr>) -> Result<Expr> {
    let mut call = Call::new("=", vec![packed(left)?, packed(right)?]);
    call.parameters = " ENCODED".to_owned();
    call.strict(T::Boolean, |a| {
        codec::to_bytes(&a[..1]) == codec::to_bytes(&a[1..])
    })
}
