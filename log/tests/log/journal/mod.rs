//! The journal from outside: what it takes, what it gives back, and what a power cut may take.

mod fixture;
mod power_cuts;
mod properties;
mod recovery;
mod voyage;
