//! `ALTER TABLE`. Earlier statements keep the table as it was.

use super::Planner;
use super::catalog::Entry;
use crate::ast::{Change, Name, TableDefinition};
use crate::{At, Result, fail};

fn index_of(table: &TableDefinition, name: &Name) -> Result<usize> {
    table
        .columns
        .iter()
        .position(|(other, _)| other.text == name.text)
        .ok_or_else(|| format!("column `{}` does not exist", name.text))
        .at(name.position)
}

fn define(table: &mut TableDefinition, parts: TableDefinition, replaces: bool) -> Result {
    for column in parts.columns {
        match index_of(table, &column.0) {
            index if replaces => table.columns[index?] = column,
            Ok(_) => {
                return fail(
                    column.0.position,
                    format!("column `{}` exists already", column.0.text),
                );
            }
            Err(_) => table.columns.push(column),
        }
    }
    if let Some(watermark) = parts.watermark
        && table.watermark.replace(watermark).is_some()
        && !replaces
    {
        return fail(table.position, "the table has a watermark; use MODIFY");
    }
    if !parts.primary_key.is_empty()
        && !std::mem::replace(&mut table.primary_key, parts.primary_key).is_empty()
        && !replaces
    {
        return fail(table.position, "the table has a primary key; use MODIFY");
    }
    Ok(())
}

impl Planner<'_> {
    pub(super) fn alter(&mut self, name: &Name, change: Change) -> Result {
        let (mut table, mut path) = (self.definition(name)?, self.namespaces.path(name));
        table.position = name.position;
        match change {
            Change::Rename(mut new) => {
                if new.qualifiers.is_empty() {
                    new.qualifiers.clone_from(&name.qualifiers);
                }
                if self.is_declared(&new) {
                    return fail(new.position, format!("`{}` exists already", new.text));
                }
                let new = self.namespaces.new_path(&new).at(new.position)?;
                self.catalog.remove(&std::mem::replace(&mut path, new));
            }
            Change::Set(options) => {
                table.options = table.options.iter().chain(options.iter()).collect()
            }
            Change::Reset(keys) => {
                let kept = table
                    .options
                    .iter()
                    .filter(|(key, _)| keys.iter().all(|reset| reset != key));
                table.options = kept.collect();
            }
            Change::Define(parts, replaces) => define(&mut table, *parts, replaces)?,
            Change::DropColumns(names) => {
                for name in &names {
                    table.columns.remove(index_of(&table, name)?);
                }
            }
            Change::DropWatermark => table.watermark = None,
            Change::DropPrimaryKey => table.primary_key.clear(),
        }
        self.catalog.insert(path, Entry::Table(Box::new(table)));
        Ok(())
    }
}
