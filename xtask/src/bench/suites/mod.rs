//! The suites. Each has its scenarios in a module, and its method in a text that the report
//! includes.

mod balancing;
pub(super) mod builds;
mod cluster;
mod disk;
mod link;
pub(super) mod node;
mod node_loads;
mod noisy;
mod replicated;
mod scale;
mod short;
mod threads;
pub(super) mod worker;
mod workloads;

use anyhow::Result;

use super::session::Session;

/// In the order of the report.
pub(super) const SUITES: [&Suite; 13] = [
    &replicated::SUITE,
    &workloads::SUITE,
    &disk::SUITE,
    &node::SUITE,
    &cluster::SUITE,
    &balancing::SUITE,
    &scale::SUITE,
    &noisy::SUITE,
    &link::SUITE,
    &threads::SUITE,
    &builds::SUITE,
    &short::SUITE,
    &worker::SUITE,
];

/// The scenarios that `headline` selects. They take several hours on two cores.
pub(super) const HEADLINE: [&str; 14] = [
    "replicated",
    "workloads/plain",
    "workloads/read-back",
    "workloads/connections-200",
    "workloads/tls",
    "workloads/zstd",
    "workloads/groups",
    "workloads/connections",
    "workloads/catch-up",
    "workloads/resume",
    "disk",
    "builds",
    "worker/nexmark",
    "worker/keys",
];

/// The scenarios that `readme` selects: those whose figures the README repeats.
pub(super) const README: [&str; 6] = [
    "node/start",
    "replicated/latency",
    "replicated/replicated-java-16",
    "workloads/plain",
    "disk/device-bytes",
    "worker/nexmark",
];

/// Scenarios that share a method.
#[derive(Debug)]
pub(super) struct Suite {
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    /// The description of the method, in Markdown.
    pub(super) method: &'static str,
    /// Whether its ratios are to a peer, and so belong in the chart.
    pub(super) is_charted: bool,
    pub(super) scenarios: fn() -> Vec<Entry>,
    /// Measures and records the scenarios with these names.
    pub(super) run: fn(&Session<'_>, &[&str]) -> Result<()>,
}

/// A scenario, as the list and the report describe it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    pub(super) name: &'static str,
    /// Sentences, without the last full stop.
    pub(super) description: &'static str,
    /// Whether it runs without being named.
    pub(super) is_default: bool,
}

impl Entry {
    pub(super) const fn new(name: &'static str, description: &'static str) -> Self {
        Self {
            name,
            description,
            is_default: true,
        }
    }

    /// Makes the scenario run only on request if it is one of `names`.
    pub(super) fn on_request_if(self, names: &[&str]) -> Self {
        Self {
            is_default: !names.contains(&self.name),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_scenario_has_a_result_file_of_its_own() {
        let mut seen = BTreeSet::new();
        for suite in SUITES {
            for entry in (suite.scenarios)() {
                assert!(seen.insert((suite.name, entry.name)), "{entry:?}");
            }
        }
    }
}
