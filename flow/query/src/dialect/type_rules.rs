//! Arrow's types, grouped as PostgreSQL's operators see them.
//!
//! In PostgreSQL each `numeric` value has its own scale, and in Arrow each column. Where the scale
//! depends on the value, the column is one of two kinds. If the largest scale is known and small,
//! it is a decimal with room for 45 digits before the point and 29 after it, and two further digits
//! hold the value's scale. The precision of such a type does not count digits: it tells that
//! largest scale. Any other is [`UNCONSTRAINED`].

use datafusion::arrow::datatypes::{DataType, IntervalUnit, TimeUnit};

use super::text_types::TextType;
use crate::columns::ZONE;

/// The digits that a decimal column of a variable scale keeps before and after the point.
pub(super) const WHOLE_MAX: i64 = 45;
pub(super) const SCALE_MAX: i64 = 29;
/// It only marks the type, and wins when DataFusion looks for a common one.
const VARIABLE_SCALE: i8 = 46;
/// The precision of such a column if all its values are whole.
const WHOLE_PRECISION: i64 = 47;
/// A `numeric` whose values can have any scale, as bytes that sort as the numbers do. No table has
/// this type.
pub(crate) const UNCONSTRAINED: DataType = DataType::LargeBinary;
/// A whole `numeric` that comes from integers. It is the type of DataFusion's sum of [`SUMMAND`].
pub(super) const WHOLE: DataType = DataType::Decimal128(29, 0);
pub(super) const SUMMAND: DataType = DataType::Decimal128(19, 0);
pub(super) const TIME: DataType = DataType::Time64(TimeUnit::Nanosecond);
pub(super) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

/// A group of types that operators treat alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    Null,
    Bool,
    Int,
    Numeric,
    Float,
    Text,
    /// `char(n)`, whose blanks at the end are shown but not compared.
    Padded,
    Json,
    Date,
    Timestamp,
    Time,
    Interval,
    /// As a parameter, it takes any type.
    Other,
}

impl Class {
    pub(super) fn of(data_type: &DataType) -> Self {
        use DataType as T;
        match data_type {
            T::Null => Self::Null,
            T::Boolean => Self::Bool,
            T::Utf8 | T::LargeUtf8 | T::Utf8View => Self::Text,
            T::Date32 | T::Date64 => Self::Date,
            T::Timestamp(..) => Self::Timestamp,
            T::Time32(_) | T::Time64(_) => Self::Time,
            T::Interval(_) | T::Duration(_) => Self::Interval,
            _ if data_type.is_integer() => Self::Int,
            _ if data_type.is_floating() => Self::Float,
            _ if data_type.is_numeric() || *data_type == UNCONSTRAINED => Self::Numeric,
            _ => match TextType::of(data_type) {
                Some(TextType::Padded) => Self::Padded,
                Some(TextType::Json | TextType::Jsonb) => Self::Json,
                None => Self::Other,
            },
        }
    }

    /// Whether PostgreSQL converts it to `other` without being asked. It would not for `json`.
    pub(super) fn converts_to(self, other: Self) -> bool {
        self == other
            || matches!(
                (self, other),
                (Self::Null, _)
                    | (_, Self::Other)
                    | (Self::Int, Self::Numeric | Self::Float)
                    | (Self::Numeric, Self::Float)
                    | (Self::Padded | Self::Json, Self::Text)
                    | (Self::Date, Self::Timestamp)
            )
    }

    /// The type of a parameter or a quoted literal that is used as this class.
    pub(super) fn default_type(self) -> DataType {
        match self {
            Self::Bool => DataType::Boolean,
            Self::Int => DataType::Int64,
            Self::Numeric => UNCONSTRAINED,
            Self::Float => DataType::Float64,
            Self::Padded => TextType::Padded.data_type(),
            Self::Json => TextType::Json.data_type(),
            Self::Date => DataType::Date32,
            Self::Timestamp => timestamp(true),
            Self::Time => TIME,
            Self::Interval => INTERVAL,
            Self::Null | Self::Text | Self::Other => DataType::Utf8,
        }
    }
}

pub(super) fn timestamp(has_zone: bool) -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, has_zone.then(|| ZONE.into()))
}

pub(super) fn has_zone(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Timestamp(_, Some(_)))
}

pub(super) fn is_jsonb(data_type: &DataType) -> bool {
    TextType::of(data_type) == Some(TextType::Jsonb)
}

pub(super) fn has_variable_scale(data_type: &DataType) -> bool {
    matches!(
        *data_type,
        DataType::Decimal256(_, VARIABLE_SCALE) | UNCONSTRAINED
    )
}

/// Whether it or a part of it is of a kind.
pub(super) fn contains(data_type: &DataType, is_of_kind: fn(&DataType) -> bool) -> bool {
    match data_type {
        _ if is_of_kind(data_type) => true,
        DataType::List(element) => contains(element.data_type(), is_of_kind),
        DataType::Struct(fields) => fields.iter().any(|it| contains(it.data_type(), is_of_kind)),
        _ => false,
    }
}

/// Whether its values are in a form of the dialect, with which DataFusion cannot compute.
pub(super) fn is_encoded(data_type: &DataType) -> bool {
    has_variable_scale(data_type) || TextType::of(data_type).is_some()
}

/// Whether DataFusion would rank its values wrongly, and the dialect can: an interval, or an array
/// of one dimension, in which NULL is the greatest element.
pub(super) fn has_own_order(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(element) => Class::of(element.data_type()) != Class::Other,
        other => Class::of(other) == Class::Interval,
    }
}

/// The type of the elements of an array, or else the type itself.
pub(super) fn element_type(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::List(element) => element.data_type(),
        other => other,
    }
}

/// The type for numbers of different scales up to this one.
pub(super) fn variable(scale: i64) -> DataType {
    match scale {
        ..=SCALE_MAX => DataType::Decimal256((WHOLE_PRECISION + scale) as u8, VARIABLE_SCALE),
        _ => UNCONSTRAINED,
    }
}

/// The type in which each of these exact numbers, or of the elements of these arrays, has its own scale.
pub(super) fn with_own_scales(data_type: &DataType) -> DataType {
    match data_type {
        DataType::List(element) => DataType::new_list(with_own_scales(element.data_type()), true),
        number => variable(digits(number).1),
    }
}

/// The digits of an exact number before and after its point.
pub(super) fn digits(data_type: &DataType) -> (i64, i64) {
    use DataType as T;
    match *data_type {
        // It can have more, but the types that follow from it should not be needlessly wide.
        UNCONSTRAINED => (WHOLE_MAX - 1, 76),
        T::Decimal256(precision, VARIABLE_SCALE) => {
            (WHOLE_MAX - 1, i64::from(precision) - WHOLE_PRECISION)
        }
        T::Decimal32(precision, scale)
        | T::Decimal64(precision, scale)
        | T::Decimal128(precision, scale)
        | T::Decimal256(precision, scale) => {
            (i64::from(precision) - i64::from(scale), scale.max(0).into())
        }
        T::Null | T::Int8 | T::UInt8 | T::Int16 => (5, 0),
        T::UInt16 | T::Int32 => (10, 0),
        _ => (19, 0),
    }
}

/// The type for numbers with these digits. A value that exceeds it is an error.
pub(super) fn decimal(whole: i64, scale: i64) -> DataType {
    match (whole.max(1) + scale, scale) {
        (_, 39..) => UNCONSTRAINED,
        (precision @ ..=38, _) => DataType::Decimal128(precision as u8, scale as i8),
        (precision, _) => DataType::Decimal256(precision.min(76) as u8, scale as i8),
    }
}

/// The type of a result with these digits, whose scale varies if that of an operand does.
pub(super) fn computed(operands: &[DataType], whole: i64, scale: i64) -> DataType {
    match operands.iter().any(has_variable_scale) {
        true => variable(scale),
        false => decimal(whole, scale),
    }
}

/// The type that holds all values of these exact numbers.
pub(super) fn common_numeric(types: &[DataType]) -> DataType {
    let (whole, scale) = types
        .iter()
        .map(digits)
        .fold((1, 0), |a, b| (a.0.max(b.0), a.1.max(b.1)));
    computed(types, whole, scale)
}

/// The widest of these integer types.
pub(super) fn common_integer(types: &[DataType]) -> DataType {
    match types.iter().map(|it| digits(it).0).max() {
        Some(..=5) => DataType::Int16,
        Some(..=10) => DataType::Int32,
        _ => DataType::Int64,
    }
}

/// As [`portable_type`], for a client that prints text. There a decimal keeps its own scale, and
/// a `jsonb` is no string.
pub(crate) fn printed_type(data_type: &DataType) -> Option<DataType> {
    match element_type(data_type) {
        _ if is_jsonb(data_type) => None,
        DataType::Decimal256(_, VARIABLE_SCALE) => None,
        _ => portable_type(data_type),
    }
}

/// What a computed column is for clients other than PostgreSQL's, which expect a sum of integers to
/// be an integer and read neither decimals of 256 bits nor the forms of the dialect.
pub(crate) fn portable_type(data_type: &DataType) -> Option<DataType> {
    match data_type {
        _ if *data_type == UNCONSTRAINED => Some(DataType::Float64),
        _ if has_variable_scale(data_type) => {
            Some(DataType::Decimal128(38, digits(data_type).1 as i8))
        }
        DataType::List(element) => {
            portable_type(element.data_type()).map(|it| DataType::new_list(it, true))
        }
        _ if TextType::of(data_type).is_some() => Some(DataType::Utf8),
        _ if *data_type == WHOLE => Some(DataType::Int64),
        DataType::Decimal256(_, scale) => Some(DataType::Decimal128(38, *scale)),
        _ => None,
    }
}
