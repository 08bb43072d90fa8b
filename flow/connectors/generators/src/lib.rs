//! The tables that need no other system: datagen, faker, schedule, print and blackhole.

pub mod datagen;
mod faker;
pub mod print;
pub mod schedule;
