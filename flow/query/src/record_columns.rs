//! The metadata columns of tables other than topics. A table has them only for a query that fails
//! without them, and `*` leaves them out.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{
    Expr, Ident, JoinConstraint, JoinOperator, ObjectName, Select, SelectItem,
    SelectItemQualifiedWildcardKind, Statement, TableFactor, VisitorMut,
};

use crate::catalog::resolve;
use crate::dialect::except;
use crate::syntax::table_name;
use crate::walk::{visit_expressions, walk_mut};
use crate::{Engine, Error, Result, Table};

/// Returns a table with these columns, and their names.
pub(crate) fn extended(table: &Arc<dyn Table>) -> Option<(Arc<dyn Table>, Vec<Ident>)> {
    let extended = table.with_record_columns()?;
    let added = extended.fields()[table.fields().len()..].iter();
    let names = added.map(|it| Ident::new(&it.name)).collect();
    Some((extended, names))
}

/// Returns whether a statement names such a column. If so, its wildcards are made to leave them out.
pub(crate) async fn hide_from_wildcards(
    engine: &Engine,
    statement: &mut Statement,
) -> Result<bool> {
    let mut added = BTreeMap::new();
    for name in engine.inputs(statement).unwrap_or_default() {
        let table = resolve(&engine.catalog, &name.0, &name.1).await.ok();
        added.extend(table.as_ref().and_then(extended).map(|it| (name, it.1)));
    }
    let is_added = |name: &Ident| added.values().flatten().any(|it| it.value == name.value);
    let found = visit_expressions(&*statement, |expr| match expr {
        Expr::Identifier(name) if is_added(name) => ControlFlow::Break(()),
        Expr::CompoundIdentifier(names) if names.iter().any(is_added) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    if found.is_break() && walk_mut(statement, &mut Wildcards(added)).is_break() {
        return Err(Error::unsupported(
            "NATURAL, and * in this form or join, are not supported together with the metadata columns of a table; list the columns",
        ));
    }
    Ok(found.is_break())
}

/// The visitor, with the added columns of each table. It breaks where it cannot hide them.
struct Wildcards(BTreeMap<(String, String), Vec<Ident>>);

impl Wildcards {
    /// Returns the name by which a query knows an item of `FROM`, and its added columns.
    fn relation(&self, factor: &TableFactor) -> Option<(ObjectName, Vec<Ident>)> {
        match factor {
            TableFactor::Table { name, alias, .. } => {
                let (schema, table) = table_name(name);
                let added = self.0.get(&(schema.to_owned(), table.to_owned()));
                let shown = alias
                    .as_ref()
                    .map_or_else(|| name.clone(), |it| vec![it.name.clone()].into());
                Some((shown, added.cloned().unwrap_or_default()))
            }
            TableFactor::Derived { alias, .. } | TableFactor::UNNEST { alias, .. } => {
                Some((vec![alias.as_ref()?.name.clone()].into(), Vec::new()))
            }
            _ => None,
        }
    }

    fn hide(&self, select: &mut Select) -> Option<()> {
        let (mut factors, mut merges) = (Vec::new(), false);
        for from in &select.from {
            factors.push(&from.relation);
            for join in &from.joins {
                use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
                factors.push(&join.relation);
                if let Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on)
                | RightOuter(on) | FullOuter(on) = &join.join_operator
                {
                    (*on != JoinConstraint::Natural).then_some(())?;
                    merges |= matches!(on, JoinConstraint::Using(_));
                }
            }
        }
        let relations = Vec::from_iter(factors.iter().map(|it| self.relation(it)));
        let is_nested = factors
            .iter()
            .any(|it| matches!(it, TableFactor::NestedJoin { .. }));
        if !is_nested && relations.iter().flatten().all(|it| it.1.is_empty()) {
            return Some(());
        }

        let wildcard = |(name, added): (_, Vec<_>)| {
            SelectItem::QualifiedWildcard(
                SelectItemQualifiedWildcardKind::ObjectName(name),
                except(added),
            )
        };
        for item in std::mem::take(&mut select.projection) {
            match &item {
                SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options)
                    if !options.to_string().is_empty() =>
                {
                    return None;
                }
                SelectItem::Wildcard(_) => {
                    for relation in &relations {
                        select
                            .projection
                            .push(wildcard(relation.clone().filter(|_| !merges)?));
                    }
                }
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    _,
                ) => {
                    let mut known = relations.iter().flatten();
                    select.projection.push(wildcard(
                        known
                            .find(|it| table_name(&it.0).1 == table_name(name).1)?
                            .clone(),
                    ));
                }
                _ => select.projection.push(item),
            }
        }
        Some(())
    }
}

impl VisitorMut for Wildcards {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.hide(select)
            .map_or(ControlFlow::Break(()), ControlFlow::Continue)
    }
}
