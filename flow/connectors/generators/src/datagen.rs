//! The `datagen` source: random values and sequences at a given rate.

use std::num::NonZeroU64;
use std::time::Instant;

use fastrand::Rng;
use flow_connector_api::table::{
    Availability, Capabilities, ConsoleAccess, Context, Intake, Output, Source, TableConnector,
    TypedOptions,
};
use flow_engine::LookupTable;
use flow_model::{Changelog, DataType, Options, Row, Timestamp, Value, Zone, decimal};
use flow_plan::{Lookup, Plan, Table};
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Result, clock};

use crate::faker::{Faker, FakerLookup, is_faker, missing_word_lists};

const ROWS_PER_SECOND: u64 = 10_000;
const LENGTH_MAX: usize = 1 << 20;
const POSITION: &str = "rows";

/// What the values of one row are made from.
struct Draw {
    rng: Rng,
    row: u64,
    now: Timestamp,
}

type Generator = Box<dyn Fn(&mut Draw) -> Value>;

/// The validated options of a `datagen` or `faker` table.
pub(super) struct Datagen {
    columns: Vec<Generator>,
    /// Makes the rows in place of `columns`.
    faker: Option<Faker>,
    rows_per_second: u64,
    /// `number-of-rows`, or the length of the shortest sequence.
    rows: u64,
    zone: Zone,
}

impl Datagen {
    pub(super) fn parse(table: &Table, zone: Zone) -> Result<Self, String> {
        let options = &table.options;
        let rows_per_second = options
            .number("rows-per-second")?
            .map_or(ROWS_PER_SECOND, NonZeroU64::get);
        let mut datagen = Self {
            columns: Vec::new(),
            faker: is_faker(&table.options)
                .then(|| Faker::parse(table))
                .transpose()?,
            rows_per_second,
            rows: match options.get("number-of-rows") {
                Some("-1") if is_faker(&table.options) => u64::MAX,
                _ => options.number("number-of-rows")?.unwrap_or(u64::MAX),
            },
            zone,
        };
        if datagen.faker.is_some() {
            return Ok(datagen);
        }

        for column in &table.columns {
            let path = format!("fields.{}", column.name);
            let generator =
                match options.choice(&format!("{path}.kind"), &["random", "sequence"])? {
                    "sequence" => datagen.sequence(options, &path, column.data_type.clone())?,
                    _ => datagen.random(options, &path, &column.data_type)?,
                };
            datagen.columns.push(generator);
        }
        Ok(datagen)
    }

    fn row(&mut self, draw: &mut Draw) -> Result<Row, String> {
        let values = match &mut self.faker {
            Some(faker) => faker.row()?,
            None => self.columns.iter().map(|generate| generate(draw)).collect(),
        };
        draw.row += 1;
        Ok(Row::insert(values))
    }

    fn sequence(
        &mut self,
        options: &Options,
        path: &str,
        data_type: DataType,
    ) -> Result<Generator, String> {
        let start: i64 = options.required_number(&format!("{path}.start"))?;
        let end: i64 = options.required_number(&format!("{path}.end"))?;
        let convert = move |number: i64| match &data_type {
            integer if integer.is_integer() => {
                (integer.wrap(number) == number).then(|| number.into())
            }
            DataType::Float | DataType::Double => Some(data_type.narrow(number as f64).into()),
            DataType::Decimal(precision, scale) => {
                decimal::rescale((number.into(), 0), (*precision, *scale)).map(Value::Decimal)
            }
            DataType::String => Some(number.to_string().into()),
            DataType::Bytes => Some(Value::Bytes(number.to_be_bytes().into())),
            _ => None,
        };
        if start > end || convert(start).is_none() || convert(end).is_none() {
            return Err(format!(
                "'{path}': the column cannot hold a sequence from {start} to {end}"
            ));
        }
        self.rows = self.rows.min(end.abs_diff(start).saturating_add(1));
        Ok(Box::new(move |draw| {
            convert(start.wrapping_add_unsigned(draw.row)).unwrap_or_default()
        }))
    }

    fn random(
        &self,
        options: &Options,
        path: &str,
        data_type: &DataType,
    ) -> Result<Generator, String> {
        let generate = self.random_value(options, path, data_type.clone())?;
        match options.number::<f64>(&format!("{path}.null-rate"))? {
            None => Ok(generate),
            Some(rate @ 0.0..=1.0) => Ok(Box::new(move |draw| {
                if draw.rng.f64() < rate {
                    Value::Null
                } else {
                    generate(draw)
                }
            })),
            Some(_) => Err(format!("option '{path}.null-rate' must be between 0 and 1")),
        }
    }

    fn random_value(
        &self,
        options: &Options,
        path: &str,
        data_type: DataType,
    ) -> Result<Generator, String> {
        let zone = self.zone;
        let nested =
            |name: &str, data_type| self.random(options, &format!("{path}.{name}"), data_type);
        let length = |default| match options
            .number(&format!("{path}.length"))?
            .unwrap_or(default)
        {
            length @ ..=LENGTH_MAX => Ok(length),
            _ => Err(format!(
                "option '{path}.length' must be at most {LENGTH_MAX}"
            )),
        };
        Ok(match &data_type {
            DataType::Null => Box::new(|_| Value::Null),
            DataType::Boolean => Box::new(|draw| draw.rng.bool().into()),
            DataType::TinyInt | DataType::SmallInt | DataType::Int | DataType::BigInt => {
                let limits = [i64::MAX, i32::MAX.into(), i16::MAX.into()];
                let limit = limits
                    .into_iter()
                    .find(|limit| data_type.wrap(*limit) == *limit)
                    .unwrap_or(i8::MAX.into());
                let (min, max) = range(options, path, (-limit - 1, limit), |text| {
                    text.parse().ok().filter(|n| data_type.wrap(*n) == *n)
                })?;
                Box::new(move |draw| draw.rng.i64(min..=max).into())
            }
            DataType::IntervalMonths | DataType::IntervalMillis => {
                let (min, max) = range(options, path, (0, 120_000), |text| text.parse().ok())?;
                Box::new(move |draw| draw.rng.i64(min..=max).into())
            }
            DataType::Float | DataType::Double => {
                let limit = if data_type == DataType::Float {
                    f32::MAX.into()
                } else {
                    f64::MAX
                };
                let (min, max) = range(options, path, (0.0, limit), |text| {
                    text.parse().ok().filter(|n: &f64| n.abs() <= limit)
                })?;
                let data_type = data_type.clone();
                Box::new(move |draw| {
                    let share = draw.rng.f64();
                    data_type
                        .narrow((min * (1.0 - share) + max * share).clamp(min, max))
                        .into()
                })
            }
            &DataType::Decimal(precision, scale) => {
                let limit = decimal::power(precision) - 1;
                let (min, max) = range(options, path, (0, limit), |text| {
                    Some(decimal::parse(text, (38, scale))??.clamp(-limit, limit))
                })?;
                Box::new(move |draw| draw.rng.i128(min..=max).into())
            }
            DataType::String | DataType::Bytes => {
                let max = length(100)?;
                let min = if options.flag(&format!("{path}.var-len"), false)? {
                    max.min(1)
                } else {
                    max
                };
                let is_text = data_type == DataType::String;
                Box::new(move |Draw { rng, .. }| {
                    let places = 0..rng.usize(min..=max);
                    if is_text {
                        Value::String(places.map(|_| rng.digit(16)).collect())
                    } else {
                        Value::Bytes(places.map(|_| rng.u8(..)).collect())
                    }
                })
            }
            DataType::Date => Box::new(move |draw| zone.to_local(draw.now).days().into()),
            DataType::Time(_) => Box::new(move |draw| zone.to_local(draw.now).time_of_day().into()),
            &DataType::Timestamp(precision) | &DataType::TimestampLtz(precision) => {
                let past_ms = options
                    .duration(&format!("{path}.max-past"))?
                    .unwrap_or_default()
                    .as_millis() as i64;
                Box::new(move |draw| {
                    draw.now
                        .plus(-draw.rng.i64(0..=past_ms))
                        .truncate(precision)
                        .into()
                })
            }
            DataType::Array(element) => {
                let (length, element) = (length(3)?, nested("element", element)?);
                Box::new(move |draw| (0..length).map(|_| element(draw)).collect())
            }
            DataType::Map(key, value) => {
                let (length, key, value) =
                    (length(3)?, nested("key", key)?, nested("value", value)?);
                Box::new(move |draw| {
                    Value::map((0..length).map(|_| (key(draw), value(draw))).collect())
                })
            }
            DataType::Multiset(element) => {
                let (length, element) = (length(3)?, nested("element", element)?);
                Box::new(move |draw| {
                    Value::map(
                        (0..length)
                            .map(|_| (element(draw), draw.rng.i64(1..=10).into()))
                            .collect(),
                    )
                })
            }
            DataType::Row(fields) => {
                let fields = fields
                    .iter()
                    .map(|field| nested(&field.name, &field.data_type))
                    .collect::<Result<Vec<_>, _>>()?;
                Box::new(move |draw| fields.iter().map(|field| field(draw)).collect())
            }
        })
    }
}

fn range<T: PartialOrd>(
    options: &Options,
    path: &str,
    default: (T, T),
    parse: impl Fn(&str) -> Option<T>,
) -> Result<(T, T), String> {
    let bound = |name| {
        options.parsed(&format!("{path}.{name}"), |text| {
            parse(text.trim())
                .ok_or_else(|| format!("'{text}' is not a value of the column's type"))
        })
    };
    let (min, max) = (
        bound("min")?.unwrap_or(default.0),
        bound("max")?.unwrap_or(default.1),
    );
    if min > max {
        return Err(format!("option '{path}.min' is greater than '{path}.max'"));
    }
    Ok((min, max))
}

/// The source that generates rows at the table's rate.
pub(super) struct DatagenSource {
    datagen: Datagen,
    draw: Draw,
    chunk_rows: u64,
    key: Vec<u8>,
    checkpointed_row: u64,
    started: (Instant, u64),
    /// The row that the rate allows by now.
    due_row: u64,
}

impl DatagenSource {
    pub(super) fn open(
        table: &Table,
        context: &Context,
        checkpoints: &Checkpoints,
    ) -> Result<Self> {
        let row = checkpoints.get(POSITION)?.unwrap_or(0);
        Ok(Self {
            datagen: Datagen::parse(table, context.zone)?,
            draw: Draw {
                rng: Rng::new(),
                row,
                now: Timestamp::default(),
            },
            chunk_rows: context.chunk_rows() as u64,
            key: checkpoints.key(POSITION),
            checkpointed_row: row,
            started: (clock::now(), row),
            due_row: row,
        })
    }
}

impl Source for DatagenSource {
    fn refresh(&mut self) -> Result<usize> {
        // Rows fall due in steps of 10 ms, so that the job sleeps in between.
        let steps = self.started.0.elapsed().as_millis() as u64 / 10 + 1;
        let due = steps
            .saturating_mul(self.datagen.rows_per_second)
            .div_ceil(100);
        self.due_row = self.started.1.saturating_add(due).min(self.datagen.rows);
        Ok(1)
    }

    fn partition_name(&self, _: usize) -> &str {
        "datagen"
    }

    fn availability(&self, _: usize) -> Availability {
        match self.draw.row {
            row if row >= self.datagen.rows => Availability::Finished,
            row if row < self.due_row => Availability::Ready,
            _ => Availability::CaughtUp,
        }
    }

    fn read(&mut self, _: usize, intake: &mut dyn Intake) -> Result<()> {
        self.draw.now = Timestamp::from_millis(clock::now_ms());
        let first = self.draw.row;
        let rows = (first..self.due_row.min(first + self.chunk_rows))
            .map(|_| self.datagen.row(&mut self.draw));
        intake
            .push(rows.collect::<Result<_, _>>()?)
            .map_err(|error| {
                error.locate(|row| format!("generated row {}", first + row as u64 + 1))
            })
    }

    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()> {
        if std::mem::replace(&mut self.checkpointed_row, self.draw.row) != self.draw.row {
            epoch.checkpoint(self.key.clone(), &self.draw.row);
        }
        Ok(())
    }
}

/// Generates rows. `faker` differs from `datagen` only in its values, and in having lookups.
pub struct DatagenConnector;

impl TableConnector for DatagenConnector {
    fn names(&self) -> &'static [&'static str] {
        &["datagen", "faker"]
    }

    fn capabilities(&self, options: &Options) -> Capabilities {
        Capabilities {
            output: Output::Refused,
            has_lookups: is_faker(options),
            has_periodic_watermark: false,
            can_be_read_back: false,
            takes_job_settings: false,
            is_in_catalog: false,
            console: match is_faker(options) {
                true => ConsoleAccess::Refused,
                false => ConsoleAccess::GeneratedRows,
            },
        }
    }

    fn check_source(&self, table: &Table) -> Result<Changelog, String> {
        Datagen::parse(table, Zone::UTC).map(|_| Changelog::Append)
    }

    fn check_sink(&self, _: &Table) -> Result<Changelog, String> {
        Err("the connectors 'datagen' and 'faker' cannot be written".to_owned())
    }

    fn open_source(
        &self,
        source: &flow_plan::Source,
        context: &Context,
        checkpoints: Checkpoints,
    ) -> Result<Box<dyn Source>> {
        let opened = DatagenSource::open(&source.table, context, &checkpoints)?;
        Ok(Box::new(opened))
    }

    fn open_lookup(&self, lookup: &Lookup, _: &Context) -> Result<Box<dyn LookupTable>> {
        Ok(Box::new(FakerLookup::open(lookup)?))
    }

    fn warnings(&self, plan: &Plan) -> Vec<String> {
        let warning = |list| format!("'faker' has no words for {list}, and gives numbered ones");
        missing_word_lists(plan).into_iter().map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use flow_connector_api::table::declare;

    use super::*;

    fn table(more: &[(&str, &str)]) -> Table {
        let columns = [("id", DataType::Int), ("name", DataType::String)];
        let options = [("connector", "datagen")];
        declare(&columns, &[&options, more].concat())
    }

    #[test]
    fn wrong_options_are_refused_with_their_cause() {
        for (key, value, cause) in [
            ("rows-per-second", "0", "allowed range"),
            ("number-of-rows", "-1", "allowed range"),
            ("fields.id.kind", "sequence", "fields.id.start"),
        ] {
            let error = DatagenConnector
                .check_source(&table(&[(key, value)]))
                .unwrap_err();
            assert!(error.contains(cause), "{key}: {error}");
        }
    }

    #[test]
    fn a_sequence_bounds_the_table_and_strings_have_their_length() {
        let table = table(&[
            ("fields.id.kind", "sequence"),
            ("fields.id.start", "5"),
            ("fields.id.end", "7"),
            ("fields.name.length", "4"),
        ]);
        let datagen = Datagen::parse(&table, Zone::UTC).unwrap();
        let mut draw = Draw {
            rng: Rng::with_seed(1),
            row: 2,
            now: Timestamp::from_millis(0),
        };
        assert_eq!(datagen.rows, 3);
        assert_eq!(datagen.columns[0](&mut draw), Value::Int(7));
        assert_eq!(datagen.columns[1](&mut draw).as_str().len(), 4);
    }
}
