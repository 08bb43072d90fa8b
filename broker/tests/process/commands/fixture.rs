//! Runs the command line against a broker.

use std::io::Write;
use std::process::{Command, Stdio};

use crate::harness::Broker;

/// The output and exit code of a command.
pub(crate) struct CommandOutput {
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    pub(crate) code: Option<i32>,
}

/// Runs a command against a broker, with `input` on its standard input.
pub(crate) fn run(broker: &Broker, args: &[&str], input: &[u8]) -> CommandOutput {
    let mut child = Command::new(env!("CARGO_BIN_EXE_thalweg"))
        .args(args)
        .env("THALWEG_BOOTSTRAP", format!("127.0.0.1:{}", broker.port))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A command that rejects its input may exit before all of it is written.
    let written = child.stdin.take().unwrap().write_all(input);
    let output = child.wait_with_output().unwrap();
    let output = CommandOutput {
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
        code: output.status.code(),
    };
    assert!(
        written.is_ok() || output.code != Some(0),
        "{}",
        output.stderr
    );
    output
}

/// Runs a command that must fail, and returns its standard error.
pub(crate) fn run_failing(broker: &Broker, args: &[&str]) -> String {
    let output = run(broker, args, b"");
    assert_ne!(output.code, Some(0), "{args:?}: {}", output.stdout);
    output.stderr
}

/// Runs a command that must succeed, and returns its standard output.
pub(crate) fn run_ok(broker: &Broker, args: &[&str], input: &[u8]) -> String {
    let output = run(broker, args, input);
    assert_eq!(output.code, Some(0), "{args:?}: {}", output.stderr);
    output.stdout
}

/// Runs a space-separated command line that must succeed, and returns its standard output.
pub(crate) fn cli(broker: &Broker, line: &str) -> String {
    run_ok(broker, &line.split(' ').collect::<Vec<_>>(), b"")
}

/// Runs a command like [`cli`], and again if retention deletes records while it reads them.
pub(crate) fn cli_beside_retention(broker: &Broker, line: &str) -> String {
    for _ in 0..20 {
        let output = run(broker, &Vec::from_iter(line.split(' ')), b"");
        if !output.stderr.contains("deleted before they could be read") {
            assert_eq!(output.code, Some(0), "{line}: {}", output.stderr);
            return output.stdout;
        }
    }
    panic!("{line}: records were deleted during every attempt");
}

/// Asserts that a command line fails with this text in its error.
pub(crate) fn assert_cli_fails(broker: &Broker, line: &str, expected: &str) {
    let error = run_failing(broker, &line.split(' ').collect::<Vec<_>>());
    assert!(error.contains(expected), "{line}: {error}");
}

/// A broker whose coordinators start quickly, and its data directory.
pub(crate) fn single_node() -> (Broker, tempfile::TempDir) {
    let data = tempfile::tempdir().unwrap();
    let settings = [
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ];
    (Broker::start_with(data.path(), &settings), data)
}
