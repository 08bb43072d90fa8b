//! Groups values that are equal but are written differently, such as 1.5 and 1.50, or a day and 24
//! hours. As in PostgreSQL, the first one stands for its group.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::{Mutex, PoisonError};

use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use super::arrays::comparable;
use super::datum::Datum;
use crate::Error;
use crate::error::code;

/// They are outside the memory limit, and take about 150 bytes each.
const VALUES_MAX: usize = 500_000;

/// Replaces each value of `expr` with the first that was equal to it.
pub(super) fn representative(expr: Expr) -> Expr {
    let function = Representative {
        signature: Signature::any(1, Volatility::Stable),
        first: Mutex::default(),
    };
    ScalarUDF::new_from_impl(function).call(vec![expr])
}

/// The function that maps equal values to the first of them.
#[derive(Debug)]
struct Representative {
    signature: Signature,
    first: Mutex<HashMap<String, Datum>>,
}

/// Equal calls may share their values.
impl PartialEq for Representative {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Representative {}

impl Hash for Representative {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.signature.hash(state);
    }
}

impl ScalarUDFImpl for Representative {
    fn name(&self) -> &'static str {
        "dialect_representative"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let mut values = Datum::column(&call.args[0].to_array(call.number_rows)?)?;
        let mut first = self.first.lock().unwrap_or_else(PoisonError::into_inner);
        for value in values.iter_mut().filter(|it| !it.is_null()) {
            let key = match &*value {
                Datum::Interval(interval) => interval.length().to_string(),
                Datum::Text(json) => flow_model::jsonb::key(json).map_err(super::invalid)?,
                Datum::Padded(_) => value.text()?.to_owned(),
                Datum::Other(_) => comparable(value)?.to_text()?,
                number => number.numeric()?.trimmed().to_string(),
            };
            *value = first.entry(key).or_insert_with(|| value.clone()).clone();
        }
        if first.len() > VALUES_MAX {
            let message = format!(
                "more than {VALUES_MAX} distinct intervals, computed numerics or char(n); cast them to float8 or text"
            );
            return Err(Error::new(code::LIMIT, message).into());
        }
        Ok(Datum::collect(values, call.return_type())?.into())
    }
}
