//! Stores the rows of a join's input in packs, if they never change or expire.
//!
//! The entry `side, PACK, number` holds rows that one key got in one epoch, each behind its length.
//! The cache, the changelog and the store then handle one entry in place of many.
//!
//! An entry of its own counts the copies of a row, whereas a pack repeats them. So that repeated
//! rows do not make the state grow, a run packs only about as many rows as it has seen distinct
//! ones.

use std::hash::BuildHasher;

use flow_model::codec;
use foldhash::quality::FixedState;

use super::{Result, Scope};
use crate::state::concat;

/// No encoded row starts with this byte.
const PACK: u8 = 0xf0;
const PACK_BYTES_MAX: usize = 8 << 10;
/// The estimate of distinct rows is then off by about 3 %.
const REGISTERS: usize = 1_024;
const PACKED_PER_DISTINCT_MAX: f64 = 1.25;

/// Decides which rows of one input are packed.
#[derive(Default)]
pub(crate) struct Packer {
    /// A HyperLogLog sketch of the rows.
    registers: Vec<u8>,
    /// The probability that a new distinct row changes no register.
    saturation: f64,
    /// How many more rows may be packed.
    allowance: f64,
    last_number: i64,
}

impl Packer {
    fn admits(&mut self, row: &[u8]) -> bool {
        self.registers.resize(REGISTERS, 0);
        let hash = FixedState::default().hash_one(row);
        let (register, rank) = (
            &mut self.registers[hash as usize % REGISTERS],
            hash.leading_zeros() as u8 + 1,
        );
        if rank > *register {
            // Each change stands for the distinct rows that it takes on average.
            self.allowance += PACKED_PER_DISTINCT_MAX / (1.0 - self.saturation);
            let [old, new] = [*register, rank].map(|rank| 0.5_f64.powi(rank.into()));
            self.saturation += (old - new) / REGISTERS as f64;
            *register = rank;
        }

        let admits = self.allowance >= 1.0;
        self.allowance -= f64::from(admits);
        admits
    }
}

/// Stores an encoded row in a pack of `list`, or returns false.
pub(super) fn add(scope: &mut Scope, side: usize, list: &[u8], row: &[u8]) -> Result<bool> {
    let packer = &mut scope.packers[side];
    if !packer.admits(row) {
        return Ok(false);
    }
    scope.buffer.clear();
    codec::put_int(&mut scope.buffer, row.len() as i64);
    scope.buffer.extend_from_slice(row);

    let packs = concat(&[list, &[PACK]]);
    let mut is_added = scope
        .sorted
        .extend_last(&scope.key, &packs, &scope.buffer, PACK_BYTES_MAX);
    while !is_added {
        // The clock gives a number that is almost surely new, without a read of the key's last one.
        packer.last_number = (packer.last_number + 1).max(scope.context.now_ms << 12);
        let name = concat(&[&packs, &packer.last_number.to_be_bytes()]);
        is_added = scope.sorted.put_new(&scope.key, &name, &scope.buffer)?;
    }
    Ok(true)
}

/// The encoded rows of an entry, whether it is a pack or not, each with its copies. `name` is
/// without the side.
#[inline]
pub(super) fn rows<'a>(
    name: &'a [u8],
    mut value: &'a [u8],
) -> impl Iterator<Item = (&'a [u8], i64)> {
    std::iter::from_fn(move || {
        let number = codec::take_int(&mut value)?;
        if name.first() == Some(&PACK) {
            let row = value.split_off(..number as usize);
            Some((row.expect("a pack ends with a whole row"), 1))
        } else {
            value = &[];
            Some((name, number))
        }
    })
}
