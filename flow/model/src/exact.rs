//! Sums from which a retraction removes exactly what was added, and PostgreSQL's quotients.
//!
//! A sum is a plain value for as long as that is exact. Otherwise it is a list of an integer of any
//! size, its binary exponent, and the counts of NaN and of each infinity. Jobs store that list.

use num_bigint::{BigInt, Sign};

use crate::decimal::{self, PRECISION_MAX, Scaled};
use crate::{DataType, Value};

/// The digits of an aggregate's result that its type cannot hold. No decimal has them. They also stand
/// for a sum of doubles that overflows.
pub const OUT_OF_RANGE: i128 = i128::MAX;
/// What a job or a query has done if it has [lost digits](has_lost_digits).
pub const DIGITS_LOST: &str = "has rounded a tiny decimal to zero or to a few digits";
/// How a statement avoids [lost digits](has_lost_digits).
pub const DIGITS_REMEDY: &str =
    "cast the operands to double precision, or round() the step that gives the tiny number";
/// A column of at least this scale stands for numbers that each have their own in PostgreSQL.
const VARIABLE_SCALE_MIN: u8 = 18;
/// Rounding may change a number by one part in so many. One with at least these digits is always that close.
const ACCURACY: u128 = 1_000_000;

/// The number `mantissa * 2 ^ exponent`, and the terms that are not finite.
#[derive(Default)]
struct WideSum {
    mantissa: BigInt,
    exponent: i64,
    /// The counts of NaN, of infinity and of negative infinity.
    specials: [i64; 3],
}

impl WideSum {
    fn of(value: &Value) -> Self {
        let mut sum = Self::default();
        match value {
            Value::List(parts) => {
                sum.mantissa = BigInt::from_signed_bytes_le(parts[0].as_bytes());
                sum.exponent = parts[1].as_int();
                sum.specials = [2, 3, 4].map(|at| parts[at].as_int());
            }
            Value::Double(number) if number.is_nan() => sum.specials[0] = 1,
            Value::Double(number) if number.is_infinite() => {
                sum.specials[1 + usize::from(*number < 0.0)] = 1;
            }
            Value::Double(number) if *number != 0.0 => {
                let bits = number.abs().to_bits() as i64;
                let (biased, fraction) = (bits >> 52, bits & ((1 << 52) - 1));
                let magnitude = fraction | (i64::from(biased > 0) << 52);
                sum.mantissa = (magnitude * number.signum() as i64).into();
                sum.exponent = biased.max(1) - 1075;
            }
            other => sum.mantissa = other.as_digits().into(),
        }
        sum
    }

    fn squared(self) -> Self {
        Self {
            mantissa: &self.mantissa * &self.mantissa,
            exponent: self.exponent * 2,
            ..self
        }
    }

    fn plus(self, term: Self, weight: i64) -> Value {
        let lowest = self.exponent.min(term.exponent);
        let mantissa = (self.mantissa << (self.exponent - lowest))
            + (term.mantissa << (term.exponent - lowest)) * weight;
        let zeros = mantissa.trailing_zeros();
        let odd = mantissa >> zeros.unwrap_or(0);
        let number = [
            Value::Bytes(odd.to_signed_bytes_le().into()),
            Value::Int(zeros.map_or(0, |zeros| lowest + zeros as i64)),
        ];
        let specials =
            [0, 1, 2].map(|at| Value::Int(self.specials[at] + term.specials[at] * weight));
        number.into_iter().chain(specials).collect()
    }
}

/// Adds (1) or retracts (-1) a double or a decimal. An empty sum is NULL.
pub fn add(sum: &Value, term: &Value, weight: i64) -> Value {
    let plain = match (sum, term) {
        (Value::List(_), _) => None,
        (_, Value::Double(term)) => {
            let (a, b) = (sum.as_double(), term * weight as f64);
            let total = a + b;
            (total - a == b && total - b == a).then_some(Value::Double(total))
        }
        _ => {
            let term = term.as_digits() * i128::from(weight);
            sum.as_digits().checked_add(term).map(Value::Decimal)
        }
    };
    plain.unwrap_or_else(|| WideSum::of(sum).plus(WideSum::of(term), weight))
}

/// Adds (1) or retracts (-1) the square of a number.
pub fn add_square(sum: &Value, term: &Value, weight: i64) -> Value {
    WideSum::of(sum).plus(WideSum::of(term).squared(), weight)
}

/// Returns all digits of `count * squares - sum * sum`, from which the variance of numbers with this
/// `scale` follows.
pub fn spread(count: i64, sum: &Value, squares: &Value, scale: u8) -> String {
    let mut squares = WideSum::of(squares);
    if squares.specials != [0; 3] {
        return "NaN".to_owned();
    }
    squares.mantissa *= count;
    let spread = WideSum::of(&squares.plus(WideSum::of(sum).squared(), -1));
    let halvings = (-spread.exponent).max(0) as u32;
    let digits = (spread.mantissa << spread.exponent.max(0)) * BigInt::from(5).pow(halvings);
    format!("{digits}e-{}", halvings + 2 * u32::from(scale))
}

/// Whether no term of a sum is NaN or infinite.
pub fn is_finite(sum: &Value) -> bool {
    WideSum::of(sum).specials == [0; 3]
}

/// Returns the double that is nearest to a sum of doubles.
pub fn to_double(sum: &Value) -> f64 {
    let Value::List(_) = sum else {
        return sum.as_double();
    };
    let sum = WideSum::of(sum);
    match sum.specials.map(|count| count > 0) {
        [true, _, _] | [_, true, true] => return f64::NAN,
        [_, true, _] => return f64::INFINITY,
        [_, _, true] => return f64::NEG_INFINITY,
        _ => {}
    }
    let dropped = sum.mantissa.bits().saturating_sub(64);
    let leading = u64::try_from(sum.mantissa.magnitude() >> dropped).expect("64 bits are left");
    // The mantissa is odd, so the dropped bits are not all zero, which decides a tie.
    let rounded = (leading | u64::from(dropped > 0)) as f64;
    let exponent = sum.exponent + dropped as i64;
    let power = |exponent: i64| f64::from_bits(((exponent + 1023) as u64) << 52);
    let magnitude = rounded * power(exponent / 2) * power(exponent - exponent / 2);
    match sum.mantissa.sign() {
        Sign::Minus => -magnitude,
        Sign::NoSign | Sign::Plus => magnitude,
    }
}

/// Returns the digits of a sum of decimals, unless they are more than a decimal has.
pub fn to_digits(sum: &Value) -> Option<i128> {
    let digits = match sum {
        Value::List(_) => {
            let sum = WideSum::of(sum);
            i128::try_from(sum.mantissa << sum.exponent).ok()?
        }
        plain => plain.as_digits(),
    };
    decimal::rescale((digits, 0), (PRECISION_MAX, 0))
}

/// Returns the position and the value of the first digit in base 10,000, in which PostgreSQL stores
/// numbers.
fn leading_group((digits, scale): Scaled) -> (i32, u128) {
    let digits = digits.unsigned_abs();
    let Some(highest) = digits.checked_ilog10() else {
        return (0, 0);
    };
    let position = (highest as i32 - i32::from(scale)).div_euclid(4);
    let below = position * 4 + i32::from(scale);
    let factor = 10_u128.pow(below.unsigned_abs());
    (
        position,
        if below < 0 {
            digits * factor
        } else {
            digits / factor
        },
    )
}

fn shown_scale((digits, scale): Scaled) -> u8 {
    let suffices = |shown: &u8| digits % decimal::power(scale - shown) == 0;
    match scale {
        VARIABLE_SCALE_MIN.. => (0..scale).find(suffices).unwrap_or(scale),
        _ => scale,
    }
}

/// Whether rounding has changed a number by more than a millionth, as when it has left zero. `unrounded`
/// is called only for a number with few digits.
#[inline]
pub fn has_lost_digits(rounded: Scaled, unrounded: impl FnOnce() -> f64) -> bool {
    rounded.0.unsigned_abs() < ACCURACY && {
        let unrounded = unrounded();
        (estimate(rounded) - unrounded).abs() * ACCURACY as f64 > unrounded.abs()
    }
}

/// Whether a number [loses digits](has_lost_digits) if it is rounded to `scale` places.
pub fn would_lose_digits(number: f64, scale: u8) -> bool {
    let digits = (number * decimal::power(scale) as f64).round() as i128;
    has_lost_digits((digits, scale), || number)
}

/// Returns the type that has doubles in place of a number, or of the numbers in an array.
pub fn estimate_type(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Array(element) => DataType::array(estimate_type(element)),
        _ => DataType::Double,
    }
}

/// Returns a double that is close to a decimal. Finding the nearest one can take much longer.
pub fn estimate((digits, scale): Scaled) -> f64 {
    digits as f64 / decimal::power(scale) as f64
}

/// Returns the digits of `a / b` at `scale`, rounded where PostgreSQL rounds them if that is sooner.
/// `b` is not zero, and `None` is an overflow.
pub fn quotient(a: Scaled, b: Scaled, scale: u8) -> Option<i128> {
    let (own, other) = (leading_group(a), leading_group(b));
    let position = own.0 - other.0 - i32::from(own.1 <= other.1);
    let significant = (16 - position * 4).clamp(0, scale.into()) as u8;
    let kept = significant
        .max(shown_scale(a))
        .max(shown_scale(b))
        .min(scale);
    let digits = decimal::divide(a, b, (PRECISION_MAX, kept))?;
    decimal::rescale((digits, kept), (PRECISION_MAX, scale))
}
