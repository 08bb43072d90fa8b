//! The last step before a connector: `NOT NULL`, and updates as upserts.

use flow_model::{Changelog, Kind, Row};
use flow_plan::Sink;

use crate::event::{Body, Event, Failure};

pub(crate) fn write(sink: &Sink, events: Vec<Event>, output: &mut Vec<Row>) -> Result<(), Failure> {
    let table = &sink.table;
    let mut retracted_by = None;
    for event in events {
        let Body::Row(mut row) = event.body else {
            continue;
        };
        if let Some((column, _)) = table
            .columns
            .iter()
            .zip(&row.values)
            .find(|(column, value)| !column.nullable && value.is_null())
        {
            let cause = format!(
                "column `{}` of table `{}` is NOT NULL, but the value is NULL; SET 'table.exec.sink.not-null-enforcer' = 'DROP' skips such rows",
                column.name, table.name
            );
            return Err((event.origin, cause));
        }
        if sink.changelog == Changelog::Upsert {
            // A key that gets its next value at once needs no tombstone.
            if retracted_by.take() == Some(event.origin) {
                output.pop_if(|last| {
                    table
                        .primary_key
                        .iter()
                        .all(|key| last.values[*key] == row.values[*key])
                });
            }
            if !row.kind.adds() {
                (row.kind, retracted_by) = (Kind::Delete, Some(event.origin));
            }
        }
        output.push(row);
    }
    Ok(())
}
