//! The first examples of `docs/reference/transforms.md` and `docs/reference/fluvio.md`, as they are
//! written there.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::harness::{Harness, listen_for_fluvio, report_result, shell};
use crate::faults::{Client, Node};
use crate::progress::Progress;
use crate::toolchain::Program;
use crate::{child, package};

/// Runs of the Python example: a producer that is dropped early loses its record only sometimes.
const PYTHON_RUNS: usize = 10;

pub(super) fn run_scenario(harness: &Harness<'_>, progress: &mut Progress) -> Result<usize> {
    let mut node = harness.node("examples")?;
    let address = listen_for_fluvio(&mut node)?;
    node.start()?;
    let mut failures = report_result(progress, "transforms.md", transforms(harness, &node))?;
    if let Some(client) = harness
        .fluvio
        .iter()
        .find(|client| client.name == "fluvio-python")
    {
        node.command(&["topic", "create", "orders"])?;
        failures += report_result(progress, "fluvio.md", python(client, &address))?;
    }
    Ok(failures)
}

fn code_block(page: &str, language: &str, number: usize) -> Result<String> {
    let text = std::fs::read_to_string(
        package::folder()
            .with_file_name("docs/reference")
            .join(page),
    )?;
    let block = text
        .split(&format!("```{language}\n"))
        .nth(number + 1)
        .and_then(|rest| rest.split_once("```"));
    Ok(block
        .with_context(|| format!("{page} lacks an example"))?
        .0
        .to_owned())
}

fn transforms(harness: &Harness<'_>, node: &Node) -> Result<String> {
    for (number, expected) in [
        "{\"country\": \"DE\", \"card\": \"***1111\"}\n",
        "{\"card\": \"***1111\"}\n{\"card\": \"***1111\"}\n",
    ]
    .into_iter()
    .enumerate()
    {
        let printed = shell(harness, node, &code_block("transforms.md", "sh", number)?)?;
        let records: String = printed
            .split_inclusive('\n')
            .filter(|line| line.starts_with('{'))
            .collect();
        ensure!(records == expected, "it printed {printed}");
    }
    Ok("both examples print what they say".to_owned())
}

fn python(client: &Client, address: &str) -> Result<String> {
    const DEFAULT: &str = "127.0.0.1:9003";
    let code = code_block("fluvio.md", "python", 0)?;
    ensure!(code.contains(DEFAULT), "the example has another address");
    let python = Program {
        path: client.program.path.clone(),
        arguments: vec!["-c".to_owned(), code.replace(DEFAULT, address)],
        environment: vec![("RUST_LOG".to_owned(), "off".to_owned())],
    };
    let mut expected = Vec::new();
    for offset in 0..PYTHON_RUNS {
        expected.push(format!("{offset} key value"));
        let printed = child::run(&python, &[], Vec::new(), Duration::from_secs(60))?;
        ensure!(
            printed.lines().eq(&expected),
            "run {offset} printed {printed}"
        );
    }
    Ok(format!("stored and read its record {PYTHON_RUNS} times"))
}
