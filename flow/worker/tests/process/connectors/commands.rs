//! Connectors under the commands of all jobs, the templates, and SmartModules.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use thalweg_smartmodule_host::{Allocation, Engine};

use super::rig::{CACHE, DEAD_LETTERS, PASSWORD, Rig, logs};
use crate::harness::{Workspace, free_port, wait_until};
use crate::module_cache;

const FILE: &str = "apiVersion: 0.2.0
meta:
  version: 0.2.9
  name: sensors
  type: mqtt-source
  topic:
    meta: {name: readings}
    partition: {count: 2}
  secrets: [{name: URL}]
  producer: {linger: 1ms, batch-size: 16kb, compression: gzip}
mqtt:
  url: ${{ secrets.URL }} # not ${{ secrets.OTHER }}
  topic: a/#
  timeout: {secs: 30, nanos: 0}
transforms:
  - uses: infinyon/regex-filter@0.2.0
    with: {regex: a}
";

#[test]
fn files_are_checked_and_explained_without_a_broker() {
    let workspace = Workspace::new("");
    workspace.write("c.yaml", FILE);
    let explained = workspace.flow("explain c.yaml").succeeds();
    let expected = "mqtt-source\n  -> infinyon/regex-filter@0.2.0\n  -> topic 'readings'\n\nBad records stop the connector\nDelivery: at least once";
    assert!(explained.contains(expected), "{explained}");
    for (from, to, line, cause) in [
        ("type:", "typ:", 7, "a connector needs `meta.type`"),
        ("\nmeta:", "\nMeta:", 1, "a connector needs `meta.type`"),
        ("mqtt-source", "[mqtt-source]", 5, "expected"),
        ("mqtt-source", "mqtt", 5, "unknown connector type 'mqtt'"),
        ("{count: 2}", "{cuont: 2}", 8, "unknown field `cuont`"),
        ("{count: 2}", "{count: many}", 8, "u16"),
        ("16kb", "16 apples", 10, "expected a size"),
        ("mqtt:", "http:", 11, "unknown field `http`"),
        (
            "secrets.URL",
            "secrets.URI",
            12,
            "secret 'URI' is not listed",
        ),
        (
            "${{ secrets.URL }}",
            "http://u:password@h",
            12,
            "`url` must be a URL that starts with mqtt://",
        ),
        ("  topic: a/#", "  topik: a/#", 13, "unknown field `topik`"),
        (
            "{secs: 30, nanos: 0}",
            "soon",
            14,
            "'soon' is not a duration",
        ),
        ("{regex: a}", "{regex: (}", 16, "unclosed group"),
    ] {
        workspace.write("c.yaml", FILE.replace(from, to));
        let mut check = workspace.flow("check c.yaml");
        assert_eq!(check.exit_code(), Some(1));
        let error = check.stderr();
        assert!(
            error.contains(&format!("c.yaml:{line}:"))
                && error.contains(cause)
                && !error.contains("u:password")
        );
    }
}

#[test]
fn the_templates_run_on_a_worker_with_its_secrets() {
    let rig = Rig::new();
    rig.flow("new connector lines").succeeds();
    rig.flow("new connector copy --sink").succeeds();
    let edit = |path: &str, from: &str, to: &str| {
        let text = fs::read_to_string(rig.workspace.path(path)).unwrap();
        assert!(text.contains(from));
        rig.workspace.write(path, text.replace(from, to));
    };
    edit(
        "copy/connector.yaml",
        "topic: copy",
        "topic: lines\n  on-error: skip",
    );
    edit("copy/connector.yaml", "# ", "");
    edit("copy/connector.yaml", "It runs", "# It runs");
    edit("copy/connector.yaml", "API_TOKEN", "PASSWORD");
    edit(
        "copy/sink.py",
        "    values = [",
        "    print(config['token'] == 'hunter2' + '-very-secret', config['token'], 'THALWEG_SECRET_PASSWORD' in os.environ)\n    values = [",
    );
    let source = rig.run("lines/connector");
    assert_eq!(rig.values("lines", 1), ["hello"]);
    drop(source);
    rig.broker.produce("lines", &["two\nlines"]);
    rig.workspace.write("lines/lines.txt", "hello\nagain\n");
    for name in ["lines", "copy"] {
        rig.flow(&format!("deploy {name}/connector.yaml"))
            .succeeds();
    }
    let mut refusing = rig.flow("worker");
    logs(&mut refusing, "only with --allow-programs");
    refusing.stops();

    let port = free_port();
    let mut worker = rig.flow(&format!(
        "worker --allow-programs --metrics 127.0.0.1:{port}"
    ));
    let copied = || fs::read_to_string(rig.workspace.path("copy/lines.txt")).unwrap();
    wait_until("the lines are copied", || copied() == "hello\nagain\n");
    logs(&mut worker, "copy/connector: True *** False");
    wait_until("the metrics count the skipped record", || {
        let text = crate::http::get(&format!("http://127.0.0.1:{port}/metrics"));
        text.contains("thalweg_flow_source_skipped_total{job_name=\"copy\",table=\"lines\"} 1")
    });
    wait_until("both are listed", || {
        rig.flow("list").succeeds().matches("running").count() == 2
    });
    assert!(
        rig.flow("explain copy")
            .succeeds()
            .contains("topic 'lines'\n  -> program-sink")
    );
    for topic in ["_flow-jobs", "_flow-status", "_flow-copy-changelog"] {
        assert!(!rig.broker.values(topic).concat().contains(PASSWORD));
    }
    edit("copy/connector.yaml", "topic: lines", "topic: other");
    rig.flow("deploy copy/connector.yaml")
        .fails_with("the stored job reads `input` from topic 'lines'");
}

#[test]
fn a_second_process_fences_the_first() {
    let rig = Rig::new();
    rig.flow("new connector lines").succeeds();
    let first = rig.run("lines/connector");
    rig.values("lines", 1);
    let mut second = rig.flow("run lines/connector.yaml --state-dir second");
    logs(&mut second, "connected");
    rig.workspace.write("lines/lines.txt", "hello\nagain\n");
    first.fails_with("fenced");
    assert_eq!(rig.values("lines", 2), ["hello", "again"]);
}

#[test]
fn a_stored_smartmodule_looks_back_and_refuses_records() {
    let rig = Rig::new();
    let module = "../../smartmodule-host/tests/modules/look-back.wasm.gz";
    // Beside other tests, the broker and the worker could not compile it within their time limits.
    let cache = module_cache::directory();
    let of_worker = Path::new(CACHE).join("smartmodules");
    for engine in [
        Engine::new(Some(&cache)),
        Engine::compiling(Some(&of_worker), Allocation::OnDemand),
    ] {
        module_cache::compile(&engine.unwrap(), module.as_ref());
    }
    symlink(cache, rig.broker.data().join("smartmodules")).unwrap();
    rig.broker
        .admin(&format!("smartmodule create rising --wasm-file {module}"));
    rig.broker.produce("numbers", &["9", "5"]);
    let script =
        r#"[sh, -c, 'read start; for n in 4 6 x 6 7; do echo "{\"value\": \"$n\"}"; done']"#;
    let file = |uses| {
        format!(
            "program: {{command: {script}}}\ntransforms: [{{uses: {uses}, lookback: {{last: 1}}}}]"
        )
    };
    rig.file(
        "missing",
        ["program-source", "numbers"],
        "",
        &file("acme/falling@1.0"),
    );
    rig.spawn("missing")
        .fails_with("no built-in transform and no stored SmartModule has this name");
    rig.file(
        "rising",
        ["program-source", "numbers"],
        "",
        &file("acme/rising@1.0"),
    );
    rig.spawn("rising")
        .fails_with("`meta.dead-letter-topic` or `meta.on-error: skip` would continue");
    rig.file(
        "rising",
        ["program-source", "numbers"],
        DEAD_LETTERS,
        &file("acme/rising@1.0"),
    );
    rig.spawn("rising").succeeds();
    assert_eq!(rig.broker.values("numbers"), ["9", "5", "6", "7"]);
    assert_eq!(rig.broker.values("dead"), ["x"]);
}

#[test]
fn jq_and_jolt_run_within_limits() {
    let rig = Rig::new();
    let script =
        r#"[sh, -c, 'read start; for k in 1 99999999999 0; do echo "{\"value\": \"$k\"}"; done']"#;
    let file = |filter: &str| {
        format!(
            "program: {{command: {script}}}
transforms:
  - {{uses: infinyon/jaq@0.1.0, with: {{filter: '{filter}'}}}}
  - {{uses: jolt, with: {{spec: [{{operation: shift, spec: {{'*': 'a[&(0)]'}}}}]}}}}"
        )
    };
    let meta = ["program-source", "shapes"];
    rig.file("broken", meta, "", &file("{"));
    rig.flow("check broken.yaml")
        .fails_with("expected closing brace");
    rig.file("shape", meta, DEAD_LETTERS, &file("{(tostring): 7}"));
    rig.spawn("shape").succeeds();
    assert_eq!(
        rig.broker.values("shapes"),
        [r#"{"a":[null,7]}"#, r#"{"a":[7]}"#]
    );
    assert_eq!(rig.broker.values("dead"), ["99999999999"]);
}

#[test]
fn a_dead_letter_lacks_what_a_later_transform_hides() {
    let rig = Rig::new();
    let lines = [
        r#"{"n":1,"card":"secret"}"#,
        r#"{"n":"x","card":"secret"}"#,
        "secret",
    ];
    let lines = lines.map(|it| format!("{}\n", serde_json::json!({"value": it})));
    rig.workspace.write("lines", lines.concat());
    let file = "program: {command: [sh, -c, 'read start; cat lines']}
transforms: [{uses: jq, with: {filter: '.n += 1'}}, {uses: mask-json, with: {field: card}}]";
    rig.file("masked", ["program-source", "cards"], DEAD_LETTERS, file);
    rig.spawn("masked").succeeds();
    assert_eq!(rig.broker.values("cards"), [r#"{"n":2,"card":"***"}"#]);
    assert_eq!(rig.broker.values("dead"), [r#"{"n":"x","card":"***"}"#, ""]);
}

#[test]
fn a_program_and_its_children_end_when_the_worker_is_killed() {
    let rig = Rig::new();
    let script =
        r#"[sh, -c, 'sleep 600 & for id in $$ $!; do echo "{\"value\": $id}"; done; wait']"#;
    rig.file(
        "idle",
        ["program-source", "ids"],
        "",
        &format!("program: {{command: {script}}}"),
    );
    let worker = rig.run("idle");
    let ids = rig.values("ids", 2);
    let is_running =
        |id: &String| fs::read(format!("/proc/{id}/cmdline")).is_ok_and(|it| !it.is_empty());
    wait_until("the programs run", || ids.iter().all(is_running));

    worker.signal("KILL");
    wait_until("the programs have ended", || !ids.iter().any(is_running));
}

#[test]
fn a_sink_conceals_its_dead_letters_and_counts_them_across_restarts() {
    let rig = Rig::new();
    let bad = r#"{"n":"x","card":"secret"}"#;
    let file = "sql: {url: 'sqlite://copy.db'}
transforms: [{uses: jq, with: {filter: '.n += 1'}}, {uses: mask-json, with: {field: card}}]";
    rig.file("masked", ["sql-sink", "cards"], DEAD_LETTERS, file);
    rig.workspace.write("copy.db", "");
    let _worker = rig.flow("worker");
    rig.flow("deploy masked.yaml").succeeds();
    for before in 0..2 {
        rig.broker.produce("cards", &[bad]);
        assert_eq!(
            rig.values("dead", before + 1)[before],
            r#"{"n":"x","card":"***"}"#
        );
        wait_until("the status has the count", || {
            let status: serde_json::Value = rig
                .flow("describe masked -o json")
                .succeeds()
                .parse()
                .unwrap();
            status["dropped_before"] == before && status["sources"][0]["dead_letters"] == 1
        });
        rig.flow("pause masked").succeeds();
        rig.flow("resume masked").succeeds();
    }
    assert!(!rig.dead_letters().concat().contains("secret"));
}
