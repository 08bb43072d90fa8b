//! Decimal arithmetic. A number is its digits and a scale; results round half up, and `None` is an
//! overflow.

use std::cmp::Ordering;

use num_bigint::BigInt;

/// Digits and scale.
pub type Scaled = (i128, u8);
/// Precision and scale of a result.
pub type Shape = (u8, u8);

/// The largest precision.
pub const PRECISION_MAX: u8 = 38;

/// Ten to the power of `exponent`, which is at most 38.
#[inline]
pub fn power(exponent: u8) -> i128 {
    const POWERS: [i128; 39] = {
        let mut powers = [1; 39];
        let mut at = 1;
        while at < powers.len() {
            powers[at] = powers[at - 1] * 10;
            at += 1;
        }
        powers
    };
    POWERS[usize::from(exponent)]
}

#[inline]
fn fit(digits: i128, precision: u8) -> Option<i128> {
    (digits.unsigned_abs() < power(precision).unsigned_abs()).then_some(digits)
}

fn rounded_quotient(dividend: i128, divisor: i128) -> i128 {
    let away = (dividend % divisor).unsigned_abs() * 2 >= divisor.unsigned_abs();
    dividend / divisor
        + if away {
            dividend.signum() * divisor.signum()
        } else {
            0
        }
}

fn wide(digits: i128, shift: u8) -> BigInt {
    BigInt::from(digits) * BigInt::from(10).pow(shift.into())
}

/// Doubling before the division leaves the half in the last bit.
fn wide_quotient(dividend: BigInt, divisor: &BigInt, (precision, scale): Shape) -> Option<i128> {
    let twice = dividend * wide(2, scale) / divisor;
    fit(i128::try_from(&twice / 2 + &twice % 2).ok()?, precision)
}

/// Converts to another precision and scale.
#[inline]
pub fn rescale((digits, from): Scaled, (precision, scale): Shape) -> Option<i128> {
    let digits = match scale.cmp(&from) {
        Ordering::Equal => digits,
        Ordering::Greater => digits.checked_mul(power(scale - from))?,
        Ordering::Less if from - scale > PRECISION_MAX => 0,
        Ordering::Less => rounded_quotient(digits, power(from - scale)),
    };
    fit(digits, precision)
}

#[inline]
fn aligned(a: Scaled, b: Scaled) -> Option<(i128, i128, u8)> {
    let scale = a.1.max(b.1);
    Some((
        a.0.checked_mul(power(scale - a.1))?,
        b.0.checked_mul(power(scale - b.1))?,
        scale,
    ))
}

/// `a + b`.
pub fn add(a: Scaled, b: Scaled, shape: Shape) -> Option<i128> {
    match aligned(a, b).and_then(|(a, b, scale)| Some((a.checked_add(b)?, scale))) {
        Some(sum) => rescale(sum, shape),
        None => wide_quotient(wide(a.0, b.1) + wide(b.0, a.1), &wide(1, a.1 + b.1), shape),
    }
}

/// `a * b`.
pub fn multiply(a: Scaled, b: Scaled, shape: Shape) -> Option<i128> {
    match a.0.checked_mul(b.0) {
        Some(product) => rescale((product, a.1 + b.1), shape),
        None => wide_quotient(BigInt::from(a.0) * b.0, &wide(1, a.1 + b.1), shape),
    }
}

/// `a / b`, where `b` is not zero.
pub fn divide(a: Scaled, b: Scaled, shape: Shape) -> Option<i128> {
    let shift = (shape.1 + b.1)
        .checked_sub(a.1)
        .filter(|shift| *shift <= PRECISION_MAX);
    match shift.and_then(|shift| a.0.checked_mul(power(shift))) {
        Some(dividend) => fit(rounded_quotient(dividend, b.0), shape.0),
        None => wide_quotient(wide(a.0, b.1), &wide(b.0, a.1), shape),
    }
}

/// `a % b`, where `b` is not zero.
pub fn remainder(a: Scaled, b: Scaled, shape: Shape) -> Option<i128> {
    match aligned(a, b) {
        Some((a, b, scale)) => rescale((a % b, scale), shape),
        None => wide_quotient(wide(a.0, b.1) % wide(b.0, a.1), &wide(1, a.1 + b.1), shape),
    }
}

/// Compares exactly.
pub fn compare(a: Scaled, b: Scaled) -> Ordering {
    aligned(a, b).map_or_else(
        || wide(a.0, b.1).cmp(&wide(b.0, a.1)),
        |(a, b, _)| a.cmp(&b),
    )
}

/// The nearest DOUBLE.
pub fn to_double((digits, scale): Scaled) -> f64 {
    if digits.unsigned_abs() < 1 << 53 && scale <= 22 {
        return digits as f64 / power(scale) as f64;
    }
    format!("{digits}e-{scale}")
        .parse()
        .expect("digits with an exponent are a number")
}

/// Parses `[sign]digits[.digits][e exponent]`. The outer `None` means that the text is not a
/// number.
pub fn parse(text: &str, (precision, scale): Shape) -> Option<Option<i128>> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (unsigned, 0),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mut digits = whole.bytes().chain(fraction.bytes());
    let count = (whole.len() + fraction.len()) as i64;
    if count == 0 || !digits.clone().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    // With 39 zeros appended, every number but zero has overflowed.
    let kept = (whole.len() as i64 + i64::from(exponent) + i64::from(scale)).min(count + 39);
    let value = (0..kept).try_fold(0_i128, |sum, _| {
        sum.checked_mul(10)?
            .checked_add(digits.next().map_or(0, |digit| digit - b'0').into())
    });
    let round_up = kept >= 0 && digits.next().is_some_and(|digit| digit >= b'5');
    let sign = if text.starts_with('-') { -1 } else { 1 };
    Some(value.and_then(|value| fit(value.checked_add(round_up.into())? * sign, precision)))
}

/// Returns the place after the point of a number's last digit other than zero.
pub fn last_place(number: &str) -> Option<i64> {
    let unsigned = number.trim().trim_start_matches(['+', '-']);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let last = mantissa.rfind(|it| matches!(it, '1'..='9'))? as i64;
    let point = mantissa.find('.').unwrap_or(mantissa.len()) as i64;
    (last - point + i64::from(last < point)).checked_sub(exponent.parse().ok()?)
}

/// How a decimal is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notation {
    /// All digits of the scale: `1100.00`.
    Plain,
    /// As `Plain`, but with an exponent below one millionth.
    Java,
    /// No trailing zeros: `1.1E+3`.
    Stripped,
}

/// Writes a decimal.
pub fn write(out: &mut Vec<u8>, (value, scale): Scaled, notation: Notation) {
    let mut buffer = itoa::Buffer::new();
    let mut digits = match u64::try_from(value.unsigned_abs()) {
        Ok(small) => buffer.format(small),
        Err(_) => buffer.format(value.unsigned_abs()),
    };
    let point = digits.len() as i64 - i64::from(scale);
    if notation == Notation::Stripped {
        if value == 0 {
            return out.push(b'0');
        }
        digits = digits.trim_end_matches('0');
    }
    if value < 0 {
        out.push(b'-');
    }
    let scientific = notation != Notation::Plain && (point > digits.len() as i64 || point < -5);
    if !scientific && point <= 0 {
        out.extend_from_slice(b"0.");
        out.extend((point..0).map(|_| b'0'));
        return out.extend_from_slice(digits.as_bytes());
    }
    let (whole, fraction) = digits.split_at(if scientific { 1 } else { point as usize });
    out.extend_from_slice(whole.as_bytes());
    if !fraction.is_empty() {
        out.push(b'.');
        out.extend_from_slice(fraction.as_bytes());
    }
    if scientific {
        out.extend_from_slice(if point > 0 { b"E+" } else { b"E" });
        crate::number::write_int(out, point - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_rounded_half_up_and_overflow_is_told_from_bad_text() {
        assert_eq!(parse("-1.005", (5, 2)), Some(Some(-101)));
        assert_eq!(parse("1.1E+3", (6, 2)), Some(Some(110_000)));
        assert_eq!(parse("5e-4", (6, 2)), Some(Some(0)));
        assert_eq!(parse("0e2000000000", (6, 2)), Some(Some(0)));
        assert_eq!(parse("999.995", (5, 2)), Some(None));
        assert_eq!(parse("1,5", (5, 2)), None);
    }

    #[test]
    fn intermediate_results_may_exceed_128_bits() {
        let large = (15 * power(26), 18);
        assert_eq!(multiply(large, large, (38, 6)), Some(225 * power(22)));
        assert_eq!(
            divide((-2 * power(30), 18), (3 * power(30), 18), (38, 20)),
            Some(-66_666_666_666_666_666_667)
        );
        assert_eq!(
            add((power(37), 0), (5 * power(19), 20), (38, 0)),
            Some(power(37) + 1)
        );
    }
}
