//! The engine over a store in memory, with time as an input.
#![cfg(test)]

mod invariance;
mod job;
mod time;
