//! The engine over a store in memory, with time as an input.
#![cfg(test)]

mod batches;
mod changes;
mod evictions;
mod fingerprints;
mod folding;
mod guards;
mod hot_keys;
mod invariance;
mod job;
mod lookups;
mod packs;
mod patterns;
mod random;
mod release;
mod select_lists;
mod threads;
mod time;
mod views;
