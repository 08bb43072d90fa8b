//! `produce` and `consume` with JSON, CSV and text files.

use super::{run, run_ok};
use crate::harness::Broker;

/// Keys and values of a topic, one record a line.
fn stored(broker: &Broker, topic: &str) -> String {
    let args = ["consume", topic, "--from-beginning", "-f", "%k|%v\\n"];
    run_ok(broker, &args, b"")
}

const EVENTS: &str = r#"{"id":"u1","event":"login","ip":"10.0.0.1"}
{"id":"u2", "event":"buy","amount":12.50}
"#;

#[test]
fn json_events_are_stored_verbatim() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    run_ok(&broker, &["produce", "plain", "--json"], EVENTS.as_bytes());
    let values = run_ok(&broker, &["consume", "plain", "--from-beginning"], b"");
    assert_eq!(values, EVENTS);
    let keyed = ["produce", "keyed", "--key-field", "id"];
    run_ok(&broker, &keyed, EVENTS.as_bytes());
    let (first, second) = EVENTS.trim_end().split_once('\n').unwrap();
    let expected = format!("u1|{first}\nu2|{second}\n");
    assert_eq!(stored(&broker, "keyed"), expected);
}

#[test]
fn record_without_a_value_is_rejected_with_its_line_number() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let lines = r#"{"key":12345678901234567890,"value":{"price":1.10,"zeta":1,"alpha":[]}}
{"key":"a","val":"short name"}
"#;
    let output = run(&broker, &["produce", "t", "--json"], lines.as_bytes());
    assert_eq!(output.code, Some(1));
    assert!(output.stderr.contains("line 2"), "{}", output.stderr);
    assert!(output.stderr.contains("'val'"), "{}", output.stderr);
    let expected = "12345678901234567890|{\"price\":1.10,\"zeta\":1,\"alpha\":[]}\n";
    assert_eq!(stored(&broker, "t"), expected);
}

/// The same two records in every supported format and encoding.
#[test]
fn files_are_read_in_every_format_and_encoding() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());

    let json = "{\"key\":\"a\",\"value\":\"Zoë\"}\r\n{\"key\":\"b\",\"value\":\"2\"}\r\n\r\n";
    let csv = "key,value\r\na,Zoë\r\nb,\"2\"\r\n";
    let semicolons = "key;value\na;Zoë\n;\nb;2";
    let pretty = "[\n  {\n    \"key\": \"a\",\n    \"value\": \"Zoë\"\n  },\n  {\"key\":\"b\",\"value\":2}\n]\n";
    let lines = "a:Zoë\rb:2\r";
    let with_bom = |text: &str| format!("\u{feff}{text}").into_bytes();
    let utf16 = |text: &str| {
        let units = "\u{feff}".encode_utf16().chain(text.encode_utf16());
        units.flat_map(u16::to_le_bytes).collect::<Vec<u8>>()
    };
    let latin = |text: &str| {
        let letters = text.chars().map(|letter| u8::try_from(letter).unwrap());
        letters.collect::<Vec<u8>>()
    };

    let named = ["--encoding", "latin1"];
    for (form, texts) in [
        ("--json", vec![json, pretty]),
        ("--csv", vec![csv, semicolons]),
        ("--key-separator=:", vec![lines]),
    ] {
        for text in texts {
            let encodings: [(&[&str], Vec<u8>); 4] = [
                (&[], text.into()),
                (&[], with_bom(text)),
                (&[], utf16(text)),
                (&named, latin(text)),
            ];
            for (options, bytes) in encodings {
                let mut args = vec!["produce", "t", form];
                args.extend(options);
                let topic = format!("t{}", bytes.len());
                args[1] = &topic;
                run_ok(&broker, &args, &bytes);
                assert_eq!(stored(&broker, &topic), "a|Zoë\nb|2\n", "{form} {text:?}");
                run_ok(&broker, &["topic", "delete", &topic, "--yes"], b"");
            }
        }
    }
}

#[test]
fn exported_records_can_be_imported_again() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let records = r#"{"timestamp":1700000000123,"key":"k","value":"two\r\nlines, \"quoted\"","headers":[{"name":"h","value":"1"}]}
{"timestamp":1700000000124,"key":null,"value":"","headers":[]}
{"timestamp":1700000000125,"key":"","value":null,"headers":[]}
"#;
    run_ok(&broker, &["produce", "first", "--json"], records.as_bytes());

    let all = |topic: &str, form: &str| {
        let args = ["consume", topic, "--from-beginning", "-o", form];
        run_ok(&broker, &args, b"").replace(topic, "t")
    };
    let before = all("first", "json");
    assert_eq!(before.lines().count(), 3);
    for form in ["json", "csv"] {
        let read = ["consume", "first", "--from-beginning", "-o", form];
        let export = run_ok(&broker, &read, b"");
        let write = ["produce", form, &format!("--{form}")];
        run_ok(&broker, &write, export.as_bytes());
        assert_eq!(all(form, "json"), before, "{export}");
    }
}

fn dry_run(options: &[&str], input: &str) -> Vec<String> {
    let parser = thalweg_cli::InputParser::new(options).unwrap();
    let parsed = parser.parse(input.as_bytes());
    assert_eq!(parsed.refused, None);
    let values = parsed.records.into_iter().map(|it| it.value.unwrap());
    values.map(|it| String::from_utf8(it).unwrap()).collect()
}

#[test]
fn a_column_without_a_schema_is_numeric_only_if_all_its_cells_are() {
    let file = "zip,amount,id\n10115,12.50,1\n00123,\"1204.25\",123456789012345678901\n7,, 3\n";
    let expected = [
        r#"{"zip":"10115","amount":12.50,"id":1}"#,
        r#"{"zip":"00123","amount":1204.25,"id":123456789012345678901}"#,
        r#"{"zip":"7","amount":null,"id":3}"#,
    ];
    assert_eq!(dry_run(&["--csv"], file), expected);
    assert_eq!(
        dry_run(&["--csv", "--strings"], file)[2],
        r#"{"zip":"7","amount":"","id":" 3"}"#
    );
    assert_eq!(
        dry_run(&["--csv", "--no-header"], "1,2\n3,x\n"),
        [r#"[1,"2"]"#, r#"[3,"x"]"#]
    );

    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let saved = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&saved, file).unwrap();
    let path = saved.path().to_str().unwrap();
    run_ok(&broker, &["produce", "t", "--csv", "--file", path], b"");
    run_ok(&broker, &["produce", "t", "--csv"], file.as_bytes());
    let values = run_ok(&broker, &["consume", "t", "--from-beginning"], b"");
    assert_eq!(Vec::from_iter(values.lines()), expected.repeat(2));
}

#[test]
fn the_last_row_of_a_long_pipe_decides_too() {
    let row = format!("1,{}\n", "x".repeat(100_000));
    let values = dry_run(&["--csv"], &format!("n,text\n{}n/a,y\n", row.repeat(90)));
    assert_eq!(values.len(), 91);
    assert!(values[0].starts_with(r#"{"n":"1","#));
}

#[test]
fn empty_lines_are_records_only_on_request() {
    assert_eq!(dry_run(&[], "a\n\r\nb\n\n"), ["a", "b"]);
    assert_eq!(dry_run(&["--format", "%v"], "a\n\nb\n"), ["a", "", "b"]);
}

#[cfg(feature = "http-api")]
#[test]
fn cells_get_the_types_of_a_schema() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"double"},{"name":"s","type":["null","string"]},
        {"name":"zip","type":"string"},{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}}]}"#;
    let protobuf = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto";
        message R { double n = 1; optional string s = 2; string zip = 3; google.protobuf.Timestamp at = 4; }"#;
    let json = r#"{"type":"object","properties":{"s":{"type":["null","string"]},"zip":{"type":"string"},
        "at":{"type":"string","format":"date-time"}}}"#;
    for (topic, schema) in [("avsc", avro), ("proto", protobuf), ("json", json)] {
        let saved = tempfile::Builder::new()
            .suffix(&format!(".{topic}"))
            .tempfile()
            .unwrap();
        std::fs::write(&saved, schema).unwrap();
        let (subject, path) = (format!("{topic}-value"), saved.path().to_str().unwrap());
        run_ok(&broker, &["schema", "register", &subject, path], b"");
        let file = b"n,s,ZIP,at\n7.05,,10115,2024-01-05 10:00:00+01\n";
        run_ok(&broker, &["produce", topic, "--csv"], file);
        let value = run_ok(
            &broker,
            &["consume", topic, "--from-beginning", "--decode"],
            b"",
        );
        let value: serde_json::Value = serde_json::from_str(&value).unwrap();
        assert_eq!(value["n"].to_string(), "7.05", "{topic}");
        assert!(value["s"].is_null() && value["zip"] == "10115", "{value}");
        let time = value["at"].as_str().unwrap();
        assert!(time.starts_with("2024-01-05T09:00:00"), "{value}");
    }
    let output = run(
        &broker,
        &["produce", "avsc", "--csv"],
        b"n,zip,at\n1,a,1704448800\n",
    );
    assert!(
        output.stderr.contains("a time such as"),
        "{}",
        output.stderr
    );
}
