//! The only broker is killed again and again under clients of both protocols.

use std::time::Duration;

use anyhow::Result;

use super::load::{self, Endpoints, Load};
use super::{Harness, Libraries};
use crate::clock;

const KILLS: usize = 5;

pub(super) fn run_scenario(harness: Harness, libraries: &Libraries) -> Result<String> {
    let Harness { mut node, endpoint } = harness;
    for topic in load::topics(libraries) {
        node.command(&["topic", "create", &topic])?;
    }

    let endpoints = Endpoints {
        kafka: node.address(),
        fluvio: endpoint,
    };

    let mut load = Load::start(&endpoints, libraries)?;
    let mut longest = Duration::ZERO;
    for _ in 0..KILLS {
        load.run_traffic()?;
        node.kill();
        node.start()?;
        longest = longest.max(load.await_progress(clock::now())?);
    }

    let count = load.finish(&endpoints, libraries)?;
    Ok(format!(
        "{count} records are the same for {} libraries after {KILLS} kills; readers went on within {} ms",
        libraries.all().count(),
        longest.as_millis()
    ))
}
