//! Lets a view follow the JSON documents that have outgrown the types which it has stored.

use flow_model::{DataType, Field};
use flow_plan::{Source, Table};
use flow_sql::documents::{CLOSED, DOCUMENTS, TIMES, UNCHECKED, is_inferred, lists, set_list};
use flow_sql::{KEY_COLUMN, field_of_column};

/// Returns `old` with the members that only `new` has.
fn with_members(old: &DataType, new: &DataType) -> DataType {
    if let (DataType::Array(own), DataType::Array(other)) = (old, new) {
        return DataType::array(with_members(own, other));
    }
    let (DataType::Row(own), DataType::Row(others)) = (old, new) else {
        return old.clone();
    };
    let mut fields: Vec<Field> = own.to_vec();
    for other in others.iter() {
        match fields.iter_mut().find(|it| it.name == other.name) {
            Some(it) => it.data_type = with_members(&it.data_type, &other.data_type),
            None => fields.push(other.clone()),
        }
    }
    DataType::Row(fields.into())
}

/// Adds the columns that only `now` has behind those of the other fields, and returns their fields.
fn add_fields(now: &Table, table: &mut Table) -> Vec<String> {
    let mut added = Vec::new();
    for column in now.columns.iter().filter(|it| it.metadata.is_none()) {
        if table.columns.iter().all(|it| it.name != column.name) {
            let mut own = table.columns.iter();
            let end = own.position(|it| it.metadata.is_some() || it.name == KEY_COLUMN);
            table
                .columns
                .insert(end.unwrap_or(table.columns.len()), column.clone());
            added.push(field_of_column(&column.name).to_owned());
        }
    }
    added
}

/// Returns the paths in an option of `now` that lie within these fields.
fn listed_within(now: &Table, key: &str, fields: &[String]) -> Vec<String> {
    let paths = now.options.get(key).unwrap_or_default().split(';');
    let within = paths.filter(|path| fields.iter().any(|it| is_within(path, it)));
    within.map(str::to_owned).collect()
}

fn is_within(path: &str, field: &str) -> bool {
    path.strip_prefix(field)
        .is_some_and(|it| it.is_empty() || it.starts_with('.'))
}

/// Changes a table that has the columns of `source` and the options of the newly sampled `now`.
/// Only a column that no longer fits gets another type, and only a `*` gets more columns. Returns
/// whether either has happened.
pub(crate) fn follow_documents(source: &Source, now: &Table, table: &mut Table) -> bool {
    let old = &source.table;
    if !is_inferred(old) || !is_inferred(now) {
        return false;
    }
    let (mut documents, mut is_outgrown) = (Vec::new(), false);
    for (was, need) in old.columns.iter().zip(&source.needs) {
        let Some(column) = table.columns.iter_mut().find(|it| it.name == was.name) else {
            continue;
        };
        let (field, own) = (field_of_column(&was.name), &was.data_type);
        let sampled = now.columns.iter().find(|it| it.name == was.name);
        let sampled = sampled.map_or(own, |it| &it.data_type);
        let is_listed = lists(&old.options, DOCUMENTS, field);
        let is_mixed = *sampled == DataType::String && lists(&now.options, DOCUMENTS, field);
        let mut closed = old.options.get(CLOSED).unwrap_or_default().split(';');
        let is_closed = closed.any(|it| is_within(it, field));

        let wider = match need.any() {
            true if is_listed && is_mixed => DataType::String,
            true if is_closed => with_members(&column.data_type, sampled),
            _ => column.data_type.clone(),
        };
        let has_changed = wider != column.data_type;
        if has_changed || (is_listed && *own == DataType::String) {
            documents.push(field.to_owned());
        }
        (column.data_type, is_outgrown) = (wider, is_outgrown || has_changed);
    }

    let added = match lists(&old.options, CLOSED, "*") {
        true => add_fields(now, table),
        false => Vec::new(),
    };
    is_outgrown |= !added.is_empty();
    documents.extend(listed_within(now, DOCUMENTS, &added));

    // The texts of a definition without this option take any value.
    let mut unchecked = Vec::from_iter(old.options.get(UNCHECKED).map(str::to_owned));
    if is_outgrown && !unchecked.is_empty() {
        unchecked.extend(now.options.get(UNCHECKED).map(str::to_owned));
    }
    set_list(&mut table.options, UNCHECKED, &unchecked);
    // An earlier column that is read as a time has that type by now, and the others remain text.
    set_list(
        &mut table.options,
        TIMES,
        &listed_within(now, TIMES, &added),
    );
    set_list(&mut table.options, DOCUMENTS, &documents);
    is_outgrown
}
