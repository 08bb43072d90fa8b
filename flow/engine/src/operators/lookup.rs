//! A lookup join: each row with the rows that an external table has for its key at present.

use std::sync::Arc;

use flow_expr::Context;
use flow_model::{Row, Value};
use flow_plan::Lookup;

use crate::event::{Body, Event, Failure};

/// The rows of one key, each with all columns of the table.
pub type Matches = Arc<[Vec<Value>]>;

/// A table outside the job.
pub trait LookupTable: Send {
    /// The rows of each key. A key with NULL has none.
    fn find(&mut self, keys: &[Vec<Value>]) -> Result<Vec<Matches>, String>;
}

pub(crate) fn process(
    lookup: &Lookup,
    table: &mut dyn LookupTable,
    events: Vec<Event>,
    context: &mut Context,
) -> Result<Vec<Event>, Failure> {
    let (mut keys, mut first) = (Vec::new(), None);
    for event in &events {
        if let Body::Row(row) = &event.body {
            let key = lookup
                .keys
                .iter()
                .map(|(key, _)| key.eval(&row.values, context));
            let key = key.collect::<Result<_, _>>();
            keys.push(key.map_err(|cause| (event.origin, cause))?);
            first = first.or(Some(event.origin));
        }
    }
    let Some(first) = first else {
        return Ok(events);
    };
    let mut found = table
        .find(&keys)
        .map_err(|cause| (first, cause))?
        .into_iter();
    let (mut output, mut results) = (Vec::with_capacity(events.len()), Vec::new());
    for event in events {
        let Body::Row(Row { kind, mut values }) = event.body else {
            output.push(event);
            continue;
        };
        let matches = found.next().unwrap_or_default();
        let width = values.len();
        for (index, right) in matches.iter().enumerate() {
            right.iter().for_each(|value| value.push_to(&mut values));
            let holds = (lookup.condition.as_ref()).map_or(Ok(true), |c| c.holds(&values, context));
            if holds.map_err(|cause| (event.origin, cause))? {
                let is_last_use = index + 1 == matches.len() && !lookup.is_grouped;
                results.push(if is_last_use {
                    std::mem::take(&mut values)
                } else {
                    values.clone()
                });
            }
            values.truncate(width);
        }
        if lookup.is_outer && results.is_empty() {
            let nulls = vec![Value::Null; lookup.table.columns.len()];
            results.push([&values[..], &nulls].concat());
        }

        let joined = |values| Event::new(event.origin, Body::Row(Row { kind, values }));
        if lookup.is_grouped {
            values.push(results.drain(..).map(Value::from_iter).collect());
            output.push(joined(values));
        } else {
            output.extend(results.drain(..).map(joined));
        }
    }
    Ok(output)
}
