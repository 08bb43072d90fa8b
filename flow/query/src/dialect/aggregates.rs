//! Sums, statistics and percentiles as DataFusion's aggregate functions.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Float64Array};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Float64Type};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::error::Result;
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility,
};
use datafusion::scalar::ScalarValue;

use super::arithmetic::extreme;
use super::call::no_overload;
use super::datum::Datum;
use super::moments::Moments;
use super::type_rules::{Class, UNCONSTRAINED, has_variable_scale};
use super::{invalid, unsupported};

const PREFIX: &str = "dialect_";
pub(super) const OF_ONE: [&str; 4] = ["var_pop", "var_samp", "stddev_pop", "stddev_samp"];
#[rustfmt::skip]
pub(super) const OF_TWO: [&str; 11] = [
    "corr", "covar_pop", "covar_samp", "regr_avgx", "regr_avgy", "regr_intercept", "regr_r2",
    "regr_slope", "regr_sxx", "regr_sxy", "regr_syy",
];
/// The sum of an average has double precision even for `real`.
const OTHERS: [&str; 3] = ["total", "wide_total", "percentile"];

fn function(name: &'static str) -> Arc<AggregateUDF> {
    let count = match name {
        "percentile" => 3,
        _ => 1 + usize::from(OF_TWO.contains(&name)),
    };
    Arc::new(AggregateUDF::new_from_impl(Aggregate {
        name: format!("{PREFIX}{name}"),
        short_name: name,
        signature: Signature::any(count, Volatility::Immutable),
    }))
}

pub(super) fn functions() -> impl Iterator<Item = Arc<AggregateUDF>> {
    OF_ONE.into_iter().chain(OF_TWO).chain(OTHERS).map(function)
}

/// `min` or `max` in the order of the dialect.
pub(super) fn in_own_order(name: &str) -> Option<Arc<AggregateUDF>> {
    let known = ["min", "max"].into_iter().find(|it| *it == name);
    known.map(function)
}

/// One of PostgreSQL's aggregate functions, as DataFusion calls it.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Aggregate {
    name: String,
    short_name: &'static str,
    signature: Signature,
}

impl Aggregate {
    fn is_sum(&self) -> bool {
        self.short_name.ends_with("total")
    }

    /// How the value that `min` or `max` looks for compares with the others.
    fn wanted(&self) -> Option<Ordering> {
        match self.short_name {
            "min" => Some(Ordering::Less),
            "max" => Some(Ordering::Greater),
            _ => None,
        }
    }

    fn extreme(&self, call: &AccumulatorArgs<'_>, slides: bool) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(Extreme {
            wanted: self.wanted()?,
            values: Vec::new(),
            slides,
            result: call.return_field.data_type().clone(),
        }))
    }

    /// Whether DataFusion's much faster sum gives the same result.
    fn is_plain_sum(&self, argument: &DataType) -> bool {
        self.is_sum() && *argument != DataType::Float32 && !has_variable_scale(argument)
    }

    fn statistic(&self, call: &AccumulatorArgs<'_>, keeps_rows: bool) -> Box<dyn Accumulator> {
        let result = call.return_field.data_type().clone();
        Box::new(Statistic {
            name: self.short_name,
            moments: Moments::new(!result.is_floating(), result == DataType::Float32),
            rows: keeps_rows.then(VecDeque::new),
            is_distinct: call.is_distinct,
            argument: call.expr_fields[0].data_type().clone(),
            result,
        })
    }
}

impl AggregateUDFImpl for Aggregate {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let is_number = |it: &DataType| Class::of(it).converts_to(Class::Float);
        Ok(match &types[0] {
            first if self.is_plain_sum(first) => sum_udaf().return_type(types)?,
            DataType::Float32 if self.short_name == "wide_total" => DataType::Float64,
            first if self.is_sum() || self.wanted().is_some() => first.clone(),
            _ if !types.iter().all(is_number) => {
                return Err(no_overload(self.short_name, types).into());
            }
            first if first.is_floating() || types.len() > 1 => DataType::Float64,
            _ => UNCONSTRAINED,
        })
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if self.is_plain_sum(call.expr_fields[0].data_type()) {
            sum_udaf().accumulator(call)
        } else if let Some(extreme) = self.extreme(&call, false) {
            Ok(extreme)
        } else if call.is_distinct && call.exprs.len() > 1 {
            Err(unsupported(format!("DISTINCT in {}", self.short_name)).into())
        } else if self.short_name == "percentile" {
            Ok(Box::new(Percentile::default()))
        } else {
            Ok(self.statistic(&call, call.is_distinct))
        }
    }

    /// Only exact sums can subtract what leaves a frame. The others start over for each row.
    fn create_sliding_accumulator(
        &self,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        let argument = call.expr_fields[0].data_type();
        if self.is_plain_sum(argument) && !argument.is_floating() {
            sum_udaf().create_sliding_accumulator(call)
        } else if let Some(extreme) = self.extreme(&call, true) {
            Ok(extreme)
        } else if self.short_name == "percentile" {
            Ok(Box::new(Percentile::default()))
        } else {
            Ok(self.statistic(&call, true))
        }
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let argument = call.input_fields[0].data_type();
        if self.is_plain_sum(argument) {
            return sum_udaf().state_fields(call);
        }
        let state = match self.short_name {
            "percentile" => DataType::new_list(DataType::Float64, true),
            "min" | "max" => argument.clone(),
            _ if call.is_distinct => DataType::new_list(argument.clone(), true),
            _ => DataType::Utf8,
        };
        let name = format!("{}[state]", call.name);
        Ok(vec![Arc::new(Field::new(name, state, true))])
    }

    fn groups_accumulator_supported(&self, call: AccumulatorArgs<'_>) -> bool {
        self.is_plain_sum(call.expr_fields[0].data_type())
            && sum_udaf().groups_accumulator_supported(call)
    }

    fn create_groups_accumulator(
        &self,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        sum_udaf().create_groups_accumulator(call)
    }
}

fn rows_of(columns: &[ArrayRef]) -> crate::Result<Vec<Vec<Datum>>> {
    let mut rows = vec![Vec::new(); columns[0].len()];
    for column in columns {
        for (row, value) in rows.iter_mut().zip(Datum::column(column)?) {
            row.push(value);
        }
    }
    Ok(rows)
}

fn list_of(values: ArrayRef) -> Vec<ScalarValue> {
    vec![SingleRowListArrayBuilder::new(values).build_list_scalar()]
}

/// The accumulator of a sum or a statistical aggregate.
#[derive(Debug)]
struct Statistic {
    name: &'static str,
    moments: Moments,
    /// The rows of a moving frame or of `DISTINCT`. They are not in `moments`.
    rows: Option<VecDeque<Vec<Datum>>>,
    is_distinct: bool,
    argument: DataType,
    result: DataType,
}

impl Accumulator for Statistic {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        for row in rows_of(columns)? {
            match &mut self.rows {
                Some(rows) => rows.push_back(row),
                None => self.moments.add(&row)?,
            }
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.rows.is_some()
    }

    fn retract_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        if let Some(rows) = &mut self.rows {
            rows.drain(..columns[0].len().min(rows.len()));
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let mut rows = Vec::from_iter(self.rows.iter().flatten());
        if self.is_distinct {
            let order = |a: &[Datum], b: &[Datum]| a[0].compare(&b[0]).unwrap_or(Ordering::Equal);
            rows.sort_by(|a, b| order(a, b));
            rows.dedup_by(|a, b| order(a, b).is_eq());
        }
        let mut moments = self.moments.clone();
        rows.into_iter().try_for_each(|row| moments.add(row))?;
        let result = Datum::collect(vec![moments.evaluate(self.name)?], &self.result)?;
        ScalarValue::try_from_array(&result, 0)
    }

    fn size(&self) -> usize {
        let row_bytes = size_of::<Vec<Datum>>() + 4 * size_of::<Datum>();
        size_of::<Self>() + self.rows.as_ref().map_or(0, VecDeque::len) * row_bytes
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let Some(rows) = &self.rows else {
            return Ok(vec![self.moments.to_text().into()]);
        };
        let values = rows.iter().map(|row| row[0].clone()).collect();
        Ok(list_of(Datum::collect(values, &self.argument)?))
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        if let Some(lists) = states[0].as_list_opt::<i32>() {
            return (lists.iter().flatten()).try_for_each(|values| self.update_batch(&[values]));
        }
        let mut texts = states[0].as_string::<i32>().iter().flatten();
        Ok(texts.try_for_each(|text| self.moments.merge(text))?)
    }
}

/// The accumulator of `min` or `max`.
#[derive(Debug)]
struct Extreme {
    wanted: Ordering,
    /// The values of a moving frame, or else only the best one. The latest is first, and wins a
    /// tie.
    values: Vec<Datum>,
    slides: bool,
    result: DataType,
}

impl Accumulator for Extreme {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let latest = Datum::column(&columns[0])?.into_iter().rev();
        self.values.splice(..0, latest);
        if !self.slides {
            self.values = vec![extreme(&self.values, self.wanted)?];
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.slides
    }

    fn retract_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let remaining = self.values.len().saturating_sub(columns[0].len());
        self.values.truncate(remaining);
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let best = extreme(&self.values, self.wanted)?;
        ScalarValue::try_from_array(&Datum::collect(vec![best], &self.result)?, 0)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.values.capacity() * size_of::<Datum>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}

/// Its arguments are the value, the fraction, and 1 or -1 for the direction of the order.
#[derive(Debug, Default)]
struct Percentile {
    values: Vec<f64>,
    fraction: f64,
    direction: f64,
}

impl Accumulator for Percentile {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        for row in rows_of(columns)? {
            if !row.iter().any(Datum::is_null) {
                self.values.push(row[0].float()?);
                (self.fraction, self.direction) = (row[1].float()?, row[2].float()?);
            }
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn retract_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        for gone in columns[0].as_primitive::<Float64Type>().iter().flatten() {
            if let Some(at) = self
                .values
                .iter()
                .position(|it| it.total_cmp(&gone).is_eq())
            {
                self.values.swap_remove(at);
            }
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        if self.values.is_empty() {
            return Ok(ScalarValue::Float64(None));
        } else if !(0.0..=1.0).contains(&self.fraction) {
            return Err(invalid("the percentile is not between 0 and 1").into());
        }
        self.values.sort_unstable_by(f64::total_cmp);
        if self.direction < 0.0 {
            self.values.reverse();
        }

        let place = self.fraction * (self.values.len() - 1) as f64;
        let [low, high] = [place.floor(), place.ceil()].map(|at| self.values[at as usize]);
        Ok(match place.fract() {
            0.0 => low.into(),
            part => (low + part * (high - low)).into(),
        })
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.values.capacity() * size_of::<f64>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let all = [&[self.fraction, self.direction], &self.values[..]].concat();
        Ok(list_of(Arc::new(Float64Array::from(all))))
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for state in states[0].as_list::<i32>().iter().flatten() {
            if let [fraction, direction, values @ ..] =
                &state.as_primitive::<Float64Type>().values()[..]
                && !values.is_empty()
            {
                (self.fraction, self.direction) = (*fraction, *direction);
                self.values.extend(values);
            }
        }
        Ok(())
    }
}
