//! Tests of the journal's public API: writing, replay and crash safety.

mod erasure;
mod fixture;
mod model;
mod power_cuts;
mod properties;
mod recovery;
