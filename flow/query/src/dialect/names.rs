//! Rewrites the column names that DataFusion would resolve differently from PostgreSQL.
//!
//! Which columns a table has is known only to the planner, so such a name becomes a call of
//! [`INPUT_COLUMN`].

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Distinct, ExceptSelectItem, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr,
    Ident, JoinConstraint, JoinOperator, ObjectName, OrderByKind, PipeOperator, Query, Select,
    SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableFactor, TableWithJoins, Value,
    VisitMut, VisitorMut, WildcardAdditionalOptions,
};

use super::planner::INPUT_COLUMN;
use super::shared_columns::{arrange, merge};
use super::translate::{call, take, text};
use super::unsupported;
use crate::error::code;
use crate::syntax::parts;
use crate::walk::{visit_expressions, visit_relations, walk_mut};
use crate::{Error, Result};

/// Replaces the unqualified names outside subqueries. Tells whether there was one to replace.
fn replace_names(node: &mut impl VisitMut, replacement: impl Fn(&Ident) -> Option<Expr>) -> bool {
    struct Names<F> {
        replacement: F,
        depth: usize,
        has_replaced: bool,
    }

    impl<F: Fn(&Ident) -> Option<Expr>> VisitorMut for Names<F> {
        type Break = ();

        fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
            self.depth += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
            self.depth -= 1;
            ControlFlow::Continue(())
        }

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let (0, Expr::Identifier(name)) = (self.depth, &*expr)
                && let Some(replacement) = (self.replacement)(name)
            {
                (*expr, self.has_replaced) = (replacement, true);
            }
            ControlFlow::Continue(())
        }
    }

    let mut names = Names {
        replacement,
        depth: 0,
        has_replaced: false,
    };
    let _ = walk_mut(node, &mut names);
    names.has_replaced
}

/// The input's column of this name, or else `otherwise`.
fn input_column(name: &Ident, otherwise: Expr) -> Expr {
    call(INPUT_COLUMN, [text(&name.value), otherwise])
}

/// A join with `USING` or `NATURAL`.
struct SharingJoin {
    /// The columns of `USING`, or `None` for `NATURAL`.
    names: Option<Vec<String>>,
    /// The side that has the value of a shared column: `l`, `r`, or `f` for the first that is
    /// there.
    side: char,
}

impl SharingJoin {
    fn of(join: &JoinOperator) -> Option<Self> {
        use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
        let (constraint, side) = match join {
            Join(it) | Inner(it) | Left(it) | LeftOuter(it) => (it, 'l'),
            Right(it) | RightOuter(it) => (it, 'r'),
            FullOuter(it) => (it, 'f'),
            _ => return None,
        };
        let names = match constraint {
            JoinConstraint::Using(names) => {
                Some(names.iter().flat_map(parts).map(str::to_owned).collect())
            }
            JoinConstraint::Natural => None,
            JoinConstraint::On(_) | JoinConstraint::None => return None,
        };
        Some(Self { names, side })
    }

    fn all_of(select: &Select) -> Vec<Self> {
        select.from.iter().flat_map(Self::within).collect()
    }

    /// Returns the joins from left to right, including those in parentheses without an alias.
    fn within(from: &TableWithJoins) -> Vec<Self> {
        let nested = |table: &TableFactor| match table {
            TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } => Self::within(table_with_joins),
            _ => Vec::new(),
        };
        let mut joins = nested(&from.relation);
        for join in &from.joins {
            let mut all = nested(&join.relation);
            match Self::of(&join.join_operator) {
                // Its right side has no single value, and [`resolve_shared`] refuses this order.
                Some(own) if own.side != 'l' => all.insert(0, own),
                own => all.extend(own),
            }
            joins.append(&mut all);
        }
        joins
    }

    fn may_share(&self, name: &str) -> bool {
        (self.names.as_ref()).is_none_or(|names| names.iter().any(|it| it == name))
    }
}

pub(crate) fn has_natural_join(select: &Select) -> bool {
    SharingJoin::all_of(select)
        .iter()
        .any(|it| it.names.is_none())
}

fn shared_column(joins: &[SharingJoin], name: &Ident) -> Option<Expr> {
    let sharing = joins.iter().filter(|it| it.may_share(&name.value));
    let sides = String::from_iter(sharing.map(|it| it.side));
    let arguments = [
        text(&name.value),
        Expr::Identifier(name.clone()),
        text(&sides),
    ];
    (!sides.is_empty()).then(|| call(INPUT_COLUMN, arguments))
}

/// Lets the planner choose the side that each inner join shows. It hides the joins from the other
/// functions of this module, and so comes after them.
pub(super) fn choose_sides(select: &mut Select) {
    (select.from.iter_mut())
        .filter(|it| !SharingJoin::within(it).is_empty())
        .for_each(arrange);
}

/// Gives joins each shared column once, for a wildcard or an alias that covers them.
pub(super) fn merge_shared(from: &mut TableWithJoins) {
    let joins = SharingJoin::within(from);
    if !joins.is_empty() {
        merge(from, joins.iter().any(|it| it.names.is_none()));
    }
}

pub(crate) fn except(names: impl IntoIterator<Item = Ident>) -> WildcardAdditionalOptions {
    let mut names = names.into_iter();
    WildcardAdditionalOptions {
        opt_except: names.next().map(|first_element| ExceptSelectItem {
            first_element,
            additional_elements: names.collect(),
        }),
        ..WildcardAdditionalOptions::default()
    }
}

/// What `*` stands for if all joins have the same `USING`: its columns, and then the others.
fn shared_wildcard(select: &Select, joins: &[SharingJoin]) -> Option<Vec<SelectItem>> {
    let ([from], Some(names)) = (&select.from[..], &joins.first()?.names) else {
        return None;
    };
    if from.joins.len() != joins.len() || joins.iter().any(|it| it.names.as_ref() != Some(names)) {
        return None;
    }
    let names = || names.iter().map(|it| Ident::with_quote('"', it));
    let shared = names().map(|it| Some(SelectItem::UnnamedExpr(Expr::Identifier(it))));
    let tables = [&from.relation].into_iter();
    let others = (tables.chain(from.joins.iter().map(|it| &it.relation))).map(|table| {
        let name = match table {
            TableFactor::Table {
                alias: Some(alias), ..
            }
            | TableFactor::Derived {
                alias: Some(alias), ..
            } => ObjectName::from(vec![alias.name.clone()]),
            TableFactor::Table { name, .. } => name.clone(),
            _ => return None,
        };
        let table = SelectItemQualifiedWildcardKind::ObjectName(name);
        Some(SelectItem::QualifiedWildcard(table, except(names())))
    });
    shared.chain(others).collect()
}

/// Whether it may show a table's own column of this name.
fn shows_qualified(item: &SelectItem, is_wanted: impl Fn(&str) -> bool) -> bool {
    match item {
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => {
            parts.last().is_some_and(|it| is_wanted(&it.value))
        }
        SelectItem::QualifiedWildcard(_, options) => options.opt_except.is_none(),
        SelectItem::Wildcard(_) => true,
        _ => false,
    }
}

/// DataFusion takes a column of `USING` from the left side, even in rows that only the right has,
/// and does not know its type within an expression.
fn resolve_shared(select: &mut Select) -> Result<()> {
    let joins = SharingJoin::all_of(select);
    let Some((last, earlier)) = joins.split_last() else {
        return Ok(());
    };
    if earlier.iter().any(|it| it.side != 'l') {
        return Err(unsupported(
            "USING or NATURAL after a RIGHT or FULL JOIN with shared columns, rather than ON,",
        ));
    }

    let expansion = shared_wildcard(select, &joins);
    let is_plain = |it: &SelectItem| matches!(it, SelectItem::Wildcard(_)) && it.to_string() == "*";
    let is_unknown = |it: &SelectItem| {
        matches!(it, SelectItem::Wildcard(_)) && (expansion.is_none() || !is_plain(it))
    };
    if select.projection.iter().any(is_unknown) {
        select.from.iter_mut().for_each(merge_shared);
        return Ok(());
    }
    for item in std::mem::take(&mut select.projection) {
        match &expansion {
            Some(all) if is_plain(&item) => select.projection.extend(all.iter().cloned()),
            _ => select.projection.push(item),
        }
    }

    let items = select.projection.clone();
    replace_names(select, |name| shared_column(&joins, name));
    for (item, original) in select.projection.iter_mut().zip(&items) {
        if let (SelectItem::UnnamedExpr(expr), SelectItem::UnnamedExpr(Expr::Identifier(name))) =
            (&mut *item, original)
            && !matches!(expr, Expr::Identifier(_))
        {
            // DataFusion cannot have an alias beside a table's column of its name.
            let collides = (items.iter()).any(|it| shows_qualified(it, |it| it == name.value));
            *item = match collides && last.side == 'l' {
                true => original.clone(),
                false => SelectItem::ExprWithAlias {
                    expr: take(expr),
                    alias: name.clone(),
                },
            };
        }
    }
    Ok(())
}

fn aliased<'a>(items: &'a [SelectItem], name: &Ident) -> Option<&'a Expr> {
    items.iter().find_map(|item| match item {
        SelectItem::ExprWithAlias { expr, alias } if alias.value == name.value => Some(expr),
        _ => None,
    })
}

/// As in `ORDER BY`, a number or a name in `DISTINCT ON` means a result.
fn resolve_distinct(select: &mut Select) -> Result<()> {
    let Some(Distinct::On(keys)) = &mut select.distinct else {
        return Ok(());
    };
    keys.iter_mut()
        .try_for_each(|it| resolve_result(it, &select.projection))
}

fn resolve_result(key: &mut Expr, items: &[SelectItem]) -> Result<()> {
    if let Expr::Identifier(name) = key
        && let Some(expr) = aliased(items, name)
    {
        *key = expr.clone();
    } else if let Expr::Value(it) = key
        && let Value::Number(digits, _) = &it.value
    {
        let mut exprs = items.iter().map_while(|item| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
            _ => None,
        });
        let found = digits
            .parse::<usize>()
            .ok()
            .and_then(|it| exprs.nth(it.checked_sub(1)?));
        *key = found.cloned().ok_or_else(|| unsupported("in DISTINCT ON or a grouping set, a position that is behind * or outside the results, rather than a name,"))?;
    }
    Ok(())
}

/// A number in a grouping set means a result too.
fn resolve_sets(key: &mut Expr, items: &[SelectItem]) -> Result<()> {
    let (Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets)) = key else {
        return Ok(());
    };
    for member in sets.iter_mut().flatten() {
        let mut result = member.clone();
        resolve_result(&mut result, items)?;
        // Each equal constant of the query would be taken for the key.
        if matches!(result, Expr::Value(_)) {
            return Err(unsupported(
                "a constant in a grouping set, rather than a column of a subquery,",
            ));
        } else if matches!(member, Expr::Value(_)) {
            if !can_repeat(&result) {
                return Err(unsupported(
                    "in a grouping set, the position of a subquery or a random value, rather than its alias,",
                ));
            }
            *member = result;
        }
    }
    Ok(())
}

/// Resolves the columns that joins share, and lets no result hide an input from `GROUP BY`.
pub(super) fn resolve_select(select: &mut Select) -> Result<()> {
    check_misread(select)?;
    resolve_shared(select)?;
    resolve_distinct(select)?;
    if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
        for key in (keys.iter_mut()).filter(|it| !matches!(it, Expr::Identifier(_))) {
            resolve_sets(key, &select.projection)?;
            replace_names(key, |name| {
                aliased(&select.projection, name)
                    .map(|_| input_column(name, Expr::Identifier(name.clone())))
            });
        }
    }
    Ok(())
}

fn has_random_values(text: &str) -> bool {
    let text = text.to_lowercase();
    ["random()", "rand()", "uuid()"]
        .iter()
        .any(|it| text.contains(it))
}

/// DataFusion runs a `WITH` query once for each use, which random values would show.
pub(super) fn check_single_use(query: &Query) -> Result<()> {
    for table in query.with.iter().flat_map(|it| &it.cte_tables) {
        let (name, mut uses) = (&*table.alias.name.value, 0);
        if has_random_values(&table.query.to_string()) {
            let _ = visit_relations(query, |relation| {
                uses += usize::from(parts(relation) == [name]);
                ControlFlow::<()>::Continue(())
            });
        }
        if uses > 1 {
            return Err(unsupported(
                "a second use of a WITH query that has random values",
            ));
        }
    }
    Ok(())
}

/// Fails for a name that means a `WITH` query in another case, so that no table of that name is read. The
/// statement is then planned again with its names folded.
pub(super) fn check_case_of_tables(query: &Query) -> Result<()> {
    let tables = query.with.as_ref().map_or(&[][..], |it| &it.cte_tables);
    let names = || tables.iter().map(|it| &it.alias.name);
    for (at, own) in names().enumerate().filter(|it| it.1.quote_style.is_none()) {
        let check = |relation: &ObjectName| match &relation.0[..] {
            [part]
                if let Some(name) = part.as_ident().filter(|it| it.quote_style.is_none())
                    && name.value.eq_ignore_ascii_case(&own.value)
                    && names().all(|it| it.value != name.value) =>
            {
                let message = format!(
                    "{name} differs from the WITH query {own} only in case; spell them alike, or rename that query"
                );
                ControlFlow::Break(Error::new(code::UNDEFINED_TABLE, message))
            }
            _ => ControlFlow::Continue(()),
        };
        let mut later = tables[at + 1..].iter();
        let found = later.find_map(|it| visit_relations(&it.query, check).break_value());
        if let Some(error) = found.or_else(|| visit_relations(&query.body, check).break_value()) {
            return Err(error);
        }
    }
    Ok(())
}

/// Fails for what DataFusion reads as something else: `ISNULL` as an alias, and `count(t.*)` as
/// `count(*)`, which also counts the rows that an outer join has not found in `t`.
fn check_misread(select: &Select) -> Result<()> {
    use JoinOperator::{FullOuter, Left, LeftOuter, Right, RightOuter};
    let is_test = |item: &SelectItem| {
        matches!(item, SelectItem::ExprWithAlias { expr, alias }
            if !matches!(expr, Expr::IsNull(_)) && alias.quote_style.is_none() && alias.value.eq_ignore_ascii_case("isnull"))
    };
    if select.projection.iter().any(is_test) {
        return Err(unsupported(
            "ISNULL, rather than IS NULL or the name \"isnull\",",
        ));
    }
    let mut joins = select.from.iter().flat_map(|it| &it.joins);
    let is_outer = joins.any(|it| {
        matches!(
            it.join_operator,
            Left(_) | LeftOuter(_) | Right(_) | RightOuter(_) | FullOuter(_)
        )
    });
    let find_count = |expr: &Expr| match expr {
        Expr::Function(call)
            if let FunctionArguments::List(list) = &call.args
                && let [FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(_))] =
                    list.args[..] =>
        {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    };
    if is_outer && visit_expressions(select, find_count).is_break() {
        return Err(unsupported(
            "with an outer join, an aggregate of table.*, rather than of a column of that table,",
        ));
    }
    Ok(())
}

/// Whether a copy of it has the same value, and cannot multiply the size of nested queries.
pub(super) fn can_repeat(expr: &Expr) -> bool {
    let text = expr.to_string();
    !has_random_values(&text) && !text.contains("SELECT ") && !text.contains("VALUES ")
}

/// Within an expression of `ORDER BY`, a name means the input's column, even if a result hides it.
/// Without such a column it means the result, which PostgreSQL would refuse.
///
/// DataFusion cannot sort by a hidden column, so the key becomes a result that is dropped at the
/// end.
pub(super) fn resolve_order(query: &mut Query) {
    let order = query.order_by.as_mut().map(|it| &mut it.kind);
    let (SetExpr::Select(select), Some(OrderByKind::Expressions(keys))) = (&mut *query.body, order)
    else {
        return;
    };
    let (joins, items) = (SharingJoin::all_of(select), select.projection.clone());
    let is_shared = |name: &str| joins.iter().any(|it| it.may_share(name));
    // The wildcard that drops the keys would also drop the second side of a shared column.
    let sides = (items.iter()).filter(|it| !joins.is_empty() && shows_qualified(it, is_shared));
    let can_add = select.distinct.is_none() && sides.count() < 2;

    let mut added = Vec::new();
    for key in keys.iter_mut().map(|it| &mut it.expr) {
        let is_hidden = match &*key {
            Expr::Value(it) if matches!(it.value, Value::Number(..)) => continue,
            Expr::Identifier(name) if aliased(&items, name).is_some() => continue,
            Expr::Identifier(_) if joins.iter().all(|it| it.side == 'l') => continue,
            Expr::CompoundIdentifier(parts) => {
                parts.last().is_some_and(|it| aliased(&items, it).is_some())
            }
            _ => false,
        };
        let has_shared = replace_names(key, |name| shared_column(&joins, name));
        let result = items.iter().find_map(|item| match item {
            SelectItem::ExprWithAlias { expr, alias } if expr == key => Some(alias),
            _ => None,
        });
        let hides = |name: &Ident| aliased(&items, name);
        let has_aliases = replace_names(&mut key.clone(), |name| hides(name).map(|_| text("")));
        let needs_results = replace_names(&mut key.clone(), |name| {
            hides(name).filter(|it| !can_repeat(it)).map(|_| text(""))
        });

        let is_distinct = result.is_some() && select.distinct == Some(Distinct::Distinct);
        if !is_hidden && !has_shared && !has_aliases && !is_distinct {
            continue;
        } else if let Some(alias) = result {
            *key = Expr::Identifier(alias.clone());
        } else if can_add && !needs_results {
            replace_names(key, |name| Some(input_column(name, hides(name)?.clone())));
            let alias = Ident::new(format!("dialect_order_{}", added.len()));
            let expr = std::mem::replace(key, Expr::Identifier(alias.clone()));
            added.push(alias.clone());
            (select.projection).push(SelectItem::ExprWithAlias { expr, alias });
        } else {
            replace_names(key, |name| {
                hides(name).map(|_| input_column(name, Expr::Identifier(name.clone())))
            });
        }
    }
    if !added.is_empty() {
        let exprs = vec![SelectItem::Wildcard(except(added))];
        (query.pipe_operators).insert(0, PipeOperator::Select { exprs });
    }
}
