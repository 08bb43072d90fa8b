//! `INSERT` into a table with a primary key, and statements that run at the same time.

use serde_json::json;
use thalweg_model::batch::NewRecord;

use super::Cluster;
use crate::broker::{batches, record};
use crate::connectors::gate::Gate;
use crate::connectors::postgres::Postgres;
use crate::harness::Process;
use crate::tools;

/// Returns the command tag or the rows of a statement, or its SQLSTATE.
pub(super) fn outcome(url: &str, sql: &str) -> (String, String) {
    let mut psql =
        Process::spawn(tools::psql().args(["-XAtw", "-v", "VERBOSITY=verbose", url, "-c", sql]));
    psql.exit_code();
    let errors = psql.stderr();
    let code = errors.split_once("ERROR:  ").map(|it| it.1[..5].to_owned());
    (code.unwrap_or_else(|| psql.stdout()), errors)
}

#[test]
fn duplicate_keys_and_on_conflict_act_as_in_postgresql() {
    let (cluster, theirs) = (Cluster::start(""), Postgres::start(""));
    let many = Vec::from_iter((0..1200).map(|id| format!("({id}, 1)"))).join(", ");
    let statements = format!(
        "CREATE TABLE t (id INT PRIMARY KEY, n INT, note TEXT)
        INSERT INTO t VALUES (1, 10, 'it''s'), (-2, 20, NULL)
        INSERT INTO t (id) VALUES (3), (1)
        INSERT INTO t (id) VALUES (4), (4)
        INSERT INTO t (id, n) VALUES (1, 0), (5, 50), (5, 51) ON CONFLICT DO NOTHING
        INSERT INTO t (id, n) VALUES (1, 1), (6, 60) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n
        INSERT INTO t VALUES (1, 0, 'a'), (-2, 99, 'b\\'), (5, NULL, NULL) ON CONFLICT ON CONSTRAINT t_pkey DO UPDATE SET note = excluded.note WHERE excluded.n > t.n OR t.id = 6
        INSERT INTO t (id) VALUES (7), (7) ON CONFLICT (id) DO UPDATE SET n = 0
        INSERT INTO t (id) VALUES (1) ON CONFLICT (n) DO NOTHING
        INSERT INTO t AS Old (id, n) VALUES (1, 3), (8, 80) ON CONFLICT (id) DO UPDATE SET n = old.n * excluded.n WHERE OLD.n > 0
        INSERT INTO public.t AS \"T 2\" VALUES (8, 1, 'c') ON CONFLICT (id) DO UPDATE SET n = \"T 2\".n + 1
        INSERT INTO t AS x VALUES (8, 1, 'c')
        DELETE FROM t WHERE id = 5
        INSERT INTO t (id) VALUES (5)
        SELECT * FROM t ORDER BY id
        INSERT INTO t (id, n) VALUES {many} ON CONFLICT (id) DO NOTHING
        INSERT INTO t (id, n) VALUES {many} ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n
        SELECT count(*), sum(n) FROM t
        CREATE TABLE u (c CHAR(3), d DATE, m NUMERIC(4, 2), z TIMESTAMPTZ, b BYTEA, n NUMERIC, PRIMARY KEY (c, d, m, z, b))
        INSERT INTO u VALUES ('a', '2026-01-01', 1, '2026-01-01 10:00+02', 'x', 1), ('b', '2026-01-02', 1, '2026-01-01 10:00+02', 'x', 1)
        INSERT INTO u VALUES ('a ', '2026-01-01', 1.001, '2026-01-01 08:00+00', 'x', 2)
        INSERT INTO u VALUES ('a', '2026-01-02', 1, '2026-01-01 08:00+00', 'x', 2), ('b', '2026-01-01', 1, '2026-01-01 08:00+00', 'x', 2)
        INSERT INTO u VALUES ('a', '2026-01-01', 1, '2026-01-01 08:00+00', 'x', 0.5) ON CONFLICT (d, c, m, z, b) DO UPDATE SET n = excluded.n
        SELECT c, d, n FROM u ORDER BY 1, 2
        CREATE TABLE events (n INT)
        INSERT INTO events VALUES (1), (1) ON CONFLICT DO NOTHING
        INSERT INTO events VALUES (1) ON CONFLICT (n) DO NOTHING"
    );
    for sql in statements.lines() {
        let (ours, errors) = outcome(&cluster.postgres, sql);
        assert_eq!(
            ours,
            outcome(&theirs.url("postgres"), sql).0,
            "{sql:.200}\n{errors}"
        );
    }
}

#[test]
fn of_several_processes_only_one_inserts_a_key_and_none_loses_an_update() {
    let cluster = Cluster::start("");
    cluster
        .psql("CREATE TABLE t (id INT PRIMARY KEY, n INT)")
        .succeeds();
    let together = |sql| {
        let all = [
            cluster.shell(sql),
            cluster.shell(sql),
            cluster.shell(sql),
            cluster.psql(sql),
        ];
        let codes = all.map(|mut it| it.exit_code());
        codes.iter().filter(|it| **it == Some(0)).count()
    };
    assert_eq!(together("INSERT INTO t VALUES (1, 1)"), 1);
    assert_eq!(
        together("INSERT INTO t VALUES (2, 1) ON CONFLICT (id) DO UPDATE SET n = t.n + 1"),
        4
    );
    assert_eq!(
        cluster.psql("SELECT n FROM t ORDER BY id").succeeds(),
        "1\n4\n"
    );
}

#[test]
fn statements_beside_a_drop_leave_the_name_usable() {
    let cluster = Cluster::start("");
    for key in ["", "PRIMARY KEY"] {
        cluster
            .psql(&format!("CREATE TABLE t (n INT {key})"))
            .succeeds();
        let inserts = String::from_iter((0..100).map(|n| format!("INSERT INTO t VALUES ({n});")));
        let mut writers = [
            cluster.psql(&inserts),
            cluster.shell(&inserts.replace("S (", "S (100 + ")),
        ];
        crate::harness::wait_until("the shell has written", || {
            cluster
                .psql("SELECT count(*) > 0 FROM t WHERE n > 99")
                .succeeds()
                == "t\n"
        });
        cluster.psql("DROP TABLE t").succeeds();
        for writer in &mut writers {
            writer.exit_code();
        }
        assert!(!cluster.has_topic("t"));
    }

    cluster.psql("CREATE TABLE t (n INT)").succeeds();
    let both = [
        "CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t",
        "DROP TABLE t",
    ]
    .map(|it| cluster.psql(it));
    let [has_view, is_dropped] = both.map(|mut it| it.exit_code() == Some(0));
    assert_ne!(has_view, is_dropped);
}

/// Holds a shell's statement when it asks for the id of its schema, and runs `others` meanwhile.
fn overtaken(cluster: &Cluster, statement: &str, others: &str) -> Process {
    let port = cluster.broker.address.rsplit_once(':').unwrap().1;
    let gate = Gate::before(port.parse().unwrap(), "schemaType");
    let arguments = format!("sql -b 127.0.0.1:{} -e", gate.port);
    let writer = Process::spawn(cluster.workspace.command(&arguments).arg(statement));
    gate.wait();
    cluster.psql(others).succeeds();
    gate.open();
    writer
}

#[test]
fn a_writer_of_a_dropped_table_leaves_the_next_one_intact() {
    let cluster = Cluster::start("");
    let (insert, update) = ("INSERT INTO t VALUES (2, 'a')", "UPDATE t SET s = s || '!'");
    for (key, statement, (s, value), outcome) in [
        ("", insert, ("INT", "7"), Err("was dropped")),
        ("PRIMARY KEY", insert, ("INT", "7"), Err("was dropped")),
        ("PRIMARY KEY", insert, ("TEXT", "'7'"), Ok("1|7\n2|a\n")),
        ("PRIMARY KEY", update, ("TEXT", "'7'"), Ok("1|7!\n")),
    ] {
        let create = |s: &str, value: &str| {
            format!(
                "DROP TABLE IF EXISTS t; CREATE TABLE t (n INT {key}, s {s}); INSERT INTO t VALUES (1, {value})"
            )
        };
        cluster.psql(&create("TEXT", "'old'")).succeeds();
        let writer = overtaken(&cluster, statement, &create(s, value));
        match outcome {
            Ok(_) => drop(writer.succeeds()),
            Err(cause) => writer.fails_with(cause),
        }
        let rows = cluster.psql("SELECT * FROM t ORDER BY n").succeeds();
        assert_eq!(rows, outcome.unwrap_or("1|7\n"), "{key} {statement}");
    }
}

#[test]
fn a_writer_that_a_drop_overtakes_leaves_no_subject() {
    let cluster = Cluster::start("");
    let columns = "n INT, note VARCHAR(5), amount NUMERIC, at TIMESTAMPTZ";
    for (key, statement) in [
        ("", "INSERT INTO t (n) VALUES (2)"),
        (", PRIMARY KEY (n)", "INSERT INTO t (n) VALUES (2)"),
        (", PRIMARY KEY (n)", "UPDATE t SET note = 'late'"),
        (", PRIMARY KEY (n)", "DELETE FROM t"),
        ("", "INSERT INTO topics.t (n) VALUES (2)"),
    ] {
        let create = format!("CREATE TABLE t ({columns}{key}); INSERT INTO t (n) VALUES (1)");
        cluster.psql(&create).succeeds();

        overtaken(&cluster, statement, "DROP TABLE t").exit_code();

        let subjects = cluster.subjects();
        assert!(!subjects.contains("t-"), "{statement}: {subjects}");
        assert!(!cluster.has_topic("t"), "{statement}");
    }
    let other = "CREATE TABLE t (n TEXT PRIMARY KEY); INSERT INTO t VALUES ('a')";
    cluster.psql(other).succeeds();
}

#[test]
fn a_writer_registers_a_schema_that_its_subject_lacks() {
    let cluster = Cluster::start("");
    let registry = |method, path: &str, schema: &str| {
        let url = format!("http://{}/subjects/{path}", cluster.http);
        let body = json!({"schema": schema}).to_string();
        let (status, text) =
            crate::http::request(method, &url, &[crate::http::JSON], &body).unwrap();
        assert_eq!(status, 200, "{method} {path}: {text}");
        text
    };
    cluster.psql("CREATE TABLE t (n INT)").succeeds();
    let schema = registry("GET", "t-value/versions/1/schema", "");
    registry("DELETE", "t-value", "");
    registry("DELETE", "t-value?permanent=true", "");
    // A lookup finds the schema there, with an id that is not the table's.
    registry("POST", ":.other:first/versions", r#""int""#);
    registry("POST", ":.other:second/versions", r#""long""#);
    registry("POST", ":.other:t-value/versions", &schema);

    cluster.psql("INSERT INTO t VALUES (1)").succeeds();
    assert_eq!(cluster.psql("SELECT * FROM t").succeeds(), "1\n");
    assert_eq!(
        registry("GET", ":.:t-value/versions/latest/schema", ""),
        schema
    );
}

#[test]
fn an_update_keeps_the_other_fields_and_the_headers_of_a_record() {
    let cluster = Cluster::start("");
    cluster.psql("CREATE TABLE j (id INT PRIMARY KEY, n INT) WITH ('value.format' = 'json'); CREATE TABLE a (id INT PRIMARY KEY, n BIGINT);
        INSERT INTO j VALUES (1, 0); INSERT INTO a VALUES (1, 0)").succeeds();
    let fields = json!([{"name": "id", "type": "int"}, {"name": "more", "type": "string"}, {"name": "n", "type": "int"}]);
    let schema =
        json!({"schema": json!({"type": "record", "name": "wider", "fields": fields}).to_string()});
    let url = format!("http://{}/subjects/wider/versions", cluster.http);
    let (_, id) =
        crate::http::request("POST", &url, &[crate::http::JSON], &schema.to_string()).unwrap();
    let id = serde_json::from_str::<serde_json::Value>(&id).unwrap()["id"]
        .as_u64()
        .unwrap() as u8;

    let object = |n: i32| {
        format!(r#"{{"id":1,"n":{n},"more":[123456789012345678901234567890]}}"#).into_bytes()
    };
    let datum = |n: u8| vec![0, 0, 0, 0, id, 2, 2, b'x', n * 2];
    for (topic, before, after) in [("j", object(3), object(4)), ("a", datum(3), datum(4))] {
        let key = cluster
            .broker
            .read(topic, |it| it.key.unwrap().to_vec())
            .remove(0);
        let headers = [(&b"trace"[..], Some(&b"\xFF"[..])), (&b"trace"[..], None)];
        let produced = NewRecord {
            key: Some(&key),
            value: Some(&before),
            headers: &headers,
            ..record("")
        };
        cluster.broker.send(batches(topic, 0, [produced]));
        assert_eq!(
            cluster
                .psql(&format!("UPDATE {topic} SET n = n + 1"))
                .succeeds(),
            "UPDATE 1\n"
        );
        let mut records = cluster.broker.read(topic, |it| {
            let traces = it
                .headers
                .filter(|it| it.key == b"trace")
                .map(|it| it.value.map(<[u8]>::to_vec));
            (it.value.unwrap().to_vec(), Vec::from_iter(traces))
        });
        assert_eq!(
            records.pop().unwrap(),
            (after, vec![Some(vec![0xFF]), None])
        );
    }

    let large = "UPDATE a SET n = 5000000000";
    cluster
        .psql(large)
        .fails_with("would lose its field `more`; add that column");
    cluster
        .psql(&format!("ALTER TABLE a ADD COLUMN more TEXT; {large}"))
        .succeeds();
    assert_eq!(
        cluster.psql("SELECT * FROM a").succeeds(),
        "1|5000000000|x\n"
    );
}
