//! The lengths and scales of the columns of `CREATE TABLE`. Whatever SQL writes is made to fit them.

use flow_expr::{Context, Expr};
use flow_model::decimal::last_place;
use flow_model::{DataType, Scale, SourceType, Value, Zone, exact};

use crate::ast::Declared;

/// The summary of a `numeric` that has no precision.
pub(crate) const PLAIN_NUMERIC: &str = "NUMERIC";
/// Starts the source type of a `char(n)`. Readers take it for a `bpchar` of any length, because a
/// producer need not pad its values.
const PADDED: &str = "bpchar(padded to ";
/// The longest `char(n)` of PostgreSQL.
const PADDED_LENGTH_MAX: usize = 10 << 20;

/// Returns the source type of a new column, if its declaration says more than its type.
pub(crate) fn source_type(declared: &Declared) -> Option<String> {
    match (&declared.data_type, declared.length) {
        (DataType::String, Some((length, true))) => Some(format!("{PADDED}{length})")),
        (DataType::String, Some((length, false))) => Some(format!("varchar({length})")),
        (DataType::String, None) if declared.is_varchar => Some("varchar".to_owned()),
        (DataType::Decimal(38, scale @ 18..=20), _) if declared.summary != PLAIN_NUMERIC => {
            Some(format!("numeric(38, {scale})"))
        }
        (DataType::Array(_), _) => source_type(declared.members.first()?),
        _ => None,
    }
}

/// Whether a column of `CREATE TABLE` is a `numeric` without a scale, or an array of them.
pub fn is_plain_numeric(data_type: &DataType, source_type: Option<&SourceType>) -> bool {
    if let DataType::Array(element) = data_type {
        return is_plain_numeric(element, source_type);
    }
    *data_type == DataType::Decimal(38, 18)
        && !matches!(source_type, Some(SourceType::Numeric(Scale::Declared)))
}

fn too_many_places(column: &str, number: &str) -> String {
    format!(
        "column `{column}` holds 18 places, so it cannot hold {number:.100}; to round a number, cast it to NUMERIC(38, 18)"
    )
}

/// Fails if a `numeric` without a scale would keep [too little](exact::has_lost_digits) of a computed
/// number, which is given as a double, an array of them, or NULL.
pub fn check_digits(column: &str, estimate: &Value) -> Result<(), String> {
    match estimate {
        Value::Double(number) if exact::would_lose_digits(*number, 18) => {
            Err(too_many_places(column, &format!("{number:e}")))
        }
        Value::List(elements) => elements.iter().try_for_each(|it| check_digits(column, it)),
        _ => Ok(()),
    }
}

/// Fails if a `numeric` without a scale would round a constant, which PostgreSQL keeps as it is. The
/// constant is the text of a number, or of an array of them.
pub fn check_places(
    column: &str,
    data_type: &DataType,
    source_type: Option<&SourceType>,
    constant: &str,
) -> Result<(), String> {
    let is_plain = is_plain_numeric(data_type, source_type);
    let mut numbers = constant.split(['{', ',', '}']);
    if is_plain && numbers.any(|it| last_place(it).is_some_and(|place| place > 18)) {
        return Err(too_many_places(column, constant));
    }
    Ok(())
}

/// The most characters of a column's text, or of each text in its arrays.
#[derive(Clone, Copy)]
pub struct Length {
    characters: usize,
    /// Whether shorter text is filled up with blanks.
    pads: bool,
}

impl Length {
    /// Reads the source type of a `varchar(n)` or a `char(n)`.
    pub fn parse(text: &str) -> Option<Self> {
        let padded = text.strip_prefix(PADDED);
        let digits = padded
            .or(text.strip_prefix("varchar("))?
            .strip_suffix(')')?;
        Some(Self {
            characters: digits.parse().ok()?,
            pads: padded.is_some(),
        })
    }

    /// Returns a text as it is compared, which for a `char(n)` is without its trailing blanks.
    pub fn compared(self, value: &Value) -> Value {
        match value {
            Value::String(text) if self.pads => Value::string(text.as_str().trim_end_matches(' ')),
            other => other.clone(),
        }
    }

    /// Fails for a value that is too long. As in PostgreSQL, blanks beyond the length are dropped.
    pub fn fit(self, value: &Value, column: &str) -> Result<Value, String> {
        let Value::String(text) = value else {
            return match value {
                Value::List(elements) => elements.iter().map(|it| self.fit(it, column)).collect(),
                other => Ok(other.clone()),
            };
        };
        let (text, length) = (text.as_str(), self.characters);
        match text.char_indices().nth(length) {
            None if !self.pads => Ok(value.clone()),
            None if length > PADDED_LENGTH_MAX => Err(format!(
                "column `{column}` cannot be padded to more than {PADDED_LENGTH_MAX} characters; declare it as TEXT"
            )),
            None => Ok((text.to_owned() + &" ".repeat(length - text.chars().count())).into()),
            Some((end, _)) if text[end..].bytes().all(|it| it == b' ') => {
                Ok(Value::string(&text[..end]))
            }
            Some(_) => Err(format!(
                "the value is too long for column `{column}`, which holds {length} characters; a cast to varchar({length}) cuts it"
            )),
        }
    }

    /// Returns an expression that [fits](Self::fit) each value.
    pub(crate) fn applied(self, value: Expr, column: &str) -> Result<Expr, String> {
        let (column, data_type) = (column.to_owned(), value.data_type.clone());
        let name = format!(
            "{} {}",
            if self.pads { "CHAR" } else { "VARCHAR" },
            self.characters
        );
        let fit = move |values: &[Value]| self.fit(&values[0], &column);
        flow_expr::call_external(&name, vec![value], data_type, fit)
    }

    /// Returns a constant that fits. It is tried at once, so that no row is written unless all fit.
    pub(crate) fn enforced(self, cell: Expr, column: &str) -> Result<Expr, String> {
        if let Some(value) = cell.as_literal() {
            return Ok(Expr::literal(self.fit(value, column)?, cell.data_type));
        }
        let checked = self.applied(cell, column)?;
        checked
            .eval(&[], &mut Context::new(Zone::UTC, 0))
            .map(|_| checked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_computed_number_may_change_by_a_millionth() {
        for (number, fits) in [
            (0.0, true),
            (1.0 / 3.0, true),
            (1e-11 / 3.0, true),
            (-5e-18, true),
            (1e300, true),
            (1e-15 / 3.0, false),
            (-1e-24, false),
        ] {
            let result = check_digits("n", &Value::Double(number));
            assert_eq!(result.is_ok(), fits, "{number:e}");
        }
        check_digits("n", &Value::Null).unwrap();
    }

    #[test]
    fn only_a_numeric_without_a_scale_refuses_further_places() {
        let plain = DataType::Decimal(38, 18);
        let declared = SourceType::Numeric(Scale::Declared);
        for (constant, fits) in [
            ("0.123456789012345678", true),
            ("-0.1234567890123456789", false),
            ("1.50000000000000000000", true),
            ("100e-20", true),
            ("1.0E-19", false),
            ("0.1234567890123456789e1", true),
            ("0e-30", true),
            ("{1, 1e-19}", false),
            ("none", true),
        ] {
            for data_type in [plain.clone(), DataType::array(plain.clone())] {
                let check = |source| check_places("n", &data_type, source, constant).is_ok();
                assert_eq!(check(None), fits, "{constant}");
                assert!(check(Some(&declared)), "{constant}");
            }
            check_places("n", &DataType::Decimal(10, 2), None, constant).unwrap();
        }
    }
}
