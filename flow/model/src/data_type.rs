//! SQL data types.

use std::fmt;
use std::sync::Arc;

/// A SQL type, without nullability. Each variant names the [`crate::Value`] that holds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataType {
    /// The type of a bare `NULL`.
    Null,
    /// `Bool`.
    Boolean,
    /// `Int` of 8 bits.
    TinyInt,
    /// `Int` of 16 bits.
    SmallInt,
    /// `Int` of 32 bits.
    Int,
    /// `Int`.
    BigInt,
    /// `Double`, rounded to 32 bits.
    Float,
    /// `Double`.
    Double,
    /// `Decimal`, with precision and scale.
    Decimal(u8, u8),
    /// `String`. A declared length matters only in `CAST`, so it is not part of the type.
    String,
    /// `Bytes`.
    Bytes,
    /// `Int`: days since 1970.
    Date,
    /// `Int`: milliseconds since midnight.
    Time(u8),
    /// `Timestamp`: a local date and time.
    Timestamp(u8),
    /// `Timestamp`: an instant.
    TimestampLtz(u8),
    /// `Int`: months.
    IntervalMonths,
    /// `Int`: milliseconds.
    IntervalMillis,
    /// `List`.
    Array(Arc<DataType>),
    /// `Map`.
    Map(Arc<DataType>, Arc<DataType>),
    /// `Map` from element to count.
    Multiset(Arc<DataType>),
    /// `List`, with one value for each field.
    Row(Arc<[Field]>),
}

/// A named member of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field {
    /// Case-sensitive name.
    pub name: String,
    /// Its type.
    pub data_type: DataType,
    /// Whether the field can be NULL.
    pub nullable: bool,
    /// Bit `n` says that the elements or map values `n` collections below the first are declared
    /// `NOT NULL`.
    pub required_elements: u32,
}

impl Field {
    /// A nullable field.
    pub fn new(name: impl Into<String>, data_type: DataType) -> Self {
        Self {
            name: name.into(),
            data_type,
            nullable: true,
            required_elements: 0,
        }
    }

    /// Its type with every `NOT NULL`, on which Avro's encoding depends.
    pub fn type_sql(&self) -> String {
        declaration(
            &self.data_type,
            self.required_elements << 1 | u32::from(!self.nullable),
        )
    }
}

/// The lowest bit of `required` is about the type itself.
fn declaration(data_type: &DataType, required: u32) -> String {
    let inner = |data_type| declaration(data_type, required >> 1);
    let text = match data_type {
        DataType::Array(element) => format!("ARRAY<{}>", inner(element)),
        DataType::Multiset(element) => format!("MULTISET<{}>", inner(element)),
        DataType::Map(key, value) => format!("MAP<{}, {}>", declaration(key, 0), inner(value)),
        DataType::Row(fields) => {
            let field =
                |field: &Field| format!("`{}` {}", field.name.replace('`', "``"), field.type_sql());
            format!(
                "ROW<{}>",
                fields.iter().map(field).collect::<Vec<_>>().join(", ")
            )
        }
        scalar => scalar.to_string(),
    };
    text + if required & 1 == 1 { " NOT NULL" } else { "" }
}

impl DataType {
    /// `ARRAY<element>`.
    pub fn array(element: Self) -> Self {
        Self::Array(Arc::new(element))
    }

    /// `MAP<key, value>`.
    pub fn map(key: Self, value: Self) -> Self {
        Self::Map(Arc::new(key), Arc::new(value))
    }

    /// TINYINT to BIGINT.
    #[inline]
    pub fn is_integer(&self) -> bool {
        matches!(
            self,
            Self::TinyInt | Self::SmallInt | Self::Int | Self::BigInt
        )
    }

    /// FLOAT or DOUBLE.
    #[inline]
    pub fn is_approximate(&self) -> bool {
        matches!(self, Self::Float | Self::Double)
    }

    /// Any number.
    pub fn is_numeric(&self) -> bool {
        self.is_approximate() || self.digits().is_some()
    }

    /// TIMESTAMP or TIMESTAMP_LTZ.
    pub fn is_timestamp(&self) -> bool {
        matches!(self, Self::Timestamp(_) | Self::TimestampLtz(_))
    }

    /// A date, a time or a timestamp.
    pub fn is_temporal(&self) -> bool {
        self.is_timestamp() || matches!(self, Self::Date | Self::Time(_))
    }

    /// Either interval type.
    pub fn is_interval(&self) -> bool {
        matches!(self, Self::IntervalMonths | Self::IntervalMillis)
    }

    /// Precision and scale of an exact number.
    pub fn digits(&self) -> Option<(u8, u8)> {
        match self {
            Self::TinyInt => Some((3, 0)),
            Self::SmallInt => Some((5, 0)),
            Self::Int => Some((10, 0)),
            Self::BigInt => Some((19, 0)),
            Self::Decimal(precision, scale) => Some((*precision, *scale)),
            _ => None,
        }
    }

    /// The scale of a DECIMAL, otherwise 0.
    pub fn scale(&self) -> u8 {
        self.digits().map_or(0, |(_, scale)| scale)
    }

    /// Key and value type of a MAP or MULTISET.
    pub fn entry(&self) -> Option<(&Self, &Self)> {
        match self {
            Self::Map(key, value) => Some((key, value)),
            Self::Multiset(element) => Some((element, &Self::Int)),
            _ => None,
        }
    }

    /// Narrows an integer to this type, wrapping around as Java does.
    #[inline]
    pub fn wrap(&self, value: i64) -> i64 {
        match self {
            Self::TinyInt => i64::from(value as i8),
            Self::SmallInt => i64::from(value as i16),
            Self::Int => i64::from(value as i32),
            _ => value,
        }
    }

    /// Rounds to 32 bits if this is FLOAT.
    #[inline]
    pub fn narrow(&self, value: f64) -> f64 {
        if matches!(self, Self::Float) {
            f64::from(value as f32)
        } else {
            value
        }
    }
}

impl fmt::Display for DataType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("NULL"),
            Self::Boolean => f.write_str("BOOLEAN"),
            Self::TinyInt => f.write_str("TINYINT"),
            Self::SmallInt => f.write_str("SMALLINT"),
            Self::Int => f.write_str("INT"),
            Self::BigInt => f.write_str("BIGINT"),
            Self::Float => f.write_str("FLOAT"),
            Self::Double => f.write_str("DOUBLE"),
            Self::Decimal(precision, scale) => write!(f, "DECIMAL({precision}, {scale})"),
            Self::String => f.write_str("STRING"),
            Self::Bytes => f.write_str("BYTES"),
            Self::Date => f.write_str("DATE"),
            Self::Time(precision) => write!(f, "TIME({precision})"),
            Self::Timestamp(precision) => write!(f, "TIMESTAMP({precision})"),
            Self::TimestampLtz(precision) => write!(f, "TIMESTAMP_LTZ({precision})"),
            Self::IntervalMonths => f.write_str("INTERVAL MONTH"),
            Self::IntervalMillis => f.write_str("INTERVAL SECOND"),
            Self::Array(element) => write!(f, "ARRAY<{element}>"),
            Self::Map(key, value) => write!(f, "MAP<{key}, {value}>"),
            Self::Multiset(element) => write!(f, "MULTISET<{element}>"),
            Self::Row(fields) => {
                let fields: Vec<_> = fields
                    .iter()
                    .map(|field| format!("`{}` {}", field.name, field.data_type))
                    .collect();
                write!(f, "ROW<{}>", fields.join(", "))
            }
        }
    }
}
