//! `RAND` and `RAND_INTEGER`. With a seed they give the numbers of `java.util.Random`, as in Flink.

use std::sync::Mutex;

use flow_model::{DataType as T, Value};

use super::Engines::{Both, Streams};
use super::Family;
use crate::call::Call;
use crate::call::Param::Int;
use crate::{Expr, Result};

pub(super) const FUNCTIONS: Family = &[
    (&["RAND"], Both, |c| match c.args.len() {
        0 => c.fallible(T::Double, |_, context| Ok(context.random.f64())),
        _ => seeded(c.takes(&[Int])?, T::Double, |random, _| {
            Ok(random.fraction().into())
        }),
    }),
    (&["RAND_INTEGER"], Streams, |c| match c.args.len() {
        2 => seeded(c.takes(&[Int, Int])?, T::Int, |random, a| {
            Ok(random.below(bound(&a[1])?).into())
        }),
        _ => c.takes(&[Int])?.fallible(T::Int, |a, context| {
            Ok(context.random.i64(0..bound(&a[0])?))
        }),
    }),
];

fn bound(value: &Value) -> Result<i64> {
    match value.as_int() as i32 {
        bound @ 1.. => Ok(bound.into()),
        _ => Err("the bound of RAND_INTEGER must be positive".to_owned()),
    }
}

/// A constant seed starts one sequence for all rows. Any other starts one for each row.
fn seeded(
    call: Call,
    result: T,
    draw: fn(&mut Congruential, &[Value]) -> Result<Value>,
) -> Result<Expr> {
    let shared = call
        .literal(0)
        .map(|seed| Mutex::new(Congruential::new(seed.as_int())));
    call.fallible(result, move |a, _| match &shared {
        Some(random) => draw(&mut random.lock().expect("drawing does not panic"), a),
        None => draw(&mut Congruential::new(a[0].as_int()), a),
    })
}

/// The linear congruential generator that Java's API specifies.
struct Congruential(i64);

impl Congruential {
    const MULTIPLIER: i64 = 0x5_deec_e66d;
    const MASK: i64 = (1 << 48) - 1;

    fn new(seed: i64) -> Self {
        Self((seed ^ Self::MULTIPLIER) & Self::MASK)
    }

    fn bits(&mut self, count: u32) -> i64 {
        self.0 = self.0.wrapping_mul(Self::MULTIPLIER).wrapping_add(11) & Self::MASK;
        self.0 >> (48 - count)
    }

    fn fraction(&mut self) -> f64 {
        ((self.bits(26) << 27) + self.bits(27)) as f64 / (1_i64 << 53) as f64
    }

    fn below(&mut self, bound: i64) -> i64 {
        loop {
            let drawn = self.bits(31);
            if bound.count_ones() == 1 {
                return (bound * drawn) >> 31;
            } else if drawn - drawn % bound + bound <= 1 << 31 {
                return drawn % bound;
            }
        }
    }
}
