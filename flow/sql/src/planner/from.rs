//! `FROM`.

use flow_expr::Expr;
use flow_model::{DataType, SourceType};
use flow_plan::{JoinKind, Operator};

use super::Planner;
use super::bind::{Binding, Scope, bindings};
use super::graph::plain;
use super::join::Request;
use super::rewrite::renumber;
use super::subquery::has_subquery;
use crate::ast::{Joined, Name, Query, TableRef};
use crate::{At, Result, fail};

/// An item of `FROM`.
struct Input {
    node: usize,
    /// Whether `node` has the columns of the items before it too.
    is_joined: bool,
    /// The input's columns, as expressions over the join.
    columns: Vec<Binding>,
    conditions: Vec<Expr>,
}

/// The columns of a `NATURAL` join.
fn common_names(left: &Scope, right: &Scope, item: &Joined) -> Vec<Name> {
    let names = |scope: &Scope| -> Vec<_> {
        let bare = scope
            .bindings
            .iter()
            .filter(|binding| !binding.qualified_only);
        bare.map(|binding| binding.name.clone()).collect()
    };
    let right = names(right);
    let common = names(left).into_iter().filter(|name| right.contains(name));
    common
        .map(|text| Name {
            text,
            qualifiers: Vec::new(),
            position: item.position,
        })
        .collect()
}

/// A comma binds less tightly than `JOIN`. This puts the joins behind one in parentheses where that
/// changes their result.
fn with_commas_last(items: &[Joined]) -> Vec<Joined> {
    let sees_left = |it: &Joined| it.kind.keeps(1) || it.is_natural || !it.using.is_empty();
    let groups = items.chunk_by(|_, next| !next.follows_comma);
    Vec::from_iter(groups.flat_map(|group| {
        if !group[0].follows_comma || !group.iter().any(sees_left) {
            return group.to_vec();
        }
        let mut inner = group.to_vec();
        inner[0].follows_comma = false;
        vec![Joined {
            table: TableRef::Joins(inner),
            as_of: None,
            alias: None,
            columns: Vec::new(),
            ..group[0].clone()
        }]
    }))
}

impl Planner<'_> {
    pub(super) fn joined(&mut self, items: &[Joined]) -> Result<Scope> {
        // The scope has no rows meanwhile, so that ON adds no columns.
        let (mut scope, mut rows) = (Scope::default(), None);
        let items = &match self.cluster.is_exact() {
            true => with_commas_last(items),
            false => items.to_vec(),
        };
        for (index, item) in items.iter().enumerate() {
            let ttl_ms = [items[0].ttl_ms.filter(|_| index == 1), item.ttl_ms];
            let node = match item
                .on
                .as_ref()
                .filter(|it| self.cluster.is_exact() && has_subquery(it))
            {
                None => self.join_item(&mut scope, rows, item, ttl_ms)?,
                Some(on) if item.kind == JoinKind::Inner => {
                    let product = Joined {
                        on: None,
                        ..item.clone()
                    };
                    scope.node = Some(self.join_item(&mut scope, rows, &product, ttl_ms)?);
                    self.restrict(&mut scope, Some(on))?;
                    scope.node.take().expect("it was set")
                }
                Some(on) => {
                    scope.node = rows;
                    self.join_ahead(&mut scope, on).map_err(|mut error| {
error.message += "; in the ON of an outer join, a subquery can depend only on the left side, so filter the right side in a WITH query";
error
})?;
                    let left = scope.node.take();
                    self.join_item(&mut scope, left, item, ttl_ms)?
                }
            };
            rows = Some(self.within_limits(node, item.position)?);
        }
        if items.len() > 1 {
            scope.order.clear();
        }
        scope.node = Some(rows.unwrap_or_else(|| self.single_row(Vec::new())));
        Ok(scope)
    }

    fn is_series(&self, table: &TableRef) -> bool {
        matches!(table, TableRef::Function(term) if super::dialect::returns_rows(term) && self.function_kind(term).is_some())
    }

    fn input(&mut self, scope: &mut Scope, left: Option<usize>, item: &Joined) -> Result<Input> {
        let mut offset = left.map_or(0, |left| self.width(left));
        let (node, mut columns) = match (&item.table, left) {
            // A series that reads no column is a table, which any join can take.
            (TableRef::Function(term), Some(_))
                if self.is_series(&item.table)
                    && let Ok(array) = self.elements(&mut Scope::default(), term) =>
            {
                let single = self.single_row(vec![array]);
                let node = self
                    .unnest(single, self.column(single, 0), false, false)
                    .at(term.position)?;
                (node, bindings(None, self.identity(node).split_off(1)))
            }
            (TableRef::Unnest(term, _) | TableRef::Function(term), _) => {
                let left = left.unwrap_or_else(|| self.single_row(Vec::new()));
                let node = if let TableRef::Unnest(_, ordinality) = item.table {
                    let collection = self.bind(scope, term)?;
                    let width = item.columns.len().saturating_sub(ordinality.into());
                    self.assume_rows(collection, width)
                        .and_then(|it| {
                            self.unnest(left, it, item.kind == JoinKind::Left, ordinality)
                        })
                        .at(term.position)?
                } else if self.is_series(&item.table) {
                    // The bounds may be subqueries.
                    scope.node = Some(left);
                    let array = self.elements(scope, term)?;
                    let left = scope.node.take().unwrap_or(left);
                    offset = self.width(left);
                    self.unnest(left, array, item.kind == JoinKind::Left, false)
                        .at(term.position)?
                } else {
                    self.table_function(scope, left, term, item)?
                };
                let columns = bindings(None, self.identity(node).split_off(offset));
                return Ok(Input {
                    node,
                    is_joined: true,
                    columns,
                    conditions: Vec::new(),
                });
            }
            (TableRef::Lateral(query), Some(left)) => return self.lateral(scope, left, query),
            (TableRef::Joins(items), _) => {
                let inner = self.joined(items)?;
                (inner.rows(item.position)?, inner.bindings)
            }
            (table @ (TableRef::Named(..) | TableRef::Query(_)), None) => {
                let node = self.table(table, item.as_of.is_some())?;
                let own = self.sorted_scope(node);
                scope.order.clone_from(&own.order);
                (own.rows(item.position)?, own.bindings)
            }
            (table, _) => {
                let node = self.table(table, item.as_of.is_some())?;
                (node, self.scope_of(node).bindings)
            }
        };
        self.note_exact_names(&item.table, &columns);
        for column in &mut columns {
            column.expr = renumber(&column.expr, |column| offset + column);
        }
        Ok(Input {
            node,
            is_joined: left.is_none(),
            columns,
            conditions: Vec::new(),
        })
    }

    fn lateral(&mut self, scope: &Scope, left: usize, query: &Query) -> Result<Input> {
        let (subquery, offset) = (
            self.subquery(query, Some(scope.as_outer()))?,
            self.width(left),
        );
        let mut columns = self.scope_of(subquery.node).bindings;
        columns.truncate(subquery.width);
        if subquery.empty_result.is_some() {
            let (node, results) = self.append_results(left, &subquery).at(query.position)?;
            columns
                .iter_mut()
                .zip(results)
                .for_each(|(column, result)| column.expr = result);
            return Ok(Input {
                node,
                is_joined: true,
                columns,
                conditions: Vec::new(),
            });
        }
        for column in &mut columns {
            column.expr = renumber(&column.expr, |column| offset + column);
        }
        Ok(Input {
            node: subquery.node,
            is_joined: false,
            columns,
            conditions: self.joined_conditions(left, &subquery.correlation),
        })
    }

    fn join_item(
        &mut self,
        scope: &mut Scope,
        left: Option<usize>,
        item: &Joined,
        ttl_ms: [Option<i64>; 2],
    ) -> Result<usize> {
        let Input {
            node: right,
            is_joined,
            mut columns,
            mut conditions,
        } = self.input(scope, left, item)?;
        match (
            &item.columns[..],
            &mut columns[..],
            &item.alias,
            &item.table,
        ) {
            ([], [only], Some(alias), TableRef::Unnest(..)) if only.name == "f0" => {
                only.name.clone_from(&alias.text)
            }
            // PostgreSQL also knows such a column by the alias.
            ([], [only], alias, TableRef::Function(term))
                if term.function().starts_with("JSONB_ARRAY_ELEMENTS")
                    && (alias.is_none() || self.cluster.mentions.members.contains("value")) =>
            {
                "value".clone_into(&mut only.name);
            }
            ([], [only], None, TableRef::Function(term))
                if term.function() == "JSONB_OBJECT_KEYS" =>
            {
                only.name = term.function().to_lowercase();
            }
            ([], [only], alias, table) if self.is_series(table) => {
                only.name = alias
                    .as_ref()
                    .map_or("generate_series", |it| &it.text)
                    .to_owned();
            }
            ([], ..) => {}
            (names, columns, ..) if names.len() != columns.len() => {
                return fail(
                    item.position,
                    format!("{} names for {} columns", names.len(), columns.len()),
                );
            }
            (names, columns, ..) => {
                for (column, name) in columns.iter_mut().zip(names) {
                    self.cluster.rename(&column.name, &name.text);
                    column.name.clone_from(&name.text);
                }
            }
        }
        if let TableRef::Unnest(term, _) = &item.table
            && let Some(first) = columns.first()
            && self.mixes_scales(term, &first.expr)
        {
            self.cluster.mixed_scales.names.push(first.name.clone());
        }
        if let (TableRef::Unnest(term, _), Some(first)) = (&item.table, columns.first()) {
            self.cluster.plain_text.select(term, &first.name);
        }
        if let Some(table) = item.name() {
            columns
                .iter_mut()
                .for_each(|column| column.table = Some(table.text.clone()));
        }
        let own = Scope {
            bindings: columns,
            ..Scope::default()
        };
        let as_of = item
            .as_of
            .as_ref()
            .map(|term| {
                self.bind(scope, term).or_else(|error| {
                    // Flink also takes the processing time of the table that is looked up.
                    let mut own = Scope {
                        bindings: own.bindings.clone(),
                        ..Scope::default()
                    };
                    self.bind(&mut own, term).or(Err(error))
                })
            })
            .transpose()?;
        if item.is_natural && self.cluster.has_record_columns {
            return fail(
                item.position,
                "NATURAL is not supported together with the metadata columns of a table; use ON",
            );
        }
        let using = if item.is_natural {
            common_names(scope, &own, item)
        } else {
            item.using.clone()
        };
        let mut merged = Vec::new();
        for name in &using {
            let pair = vec![scope.named(name)?, own.named(name)?];
            // The shared column has the common type, which decides how it is divided.
            let [left, right] = [0, 1].map(|side| &pair[side].data_type);
            let widens = right.is_numeric()
                && !right.is_integer()
                && (left.is_integer() || (right.is_approximate() && left != right));
            if super::scales::differ(pair.iter()) {
                self.cluster.mixed_scales.names.push(name.text.clone());
            }
            merged.push((
                name.text.clone(),
                if item.kind.keeps(1) || (widens && self.cluster.is_exact()) {
                    self.implied("COALESCE", pair.clone()).at(name.position)?
                } else {
                    pair[0].clone()
                },
            ));
            conditions.push(self.implied("=", pair).at(name.position)?);
        }
        scope.bindings.extend(own.bindings);
        scope.bindings.iter_mut().for_each(|binding| {
            binding.qualified_only |= using.iter().any(|name| name.text == binding.name)
        });
        scope.bindings.splice(..0, bindings(None, merged));
        if let Some(on) = &item.on {
            conditions.extend(self.bind_condition(scope, on)?);
        }
        match (left.filter(|_| !is_joined), as_of) {
            (None, _) if item.kind.keeps(1) || (item.kind.keeps(0) && !conditions.is_empty()) => {
                Err(
                    "an outer join with UNNEST, a table function or a LATERAL aggregate must be LEFT JOIN … ON TRUE"
                        .to_owned(),
                )
            }
            (None, None) => Ok(self.filter(right, conditions)),
            (None, Some(_)) => Err(
                "FOR SYSTEM_TIME AS OF is supported only on the right table of a join".to_owned(),
            ),
            _ if item.kind.keeps(1) && matches!(item.table, TableRef::Lateral(_)) => {
                Err("LATERAL takes an INNER or LEFT join".to_owned())
            }
            (Some(left), None) => Ok(self.join(Request {
                inputs: [left, right],
                kind: item.kind,
                conditions,
                ttl_ms,
            })),
            (Some(left), Some(time)) => {
                self.temporal_join([left, right], item.kind, conditions, &time, item.retry)
            }
        }
        .at(item.position)
    }

    fn table(&mut self, table: &TableRef, versioned: bool) -> Result<usize> {
        match table {
            TableRef::Named(name, hints) => {
                let rows = self.scan(name, hints, versioned)?;
                Ok(self.without_later_columns(name, rows))
            }
            TableRef::Query(query) | TableRef::Lateral(query) => self.query(query),
            TableRef::Recognize(clause) => {
                let input = self.table(&clause.input, false)?;
                self.recognize(input, clause)
            }
            TableRef::Function(_) | TableRef::Unnest(..) | TableRef::Joins(_) => {
                unreachable!("a window function takes a table or a query")
            }
            TableRef::Windows {
                function,
                input,
                partition,
                time,
                intervals,
            } => {
                let input = self.table(input, false)?;
                let scope = self.scope_of(input);
                let partition = partition
                    .iter()
                    .map(|name| scope.named(name))
                    .collect::<Result<_>>()?;
                self.windows(input, function, partition, scope.named(time)?, intervals)
                    .at(time.position)
            }
        }
    }

    pub(super) fn unnest(
        &mut self,
        input: usize,
        collection: Expr,
        outer: bool,
        ordinality: bool,
    ) -> Result<usize, String> {
        let elements = match &collection.data_type {
            DataType::Array(element) | DataType::Multiset(element) => match &**element {
                DataType::Row(fields) if SourceType::of(element).is_none() => fields
                    .iter()
                    .map(|field| plain(&field.name, field.data_type.clone()))
                    .collect(),
                other => vec![plain("f0", other.clone())],
            },
            DataType::Map(key, value) => vec![
                plain("KEY", (**key).clone()),
                plain("VALUE", (**value).clone()),
            ],
            other => {
                return Err(format!(
                    "UNNEST takes an ARRAY, MAP or MULTISET, not {other}"
                ));
            }
        };
        let mut node = self.after(
            input,
            Operator::Unnest(flow_expr::source_types::shown(collection)?, outer),
        );
        node.columns.extend(
            elements
                .into_iter()
                .chain([plain("ORDINALITY", DataType::Int)]),
        );
        node.unique_keys.clear();
        let node = self.add(node);
        Ok(self.truncate(node, self.width(node) - usize::from(!ordinality)))
    }
}
