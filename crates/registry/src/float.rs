//! Which numbers a field of the type `float` or `double` can take.

use std::fmt::Display;
use std::str::FromStr;

/// Parses a number, and rounds a fraction to the nearest value of the type. Returns `None` for a
/// number that would become infinite or zero, and for an integer whose digits would change, because
/// it may be an id.
pub(crate) fn parse<T: FromStr + Display + Copy + Into<f64>>(text: &str) -> Option<T> {
    let number: T = text.parse().ok()?;
    let wide: f64 = number.into();
    let mantissa = text.split(['e', 'E']).next()?;
    let is_kept = if wide == 0.0 {
        !mantissa.contains(|digit| matches!(digit, '1'..='9'))
    } else {
        // An integer may be the shortest text of the value, or its exact one.
        text.contains(['.', 'e', 'E']) || number.to_string() == text || format!("{wide:.0}") == text
    };
    (is_kept && wide.is_finite()).then_some(number)
}
