//! Limits the size of a statement in which each common table expression is copied to every place
//! that reads it, each computed column to every place that names it, and each operand as often as
//! its operator repeats it. DataFusion plans that form, which can be exponentially larger than the
//! text.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, ObjectName, Query, Select,
    SelectItem, SetExpr, Statement, TableAlias, TableFactor, Visit, Visitor, VisitorMut,
};

use crate::error::code;
use crate::walk::{walk, walk_mut};
use crate::{Error, Result};

const RELATIONS_MAX: usize = 5_000;
const EXPRESSIONS_MAX: usize = 1_000_000;
/// A statement has at most 10,000 words, so only copies of computed columns can exceed this.
const REFERENCES_MAX: usize = 20_000;
/// DataFusion allows 4,096 grouping sets, but builds all those of a `CUBE` before it counts them.
const CUBE_KEYS_MAX: usize = 12;

/// Refuses a statement whose expanded form is too large. It does not change the statement.
pub(crate) fn check(statement: &mut Statement) -> Result<()> {
    if walk_mut(statement, &mut Counter(Vec::new(), Copies::default())).is_continue() {
        return Ok(());
    }
    let message = format!(
        "the query is too large: it has more than {RELATIONS_MAX} SELECTs and tables, {EXPRESSIONS_MAX} expressions, or {REFERENCES_MAX} columns in one expression, if a WITH query, a computed column or an operand is counted each time that it is read; or it has a CUBE of more than {CUBE_KEYS_MAX} keys"
    );
    Err(Error::new(code::LIMIT, message))
}

/// The size of an expanded query.
#[derive(Clone, Copy, Default)]
struct Size {
    relations: usize,
    expressions: usize,
}

impl Size {
    const RELATION: Self = Self {
        relations: 1,
        expressions: 0,
    };
    const EXPRESSION: Self = Self {
        relations: 0,
        expressions: 1,
    };
}

/// Follows a visitor, and tells how many copies of the current expression the plan has.
#[derive(Default)]
struct Copies {
    /// The count of each enclosing expression.
    enclosing: Vec<usize>,
    /// The factors of the repeated operands that have not been visited yet.
    operands: BTreeMap<*const Expr, usize>,
}

impl Copies {
    fn count(&self) -> usize {
        self.enclosing.last().copied().unwrap_or(1)
    }

    fn enter(&mut self, expr: &Expr) {
        let factor = self.operands.remove(&std::ptr::from_ref(expr)).unwrap_or(1);
        // The time to plan a subquery doubles with each one that encloses it.
        let passes = match expr {
            Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. } => 2,
            Expr::AnyOp { .. } | Expr::AllOp { .. } | Expr::Tuple(_) => 2,
            _ => 1,
        };
        self.enclosing
            .push(self.count().saturating_mul(factor * passes));
        let (operands, factor) = repeated_operands(expr);
        let operands = operands.into_iter().map(std::ptr::from_ref);
        self.operands.extend(operands.map(|it| (it, factor.max(1))));
    }

    fn leave(&mut self) {
        self.enclosing.pop();
    }
}

/// Returns the operands that planning copies, and how often the plan has each.
fn repeated_operands(expr: &Expr) -> (Vec<&Expr>, usize) {
    match expr {
        Expr::Between { expr, .. } => (vec![expr], 2),
        Expr::Case {
            operand: Some(operand),
            conditions,
            ..
        } => (vec![operand], conditions.len().min(2)),
        // A row is compared with each item of a short list.
        Expr::InList { expr, list, .. } if matches!(**expr, Expr::Tuple(_)) => {
            (vec![expr], list.len().min(100))
        }
        Expr::Function(function) => {
            let FunctionArguments::List(list) = &function.args else {
                return (Vec::new(), 1);
            };
            let name = function.name.0.last().and_then(|it| it.as_ident());
            let repeated = match name.map(|it| it.value.to_lowercase()).as_deref() {
                Some("coalesce" | "nvl" | "ifnull" | "nullif") => list.args.len().saturating_sub(1),
                Some("array_ndims") => 1,
                _ => 0,
            };
            let arguments = list.args.iter().take(repeated).filter_map(|it| match it {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
                _ => None,
            });
            (arguments.collect(), 2)
        }
        _ => (Vec::new(), 1),
    }
}

/// For each computed column, how many stored columns it names once all others are replaced by their
/// expressions. Columns of the same name share the largest count.
#[derive(Clone, Default)]
struct Weights {
    by_name: BTreeMap<String, usize>,
    /// The least weight of all columns, because some are known only by their position.
    least: usize,
}

impl Weights {
    fn of(&self, name: &str) -> usize {
        let named = self.by_name.get(&name.to_lowercase());
        named.copied().unwrap_or(1).max(self.least)
    }

    fn greatest(&self) -> usize {
        self.by_name
            .values()
            .copied()
            .fold(self.least.max(1), usize::max)
    }

    fn set(&mut self, name: &str, weight: usize) {
        if weight > 1 {
            let known = self.by_name.entry(name.to_lowercase()).or_default();
            *known = weight.max(*known);
        }
    }

    fn merge(&mut self, other: &Self) {
        self.least = self.least.max(other.least);
        other
            .by_name
            .iter()
            .for_each(|(name, weight)| self.set(name, *weight));
    }

    /// Accounts for an alias that renames the columns by their position.
    fn rename(&mut self, alias: Option<&TableAlias>) {
        if alias.is_some_and(|it| !it.columns.is_empty()) {
            self.least = self.greatest();
        }
    }

    /// Returns the weight of all expressions in a part of a statement.
    fn within(&self, part: &impl Visit) -> usize {
        let mut scale = Scale {
            weights: self,
            copies: Copies::default(),
            sum: 0,
            subquery: 0,
        };
        let _ = walk(part, &mut scale);
        scale.sum.max(scale.subquery)
    }
}

/// The visitor that adds up the weights of the columns that expressions name.
struct Scale<'a> {
    weights: &'a Weights,
    copies: Copies,
    sum: usize,
    subquery: usize,
}

impl Visitor for Scale<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.copies.enter(expr);
        if matches!(expr, Expr::Subquery(_)) {
            self.subquery = self.weights.greatest();
        }
        let weight = column_name(expr).map_or(0, |name| self.weights.of(name));
        self.sum = self
            .sum
            .saturating_add(weight.saturating_mul(self.copies.count()));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _expr: &Expr) -> ControlFlow<()> {
        self.copies.leave();
        ControlFlow::Continue(())
    }
}

fn column_name(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Identifier(name) => Some(&name.value),
        Expr::CompoundIdentifier(parts) => Some(&parts.last()?.value),
        _ => None,
    }
}

/// A query that is being visited.
#[derive(Default)]
struct Scope {
    /// The aliases of its common table expressions, which are visited first and in this order.
    aliases: Vec<TableAlias>,
    /// The common table expressions that have been visited.
    defined: Vec<(Size, Weights)>,
    size: Size,
    /// The columns of the enclosing queries that it can name.
    outer: Weights,
    /// The columns that its current `SELECT` can name.
    inputs: Weights,
    outputs: Weights,
    /// Whether the next query is a derived table that cannot name this query's columns.
    hides_inputs: bool,
}

/// The visitor that adds up the sizes. The innermost query is last.
struct Counter(Vec<Scope>, Copies);

impl Counter {
    /// Adds a part of the statement as often as the plan has it.
    fn add_copies(&mut self, part: Size) -> ControlFlow<()> {
        let copies = self.1.count();
        if copies > REFERENCES_MAX {
            return ControlFlow::Break(());
        }
        self.add(Size {
            relations: part.relations.saturating_mul(copies),
            expressions: part.expressions.saturating_mul(copies),
        })
    }

    fn add(&mut self, added: Size) -> ControlFlow<()> {
        if let Some(Scope { size, outputs, .. }) = self.0.last_mut() {
            size.relations += added.relations;
            size.expressions = size.expressions.saturating_add(added.expressions);
            if size.relations > RELATIONS_MAX
                || size.expressions > EXPRESSIONS_MAX
                || outputs.greatest() > REFERENCES_MAX
            {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }
}

impl VisitorMut for Counter {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        let outer = self
            .0
            .last_mut()
            .map(|it| match std::mem::take(&mut it.hides_inputs) {
                true => it.outer.clone(),
                false => it.inputs.clone(),
            });
        self.0.push(Scope {
            aliases: tables.map(|it| it.alias.clone()).collect(),
            inputs: outer.clone().unwrap_or_default(),
            outer: outer.unwrap_or_default(),
            ..Scope::default()
        });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let Scope {
            size,
            inputs,
            mut outputs,
            ..
        } = self.0.pop().expect("the query was entered");
        match &*query.body {
            SetExpr::Select(_) => {}
            SetExpr::Values(values) if inputs.greatest() > 1 => {
                outputs.least = inputs.within(values)
            }
            // The columns of a set operation are matched by their position.
            _ => outputs.least = outputs.greatest().max(inputs.greatest()),
        }
        let Some(outer) = self.0.last_mut() else {
            return ControlFlow::Continue(());
        };
        if let Some(alias) = outer.aliases.get(outer.defined.len()) {
            outputs.rename(Some(alias));
            outer.defined.push((size, outputs));
            return ControlFlow::Continue(());
        }
        outer.inputs.merge(&outputs);
        self.add(size)
    }

    fn pre_visit_select(&mut self, _select: &mut Select) -> ControlFlow<()> {
        self.add_copies(Size::RELATION)
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let Some(scope) = self.0.last_mut() else {
            return ControlFlow::Continue(());
        };
        let inputs = std::mem::replace(&mut scope.inputs, scope.outer.clone());
        let is_plain = scope.outer.greatest() == 1
            && select.distinct.is_none()
            && matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        for item in &select.projection {
            match item {
                // Such a column has a fence, so only its value can grow.
                SelectItem::ExprWithAlias {
                    expr:
                        Expr::Case {
                            conditions,
                            else_result,
                            ..
                        },
                    alias,
                } if is_plain && !select.from.is_empty() => {
                    let results = conditions
                        .iter()
                        .map(|it| &it.result)
                        .chain(else_result.as_deref());
                    scope.outputs.set(
                        &alias.value,
                        results.map(|it| inputs.within(it)).max().unwrap_or(1),
                    );
                }
                SelectItem::ExprWithAlias { expr, alias } => {
                    scope.outputs.set(&alias.value, inputs.within(expr))
                }
                SelectItem::UnnamedExpr(expr) => {
                    scope
                        .outputs
                        .set(column_name(expr).unwrap_or_default(), inputs.within(expr));
                }
                // A wildcard can replace columns by expressions.
                wildcard => {
                    scope.outputs.merge(&inputs);
                    scope.outputs.least = scope.outputs.least.max(inputs.within(wildcard));
                }
            }
        }
        // A filter gets a copy of each column that it names.
        let expressions = inputs
            .within(&select.selection)
            .saturating_add(inputs.within(&select.having));
        self.add(Size {
            relations: 0,
            expressions,
        })
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let Some(scope) = self.0.last_mut() {
            scope.hides_inputs = matches!(factor, TableFactor::Derived { lateral: false, .. });
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        let Some(Scope { inputs, .. }) = self.0.last_mut() else {
            return ControlFlow::Continue(());
        };
        match &*factor {
            TableFactor::Table {
                alias, args: None, ..
            }
            | TableFactor::Derived { alias, .. }
            | TableFactor::NestedJoin { alias, .. } => inputs.rename(alias.as_ref()),
            function => inputs.least = inputs.least.max(inputs.within(function)),
        }
        match inputs.greatest() > REFERENCES_MAX {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_relation(&mut self, relation: &mut ObjectName) -> ControlFlow<()> {
        // DataFusion also finds the query "a.b" by the name a.b.
        let parts = relation.0.iter().filter_map(|part| part.as_ident());
        let name = Vec::from_iter(parts.map(|part| part.value.as_str())).join(".");
        let mut visible = self
            .0
            .iter()
            .flat_map(|it| it.aliases.iter().zip(&it.defined));
        let defined = visible.clone().rfind(|(alias, _)| alias.name.value == name);
        let defined = defined
            .or_else(|| visible.rfind(|(alias, _)| alias.name.value.eq_ignore_ascii_case(&name)));
        let (size, weights) = defined.map(|(_, it)| it.clone()).unwrap_or_default();
        self.0
            .last_mut()
            .into_iter()
            .for_each(|it| it.inputs.merge(&weights));
        self.add_copies(size)?;
        self.add_copies(Size::RELATION)
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if matches!(expr, Expr::Cube(keys) if keys.len() > CUBE_KEYS_MAX) {
            return ControlFlow::Break(());
        }
        self.1.enter(expr);
        self.add_copies(Size::EXPRESSION)
    }

    fn post_visit_expr(&mut self, _expr: &mut Expr) -> ControlFlow<()> {
        self.1.leave();
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use crate::syntax::parse;

    /// Returns 40 steps, each of which reads its predecessor as `@`.
    fn chain(step: &str) -> String {
        let steps =
            (0..40).map(|n| format!(", a{} {}", n + 1, step.replace('@', &format!("a{n}"))));
        format!(
            "WITH a0 AS (SELECT * FROM t){} SELECT * FROM a40 WHERE x > 0",
            String::from_iter(steps)
        )
    }

    #[test]
    fn columns_that_double_at_each_step_are_refused_however_they_are_named() {
        let nested = (0..40).fold("t".to_owned(), |inner, _| {
            format!("(SELECT x + x AS x FROM {inner}) s")
        });
        let lateral = (0..40).map(|n| {
            format!(
                ", LATERAL (SELECT ROW(x{n}, x{n}) AS x{} FROM u) l{n}",
                n + 1
            )
        });
        let steps = [
            "AS (SELECT x + x AS x FROM @)",
            "AS (SELECT ROW(s.X, s.X) AS x FROM (SELECT * FROM @) s)",
            "(x) AS (SELECT x + x FROM @)",
            "AS (SELECT y + y AS x FROM @ AS s (y))",
            "AS (SELECT (SELECT ROW(x, x) FROM @) AS x)",
            "AS (SELECT 1 AS x UNION ALL SELECT x + x AS y FROM @)",
            "AS (SELECT y AS x FROM @, UNNEST(ARRAY[ROW(x, x)]) AS u (y))",
            "AS (SELECT * FROM @ UNION ALL SELECT * FROM @)",
            "AS (SELECT NULLIF(x, 7) AS x FROM @)",
            "AS (SELECT CASE WHEN y THEN ROW(x, x) END AS x FROM @)",
            "AS (SELECT CASE WHEN x > 1 THEN x END AS x FROM @ GROUP BY 1)",
            "AS (SELECT x FROM t WHERE x IN (SELECT x FROM @))",
        ];
        let others = [
            format!("SELECT * FROM {nested}"),
            format!("SELECT * FROM t{}", String::from_iter(lateral)),
        ];
        for sql in steps.map(chain).into_iter().chain(others) {
            assert!(parse(&sql).is_err(), "{sql}");
        }
    }

    fn nest(level: &str, depth: usize) -> String {
        let term = (0..depth).fold("x".to_owned(), |inner, _| level.replace('@', &inner));
        format!("SELECT {term} FROM t")
    }

    #[test]
    fn operands_that_double_at_each_level_are_refused() {
        let is_too_large = |sql: &str| parse(sql).is_err_and(|it| it.message.contains("too large"));
        for level in [
            "NULLIF(@, 1)",
            "coalesce(@, 1)",
            "(@ BETWEEN a AND b)",
            "CASE @ WHEN 1 THEN 2 WHEN 2 THEN 3 END",
            "(SELECT @)",
        ] {
            assert!(parse(&nest(level, 8)).is_ok(), "{level}");
            assert!(is_too_large(&nest(level, 16)), "{level}");
        }
        for level in [
            "coalesce(a, @)",
            "CASE a WHEN 1 THEN 2 WHEN 2 THEN 3 ELSE @ END",
        ] {
            assert!(parse(&nest(level, 20)).is_ok(), "{level}");
        }
        let cube = |keys| {
            format!(
                "SELECT 1 FROM t GROUP BY CUBE({})",
                vec!["x"; keys].join(", ")
            )
        };
        assert!(parse(&cube(12)).is_ok() && is_too_large(&cube(13)));
    }

    #[test]
    fn long_queries_whose_columns_do_not_multiply_are_accepted() {
        let branch = "SELECT k, CASE WHEN v > 0 THEN v END AS v FROM t";
        let joins = (0..40).map(|n| format!(" JOIN ({branch}) j{n} USING (k)"));
        for sql in [
            chain("AS (SELECT a, b, a + b + x AS x FROM @ ORDER BY a, x)"),
            [branch; 40].join(" UNION ALL "),
            format!("SELECT * FROM t{}", String::from_iter(joins)),
        ] {
            assert!(parse(&sql).is_ok(), "{sql}");
        }
    }
}
