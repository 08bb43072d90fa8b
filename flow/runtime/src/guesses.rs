//! Guards the fields that are text only because they had no value in a job's sample. As text, 9 comes
//! after 100. So a job must not order such a field, and tells its readers once it takes a number there for text.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use flow_engine::Engine;
use flow_model::{DataType, Row, Value};
use flow_plan::Table;
use flow_sql::UNTYPED_FIELDS;
use flow_state::Result;

use crate::job::Job;
use crate::text_uses::{Column, Use, uses_of_text};

/// Returns the rest of a field's name within a column, such as `.c` for `b.c` in `b`.
fn within<'a>((topic, field): &'a Column, column: &Column) -> Option<&'a str> {
    let rest = field.strip_prefix(&column.1).filter(|_| *topic == column.0);
    rest.filter(|it| it.is_empty() || it.starts_with('.'))
}

/// Returns such fields of a table.
fn untyped(table: &Table) -> Vec<Column> {
    let topic = table.options.get("topic").unwrap_or_default().trim();
    let names = table.options.get(UNTYPED_FIELDS);
    let names = names.and_then(|it| serde_json::from_str::<Vec<String>>(it).ok());
    let names = names.into_iter().flatten();
    names.map(|it| (topic.to_owned(), it)).collect()
}

/// Returns what a job does with the texts in the tables that have such fields.
fn uses(job: &Job) -> Vec<(Column, Use)> {
    let has_some = |table: &Table| table.options.get(UNTYPED_FIELDS).is_some();
    match job.plan.sources.iter().any(|it| has_some(&it.table)) {
        true => uses_of_text(&job.plan, has_some),
        false => Vec::new(),
    }
}

impl Job {
    /// Fails if the job sorts or compares such a field.
    pub fn check_guesses(&self) -> Result<()> {
        let fields = Vec::from_iter(self.plan.sources.iter().flat_map(|it| untyped(&it.table)));
        let mut uses = uses(self).into_iter();
        match uses.find(|it| matches!(it.1, Use::Ordered) && fields.contains(&it.0)) {
            Some(((topic, field), _)) => Err(format!(
                "field `{field}` of topic '{topic}' had only NULLs when it was sampled for this job, so its order is not known; cast it to the type of its values, such as BIGINT or VARCHAR"
            )
            .into()),
            None => Ok(()),
        }
    }
}

/// Such a field in the rows of a source.
struct Place {
    source: usize,
    field: Column,
    column: usize,
    data_type: DataType,
    /// The rest of the field's name, as [`within`] returns it.
    rest: String,
}

fn has_number(value: &Value, data_type: &DataType, rest: &str) -> bool {
    match (value, data_type) {
        (Value::List(items), DataType::Array(element)) => {
            items.iter().any(|it| has_number(it, element, rest))
        }
        (Value::List(members), DataType::Row(fields)) => {
            members.iter().zip(fields.iter()).any(|(member, field)| {
                let name = rest.strip_prefix('.');
                let rest = name.and_then(|it| it.strip_prefix(&field.name));
                rest.is_some_and(|it| has_number(member, &field.data_type, it))
            })
        }
        (Value::String(text), _) if rest.is_empty() => {
            matches!(text.as_str(), "NaN" | "Infinity" | "-Infinity")
                || serde_json::from_str::<serde_json::Number>(text.as_str()).is_ok()
        }
        _ => false,
    }
}

/// Returns the places of such fields that a job does more with than cast them and test them for NULL.
fn places(job: &Job) -> Vec<Place> {
    let (mut uses, mut places) = (uses(job), Vec::new());
    uses.retain(|it| match &it.1 {
        Use::Cast => false,
        // A query only prints its results.
        Use::Stored => job.plan.sinks.iter().any(|it| !it.is_query),
        Use::Ordered | Use::Other => true,
    });

    for (source, table) in job.plan.sources.iter().map(|it| &it.table).enumerate() {
        let mut fields = untyped(table);
        fields.retain(|field| uses.iter().any(|it| within(field, &it.0).is_some()));
        for (at, column) in table.columns.iter().enumerate() {
            places.extend(fields.iter().filter_map(|field| {
                Some(Place {
                    rest: within(field, &(field.0.clone(), column.name.clone()))?.to_owned(),
                    source,
                    field: field.clone(),
                    column: at,
                    data_type: column.data_type.clone(),
                })
            }));
        }
    }
    places
}

/// Lets the engine set [`Job::has_numbers_as_text`], and returns that flag.
pub(crate) fn watch(job: &Job, engine: &mut Engine) -> Arc<AtomicBool> {
    let (places, name) = (places(job), job.name.clone());
    let flag = Arc::clone(&job.has_numbers_as_text);
    let has_one = |place: &Place, rows: &[Row]| {
        let mut values = rows.iter().filter_map(|it| it.values.get(place.column));
        values.any(|it| has_number(it, &place.data_type, &place.rest))
    };
    engine.inspect_with(Box::new(move |source, rows| {
        let mut own = places.iter().filter(|it| it.source == source);
        if !flag.load(Relaxed)
            && let Some((topic, field)) = own.find(|it| has_one(it, rows)).map(|it| &it.field)
            && !flag.swap(true, Relaxed)
        {
            tracing::warn!(
                "job '{name}' takes the numbers in field `{field}` of topic '{topic}' for text, because that had only NULLs when it was sampled"
            );
        }
    }));
    Arc::clone(&job.has_numbers_as_text)
}
