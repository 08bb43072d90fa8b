//! The `faker` connector: test data from Datafaker's expressions, paced like `datagen`.

mod providers;
mod template;

use std::collections::BTreeSet;
use std::sync::Arc;

use fake::rand::rngs::SmallRng;
use fake::rand::{Rng, SeedableRng};
use flow_connector_api::table::TypedOptions;
use flow_engine::{LookupTable, Matches};
use flow_expr::Expr;
use flow_model::{DataType, Options, Value, Zone, codec};
use flow_plan::{Lookup, Plan, Table};
use flow_state::clock;

use template::Template;

/// The most elements of a collection.
const LENGTH_MAX: usize = 1000;

/// What values are made from.
struct Draw {
    rng: SmallRng,
    now_ms: i64,
}

/// An expression and the cast of its text.
struct Scalar {
    key: String,
    template: Template,
    cast: Expr,
}

impl Scalar {
    fn parse(options: &Options, path: &str, data_type: &DataType) -> Result<Self, String> {
        let key = format!("{path}.expression");
        let invalid = |cause| format!("option '{key}': {cause}");
        let text = Expr::column(0, DataType::String);
        Ok(Self {
            template: Template::parse(options.required(&key)?).map_err(invalid)?,
            cast: flow_expr::cast(text, data_type, None, false).map_err(invalid)?,
            key,
        })
    }

    fn generate(&self, draw: &mut Draw) -> Result<Value, String> {
        let text = self.template.generate(draw).into();
        let value = self
            .cast
            .eval(&[text], &mut flow_expr::Context::new(Zone::UTC, 0));
        value.map_err(|cause| format!("option '{}': {cause}", self.key))
    }
}

/// Generates the values of one column.
struct Column {
    data_type: DataType,
    /// The value itself, an element, a key and a value, or the fields of a row.
    parts: Vec<Scalar>,
    length: usize,
    null_rate: f64,
}

impl Column {
    fn parse(options: &Options, column: &flow_plan::Column) -> Result<Self, String> {
        let (path, data_type) = (format!("fields.{}", column.name), &column.data_type);
        let part = |name: &str, data_type: &DataType| {
            Scalar::parse(options, &format!("{path}.{name}"), data_type)
        };
        let (parts, length_max) = match data_type {
            DataType::Array(element) | DataType::Multiset(element) => {
                (vec![Scalar::parse(options, &path, element)], LENGTH_MAX)
            }
            DataType::Map(key, value) => (vec![part("key", key), part("value", value)], LENGTH_MAX),
            DataType::Row(fields) => (
                fields
                    .iter()
                    .map(|it| part(&it.name, &it.data_type))
                    .collect(),
                1,
            ),
            _ => (vec![Scalar::parse(options, &path, data_type)], 1),
        };

        let length = options.number(&format!("{path}.length"))?.unwrap_or(1);
        let null_rate = options.number(&format!("{path}.null-rate"))?.unwrap_or(0.0);
        if !(1..=length_max).contains(&length) {
            return Err(format!(
                "option '{path}.length' must be between 1 and {length_max}"
            ));
        } else if !(0.0..=1.0).contains(&null_rate) {
            return Err(format!("option '{path}.null-rate' must be between 0 and 1"));
        }
        Ok(Self {
            data_type: data_type.clone(),
            parts: parts.into_iter().collect::<Result<_, _>>()?,
            length,
            null_rate,
        })
    }

    fn generate(&self, draw: &mut Draw) -> Result<Value, String> {
        if draw.rng.random_bool(self.null_rate) {
            return Ok(Value::Null);
        }

        let parts = (0..self.length).flat_map(|_| &self.parts);
        let mut values = parts
            .map(|part| part.generate(draw))
            .collect::<Result<Vec<_>, _>>()?;
        Ok(match self.data_type {
            DataType::Array(_) | DataType::Row(_) => Value::List(values.into()),
            DataType::Map(..) => Value::map(
                values
                    .chunks(2)
                    .map(|it| (it[0].clone(), it[1].clone()))
                    .collect(),
            ),
            DataType::Multiset(_) => {
                values.sort_by_cached_key(|value| codec::to_bytes(std::slice::from_ref(value)));
                let runs = values.chunk_by(|a, b| a == b);
                Value::map(
                    runs.map(|run| (run[0].clone(), Value::Int(run.len() as i64)))
                        .collect(),
                )
            }
            _ => values.swap_remove(0),
        })
    }
}

/// Makes the rows of a table.
pub(crate) struct Faker {
    columns: Vec<Column>,
    draw: Draw,
}

impl Faker {
    pub(crate) fn parse(table: &Table) -> Result<Self, String> {
        let options = &table.options;
        let columns = table.columns.iter().map(|it| Column::parse(options, it));
        let mut faker = Self {
            columns: columns.collect::<Result<_, _>>()?,
            draw: Draw {
                rng: SmallRng::seed_from_u64(0),
                now_ms: 0,
            },
        };
        // Flink's connector ignores the options of computed and removed columns.
        let keys = options.iter().map(|(key, _)| key);
        options.accept(&Vec::from_iter(
            keys.filter(|key| key.starts_with("fields.")),
        ));

        // One row, which is the same each time, shows most expressions that do not fit their
        // column.
        faker.row()?;
        faker.draw.rng = SmallRng::seed_from_u64(fastrand::u64(..));
        Ok(faker)
    }

    pub(crate) fn row(&mut self) -> Result<Vec<Value>, String> {
        self.draw.now_ms = clock::now_ms();
        self.columns
            .iter()
            .map(|it| it.generate(&mut self.draw))
            .collect()
    }
}

pub(crate) fn is_faker(options: &Options) -> bool {
    options.get("connector") == Some("faker")
}

/// The word lists that a plan asks for and that are not built in.
pub(crate) fn missing_word_lists(plan: &Plan) -> BTreeSet<String> {
    let sources = plan.sources.iter().map(|source| &source.table);
    let tables = sources.chain(plan.lookups().map(|(_, lookup)| &lookup.table));
    let fakers = tables
        .filter(|it| is_faker(&it.options))
        .flat_map(Faker::parse);
    let parts = fakers.flat_map(|it| it.columns).flat_map(|it| it.parts);
    parts
        .flat_map(|it| it.template.missing_word_lists)
        .collect()
}

/// Answers each lookup with one new row that has its key.
pub(crate) struct FakerLookup {
    faker: Faker,
    key_columns: Vec<usize>,
}

impl FakerLookup {
    pub(crate) fn open(lookup: &Lookup) -> Result<Self, String> {
        Ok(Self {
            faker: Faker::parse(&lookup.table)?,
            key_columns: lookup.keys.iter().map(|(_, column)| *column).collect(),
        })
    }
}

impl LookupTable for FakerLookup {
    fn find(&mut self, keys: &[Vec<Value>]) -> Result<Vec<Matches>, String> {
        let matches = |key: &Vec<Value>| {
            let mut row = self.faker.row()?;
            for (column, value) in self.key_columns.iter().zip(key) {
                row[*column] = value.clone();
            }
            Ok(Arc::from_iter((!key.contains(&Value::Null)).then_some(row)))
        };
        keys.iter().map(matches).collect()
    }
}
