//! `FROM`.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::{JoinKind, Operator};

use super::Planner;
use super::bind::{Scope, bindings};
use super::graph::plain;
use super::rewrite::renumber;
use crate::ast::{Joined, TableRef};
use crate::{At, Result, fail};

impl Planner<'_> {
    pub(super) fn joined(&mut self, items: &[Joined]) -> Result<Scope> {
        // The scope has no rows meanwhile, so that ON adds no columns.
        let (mut scope, mut rows) = (Scope::default(), None);
        for item in items {
            rows = Some(self.join_item(&mut scope, rows, item)?);
        }
        scope.node = Some(rows.unwrap_or_else(|| self.single_row(Vec::new())));
        Ok(scope)
    }

    fn join_item(
        &mut self,
        scope: &mut Scope,
        left: Option<usize>,
        item: &Joined,
    ) -> Result<usize> {
        let offset = left.map_or(0, |left| self.width(left));
        let (right, mut columns) = if let TableRef::Unnest(term, ordinality) = &item.table {
            let (collection, left) = (
                self.bind(scope, term)?,
                left.unwrap_or_else(|| self.single_row(Vec::new())),
            );
            let node = self
                .unnest(left, collection, item.kind == JoinKind::Left, *ordinality)
                .at(term.position)?;
            (node, self.identity(node).split_off(offset))
        } else {
            let node = self.table(&item.table, item.as_of.is_some())?;
            (
                node,
                self.identity(node)
                    .into_iter()
                    .map(|(name, expr)| (name, renumber(&expr, |column| offset + column)))
                    .collect(),
            )
        };
        match (
            &item.columns[..],
            &mut columns[..],
            &item.alias,
            &item.table,
        ) {
            ([], [only], Some(alias), TableRef::Unnest(..)) if only.0 == "f0" => {
                only.0.clone_from(&alias.text)
            }
            ([], ..) => {}
            (names, columns, ..) if names.len() != columns.len() => {
                return fail(
                    item.position,
                    format!("{} names for {} columns", names.len(), columns.len()),
                );
            }
            (names, columns, ..) => columns
                .iter_mut()
                .zip(names)
                .for_each(|(column, name)| column.0.clone_from(&name.text)),
        }
        let table = item
            .alias
            .as_ref()
            .or(if let TableRef::Named(name, _) = &item.table {
                Some(name)
            } else {
                None
            });
        let own = Scope {
            bindings: bindings(table, columns),
            ..Scope::default()
        };
        let as_of = item
            .as_of
            .as_ref()
            .map(|term| self.bind(scope, term))
            .transpose()?;
        let (mut conditions, mut merged) = (Vec::new(), Vec::new());
        for name in &item.using {
            let pair = vec![scope.named(name)?, own.named(name)?];
            merged.push((
                name.text.clone(),
                if item.kind.keeps(1) {
                    flow_expr::call("COALESCE", pair.clone()).at(name.position)?
                } else {
                    pair[0].clone()
                },
            ));
            conditions.push(flow_expr::call("=", pair).at(name.position)?);
        }
        scope.bindings.extend(own.bindings);
        scope.bindings.iter_mut().for_each(|binding| {
            binding.qualified_only |= item.using.iter().any(|name| name.text == binding.name)
        });
        scope.bindings.splice(..0, bindings(None, merged));
        if let Some(on) = &item.on {
            conditions.extend(self.bind_condition(scope, on)?);
        }
        match (&item.table, left, as_of) {
            (TableRef::Unnest(..), ..)
                if item.kind.keeps(1) || (item.kind.keeps(0) && !conditions.is_empty()) =>
            {
                Err("an outer join with UNNEST must be LEFT JOIN … ON TRUE".to_owned())
            }
            (TableRef::Unnest(..), _, None) | (_, None, None) => Ok(self.filter(right, conditions)),
            (TableRef::Unnest(..), ..) | (_, None, Some(_)) => Err(
                "FOR SYSTEM_TIME AS OF is supported only on the right table of a join".to_owned(),
            ),
            (_, Some(left), None) => Ok(self.join([left, right], item.kind, conditions)),
            (_, Some(left), Some(time)) => {
                self.temporal_join([left, right], item.kind, conditions, &time)
            }
        }
        .at(item.position)
    }

    fn table(&mut self, table: &TableRef, versioned: bool) -> Result<usize> {
        match table {
            TableRef::Named(name, hints) => self.scan(name, hints, versioned),
            TableRef::Query(query) => self.query(query),
            TableRef::Unnest(term, _) => fail(term.position, "UNNEST is not allowed here"),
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
                DataType::Row(fields) => fields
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
        let mut node = self.after(input, Operator::Unnest(collection, outer));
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
