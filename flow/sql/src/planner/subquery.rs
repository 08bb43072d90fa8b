//! `EXISTS`, `IN`, scalar and `LATERAL` subqueries as joins. Only their `WHERE` may read the
//! enclosing query.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::{Aggregate, JoinKind, Position, Reducer, SortKey};

use super::Planner;
use super::bind::{OUTER, Scope, UNGROUPED};
use super::graph::Named;
use super::join::Request;
use super::rewrite::{as_column, columns_of, null, parts, renumber, truth};
use crate::ast::{ANY, Query, Term, TermKind};
use crate::{At, Result, fail};

const TOTAL: &str = "a correlated subquery that aggregates without GROUP BY must be scalar or LATERAL, and have no HAVING";

/// A planned subquery, with the conditions that relate it to the enclosing query.
pub(super) struct Subquery {
    pub(super) node: usize,
    /// The number of its result columns. Those that only `correlation` reads follow them.
    pub(super) width: usize,
    pub(super) correlation: Vec<Expr>,
    /// If it is correlated and aggregates without `GROUP BY`, its result for a row without
    /// partners.
    pub(super) empty_result: Option<Vec<Expr>>,
    pub(super) order: Vec<SortKey>,
}

fn is_outer(column: usize) -> bool {
    (OUTER..UNGROUPED).contains(&column)
}

fn reads_outer(expr: &Expr) -> bool {
    columns_of(expr).into_iter().any(is_outer)
}

/// The subquery's side of an equality with the enclosing query.
fn inner_side(condition: &Expr) -> Option<&Expr> {
    let ("=", [a, b]) = parts(condition) else {
        return None;
    };
    let is_key = |(inner, outer): &(&Expr, &Expr)| {
        !reads_outer(inner) && columns_of(outer).into_iter().all(is_outer)
    };
    [(a, b), (b, a)]
        .into_iter()
        .find(is_key)
        .map(|(inner, _)| inner)
}

/// What a subquery must be grouped or partitioned by, so that it has a result for each row of the
/// enclosing query.
pub(super) fn correlation_keys(correlation: &[Expr], position: Position) -> Result<Vec<Expr>> {
    let keys: Option<_> = correlation
        .iter()
        .map(|condition| inner_side(condition).cloned())
        .collect();
    keys.ok_or("a subquery with an aggregate, DISTINCT or LIMIT may compare with the enclosing query only by =")
        .at(position)
}

/// As [`correlation_keys`], for a correlation that [`Planner::expose`] has returned.
pub(super) fn correlation_columns(correlation: &[Expr], position: Position) -> Result<Vec<usize>> {
    Ok(correlation_keys(correlation, position)?
        .iter()
        .filter_map(as_column)
        .collect())
}

pub(super) fn has_subquery(term: &Term) -> bool {
    matches!(term.kind, TermKind::Query(_) | TermKind::Exists(_))
        || term.args.iter().any(has_subquery)
}

fn conjuncts(term: &Term) -> Vec<&Term> {
    if term.function() == "AND" {
        term.args.iter().flat_map(conjuncts).collect()
    } else {
        vec![term]
    }
}

/// The query and the value of `[NOT] EXISTS` or `[NOT] IN`, and whether it is negated.
fn as_test(term: &Term) -> Option<(&Query, Option<&Term>, bool)> {
    match (&term.kind, &term.args[..]) {
        (TermKind::Exists(query), _) => Some((query, None, false)),
        (TermKind::Query(query), [value]) => Some((query, Some(value), false)),
        (_, [inner]) if term.function() == "NOT" => {
            as_test(inner).map(|(query, value, negated)| (query, value, !negated))
        }
        _ => None,
    }
}

/// A join whose matches decide `EXISTS` or `IN`.
struct Test {
    right: usize,
    correlation: Vec<Expr>,
    equalities: Vec<Expr>,
}

impl Test {
    fn certain(&self) -> Vec<Expr> {
        [&self.correlation[..], &self.equalities].concat()
    }

    /// With NULL as a value that may equal any other.
    fn possible(&self) -> Vec<Expr> {
        let not_false = |equality: &Expr| {
            flow_expr::call("IS FALSE", vec![equality.clone()])
                .and_then(|is_false| flow_expr::call("NOT", vec![is_false]))
                .expect("an equality is boolean")
        };
        self.correlation
            .iter()
            .cloned()
            .chain(self.equalities.iter().map(not_false))
            .collect()
    }
}

impl Planner<'_> {
    /// Applies `WHERE`, `HAVING` or `QUALIFY`. Plain conditions come first, since they may belong
    /// to a join in `FROM`.
    pub(super) fn restrict(&mut self, scope: &mut Scope, condition: Option<&Term>) -> Result {
        let (joining, plain): (Vec<_>, Vec<_>) = condition
            .into_iter()
            .flat_map(conjuncts)
            .partition(|term| has_subquery(term));
        self.apply(scope, &plain)?;
        for term in joining {
            let Some((query, value, negated)) = as_test(term) else {
                self.apply(scope, &[term])?;
                continue;
            };
            let test = self.prepare_test(scope, query, value, term.position)?;
            if negated && let Some(node) = self.not_in(scope.rows(term.position)?, &test) {
                scope.node = Some(node);
                continue;
            }
            let (kind, conditions) = if negated {
                (JoinKind::Anti, test.possible())
            } else {
                (JoinKind::Semi, test.certain())
            };
            let rows = scope.rows(term.position)?;
            scope.node = Some(self.correlate(rows, test.right, kind, &conditions));
        }
        Ok(())
    }

    /// Appends the values of a term's subqueries to the scope's rows, before it is bound in a place
    /// that cannot add columns.
    pub(super) fn join_ahead(&mut self, scope: &mut Scope, term: &Term) -> Result {
        match &term.kind {
            _ if !self.cluster.is_exact() => return Ok(()),
            TermKind::Query(query) | TermKind::Exists(query) => {
                let value = self.resolve(scope, term)?;
                scope.subqueries.insert(query.position, value);
                return Ok(());
            }
            TermKind::Call(call)
                if scope
                    .computed
                    .contains_key(&(term.position, call.name.clone())) =>
            {
                return Ok(());
            }
            TermKind::Call(call) => call
                .filter
                .iter()
                .try_for_each(|it| self.join_ahead(scope, it))?,
            _ => {}
        }
        term.args
            .iter()
            .try_for_each(|it| self.join_ahead(scope, it))
    }

    /// Plans an uncorrelated `NOT IN` as a join by key, and a second one with at most two rows that
    /// say whether the subquery has a NULL and any other value.
    fn not_in(&mut self, rows: usize, test: &Test) -> Option<usize> {
        let ([equality], []) = (&test.equalities[..], &test.correlation[..]) else {
            return None;
        };
        let is_timeless = self.cluster.rules == super::Rules::Query;
        let (("=", [value, other]), true) = (parts(equality), is_timeless) else {
            return None;
        };
        let is_null = |expr: &Expr| flow_expr::call("IS NULL", vec![expr.clone()]).ok();
        let kinds = self.project(test.right, vec![("is_null".to_owned(), is_null(other)?)]);
        let kinds = self.distinct(kinds).ok()?;
        let is_unknown =
            flow_expr::call("OR", vec![is_null(value)?, self.column(kinds, 0)]).ok()?;
        let unequal = self.correlate(rows, test.right, JoinKind::Anti, &test.equalities);
        Some(self.correlate(unequal, kinds, JoinKind::Anti, &[is_unknown]))
    }

    fn apply(&mut self, scope: &mut Scope, terms: &[&Term]) -> Result {
        let Some(first) = terms.first() else {
            return Ok(());
        };
        let mut conditions = Vec::new();
        for term in terms {
            conditions.extend(self.bind_condition(scope, term)?);
        }
        scope
            .correlation
            .extend(conditions.extract_if(.., |condition| reads_outer(condition)));
        scope.node = Some(self.filter(scope.rows(first.position)?, conditions));
        Ok(())
    }

    /// Adds what the scope's correlation reads to `items`, a projection of `rows`, and returns it
    /// over that projection.
    pub(super) fn expose(&self, scope: &Scope, rows: usize, items: &mut Vec<Named>) -> Vec<Expr> {
        let items = std::cell::RefCell::new(items);
        let exposed = |condition| {
            let key = inner_side(condition);
            condition.replace(&|expr| {
                let is_read = key.map_or_else(
                    || as_column(expr).is_some_and(|column| !is_outer(column)),
                    |key| key == expr,
                );
                is_read.then(|| {
                    Expr::column(
                        self.place(rows, &mut items.borrow_mut(), expr.clone()),
                        expr.data_type.clone(),
                    )
                })
            })
        };
        scope.correlation.iter().map(exposed).collect()
    }

    /// See [`Subquery::empty_result`].
    pub(super) fn empty_result(
        &self,
        scope: &Scope,
        items: &[Named],
        position: Position,
    ) -> Result<Option<Vec<Expr>>> {
        if scope.total.is_none() || scope.correlation.is_empty() {
            return Ok(None);
        }
        if scope.total != scope.node {
            return fail(position, TOTAL);
        }
        let of_nothing = |expr: &Expr| {
            as_column(expr)?;
            let is_count = scope
                .computed
                .iter()
                .any(|((_, name), other)| name == "COUNT" && other == expr);
            Some(if is_count {
                Expr::literal(0_i64.into(), DataType::BigInt)
            } else {
                null(&expr.data_type)
            })
        };
        Ok(Some(
            items
                .iter()
                .map(|(_, expr)| expr.replace(&of_nothing))
                .collect(),
        ))
    }

    /// Joins on conditions that number columns as a subquery does.
    fn correlate(
        &mut self,
        rows: usize,
        right: usize,
        kind: JoinKind,
        conditions: &[Expr],
    ) -> usize {
        let conditions = self.joined_conditions(rows, conditions);
        self.join(Request::new([rows, right], kind, conditions))
    }

    /// From the numbering of a subquery to that of its join with `rows`.
    pub(super) fn joined_conditions(&self, rows: usize, conditions: &[Expr]) -> Vec<Expr> {
        let width = self.width(rows);
        let moved = |column: usize| column.checked_sub(OUTER).unwrap_or(width + column);
        conditions
            .iter()
            .map(|condition| renumber(condition, moved))
            .collect()
    }

    fn prepare_test(
        &mut self,
        scope: &mut Scope,
        query: &Query,
        value: Option<&Term>,
        position: Position,
    ) -> Result<Test> {
        let (operator, value) = match value.map(|value| (value.function().strip_prefix(ANY), value))
        {
            Some((Some(operator), any)) => (operator, any.args.first()),
            _ => ("=", value),
        };
        let terms = value.map_or(&[][..], |value| {
            if value.function() == "ROW" {
                &value.args
            } else {
                std::slice::from_ref(value)
            }
        });
        let values = self.bind_all(scope, terms)?;
        let subquery = self.subquery(query, Some(scope.as_outer()))?;
        if subquery.empty_result.is_some() {
            return fail(position, TOTAL);
        }
        if operator != "=" && values.len() > 1 {
            return fail(
                position,
                "a row of several values can only be compared by IN, = ANY or <> ALL",
            );
        }
        if values.iter().any(reads_outer) {
            return fail(
                position,
                "the left side of IN cannot read the enclosing query",
            );
        }
        if value.is_some() && values.len() != subquery.width {
            return fail(
                query.position,
                format!(
                    "IN compares {} values with a subquery of {} columns",
                    values.len(),
                    subquery.width
                ),
            );
        }
        let equal = |(index, value)| {
            let operands = vec![
                renumber(value, |column| OUTER + column),
                self.column(subquery.node, index),
            ];
            self.implied(operator, operands).at(position)
        };
        Ok(Test {
            equalities: values
                .iter()
                .enumerate()
                .map(equal)
                .collect::<Result<_>>()?,
            right: subquery.node,
            correlation: subquery.correlation,
        })
    }

    /// Appends whether each of the scope's rows has a partner.
    fn mark(
        &mut self,
        scope: &mut Scope,
        right: usize,
        conditions: &[Expr],
        position: Position,
    ) -> Result<Expr> {
        let rows = scope.rows(position)?;
        let parts = [JoinKind::Semi, JoinKind::Anti].map(|kind| {
            let part = self.correlate(rows, right, kind, conditions);
            let mut items = self.identity(part);
            items.push(("EXISTS".to_owned(), truth(kind == JoinKind::Semi)));
            self.project(part, items)
        });
        let marked = *scope.node.insert(self.union(&parts).at(position)?);
        Ok(self.column(marked, self.width(rows)))
    }

    /// `EXISTS`, or `value IN`, where it is not simply a condition.
    pub(super) fn test(
        &mut self,
        scope: &mut Scope,
        query: &Query,
        value: Option<&Term>,
        position: Position,
    ) -> Result<Expr> {
        let test = self.prepare_test(scope, query, value, position)?;
        let is_certain = self.mark(scope, test.right, &test.certain(), position)?;
        if value.is_none() {
            return Ok(is_certain);
        }
        let is_possible = self.mark(scope, test.right, &test.possible(), position)?;
        let branches = vec![
            is_certain,
            truth(true),
            is_possible,
            null(&DataType::Boolean),
            truth(false),
        ];
        flow_expr::call("CASE", branches).at(position)
    }

    pub(super) fn scalar(
        &mut self,
        scope: &mut Scope,
        query: &Query,
        position: Position,
    ) -> Result<Expr> {
        let rows = scope.rows(position)?;
        let mut subquery = self.subquery(query, Some(scope.as_outer()))?;
        if subquery.width != 1 {
            return fail(position, "a scalar subquery must have one column");
        }
        let keys = correlation_columns(&subquery.correlation, position)?;
        if self.key_within(subquery.node, &keys).is_none() {
            if let Some(empty) = &mut subquery.empty_result {
                empty.truncate(1);
            }
            subquery = self.single_valued(subquery, &keys).at(position)?;
        }
        let (joined, mut results) = self.append_results(rows, &subquery).at(position)?;
        scope.node = Some(joined);
        match results.pop_if(|_| subquery.width == 2) {
            Some(count) => flow_expr::standard::only_value(results.remove(0), count).at(position),
            None => Ok(results.remove(0)),
        }
    }

    /// Makes a second row for the same keys an error. Under exact rules, the result has the number of
    /// rows as its second column, so that only a row which reads the value fails.
    fn single_valued(&mut self, subquery: Subquery, keys: &[usize]) -> Result<Subquery, String> {
        let columns = self.identity(subquery.node);
        let items = keys
            .iter()
            .chain(&[0])
            .map(|column| columns[*column].clone());
        let input = self.project(subquery.node, items.collect());
        let call =
            |reducer| Aggregate::new(reducer, vec![keys.len()], columns[0].1.data_type.clone());
        let calls = match self.cluster.is_exact() {
            true => vec![
                call(Reducer::Min),
                Aggregate::new(Reducer::Count, Vec::new(), DataType::BigInt),
            ],
            false => vec![call(Reducer::SingleValue)],
        };
        let width = calls.len();
        let grouped = self.aggregate(input, keys.len(), calls, None)?;
        let mut items = self.identity(grouped);
        items.rotate_right(width);
        let moved = |column| {
            keys.iter()
                .position(|key| *key == column)
                .map_or(column, |index| index + width)
        };
        Ok(Subquery {
            node: self.project(grouped, items),
            correlation: subquery
                .correlation
                .iter()
                .map(|condition| renumber(condition, moved))
                .collect(),
            width,
            order: Vec::new(),
            ..subquery
        })
    }

    /// Joins `rows` with a subquery that has at most one row for each, and returns its results over
    /// the join.
    pub(super) fn append_results(
        &mut self,
        rows: usize,
        subquery: &Subquery,
    ) -> Result<(usize, Vec<Expr>), String> {
        let (right, is_present) = self.extend(subquery.node, vec![truth(true)]);
        let joined = self.correlate(rows, right, JoinKind::Left, &subquery.correlation);
        let column = |index: usize| self.column(joined, self.width(rows) + index);
        let results = (0..subquery.width).map(|index| {
            match subquery.empty_result.as_ref().and_then(|it| it.get(index)) {
                Some(empty) => flow_expr::call(
                    "CASE",
                    vec![column(is_present[0]), column(index), empty.clone()],
                ),
                None => Ok(column(index)),
            }
        });
        Ok((joined, results.collect::<Result<_, _>>()?))
    }
}
