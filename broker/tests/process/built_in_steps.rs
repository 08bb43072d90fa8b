//! `jq` and the transforms of connectors, in topics and on the command line.

use std::fs;

use tempfile::TempDir;

use crate::chains::store;
use crate::commands::{cli, run, run_ok, single_node};
use crate::harness::{Broker, batch};
use crate::module_cache;
use crate::views::{create_view, tolerate_errors};

const INVALID_RECORD: i16 = 87;

fn create(broker: &Broker, topic: &str, transforms: &str) {
    let config = format!("produce.transforms={transforms}");
    run_ok(
        broker,
        &["topic", "create", topic, "--config", &config],
        b"",
    );
}

fn consume(broker: &Broker, topic: &str) -> String {
    cli(broker, &format!("consume {topic} --from-beginning"))
}

/// The error message of a command that must fail.
fn failure(broker: &Broker, arguments: &[&str], input: &str) -> String {
    let output = run(broker, arguments, input.as_bytes());
    assert_eq!(output.code, Some(1), "{arguments:?}");
    output.stderr
}

#[test]
fn every_step_of_connectors_runs_in_a_topic() {
    let (broker, _data) = single_node();
    let shift = r#"[{"operation": "shift", "spec": {"a": "b"}}]"#;
    let sql =
        r#"{"table": "t", "map-columns": {"c": {"json-key": "a", "value": {"type": "int"}}}}"#;
    let feed = "<rss><channel><title>T</title></channel></rss>";
    for (number, (transforms, input, expected)) in [
        (
            "jq(filter: 'select(.a > 1) | {b: .a}')",
            "{\"a\":1}\n{\"a\":2}",
            r#"{"b":2}"#,
        ),
        ("infinyon/jaq@0.1.0(filter: '.[]')", "[]", "[]"),
        (
            &format!("jolt(spec: '{shift}')"),
            r#"{"a":1}"#,
            r#"{"b":1}"#,
        ),
        (
            &format!(r#"[{{"uses": "jolt", "with": {{"spec": {shift}}}}}]"#),
            r#"{"a":1}"#,
            r#"{"b":1}"#,
        ),
        ("regex-filter(regex: ^a)", "ab\nba", "ab"),
        ("array-map-json | jq(filter: . + 1)", "[1, 2]", "2\n3"),
        ("csv-json", "a,b", "[]"),
        ("xml-json", "<a>1</a>", r#"{"a":"1"}"#),
        ("rss-json | jq(filter: .title)", feed, r#""T""#),
        (
            &format!("json-sql(mapping: '{sql}') | jq(filter: .Insert.table)"),
            r#"{"a":1}"#,
            r#""t""#,
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let topic = format!("t{number}");
        create(&broker, &topic, transforms);
        run_ok(&broker, &["produce", &topic], input.as_bytes());
        assert_eq!(
            consume(&broker, &topic).trim_end(),
            expected,
            "{transforms}"
        );
    }
}

#[test]
fn a_view_keeps_keys_and_tombstones_and_skips_bad_records() {
    let (broker, _data) = single_node();
    let produce = ["produce", "t", "--key-separator", "=", "--tombstones"];
    run_ok(&broker, &produce, b"a=\nb=1\nc=x\nd=\ne=2\nf=\n");
    create_view(&mut broker.connect(), "v", "t", "jq(filter: . * 10)");
    tolerate_errors(&mut broker.connect(), "v");
    let records = cli(&broker, r"consume v --from-beginning -f %o:%k:%v\n");
    let records = Vec::from_iter(records.lines());
    assert_eq!(records, ["0:a:", "1:b:10", "3:d:", "4:e:20", "5:f:"]);
}

#[test]
fn a_view_skips_a_record_only_for_a_limit_that_every_read_reaches() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t");
    run_ok(&broker, &["produce", "t"], b"1\n2\n3\n");
    let at_two = |filter: &str| format!("jq(filter: 'if . == 2 then {filter} else . end')");
    create_view(
        &mut broker.connect(),
        "loops",
        "t",
        &at_two("(def f: f; f)"),
    );
    tolerate_errors(&mut broker.connect(), "loops");
    assert_eq!(consume(&broker, "loops"), "1\n3\n");

    let huge = at_two(r#""x" * 4000000000"#);
    create_view(&mut broker.connect(), "grows", "t", &huge);
    tolerate_errors(&mut broker.connect(), "grows");
    let read = ["consume", "grows", "--from-beginning", "--timeout", "3"];
    let stopped = run(&broker, &read, b"");
    assert_eq!(
        (stopped.code, stopped.stdout.contains('3')),
        (Some(1), false)
    );

    let changed = format!("view.transforms={}", at_two("20"));
    run_ok(
        &broker,
        &["topic", "alter", "grows", "--set", &changed, "--yes"],
        b"",
    );
    assert_eq!(consume(&broker, "grows"), "1\n20\n3\n");
}

#[test]
fn a_bad_program_is_refused_when_the_topic_is_configured() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t");
    let nested = format!("jq(filter: '{}')", "[".repeat(30_000));
    for (transforms, expected) in [
        ("jq(filter: '{a:')", "expected closing brace"),
        ("jq", "`filter` is required"),
        ("jolt(spec: 1)", "`spec`"),
        ("regex-filter(regex: '(')", "unclosed group"),
        (&nested, "jq: "),
    ] {
        let config = format!("produce.transforms={transforms}");
        for command in [["create", "new", "--config"], ["alter", "t", "--set"]] {
            let error = failure(
                &broker,
                &[&["topic"], &command[..], &[&config]].concat(),
                "",
            );
            assert!(error.contains(expected), "{error}");
        }
    }
    let view = "topic create v --config view.source=t --config view.transforms=array-map-json";
    let error = failure(&broker, &Vec::from_iter(view.split(' ')), "");
    assert!(error.contains("turns one record into several"), "{error}");
}

#[test]
fn a_step_is_stopped_at_each_limit_and_other_topics_go_on() {
    let (broker, _data) = single_node();
    create(&broker, "good", "jq(filter: . + 1)");
    let mut client = broker.connect();
    let doubled = "reduce range(60) as $i (0; [., .])";
    let jq = |filter: &str| format!("jq(filter: 'if . == 0 then 0 else {filter} end')");
    let cases = [
        (jq("(def f: f; f)"), "1", "ran for too long"),
        // One comparison, in which the interpreter counts nothing.
        (
            jq(&format!("({doubled}) < ({doubled})")),
            "1",
            "ran for too long",
        ),
        // Printing this reaches the limit on time or on memory first, depending on the machine.
        (jq(&format!("({doubled})")), "1", "SmartModule jq"),
        (jq(r#""x" * 4000000000"#), "1", "memory"),
        (jq(r#""x" * 1000000000000000000"#), "1", "memory"),
        (jq("(def f: 1 + f; f)"), "1", "stack"),
        (jq(r#""x" * 2000000"#), "1", "returned 2000002 bytes"),
        (
            r#"jolt(spec: '[{"operation": "shift", "spec": {"*": "a[&(0)]"}}]')"#.to_owned(),
            r#"{"99999999999": 1}"#,
            "memory",
        ),
    ];
    for (number, (transforms, value, expected)) in cases.iter().enumerate() {
        let topic = format!("bad{number}");
        create(&broker, &topic, transforms);
        let harmless = if transforms.starts_with("jq") {
            "0"
        } else {
            "{}"
        };
        let values = [harmless, harmless, value, harmless].map(|it| it.as_bytes().to_vec());
        let mut request = crate::harness::produce_request(&topic, 0, batch(&values, None));
        // The limit is CPU time, which a step gets slowly on a busy machine.
        request.timeout_ms = 80_000;
        let response = client.call(&request, 9).unwrap();
        let response = &response.responses[0].partition_responses[0];
        let message = response.error_message.as_deref().unwrap_or_default();
        assert_eq!(
            response.error_code, INVALID_RECORD,
            "{transforms}: {message}"
        );
        assert!(message.starts_with("record 2: "), "{transforms}: {message}");
        assert!(message.contains(expected), "{transforms}: {message}");

        run_ok(
            &broker,
            &["produce", "good", "--value", &number.to_string()],
            b"",
        );
    }
    assert_eq!(consume(&broker, "good"), "1\n2\n3\n4\n5\n6\n7\n8\n");
}

#[test]
#[cfg(target_os = "linux")]
fn a_killed_process_costs_no_record() {
    let (broker, _data) = single_node();
    create(&broker, "t", "jq(filter: . + 1)");
    let tasks = fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap();
    let children =
        tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join("children")).ok());
    let children = children.collect::<String>();
    let children = Vec::from_iter(children.split_whitespace());
    assert_eq!(children.len(), 1);
    let child = thalweg_testkit::Pid::new(children[0].parse().unwrap()).unwrap();
    child.signal(thalweg_testkit::Signal::KILL).unwrap();

    run_ok(&broker, &["produce", "t"], b"1\n2\n");
    assert_eq!(consume(&broker, "t"), "2\n3\n");
}

#[test]
fn a_stored_module_replaces_the_step_of_its_name() {
    let (broker, _data) = single_node();
    module_cache::share(&broker, &["filter.wasm.gz"]);
    store(&mut broker.connect(), "regex-filter", "filter.wasm.gz");
    create(&broker, "t", "regex-filter");
    run_ok(&broker, &["produce", "t"], b"US\nEU\n");
    assert_eq!(consume(&broker, "t"), "EU\n");
}

#[test]
fn a_module_may_have_four_mebibytes() {
    let (broker, data) = single_node();
    let modules = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../smartmodule-host/tests/modules"
    );
    let packed = fs::read(format!("{modules}/filter.wasm.gz")).unwrap();
    let mut module = thalweg_smartmodule_host::unpack(&packed).unwrap();
    // A custom section without a name, of 3 MiB that do not compress.
    module.extend([0, 0x80, 0x80, 0xc0, 0x01, 0]);
    let noise = std::iter::successors(Some(1_u32), |it| {
        Some(it.wrapping_mul(747_796_405).wrapping_add(1))
    });
    module.extend(noise.map(|it| it.to_be_bytes()[0]).take((3 << 20) - 1));
    let file = data.path().join("large.wasm");
    // A build without optimization takes several CPU seconds to compile a module.
    let store = [
        "--timeout",
        "110s",
        "smartmodule",
        "create",
        "large",
        "--wasm-file",
        file.to_str().unwrap(),
    ];

    fs::write(&file, module.repeat(2)).unwrap();
    let error = failure(&broker, &store, "");
    assert!(error.contains("4096 KiB"), "{error}");

    fs::write(&file, module).unwrap();
    run_ok(&broker, &store, b"");
    create(&broker, "t", "large");
    run_ok(&broker, &["produce", "t"], b"US\nEU\n");
    assert_eq!(consume(&broker, "t"), "EU\n");
}

#[test]
fn produce_and_consume_run_a_chain() {
    let (broker, data) = single_node();
    let chain = "jq(filter: .items) | array-map-json | regex-filter(regex: '[0-8]')";
    let produce = [
        "produce",
        "t",
        "-k",
        "k",
        "-H",
        "h=1",
        "--transforms",
        chain,
    ];
    run_ok(
        &broker,
        &produce,
        b"{\"items\": [1, 9, 2]}\n{\"items\": []}\n",
    );
    let error = failure(
        &broker,
        &produce,
        "{\"items\": [3]}\nnonsense\n{\"items\": [4]}\n",
    );
    assert!(
        error.contains("record 2") && error.contains("invalid JSON"),
        "{error}"
    );
    assert_eq!(
        cli(&broker, r"consume t --from-beginning -f %k%v\n"),
        "k1\nk2\nk3\n"
    );

    let file = data.path().join("steps.yaml");
    let steps = "transforms:\n  - uses: infinyon/jaq@0.1.0\n    with: {filter: '{a: .}'}\n  \
                 - uses: jolt\n    with:\n      spec: [{operation: shift, spec: {a: b}}]\n";
    fs::write(&file, steps).unwrap();
    let consume = format!(
        "consume t --from-beginning -n 2 --transforms {}",
        file.display()
    );
    assert_eq!(cli(&broker, &consume), "{\"b\":1}\n{\"b\":2}\n");
}

#[test]
fn a_new_module_is_the_example_under_its_own_name() {
    let (broker, _data) = single_node();
    let parent = TempDir::new().unwrap();
    let folder = parent.path().join("eu-orders");
    let new = ["smartmodule", "new", folder.to_str().unwrap()];
    let created = run(&broker, &new, b"");
    assert_eq!(created.code, Some(0));
    assert!(created.stderr.contains("\n  cargo test\n"));
    let read = |file| fs::read_to_string(folder.join(file)).unwrap();
    assert!(read("Cargo.toml").contains("name = \"eu-orders\""));
    assert!(read("src/lib.rs").contains("#[test]"));
    assert!(failure(&broker, &new, "").contains("not empty"));
}

#[test]
fn a_dead_letter_and_the_log_lack_what_a_later_step_hides() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create refused");
    create(
        &broker,
        "t",
        "jq(filter: '.n += .card') | jq(filter: 'del(.card)')",
    );
    let input = b"{\"n\":1,\"card\":\"secret\"}\n{\"n\":1,\"card\":\"secret\",}\n";
    assert_eq!(run(&broker, &["produce", "t"], input).code, Some(1));
    let rejected = cli(&broker, "topic describe t");
    cli(
        &broker,
        "topic alter t --set produce.errors.deadletterqueue.topic.name=refused",
    );
    run_ok(&broker, &["produce", "t"], input);

    let letters = cli(&broker, r"consume refused --from-beginning -f %v|%h\n");
    let values = Vec::from_iter(letters.lines().filter_map(|it| Some(it.split_once('|')?.0)));
    assert_eq!(values, [r#"{"n":1,"card":"***"}"#, ""], "{letters}");
    assert!(letters.contains("the value is left out"), "{letters}");
    let told = [
        letters,
        rejected,
        cli(&broker, "topic describe t"),
        broker.log(),
    ]
    .concat();
    assert!(!told.contains("secret"), "{told}");
}
