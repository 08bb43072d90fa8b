//! The tables that need no other system: datagen, faker, schedule, print and blackhole.
//!
//! This crate is internal to the worker, and its interface can change in any release.

pub mod datagen;
mod faker;
pub mod print;
pub mod schedule;
