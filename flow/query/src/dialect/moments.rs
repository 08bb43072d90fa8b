//! The running sums behind `sum` and the statistical aggregates, kept as PostgreSQL keeps them.

use super::call::{FLOAT, Overload, overload};
use super::datum::Datum;
use super::numeric::Numeric;
use super::transcendental::root_to;
use super::type_rules::{Class, UNCONSTRAINED};
use super::{invalid, out_of_range};
use crate::Result;

/// A view maintains the count and the spread of a variance itself. The first argument names the aggregate.
#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = &[
    overload("dialect_variance", &[Class::Text, Class::Int, Class::Numeric], |_| UNCONSTRAINED, of_spread),
    overload("dialect_variance", &[Class::Text, Class::Int, Class::Float], FLOAT, of_spread),
];

fn of_spread(arguments: &[Datum]) -> Result<Datum> {
    let mut moments = Moments::new(matches!(arguments[2], Datum::Numeric(_)), false);
    moments.count = arguments[1].int()? as i64;
    if !moments.is_exact {
        moments.floats.xx = arguments[2].float()? / moments.count as f64;
    }
    moments.evaluate_with(arguments[0].text()?, || arguments[2].numeric())
}

/// Sums of floating-point numbers, by the method of Youngs and Cramer.
#[derive(Clone, Copy, Debug, Default)]
struct Floats {
    x: f64,
    y: f64,
    /// The sums of products of deviations.
    xx: f64,
    yy: f64,
    xy: f64,
}

/// The count, the sum and the sum of squares of some values.
#[derive(Clone, Debug)]
pub(super) struct Moments {
    /// Whether `sum` and `squares` are used, or else `floats`.
    is_exact: bool,
    /// Whether the sum is rounded to single precision.
    is_real: bool,
    count: i64,
    sum: Numeric,
    squares: Numeric,
    floats: Floats,
}

impl Moments {
    pub(super) fn new(is_exact: bool, is_real: bool) -> Self {
        Self {
            is_exact,
            is_real,
            count: 0,
            sum: Numeric::new(0, 0),
            squares: Numeric::new(0, 0),
            floats: Floats::default(),
        }
    }

    /// A row is `x`, or `y` and `x`. One with a NULL is left out.
    pub(super) fn add(&mut self, row: &[Datum]) -> Result<()> {
        if row.iter().any(Datum::is_null) {
            return Ok(());
        }
        self.count += 1;
        if self.is_exact {
            let value = row[0].numeric()?;
            self.sum = self.sum.add(&value);
            self.squares = self.squares.add(&value.multiply(&value));
            return Ok(());
        }

        let (x, y) = (row[row.len() - 1].float()?, row[0].float()?);
        let (n, sums) = (self.count as f64, &mut self.floats);
        let was_finite = sums.x.is_finite() && x.is_finite();
        (sums.x, sums.y) = (sums.x + x, sums.y + y);
        if self.is_real {
            sums.x = f64::from(sums.x as f32);
        }
        if was_finite && sums.x.is_infinite() {
            return Err(out_of_range("value"));
        }

        // An infinite value makes its deviation NaN.
        let (dx, dy, pairs) = (x * n - sums.x, y * n - sums.y, (n * (n - 1.0)).max(1.0));
        sums.xx += match row.len() {
            1 => dx * dx / pairs,
            _ => dx * dx * pairs.recip(),
        };
        sums.yy += dy * dy * pairs.recip();
        sums.xy += dx * dy * pairs.recip();
        Ok(())
    }

    pub(super) fn to_text(&self) -> String {
        let Floats { x, y, xx, yy, xy } = self.floats;
        let (count, sum, squares) = (self.count, &self.sum, &self.squares);
        format!("{count} {sum} {squares} {x:e} {y:e} {xx:e} {yy:e} {xy:e}")
    }

    /// Adds the sums of other rows, from [`Self::to_text`].
    pub(super) fn merge(&mut self, text: &str) -> Result<()> {
        let words = Vec::from_iter(text.split(' '));
        let float = |at: usize| words[at].parse::<f64>().map_err(invalid);
        let (own, other) = (self.count as f64, float(0)?);
        self.count += other as i64;
        self.sum = self.sum.add(&Numeric::parse(words[1])?);
        self.squares = self.squares.add(&Numeric::parse(words[2])?);

        let (x, y, sums) = (float(3)?, float(4)?, &mut self.floats);
        if own > 0.0 && other > 0.0 {
            let (dx, dy) = (sums.x / own - x / other, sums.y / own - y / other);
            let weight = own * other / (own + other);
            sums.xx += weight * dx * dx;
            sums.yy += weight * dy * dy;
            sums.xy += weight * dx * dy;
        }
        (sums.x, sums.y) = (sums.x + x, sums.y + y);
        (sums.xx, sums.yy, sums.xy) = (
            sums.xx + float(5)?,
            sums.yy + float(6)?,
            sums.xy + float(7)?,
        );
        Ok(())
    }

    /// The result of the aggregate `name`.
    pub(super) fn evaluate(&self, name: &str) -> Result<Datum> {
        let (count, sum) = (Numeric::new(self.count, 0), &self.sum);
        self.evaluate_with(name, || {
            Ok(count
                .multiply(&self.squares)
                .add(&sum.multiply(sum).negate()))
        })
    }

    fn evaluate_with(&self, name: &str, spread: impl Fn() -> Result<Numeric>) -> Result<Datum> {
        let divisor = self.count - i64::from(name.ends_with("_samp"));
        if divisor <= 0 {
            return Ok(Datum::Null);
        } else if self.is_exact {
            return self
                .evaluate_exactly(name, divisor, spread)
                .map(Datum::from);
        }

        let (Floats { x, y, xx, yy, xy }, n) = (self.floats, divisor as f64);
        Ok(Datum::Float(match name {
            "var_pop" | "var_samp" => xx / n,
            "stddev_pop" | "stddev_samp" => (xx / n).sqrt(),
            "covar_pop" | "covar_samp" => xy / n,
            "regr_avgx" => x / n,
            "regr_avgy" => y / n,
            "regr_sxx" => xx,
            "regr_syy" => yy,
            "regr_sxy" => xy,
            "corr" | "regr_r2" | "regr_slope" | "regr_intercept" if xx == 0.0 => {
                return Ok(Datum::Null);
            }
            "corr" if yy == 0.0 => return Ok(Datum::Null),
            "corr" => xy / (xx * yy).sqrt(),
            "regr_r2" if yy == 0.0 => 1.0,
            "regr_r2" => xy * xy / (xx * yy),
            "regr_slope" => xy / xx,
            "regr_intercept" => (y - x * xy / xx) / n,
            _ => x,
        }))
    }

    fn evaluate_exactly(
        &self,
        name: &str,
        divisor: i64,
        spread: impl Fn() -> Result<Numeric>,
    ) -> Result<Numeric> {
        if name.ends_with("total") {
            return Ok(self.sum.clone());
        }
        let count = Numeric::new(self.count, 0);
        let spread = spread()?;
        if spread.signum() <= 0 {
            return Ok(Numeric::new(0, 0));
        }
        let variance = spread.divide(&count.multiply(&Numeric::new(divisor, 0)))?;
        Ok(match name.starts_with("stddev") {
            true => root_to(&variance, variance.scale),
            false => variance,
        })
    }
}
