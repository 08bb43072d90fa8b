//! Decides whether the rows in an append-only table are also those of its job's new plan. Such rows
//! cannot be corrected, so the table otherwise needs a new topic.

use flow_connect::tables::location;
use flow_expr::{Expr, ExprKind, standard};
use flow_model::{DataType, Value, decimal};
use flow_plan::{Fingerprint, Node, Operator, Plan};
use flow_sql::documents::{CLOSED, lists};

/// Their results do not depend on the type of a number.
const COMPARISONS: [&str; 10] = [
    "=", "<>", "<", "<=", ">", ">=", "IN", "IS NULL", "CASE", "COALESCE",
];
/// Their results for whole numbers do not depend on the type.
const ARITHMETIC: [&str; 4] = ["+", "-", "*", "ABS"];

/// Whether `new` holds the values of `old`, and a reader of `old` stops at any other one. A decimal with
/// more places or a double would have been rounded.
fn extends(old: &DataType, new: &DataType) -> bool {
    match (old, new, old.digits().zip(new.digits())) {
        (DataType::Array(old), DataType::Array(new), _) => extends(old, new),
        (.., Some((from, to))) => from.0 <= to.0 && from.1 == to.1,
        _ => old == new || (old.is_integer() && *new == DataType::Double),
    }
}

/// Removes the casts that change no value.
fn uncast(expr: &Expr) -> &Expr {
    match (&expr.kind, expr.children()) {
        (ExprKind::Call(function, _), [only])
            if function.name() == "CAST" && extends(&only.data_type, &expr.data_type) =>
        {
            uncast(only)
        }
        _ => expr,
    }
}

fn number(expr: &Expr) -> Option<f64> {
    match expr.as_literal().filter(|_| expr.data_type.is_numeric())? {
        Value::Int(number) => Some(*number as f64),
        Value::Double(number) => Some(*number),
        Value::Decimal(digits) => Some(decimal::to_double((*digits, expr.data_type.scale()))),
        _ => None,
    }
}

/// Whether two expressions have the same values for the earlier rows. `price > 5` has them after its
/// column has changed from `BIGINT` to `DOUBLE`, and `price / 2` has not.
fn has_same_value(old: &Expr, new: &Expr) -> bool {
    let (old, new) = (uncast(old), uncast(new));
    let is_same = match (&old.kind, &new.kind) {
        (ExprKind::Column(from), ExprKind::Column(to)) => from == to,
        (ExprKind::Literal(from), ExprKind::Literal(to)) if new.data_type == DataType::Double => {
            from == to || (number(old).is_some() && number(old) == number(new))
        }
        (ExprKind::Call(from, before), ExprKind::Call(to, after)) => {
            let (name, mut types) = (from.name(), before.iter().zip(after));
            let ignores_types = COMPARISONS.contains(&name)
                || (ARITHMETIC.contains(&name) && old.data_type.is_integer())
                || (["/", "%"].contains(&name) && new.data_type.is_integer());
            // PostgreSQL's arithmetic of doubles is inside a check of its result.
            let is_checked = || {
                let bound = standard::call(name, after.clone());
                bound.is_ok_and(|it| it.as_ref() == Some(new))
            };
            (name == to.name() || (ARITHMETIC.contains(&name) && is_checked()))
                && before.len() == after.len()
                && (ignores_types || (from == to && types.all(|(a, b)| a.data_type == b.data_type)))
                && before.iter().zip(after).all(|(a, b)| has_same_value(a, b))
        }
        (from, to) => from == to,
    };
    is_same && extends(&old.data_type, &new.data_type)
}

fn has_same_rows(old: &Node, new: &Node) -> bool {
    let is_same = match (&old.operator, &new.operator) {
        (Operator::Filter(from), Operator::Filter(to)) => has_same_value(from, to),
        (Operator::Project(from), Operator::Project(to)) => {
            from.len() == to.len() && from.iter().zip(to).all(|(a, b)| has_same_value(a, b))
        }
        (from, to) => from == to,
    };
    let mut columns = old.columns.iter().zip(&new.columns);
    is_same
        && old.inputs == new.inputs
        && old.columns.len() == new.columns.len()
        && columns.all(|(from, to)| {
            // Only a source finds its columns by their names.
            (from.name == to.name || !old.inputs.is_empty())
                && extends(&from.data_type, &to.data_type)
        })
}

fn fingerprints(plan: &Plan) -> Vec<Fingerprint> {
    let sources = Vec::from_iter(plan.sources.iter().map(|it| Some(location(&it.table))));
    plan.fingerprints(&sources, &|_| 0)
}

/// Whether a column is that of a field which no record has had so far, since `old` would have stopped at it.
fn is_late_field(old: &Plan, new: &Plan, name: &str) -> bool {
    let has = |plan: &Plan| {
        let mut columns = plan.sources.iter().flat_map(|it| &it.table.columns);
        columns.any(|it| it.name == name)
    };
    let mut options = old.sources.iter().map(|it| &it.table.options);
    options.all(|it| lists(it, CLOSED, "*")) && has(new) && !has(old)
}

/// Whether the only sink of `new` has the rows that `old` has written, at most with wider numbers or with
/// more columns that are NULL in them.
pub fn keeps_appended_rows(old: &Plan, new: &Plan) -> bool {
    let ([before, after], [from, to]) = (
        [old, new].map(fingerprints),
        [old, new].map(|it| &it.sinks[0].table.columns),
    );
    let (was, is) = (&before[old.node_of_sink(0)], &after[new.node_of_sink(0)]);
    let has_same_columns = from.len() == to.len()
        && (from.iter().zip(to))
            .all(|(a, b)| a.name == b.name && extends(&a.data_type, &b.data_type));
    // The job may have left out the records that did not fit the earlier types.
    let may_skip = old
        .sources
        .iter()
        .flat_map(|it| it.table.options.iter())
        .any(|(key, _)| key == "scan.dead-letter-topic" || key.ends_with("ignore-parse-errors"));
    let is_only_wider = || {
        let mut nodes = old.nodes.iter().zip(&new.nodes).enumerate();
        old.nodes.len() == new.nodes.len()
            && nodes.all(|(at, (from, to))| {
                has_same_rows(from, to)
                    && (!from.inputs.is_empty() || before[at].rows == after[at].rows)
            })
    };
    let only_adds_fields = || {
        let kept = to.iter().zip(&is.columns);
        let kept = kept.filter(|it| !is_late_field(old, new, &it.0.name));
        let own = from.iter().zip(&was.columns);
        was.rows == is.rows
            && (kept.map(|(it, print)| (&it.name, &it.data_type, print)))
                .eq(own.map(|(it, print)| (&it.name, &it.data_type, print)))
    };
    match has_same_columns {
        true => {
            (was.rows == is.rows && was.columns == is.columns) || (!may_skip && is_only_wider())
        }
        false => !may_skip && only_adds_fields(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_kept_unless_a_wider_type_changes_them() {
        for (from, to, query, is_kept) in [
            ("BIGINT", "DOUBLE", "n FROM t", true),
            ("BIGINT", "DOUBLE", "n * 2 AS n FROM t WHERE n > 5", true),
            ("BIGINT", "DOUBLE", "n / 2 AS n FROM t", false),
            ("BIGINT", "DOUBLE", "CAST(n AS STRING) AS n FROM t", false),
            ("INT", "BIGINT", "n / 2 AS n FROM t", true),
            ("DECIMAL(5, 2)", "DECIMAL(9, 2)", "n FROM t", true),
            ("DECIMAL(5, 2)", "DECIMAL(9, 3)", "n FROM t", false),
            ("FLOAT", "DOUBLE", "n FROM t", false),
            ("BIGINT", "INT", "n FROM t", false),
        ] {
            let [old, new] = [from, to].map(|it| {
                let script = format!(
                    "CREATE TABLE t (n {it}) WITH ('connector' = 'datagen');
                    CREATE TABLE u WITH ('connector' = 'blackhole') AS SELECT {query}"
                );
                flow_sql::plan(
                    &script,
                    flow_model::Zone::UTC,
                    &flow_connect::tables::BuiltIn,
                    None,
                    None,
                )
                .unwrap()
            });
            assert_eq!(
                keeps_appended_rows(&old, &new),
                is_kept,
                "{from} {to} {query}"
            );
        }
    }
}
