//! The example that the README runs.

use std::process::Command;

use crate::broker::thalweg;
use crate::harness::{FREE_QUERY_PORTS, Process, free_port};

#[test]
fn the_revenue_example_prints_each_update_once() {
    let mut script = Command::new("../../examples/flow-revenue/run.sh");
    script
        .env("THALWEG_BIN", thalweg().get_program())
        .env("THALWEG_FLOW_BIN", env!("CARGO_BIN_EXE_thalweg-flow"))
        .envs(FREE_QUERY_PORTS)
        .env("PORT", free_port().to_string());
    assert_eq!(
        Process::spawn(&mut script)
            .succeeds()
            .lines()
            .collect::<Vec<_>>(),
        [
            r#"{"product":"tea","total":6.5}"#,
            r#"{"product":"cake","total":4.75}"#,
            r#"{"product":"tea","total":9.75}"#
        ]
    );
}
