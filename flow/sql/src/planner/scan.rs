//! Plans the read of a table: its source, watermark and computed columns.

use flow_expr::Expr;
use flow_expr::standard::WHOLE_NUMBER;
use flow_model::{Changelog, DataType, Options, Scale, SourceType};
use flow_plan::{Attribute, Keyed, Node, Operator, Role, Source};

use super::Planner;
use super::bind::Scope;
use super::catalog::Entry;
use super::graph::{event_clock, leaf, plain};
use super::hidden_key::CONSTANT;
use super::rewrite::{as_int, parts};
use crate::ast::{ColumnDefinition, Declared, Name};
use crate::{Access, At, HIDDEN_KEY, Result, documents, fail, hidden_key};

impl Planner<'_> {
    /// A `versioned` table is the right side of a temporal join, which takes upserts as they are.
    pub(super) fn scan(&mut self, name: &Name, hints: &Options, versioned: bool) -> Result<usize> {
        // The statement is then planned again with its names in lower case.
        if self.cluster.is_exact()
            && name.qualifiers.is_empty()
            && self.local(name).is_none()
            && let Some((other, ..)) = self
                .with
                .iter()
                .find(|it| it.0.eq_ignore_ascii_case(&name.text))
        {
            return fail(
                name.position,
                format!(
                    "`{}` differs from the WITH query `{other}` only in case; spell them alike, or rename that query",
                    name.text
                ),
            );
        }
        self.import(name, Access::Read)?;
        self.sorted = self.local(name).and_then(|it| it.2.clone());
        if hints.iter().next().is_none()
            && let Some(planned) = self.stored_view(name)
        {
            return planned;
        }
        match (self.find(name)?, hints.iter().next()) {
            (Entry::View(view), None) => return self.rows_of_view(name, *view),
            (Entry::Rows(node), None) => return Ok(node),
            _ => {}
        }
        self.cluster.reads_watermark |= self
            .cluster_table(name)
            .is_some_and(|it| it.watermark.is_some());
        let (mut definition, (mut table, mut types)) =
            (self.definition(name)?, self.stored(name, hints, false)?);
        if self.cluster.is_exact() {
            let changed = self.cluster.mentions.apply_for_job(&mut table);
            for at in changed.at(name.position)? {
                let column = &table.columns[at];
                types[at] = Declared::plain(column.data_type.clone());
                if column.data_type == DataType::String {
                    let jsonb = (column.name.clone(), SourceType::Jsonb);
                    definition.source_types.push(jsonb);
                }
            }
        } else {
            // In Flink's dialect, and so in an edited declaration, a STRING takes any value.
            for key in [documents::DOCUMENTS, documents::UNCHECKED] {
                documents::set_list(&mut table.options, key, &[]);
            }
        }
        self.add_iceberg_read_settings(&mut table.options);
        let changelog = self.connectors.source(&table).at(table.position)?;
        let normalizes = changelog == Changelog::Upsert
            || (changelog == Changelog::Retract && self.plan.settings.duplicate_changes);
        let is_one_row = changelog == Changelog::Upsert && table.primary_key.is_empty();
        if normalizes && table.primary_key.is_empty() && !is_one_row {
            return fail(
                table.position,
                "with 'table.exec.source.cdc-events-duplicate', a table of changes needs a PRIMARY KEY",
            );
        }
        self.cluster.reads_untyped |= table.options.get(crate::UNTYPED_FIELDS).is_some();
        let declared = table
            .columns
            .iter()
            .zip(&types)
            .enumerate()
            .map(|(index, (column, to))| {
                Ok((
                    column.name.clone(),
                    flow_expr::cast(
                        Expr::column(index, column.data_type.clone()),
                        &to.data_type,
                        None,
                        false,
                    )
                    .at(table.position)?,
                ))
            });
        let mut scope = Scope::of_expressions(declared.collect::<Result<_>>()?);
        let mut items = Vec::new();
        for (name, column) in &definition.columns {
            items.push((
                name.text.clone(),
                match column {
                    ColumnDefinition::Computed(term) => self.bind(&mut scope, term)?,
                    ColumnDefinition::Stored { .. } => scope.named(name)?,
                },
            ));
        }
        if let Some(at) = hidden_key(&table) {
            items.retain(|it| it.0 != table.columns[at].name);
        }
        let has_constant_key = table.options.get(HIDDEN_KEY) == Some(CONSTANT);
        let (mut watermark, mut watermark_lags) = (None, false);
        if let Some((column, term)) = &definition.watermark {
            let assumed = |planner: &Self, expr| {
                planner
                    .assume(expr, &DataType::Timestamp(3))
                    .at(column.position)
            };
            for (_, time) in items.iter_mut().filter(|(name, _)| *name == column.text) {
                *time = assumed(self, time.clone())?;
            }
            let mut scope = Scope::of_expressions(items.clone());
            let bound = self.bind(&mut scope, term)?;
            if !scope.named(column)?.data_type.is_timestamp()
                || !watermark
                    .insert(assumed(self, bound)?)
                    .data_type
                    .is_timestamp()
            {
                return fail(
                    column.position,
                    "a watermark and its column must be TIMESTAMP or TIMESTAMP_LTZ",
                );
            }
            if let Some(("-", [time, delay])) = watermark.as_ref().map(parts) {
                watermark_lags = *time == scope.named(column)? && as_int(delay) > Some(0);
            }
        }
        self.add_shards_to_key(&mut table, &mut types);
        let (key, columns) = (
            table.primary_key.clone(),
            table
                .columns
                .iter()
                .zip(&types)
                .map(|(column, declared)| Attribute {
                    length: declared.length.map(|(length, _)| length),
                    ..plain(&column.name, column.data_type.clone())
                })
                .collect(),
        );
        let source = self
            .plan
            .sources
            .iter()
            .position(|source| source.table == table && source.has_watermark == watermark.is_some())
            .unwrap_or(self.plan.sources.len());
        if source == self.plan.sources.len() {
            let is_periodic = self.connectors.has_periodic_watermark(&table);
            self.source_types.push(types);
            let read = definition.source_types.iter();
            self.read_types
                .extend(read.map(|it| (table.name.clone(), it.0.clone(), it.1.to_string())));
            self.plan.sources.push(Source {
                watermark_interval_ms: is_periodic
                    .then_some(self.plan.settings.watermark_interval_ms),
                table,
                needs: Vec::new(),
                changelog,
                needs_old_rows: false,
                has_untracked_rows: false,
                watermark_lags,
                has_watermark: watermark.is_some(),
            });
        }
        let unique_keys = Vec::from_iter((!key.is_empty() || is_one_row).then(|| key.clone()));
        let mut node = self.add(Node {
            updates: changelog != Changelog::Append,
            unique_keys,
            ..leaf(Operator::Source(source, watermark), columns)
        });
        if normalizes && !versioned {
            let normalize = self.keyed(&[node], vec![key], Keyed::Normalize);
            node = self.add(normalize);
        }
        let is_exact = self.cluster.is_exact();
        for (name, expr) in items.iter_mut().filter(|_| is_exact) {
            let source = definition.source_types.iter().find(|it| it.0 == *name);
            if let Some((_, source)) = source {
                expr.data_type = source.tagged(&expr.data_type);
                self.cluster.plain_text.add(name, source);
            }
        }
        let mixed =
            (definition.source_types.iter()).filter(|it| it.1 == SourceType::Numeric(Scale::Mixed));
        self.cluster
            .mixed_scales
            .names
            .extend(mixed.map(|it| it.0.clone()));
        // The cast below keeps values apart.
        let mut unique_keys = self.projection(node, items.clone()).unique_keys;
        unique_keys.extend(has_constant_key.then(Vec::new));
        for (name, expr) in items.iter_mut().filter(|_| self.cluster.is_exact()) {
            let whole = (name.clone(), SourceType::Numeric(Scale::Whole));
            if definition.source_types.contains(&whole) {
                *expr = flow_expr::cast(expr.clone(), &WHOLE_NUMBER, None, false)
                    .at(definition.position)?;
            }
        }
        let mut computed = Node {
            unique_keys,
            ..self.projection(node, items)
        };
        if let Some(time) = definition.watermark.and_then(|(name, _)| {
            computed
                .columns
                .iter_mut()
                .find(|column| column.name == name.text)
        }) {
            time.role = Role::Time(event_clock(&time.data_type));
        }
        Ok(self.add(computed))
    }
}
