//! Reads one column of a file as values of the declared type, by the scale and unit that the file
//! names.

use std::collections::VecDeque;

use flow_model::time::DAY_MS;
use flow_model::{DataType, Timestamp, Value, Zone, decimal};
use parquet::basic::{ConvertedType as Converted, LogicalType, Type as Physical};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::Int96;
use parquet::schema::types::{ColumnDescPtr, ColumnDescriptor};

use super::{JULIAN_EPOCH, MILLISECOND_NS, Result, nanoseconds};

pub(super) const INCONSISTENT: &str = "the file is damaged: its columns do not make whole rows";
/// How far from 1970 the calendar reaches. DuckDB's `infinity` is beyond it.
const DAYS_MAX: i128 = 90_000_000;

/// What the values of a column are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stored {
    Null,
    Boolean,
    Signed,
    Unsigned,
    Float,
    Decimal { scale: u8 },
    Bytes,
    Uuid,
    Date,
    Time { unit_ns: i64 },
    Timestamp { unit_ns: i64 },
}

impl Stored {
    /// Old writers give only the converted type, and the library derives it from a logical one.
    fn of(column: &ColumnDescriptor) -> Option<Self> {
        Some(match (column.logical_type_ref(), column.converted_type()) {
            (Some(LogicalType::Unknown), _) => Self::Null,
            (Some(LogicalType::Uuid), _) => Self::Uuid,
            (Some(LogicalType::Time { unit, .. }), _) => Self::Time {
                unit_ns: nanoseconds(*unit),
            },
            (Some(LogicalType::Timestamp { unit, .. }), _) => Self::Timestamp {
                unit_ns: nanoseconds(*unit),
            },
            (Some(LogicalType::Float16), _) | (_, Converted::INTERVAL) => return None,
            (_, Converted::TIME_MILLIS) => Self::Time {
                unit_ns: MILLISECOND_NS,
            },
            (_, Converted::TIME_MICROS) => Self::Time { unit_ns: 1000 },
            (_, Converted::TIMESTAMP_MILLIS) => Self::Timestamp {
                unit_ns: MILLISECOND_NS,
            },
            (_, Converted::TIMESTAMP_MICROS) => Self::Timestamp { unit_ns: 1000 },
            (_, Converted::DATE) => Self::Date,
            (_, Converted::UINT_32 | Converted::UINT_64) => Self::Unsigned,
            (_, Converted::DECIMAL) => {
                let scale = u8::try_from(column.type_scale()).ok();
                Self::Decimal {
                    scale: scale.filter(|scale| *scale <= decimal::PRECISION_MAX)?,
                }
            }
            _ => match column.physical_type() {
                Physical::BOOLEAN => Self::Boolean,
                Physical::INT32 | Physical::INT64 => Self::Signed,
                Physical::INT96 => Self::Timestamp { unit_ns: 1 },
                Physical::FLOAT | Physical::DOUBLE => Self::Float,
                Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => Self::Bytes,
            },
        })
    }

    fn is_readable_as(self, declared: &DataType) -> bool {
        let is_decimal = matches!(declared, DataType::Decimal(..));
        match self {
            Self::Null => true,
            Self::Boolean => *declared == DataType::Boolean,
            Self::Signed | Self::Unsigned => declared.is_integer() || is_decimal,
            Self::Float => declared.is_approximate(),
            Self::Decimal { .. } => is_decimal,
            Self::Bytes | Self::Uuid => matches!(declared, DataType::String | DataType::Bytes),
            Self::Date => matches!(declared, DataType::Date | DataType::Int),
            Self::Time { .. } => matches!(declared, DataType::Time(_)),
            Self::Timestamp { .. } => declared.is_timestamp() || *declared == DataType::BigInt,
        }
    }
}

/// A column, with the levels and values of the current batch of rows.
pub(super) struct Leaf {
    /// Its number in the file.
    pub(super) index: usize,
    column: ColumnDescPtr,
    stored: Stored,
    declared: DataType,
    zone: Zone,
    values: VecDeque<Value>,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    /// The next of the levels.
    at: usize,
}

impl Leaf {
    pub(super) fn new(
        index: usize,
        column: ColumnDescPtr,
        declared: &DataType,
        zone: Zone,
    ) -> Result<Self> {
        let Some(stored) = Stored::of(&column).filter(|it| it.is_readable_as(declared)) else {
            let name = match column.converted_type() {
                Converted::NONE => column.physical_type().to_string(),
                converted => converted.to_string(),
            };
            return Err(
                format!("it is {name} in the file, which cannot be read as {declared}").into(),
            );
        };
        Ok(Self {
            index,
            column,
            stored,
            declared: declared.clone(),
            zone,
            values: VecDeque::new(),
            definitions: Vec::new(),
            repetitions: Vec::new(),
            at: 0,
        })
    }

    pub(super) fn definition(&self) -> Option<i16> {
        self.definitions.get(self.at).copied()
    }

    pub(super) fn repetition(&self) -> i16 {
        self.repetitions.get(self.at).copied().unwrap_or(0)
    }

    /// Passes the levels of a NULL or of an empty collection.
    pub(super) fn skip(&mut self) {
        self.at += 1;
    }

    pub(super) fn take(&mut self) -> Option<Value> {
        self.at += 1;
        self.values.pop_front()
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.at == self.definitions.len() && self.values.is_empty()
    }

    /// Reads the next batch.
    pub(super) fn load(&mut self, reader: &mut ColumnReader, rows: usize) -> Result<()> {
        match reader {
            ColumnReader::BoolColumnReader(reader) => {
                self.fill(reader, rows, |_, it| Some(Value::Bool(it)))
            }
            ColumnReader::Int32ColumnReader(reader) => {
                self.fill(reader, rows, |leaf, it| match leaf.stored {
                    Stored::Unsigned => leaf.number(it.cast_unsigned().into()),
                    _ => leaf.number(it.into()),
                })
            }
            ColumnReader::Int64ColumnReader(reader) => {
                self.fill(reader, rows, |leaf, it| match leaf.stored {
                    Stored::Unsigned => leaf.number(it.cast_unsigned().into()),
                    _ => leaf.number(it.into()),
                })
            }
            ColumnReader::Int96ColumnReader(reader) => {
                self.fill(reader, rows, |leaf, it| leaf.number(int96_nanoseconds(&it)))
            }
            ColumnReader::FloatColumnReader(reader) => {
                self.fill(reader, rows, |_, it| Some(Value::Double(it.into())))
            }
            ColumnReader::DoubleColumnReader(reader) => self.fill(reader, rows, |leaf, it| {
                Some(Value::Double(leaf.declared.narrow(it)))
            }),
            ColumnReader::ByteArrayColumnReader(reader) => {
                self.fill(reader, rows, |leaf, it| leaf.bytes(it.data()))
            }
            ColumnReader::FixedLenByteArrayColumnReader(reader) => {
                self.fill(reader, rows, |leaf, it| leaf.bytes(it.data()))
            }
        }
    }

    fn fill<T: parquet::data_type::DataType>(
        &mut self,
        reader: &mut ColumnReaderImpl<T>,
        rows: usize,
        convert: fn(&Self, T::T) -> Option<Value>,
    ) -> Result<()> {
        self.definitions.clear();
        self.repetitions.clear();
        self.at = 0;

        let mut stored = Vec::new();
        let (read, _, levels) = reader.read_records(
            rows,
            Some(&mut self.definitions),
            Some(&mut self.repetitions),
            &mut stored,
        )?;
        let has_stray_values = self.stored == Stored::Null && !stored.is_empty();
        if read != rows || self.repetition() != 0 || has_stray_values {
            return Err(INCONSISTENT.into());
        }
        // A required column has no levels.
        self.definitions.resize(levels, 0);

        for value in stored {
            let Some(value) = convert(self, value) else {
                let name = self.column.path().string();
                return Err(format!(
                    "column `{name}` has a value that is not a {}",
                    self.declared
                )
                .into());
            };
            self.values.push_back(value);
        }
        Ok(())
    }

    fn number(&self, number: i128) -> Option<Value> {
        let millisecond = i128::from(MILLISECOND_NS);
        match (self.stored, &self.declared) {
            (Stored::Decimal { scale: from }, &DataType::Decimal(precision, scale)) => {
                decimal::rescale((number, from), (precision, scale)).map(Value::Decimal)
            }
            (_, &DataType::Decimal(precision, scale)) => {
                decimal::rescale((number, 0), (precision, scale)).map(Value::Decimal)
            }
            (_, DataType::Date) => (number.abs() < DAYS_MAX).then_some(Value::Int(number as i64)),
            (Stored::Time { unit_ns }, _) => {
                let millis = (number * i128::from(unit_ns) / millisecond) as i64;
                (0..DAY_MS).contains(&millis).then_some(Value::Int(millis))
            }
            (
                Stored::Timestamp { unit_ns },
                DataType::Timestamp(precision) | DataType::TimestampLtz(precision),
            ) => {
                let nanos = number * i128::from(unit_ns);
                let millis = Some(nanos.div_euclid(millisecond))
                    .filter(|it| it.abs() < DAYS_MAX * i128::from(DAY_MS))?;
                let instant = Timestamp {
                    millis: millis as i64,
                    nanos: (nanos - millis * millisecond) as u32,
                };
                Some(Value::Timestamp(
                    self.zone.to_local(instant).truncate(*precision),
                ))
            }
            (_, integer) => i64::try_from(number)
                .ok()
                .filter(|it| integer.wrap(*it) == *it)
                .map(Value::Int),
        }
    }

    fn bytes(&self, bytes: &[u8]) -> Option<Value> {
        match (self.stored, &self.declared) {
            (Stored::Decimal { .. }, _) => {
                let (first, rest) = bytes.split_first()?;
                let append =
                    |number: i128, byte: &u8| Some(number.checked_mul(256)? + i128::from(*byte));
                self.number(rest.iter().try_fold(first.cast_signed().into(), append)?)
            }
            (_, DataType::Bytes) => Some(Value::Bytes(bytes.into())),
            (Stored::Uuid, _) => {
                let hex = format!("{:032x}", u128::from_be_bytes(bytes.try_into().ok()?));
                Some(Value::string(
                    [0..8, 8..12, 12..16, 16..20, 20..32]
                        .map(|part| &hex[part])
                        .join("-"),
                ))
            }
            _ => str::from_utf8(bytes).ok().map(Value::string),
        }
    }
}

/// Converts an INT96 to nanoseconds since 1970. Before then, Flink writes a negative time of day.
fn int96_nanoseconds(value: &Int96) -> i128 {
    let words = value.data();
    let of_day = i64::from(words[1]) << 32 | i64::from(words[0]);
    let days = i64::from(words[2].cast_signed()) - JULIAN_EPOCH;
    i128::from(days * DAY_MS) * i128::from(MILLISECOND_NS) + i128::from(of_day)
}
