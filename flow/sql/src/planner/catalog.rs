//! `CREATE TABLE` and `CREATE VIEW`.

use flow_model::{Field, Options};
use flow_plan::{Column, Table};

use super::Planner;
use super::cluster::{IDLE_TIME, IDLE_TIMEOUT, Rules};
use super::inherited_order::Sorted;
use super::result_table::Star;
use super::views::View;
use crate::ast::{ColumnDefinition, Declared, Like, Name, Object, TableDefinition};
use crate::{
    Access, At, DERIVED_KEY, ErrorKind, HIDDEN_KEY, Obstacle, Outcome, Result, SqlError,
    UNTYPED_FIELDS, fail,
};

/// What a name in the script's catalog stands for.
#[derive(Clone)]
pub(super) enum Entry {
    Table(Box<TableDefinition>),
    View(Box<View>),
    /// A query of `WITH`.
    Rows(usize),
}

/// The `LIKE` option that covers a column. Physical columns are always included.
fn feature(column: &ColumnDefinition) -> Option<&'static str> {
    match column {
        ColumnDefinition::Computed(_) => Some("GENERATED"),
        ColumnDefinition::Stored { metadata, .. } => metadata.as_ref().map(|_| "METADATA"),
    }
}

impl Planner<'_> {
    pub(crate) fn names(&self) -> Vec<String> {
        self.catalog.keys().map(ToString::to_string).collect()
    }

    pub(crate) fn has_declarations(&self) -> bool {
        !self.catalog.is_empty() || !self.namespaces.iceberg.is_empty()
    }

    pub(crate) fn full_name(&self, name: &Name) -> String {
        self.namespaces.path(name).to_string()
    }

    pub(crate) fn is_declared(&self, name: &Name) -> bool {
        self.catalog.contains_key(&self.namespaces.path(name))
    }

    pub(crate) fn describe(mut self, name: &Name) -> Result<Outcome> {
        self.with.clear();
        self.import(name, Access::Read)?;
        let key = self.definition(name).unwrap_or_default().primary_key;
        let fields: Vec<_> = match self.scan(name, &Options::default(), false) {
            Ok(node) => self
                .node(node)
                .columns
                .iter()
                .map(|column| Field::new(&column.name, column.data_type.clone()))
                .collect(),
            // A table that can only be written.
            Err(error) => {
                let (table, types) = self.stored(name, &Options::default(), true)?;
                self.connectors.sink(&table).or(Err(error))?;
                table
                    .columns
                    .into_iter()
                    .zip(types)
                    .map(|(column, declared)| Field::new(column.name, declared.data_type))
                    .collect()
            }
        };
        let key = key
            .iter()
            .filter_map(|name| fields.iter().position(|field| field.name == name.text))
            .collect();
        Ok(Outcome::Columns(fields, key))
    }

    /// Returns the `WITH` query that a name means.
    pub(super) fn local(&self, name: &Name) -> Option<&(String, usize, Option<Sorted>)> {
        let mut locals = self.with.iter();
        locals.rfind(|it| it.0 == name.text && name.qualifiers.is_empty())
    }

    pub(super) fn lookup(&self, name: &Name) -> Result<Entry> {
        let path = self.namespaces.path(name);
        let local = self.local(name).map(|it| Entry::Rows(it.1));
        local
            .or_else(|| self.catalog.get(&path).cloned())
            .ok_or_else(|| SqlError {
                obstacle: Some(Obstacle::Missing),
                ..ErrorKind::Name.at(
                    name.position,
                    format!("table or view `{path}` does not exist"),
                )
            })
    }

    pub(super) fn definition(&self, name: &Name) -> Result<TableDefinition> {
        match self.find(name)? {
            Entry::Table(definition) => Ok(*definition),
            Entry::View(_) | Entry::Rows(_) => fail(
                name.position,
                format!("`{}` is a view, not a table", name.text),
            ),
        }
    }

    pub(super) fn create(&mut self, name: &Name, if_missing: bool, object: Object) -> Result {
        let path = self.namespaces.new_path(name).at(name.position)?;
        if self.catalog.contains_key(&path) {
            return if if_missing {
                Ok(())
            } else {
                fail(name.position, format!("`{}` exists already", name.text))
            };
        }
        self.redefinitions += usize::from(self.has_dropped);
        let (mut definition, like, query) = match object {
            Object::Table {
                definition,
                like,
                query,
            } => (definition, like, query),
            Object::View(columns, query) => {
                let view = self.view(columns, *query)?;
                self.catalog.insert(path, view);
                return Ok(());
            }
        };
        let own_options = definition.options.clone();
        if let Some(like) = like {
            self.import(&like.0, Access::Read)?;
            self.inherit(&mut definition, &like)?;
        }
        self.place_in_iceberg(name, &mut definition, &own_options)?;
        if self.is_in_hive(name) && definition.options.get("connector").is_none() {
            return fail(
                name.position,
                "a table in a Hive catalog needs a 'connector'",
            );
        }
        let is_result = query.is_some() && self.is_result_table(&definition);
        self.names_columns |= is_result;
        let (mut rows, mut filled) = (
            query
                .map(|query| self.result(&query, Star::WithoutMetadata))
                .transpose()?,
            Vec::new(),
        );
        if rows.is_some() {
            definition
                .source_types
                .clone_from(&self.cluster.result_types);
        }
        if let Some(rows) = rows.as_mut().filter(|_| is_result) {
            *rows = self.store_result(name, &mut definition, *rows)?;
        }
        for column in rows.iter().flat_map(|rows| &self.node(*rows).columns) {
            let (name, declared) = (
                Name {
                    text: column.name.clone(),
                    qualifiers: Vec::new(),
                    position: name.position,
                },
                Declared::plain(column.data_type.clone()),
            );
            filled.push(name.clone());
            definition.columns.push((
                name,
                ColumnDefinition::Stored {
                    declared,
                    metadata: None,
                    is_virtual: false,
                },
            ));
        }
        let mut seen = std::collections::BTreeSet::new();
        if let Some((twice, _)) = definition
            .columns
            .iter()
            .find(|(name, _)| !seen.insert(&name.text))
        {
            return fail(
                twice.position,
                format!("column `{}` is declared twice", twice.text),
            );
        }
        self.catalog.insert(path, Entry::Table(definition));
        rows.map_or(Ok(()), |rows| {
            self.insert(name, &Options::default(), &filled, rows)
        })
    }

    fn inherit(&self, own: &mut TableDefinition, Like(name, rules): &Like) -> Result {
        let mut base = self.definition(name)?;
        let is_of_cluster = self.cluster_table(name).is_some()
            && !self.is_in_iceberg(name)
            && !self.cluster.has_earlier_meanings();
        let rule = |feature: &str| {
            rules
                .iter()
                .rfind(|(_, named)| *named == feature)
                .map(|(rule, _)| *rule)
        };
        let includes = |feature| rule(feature).or(rule("ALL")) != Some("EXCLUDING");
        base.columns
            .retain(|(_, column)| feature(column).is_none_or(includes));
        if !includes("OPTIONS") && base.options.get(HIDDEN_KEY).is_some() {
            let key = std::mem::take(&mut base.primary_key);
            base.columns
                .retain(|it| key.iter().all(|key| key.text != it.0.text));
        }
        for column in own.columns.drain(..) {
            let overwritten = |(name, old): &&mut (Name, ColumnDefinition)| {
                name.text == column.0.text && feature(old).and_then(rule) == Some("OVERWRITING")
            };
            match base.columns.iter_mut().find(overwritten) {
                Some(old) => *old = column,
                None => base.columns.push(column),
            }
        }
        own.columns = base.columns;
        own.watermark = own
            .watermark
            .take()
            .or(base.watermark.filter(|_| includes("WATERMARKS")));
        // Only a connector makes it a table of Flink.
        if is_of_cluster && includes("OPTIONS") && own.options.get("connector").is_none() {
            (own.rules, own.is_like_imported) = (Rules::Query, true);
            (own.source_types, own.lengths) = (base.source_types, base.lengths);
            if own.watermark.is_some() && base.options.get(IDLE_TIMEOUT).is_none() {
                base.options.set(IDLE_TIMEOUT, IDLE_TIME);
            }
        }
        // The guessed types of a topic's columns remain guesses.
        let has_topic = own.options.iter().any(|it| it.0.starts_with("topic"));
        own.options = base
            .options
            .iter()
            .filter(|it| includes("OPTIONS") || has_topic && it.0 == UNTYPED_FIELDS)
            .chain(own.options.iter())
            .collect();
        for (own, base, feature) in [
            (&mut own.primary_key, base.primary_key, "CONSTRAINTS"),
            (&mut own.partition_keys, base.partition_keys, "PARTITIONS"),
        ] {
            if own.is_empty() && includes(feature) {
                *own = base;
            }
        }
        Ok(())
    }

    /// The table as its connector sees it, and the declared type of each of those columns.
    pub(super) fn stored(
        &self,
        name: &Name,
        hints: &Options,
        write: bool,
    ) -> Result<(Table, Vec<Declared>)> {
        let definition = self.definition(name)?;
        // A declaration may be a copy of `SHOW CREATE TABLE`, and Flink's dialect has no source types.
        let own = definition
            .options
            .iter()
            .filter(|it| !it.0.starts_with(flow_model::SOURCE_TYPE))
            .filter(|it| !write || it.0 != UNTYPED_FIELDS);
        let mut options: Options = own.chain(hints.iter()).collect();
        self.add_default_name(&mut options, &self.namespaces.path(name));
        if write {
            self.add_comments(&mut options, &definition);
        }
        let has_derived_key = options.flag(DERIVED_KEY, false).at(definition.position)?;
        let (mut columns, mut types) = (Vec::new(), Vec::new());
        for (name, column) in definition.columns {
            let ColumnDefinition::Stored {
                declared,
                metadata,
                is_virtual,
            } = column
            else {
                continue;
            };
            if !(write && is_virtual) {
                let data_type = metadata
                    .as_ref()
                    .map_or_else(
                        || Ok(declared.data_type.clone()),
                        |key| self.connectors.metadata(&options, key, write),
                    )
                    .at(name.position)?;
                let mut key = definition.primary_key.iter();
                let nullable =
                    declared.nullable && (has_derived_key || key.all(|key| key.text != name.text));
                columns.push(Column {
                    name: name.text,
                    data_type,
                    nullable,
                    required_elements: declared.required_elements,
                    metadata,
                });
                types.push(declared);
            }
        }
        let index = |key: &Name| {
            let found = columns
                .iter()
                .position(|column| column.name == key.text && column.metadata.is_none());
            found
                .ok_or_else(|| format!("`{}` is not a physical column of the table", key.text))
                .at(key.position)
        };
        let (primary_key, partition_keys) = (
            definition
                .primary_key
                .iter()
                .map(index)
                .collect::<Result<_>>()?,
            definition
                .partition_keys
                .iter()
                .map(index)
                .collect::<Result<_>>()?,
        );
        Ok((
            Table {
                name: self.namespaces.path(name).to_string(),
                columns,
                primary_key,
                partition_keys,
                options,
                position: definition.position,
            },
            types,
        ))
    }
}
