//! The functions that tools use on the catalogs of primary keys.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, Expr, FunctionArguments, Statement, UnaryOperator, VisitorMut,
};

use crate::syntax::{expression, parts};
use crate::system::key_definitions;
use crate::walk::{visit_relations, walk_mut};
use crate::{Catalog, Error, Result};

/// The catalogs that have a row for each primary key.
pub(crate) const KEY_CATALOGS: [&str; 2] = ["pg_constraint", "pg_index"];

pub(crate) fn reads_keys(statement: &Statement) -> bool {
    let visited = visit_relations(statement, |name| match parts(name).last() {
        Some(name) if KEY_CATALOGS.contains(name) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    visited.is_break()
}

/// Replaces those functions with expressions that DataFusion can plan. Returns whether any table
/// has a key.
pub(crate) async fn replace_functions(
    catalog: &Arc<dyn Catalog>,
    statement: &mut Statement,
) -> Result<bool> {
    let definitions = key_definitions(catalog).await?.into_iter();
    let has_keys = definitions.len() > 0;
    let pairs = definitions.map(|(id, text)| format!(", '{id}', '{}'", text.replace('\'', "''")));
    let visited = walk_mut(statement, &mut Replacer(pairs.collect()));
    visited.break_value().map_or(Ok(has_keys), Err)
}

/// Whether a filter rejects every primary key, and so every row of these catalogs. Tools ask for
/// other constraints and indexes in this way, with much SQL that DataFusion lacks.
pub(crate) fn rejects_keys(filter: &Expr) -> bool {
    let is_other_type = |value: &Expr| text_of(value).is_some_and(|kind| kind != "p");
    match filter {
        Expr::Nested(inner) => rejects_keys(inner),
        Expr::UnaryOp {
            op: UnaryOperator::Not,
            expr,
        } => column_of(expr) == Some("indisprimary"),
        Expr::IsFalse(expr) => column_of(expr) == Some("indisprimary"),
        Expr::InList {
            expr,
            list,
            negated: false,
        } => column_of(expr) == Some("contype") && list.iter().all(is_other_type),
        Expr::BinaryOp { left, op, right } => match (op, column_of(left)) {
            (BinaryOperator::And, _) => rejects_keys(left) || rejects_keys(right),
            (BinaryOperator::Or, _) => rejects_keys(left) && rejects_keys(right),
            (BinaryOperator::Eq, Some("contype")) => is_other_type(right),
            (BinaryOperator::Eq, Some("indisprimary")) => {
                ["false", "'f'", "'false'"].contains(&&*right.to_string())
            }
            _ => false,
        },
        _ => false,
    }
}

fn column_of(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Identifier(name) => Some(&name.value),
        Expr::CompoundIdentifier(names) => Some(&names.last()?.value),
        _ => None,
    }
}

fn text_of(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Cast { expr, .. } => text_of(expr),
        Expr::Value(value) => value.value.clone().into_string(),
        _ => None,
    }
}

/// The visitor, with the ids and definitions of all keys as further arguments of a call.
struct Replacer(String);

pub(crate) fn call_of(expr: &Expr) -> Option<(String, Vec<String>)> {
    match expr {
        Expr::Nested(inner) => call_of(inner),
        Expr::Function(function) if let FunctionArguments::List(list) = &function.args => {
            let name = parts(&function.name).last()?.to_lowercase();
            Some((name, list.args.iter().map(ToString::to_string).collect()))
        }
        _ => None,
    }
}

impl Replacer {
    fn replacement(&self, expr: &Expr) -> Option<String> {
        let (call, field) = match expr {
            Expr::CompoundFieldAccess { root, access_chain } => match &access_chain[..] {
                [AccessExpr::Dot(field)] => (&**root, Some(field.to_string())),
                _ => return None,
            },
            _ => (expr, None),
        };
        let (name, arguments) = call_of(call)?;
        // Copies of an argument that is itself such a call would multiply.
        if arguments.iter().any(|it| it.contains("_pg_expandarray")) {
            return None;
        }
        let positions = |array| format!("unnest(range(1, cardinality({array}) + 1))");
        let definition = |id: String| format!("dialect_setting({id}, true{})", self.0);
        Some(match (name.as_str(), &arguments[..], field.as_deref()) {
            ("_pg_expandarray", [array], Some("n")) => positions(array),
            ("_pg_expandarray", [array], Some("x")) => format!("unnest({array})"),
            ("_pg_expandarray", [array], None) => {
                format!(
                    "named_struct('x', unnest({array}), 'n', {})",
                    positions(array)
                )
            }
            ("generate_subscripts", [array, dimension], None)
                if dimension == "1" || dimension.contains('$') =>
            {
                positions(array)
            }
            ("pg_get_constraintdef", [id, ..], None) => definition(format!("CAST({id} AS TEXT)")),
            ("pg_get_indexdef", [id], None) => definition(format!("({id}) || ':0'")),
            ("pg_get_indexdef", [id, column, _], None) => {
                definition(format!("({id}) || ':' || ({column})"))
            }
            _ => return None,
        })
    }
}

impl VisitorMut for Replacer {
    type Break = Error;

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let replaced = self.replacement(expr).map(|sql| expression(&sql));
        match replaced {
            Some(Ok(replacement)) => *expr = replacement,
            Some(Err(error)) => return ControlFlow::Break(error),
            None => {}
        }
        ControlFlow::Continue(())
    }
}
