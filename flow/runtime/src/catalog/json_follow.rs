//! Lets a view follow the JSON documents that have outgrown the types which it has stored.

use flow_model::{DataType, Field};
use flow_plan::{Source, Table};
use flow_sql::documents::{CLOSED, DOCUMENTS, TIMES, UNCHECKED, is_inferred, lists, set_list};
use flow_sql::field_of_column;

/// Returns `old` with the members that only `new` has.
fn with_members(old: &DataType, new: &DataType) -> DataType {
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

/// Changes a table that has the columns of `source` and the options of the newly sampled `now`.
/// Only a column that no longer fits gets another type. Returns whether there is one.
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
        let is_closed = closed.any(|it| it == field || it.starts_with(&format!("{field}.")));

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

    // The texts of a definition without this option take any value.
    let mut unchecked = Vec::from_iter(old.options.get(UNCHECKED).map(str::to_owned));
    if is_outgrown && !unchecked.is_empty() {
        unchecked.extend(now.options.get(UNCHECKED).map(str::to_owned));
    }
    set_list(&mut table.options, UNCHECKED, &unchecked);
    // A column that is read as a time has that type by now, and the others remain text.
    set_list(&mut table.options, TIMES, &[]);
    set_list(&mut table.options, DOCUMENTS, &documents);
    is_outgrown
}
