//! The process tests of plain `cargo test`: at least one for each feature of the broker.
//!
//! This is a subset of the modules of `main.rs`, so `--test process` runs these tests too. A module
//! belongs here if all its tests take a few seconds, run as any user, and start no program beyond
//! those of a minimal Debian (`sh`, `cp`, `tar`).

#![expect(clippy::unwrap_used, reason = "a test fails where a value is missing")]
#![expect(
    clippy::disallowed_methods,
    reason = "the tests measure real processes with real clocks"
)]
#![expect(
    dead_code,
    reason = "the fixtures also serve the other tests of `main.rs`"
)]

#[cfg(feature = "tiered-storage")]
mod bucket;
#[cfg(feature = "jq")]
mod built_in_steps;
mod chains;
mod compaction;
mod connection_limits;
mod debug;
mod files;
mod harness;
mod history;
#[cfg(feature = "http-api")]
mod http_basics;
mod import;
mod kill_nine;
mod member;
mod metrics;
mod module_cache;
mod moves;
mod pipelined;
mod platforms;
mod quotas;
mod secure;
mod shares;
mod streams;
mod tokens;
mod trio;
mod trio_routing;
mod views;

mod authorization {
    #[macro_use]
    mod fill;

    mod audit;
    mod fixture;
    mod listeners;
    mod patterns;
    mod requests;

    pub(crate) use self::fixture::*;
}

mod commands {
    mod escaping;
    mod files;
    mod fixture;

    pub(crate) use self::fixture::*;
}

#[cfg(feature = "http-api")]
mod compat {
    mod assess;
    mod fixture;

    pub(crate) use self::fixture::*;
}

mod fluvio {
    mod clients;
    mod fixture;

    pub(crate) use self::fixture::*;
}

mod forwarding {
    mod budget;
    mod fixture;

    pub(crate) use self::fixture::*;
}

mod links {
    mod cutover;
    mod fixture;

    pub(crate) use self::fixture::*;
}

mod old_data {
    mod dump;
    mod fill;
    mod fixture;
    mod opening;

    pub(crate) use self::fixture::*;
}

mod telemetry {
    mod clients;
    mod fixture;
    mod receiver;

    pub(crate) use self::fixture::*;
}

#[cfg(feature = "tiered-storage")]
mod tiered {
    mod fixture;
    mod lifecycle;

    pub(crate) use self::fixture::*;
}

mod transactions {
    pub(crate) mod producer;
    mod reader;
    mod visibility;
}
