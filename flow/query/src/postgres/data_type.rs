//! Arrow's types as PostgreSQL's, and back.

use datafusion::arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use postgres_types::{Kind, Type};

use crate::columns::ZONE;
use crate::dialect::{TextType, UNCONSTRAINED};

/// PostgreSQL counts from 2000, and Arrow from 1970.
pub(super) const EPOCH_DAYS: i32 = 10_957;
pub(crate) const EPOCH_MICROS: i64 = EPOCH_DAYS as i64 * 86_400_000_000;

const ARRAYS: [Type; 16] = [
    Type::JSONB_ARRAY,
    Type::BOOL_ARRAY,
    Type::INT2_ARRAY,
    Type::INT4_ARRAY,
    Type::INT8_ARRAY,
    Type::FLOAT4_ARRAY,
    Type::FLOAT8_ARRAY,
    Type::NUMERIC_ARRAY,
    Type::TEXT_ARRAY,
    Type::BPCHAR_ARRAY,
    Type::BYTEA_ARRAY,
    Type::DATE_ARRAY,
    Type::TIME_ARRAY,
    Type::TIMESTAMP_ARRAY,
    Type::TIMESTAMPTZ_ARRAY,
    Type::INTERVAL_ARRAY,
];

/// Rows, maps and nested arrays are JSON.
pub(crate) fn postgres_type(data_type: &DataType) -> Type {
    match data_type {
        DataType::Boolean => Type::BOOL,
        DataType::Int8 | DataType::UInt8 | DataType::Int16 => Type::INT2,
        DataType::UInt16 | DataType::Int32 => Type::INT4,
        DataType::UInt32 | DataType::Int64 | DataType::UInt64 => Type::INT8,
        DataType::Float16 | DataType::Float32 => Type::FLOAT4,
        DataType::Float64 => Type::FLOAT8,
        decimal if decimal.is_numeric() || *decimal == UNCONSTRAINED => Type::NUMERIC,
        DataType::Binary | DataType::BinaryView => Type::BYTEA,
        DataType::Date32 | DataType::Date64 => Type::DATE,
        DataType::Time32(_) | DataType::Time64(_) => Type::TIME,
        DataType::Timestamp(_, None) => Type::TIMESTAMP,
        DataType::Timestamp(..) => Type::TIMESTAMPTZ,
        DataType::Interval(_) | DataType::Duration(_) => Type::INTERVAL,
        _ if TextType::of(data_type) == Some(TextType::Padded) => Type::BPCHAR,
        DataType::List(element) if TextType::of(element.data_type()) == Some(TextType::Json) => {
            Type::JSON_ARRAY
        }
        DataType::List(element) => {
            let kind = Kind::Array(postgres_type(element.data_type()));
            ARRAYS
                .into_iter()
                .find(|array| *array.kind() == kind)
                .unwrap_or(Type::JSON)
        }
        own if TextType::of(own) == Some(TextType::Jsonb) => Type::JSONB,
        DataType::Struct(_) | DataType::Map(..) => Type::JSON,
        _ => Type::TEXT,
    }
}

pub(super) fn arrow_type(postgres: &Type) -> DataType {
    if let Kind::Array(element) = postgres.kind() {
        return DataType::new_list(arrow_type(element), true);
    }
    match *postgres {
        Type::BOOL => DataType::Boolean,
        Type::INT2 => DataType::Int16,
        Type::INT4 => DataType::Int32,
        Type::INT8 | Type::OID => DataType::Int64,
        Type::FLOAT4 => DataType::Float32,
        Type::FLOAT8 => DataType::Float64,
        Type::NUMERIC => DataType::Decimal128(38, 18),
        Type::BYTEA => DataType::Binary,
        Type::DATE => DataType::Date32,
        Type::TIME => DataType::Time64(TimeUnit::Nanosecond),
        Type::TIMESTAMP => DataType::Timestamp(TimeUnit::Microsecond, None),
        Type::TIMESTAMPTZ => DataType::Timestamp(TimeUnit::Microsecond, Some(ZONE.into())),
        Type::INTERVAL => DataType::Interval(IntervalUnit::MonthDayNano),
        _ => DataType::Utf8,
    }
}

pub(crate) fn sql_name(postgres: &Type) -> String {
    if let Kind::Array(element) = postgres.kind() {
        return sql_name(element) + "[]";
    }
    String::from(match *postgres {
        Type::BOOL => "boolean",
        Type::INT2 => "smallint",
        Type::INT4 => "integer",
        Type::INT8 => "bigint",
        Type::FLOAT4 => "real",
        Type::FLOAT8 => "double precision",
        Type::VARCHAR => "character varying",
        Type::BPCHAR => "character",
        Type::TIMETZ => "time with time zone",
        Type::TIME => "time without time zone",
        Type::TIMESTAMP => "timestamp without time zone",
        Type::TIMESTAMPTZ => "timestamp with time zone",
        _ => postgres.name(),
    })
}
