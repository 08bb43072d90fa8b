//! Guards the fields that are text only because they had no value in a job's sample. As text, 9 comes
//! after 100. So a job must not order such a field, and tells its readers once it stores a number in it.

use flow_model::{DataType, Row, Value};
use flow_state::Result;

use crate::catalog::{LiveCatalog, PinnedCatalog};
use crate::hazards::{Column, Use, uses_of_text};
use crate::job::Job;

/// Returns the rest of a field's name within a column, such as `.c` for `b.c` in `b`.
fn within<'a>((topic, field): &'a Column, column: &Column) -> Option<&'a str> {
    let rest = field.strip_prefix(&column.1).filter(|_| *topic == column.0);
    rest.filter(|it| it.is_empty() || it.starts_with('.'))
}

impl Job {
    /// Fails if the job sorts or compares such a field.
    pub(crate) fn check_guesses(&self) -> Result<()> {
        self.check_order_of(&PinnedCatalog::untyped(self.definitions()), false)
    }

    /// Does the same for the job of a query, which `catalog` has just planned.
    #[doc(hidden)]
    pub fn check_guesses_of(&self, catalog: &LiveCatalog) -> Result<()> {
        match self.plan.is_exact(0) {
            true => self.check_order_of(&catalog.untyped(), true),
            false => Ok(()),
        }
    }

    fn check_order_of(&self, fields: &[Column], is_query: bool) -> Result<()> {
        if fields.is_empty() {
            return Ok(());
        }
        let mut uses = uses_of_text(self, is_query).into_iter();
        match uses.find(|it| matches!(it.1, Use::Ordered) && fields.contains(&it.0)) {
            Some(((topic, field), _)) => Err(format!(
                "field `{field}` of topic '{topic}' had only NULLs when it was sampled for this job, so its order is not known; cast it to the type of its values, such as BIGINT or TEXT"
            )
            .into()),
            None => Ok(()),
        }
    }
}

/// A place in the rows of a sink that gets the values of such a field.
struct Place {
    sink: usize,
    column: usize,
    data_type: DataType,
    /// The rest of the field's name, as [`within`] returns it.
    rest: String,
}

/// Looks for numbers in the columns that a job has copied from such fields.
pub(crate) struct StoredGuesses {
    places: Vec<Place>,
    pub(crate) has_numbers: bool,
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
        (Value::String(text), _) => rest.is_empty() && text.as_str().parse::<f64>().is_ok(),
        _ => false,
    }
}

impl StoredGuesses {
    pub(crate) fn of(job: &Job) -> Self {
        let (fields, mut places) = (PinnedCatalog::untyped(job.definitions()), Vec::new());
        let uses = (!fields.is_empty()).then(|| uses_of_text(job, false));
        for (origin, how) in uses.unwrap_or_default() {
            let Use::Stored(sink, column, data_type) = how else {
                continue;
            };
            let rests = fields.iter().filter_map(|it| within(it, &origin));
            places.extend(rests.map(|rest| Place {
                sink,
                column,
                data_type: data_type.clone(),
                rest: rest.to_owned(),
            }));
        }
        Self {
            places,
            has_numbers: false,
        }
    }

    pub(crate) fn watches(&self, sink: usize) -> bool {
        self.places.iter().any(|it| it.sink == sink)
    }

    pub(crate) fn note(&mut self, sink: usize, rows: &[Row]) {
        self.has_numbers = self.has_numbers
            || self.places.iter().filter(|it| it.sink == sink).any(|it| {
                let mut values = rows.iter().filter_map(|row| row.values.get(it.column));
                values.any(|value| has_number(value, &it.data_type, &it.rest))
            });
    }
}
