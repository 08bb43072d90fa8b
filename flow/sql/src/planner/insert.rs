//! Writing a table.

use flow_model::{Changelog, Options};
use flow_plan::{Column, Keyed, Node, Operator, Position, Rank, Sink, Table};

use super::Planner;
use super::rewrite::null;
use crate::ast::Name;
use crate::{At, Result, fail};

impl Planner<'_> {
    pub(super) fn insert(
        &mut self,
        name: &Name,
        hints: &Options,
        listed: &[Name],
        input: usize,
    ) -> Result {
        let (table, types) = self.stored(name, hints, true)?;
        if let Some(unknown) = listed
            .iter()
            .find(|name| table.columns.iter().all(|column| column.name != name.text))
        {
            return fail(
                unknown.position,
                format!(
                    "table `{}` has no writable column `{}`",
                    name.text, unknown.text
                ),
            );
        }
        let expected = if listed.is_empty() {
            types.len()
        } else {
            listed.len()
        };
        if self.width(input) != expected {
            return fail(
                name.position,
                format!(
                    "the query has {} columns, but `{}` takes {expected}",
                    self.width(input),
                    name.text
                ),
            );
        }
        let mut items = Vec::new();
        for (index, (column, declared)) in table.columns.iter().zip(&types).enumerate() {
            let from = if listed.is_empty() {
                Some(index)
            } else {
                listed.iter().position(|name| name.text == column.name)
            };
            let value = flow_expr::assign(
                from.map_or_else(|| null(declared), |from| self.column(input, from)),
                declared,
            );
            let value =
                value.and_then(|value| flow_expr::cast(value, &column.data_type, None, false));
            items.push((
                column.name.clone(),
                value
                    .map_err(|cause| {
                        format!("column `{}` of `{}`: {cause}", column.name, name.text)
                    })
                    .at(name.position)?,
            ));
        }
        let input = self.project(input, items);
        self.write(input, table, false, name.position)
    }

    pub(super) fn print(&mut self, input: usize, position: Position) -> Result {
        let columns = self.node(input).columns.iter().map(|column| Column {
            name: column.name.clone(),
            data_type: column.data_type.clone(),
            nullable: true,
            metadata: None,
        });
        let options = [("connector", "print")].into_iter().collect();
        let table = Table {
            name: "query".to_owned(),
            columns: columns.collect(),
            primary_key: Vec::new(),
            partition_keys: Vec::new(),
            options,
            position,
        };
        self.write(input, table, true, position)
    }

    fn write(
        &mut self,
        mut input: usize,
        table: Table,
        is_query: bool,
        position: Position,
    ) -> Result {
        let is_unlimited = |node: &Node| {
            matches!(
                node.operator,
                Operator::Keyed {
                    logic: Keyed::Rank(Rank { limit: None, .. }),
                    ..
                }
            )
        };
        if self
            .plan
            .nodes
            .iter()
            .zip(self.plan.reachable(|node| node == input))
            .any(|(node, used)| used && is_unlimited(node))
        {
            return fail(
                position,
                "ROW_NUMBER() needs an upper bound, such as WHERE row_num <= 10, in the query that reads it",
            );
        }
        let accepts = self.connectors.sink(&table).at(table.position)?;
        if self.plan.settings.batch && self.node(input).updates {
            input = self.sort(input, Vec::new(), None, Vec::new());
        }
        if self.plan.settings.drop_nulls {
            let required = (0..table.columns.len()).filter(|index| !table.columns[*index].nullable);
            let present = required.map(|index| {
                flow_expr::call(
                    "NOT",
                    vec![flow_expr::call("IS NULL", vec![self.column(input, index)])?],
                )
            });
            input = self.filter(input, present.collect::<Result<_, _>>().at(position)?);
        }
        match accepts {
            _ if !self.node(input).updates => {}
            Changelog::Append => {
                return fail(
                    position,
                    format!(
                        "the query updates its results, but table `{}` accepts only inserts; use 'upsert-kafka' or the format 'debezium-json'",
                        table.name
                    ),
                );
            }
            Changelog::Upsert if !self.has_key(input, &table.primary_key) => {
                let node = self.keyed(
                    &[input],
                    vec![table.primary_key.clone()],
                    Keyed::Materialize,
                );
                input = self.add(node);
            }
            Changelog::Upsert | Changelog::Retract => {}
        }
        self.add(self.after(input, Operator::Sink(self.plan.sinks.len())));
        self.plan.sinks.push(Sink {
            table,
            changelog: accepts,
            is_query,
        });
        Ok(())
    }

    /// Whether exactly these columns are a unique key. A wider primary key can change in an update, which needs the old row.
    fn has_key(&self, node: usize, columns: &[usize]) -> bool {
        self.key_within(node, columns)
            .is_some_and(|key| columns.iter().all(|column| key.contains(column)))
    }
}
