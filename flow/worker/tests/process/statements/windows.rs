//! Without a declared watermark no row is late, so a window equals PostgreSQL's groups.

use serde_json::json;
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use super::Cluster;
use crate::broker::{batches, record};
use crate::connectors::postgres::Postgres;

const START_MS: i64 = 1_700_000_000_000;
const RESULTS: &str = "count(*) AS c, sum(n) AS s, max(n) AS m, min(n) FILTER (WHERE n > 80) AS f";

/// The name of each view, its windows, and the rows of `e` with the same bounds in PostgreSQL.
const WINDOWS: [[&str; 3]; 4] = [
    [
        "tumbling",
        "TUMBLE(TABLE e, DESCRIPTOR(_timestamp), INTERVAL '10' SECOND)",
        "SELECT *, date_bin('10 s', t, 'epoch') AS window_start, date_bin('10 s', t, 'epoch') + '10 s' AS window_end FROM e",
    ],
    [
        "hopping",
        "HOP(TABLE e, DESCRIPTOR(_timestamp), INTERVAL '4' SECOND, INTERVAL '10' SECOND)",
        "SELECT *, window_start + '10 s' AS window_end
            FROM e, generate_series(date_bin('4 s', t, 'epoch'), t - interval '9.999 s', '-4 s') AS window_start",
    ],
    [
        "growing",
        "CUMULATE(TABLE e, DESCRIPTOR(_timestamp), INTERVAL '5' SECOND, INTERVAL '20' SECOND)",
        "SELECT *, date_bin('20 s', t, 'epoch') AS window_start
            FROM e, generate_series(date_bin('5 s', t, 'epoch') + '5 s', date_bin('20 s', t, 'epoch') + '20 s', '5 s') AS window_end",
    ],
    [
        "sessions",
        "SESSION(TABLE e PARTITION BY k, DESCRIPTOR(_timestamp), INTERVAL '3' SECOND)",
        "SELECT e.*, lower(span) AS window_start, upper(span) AS window_end FROM e JOIN
            (SELECT k, unnest(range_agg(tsrange(t, t + '3 s', '[]'))) AS span FROM e GROUP BY k) AS s ON e.k = s.k AND span @> t",
    ],
];

fn groups(rows: &str) -> String {
    format!(
        "SELECT window_start, window_end, k, {RESULTS} FROM {rows} GROUP BY window_start, window_end, k"
    )
}

/// Returns the time, the key and the number of some events. They are in no order, some clocks are a
/// year ahead, and some events are sent again.
fn events(random: &mut fastrand::Rng, earlier: &[[i64; 3]]) -> Vec<[i64; 3]> {
    let event = |_| match random.u8(..12) {
        0 if !earlier.is_empty() => earlier[random.usize(..earlier.len())],
        kind => {
            let skew = if kind == 1 { 365 * 86_400_000 } else { 0 };
            [
                START_MS + skew + random.i64(-200..200) * 500,
                random.i64(..).rem_euclid(3),
                random.i64(0..100),
            ]
        }
    };
    (0..40).map(event).collect()
}

#[test]
fn windows_equal_postgresql_whatever_the_order_of_events() {
    let seed = std::env::var("FLOW_SEED").map_or(1, |it| it.parse().unwrap());
    let (mut cluster, mut random) = (Cluster::start(""), fastrand::Rng::with_seed(seed));
    let server = Postgres::start("CREATE TABLE e (t timestamp, k bigint, n bigint)");
    cluster.broker.create("e", 3);
    let mut sent = Vec::new();
    // Each round fills one partition, while the others are silent.
    for round in 0..4 {
        let new = events(&mut random, &sent);
        let values = Vec::from_iter(
            new.iter()
                .map(|[_, k, n]| json!({"k": k, "n": n}).to_string()),
        );
        let records = new
            .iter()
            .zip(&values)
            .map(|([time, ..], value)| NewRecord {
                timestamp: Timestamp(*time),
                ..record(value)
            });
        cluster.broker.send(batches("e", round % 3, records));
        let rows = new
            .iter()
            .map(|[time, k, n]| format!("(to_timestamp({time} / 1000.0), {k}, {n})"));
        server.sql(&format!(
            "INSERT INTO e VALUES {}",
            Vec::from_iter(rows).join(", ")
        ));
        sent.extend(new);

        if round == 2 {
            cluster = cluster.restarted();
        }
        for [name, windows, reference] in WINDOWS {
            if round == 0 {
                cluster.view(name, &groups(windows));
            }
            let expected =
                server.sql(&(groups(&format!("({reference}) AS w")) + " ORDER BY 1, 2, 3")) + "\n";
            cluster.becomes(&format!("SELECT * FROM {name} ORDER BY 1, 2, 3"), &expected);
            if round == 3 {
                let query = groups(windows) + " ORDER BY 1, 2, 3";
                assert_eq!(cluster.psql(&query).succeeds(), expected, "{name}");
                let plan = cluster.flow(&format!("explain {name}")).succeeds();
                assert_eq!(plan.contains("pane"), name != "tumbling", "{plan}");
            }
        }
    }
}

#[test]
fn any_time_column_defines_a_window_that_follows_updates_and_has_a_key() {
    let cluster = Cluster::start("");
    cluster
        .psql("CREATE TABLE t (id INT PRIMARY KEY, made TIMESTAMP, due DATE, note TEXT);
            INSERT INTO t VALUES (1, '2026-01-01 10:10', '2026-01-01', ''), (2, '2026-01-01 10:50', '2026-01-01', ''), (3, NULL, '2026-01-02', '')")
        .succeeds();
    let counts = |column: &str, size: &str| {
        format!(
            "SELECT window_start, count(*) AS n FROM TUMBLE(TABLE t, DESCRIPTOR({column}), INTERVAL '1' {size}) GROUP BY window_start, window_end"
        )
    };
    cluster.view("hourly", &counts("made", "HOUR"));
    cluster.view("daily", &counts("due", "DAY"));
    cluster.view("grouped", "SELECT TUMBLE_END(made, INTERVAL '1' HOUR) AS e, avg(id) AS a FROM t WHERE id < 3 GROUP BY TUMBLE(made, INTERVAL '1' HOUR)");
    cluster.has("grouped", "2026-01-01 11:00:00|1.5\n");
    cluster.has("hourly ORDER BY 1", "2026-01-01 10:00:00|2\n|1\n");
    cluster.has(
        "daily ORDER BY 1",
        "2026-01-01 00:00:00|2\n2026-01-02 00:00:00|1\n",
    );
    assert!(
        cluster
            .broker
            .admin("topic describe hourly")
            .contains("compact")
    );
    cluster
        .psql("UPDATE t SET made = '2020-01-01 00:30' WHERE id > 1")
        .succeeds();
    cluster.becomes(
        "SELECT * FROM hourly ORDER BY 1",
        "2020-01-01 00:00:00|2\n2026-01-01 10:00:00|1\n",
    );
    cluster
        .psql(&counts("note", "DAY"))
        .fails_with("a window needs a timestamp");
}

/// A query copies each row into its windows, and a view computes them by pane.
#[test]
fn overlapping_windows_and_sessions_of_changing_rows_equal_their_query() {
    let (cluster, mut random) = (Cluster::start(""), fastrand::Rng::with_seed(1));
    cluster
        .psql("CREATE TABLE t (id INT PRIMARY KEY, k INT, n NUMERIC(6, 2), at TIMESTAMPTZ)")
        .succeeds();
    let results = "count(n) AS c, sum(n) AS s, sum(k) AS sk, min(at) AS first";
    let queries = [
        format!("SELECT window_time, k % 2 AS odd, {results} FROM HOP(TABLE t, DESCRIPTOR(at), INTERVAL '4' SECOND, INTERVAL '10' SECOND, INTERVAL '1' SECOND)
            WHERE id > 3 GROUP BY window_time, k % 2"),
        format!("SELECT window_start, window_end, {results} FROM SESSION(TABLE t PARTITION BY k, DESCRIPTOR(at), INTERVAL '3' SECOND)
            GROUP BY k, window_start, window_end"),
    ];
    for round in 0..3 {
        let rows = (0..30).map(
            |id| match (random.u8(..3), random.u8(..10), random.u32(..120)) {
                (k, 0, _) => format!("({id}, {k}, NULL, NULL)"),
                (k, n, time) => format!(
                    "({id}, {k}, {n}.25, '2026-01-01 10:00:{:02}.{}+00')",
                    time / 2,
                    time % 2 * 5
                ),
            },
        );
        let rows = Vec::from_iter(rows).join(", ");
        cluster.psql(&format!("INSERT INTO t VALUES {rows} ON CONFLICT (id) DO UPDATE SET k = excluded.k, n = excluded.n, at = excluded.at;
            DELETE FROM t WHERE id % 5 = {round}")).succeeds();
        for (name, query) in ["hopping", "sessions"].into_iter().zip(&queries) {
            if round == 0 {
                cluster.view(name, query);
                assert!(
                    cluster
                        .flow(&format!("explain {name}"))
                        .succeeds()
                        .contains("pane")
                );
            }
            let expected = cluster
                .psql(&format!("{query} ORDER BY 1, 2, 3, 4, 5, 6"))
                .succeeds();
            cluster.becomes(
                &format!("SELECT * FROM {name} ORDER BY 1, 2, 3, 4, 5, 6"),
                &expected,
            );
        }
    }
}

#[test]
fn like_declares_a_watermark_and_keeps_the_dialect() {
    let cluster = Cluster::start("num.partitions=1");
    cluster
        .psql("CREATE TABLE t (n INT, made TIMESTAMP(3)); CREATE TABLE sums (n BIGINT);
            INSERT INTO t VALUES (2000000000, '2026-01-01 10:00'), (2000000001, '2026-01-01 10:30'), (1, '2026-01-01 11:30')")
        .succeeds();
    let sums = |table: &str| {
        format!(
            "SELECT sum(n) AS n FROM TUMBLE(TABLE {table}, DESCRIPTOR(made), INTERVAL '1' HOUR) GROUP BY window_start, window_end"
        )
    };
    let timed = "CREATE TABLE timed (WATERMARK FOR made AS made - INTERVAL '1' MINUTE) LIKE t;";
    let query = cluster
        .psql(&format!("{timed} {} ORDER BY 1", sums("timed")))
        .succeeds();
    assert!(query.ends_with("1\n4000000001\n"), "{query}");

    cluster
        .workspace
        .write("job.sql", format!("INSERT INTO sums {}", sums("t")));
    cluster.flow("deploy job.sql").fails_with("(WATERMARK FOR");
    cluster.workspace.write(
        "job.sql",
        format!("{timed} INSERT INTO sums {}", sums("timed")),
    );
    cluster.flow("deploy job.sql").succeeds();
    cluster.becomes("SELECT * FROM sums", "4000000001\n");
    cluster
        .psql("INSERT INTO t VALUES (7, '2026-01-01 10:40'), (2, '2026-01-01 12:30')")
        .succeeds();
    cluster.becomes("SELECT * FROM sums", "4000000001\n1\n");

    let pattern = "SELECT * FROM t MATCH_RECOGNIZE (ORDER BY _timestamp MEASURES A.n AS n PATTERN (A) DEFINE A AS A.n = 7)";
    assert_eq!(cluster.psql(pattern).succeeds(), "7\n");
    cluster
        .psql(&format!("CREATE MATERIALIZED VIEW found AS {pattern}"))
        .fails_with("(WATERMARK FOR");
}
