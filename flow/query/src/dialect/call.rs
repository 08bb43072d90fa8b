//! The functions of the dialect, as tables of overloads, and a call of one as DataFusion runs it.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature,
    Volatility,
};
use datafusion::scalar::ScalarValue;

use super::cast::Target;
use super::datum::Datum;
use super::type_rules::Class;
use super::zone::{column_in_zone, zone_of};
use super::{
    arithmetic, arrays, binary, datetime, information, json, matching, math, series, strings,
};
use crate::error::code;
use crate::postgres::data_type::{postgres_type, sql_name};
use crate::{Error, Result};

/// What the type of a result depends on.
pub(super) struct Arguments<'a> {
    pub(super) types: &'a [DataType],
    /// The arguments that the query has as literals.
    pub(super) literals: &'a [Option<ScalarValue>],
}

pub(super) type Returns = fn(&Arguments<'_>) -> DataType;
pub(super) type Evaluate = fn(&[Datum]) -> Result<Datum>;

/// One signature of a function. The first in its table that takes the arguments is used.
pub(super) struct Overload {
    name: &'static str,
    parameters: &'static [Class],
    returns: Returns,
    evaluate: Evaluate,
    /// Whether it sees NULL, and takes any number of its last parameter. Other functions give NULL
    /// if an argument is NULL.
    is_variadic: bool,
}

pub(super) const fn overload(
    name: &'static str,
    parameters: &'static [Class],
    returns: Returns,
    evaluate: Evaluate,
) -> Overload {
    Overload {
        name,
        parameters,
        returns,
        evaluate,
        is_variadic: false,
    }
}

impl Overload {
    pub(super) const fn variadic(self) -> Self {
        Self {
            is_variadic: true,
            ..self
        }
    }

    pub(super) fn parameter(&self, index: usize) -> Class {
        self.parameters[index.min(self.parameters.len() - 1)]
    }
}

pub(super) const BOOL: Returns = |_| DataType::Boolean;
pub(super) const INT: Returns = |_| DataType::Int32;
pub(super) const FLOAT: Returns = |_| DataType::Float64;
pub(super) const TEXT: Returns = |_| DataType::Utf8;

fn overloads() -> impl Iterator<Item = &'static Overload> {
    let tables = [
        arithmetic::OVERLOADS,
        math::OVERLOADS,
        strings::OVERLOADS,
        datetime::OVERLOADS,
        json::OVERLOADS,
        super::json_functions::OVERLOADS,
        arrays::OVERLOADS,
        matching::OVERLOADS,
        binary::OVERLOADS,
        series::OVERLOADS,
        information::OVERLOADS,
        super::distinct_values::OVERLOADS,
        super::moments::OVERLOADS,
        super::subqueries::OVERLOADS,
        super::source_types::OVERLOADS,
    ];
    tables.into_iter().flatten()
}

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    overloads().map(|overload| overload.name)
}

/// The overload that takes arguments of these classes.
pub(super) fn resolve(name: &str, classes: &[Class]) -> Option<&'static Overload> {
    overloads().find(|overload| {
        let count = overload.parameters.len();
        overload.name == name
            && (classes.len() == count || (overload.is_variadic && classes.len() > count))
            && (classes.iter().enumerate())
                .all(|(at, class)| class.converts_to(overload.parameter(at)))
    })
}

pub(super) fn no_overload(name: &str, types: &[DataType]) -> Error {
    let advice = match types.iter().any(super::type_rules::is_jsonb) {
        true => "; cast a jsonb to the type of its values, as in x::numeric",
        false => "",
    };
    let types = Vec::from_iter(types.iter().map(|it| sql_name(&postgres_type(it))));
    let kind = if name.starts_with(char::is_alphabetic) {
        "function"
    } else {
        "operator"
    };
    let name = name.trim_start_matches("dialect_");
    let message = format!(
        "{kind} {name}({}) does not exist or is not supported{advice}",
        types.join(", ")
    );
    Error::new(code::UNDEFINED_FUNCTION, message)
}

/// It resolves its overload again at each use, because coercion may still widen an argument.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Call {
    name: String,
    signature: Signature,
    literals: Vec<Option<ScalarValue>>,
    /// Set if it is a cast.
    target: Option<Target>,
}

impl Call {
    pub(super) fn function(
        name: &str,
        literals: Vec<Option<ScalarValue>>,
        target: Option<Target>,
    ) -> Arc<ScalarUDF> {
        let any = vec![TypeSignature::Nullary, TypeSignature::VariadicAny];
        Arc::new(ScalarUDF::new_from_impl(Self {
            name: name.to_owned(),
            signature: Signature::one_of(any, Volatility::Immutable),
            literals,
            target,
        }))
    }

    /// Lets the SQL planner find the name.
    pub(super) fn unresolved(name: &str) -> Arc<ScalarUDF> {
        Self::function(name, Vec::new(), None)
    }

    /// Returns the type to which an expression casts.
    pub(super) fn target_of(expr: &Expr) -> Option<&Target> {
        let Expr::ScalarFunction(call) = expr else {
            return None;
        };
        call.func.inner().downcast_ref::<Self>()?.target.as_ref()
    }

    pub(super) fn is_cast_to_varchar(expr: &Expr) -> bool {
        Self::target_of(expr).is_some_and(Target::is_varchar)
    }

    fn overload(&self, types: &[DataType]) -> Result<&'static Overload> {
        let classes = Vec::from_iter(types.iter().map(Class::of));
        resolve(&self.name, &classes).ok_or_else(|| no_overload(&self.name, types))
    }

    /// Returns the result of a function of the calendar, or of a cast to a time, for an infinite argument.
    fn of_infinity(&self, arguments: &[Datum], result: &DataType) -> Option<Result<Datum>> {
        let is_dated = || matches!(Class::of(result), Class::Date | Class::Timestamp);
        if let (Some(_), [Datum::Text(text)]) = (&self.target, arguments) {
            return flow_model::infinity::parse(text.trim())
                .filter(|_| is_dated())
                .map(|it| Ok(Datum::Date(it)));
        }
        let infinite = arguments.iter().find(|it| it.infinity().is_some())?;
        let computes = match self.target {
            Some(_) => is_dated() || Class::of(result) == Class::Time,
            None => {
                datetime::OVERLOADS.iter().any(|it| it.name == self.name)
                    && !arguments.iter().any(Datum::is_null)
            }
        };
        computes.then(|| match is_dated() {
            true => Ok(infinite.clone()),
            false if self.target.is_some() || self.name == "to_char" => Ok(Datum::Null),
            false => Err(super::invalid("this operation cannot take an infinite time; leave it out with NULLIF(x, 'infinity')")),
        })
    }

    pub(super) fn overload_unless_cast(
        &self,
        types: &[DataType],
    ) -> Result<Option<&'static Overload>> {
        self.target
            .is_none()
            .then(|| self.overload(types))
            .transpose()
    }

    /// Computes one row. The caller checks that the result is in the range of its type.
    pub(super) fn apply(
        &self,
        overload: Option<&Overload>,
        arguments: &[Datum],
        result: &DataType,
        zone: chrono_tz::Tz,
    ) -> Result<Datum> {
        match (overload, &self.target) {
            _ if let Some(result) = self.of_infinity(arguments, result) => result,
            (Some(overload), _)
                if overload.is_variadic || !arguments.iter().any(Datum::is_null) =>
            {
                (overload.evaluate)(arguments)
            }
            (_, Some(target)) => target.convert(&arguments[0], zone),
            _ => Ok(Datum::Null),
        }
    }

    fn run(&self, call: &ScalarFunctionArgs) -> Result<ColumnarValue> {
        let zone = zone_of(&call.config_options);
        let (mut columns, mut rows) = (Vec::new(), None);
        for argument in &call.args {
            let array = match argument {
                ColumnarValue::Scalar(value) => value.to_array()?,
                ColumnarValue::Array(array) => {
                    rows = Some(array.len());
                    Arc::clone(array)
                }
            };
            columns.push(Datum::column(&column_in_zone(&array, zone)?)?);
        }

        let types = Vec::from_iter(call.args.iter().map(ColumnarValue::data_type));
        let overload = self.overload_unless_cast(&types)?;
        let mut arguments = vec![Datum::Null; columns.len()];
        let mut results = Vec::with_capacity(rows.unwrap_or(1));
        for row in 0..rows.unwrap_or(1) {
            // A scalar has one value, which stays in its place.
            for (argument, column) in arguments.iter_mut().zip(&mut columns) {
                if let Some(value) = column.get_mut(row) {
                    std::mem::swap(argument, value);
                }
            }
            results.push(self.apply(overload, &arguments, call.return_type(), zone)?);
        }

        let array = Datum::collect(results, call.return_type())?;
        Ok(match rows {
            Some(_) => ColumnarValue::Array(array),
            None => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
        })
    }
}

impl ScalarUDFImpl for Call {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> datafusion::error::Result<DataType> {
        let literals = &self.literals;
        Ok(match &self.target {
            Some(target) => target.result_type(&types[0])?,
            None => (self.overload(types)?.returns)(&Arguments { types, literals }),
        })
    }

    fn simplify(
        &self,
        mut arguments: Vec<Expr>,
        context: &SimplifyContext,
    ) -> datafusion::error::Result<ExprSimplifyResult> {
        let may_do_nothing = [strings::AS_TEXT, "dialect_one_scale"].contains(&self.name.as_str());
        if may_do_nothing
            && let Ok(own) = context.get_data_type(&arguments[0])
            && self.return_type(std::slice::from_ref(&own))? == own
        {
            return Ok(ExprSimplifyResult::Simplified(arguments.remove(0)));
        }
        if self.name == arrays::QUANTIFIED
            && let Ok(value_type) = context.get_data_type(&arguments[2])
            && let Some(in_list) = arrays::as_in_list(&arguments, &value_type)
        {
            return Ok(ExprSimplifyResult::Simplified(in_list));
        }
        Ok(ExprSimplifyResult::Original(arguments))
    }

    fn invoke_with_args(
        &self,
        call: ScalarFunctionArgs,
    ) -> datafusion::error::Result<ColumnarValue> {
        Ok(self.run(&call)?)
    }
}
