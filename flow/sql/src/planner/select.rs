//! `SELECT`, `VALUES`, `UNION` and `ORDER BY`.

use flow_expr::{Expr, numeric, source_types};
use flow_model::DataType;
use flow_plan::{Clock, Keyed, Node, Operator, Position, Role, SortKey, Time};

use super::Planner;
use super::bind::{Binding, Scope, UNGROUPED, bindings};
use super::cluster::Rules;
use super::graph::{Named, leaf};
use super::inherited_order::Sorted;
use super::over::sort_keys;
use super::result_table::Star;
use super::rewrite::{renumber, truth, unify};
use super::standard::{column_name, named_choice, with_named_groups};
use super::subquery::{Subquery, correlation_columns};
use crate::ast::{Body, Order, Query, Select, TableRef, Term, TermKind};
use crate::{At, ErrorKind, Result};

const UNBOUNDED_SORT: &str =
    "in a stream, ORDER BY needs a LIMIT or must start with an ascending time attribute";

/// Gives each column the common type of all rows.
fn unify_columns(
    mut rows: Vec<Vec<Expr>>,
    planner: &Planner<'_>,
) -> Result<Vec<Vec<Expr>>, String> {
    if rows.iter().any(|row| row.len() != rows[0].len()) {
        return Err(
            "the parts of UNION, INTERSECT, EXCEPT or VALUES differ in their number of columns"
                .to_owned(),
        );
    }
    for index in 0..rows[0].len() {
        let mut column = Vec::from_iter(rows.iter().map(|row| row[index].clone()));
        if planner.cluster.is_exact() {
            planner.align_times(&mut column)?;
            source_types::unify(column.iter_mut().collect())?;
            numeric::unify(&mut column)?;
        }
        let column = unify(column)?;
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

/// Whether such an item names several different results.
fn is_ambiguous(items: &[Named], term: &Term) -> bool {
    let mut named = items
        .iter()
        .filter(|it| matches!(&term.kind, TermKind::Name(name) if *name == it.0));
    named
        .next()
        .is_some_and(|first| named.any(|it| it != first))
}

fn has_window(term: &Term) -> bool {
    matches!(&term.kind, TermKind::Call(call) if call.over.is_some())
        || term.args.iter().any(has_window)
}

impl Planner<'_> {
    pub(super) fn query(&mut self, query: &Query) -> Result<usize> {
        let Subquery {
            node,
            width,
            order: keys,
            ..
        } = match &query.tokens {
            Some(tokens) if self.cluster.rules != Rules::Flink => {
                self.with_folded_aliases(query, tokens)
            }
            _ => self.subquery(query, None),
        }?;
        self.sorted = (!keys.is_empty()).then_some(Sorted { node, width, keys });
        Ok(self.truncate(node, width))
    }

    /// The outermost query of a statement.
    pub(super) fn result(&mut self, query: &Query, star: Star) -> Result<usize> {
        self.star = star;
        let node = self.query(query)?;
        self.check_clock(node).at(query.position)?;
        self.with_result_types(node).at(query.position)
    }

    /// A query whose `WHERE` may read the columns of `outer`.
    pub(super) fn subquery(&mut self, query: &Query, outer: Option<Scope>) -> Result<Subquery> {
        let (views, star) = (self.with.len(), std::mem::take(&mut self.star));
        for (name, columns, inner) in &query.with {
            let node = self
                .query(inner)
                .and_then(|node| self.rename(node, columns))?;
            self.with
                .push((name.text.clone(), node, self.sorted.take()));
        }
        let (mut scope, mut items) = match &query.body {
            Body::Select(select) if !select.distinct => {
                self.select(select, star, &query.order, query.position, outer)?
            }
            body => self.body(body, &query.order, query.position, outer)?,
        };
        let skips_total = query.limit == Some(0) || query.offset > 0;
        let empty_result = self.empty_result(&scope, &items, query.position)?;
        let empty_result = empty_result.filter(|_| !(skips_total && self.cluster.is_exact()));
        let (width, mut columns) = (items.len(), Vec::new());
        let distinct_on = match &query.body {
            Body::Select(select) => &select.distinct_on[..],
            _ => &[],
        };
        let is_ranked = query.limit.is_some() || !distinct_on.is_empty();
        for term in query.order.iter().map(|it| &it.term).chain(distinct_on) {
            columns.push(match result_column(&items[..width], term) {
                Some(column)
                    if self.cluster.reading.is_folded && is_ambiguous(&items[..width], term) =>
                {
                    let message = format!("column `{}` is ambiguous", items[column].0);
                    return Err(ErrorKind::Name.at(term.position, message));
                }
                Some(column) => column,
                None => {
                    let choice = match &query.body {
                        Body::Select(select) if self.cluster.rules != Rules::Flink => {
                            named_choice(select, term)
                        }
                        _ => None,
                    };
                    let expr = self.bind(&mut scope, choice.unwrap_or(term))?;
                    self.place(scope.rows(query.position)?, &mut items, expr)
                }
            });
        }
        self.with.truncate(views);
        let rows = scope.rows(query.position)?;
        let mut distinct_keys = columns.split_off(query.order.len());
        let mut order = sort_keys(&query.order, &columns);
        if order.is_empty() {
            order.clone_from(&scope.order);
            for key in &mut order {
                key.column = self.place(rows, &mut items, self.column(rows, key.column));
            }
        }
        for column in &mut distinct_keys {
            let key = self
                .key(items[*column].1.clone(), false)
                .at(query.position)?;
            *column = self.place(rows, &mut items, key);
        }
        if is_ranked || self.plan.settings.batch || self.cluster.is_finite {
            for SortKey { column, .. } in &mut order {
                let key = self
                    .key(items[*column].1.clone(), true)
                    .at(query.position)?;
                if key != items[*column].1 {
                    *column = self.place(rows, &mut items, key);
                }
            }
        }
        let correlation = self.expose(&scope, rows, &mut items);
        let mut node = self.project(rows, items);
        for SortKey { column, .. } in order.iter().filter(|_| is_ranked && query.limit != Some(0)) {
            self.check_order_of(&self.column(node, *column).data_type)
                .at(query.position)?;
        }
        if !distinct_on.is_empty() {
            distinct_keys.extend(correlation_columns(&correlation, query.position)?);
            node = self.rank(node, distinct_keys, order.clone(), 1);
        }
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
            Some(_) if self.plan.settings.batch || self.cluster.is_finite => {
                node = self.sort(node, Vec::new(), None, order.clone())
            }
            // The rows of a table have no order.
            Some(_) if self.cluster.rules == Rules::Query => {}
            Some(first) if query.limit.is_none() => {
                let time = self
                    .time(node, first.column)
                    .ok()
                    .filter(|_| !first.descending && !self.node(node).updates);
                let time = time.ok_or_else(|| {
                    ErrorKind::UnboundedSort.at(query.order[0].term.position, UNBOUNDED_SORT)
                })?;
                if time.clock != Clock::Processing {
                    node = self.sort(node, Vec::new(), Some(time), order.clone());
                }
            }
            _ => {}
        }
        Ok(Subquery {
            node: self.within_limits(node, query.position)?,
            width,
            correlation,
            empty_result,
            order,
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
            Body::Select(select) if !select.distinct_on.is_empty() => {
                let (with, order) = (Vec::new(), Vec::new());
                self.query(&Query {
                    with,
                    body: body.clone(),
                    order,
                    limit: None,
                    offset: 0,
                    tokens: None,
                    position,
                })?
            }
            Body::Select(select) if !select.distinct => {
                return self.select(select, Star::Everything, order, position, outer);
            }
            Body::Select(select) => {
                let (scope, mut items) =
                    self.select(select, Star::Everything, &[], position, outer)?;
                if scope.total.is_some() {
                    return Ok((scope, items));
                }
                let (rows, width) = (scope.rows(position)?, items.len());
                let own = self.distinct_scope(&scope, &items);
                let correlation = self.expose(&scope, rows, &mut items);
                correlation_columns(&correlation, position)?;
                let node = self.project(rows, items);
                let node = self.distinct(node).at(position)?;
                return Ok((
                    Scope {
                        correlation,
                        node: Some(node),
                        ..own.unwrap_or_else(|| self.scope_of(node))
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
            Body::Nested(query) => {
                let node = self.query(query)?;
                return Ok((self.sorted_scope(node), self.identity(node)));
            }
            Body::Values(rows) => {
                let rows: Vec<_> = rows
                    .iter()
                    .map(|row| self.bind_all(&mut Scope::default(), row))
                    .collect::<Result<_>>()?;
                let mixed = (0..rows[0].len())
                    .filter(|at| super::scales::differ(rows.iter().filter_map(|it| it.get(*at))));
                self.cluster
                    .mixed_scales
                    .names
                    .extend(mixed.map(|at| format!("column{}", at + 1)));
                let node = self.values(rows).at(position)?;
                let names = (1..).map(|it| format!("column{it}"));
                match self.cluster.is_exact() {
                    true => self.project(
                        node,
                        names
                            .zip(self.identity(node).into_iter().map(|it| it.1))
                            .collect(),
                    ),
                    false => node,
                }
            }
            Body::Union(parts, all) => {
                let inputs = parts
                    .iter()
                    .map(|part| self.part(part, position))
                    .collect::<Result<Vec<_>>>()?;
                let union = self.union(&inputs).at(position)?;
                if *all {
                    union
                } else {
                    self.distinct(union).at(position)?
                }
            }
        };
        Ok((self.scope_of(node), self.identity(node)))
    }

    /// Returns the names for the `ORDER BY` of a `SELECT DISTINCT`, which may repeat its expressions.
    fn distinct_scope(&self, scope: &Scope, items: &[Named]) -> Option<Scope> {
        let ungrouped = |expr: &Expr| {
            Some(renumber(
                &scope.grouped(expr, Position::default()).ok()?,
                |it| UNGROUPED + it,
            ))
        };
        self.cluster.is_exact().then(|| Scope {
            bindings: scope
                .bindings
                .iter()
                .filter_map(|it| {
                    Some(Binding {
                        expr: ungrouped(&it.expr)?,
                        ..it.clone()
                    })
                })
                .collect(),
            keys: items
                .iter()
                .map(|it| renumber(&it.1, |it| UNGROUPED + it))
                .collect(),
            ..Scope::default()
        })
    }

    fn part(&mut self, body: &Body, position: Position) -> Result<usize> {
        let (scope, items) = self.body(body, &[], position, None)?;
        Ok(self.project(scope.rows(position)?, items))
    }

    /// One row of constants, emitted once in the life of a job. They name its columns, so that
    /// other constants are other state.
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

    pub(super) fn values(&mut self, rows: Vec<Vec<Expr>>) -> Result<usize, String> {
        let rows = unify_columns(rows, self)?
            .into_iter()
            .map(|row| flow_expr::call("ROW", row))
            .collect::<Result<_, _>>()?;
        let single = self.single_row(vec![flow_expr::call("ARRAY", rows)?]);
        let rows = self.unnest(single, self.column(single, 0), false, false)?;
        Ok(self.project(rows, self.identity(rows).split_off(1)))
    }

    pub(super) fn union(&mut self, inputs: &[usize]) -> Result<usize, String> {
        // PostgreSQL unites from the left, so a number can become a `real` before it becomes a double.
        let has_real = |it: &usize| {
            self.node(*it)
                .columns
                .iter()
                .any(|it| it.data_type == DataType::Float)
        };
        // Likewise, a quoted literal can become a date before it becomes a timestamp.
        let mixes_times = |pair: &[usize]| {
            let mut columns = self
                .node(pair[0])
                .columns
                .iter()
                .zip(&self.node(pair[1]).columns);
            columns.any(|(a, b)| a.data_type != b.data_type && b.data_type.is_timestamp())
        };
        if self.cluster.is_exact()
            && inputs.len() > 2
            && (inputs.iter().any(has_real) || inputs.windows(2).any(mixes_times))
        {
            return inputs[1..]
                .iter()
                .try_fold(inputs[0], |left, right| self.union(&[left, *right]));
        }
        self.note_scales_of_union(inputs);
        let rows = Vec::from_iter(
            inputs
                .iter()
                .map(|input| Vec::from_iter(self.identity(*input).into_iter().map(|item| item.1))),
        );
        let rows = unify_columns(rows, self)?;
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

    /// The columns of topics that `*` leaves out.
    fn omitted_columns(&self, select: &Select, scope: &Scope, star: Star) -> Vec<Named> {
        let is_topic =
            |table: &TableRef| matches!(table, TableRef::Named(name, _) if self.is_topic(name));
        let topics = select.from.iter().filter(|item| match &item.table {
            TableRef::Windows { input, .. } => is_topic(input),
            other => is_topic(other),
        });
        let topics = Vec::from_iter(topics.map(|item| item.name().map(|it| &it.text)));
        let has_fields = |table| {
            let mut columns = scope
                .bindings
                .iter()
                .filter(|it| it.table.as_ref() == table);
            columns.any(|it| !Star::WithoutMetadataAndKey.omits(&it.name))
        };
        // Without fields, as in a topic of plain text, it is all that a record holds.
        let is_content = |name: &str, table| name == "_value" && !has_fields(table);
        let omitted = scope
            .bindings
            .iter()
            .filter(|it| star.omits(&it.name) && topics.contains(&it.table.as_ref()))
            .filter(|it| !is_content(&it.name, it.table.as_ref()));
        omitted
            .map(|it| (it.name.clone(), it.expr.clone()))
            .collect()
    }

    fn select(
        &mut self,
        select: &Select,
        star: Star,
        order: &[Order],
        position: Position,
        outer: Option<Scope>,
    ) -> Result<(Scope, Vec<Named>)> {
        let mut scope = self.joined(&select.from)?;
        let is_column = |name: &str| scope.bindings.iter().any(|it| it.name == name);
        let resolved =
            (self.cluster.rules != Rules::Flink).then(|| with_named_groups(select, is_column));
        let select = resolved.as_ref().unwrap_or(select);
        let mut omitted = self.omitted_columns(select, &scope, star);
        omitted.extend(self.hidden_columns(select, &scope));
        scope.windows.clone_from(&select.windows);
        scope.outer = outer.map(Box::new);
        self.restrict(&mut scope, select.filter.as_ref())?;
        scope.outer = None;
        self.group(&mut scope, select, order, position)?;
        self.restrict(&mut scope, select.having.as_ref())?;
        // Windows and `DISTINCT ON` are computed before the rows are multiplied.
        scope.may_multiply =
            select.distinct_on.is_empty() && !select.items.iter().any(|it| has_window(&it.0));
        let (mut items, mut mixed) = (Vec::new(), Vec::new());
        for (term, alias) in &select.items {
            let name = match (alias, &term.kind) {
                (None, TermKind::Star) => {
                    let columns = self.expand(&mut scope, term)?.into_iter();
                    items.extend(columns.filter(|column| !omitted.contains(column)));
                    continue;
                }
                (Some(alias), _) => alias.text.clone(),
                (None, TermKind::Name(name) | TermKind::Member(name)) => name.clone(),
                (None, _) if self.names_columns => column_name(term, items.len()),
                (None, _) => format!("EXPR${}", items.len()),
            };
            let expr = self.bind(&mut scope, term)?;
            mixed.extend(self.mixes_scales(term, &expr).then(|| name.clone()));
            self.cluster.plain_text.select(term, &name);
            items.push((name, expr));
        }
        self.cluster.mixed_scales.names.append(&mut mixed);
        scope.may_multiply = false;
        // A number must not give a repeated name that of a later column.
        let written = Vec::from_iter(
            items
                .iter()
                .filter(|_| self.cluster.is_exact())
                .map(|it| it.0.clone()),
        );
        let mut taken = std::collections::BTreeSet::new();
        let is_folded = self.cluster.reading.is_folded;
        for (name, _) in items.iter_mut().filter(|_| !is_folded) {
            let mut candidates = std::iter::once(name.clone()).chain(
                (0..)
                    .map(|number| format!("{name}{number}"))
                    .filter(|it| !written.contains(it)),
            );
            let free = candidates
                .find(|candidate| taken.insert(candidate.clone()))
                .expect("the candidates never end");
            if free != *name {
                self.cluster.rename(name, &free);
                *name = free;
            }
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
