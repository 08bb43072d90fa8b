//! `test` with SQL jobs. No broker runs.

use crate::harness::Workspace;

const SOLD: &str = "CREATE MATERIALIZED VIEW sold AS SELECT shop, sum(cents) AS cents, avg(cents) AS mean FROM payments GROUP BY shop;
    CREATE TABLE best AS SELECT max(cents) AS cents FROM sold";

#[test]
fn the_types_of_an_input_are_inferred_and_a_difference_fails() {
    let workspace = Workspace::new(SOLD);
    workspace.write(
        "in.csv",
        "\u{feff}Shop;Cents\r\nnorth;450\r\nsouth;300\r\nnorth;251\r\n",
    );
    workspace.write(
        "sold.jsonl",
        r#"{"shop":"south","mean":300} {"shop":"north","mean":350.5}"#,
    );
    workspace.write("wrong.csv", "shop,cents\nsouth,300\nnorth,700\n");
    workspace.write("none.csv", "");
    let test = |more: &str| workspace.flow(&format!("test job.sql --input payments=in.csv {more}"));
    assert!(
        test("")
            .succeeds()
            .starts_with("best: {\"cents\":701}\nsold: ")
    );
    assert_eq!(
        test("--expect sold=sold.jsonl").succeeds(),
        "sold: ok, rows: 2\n"
    );
    for (more, message) in [
        (
            "--expect sold=wrong.csv",
            "- {\"shop\":\"north\",\"cents\":700} (line 3)\nerror: + {\"shop\":\"north\",\"cents\":701}\n",
        ),
        ("--expect sold=none.csv", "0 missing (-), 2 not expected"),
        ("--expect best=wrong.csv", "no column `shop`"),
        ("--expect sould=wrong.csv", "only: best, sold"),
        ("--input other=in.csv", "reads no table `other`"),
    ] {
        test(more).fails_with(message);
    }
}

#[test]
fn an_input_is_read_as_a_job_reads_its_topic() {
    let test = |query: &str, input: &str, expected: &str| {
        let workspace = Workspace::new(&format!("CREATE MATERIALIZED VIEW v AS {query}"));
        workspace.write("in", input);
        workspace.write("out", expected);
        let mut test = workspace.flow("test job.sql --input t=in --expect v=out");
        assert_eq!(test.exit_code(), Some(0), "{query}: {}", test.stderr());
    };
    let events = r#"{"id":100000000000000000001,"at":"2025-03-10T09:00:00Z","props":{"b":1,"a":[2]}}
        {"id":100000000000000000002,"at":"2025-03-10T13:00:00Z","props":{"coupon":"x"}}"#;
    for (query, expected) in [
        ("SELECT count(DISTINCT id) AS n FROM t", r#"{"n":2}"#),
        (
            "SELECT count(*) AS n FROM t WHERE at >= '2025-03-10 12:00'",
            r#"{"n":1}"#,
        ),
        (
            "SELECT count(*) AS n FROM t WHERE _value LIKE '%coupon%'",
            r#"{"n":1}"#,
        ),
        (
            "SELECT props FROM t WHERE props ? 'a'",
            r#"{"props": {"a": [2], "b": 1}}"#,
        ),
        ("SELECT sum(props.b) AS n FROM t", r#"{"n":1}"#),
    ] {
        test(query, events, expected);
    }
    let versions = "version\n\"1.10\"\n1.1\nnext\n";
    test("SELECT version FROM t", versions, versions);
}

#[test]
fn a_schema_gives_types_and_a_key_for_updates_and_deletions() {
    let workspace = Workspace::new(
        "SELECT sum(price) AS total FROM items WHERE made > now() - INTERVAL '7' DAY",
    );
    workspace.write(
        "schema.sql",
        "CREATE TABLE items (id INT PRIMARY KEY, price NUMERIC(30, 2), made TIMESTAMPTZ)",
    );
    let rows = "op,id,price,made\n,1,9,2025-01-30\n,2,5,2025-01-30\n,3,7,2025-01-01\n,1,12345678901234567890.01,2025-01-30T10:00:00Z\n-D,2,,\n";
    let test = |rows: &str| {
        workspace.write("in.csv", rows);
        workspace.flow("test job.sql --schema schema.sql -i items=in.csv --now 2025-01-31")
    };
    assert_eq!(
        test(rows).succeeds(),
        "query: {\"total\":12345678901234567890.01}\n"
    );
    test(&rows.replace("price", "prize")).fails_with("not column `price`");
    test("id,made\n1,2025-01-30").fails_with("lacks column `price`");
    assert_eq!(
        test("id,made,price\n1,2025-01-30,").succeeds(),
        "query: {\"total\":null}\n"
    );
    test(&rows.replace(",5,", ",five,")).fails_with("in.csv:3: column `price`");
    test(&rows.replace("2025-01-01", "31-01-25")).fails_with("write it as 2025-01-31");
    test(&rows.replace(",3,", ",,")).fails_with("in.csv:4: column `id` is NOT NULL");
}

#[test]
fn a_char_column_of_a_schema_compares_without_its_blanks() {
    let workspace = Workspace::new(
        "CREATE TABLE items (id INT, state CHAR(6)); SELECT id FROM items WHERE state = 'paid '",
    );
    workspace.write("in.csv", "id,state\n1,paid\n2,new\n");
    let test = workspace.flow("test job.sql -i items=in.csv");
    assert_eq!(test.succeeds(), "query: {\"id\":1}\n");
}

#[test]
fn a_view_compares_with_exactly_the_given_time() {
    let workspace = Workspace::new(
        "SELECT id FROM items WHERE due::date = current_date AND _timestamp <= now()",
    );
    workspace.write("in.csv", "id,due\n1,2025-01-30\n2,2025-01-31\n");
    let test = workspace.flow("test job.sql -i items=in.csv --now 2025-01-31");
    assert_eq!(test.succeeds(), "query: {\"id\":2}\n");
}

#[test]
fn lost_digits_give_a_warning() {
    let workspace = Workspace::new("SELECT id * 0.000000000001 * 0.000000000001 AS n FROM items");
    for (id, is_told) in [(0, false), (1, true)] {
        workspace.write("in.csv", format!("id\n{id}\n"));
        let mut test = workspace.flow("test job.sql -i items=in.csv");
        assert_eq!(
            (test.exit_code(), test.stderr().contains("a tiny decimal")),
            (Some(0), is_told)
        );
    }
}

#[test]
fn files_replace_connectors_and_the_end_of_input_closes_windows() {
    let workspace = Workspace::new(
        "CREATE TABLE clicks (id INT, ts TIMESTAMP(3), p AS PROCTIME(), WATERMARK FOR ts AS ts) WITH ('connector' = 'kafka', 'topic' = 'c', 'format' = 'json');
        CREATE TABLE pages (id INT, name STRING) WITH ('connector' = 'jdbc', 'url' = 'jdbc:postgresql://127.0.0.1/unused', 'table-name' = 'p');
        CREATE TABLE users (id INT PRIMARY KEY, age INT) WITH ('connector' = 'kafka', 'topic' = 'u', 'format' = 'debezium-json');
        CREATE TABLE ages AS SELECT SUM(age) AS n FROM users;
        CREATE TABLE named AS SELECT name FROM clicks JOIN pages FOR SYSTEM_TIME AS OF p ON pages.id = clicks.id;
        CREATE TABLE hours AS SELECT window_start, COUNT(*) AS n FROM TUMBLE(TABLE clicks, DESCRIPTOR(ts), INTERVAL '1' HOUR) GROUP BY window_start, window_end",
    );
    let mut arguments = "test job.sql".to_owned();
    for (flag, table, rows) in [
        (
            "input",
            "clicks",
            "id,ts\n1,2025-01-01 10:00\n2,2025-01-01 11:30\n3,2025-01-01 10:10",
        ),
        ("input", "pages", "id,name\n2,home"),
        (
            "input",
            "users",
            r#"{"op":"c","after":{"id":1,"age":3}} {"op":"u","before":null,"after":{"id":1,"age":4}}"#,
        ),
        ("expect", "ages", "n\n4"),
        ("expect", "named", "name\nhome"),
        (
            "expect",
            "hours",
            "window_start,n\n2025-01-01 10:00,1\n2025-01-01 11:00,1",
        ),
    ] {
        if table == "pages" {
            workspace.flow(&arguments).fails_with("add --input");
        }
        workspace.write(table, rows);
        arguments += &format!(" --{flag} {table}={table}");
    }
    let mut test = workspace.flow(&arguments);
    assert_eq!(
        (test.exit_code(), &*test.stderr()),
        (Some(0), "warning: rows dropped as late: 1\n")
    );
}
