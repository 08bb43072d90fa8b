//! Results in PostgreSQL's text and binary forms.

use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{self as arrow, ArrowPrimitiveType, Schema};
use datafusion::execution::SendableRecordBatchStream;
use flow_model::infinity;
use flow_model::time::DAY_MS;
use futures::{StreamExt, TryStreamExt, stream};
use pgwire::api::portal::Format;
use pgwire::api::results::{FieldFormat, FieldInfo, QueryResponse};
use pgwire::error::PgWireResult;
use pgwire::messages::data::DataRow;
use postgres_types::{Kind, Type};

use super::data_type::{EPOCH_DAYS, EPOCH_MICROS, arrow_type, postgres_type};
use super::numeric;
use crate::dialect::Datum;
use crate::error::code;
use crate::result_names::shown;
use crate::text::{is_null, text};
use crate::{Error, Result};

pub(super) fn formats(format: &Format, count: usize) -> Result<Vec<FieldFormat>> {
    if matches!(format, Format::Individual(codes) if codes.len() != count) {
        return Err(Error::new(
            code::PROTOCOL,
            format!("expected {count} format codes"),
        ));
    }
    Ok((0..count).map(|index| format.format_for(index)).collect())
}

pub(super) fn fields(schema: &Schema, format: &Format) -> Result<Vec<FieldInfo>> {
    let fields = schema
        .fields()
        .iter()
        .zip(formats(format, schema.fields().len())?);
    Ok(fields
        .map(|(field, format)| {
            FieldInfo::new(
                shown(field.name()).replace('\0', "\\0"),
                None,
                None,
                postgres_type(field.data_type()),
                format,
            )
        })
        .collect())
}

pub(super) fn response(
    fields: Vec<FieldInfo>,
    batches: SendableRecordBatchStream,
) -> QueryResponse {
    let header = Arc::new(fields.clone());
    let encoded = batches.map(move |batch| {
        let rows = rows(&fields, &batch.map_err(Error::from)?)?;
        PgWireResult::Ok(stream::iter(rows).map(Ok))
    });
    QueryResponse::new(header, encoded.try_flatten())
}

fn rows(fields: &[FieldInfo], batch: &RecordBatch) -> Result<Vec<DataRow>> {
    let mut rows = vec![BytesMut::new(); batch.num_rows()];
    for (field, column) in fields.iter().zip(batch.columns()) {
        let column = normalize(field.datatype(), column)?;
        for (row, out) in rows.iter_mut().enumerate() {
            write(out, field.datatype(), field.format(), &column, row)?;
        }
    }
    Ok(rows
        .into_iter()
        .map(|row| DataRow::new(row, fields.len() as i16))
        .collect())
}

/// An instant keeps the zone of its session.
fn normal_type(postgres: &Type, own: &arrow::DataType) -> arrow::DataType {
    match *postgres {
        Type::TIMESTAMPTZ | Type::TIMESTAMPTZ_ARRAY => own.clone(),
        _ => arrow_type(postgres),
    }
}

/// Casts a column to the one Arrow type from which its PostgreSQL type is written.
fn normalize(postgres: &Type, column: &ArrayRef) -> Result<ArrayRef> {
    if matches!(
        *postgres,
        Type::TEXT
            | Type::BPCHAR
            | Type::BPCHAR_ARRAY
            | Type::JSON
            | Type::JSON_ARRAY
            | Type::JSONB
            | Type::JSONB_ARRAY
            | Type::NUMERIC
            | Type::NUMERIC_ARRAY
    ) {
        return Ok(Arc::clone(column));
    }
    Ok(cast_with_options(
        column,
        &normal_type(postgres, column.data_type()),
        &CastOptions {
            safe: false,
            ..CastOptions::default()
        },
    )?)
}

/// Writes a value behind its length, which is -1 for NULL.
fn write(
    out: &mut BytesMut,
    postgres: &Type,
    format: FieldFormat,
    column: &dyn Array,
    row: usize,
) -> Result<()> {
    out.put_i32(-1);
    let start = out.len();
    match format {
        _ if is_null(column, row) => return Ok(()),
        FieldFormat::Text => out.put_slice(text_form(postgres, column, row)?.as_bytes()),
        FieldFormat::Binary => write_binary(out, postgres, column, row)?,
    }
    let length = (out.len() - start) as i32;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

fn value<T: ArrowPrimitiveType>(column: &dyn Array, row: usize) -> T::Native {
    column.as_primitive::<T>().value(row)
}

pub(crate) fn text_form(postgres: &Type, column: &dyn Array, row: usize) -> Result<String> {
    if let Kind::Array(element) = postgres.kind() {
        let list = column.as_list::<i32>().value(row);
        let items = (0..list.len()).map(|index| match is_null(&list, index) {
            true => Ok("NULL".to_owned()),
            false => text_form(element, &list, index).map(quote_element),
        });
        return Ok(format!(
            "{{{}}}",
            items.collect::<Result<Vec<_>>>()?.join(",")
        ));
    }
    Ok(match *postgres {
        Type::TEXT | Type::JSON | Type::BYTEA => text(column, row)?.unwrap_or_default(),
        _ => Datum::column(&column.slice(row, 1))?[0].to_text()?,
    })
}

fn quote_element(text: String) -> String {
    if text.is_empty()
        || text.eq_ignore_ascii_case("NULL")
        || text.contains(|c: char| c.is_whitespace() || "{},\"\\".contains(c))
    {
        format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
    } else {
        text
    }
}

fn write_binary(out: &mut BytesMut, postgres: &Type, column: &dyn Array, row: usize) -> Result<()> {
    if let Kind::Array(element) = postgres.kind() {
        let list = column.as_list::<i32>().value(row);
        let (dimensions, has_nulls, lower_bound) =
            (i32::from(!list.is_empty()), list.null_count() > 0, 1);
        out.put_i32(dimensions);
        out.put_i32(has_nulls.into());
        out.put_u32(element.oid());
        if dimensions > 0 {
            out.put_i32(list.len() as i32);
            out.put_i32(lower_bound);
        }
        return (0..list.len())
            .try_for_each(|index| write(out, element, FieldFormat::Binary, &list, index));
    }
    match *postgres {
        // The first byte is the version of the format.
        Type::JSONB => {
            out.put_slice(format!("\x01{}", text_form(postgres, column, row)?).as_bytes())
        }
        Type::BOOL => out.put_u8(column.as_boolean().value(row).into()),
        Type::INT2 => out.put_i16(value::<arrow::Int16Type>(column, row)),
        Type::INT4 => out.put_i32(value::<arrow::Int32Type>(column, row)),
        Type::INT8 => out.put_i64(value::<arrow::Int64Type>(column, row)),
        Type::FLOAT4 => out.put_f32(value::<arrow::Float32Type>(column, row)),
        Type::FLOAT8 => out.put_f64(value::<arrow::Float64Type>(column, row)),
        Type::NUMERIC => numeric::write(out, &text_form(postgres, column, row)?),
        Type::BYTEA => out.put_slice(column.as_binary::<i32>().value(row)),
        Type::DATE => out.put_i32(match value::<arrow::Date32Type>(column, row) {
            days if infinity::name(days.into()).is_some() => days.saturating_mul(i32::MAX),
            days => days.saturating_sub(EPOCH_DAYS),
        }),
        Type::TIME => out.put_i64(value::<arrow::Time64NanosecondType>(column, row) / 1000),
        Type::TIMESTAMP | Type::TIMESTAMPTZ => out.put_i64(
            match value::<arrow::TimestampMicrosecondType>(column, row) {
                micros if infinity::name(micros / 1000 / DAY_MS).is_some() => {
                    micros.saturating_mul(i64::MAX)
                }
                micros => micros.saturating_sub(EPOCH_MICROS),
            },
        ),
        Type::INTERVAL => {
            let interval = value::<arrow::IntervalMonthDayNanoType>(column, row);
            out.put_i64(interval.nanoseconds / 1000);
            out.put_i32(interval.days);
            out.put_i32(interval.months);
        }
        _ => out.put_slice(text_form(postgres, column, row)?.as_bytes()),
    }
    Ok(())
}
