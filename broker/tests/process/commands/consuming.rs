//! `consume` with several topics and with SmartModules.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use super::{assert_cli_fails, cli, run, run_ok, single_node};
use crate::chains::store;
use crate::module_cache;

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn several_topics_are_consumed_with_and_without_a_group() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create a b -p 2");
    run_ok(&broker, &["produce", "a", "-p", "0"], b"1\n2\n");
    run_ok(&broker, &["produce", "b", "-p", "0"], b"3\n4\n");
    run_ok(&broker, &["produce", "b", "-p", "1"], b"5\n6\n");

    let all = ["a\t1", "a\t2", "b\t3", "b\t4", "b\t5", "b\t6"];
    assert_eq!(sorted(&cli(&broker, "consume a b,a --from-beginning")), all);
    assert_eq!(
        sorted(&cli(&broker, r"consume a b -p 0 --offset -1 -f %t:%v\n")),
        ["a:2", "b:4"]
    );

    let halves = [(); 2].map(|()| cli(&broker, "consume a b -g g --from-beginning -n 3"));
    assert_eq!(sorted(&halves.concat()), all);
    assert_eq!(cli(&broker, "group lag g"), "g\tEmpty\t0\t0\ta:0 b:0\n");
    assert_cli_fails(
        &broker,
        "consume a missing --from-beginning",
        "topic 'missing' does not exist",
    );
}

#[test]
fn partitions_that_are_added_meanwhile_are_consumed_from_their_start() {
    let (broker, _data) = single_node();
    cli(&broker, "produce t -v old");
    // Without --from-beginning, these groups would start other partitions at the end.
    for group in ["own", "console"] {
        cli(
            &broker,
            &format!("group reset-offsets {group} --topic t --to-earliest --execute"),
        );
    }

    let address = format!("127.0.0.1:{}", broker.port);
    let console = format!("--bootstrap-server {address} --topic t --max-messages 2");
    let consumers = [
        (
            "thalweg",
            format!("-b {address} consume t -n 2 --from-beginning --follow"),
        ),
        (
            "thalweg",
            format!("-b {address} consume t -n 2 --group own"),
        ),
        (
            "kafka-console-consumer",
            format!("{console} --from-beginning"),
        ),
        (
            "kafka-console-consumer",
            format!("{console} --group console"),
        ),
    ]
    .map(|(program, line)| {
        let mut child = Command::new(env!("CARGO_BIN_EXE_thalweg"))
            .arg0(program)
            .args(line.split(' '))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "old", "{line}");
        (child, lines)
    });

    cli(&broker, "topic add-partitions t --by 1 --yes");
    cli(&broker, "produce t -p 1 -v new");
    for (mut child, mut lines) in consumers {
        assert_eq!(lines.next().unwrap().unwrap(), "new");
        assert!(child.wait().unwrap().success());
    }
}

#[test]
fn smartmodules_transform_what_is_consumed_and_leave_no_topic() {
    let (broker, _data) = single_node();
    module_cache::share(&broker, &["aggregate.wasm.gz", "init.wasm.gz"]);
    store(&mut broker.connect(), "sum", "aggregate.wasm.gz");
    cli(&broker, "produce a -v 1");
    cli(&broker, "produce a -v 2 -H lang=en");
    run_ok(&broker, &["produce", "b"], b"10\nx\n20\n");
    let topics = cli(&broker, "topic list --internal");
    let sums = run(
        &broker,
        &[
            "consume",
            "a",
            "b",
            "--from-beginning",
            "--smartmodule",
            "sum",
        ],
        b"",
    );
    assert_eq!(
        sorted(&sums.stdout),
        ["a\t1", "a\t3", "b\t10", "b\t30"],
        "{}",
        sums.stderr
    );
    assert!(
        sums.stderr.contains("skipped offset 1 of topic 'b'"),
        "{}",
        sums.stderr
    );
    assert_eq!(sums.code, Some(1));
    let consume = "consume a --from-beginning --smartmodule";
    assert_eq!(
        cli(
            &broker,
            &format!("{consume} filter-header -e header=lang -e equals=en -n 1 -f %o:%v")
        ),
        "1:2"
    );

    assert_cli_fails(
        &broker,
        &format!("{consume} filter-header"),
        "cannot load SmartModule 'filter-header'",
    );
    assert_cli_fails(
        &broker,
        &format!("{consume} missing"),
        "cannot download SmartModule 'missing'",
    );
    assert_eq!(
        cli(
            &broker,
            &format!("{consume}-path ../smartmodule-host/tests/modules/init.wasm.gz -e word=2")
        ),
        "2\n"
    );
    assert_eq!(cli(&broker, "topic list --internal"), topics);
}

#[test]
fn a_record_is_not_committed_until_all_its_outputs_are_printed() {
    let (broker, _data) = single_node();
    module_cache::share(&broker, &["array-map.wasm.gz"]);
    run_ok(&broker, &["produce", "t"], b"a b\nc d\ne\n");
    let consume = "consume t -g g --from-beginning";
    let module = "--smartmodule-path ../smartmodule-host/tests/modules/array-map.wasm.gz";
    assert_eq!(
        cli(&broker, &format!("{consume} -n 3 {module}")),
        "a\nb\nc\n"
    );
    assert_eq!(cli(&broker, &format!("{consume} -n 1")), "c d\n");
}
