//! Reads records of any writer's Avro schema into a table's columns, by Avro's rules of schema resolution.

use std::collections::BTreeMap;
use std::sync::Arc;

use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{RecordField, RecordSchema};
use apache_avro::types::Value as Datum;
use flow_model::{DataType, Field, Timestamp, Value, decimal};

use super::avro::Parsed;
use super::avro_writer_schema::{escape, unescape};
use crate::RecordError;

/// How the data of one writer's schema becomes values of one type.
#[derive(Debug)]
enum Mapping {
    /// A scalar of this type, with the writer's scale if it is a decimal.
    Scalar(DataType, u8),
    /// One for each branch.
    Union(Vec<Mapping>),
    /// The elements of an array, or the values of a map.
    Items(Box<Mapping>),
    Row(Vec<(Field, Origin)>),
    /// A STRING for what no other type holds: a recursive record, or a branch of a union of several types.
    Text(u8),
    /// Only the records that take this branch fail.
    Mismatch(RecordError),
}

/// Where a column's value comes from: a field of the writer, or a default.
#[derive(Debug)]
enum Origin {
    /// The writer's field at this index.
    Field(usize, Mapping),
    /// The writer has no such field.
    Default(Value),
}

/// How the records of one writer's schema become rows.
#[derive(Debug)]
pub(super) struct Resolution {
    pub(super) writer: Parsed,
    /// The writer's schema with bytes in place of strings. Java reads a string that is not UTF-8,
    /// with replacements.
    raw_writer: Parsed,
    mapping: Mapping,
    /// Whether the whole value is the one column.
    is_bare: bool,
}

impl Resolution {
    /// `reader` gives aliases and defaults.
    pub(super) fn new(
        writer: Parsed,
        raw_writer: Parsed,
        reader: Option<&Parsed>,
        row_type: &DataType,
    ) -> Self {
        let resolver = Resolver {
            writer: &writer,
            reader,
        };
        let is_record = |it: &Schema| matches!(writer.definition(it), Schema::Record(_));
        let has_fields = match &writer.root {
            Schema::Union(union) => union.variants().iter().any(is_record),
            other => is_record(other),
        };
        let mapping = match (&writer.root, row_type) {
            _ if has_fields => None,
            // Keys are often a bare string or number.
            (bare, DataType::Row(fields)) if fields.len() == 1 => {
                let inner = resolver.map(bare, None, &fields[0].data_type);
                Some(Mapping::Row(vec![(
                    fields[0].clone(),
                    Origin::Field(0, inner),
                )]))
            }
            _ => None,
        };
        let is_bare = mapping.is_some();
        let mapping = mapping
            .unwrap_or_else(|| resolver.map(&writer.root, reader.map(|it| &it.root), row_type));
        Self {
            writer,
            raw_writer,
            mapping,
            is_bare,
        }
    }

    pub(super) fn read(&self, payload: &[u8]) -> Result<Arc<[Value]>, RecordError> {
        self.convert(self.datum(payload)?)
    }

    pub(super) fn datum(&self, payload: &[u8]) -> Result<Datum, RecordError> {
        let decode = |Parsed {
                          root, references, ..
                      }: &Parsed| {
            GenericDatumReader::builder(root)
                .writer_schemata(references.iter().chain([root]).collect())
                .and_then(|builder| builder.build()?.read_value(&mut &*payload))
        };
        decode(&self.writer)
            .or_else(|_| decode(&self.raw_writer))
            .map_err(|cause| {
                RecordError::new(format!("the record does not match its schema: {cause}"))
            })
    }

    /// The values of a record that was decoded with the writer's schema.
    pub(super) fn convert(&self, datum: Datum) -> Result<Arc<[Value]>, RecordError> {
        let datum = match datum {
            Datum::Record(_) | Datum::Union(..) if !self.is_bare => datum,
            bare => Datum::Record(vec![(String::new(), bare)]),
        };
        match self.mapping.apply(datum)? {
            Value::List(values) => Ok(values),
            _ => Err(RecordError::new("the record is an Avro null")),
        }
    }
}

/// Matches a writer's schema to a table's columns.
struct Resolver<'a> {
    writer: &'a Parsed,
    reader: Option<&'a Parsed>,
}

impl<'a> Resolver<'a> {
    fn map(&self, written: &Schema, declared: Option<&'a Schema>, to: &DataType) -> Mapping {
        let (written, whole) = (self.writer.definition(written), declared);
        let declared = declared.zip(self.reader).and_then(|(schema, reader)| {
            let Schema::Union(union) = schema else {
                return Some(reader.definition(schema));
            };
            // The defaults of one record of a union are not those of another.
            let branches = union.variants().iter().filter(|it| **it != Schema::Null);
            let mut branches = branches.map(|it| reader.definition(it));
            let same = branches.clone().find(|it| it.name() == written.name());
            same.filter(|it| it.name().is_some()).or(branches.next())
        });
        match (written, to) {
            (Schema::Union(union), _) => {
                let branches = union.variants().iter();
                let is_mixed = branches.clone().filter(|it| **it != Schema::Null).count() > 1;
                let mut mapping =
                    Mapping::Union(branches.map(|it| self.map(it, whole, to)).collect());
                if is_mixed {
                    mapping.allow_text();
                }
                mapping
            }
            (Schema::Record(_) | Schema::Array(_) | Schema::Map(_), DataType::String) => {
                Mapping::Text(0)
            }
            (Schema::Array(array), DataType::Array(element)) => {
                let declared = match declared {
                    Some(Schema::Array(it)) => Some(&*it.items),
                    _ => None,
                };
                Mapping::Items(Box::new(self.map(&array.items, declared, element)))
            }
            (Schema::Map(map), DataType::Map(key, value)) if **key == DataType::String => {
                let declared = match declared {
                    Some(Schema::Map(it)) => Some(&*it.types),
                    _ => None,
                };
                Mapping::Items(Box::new(self.map(&map.types, declared, value)))
            }
            (Schema::Record(record), DataType::Row(fields)) => {
                let column = |field: &Field| {
                    let declared = match declared {
                        Some(Schema::Record(it)) => {
                            it.fields.iter().find(|it| it.name == field.name)
                        }
                        _ => None,
                    };
                    let origin = self.origin(record, declared, field);
                    Ok((field.clone(), origin.map_err(|it| it.within(&field.name))?))
                };
                let columns = fields.iter().map(column).collect::<Result<_, _>>();
                columns.map_or_else(Mapping::Mismatch, Mapping::Row)
            }
            (Schema::Decimal(it), _) => {
                Mapping::Scalar(to.clone(), u8::try_from(it.scale).unwrap_or(u8::MAX))
            }
            _ => Mapping::Scalar(to.clone(), 0),
        }
    }

    fn origin(
        &self,
        record: &RecordSchema,
        declared: Option<&'a RecordField>,
        field: &Field,
    ) -> Result<Origin, RecordError> {
        let aliases = declared.iter().flat_map(|it| &it.aliases);
        let mut names = [&field.name]
            .into_iter()
            .chain(aliases)
            .map(|it| escape(it));
        let index = names.find_map(|name| record.fields.iter().position(|it| it.name == name));
        let schema = declared.map(|it| &it.schema);
        if let Some(index) = index {
            let mapping = self.map(&record.fields[index].schema, schema, &field.data_type);
            return Ok(Origin::Field(index, mapping));
        }
        let default = declared.zip(self.reader).and_then(|(declared, reader)| {
            let resolver = Self {
                writer: reader,
                reader: self.reader,
            };
            let mapping = resolver.map(&declared.schema, schema, &field.data_type);
            Some(default_of(declared, reader)?.and_then(|datum| mapping.apply(datum)))
        });
        match default.transpose()? {
            Some(value) => Ok(Origin::Default(value)),
            None if field.nullable => Ok(Origin::Default(Value::Null)),
            None => Err(RecordError::new(
                "the writer's schema lacks it, and the column is NOT NULL and has no default",
            )),
        }
    }
}

/// The default of a field of `schema`, if it has one.
pub(super) fn default_of(
    field: &RecordField,
    schema: &Parsed,
) -> Option<Result<Datum, RecordError>> {
    let datum = Datum::try_from(field.default.clone()?)
        .and_then(|datum| datum.resolve_schemata(&field.schema, vec![&schema.root]));
    Some(datum.map_err(|cause| RecordError::new(format!("its default is invalid: {cause}"))))
}

impl Mapping {
    /// Lets each STRING hold any value, since the branches of a union may give it different types.
    fn allow_text(&mut self) {
        match self {
            Self::Scalar(DataType::String, scale) => *self = Self::Text(*scale),
            Self::Union(branches) => branches.iter_mut().for_each(Self::allow_text),
            Self::Row(columns) => {
                for (_, origin) in columns {
                    if let Origin::Field(_, mapping) = origin {
                        mapping.allow_text();
                    }
                }
            }
            _ => {}
        }
    }

    fn apply(&self, datum: Datum) -> Result<Value, RecordError> {
        match (self, datum) {
            (Self::Mismatch(error), _) => Err(error.clone()),
            (Self::Scalar(to, scale), datum) => scalar(datum, *scale, to),
            (Self::Text(scale), datum) => text(datum, *scale),
            (Self::Union(branches), Datum::Union(index, inner)) => {
                branches[index as usize].apply(*inner)
            }
            (Self::Items(item), Datum::Array(items)) => {
                items.into_iter().map(|it| item.apply(it)).collect()
            }
            (Self::Items(item), Datum::Map(entries)) => {
                let entries = BTreeMap::from_iter(entries).into_iter();
                let entries = entries.map(|(key, value)| Ok((key.into(), item.apply(value)?)));
                entries.collect::<Result<_, _>>().map(Value::map)
            }
            (Self::Row(columns), Datum::Record(mut fields)) => {
                let column = |(field, origin): &(Field, Origin)| {
                    let value = match origin {
                        Origin::Field(index, mapping) => {
                            mapping.apply(std::mem::replace(&mut fields[*index].1, Datum::Null))
                        }
                        Origin::Default(value) => Ok(value.clone()),
                    };
                    match value {
                        Ok(Value::Null) if !field.nullable => {
                            Err(RecordError::new("it is null, but the column is NOT NULL"))
                        }
                        other => other,
                    }
                    .map_err(|error| error.within(&field.name))
                };
                columns.iter().map(column).collect()
            }
            _ => Err(RecordError::new("the record does not match its schema")),
        }
    }
}

/// Strings as they are, and other values as JSON.
fn text(datum: Datum, scale: u8) -> Result<Value, RecordError> {
    match datum {
        Datum::Null | Datum::String(_) | Datum::Enum(..) | Datum::Uuid(_) | Datum::Decimal(_) => {
            scalar(datum, scale, &DataType::String)
        }
        Datum::Bytes(bytes) | Datum::Fixed(_, bytes) => Ok(crate::text_or_hex(&bytes)),
        other => {
            let json = serde_json::Value::try_from(other).map_err(RecordError::new)?;
            Ok(Value::string(json.to_string()))
        }
    }
}

/// The digits of a decimal of any precision.
fn decimal_text(digits: &num_bigint::BigInt, scale: usize) -> Value {
    let sign = if digits.sign() == num_bigint::Sign::Minus {
        "-"
    } else {
        ""
    };
    let padded = format!("{:0>1$}", digits.magnitude().to_string(), scale + 1);
    let (whole, fraction) = padded.split_at(padded.len() - scale);
    Value::string(format!("{sign}{whole}.{fraction}").trim_end_matches('.'))
}

/// `units` counts `per_milli` to the millisecond. Digits beyond the precision are cut.
fn timestamp(units: i64, per_milli: i64, precision: u8) -> Value {
    let nanos = (units.rem_euclid(per_milli) * (1_000_000 / per_milli)) as u32;
    let step = 10_u32.pow(9 - u32::from(precision.clamp(3, 9)));
    Value::Timestamp(Timestamp {
        millis: units.div_euclid(per_milli),
        nanos: nanos - nanos % step,
    })
}

/// The milliseconds of the years 0 to 9999, which a TIMESTAMP can have.
const TIMESTAMP_MILLIS: std::ops::Range<i64> = -62_167_219_200_000..253_402_300_800_000;

/// A logical type only annotates its base type, and can be read as that.
fn base_value(datum: Datum) -> Result<Datum, RecordError> {
    use Datum as D;
    Ok(match datum {
        D::Date(value) | D::TimeMillis(value) => D::Int(value),
        D::TimeMicros(value)
        | D::TimestampMillis(value)
        | D::TimestampMicros(value)
        | D::TimestampNanos(value)
        | D::LocalTimestampMillis(value)
        | D::LocalTimestampMicros(value)
        | D::LocalTimestampNanos(value) => D::Long(value),
        D::Decimal(number) => D::Bytes(Vec::try_from(number).map_err(RecordError::new)?),
        D::Duration(duration) => D::Bytes(<[u8; 12]>::from(duration).to_vec()),
        D::Uuid(id) => D::Bytes(id.as_bytes().to_vec()),
        other => other,
    })
}

fn scalar(datum: Datum, scale: u8, to: &DataType) -> Result<Value, RecordError> {
    use {DataType as T, Datum as D};
    let too_large = || RecordError::new(format!("the number does not fit in {to}"));
    let is_plain = to.is_integer() || matches!(to, T::Float | T::Double | T::Bytes);
    let datum = if is_plain { base_value(datum)? } else { datum };
    Ok(match (datum, to) {
        (D::Null, _) => Value::Null,
        (D::Boolean(value), T::Boolean) => value.into(),
        (D::Int(value), T::TinyInt) => {
            Value::Int(i8::try_from(value).map_err(|_| too_large())?.into())
        }
        (D::Int(value), T::SmallInt) => {
            Value::Int(i16::try_from(value).map_err(|_| too_large())?.into())
        }
        (D::Int(value), T::Int | T::BigInt | T::Date | T::Time(_))
        | (D::Date(value), T::Date)
        | (D::TimeMillis(value), T::Time(_)) => Value::Int(value.into()),
        (D::TimeMicros(micros), T::Time(_)) => Value::Int(micros / 1_000),
        (D::Long(value), T::BigInt) => value.into(),
        (D::Long(value), T::TinyInt | T::SmallInt | T::Int) => {
            let narrow = i32::try_from(value).map_err(|_| too_large())?;
            scalar(D::Int(narrow), scale, to)?
        }
        (D::Int(value), T::Float) => f64::from(value as f32).into(),
        (D::Long(value), T::Float) => f64::from(value as f32).into(),
        (D::Int(value), T::Double) => f64::from(value).into(),
        (D::Long(value), T::Double) => (value as f64).into(),
        (D::Float(value), T::Float | T::Double) => f64::from(value).into(),
        (D::Double(value), T::Double) => value.into(),
        (D::Double(value), T::Float) => f64::from(value as f32).into(),
        (D::String(text), T::String) => text.into(),
        (D::Enum(_, symbol), T::String) => unescape(symbol).into(),
        (D::Uuid(id), T::String) => id.to_string().into(),
        (D::Bytes(bytes), T::String) => Value::string(String::from_utf8_lossy(&bytes)),
        (D::Bytes(bytes) | D::Fixed(_, bytes), T::Bytes) => Value::Bytes(bytes.into()),
        (D::String(text), T::Bytes) => Value::Bytes(text.into_bytes().into()),
        (D::Decimal(number), T::String) if scale < u8::MAX => {
            decimal_text(&number.into(), scale.into())
        }
        (D::Decimal(number), &T::Decimal(precision, to_scale)) if scale <= 38 => {
            let digits = i128::try_from(num_bigint::BigInt::from(number)).ok();
            let digits = digits.and_then(|it| decimal::rescale((it, scale), (precision, to_scale)));
            Value::Decimal(digits.ok_or_else(too_large)?)
        }
        (D::Long(value), T::Timestamp(_) | T::TimestampLtz(_))
            if !TIMESTAMP_MILLIS.contains(&value) =>
        {
            return Err(RecordError::new(format!(
                "{value} is out of range as milliseconds, and the schema names no other unit; \
                 read it as BIGINT"
            )));
        }
        (
            D::Long(millis) | D::TimestampMillis(millis) | D::LocalTimestampMillis(millis),
            T::Timestamp(_) | T::TimestampLtz(_),
        ) => Value::millis(millis),
        (
            D::TimestampMicros(micros) | D::LocalTimestampMicros(micros),
            T::Timestamp(precision) | T::TimestampLtz(precision),
        ) => timestamp(micros, 1_000, *precision),
        (
            D::TimestampNanos(nanos) | D::LocalTimestampNanos(nanos),
            T::Timestamp(precision) | T::TimestampLtz(precision),
        ) => timestamp(nanos, 1_000_000, *precision),
        (other, _) => {
            return Err(RecordError::new(format!(
                "the writer's type {:?} cannot be read as {to}",
                apache_avro::schema::SchemaKind::from(&other)
            )));
        }
    })
}
