//! `SELECT`, `VALUES`, `UNION` and `ORDER BY`.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::{Clock, Keyed, Node, Operator, Position, Role, SortKey, Time};

use super::Planner;
use super::bind::{Scope, bindings};
use super::graph::{Named, leaf};
use super::over::sort_keys;
use super::rewrite::{truth, unify};
use super::subquery::{Subquery, correlation_columns};
use crate::ast::{Body, Order, Query, Select, Term, TermKind};
use crate::{At, Result};

/// Gives each column the common type of all rows.
fn unify_columns(mut rows: Vec<Vec<Expr>>) -> Result<Vec<Vec<Expr>>, String> {
    if rows.iter().any(|row| row.len() != rows[0].len()) {
        return Err(
            "the parts of UNION, INTERSECT, EXCEPT or VALUES differ in their number of columns"
                .to_owned(),
        );
    }
    for index in 0..rows[0].len() {
        let column = unify(rows.iter().map(|row| row[index].clone()).collect())?;
        rows.iter_mut()
            .zip(column)
            .for_each(|(row, expr)| row[index] = expr);
    }
    Ok(rows)
}

/// The result column that an item of `ORDER BY` names or numbers.
fn result_column(items: &[Named], term: &Term) -> Option<usize> {
    match &term.kind {
        TermKind::Name(name) => items.iter().position(|item| item.0 == *name),
        _ => usize::try_from(term.constant(&DataType::Int)? - 1)
            .ok()
            .filter(|index| *index < items.len()),
    }
}

impl Planner<'_> {
    pub(super) fn query(&mut self, query: &Query) -> Result<usize> {
        let Subquery { node, width, .. } = self.subquery(query, None)?;
        Ok(self.truncate(node, width))
    }

    /// A query whose `WHERE` may read the columns of `outer`.
    pub(super) fn subquery(&mut self, query: &Query, outer: Option<Scope>) -> Result<Subquery> {
        let views = self.with.len();
        for (name, columns, inner) in &query.with {
            let node = self
                .query(inner)
                .and_then(|node| self.rename(node, columns))?;
            self.with.push((name.text.clone(), node));
        }
        let (mut scope, mut items) = self.body(&query.body, &query.order, query.position, outer)?;
        let empty_result = self.empty_result(&scope, &items, query.position)?;
        let (width, mut columns) = (items.len(), Vec::new());
        for Order { term, .. } in &query.order {
            columns.push(match result_column(&items[..width], term) {
                Some(column) => column,
                None => {
                    let expr = self.bind(&mut scope, term)?;
                    self.place(scope.rows(query.position)?, &mut items, expr)
                }
            });
        }
        self.with.truncate(views);
        let rows = scope.rows(query.position)?;
        let correlation = self.expose(&scope, rows, &mut items);
        let (mut node, order) = (self.project(rows, items), sort_keys(&query.order, &columns));
        match query.limit {
            Some(0) => node = self.filter(node, vec![truth(false)]),
            Some(limit) => {
                let keys = correlation_columns(&correlation, query.position)?;
                node = self.rank(node, keys, order.clone(), query.offset + limit);
                if query.offset > 0 {
                    let skipped = Expr::literal((query.offset as i64).into(), DataType::BigInt);
                    let is_shown = flow_expr::call(
                        ">",
                        vec![self.column(node, self.width(node) - 1), skipped],
                    );
                    node = self.filter(node, vec![is_shown.at(query.position)?]);
                }
            }
            None => {}
        }
        match order.first().filter(|_| correlation.is_empty()) {
            Some(_) if self.plan.settings.batch => node = self.sort(node, Vec::new(), None, order),
            Some(first) if query.limit.is_none() => {
                let time = self
                    .time(node, first.column)
                    .ok()
                    .filter(|_| !first.descending && !self.node(node).updates);
                let time = time.ok_or("in a stream, ORDER BY needs a LIMIT or must start with an ascending time attribute").at(query.order[0].term.position)?;
                if time.clock != Clock::Processing {
                    node = self.sort(node, Vec::new(), Some(time), order);
                }
            }
            _ => {}
        }
        Ok(Subquery {
            node,
            width,
            correlation,
            empty_result,
        })
    }

    pub(super) fn sort(
        &mut self,
        input: usize,
        keys: Vec<usize>,
        time: Option<Time>,
        order: Vec<SortKey>,
    ) -> usize {
        let node = self.keyed(&[input], vec![keys], Keyed::Sort(time, order));
        self.add(Node {
            updates: false,
            ..node
        })
    }

    pub(super) fn scope_of(&self, node: usize) -> Scope {
        Scope {
            node: Some(node),
            ..Scope::of_expressions(self.identity(node))
        }
    }

    /// The result as expressions over a scope, which `ORDER BY` may use too.
    fn body(
        &mut self,
        body: &Body,
        order: &[Order],
        position: Position,
        outer: Option<Scope>,
    ) -> Result<(Scope, Vec<Named>)> {
        let node = match body {
            Body::Select(select) if !select.distinct => {
                return self.select(select, order, position, outer);
            }
            Body::Select(select) => {
                let (scope, mut items) = self.select(select, &[], position, outer)?;
                if scope.total.is_some() {
                    return Ok((scope, items));
                }
                let (rows, width) = (scope.rows(position)?, items.len());
                let correlation = self.expose(&scope, rows, &mut items);
                correlation_columns(&correlation, position)?;
                let node = self.project(rows, items);
                let node = self.distinct(node);
                return Ok((
                    Scope {
                        correlation,
                        ..self.scope_of(node)
                    },
                    self.identity(node)[..width].to_vec(),
                ));
            }
            Body::Compare(operator, parts, all) => {
                let inputs = [
                    self.part(&parts[0], position)?,
                    self.part(&parts[1], position)?,
                ];
                self.compare(operator, inputs, *all).at(position)?
            }
            Body::Nested(query) => self.query(query)?,
            Body::Values(rows) => {
                let rows = rows
                    .iter()
                    .map(|row| self.bind_all(&mut Scope::default(), row))
                    .collect::<Result<_>>()?;
                self.values(rows).at(position)?
            }
            Body::Union(parts, all) => {
                let inputs = parts
                    .iter()
                    .map(|part| self.part(part, position))
                    .collect::<Result<Vec<_>>>()?;
                let union = self.union(&inputs).at(position)?;
                if *all { union } else { self.distinct(union) }
            }
        };
        Ok((self.scope_of(node), self.identity(node)))
    }

    fn part(&mut self, body: &Body, position: Position) -> Result<usize> {
        let (scope, items) = self.body(body, &[], position, None)?;
        Ok(self.project(scope.rows(position)?, items))
    }

    /// One row of constants, emitted once in the life of a job. They name its columns, so that other constants are other state.
    pub(super) fn single_row(&mut self, constants: Vec<Expr>) -> usize {
        let (start, width) = (self.add(leaf(Operator::Start, Vec::new())), constants.len());
        let row = self.project(
            start,
            constants
                .into_iter()
                .map(|expr| (expr.to_string(), expr))
                .collect(),
        );
        let first = self.rank(row, Vec::new(), Vec::new(), 1);
        self.truncate(first, width)
    }

    fn values(&mut self, rows: Vec<Vec<Expr>>) -> Result<usize, String> {
        let rows = unify_columns(rows)?
            .into_iter()
            .map(|row| flow_expr::call("ROW", row))
            .collect::<Result<_, _>>()?;
        let single = self.single_row(vec![flow_expr::call("ARRAY", rows)?]);
        let rows = self.unnest(single, self.column(single, 0), false, false)?;
        Ok(self.project(rows, self.identity(rows).split_off(1)))
    }

    pub(super) fn union(&mut self, inputs: &[usize]) -> Result<usize, String> {
        let rows = unify_columns(
            inputs
                .iter()
                .map(|input| {
                    self.identity(*input)
                        .into_iter()
                        .map(|item| item.1)
                        .collect()
                })
                .collect(),
        )?;
        let names: Vec<_> = self
            .identity(inputs[0])
            .into_iter()
            .map(|item| item.0)
            .collect();
        let inputs: Vec<_> = inputs
            .iter()
            .zip(rows)
            .map(|(input, row)| self.project(*input, names.iter().cloned().zip(row).collect()))
            .collect();
        let mut node = leaf(Operator::Union, self.node(inputs[0]).columns.clone());
        for input in inputs.iter().map(|input| self.node(*input)) {
            node.updates |= input.updates;
            for (own, other) in node.columns.iter_mut().zip(&input.columns) {
                own.length = own
                    .length
                    .zip(other.length)
                    .map(|(own, other)| own.max(other));
                if own.role != other.role {
                    own.role = Role::Plain;
                }
            }
        }
        Ok(self.add(Node { inputs, ..node }))
    }

    fn select(
        &mut self,
        select: &Select,
        order: &[Order],
        position: Position,
        outer: Option<Scope>,
    ) -> Result<(Scope, Vec<Named>)> {
        let mut scope = self.joined(&select.from)?;
        scope.windows.clone_from(&select.windows);
        scope.outer = outer.map(Box::new);
        self.restrict(&mut scope, select.filter.as_ref())?;
        scope.outer = None;
        self.group(&mut scope, select, order, position)?;
        self.restrict(&mut scope, select.having.as_ref())?;
        let mut items = Vec::new();
        for (term, alias) in &select.items {
            let name = match (alias, &term.kind) {
                (None, TermKind::Star) => {
                    items.extend(self.expand(&mut scope, term)?);
                    continue;
                }
                (Some(alias), _) => alias.text.clone(),
                (None, TermKind::Name(name) | TermKind::Member(name)) => name.clone(),
                (None, _) => format!("EXPR${}", items.len()),
            };
            items.push((name, self.bind(&mut scope, term)?));
        }
        let mut taken = std::collections::BTreeSet::new();
        for (name, _) in &mut items {
            let mut candidates =
                std::iter::once(name.clone()).chain((0..).map(|number| format!("{name}{number}")));
            *name = candidates
                .find(|candidate| taken.insert(candidate.clone()))
                .expect("the candidates never end");
        }
        let aliases = items
            .iter()
            .filter(|(name, _)| scope.bindings.iter().all(|binding| binding.name != *name))
            .cloned()
            .collect();
        scope.bindings.extend(bindings(None, aliases));
        self.restrict(&mut scope, select.qualify.as_ref())?;
        Ok((scope, items))
    }
}
