//! Gives a stored `char(n)`, time, interval, JSON or plain `numeric` the type that the dialect has for it.

use std::sync::Arc;

use chrono_tz::Tz;
use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute;
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::functions::string::expr_fn::rtrim;
use datafusion::logical_expr::{Expr, Operator, cast, lit};
use datafusion::scalar::ScalarValue;
use flow_model::{DataType as T, Field, Scale, SourceType};

use super::cast::Target;
use super::datum::Datum;
use super::planner::literal_text;
use super::text_types::TextType;
use super::type_rules::{INTERVAL, TIME, WHOLE, is_jsonb, with_own_scales};
use crate::{Error, Result, Table, columns};

/// Returns the type of a column that has this source type.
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
        (DataType::Int64, Some(SourceType::Numeric(Scale::Whole))) => WHOLE,
        _ => plain.clone(),
    }
}

pub(super) fn convert_column(column: ArrayRef, to: &DataType) -> Result<ArrayRef> {
    if column.data_type() == to {
        return Ok(column);
    } else if *to == WHOLE {
        return Ok(compute::cast(&column, to)?);
    } else if is_jsonb(to) {
        // The text stays as its database has shown it.
        return Datum::collect(Datum::column(&column)?, to);
    }
    let (target, texts) = (Target::from(to.clone()), Datum::column(&column)?);
    let values = texts.iter().map(|it| target.convert(it, Tz::UTC));
    Datum::collect(values.collect::<Result<_>>()?, to)
}

/// Returns the type of the text of a plain `numeric`, or of arrays of them, if it is one of these.
pub fn numeric_as_text(data_type: &T) -> Option<T> {
    match data_type {
        T::Decimal(38, 20) => Some(T::String),
        T::Array(element) => numeric_as_text(element).map(T::array),
        _ => None,
    }
}

/// Returns the type in which the rows have a plain `numeric`, if that is text.
fn numeric_text(table: &dyn Table, column: usize) -> Option<T> {
    numeric_as_text(&table.fields()[column].data_type)
        .filter(|_| table.source_type(column) == Some(SourceType::Numeric(Scale::InText)))
}

/// Returns the columns as the rows of a table have them.
pub(crate) fn stored_fields(table: &dyn Table) -> Vec<Field> {
    let mut fields = table.fields().to_vec();
    for (at, field) in fields.iter_mut().enumerate() {
        if let Some(text) = numeric_text(table, at) {
            field.data_type = text;
        }
    }
    fields
}

/// Returns the schema that queries see of a table.
pub(crate) fn schema(table: &dyn Table) -> Result<SchemaRef> {
    let declared = columns::batch(table.fields(), &[])?.schema();
    let fields = declared.fields().iter().enumerate().map(|(at, field)| {
        (**field)
            .clone()
            .with_data_type(match numeric_text(table, at).is_some() {
                true => with_own_scales(field.data_type()),
                false => data_type(field.data_type(), table.source_type(at).as_ref()),
            })
    });
    Ok(Arc::new(Schema::new(Vec::from_iter(fields))))
}

/// Converts a table's rows to the same columns of its [`schema`].
pub(crate) fn convert(batch: RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    if batch.schema() == *schema {
        return Ok(batch);
    }
    let (_, columns, rows) = batch.into_parts();
    let columns = columns.into_iter().zip(schema.fields());
    let columns = columns
        .map(|(it, field)| {
            convert_column(it, field.data_type()).map_err(|cause| {
                Error::new(cause.code, format!("column `{}`: {cause}", field.name()))
            })
        })
        .collect::<Result<_>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(
        Arc::clone(schema),
        columns,
        &options,
    )?)
}

fn as_integer(expr: &Expr) -> Option<Expr> {
    match expr.as_literal()? {
        ScalarValue::Decimal128(Some(digits), _, 0) => i64::try_from(*digits).ok().map(lit),
        _ => None,
    }
}

/// Returns a filter for rows that have integers in each column that `is_whole`. Such a column is compared
/// with whole constants directly, so that a table can find its keys.
fn with_integers(filter: Expr, is_whole: &dyn Fn(&Expr) -> bool) -> Option<Expr> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let rewritten = filter.transform_down(|mut expr| {
        if let Expr::BinaryExpr(test) = &mut expr
            && is_whole(&test.left)
            && matches!(test.op, Eq | NotEq | Lt | LtEq | Gt | GtEq)
            && let Some(integer) = as_integer(&test.right)
        {
            *test.right = integer;
        } else if let Expr::InList(test) = &mut expr
            && is_whole(&test.expr)
            && let Some(list) = test.list.iter().map(as_integer).collect::<Option<_>>()
        {
            test.list = list;
        } else if is_whole(&expr) {
            expr = cast(expr, WHOLE);
        } else {
            return Ok(Transformed::no(expr));
        }
        Ok(Transformed::new(expr, true, TreeNodeRecursion::Jump))
    });
    Some(rewritten.ok()?.data)
}

/// Returns a filter in a form that holds for the table's own rows, if there is one.
pub(crate) fn plain_filter(table: &dyn Table, filter: &Expr) -> Option<Expr> {
    let index = |name: &str| table.fields().iter().position(|it| it.name == name);
    let is_converted = |at: usize| {
        let own = &table.fields()[at].data_type;
        let converts = |it: SourceType| {
            it.tagged(own) != *own && data_type(&DataType::Utf8, Some(&it)) != DataType::Utf8
        };
        numeric_text(table, at).is_some() || table.source_type(at).is_some_and(converts)
    };
    let mut used = filter.column_refs().into_iter();
    if !used.any(|it| index(&it.name).is_some_and(is_converted)) {
        let source = |it: &Expr| table.source_type(index(&it.try_as_col()?.name)?);
        return with_integers(filter.clone(), &|it| {
            source(it) == Some(SourceType::Numeric(Scale::Whole))
        });
    }
    // This lets a table find a row by a key of the type `char(n)`.
    if let Expr::BinaryExpr(test) = filter
        && let (Expr::ScalarFunction(key), Operator::Eq) = (&*test.left, test.op)
        && key.name() == Target::from(DataType::Utf8).call_name()
        && let [stored @ Expr::Column(column)] = &key.args[..]
        && let SourceType::Padded(length) = table.source_type(index(&column.name)?)?
    {
        let text = literal_text(&test.right)?;
        let Some(length) = length else {
            // Any number of blanks may follow, and `!` is the character after the blank.
            let above = stored.clone().gt_eq(lit(text));
            let below = stored.clone().lt(lit(format!("{text}!")));
            return Some(
                above
                    .and(below)
                    .and(rtrim(vec![stored.clone()]).eq(lit(text))),
            );
        };
        let blanks = " ".repeat((length as usize).saturating_sub(text.chars().count()));
        return Some(stored.clone().eq(lit(text.to_owned() + &blanks)));
    }
    None
}
