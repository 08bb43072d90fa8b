//! Plans the write to a sink table.

use flow_expr::{Expr, numeric, source_types, standard};
use flow_model::{Changelog, DataType, Options, SourceType};
use flow_plan::{Column, Keyed, Operator, Position, Sink, Table};

use super::Planner;
use super::bind::Scope;
use super::constraints::{nested_condition, with_checked_length, with_nested_lengths};
use super::open_windows::DECLARE_WATERMARK;
use super::rewrite::null;
use super::scales::element;
use crate::ast::{Name, Term};
use crate::length::is_plain_numeric;
use crate::{At, KEY_COLUMN, Result, fail};

impl Planner<'_> {
    /// Adds the constants of `PARTITION (…)` to the listed columns and to the rows.
    pub(super) fn with_partition(
        &mut self,
        name: &Name,
        partition: Vec<(Name, Term)>,
        mut listed: Vec<Name>,
        input: usize,
    ) -> Result<(Vec<Name>, usize)> {
        if partition.is_empty() {
            return Ok((listed, input));
        }
        let (table, _) = self.stored(name, &Options::default(), true)?;
        if listed.is_empty() {
            let dynamic = table
                .columns
                .iter()
                .filter(|column| partition.iter().all(|(key, _)| key.text != column.name));
            listed.extend(dynamic.map(|column| Name {
                text: column.name.clone(),
                ..name.clone()
            }));
        }
        let mut items = self.identity(input);
        for (key, term) in partition {
            let mut columns = table
                .partition_keys
                .iter()
                .map(|index| &table.columns[*index]);
            let Some(column) = columns.find(|column| column.name == key.text) else {
                return fail(
                    key.position,
                    format!("`{}` is not a partition column", key.text),
                );
            };
            let value = self.bind(&mut Scope::default(), &term)?;
            items.push((
                key.text.clone(),
                flow_expr::cast(value, &column.data_type, None, false).at(term.position)?,
            ));
            listed.push(key);
        }
        Ok((listed, self.project(input, items)))
    }

    /// Returns a column of the latest result for a table of the cluster. As in PostgreSQL, a `char(n)`
    /// loses its blanks on the way. A whole `numeric` fits a `BIGINT` of any table. Rounding to the
    /// target's places can be a loss of digits only if that column has no scale of its own.
    fn inserted(
        &self,
        (table, target): (&Name, &str),
        input: usize,
        at: usize,
        to: &DataType,
    ) -> Result<Expr> {
        let (mut value, name) = (self.column(input, at), &self.node(input).columns[at].name);
        let mut types = self.cluster.result_types.iter();
        if self.cluster.is_exact()
            && !self.is_declared(table)
            && value.data_type == DataType::String
            && types.any(|it| it.0 == *name && matches!(it.1, SourceType::Padded(_)))
        {
            value.data_type = SourceType::Padded(None).data_type();
            return source_types::text(value).at(table.position);
        } else if self.cluster.is_exact()
            && matches!(
                (&value.data_type, to),
                (DataType::Decimal(_, 0), DataType::BigInt)
            )
        {
            let checked = standard::cast(value.clone(), to, None).at(table.position)?;
            return Ok(checked.unwrap_or(value));
        } else if self.cluster.keeps_decimals()
            && let (from, DataType::Decimal(_, places)) = (element(&value.data_type), element(to))
            && (from.is_approximate()
                || matches!(from, DataType::Decimal(_, scale) if scale > places))
        {
            let sources = self.definition(table)?.source_types;
            let source = sources.iter().find(|it| it.0 == target).map(|it| &it.1);
            let has_own_scale = self.is_declared(table) || self.is_topic(table);
            if !has_own_scale && is_plain_numeric(to, source) {
                let cast = flow_expr::assign(value, to).at(table.position)?;
                return Ok(numeric::storing(cast));
            }
        }
        Ok(value)
    }

    pub(super) fn insert(
        &mut self,
        name: &Name,
        hints: &Options,
        listed: &[Name],
        input: usize,
    ) -> Result {
        let (mut table, types) = self.stored(name, hints, true)?;
        self.pass_on_drop(name, &mut table);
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
        // The records of a topic need no key.
        let without_key = table.columns.iter().filter(|it| it.name != KEY_COLUMN);
        let without_key = Vec::from_iter(without_key.map(|it| Name {
            text: it.name.clone(),
            ..name.clone()
        }));
        let omits_key =
            listed.is_empty() && self.is_topic(name) && self.width(input) == without_key.len();
        let listed = if omits_key { &without_key } else { listed };
        let expected = if listed.is_empty() {
            types.len()
        } else {
            listed.len()
        };
        let input = self.assume_width(input, expected);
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
        let (mut items, mut uncut) = (Vec::new(), Vec::new());
        let lengths = self.definition(name)?.lengths;
        for (index, (column, declared)) in table.columns.iter().zip(&types).enumerate() {
            let from = if listed.is_empty() {
                Some(index)
            } else {
                listed.iter().position(|name| name.text == column.name)
            };
            let (to, settings) = (&declared.data_type, &self.plan.settings);
            let plain = from.map_or_else(|| null(to), |from| self.column(input, from));
            uncut.extend(flow_expr::assign(plain, to).map(|value| (column.name.clone(), value)));
            let value =
                from.map(|from| self.inserted((name, column.name.as_str()), input, from, to));
            let value = flow_expr::assign(value.transpose()?.unwrap_or_else(|| null(to)), to);
            // Flink casts unless the declared lengths say that the value fits, whatever its real
            // length.
            let own = from.and_then(|from| self.node(input).columns[from].length);
            let length = declared.length.filter(|(length, is_fixed)| {
                let may_not_fit =
                    own.is_none_or(|own| own > *length || (*is_fixed && own < *length));
                settings.enforces_lengths || (may_not_fit && !settings.has_legacy_casts)
            });
            let value = value.and_then(|value| {
                flow_expr::cast(
                    value,
                    &column.data_type,
                    length.filter(|_| column.data_type == *to),
                    false,
                )
            });
            let value = match declared
                .length
                .filter(|_| self.plan.settings.rejects_lengths)
            {
                Some(length) => {
                    value.and_then(|value| with_checked_length(value, &column.name, length))
                }
                None => value,
            };
            let value =
                value.and_then(|it| with_nested_lengths(it, &column.name, declared, settings));
            let value = match lengths.get(&column.name) {
                Some(length) => value.and_then(|it| length.applied(it, &column.name)),
                None => value,
            };
            items.push((
                column.name.clone(),
                value
                    .map_err(|cause| {
                        format!("column `{}` of `{}`: {cause}", column.name, name.text)
                    })
                    .at(name.position)?,
            ));
        }
        let mut node = self.projection(input, items);
        // As in Flink, a key stays one if it is cut to the length of its column.
        let keeps_types = uncut
            .iter()
            .zip(&node.columns)
            .all(|((_, value), column)| value.data_type == column.data_type);
        let uncut = keeps_types.then(|| self.projection(input, uncut));
        if self.continues_copy_of_shards(uncut.as_ref().unwrap_or(&node), &table.primary_key) {
            node.unique_keys = vec![table.primary_key.clone()];
        } else if let Some(uncut) = uncut {
            node.unique_keys = uncut.unique_keys;
        }
        let input = self.add(node);
        self.write(input, table, false, name.position)
    }

    pub(super) fn print(&mut self, input: usize, position: Position) -> Result {
        let columns = self.node(input).columns.iter().map(|column| Column {
            name: column.name.clone(),
            data_type: column.data_type.clone(),
            nullable: true,
            required_elements: 0,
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
        self.check_order(input, position)?;
        let accepts = self.connectors.sink(&table).at(table.position)?;
        if (self.plan.settings.batch || self.cluster.is_finite) && self.node(input).updates {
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
        let (scope, drops) = (
            self.plan.settings.nested_constraints,
            self.plan.settings.drop_nulls,
        );
        let nested = table
            .columns
            .iter()
            .enumerate()
            .filter_map(|(index, column)| {
                nested_condition(self.column(input, index), column, scope, drops)
            });
        let nested: Vec<_> = nested.collect::<Result<_, _>>().at(position)?;
        if !nested.is_empty() {
            input = self.filter(input, nested);
        }
        match accepts {
            _ if !self.node(input).updates => {}
            Changelog::Append => {
                let mut advice = self.connectors.advice_for_updates(&table).to_string();
                if self.cluster.has_open_window {
                    advice +=
                        &format!(". A window is final only with a watermark: {DECLARE_WATERMARK}");
                }
                return fail(
                    position,
                    format!(
                        "the query updates its results, but table `{}` accepts only inserts; {advice}",
                        table.name
                    ),
                );
            }
            Changelog::Upsert
                if self.plan.settings.materializes_upserts
                    && !self.has_key(input, &table.primary_key) =>
            {
                let mut node = self.keyed(
                    &[input],
                    vec![table.primary_key.clone()],
                    Keyed::Materialize,
                );
                node.unique_keys = vec![table.primary_key.clone()];
                input = self.add(node);
            }
            Changelog::Upsert | Changelog::Retract => {}
        }
        let input = self.expiring(input);
        self.add(self.after(input, Operator::Sink(self.plan.sinks.len())));
        if self.cluster.is_exact() {
            self.cluster.exact_sinks.push(self.plan.sinks.len());
        }
        self.plan.sinks.push(Sink {
            table,
            changelog: accepts,
            is_query,
        });
        Ok(())
    }

    /// All statements start together, so a bounded read would miss what an earlier one writes.
    fn check_order(&self, input: usize, position: Position) -> Result {
        let feeding = self
            .plan
            .nodes
            .iter()
            .zip(self.plan.reachable(|node| node == input));
        for (node, feeds) in feeding {
            if let (Operator::Source(source, _), true) = (&node.operator, feeds)
                && let table = &self.plan.sources[*source].table
                && self
                    .plan
                    .sinks
                    .iter()
                    .any(|sink| self.connectors.misses_writes(table, &sink.table))
            {
                return fail(
                    position,
                    format!(
                        "`{}` is bounded, and an earlier statement writes to it; all statements run at the same time, so run this one as a second script",
                        table.name
                    ),
                );
            }
        }
        Ok(())
    }

    /// Whether exactly these columns are a unique key. A wider primary key can change in an update,
    /// which needs the old row.
    fn has_key(&self, node: usize, columns: &[usize]) -> bool {
        self.key_within(node, columns)
            .is_some_and(|key| columns.iter().all(|column| key.contains(column)))
    }
}
