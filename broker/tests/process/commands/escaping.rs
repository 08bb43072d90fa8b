//! Client-supplied text is escaped, so that it cannot control a terminal, the log or a spreadsheet.

use super::{run, run_failing, run_ok};
use crate::harness::{Broker, eventually};
use crate::trio::free_port;

const NAME: &str = "é\u{1b}[2J\tb\nc\u{9b}\u{202e}";
const ESCAPED: &str = r"é\u{1b}[2J\tb\nc\u{9b}\u{202e}";

#[test]
fn names_are_escaped_in_listings_errors_and_logs() {
    let (data, port) = (tempfile::tempdir().unwrap(), free_port());
    let settings = [
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=1",
        &format!("{NAME}=1"),
    ];
    let mut command = Broker::command(data.path(), port, &settings);
    command.env("THALWEG_LOG", "debug");
    let mut broker = Broker::await_ready(command, data.path(), port).unwrap();

    run_ok(&broker, &["produce", "t"], b"a\n");
    run_ok(
        &broker,
        &[
            "consume",
            "t",
            "--from-beginning",
            "--group",
            NAME,
            "-n",
            "1",
        ],
        b"",
    );
    run_ok(&broker, &["user", "set", NAME], b"password\n");
    for kind in ["group", "user"] {
        for format in ["table", "plain"] {
            let listed = run_ok(&broker, &[kind, "list", "-o", format], b"");
            assert!(listed.contains(ESCAPED), "{listed:?}");
        }
    }

    for args in [
        &["topic", "create", NAME][..],
        &["user", "remove", NAME, "--yes"],
        &["topic", NAME],
    ] {
        let stderr = run(&broker, args, b"").stderr;
        assert!(
            stderr.contains(ESCAPED) && !stderr.contains(['\u{1b}', '\t']),
            "{stderr:?}"
        );
    }

    assert!(run_failing(&broker, &["topic", "create", NAME]).contains(ESCAPED));
    assert!(broker.terminate().success());
    let stored = run_ok(
        &broker,
        &["debug", "groups", data.path().to_str().unwrap()],
        b"",
    );
    assert!(stored.contains(ESCAPED), "{stored:?}");
    assert!(eventually(|| broker.log().contains("stopped")));
    let log = broker.log();
    assert!(
        log.contains(r"[2J\tb\nc") && !log.contains(['\u{1b}', '\t', '\u{202e}']),
        "{log:?}"
    );
}

#[test]
fn formulas_in_csv_cause_a_warning_or_become_text() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    run_ok(
        &broker,
        &["produce", "t"],
        b"-1.5\n=1+1\n@A1\n-1+A1\n\t+A1\na=b\n",
    );

    let export = |more: &[&str]| {
        let args = [&["consume", "t", "--from-beginning", "-o", "csv"], more].concat();
        let output = run(&broker, &args, b"");
        let values = output
            .stdout
            .lines()
            .skip(1)
            .map(|row| row.split(',').nth(5).unwrap());
        (
            values.collect::<Vec<_>>().join(" "),
            output.stderr.matches("--spreadsheet-safe").count(),
        )
    };
    assert_eq!(export(&[]), ("-1.5 =1+1 @A1 -1+A1 \t+A1 a=b".to_owned(), 1));
    assert_eq!(
        export(&["--spreadsheet-safe"]),
        ("-1.5 '=1+1 '@A1 '-1+A1 '\t+A1 a=b".to_owned(), 0)
    );
}
