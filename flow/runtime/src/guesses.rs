//! Guards the fields that are text only because they had no value in a job's sample. As text, 9 comes
//! after 100. So a job must not order such a field, and tells its readers once it takes a number there for text.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use flow_engine::Engine;
use flow_model::{DataType, Row, Value};
use flow_state::Result;

use crate::catalog::{LiveCatalog, PinnedCatalog};
use crate::hazards::{CAST, Column, Use, uses_of_text};
use crate::job::Job;

/// Returns the rest of a field's name within a column, such as `.c` for `b.c` in `b`.
fn within<'a>((topic, field): &'a Column, column: &Column) -> Option<&'a str> {
    let rest = field.strip_prefix(&column.1).filter(|_| *topic == column.0);
    rest.filter(|it| it.is_empty() || it.starts_with('.'))
}

impl Job {
    fn untyped(&self) -> Vec<Column> {
        let mut fields = PinnedCatalog::untyped(self.definitions());
        fields.extend_from_slice(&self.untyped_of_query);
        fields
    }

    /// Guards such fields in the job of a query. `catalog` has planned [that query alone](LiveCatalog::for_statement).
    #[doc(hidden)]
    pub fn guard_guesses_of(&mut self, catalog: &LiveCatalog) -> Result<()> {
        self.untyped_of_query = catalog.untyped();
        self.check_guesses()
    }

    /// Fails if the job sorts or compares such a field.
    pub(crate) fn check_guesses(&self) -> Result<()> {
        let fields = self.untyped();
        if fields.is_empty() {
            return Ok(());
        }
        let mut uses = uses_of_text(self).into_iter();
        match uses.find(|it| matches!(it.1, Use::Ordered) && fields.contains(&it.0)) {
            Some(((topic, field), _)) => Err(format!(
                "field `{field}` of topic '{topic}' had only NULLs when it was sampled for this job, so its order is not known; cast it to the type of its values, such as BIGINT or TEXT"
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
    let (mut fields, mut places) = (job.untyped(), Vec::new());
    let uses = (!fields.is_empty()).then(|| uses_of_text(job));
    let mut uses = uses.unwrap_or_default();
    uses.retain(|it| match &it.1 {
        Use::Passed(name) => name != CAST,
        // A query only prints its results.
        Use::Stored => job.untyped_of_query.is_empty(),
        _ => true,
    });
    fields.retain(|field| uses.iter().any(|it| within(field, &it.0).is_some()));

    for (source, table) in job.plan.sources.iter().map(|it| &it.table).enumerate() {
        let topic = table.options.get("topic").unwrap_or_default().trim();
        for (at, column) in table.columns.iter().enumerate() {
            let origin = (topic.to_owned(), column.name.clone());
            places.extend(fields.iter().filter_map(|field| {
                Some(Place {
                    rest: within(field, &origin)?.to_owned(),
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
