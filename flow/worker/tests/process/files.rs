//! The `filesystem` and `datagen` connectors.

use std::io::Write;

use apache_avro::types::Value;
use apache_avro::{Codec, Decimal, Schema, Writer};
use walkdir::WalkDir;

use crate::broker::{Broker, EARLIEST};
use crate::harness::{Workspace, wait_until, watch_until};

fn table(name: &str, partitioning: &str, format: &str) -> String {
    format!(
        "CREATE TABLE {name} (k STRING, v BIGINT){partitioning} WITH ('connector' = 'filesystem', 'path' = '{name}', 'format' = '{format}');\n"
    )
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    lines
}

/// The contents of all files, also hidden ones.
fn contents(workspace: &Workspace, directory: &str) -> String {
    WalkDir::new(workspace.path(directory))
        .into_iter()
        .flatten()
        .filter_map(|entry| std::fs::read_to_string(entry.path()).ok())
        .collect()
}

#[test]
fn written_files_are_read_back() {
    for (partitioning, format) in [(" PARTITIONED BY (k)", "json"), ("", "avro")] {
        let tables = table("src", "", "json") + &table("dst", partitioning, format);
        let workspace = Workspace::new(&format!("{tables}INSERT INTO dst SELECT * FROM src;\n"));
        workspace.write("src/a.json", "\u{feff}{\"k\":\"../ä=%\",\"v\":1}\r\n\r\n");
        workspace.write("src/_SUCCESS", "hidden");
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(br#"{"k":"b","v":2}"#).unwrap();
        workspace.write("src/more/b.json.gz", gzip.finish().unwrap());
        workspace.run().succeeds();
        assert_eq!(
            workspace.path("dst/k=..%2Fä%3D%25").is_dir(),
            !partitioning.is_empty()
        );

        workspace.write("query.sql", format!("{tables}SELECT * FROM dst;\n"));
        assert_eq!(
            sorted(&workspace.flow("run query.sql").succeeds()),
            ["+I[../ä=%, 1]", "+I[b, 2]"]
        );
        workspace.write("src/c.json", "{\"k\":\"c\",\"v\":3}\n\n{broken\n");
        workspace.run().fails_with("c.json line 3: ");
    }
}

#[test]
fn a_bounded_read_of_what_the_script_writes_is_refused() {
    let script = table("t", "", "json") + "INSERT INTO t VALUES ('a', 1);\nSELECT * FROM t;";
    Workspace::new(&script)
        .run()
        .fails_with("job.sql:3:1: `t` is bounded, and an earlier statement writes to it");
}

#[test]
fn avro_files_with_snappy_and_another_schema_are_read() {
    let fields = r#"[{"name":"v","type":"int"},{"name":"extra","type":"boolean"},{"name":"k","type":"string"}]"#;
    let schema = Schema::parse_str(&format!(
        r#"{{"type":"record","name":"other","fields":{fields}}}"#
    ))
    .unwrap();
    let mut writer = Writer::with_codec(&schema, Vec::new(), Codec::Snappy).unwrap();
    let record = vec![
        ("v".into(), 7.into()),
        ("extra".into(), true.into()),
        ("k".into(), "a".into()),
    ];
    writer.append_value(Value::Record(record)).unwrap();
    let workspace = Workspace::new(&(table("src", "", "avro") + "SELECT * FROM src;\n"));
    workspace.write("src", writer.into_inner().unwrap());
    assert_eq!(workspace.run().succeeds(), "+I[a, 7]\n");
}

#[test]
fn avro_files_keep_the_scale_and_the_unit_of_their_own_schema() {
    let fields = r#"[{"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":4}},
        {"name":"seen","type":{"type":"long","logicalType":"timestamp-micros"}},{"name":"n","type":"long"}]"#;
    let schema = format!(r#"{{"type":"record","name":"other","fields":{fields}}}"#);
    let schema = Schema::parse_str(&schema).unwrap();
    let mut writer = Writer::with_codec(&schema, Vec::new(), Codec::Null).unwrap();
    let record = vec![
        (
            "price".into(),
            Value::Decimal(Decimal::new(15_000_i32.to_be_bytes()).unwrap()),
        ),
        ("seen".into(), Value::TimestampMicros(1_500_000)),
        ("n".into(), Value::Long(300)),
    ];
    writer.append_value(Value::Record(record)).unwrap();

    let script = |n| {
        let columns = format!("price DECIMAL(9, 2), seen TIMESTAMP(3), n {n}");
        table("src", "", "avro").replace("k STRING, v BIGINT", &columns) + "SELECT * FROM src;\n"
    };
    let workspace = Workspace::new(&script("INT"));
    workspace.write("src", writer.into_inner().unwrap());
    assert_eq!(
        workspace.run().succeeds(),
        "+I[1.50, 1970-01-01T00:00:01.500, 300]\n"
    );
    workspace.write("job.sql", script("TINYINT"));
    workspace.run().fails_with("does not fit in TINYINT");
}

#[test]
fn files_are_copied_exactly_once_across_kills() {
    let broker = Broker::start();
    let source = table("src", "", "json")
        .replace("'format'", "'source.monitor-interval' = '20 ms', 'format'");
    let sink = table("dst", "", "json").replace(
        "'format'",
        "'sink.rolling-policy.file-size' = '100 kb', 'format'",
    );
    let workspace = Workspace::new(&format!(
        "{source}{sink}INSERT INTO dst SELECT * FROM src;\n"
    ));
    let start = || workspace.flow(&format!("run job.sql -b {}", broker.address));
    for round in 0..4 {
        workspace.write(
            &format!("src/{round}"),
            (0..10_000)
                .map(|v| format!("{{\"k\":\"{round}\",\"v\":{v}}}\n"))
                .collect::<String>(),
        );
        let _job = start();
        watch_until("a part is written", || {
            contents(&workspace, "dst").contains(&format!("\"{round}\",\"v\":{}}}", round * 2000))
        });
    }
    let job = start();
    workspace.write("last", "{\"k\":\"last\",\"v\":0}\n");
    std::fs::rename(workspace.path("last"), workspace.path("src/last")).unwrap();
    wait_until("the last file is read", || {
        contents(&workspace, "dst").contains("last")
    });
    job.signal("INT");
    job.succeeds();
    assert!(sorted(&contents(&workspace, "dst")) == sorted(&contents(&workspace, "src")));
    assert!(workspace.path("dst").read_dir().unwrap().all(|entry| {
        entry
            .unwrap()
            .file_name()
            .to_string_lossy()
            .starts_with("part-")
    }));
}

#[test]
fn a_partition_gets_its_success_file_when_the_watermark_has_passed_it() {
    let broker = Broker::start();
    let columns = "k STRING, v BIGINT, ts AS TO_TIMESTAMP(k), WATERMARK FOR ts AS ts";
    let commit = "'sink.partition-commit.trigger' = 'partition-time', 'sink.partition-commit.delay' = '1 h',
        'sink.partition-commit.policy.kind' = 'success-file', 'partition.time-extractor.timestamp-pattern' = '$k:00:00', 'format'";
    let sink = table("dst", " PARTITIONED BY (k)", "csv").replace("'format'", commit);
    let insert = "INSERT INTO dst SELECT DATE_FORMAT(ts, 'yyyy-MM-dd HH'), v FROM src;";
    let workspace = Workspace::new(&(broker.table("src", columns, EARLIEST) + &sink + insert));
    let is_complete = |hour: i64| {
        workspace
            .path(&format!("dst/k=2024-01-31 {hour}/_SUCCESS"))
            .exists()
    };
    let send = |time: &str, v: i64| {
        broker.produce(
            "src",
            &[&format!(r#"{{"k":"2024-01-31 {time}:00","v":{v}}}"#)],
        )
    };
    send("10:10", 1);
    send("11:00", 2);
    let job = workspace.run();
    wait_until("both rows are written", || {
        contents(&workspace, "dst").lines().count() == 2
    });
    job.signal("INT");
    job.succeeds();
    assert!(!is_complete(10));

    send("11:01", 3);
    let _job = workspace.run();
    wait_until("the first hour is complete", || is_complete(10));
    assert!(!is_complete(11));
    send("12:30", 4);
    wait_until("the second hour is complete", || is_complete(11));
    assert_eq!(
        sorted(&contents(&workspace, "dst/k=2024-01-31 11")),
        ["2", "3"]
    );
    let names = workspace.path("dst/k=2024-01-31 11").read_dir().unwrap();
    assert!(
        names
            .flatten()
            .all(|entry| !entry.file_name().to_string_lossy().starts_with('.'))
    );
}

#[test]
fn datagen_ends_with_its_sequence() {
    let workspace = Workspace::new(
        "CREATE TABLE src (id BIGINT, v BIGINT, s STRING) WITH ('connector' = 'datagen', 'fields.id.kind' = 'sequence',
            'fields.id.start' = '-1', 'fields.id.end' = '1', 'fields.v.min' = '7', 'fields.v.max' = '7', 'fields.s.null-rate' = '1');
        CREATE TABLE dst (id BIGINT, v BIGINT, s STRING) WITH ('connector' = 'print', 'print-identifier' = 'x');
        INSERT INTO dst SELECT * FROM src;",
    );
    assert_eq!(
        workspace.run().succeeds(),
        "x> +I[-1, 7, null]\nx> +I[0, 7, null]\nx> +I[1, 7, null]\n"
    );
}

fn read_csv(options: &str, text: impl AsRef<[u8]>) -> (Workspace, crate::harness::Process) {
    let workspace = Workspace::new(&format!(
        "CREATE TABLE t (order_id INT, paid BOOLEAN, total DECIMAL(4, 2))
        WITH ('connector' = 'filesystem', 'path' = 'in', 'format' = 'csv'{options}); SELECT * FROM t;"
    ));
    workspace.write("in", text);
    let process = workspace.run();
    (workspace, process)
}

#[test]
fn csv_files_are_read_by_their_header() {
    for (options, text) in [
        ("", "1,t,2.5\n2,NO,3\n"),
        (
            "",
            "sep=,\norder_id, paid, total\n1, t, \"2.5\"\n  \n2, f, 3\n,,\n",
        ),
        (
            "",
            "order_id,paid,total\n1,1,2.5\norder_id,paid,total\n2,0,3\n",
        ),
        (
            "",
            "\u{feff}Total,note,\"Order ID\",PAID\r\n2.5,x,1,yes\r\n3,y,2,f\r\n",
        ),
        (
            "",
            "order_id;note;paid;total\n1;\"a,\nb\";t;2.5\n2;c,d;f;3\n",
        ),
        ("", "sep=;\r\n1;t;2.5\r\n2;f;3\r\n"),
        ("", "paid\t\"order_id\"\ttotal\nt\t1\t2.5\nf\t2\t3\n"),
        (", 'csv.header' = 'true'", "a,b,c\n1,true,2.5\n2,false,3\n"),
    ] {
        let (_workspace, process) = read_csv(options, text);
        assert_eq!(
            process.succeeds(),
            "+I[1, true, 2.50]\n+I[2, false, 3.00]\n"
        );
    }
}

#[test]
fn csv_files_that_cannot_be_read_exactly_are_refused_with_the_cause() {
    for (options, text, cause) in [
        ("", &b"a,b,c\n"[..], "set 'csv.header' = 'true'"),
        ("", b"order_id,paid,sum\n", "has no column `total`"),
        (
            ", 'csv.header' = 'true'",
            b"paid,order_id,sum\n",
            "has no column `total`",
        ),
        ("", b"1;t;2\n", "try 'csv.field-delimiter' = ';'"),
        (
            ", 'csv.field-delimiter' = ','",
            b"order_id;paid;total\n",
            "try 'csv.field-delimiter' = ';'",
        ),
        ("", b"1,t,\n", "'csv.null-literal' = ''"),
        ("", b"1,maybe,2\n", "\"maybe\" is not a valid BOOLEAN"),
        ("", b"1,t,123.5\n", "it has too many digits"),
        ("", b"PK\x03\x04\x14\0", "a ZIP archive or a spreadsheet"),
    ] {
        let (_workspace, process) = read_csv(options, text);
        process.fails_with(cause);
    }
}

#[test]
fn text_columns_take_no_title_for_data_and_lose_no_row() {
    let run = |columns: &str, header: &str, text: &str| {
        let workspace = Workspace::new(&format!(
            "CREATE TABLE t ({columns})
            WITH ('connector' = 'filesystem', 'path' = 'in', 'format' = 'csv', 'csv.header' = '{header}'); SELECT * FROM t;"
        ));
        workspace.write("in", text);
        let process = workspace.run();
        (workspace, process)
    };

    let two = "a STRING, b STRING";
    for header in ["auto", "true"] {
        let (_workspace, process) = run(two, header, "Report,\n,\nb,a\n1,2\n");
        process.fails_with("line 3: this header follows other rows");
    }
    for (columns, text, expected) in [
        (two, "a,b\n1,2\nb,a\n4,3\n", "+I[1, 2]\n+I[3, 4]\n"),
        (
            "word STRING",
            "word\nx\n\nword\n",
            "+I[x]\n+I[]\n+I[word]\n",
        ),
        ("b STRING", "a,b\n1,2\n\n", "+I[2]\n"),
    ] {
        let (_workspace, process) = run(columns, "auto", text);
        assert_eq!(process.succeeds(), expected);
    }
}

#[test]
fn what_ignore_parse_errors_leaves_out_of_a_file_is_reported() {
    let text = "order_id,paid,total\n1,t,2,x\n2,t,x\n3,t,1,x\n";
    let (_workspace, mut process) = read_csv(", 'csv.ignore-parse-errors' = 'true'", text);
    assert_eq!(process.exit_code(), Some(0));
    assert_eq!(process.stdout(), "+I[2, true, null]\n");
    for part in [
        "line 2: expected 3 cells",
        "line 3: field `total`",
        "2 skipped",
    ] {
        assert!(process.stderr().contains(part), "{}", process.stderr());
    }
}

#[test]
fn a_file_that_changes_after_it_was_read_in_part_or_whole_is_named() {
    let broker = Broker::start();
    let source = table("src", "", "csv")
        .replace("'format'", "'source.monitor-interval' = '20 ms', 'format'");
    let workspace = Workspace::new(&format!(
        "{source}{}INSERT INTO dst SELECT * FROM src WHERE v > 1;\n",
        table("dst", "", "json")
    ));
    let start = || workspace.flow(&format!("run job.sql -b {}", broker.address));

    // The first epoch is committed before the last of these rows is read.
    let rows = "a,1\n".repeat(150_000);
    workspace.write("src/a", format!("{rows}a,x\n"));
    start().fails_with("is not a valid BIGINT");
    for (text, cause) in [
        (format!("b,5\n{rows}"), "it has been replaced"),
        ("a,1\n".to_owned(), "it has become shorter"),
    ] {
        workspace.write("src/a", text);
        start().fails_with(cause);
    }
    std::fs::remove_file(workspace.path("src/a")).unwrap();
    start().fails_with("it was removed");

    workspace.write("src/a", format!("{rows}a,2\n"));
    let job = start();
    wait_until("the corrected row is read", || {
        contents(&workspace, "dst").contains("\"v\":2")
    });
    workspace.write("src/a", "a,3\n");
    wait_until("the change is named", || {
        job.stderr().contains("has changed since the job read it")
    });
}
