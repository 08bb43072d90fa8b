//! Gives the text of a captured `char(n)`, time, interval or JSON the type that the dialect has for it.

use std::sync::Arc;

use chrono_tz::Tz;
use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::logical_expr::{Expr, Operator, lit};
use flow_model::SourceType;

use super::cast::Target;
use super::datum::Datum;
use super::planner::literal_text;
use super::text_types::TextType;
use super::type_rules::{INTERVAL, TIME};
use crate::{Result, Table};

/// Returns the type of a column of text, or of arrays of text, that has this source type.
pub(super) fn data_type(plain: &DataType, source: Option<&SourceType>) -> DataType {
    match (plain, source) {
        (DataType::List(element), Some(_)) => {
            DataType::new_list(data_type(element.data_type(), source), true)
        }
        (DataType::Utf8, Some(SourceType::Padded(_))) => TextType::Padded.data_type(),
        (DataType::Utf8, Some(SourceType::Json)) => TextType::Json.data_type(),
        (DataType::Utf8, Some(SourceType::Jsonb)) => TextType::Jsonb.data_type(),
        (DataType::Utf8, Some(SourceType::Interval)) => INTERVAL,
        (DataType::Utf8, Some(SourceType::Time)) => TIME,
        _ => plain.clone(),
    }
}

pub(super) fn convert_column(column: ArrayRef, to: &DataType) -> Result<ArrayRef> {
    if column.data_type() == to {
        return Ok(column);
    }
    let (target, texts) = (Target::from(to.clone()), Datum::column(&column)?);
    let values = texts.iter().map(|it| target.convert(it, Tz::UTC));
    Datum::collect(values.collect::<Result<_>>()?, to)
}

/// Returns the schema that queries see of a table whose rows have the `plain` one.
pub(crate) fn schema(table: &dyn Table, plain: &Schema) -> SchemaRef {
    let fields = plain.fields().iter().enumerate().map(|(at, field)| {
        (**field)
            .clone()
            .with_data_type(data_type(field.data_type(), table.source_type(at).as_ref()))
    });
    Arc::new(Schema::new(Vec::from_iter(fields)))
}

/// Converts a table's rows to the same columns of its [`schema`].
pub(crate) fn convert(batch: RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    if batch.schema() == *schema {
        return Ok(batch);
    }
    let (_, columns, rows) = batch.into_parts();
    let columns = columns.into_iter().zip(schema.fields());
    let columns = columns
        .map(|(it, field)| convert_column(it, field.data_type()))
        .collect::<Result<_>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(
        Arc::clone(schema),
        columns,
        &options,
    )?)
}

/// Returns a filter in a form that holds for the table's own rows, if there is one.
pub(crate) fn plain_filter(table: &dyn Table, filter: &Expr) -> Option<Expr> {
    let source =
        |name: &str| table.source_type(table.fields().iter().position(|it| it.name == name)?);
    let is_converted = |it| data_type(&DataType::Utf8, Some(&it)) != DataType::Utf8;
    if !filter
        .column_refs()
        .iter()
        .any(|it| source(&it.name).is_some_and(is_converted))
    {
        return Some(filter.clone());
    }
    // This lets a table find a row by a key of the type `char(n)`.
    if let Expr::BinaryExpr(test) = filter
        && let (Expr::ScalarFunction(key), Operator::Eq) = (&*test.left, test.op)
        && key.name() == Target::from(DataType::Utf8).call_name()
        && let [Expr::Column(column)] = &key.args[..]
        && let SourceType::Padded(Some(length)) = source(&column.name)?
    {
        let text = literal_text(&test.right)?;
        let blanks = " ".repeat((length as usize).saturating_sub(text.chars().count()));
        return Some(key.args[0].clone().eq(lit(text.to_owned() + &blanks)));
    }
    None
}
