//! The names of a result's columns.
//!
//! DataFusion needs distinct names, so a computed column is planned under the text of its expression.
//! PostgreSQL's clients get PostgreSQL's names, which may repeat.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::logical_expr::{Expr as Planned, LogicalPlan, Projection};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, DataType, Expr, Ident, OrderByKind, Query, SelectItem, SetExpr, Statement, Value,
};

use crate::Result;
use crate::dialect::type_named;
use crate::syntax::parts;

/// In a plan, it separates a repeated name from the number that makes it distinct.
const REPEAT: char = '\u{1}';
const NAMELESS: &str = "?column?";

/// The name that a PostgreSQL client gets for a column of a plan.
pub(crate) fn shown(name: &str) -> &str {
    let parts = name.rsplit_once(REPEAT);
    let repeated = parts.filter(|(_, number)| number.parse::<usize>().is_ok());
    repeated.map_or(name, |(name, _)| name)
}

/// The name under which the item at an index is planned, if its own is taken.
pub(crate) fn numbered(name: &str, index: usize) -> String {
    format!("{name}:{}", index + 1)
}

/// The items that name the columns.
pub(crate) fn items(body: &SetExpr) -> &[SelectItem] {
    match body {
        SetExpr::Select(select) => &select.projection,
        SetExpr::Query(query) => items(&query.body),
        SetExpr::SetOperation { left, .. } => items(left),
        _ => &[],
    }
}

/// PostgreSQL's name for an item. A wildcard has none.
fn name_of_item(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(alias.value.clone()),
        SelectItem::UnnamedExpr(expr) => {
            let name = own_name(expr).or_else(|| name_of_kind(expr));
            Some(name.unwrap_or_else(|| NAMELESS.to_owned()))
        }
        _ => None,
    }
}

/// The name of the column, field or function that an expression has at its core.
fn own_name(expr: &Expr) -> Option<String> {
    let name = match expr {
        Expr::Identifier(name) => &name.value,
        Expr::CompoundIdentifier(names) => &names.last()?.value,
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|step| match step {
                AccessExpr::Dot(field) => Some(field),
                AccessExpr::Subscript(_) => None,
            });
            return own_name(field.unwrap_or(root));
        }
        Expr::Nested(inner)
        | Expr::Cast { expr: inner, .. }
        | Expr::Collate { expr: inner, .. } => {
            return own_name(inner);
        }
        Expr::Case { else_result, .. } => return own_name(else_result.as_ref()?),
        Expr::Subquery(query) => return name_of_item(items(&query.body).first()?),
        // A parameter of a declared type.
        Expr::Function(_) if expr.to_string().starts_with("arrow_cast($") => return None,
        Expr::Function(function) => return Some(parts(&function.name).last()?.to_lowercase()),
        Expr::Exists { negated: false, .. } => "exists",
        Expr::Array(_) => "array",
        Expr::Tuple(_) => "row",
        Expr::Extract { .. } => "extract",
        Expr::Substring {
            shorthand: true, ..
        } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Position { .. } => "position",
        Expr::Overlay { .. } => "overlay",
        Expr::Ceil { .. } => "ceil",
        Expr::Floor { .. } => "floor",
        Expr::AtTimeZone { .. } => "timezone",
        Expr::Trim { trim_where, .. } => match trim_where.map(|it| it.to_string()).as_deref() {
            Some("LEADING") => "ltrim",
            Some("TRAILING") => "rtrim",
            _ => "btrim",
        },
        _ => return None,
    };
    Some(name.to_owned())
}

fn name_of_kind(expr: &Expr) -> Option<String> {
    let of_type = |data_type: &DataType| {
        let text = data_type.to_string().to_lowercase();
        let bare = text.split(['(', '[']).next().unwrap_or_default();
        type_named(bare).map_or(bare.to_owned(), |it| it.name().to_owned())
    };
    match expr {
        Expr::Nested(inner) => name_of_kind(inner),
        Expr::Cast { data_type, .. } => Some(of_type(data_type)),
        Expr::TypedString(it) => Some(of_type(&it.data_type)),
        Expr::Interval(_) => Some("interval".to_owned()),
        Expr::Case { .. } => Some("case".to_owned()),
        _ => None,
    }
}

/// Lets a key of `ORDER BY` or `DISTINCT ON` name a result as in PostgreSQL, where `count` means
/// `count(*)`, and parentheses mean nothing.
pub(crate) fn resolve_key(key: &mut Expr, items: &[SelectItem]) {
    while let Expr::Nested(inner) = key {
        *key = std::mem::replace(&mut **inner, Expr::value(Value::Null));
    }
    let Expr::Identifier(name) = &*key else {
        return;
    };
    // Beside `*`, the name of an input is ambiguous in PostgreSQL.
    if items.iter().any(|it| matches!(it, SelectItem::Wildcard(_))) {
        return;
    }
    let names = Vec::from_iter(items.iter().map(name_of_item));
    let named = (0..names.len()).filter(|at| names[*at].as_ref() == Some(&name.value));
    if let [at] = Vec::from_iter(named)[..]
        && let SelectItem::UnnamedExpr(expr) = &items[at]
        && !matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
    {
        *key = match names[..at].contains(&None) {
            true => Expr::Identifier(Ident::with_quote('"', expr.to_string())),
            false => Expr::value(Value::Number((at + 1).to_string(), false)),
        };
    }
}

/// Applies [`resolve_key`] to the order of a query.
pub(crate) fn order_by_position(query: &mut Query) {
    if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|it| &mut it.kind) {
        for key in keys {
            resolve_key(&mut key.expr, items(&query.body));
        }
    }
}

/// Gives each column of the result that is not from a wildcard a name that no other has.
pub(crate) fn number_all(statement: &mut Statement) {
    let Statement::Query(query) = statement else {
        return;
    };
    let SetExpr::Select(select) = &mut *query.body else {
        return;
    };
    let mut renamed = BTreeMap::new();
    for (index, item) in select.projection.iter_mut().enumerate() {
        if let Some(name) = name_of_item(item)
            && let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
        {
            let alias = Ident::with_quote('"', numbered(&name, index));
            renamed.entry(name).or_insert_with(|| alias.clone());
            let expr = expr.clone();
            *item = SelectItem::ExprWithAlias { expr, alias };
        }
    }
    if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|it| &mut it.kind) {
        for key in keys {
            if let Expr::Identifier(name) = &mut key.expr
                && let Some(alias) = renamed.get(&name.value)
            {
                *name = alias.clone();
            }
        }
    }
}

/// The names that a statement's columns should have, by the names that they may be planned under.
pub(crate) struct ResultNames {
    computed: BTreeMap<String, String>,
    /// The fields of rows that are selected as `a.b`, which DataFusion names `t.a[b]`.
    fields: Vec<String>,
    is_for_postgres: bool,
}

impl ResultNames {
    pub(crate) fn of(statement: &Statement, is_for_postgres: bool) -> Self {
        let (mut computed, mut fields) = (BTreeMap::new(), Vec::new());
        let items = match statement {
            Statement::Query(query) => items(&query.body),
            _ => &[],
        };
        for (index, item) in items.iter().enumerate() {
            let Some(name) = name_of_item(item) else {
                continue;
            };
            computed.insert(numbered(&name, index), name.clone());
            if let SelectItem::UnnamedExpr(expr) = item {
                computed.insert(numbered(&expr.to_string(), index), name.clone());
                match expr {
                    Expr::Identifier(_) => {}
                    Expr::CompoundIdentifier(_) => fields.push(name),
                    _ => drop(computed.insert(expr.to_string(), name)),
                }
            }
        }
        Self {
            computed,
            fields,
            is_for_postgres,
        }
    }

    pub(crate) fn apply(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let columns = plan.schema().columns();
        let wanted = Vec::from_iter(columns.iter().map(|column| {
            let is_named = |field: &&String| column.name.ends_with(&format!("[{field}]"));
            let field = self
                .fields
                .iter()
                .filter(|_| column.relation.is_none())
                .find(is_named);
            let computed = self.computed.get(&column.name);
            computed.filter(|_| self.is_for_postgres).or(field)
        }));
        if wanted.iter().all(Option::is_none) {
            return Ok(plan);
        }

        let kept = columns.iter().zip(&wanted).filter(|it| it.1.is_none());
        let mut taken = BTreeSet::from_iter(kept.map(|it| &it.0.name));
        let named = columns
            .iter()
            .zip(wanted)
            .enumerate()
            .map(|(at, (column, name))| {
                let value = Planned::Column(column.clone());
                match name {
                    Some(name) if taken.insert(name) => value.alias(name),
                    Some(name) if self.is_for_postgres => {
                        value.alias(format!("{name}{REPEAT}{at}"))
                    }
                    _ => value,
                }
            });
        let projection = Projection::try_new(named.collect(), Arc::new(plan))?;
        Ok(LogicalPlan::Projection(projection))
    }
}
