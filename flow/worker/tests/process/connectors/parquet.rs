//! The format `parquet`, with DuckDB as the other reader and writer.

use super::rig::{Rig, duckdb, output};
use crate::harness::{Process, Workspace};

const COLUMNS: &str = "id BIGINT, b BOOLEAN, tiny TINYINT, big DECIMAL(20, 0), f FLOAT, x DOUBLE, small DECIMAL(4, 2), wide DECIMAL(38, 9),
    s STRING, data BYTES, d DATE, t TIME(3), ts TIMESTAMP(6), lists ARRAY<ARRAY<INT>>, m MAP<STRING, ROW<a INT, l ARRAY<STRING>>>, r ROW<a INT, q ROW<b INT>>";
/// Each value is NULL now and then, at each depth, and collections can be empty.
const ROWS: &str = "CREATE MACRO maybe(n, k, v) AS CASE WHEN n % k > 0 THEN v END;
    CREATE TABLE t AS SELECT n AS id, maybe(n, 3, n % 2 = 0) AS b, maybe(n, 5, (n % 256 - 128)::TINYINT) AS tiny, (18446744073709551615 - n)::UBIGINT AS big,
        (n / 7)::FLOAT AS f, n / -7 AS x, ((n - 700) / 100)::DECIMAL(4, 2) AS small, (-12345678901234567890123456789.123456789)::DECIMAL(38, 9) AS wide,
        maybe(n, 7, repeat('é', n % 20)) AS s, '\\x00\\xFF'::BLOB AS data, DATE '1969-01-01' + n::INT AS d, TIME '04:05:06.789' AS t,
        maybe(n, 11, make_timestamp((n - 700) * 1234567890123)) AS ts,
        maybe(n, 13, [maybe(n + i, 5, [maybe(n + j, 7, j::INT) FOR j IN range((n + i) % 3)]) FOR i IN range(n % 4)]) AS lists,
        maybe(n, 17, map_from_entries([('k' || i, maybe(n + i, 5, {a: maybe(n, 2, i::INT), l: maybe(n, 7, ['v' || j FOR j IN range(n % 4)])})) FOR i IN range(n % 3)])) AS m,
        maybe(n, 5, {a: maybe(n, 2, 1), q: maybe(n, 3, {b: maybe(n, 7, 2)})}) AS r
    FROM range(1500) AS numbers (n);";

fn table(name: &str, columns: &str, options: &str) -> String {
    format!(
        "CREATE TABLE {name} ({columns}) WITH ('connector' = 'filesystem', 'path' = '{name}', 'format' = 'parquet'{options});\n"
    )
}

#[track_caller]
fn sql(workspace: &Workspace, query: &str) -> String {
    output(&mut duckdb(workspace, ":memory:", query))
}

#[test]
fn all_types_come_from_duckdb_and_go_back() {
    for (theirs, ours) in [
        ("COMPRESSION snappy", ""),
        (
            "COMPRESSION zstd, PARQUET_VERSION v2",
            ", 'parquet.compression' = 'GZIP', 'parquet.block.size' = '20000'",
        ),
        (
            "COMPRESSION gzip",
            ", 'parquet.compression' = 'ZSTD', 'parquet.write.int64.timestamp' = 'true'",
        ),
    ] {
        let workspace = Workspace::new(
            &(table("a", COLUMNS, "")
                + &table("b", COLUMNS, ours)
                + "INSERT INTO b SELECT * FROM a"),
        );
        sql(
            &workspace,
            &format!("{ROWS} COPY t TO 'a' (FORMAT parquet, {theirs})"),
        );
        workspace.run().succeeds();

        let query =
            "SELECT DISTINCT encodings FROM parquet_metadata('b/*') WHERE path_in_schema = 'small'";
        assert_eq!(
            sql(&workspace, query),
            "PLAIN, RLE",
            "Flink must be able to read it"
        );

        // Flink marks a TIME as one in UTC.
        let [read, written] = ["a", "b/*"].map(|path| {
            sql(
                &workspace,
                &format!("SELECT * REPLACE (t::TIME AS t) FROM read_parquet('{path}')"),
            )
        });
        assert_eq!(written.lines().count(), 1500);
        for (read, written) in read.lines().zip(written.lines()) {
            assert_eq!(read, written);
        }
    }
}

#[test]
fn timestamps_are_int96_in_the_zone_of_the_machine() {
    for (options, stored) in [
        ("", "2026-01-01 01:00:00"),
        (", 'parquet.utc-timezone' = 'true'", "2026-01-01 10:00:00"),
    ] {
        let workspace = Workspace::new("");
        let run = |statement: &str| {
            workspace.write(
                "job.sql",
                table("t", "ts TIMESTAMP(9)", options) + statement,
            );
            Process::spawn(workspace.command("run job.sql").env("TZ", "Asia/Tokyo")).succeeds()
        };
        run(
            "SET 'table.local-time-zone' = 'UTC'; INSERT INTO t VALUES (TIMESTAMP '2026-01-01 10:00:00.000000001')",
        );
        assert_eq!(
            run("SELECT * FROM t"),
            "+I[2026-01-01T10:00:00.000000001]\n"
        );
        let query = "SELECT type, ts FROM parquet_metadata('t/*'), read_parquet('t/*')";
        assert_eq!(sql(&workspace, query), format!("INT96|{stored}"));
    }
}

#[test]
fn columns_are_found_by_name_and_never_misread() {
    let workspace = Workspace::new("");
    sql(
        &workspace,
        "COPY (SELECT 300 AS n, 1.25 AS Price, {a: 1, b: [2]} AS r, 'infinity'::TIMESTAMP AS ts) TO 't' (FORMAT parquet)",
    );
    let run = |columns| {
        workspace.write("job.sql", table("t", columns, "") + "SELECT * FROM t");
        workspace.run()
    };
    let columns = "r ROW<b ARRAY<BIGINT>, c INT>, added STRING, price DECIMAL(9, 3)";
    assert_eq!(run(columns).succeeds(), "+I[+I[[2], null], null, 1.250]\n");
    for (columns, message) in [
        ("n TINYINT", "column `n` has a value that is not a TINYINT"),
        (
            "ts TIMESTAMP(3)",
            "column `ts` has a value that is not a TIMESTAMP(3)",
        ),
        ("price INT", "it is DECIMAL in the file"),
        ("r ARRAY<INT>", "field `r`: its structure"),
        ("n INT, x INT NOT NULL", "the file lacks it"),
        (
            "x INT",
            "none of the declared fields, but these: n, Price, r, ts",
        ),
    ] {
        run(columns).fails_with(message);
    }

    workspace.write("t", "this is a line of text");
    run("n INT").fails_with("Invalid Parquet file");
}

#[test]
fn a_failed_job_continues_inside_its_input_and_output_files() {
    let rig = Rig::new();
    let input = |first| {
        sql(
            &rig.workspace,
            &format!(
                "COPY (FROM range({first}, 10000) AS t (n)) TO 'a' (FORMAT parquet, ROW_GROUP_SIZE 2048)"
            ),
        )
    };
    let run = |name: &str, value: &str| {
        let script = table("a", "n BIGINT", "")
            + &table("b", &format!("n BIGINT NOT NULL, {name} STRING"), "")
            + &format!(
                "SET 'thalweg.memory' = '16mb'; INSERT INTO b SELECT {value}, REPEAT('x', 200) FROM a"
            );
        rig.workspace.write("job.sql", script);
        rig.workspace.wipe_state();
        rig.flow(&format!("run job.sql -b {}", rig.broker.address))
    };
    input(0);
    run("padding", "NULLIF(n, 9000)").fails_with("record 9001");
    run("renamed", "n").fails_with("with other columns");
    input(1);
    run("padding", "n").fails_with("it has");

    input(0);
    run("padding", "n").succeeds();
    let query = "SELECT count(*), count(DISTINCT n), count(DISTINCT filename) FROM read_parquet('b/*', filename = true)";
    assert_eq!(sql(&rig.workspace, query), "10000|10000|2");
}
