//! The definition of a table. The log names no columns, so this is stored with the position.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::column::{Column, Dialect, charset};
use super::tokens::Words;

pub(super) const PRIMARY: &str = "PRIMARY";
/// How the parts of a table's definition start that are not columns.
pub(super) const CONSTRAINTS: [&str; 12] = [
    "CONSTRAINT",
    "PRIMARY",
    "UNIQUE",
    "FOREIGN",
    "CHECK",
    "KEY",
    "INDEX",
    "FULLTEXT",
    "SPATIAL",
    "PERIOD FOR",
    "VECTOR KEY",
    "VECTOR INDEX",
];

/// The columns and the key of a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Schema {
    pub(super) columns: Vec<Column>,
    /// The columns of the primary key, or else of a unique index without NULLs.
    pub(super) key: Vec<String>,
    /// The name of that index.
    pub(super) key_name: String,
    /// The default character set of new columns.
    pub(super) charset: String,
    /// The names that columns have had. A copy can still have them, with their old values.
    pub(super) former_columns: BTreeSet<String>,
}

impl Schema {
    /// Reads what follows the name in CREATE TABLE.
    pub(super) fn parse(
        mut words: Words<'_>,
        database_charset: &str,
        dialect: Dialect,
    ) -> Result<Self, String> {
        let parts = words.group().ok_or("its definition lists no columns")?;
        if words.has("SYSTEM VERSIONING") {
            return Err("system-versioned tables are not supported".to_owned());
        }

        let mut schema = Self {
            charset: charset(words).unwrap_or_else(|| database_charset.to_owned()),
            ..Self::default()
        };
        for mut part in parts.items().filter(|it| !it.starts_with(&CONSTRAINTS)) {
            let Some(column) = Column::parse(part, &schema.charset, dialect) else {
                let name = part.name().unwrap_or_default();
                return Err(format!("the type of column {name:?} is not supported"));
            };
            schema.columns.push(column);
        }
        parts.items().for_each(|part| schema.adopt_key(part));
        Ok(schema)
    }

    /// Takes the key that the definition of a column or a constraint declares, if it is better.
    pub(super) fn adopt_key(&mut self, mut part: Words<'_>) {
        let (is_primary, unique) = (part.has("PRIMARY KEY"), part.after("UNIQUE KEY"));
        let columns = match part.starts_with(&CONSTRAINTS) {
            true => part.columns(),
            false => part
                .name()
                .filter(|_| is_primary)
                .map(|it| vec![it.to_owned()]),
        };
        let find = |names: Vec<String>| names.iter().map(|name| self.find(name)).collect();
        let Some(indexes): Option<Vec<_>> = columns.and_then(find) else {
            return;
        };

        let has_nulls = indexes.iter().any(|at| self.columns[*at].is_nullable);
        self.key_name = match unique.and_then(|mut words| words.name()) {
            _ if is_primary => PRIMARY.to_owned(),
            Some(name) if self.key.is_empty() && !has_nulls => name.to_owned(),
            _ => return,
        };
        self.key.clear();
        for at in indexes {
            self.columns[at].is_nullable = false;
            self.key.push(self.columns[at].name.clone());
        }
    }

    pub(super) fn find(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.is_named(name))
    }

    pub(super) fn key_indexes(&self) -> Vec<usize> {
        self.key.iter().filter_map(|name| self.find(name)).collect()
    }
}
