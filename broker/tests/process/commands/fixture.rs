//! Runs the command line against a broker.

use std::io::Write;
use std::process::{Command, Stdio};

use crate::harness::Broker;

/// What a command said and how it ended.
pub(crate) struct Ended {
    pub(crate) out: String,
    pub(crate) err: String,
    pub(crate) code: Option<i32>,
}

/// Runs a command against a broker, with something on its standard input.
pub(crate) fn run(broker: &Broker, words: &[&str], input: &[u8]) -> Ended {
    let mut child = Command::new(env!("CARGO_BIN_EXE_thalweg"))
        .args(words)
        .env("THALWEG_BOOTSTRAP", format!("127.0.0.1:{}", broker.port))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A command that refuses its input may be gone before all of it is written.
    let written = child.stdin.take().unwrap().write_all(input);
    let ended = child.wait_with_output().unwrap();
    let ended = Ended {
        out: String::from_utf8(ended.stdout).unwrap(),
        err: String::from_utf8(ended.stderr).unwrap(),
        code: ended.status.code(),
    };
    assert!(written.is_ok() || ended.code != Some(0), "{}", ended.err);
    ended
}

/// What a command says that is expected to fail.
pub(crate) fn refused(broker: &Broker, words: &[&str]) -> String {
    let ended = run(broker, words, b"");
    assert_ne!(ended.code, Some(0), "{words:?}: {}", ended.out);
    ended.err
}

/// What a command writes that is expected to do its work.
pub(crate) fn done(broker: &Broker, words: &[&str], input: &[u8]) -> String {
    let ended = run(broker, words, input);
    assert_eq!(ended.code, Some(0), "{words:?}: {}", ended.err);
    ended.out
}

/// The output of a command line that must succeed. Its words are separated by spaces.
pub(crate) fn prints(broker: &Broker, line: &str) -> String {
    done(broker, &line.split(' ').collect::<Vec<_>>(), b"")
}

/// Asserts that a command line fails with this text in its error.
pub(crate) fn fails(broker: &Broker, line: &str, expected: &str) {
    let error = refused(broker, &line.split(' ').collect::<Vec<_>>());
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
