//! PostgreSQL's `numeric`, without NaN and the infinities.

use std::cmp::Ordering;
use std::fmt;

use num_bigint::{BigInt, Sign};

use super::type_rules::{SCALE_MAX, WHOLE_MAX};
use super::{division_by_zero, invalid, out_of_range};
use crate::Result;

/// What a quotient has at least.
pub(super) const SIGNIFICANT_DIGITS: i64 = 16;
/// Bounds the work on a number that no column can hold.
pub(super) const EXPONENT_MAX: i64 = 1000;
/// What a column holds on each side of the point. Every double fits.
pub(super) const DIGITS_MAX: i64 = 400;
/// Added to a decimal exponent, so that it sorts as an unsigned number.
const EXPONENT_BIAS: i64 = 1 << 15;

/// `digits` divided by ten to the power of `scale`, which is not negative.
#[derive(Clone, Debug)]
pub(crate) struct Numeric {
    pub(super) digits: BigInt,
    pub(super) scale: i64,
}

/// The direction in which dropped digits are rounded.
#[derive(Clone, Copy)]
pub(super) enum Rounding {
    HalfAway,
    TowardZero,
    Up,
    Down,
}

fn ten_to(exponent: i64) -> BigInt {
    BigInt::from(10).pow(exponent.max(0) as u32)
}

fn divide(dividend: &BigInt, divisor: &BigInt, rounding: Rounding) -> BigInt {
    let (quotient, remainder) = (dividend / divisor, dividend % divisor);
    let is_negative = dividend.sign() != divisor.sign();
    let moves_away = remainder.sign() != Sign::NoSign
        && match rounding {
            Rounding::HalfAway => remainder.magnitude() * 2_u8 >= *divisor.magnitude(),
            Rounding::TowardZero => false,
            Rounding::Up => !is_negative,
            Rounding::Down => is_negative,
        };
    quotient + i32::from(moves_away) * if is_negative { -1 } else { 1 }
}

impl Numeric {
    pub(super) fn new(digits: impl Into<BigInt>, scale: i64) -> Self {
        let digits = digits.into();
        match scale {
            0.. => Self { digits, scale },
            _ => Self::new(digits * ten_to(-scale), 0),
        }
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
        let parse = || {
            let trimmed = text.trim_ascii();
            let (mantissa, exponent) = trimmed.split_once(['e', 'E']).unwrap_or((trimmed, "0"));
            let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
            let scale = fraction.len() as i64 - i64::from(exponent.parse::<i16>().ok()?);
            let unsigned = whole.strip_prefix(['+', '-']).unwrap_or(whole);
            let is_plain = unsigned
                .bytes()
                .chain(fraction.bytes())
                .all(|it| it.is_ascii_digit());
            let is_small = scale.abs().max(mantissa.len() as i64) <= EXPONENT_MAX;
            let digits = (is_plain && is_small).then(|| format!("{whole}{fraction}"))?;
            Some(Self::new(digits.parse::<BigInt>().ok()?, scale))
        };
        parse().ok_or_else(|| invalid(format!("{text:?} is not a finite numeric")))
    }

    /// Keeps as many digits as the floating-point type is sure of.
    pub(super) fn from_float(value: f64, significant: usize) -> Result<Self> {
        Ok(Self::parse(&format!("{value:.*e}", significant - 1))?.trimmed())
    }

    pub(super) fn to_float(&self) -> f64 {
        self.to_string().parse().unwrap_or(f64::NAN)
    }

    pub(super) fn to_integer(&self) -> Result<i128> {
        let rounded = self.round(0, Rounding::HalfAway).digits;
        i128::try_from(rounded).map_err(|_| out_of_range("integer"))
    }

    pub(super) fn signum(&self) -> i32 {
        match self.digits.sign() {
            Sign::Minus => -1,
            Sign::NoSign => 0,
            Sign::Plus => 1,
        }
    }

    /// A negative `scale` rounds to tens, hundreds and so on.
    pub(super) fn round(&self, scale: i64, rounding: Rounding) -> Self {
        let digits = match scale.cmp(&self.scale) {
            Ordering::Equal => self.digits.clone(),
            Ordering::Greater => &self.digits * ten_to(scale - self.scale),
            Ordering::Less => divide(&self.digits, &ten_to(self.scale - scale), rounding),
        };
        Self::new(digits, scale)
    }

    pub(super) fn trimmed(&self) -> Self {
        let text = self.digits.to_string();
        let zeros = (text.len() - text.trim_end_matches('0').len()) as i64;
        let scale = if self.signum() == 0 {
            0
        } else {
            (self.scale - zeros).max(0)
        };
        self.round(scale, Rounding::TowardZero)
    }

    pub(super) fn abs(&self) -> Self {
        Self::new(self.digits.magnitude().clone(), self.scale)
    }

    pub(super) fn compare(&self, other: &Self) -> Ordering {
        let (a, b, _) = self.aligned(other);
        a.cmp(&b)
    }

    /// Its digits in a column of a variable scale. They sort as the numbers do.
    pub(super) fn tagged(&self) -> Result<BigInt> {
        if self.scale > SCALE_MAX {
            return Err(out_of_range("the scale of a numeric is"));
        }
        Ok(self.stored((WHOLE_MAX + SCALE_MAX) as u8, SCALE_MAX as i8)? * 100 + (self.scale + 1))
    }

    /// The reverse of [`Self::tagged`].
    pub(super) fn from_tagged(tagged: &BigInt) -> Self {
        let digits = divide(tagged, &BigInt::from(100), Rounding::Down);
        let tag = i64::try_from(tagged - &digits * 100_u8).unwrap_or(0);
        match Self::new(digits, SCALE_MAX) {
            number if tag == 0 => number.trimmed(),
            number => number.round(tag - 1, Rounding::TowardZero),
        }
    }

    /// The number of its digits before the point. It is negative if zeros follow the point.
    pub(super) fn magnitude(&self) -> i64 {
        match self.signum() {
            0 => -DIGITS_MAX,
            _ => self.digits.magnitude().to_string().len() as i64 - self.scale,
        }
    }

    /// Bytes that sort as the numbers do: the sign, the magnitude, the digits, a zero and the
    /// scale. A negative number has the three in the middle inverted.
    pub(super) fn sortable(&self) -> Result<Vec<u8>> {
        let magnitude = self.magnitude();
        if magnitude.max(self.scale) > DIGITS_MAX {
            let number =
                format!("a numeric with more than {DIGITS_MAX} digits on a side of its point is");
            return Err(out_of_range(&number));
        }
        let digits = self.digits.magnitude().to_string();
        let magnitude = ((magnitude + EXPONENT_BIAS) as u16).to_be_bytes();
        let middle = [&magnitude, digits.trim_end_matches('0').as_bytes(), &[0]].concat();
        let mask = if self.signum() < 0 { u8::MAX } else { 0 };
        let mut bytes = vec![(self.signum() + 1) as u8];
        bytes.extend(middle.into_iter().map(|it| it ^ mask));
        bytes.extend((self.scale as u16).to_be_bytes());
        Ok(bytes)
    }

    /// The reverse of [`Self::sortable`].
    pub(super) fn from_sortable(bytes: &[u8]) -> Option<Self> {
        let ([sign @ 0..=2, middle @ .., _], scale) = bytes.split_last_chunk()? else {
            return None;
        };
        let mask = if *sign == 0 { u8::MAX } else { 0 };
        let middle = Vec::from_iter(middle.iter().map(|it| it ^ mask));
        let (magnitude, digits) = middle.split_first_chunk()?;
        let magnitude = i64::from(u16::from_be_bytes(*magnitude)) - EXPONENT_BIAS;
        let scale = i64::from(u16::from_be_bytes(*scale));
        let whole = BigInt::parse_bytes(digits, 10).unwrap_or_default() * (i32::from(*sign) - 1);
        let zeros = scale + magnitude - digits.len() as i64;
        (magnitude.max(scale) <= DIGITS_MAX).then(|| Self::new(whole * ten_to(zeros), scale))
    }

    fn aligned(&self, other: &Self) -> (BigInt, BigInt, i64) {
        let scale = self.scale.max(other.scale);
        let [a, b] = [self, other].map(|it| it.round(scale, Rounding::TowardZero).digits);
        (a, b, scale)
    }

    pub(super) fn add(&self, other: &Self) -> Self {
        let (a, b, scale) = self.aligned(other);
        Self::new(a + b, scale)
    }

    pub(super) fn negate(&self) -> Self {
        Self::new(-&self.digits, self.scale)
    }

    pub(super) fn multiply(&self, other: &Self) -> Self {
        Self::new(&self.digits * &other.digits, self.scale + other.scale)
    }

    pub(super) fn remainder(&self, other: &Self) -> Result<Self> {
        let (a, b, scale) = self.aligned(other);
        match other.signum() {
            0 => Err(division_by_zero()),
            _ => Ok(Self::new(a % b, scale)),
        }
    }

    /// The position and the value of its first digit in base 10,000, in which PostgreSQL stores it.
    pub(super) fn leading_group(&self) -> (i64, u32) {
        if self.signum() == 0 {
            return (0, 0);
        }
        let text = self.digits.magnitude().to_string();
        let exponent = text.len() as i64 - 1 - self.scale;
        let digits = text
            .bytes()
            .chain([b'0'; 3])
            .take(exponent.rem_euclid(4) as usize + 1);
        (
            exponent.div_euclid(4),
            digits.fold(0, |sum, it| sum * 10 + u32::from(it - b'0')),
        )
    }

    fn quotient_scale(&self, divisor: &Self) -> i64 {
        let (own, other) = (self.leading_group(), divisor.leading_group());
        let weight = own.0 - other.0 - i64::from(own.1 <= other.1);
        (SIGNIFICANT_DIGITS - weight * 4)
            .max(self.scale)
            .max(divisor.scale)
    }

    pub(super) fn divide(&self, other: &Self) -> Result<Self> {
        self.divide_to(other, self.quotient_scale(other), Rounding::HalfAway)
    }

    pub(super) fn divide_to(&self, other: &Self, scale: i64, rounding: Rounding) -> Result<Self> {
        let (a, b, _) = self.aligned(other);
        match other.signum() {
            0 => Err(division_by_zero()),
            _ => Ok(Self::new(divide(&(a * ten_to(scale)), &b, rounding), scale)),
        }
    }

    /// Its digits in a column of this precision and scale.
    pub(super) fn stored(&self, precision: u8, scale: i8) -> Result<BigInt> {
        let digits = self.round(scale.into(), Rounding::HalfAway).digits;
        let count = || digits.magnitude().to_string().len();
        // Three bits are less than a digit.
        if digits.bits() > u64::from(precision) * 3 && count() > precision.into() {
            return Err(out_of_range("numeric"));
        }
        if self.scale > scale.into() && self.trimmed().scale > scale.into() {
            return Err(out_of_range("the scale of a numeric is"));
        }
        Ok(digits)
    }
}

impl fmt::Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scale, sign) = (
            self.scale as usize,
            if self.signum() < 0 { "-" } else { "" },
        );
        let digits = format!("{:0>1$}", self.digits.magnitude().to_string(), scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        write!(
            f,
            "{sign}{whole}{}{fraction}",
            if scale > 0 { "." } else { "" }
        )
    }
}
