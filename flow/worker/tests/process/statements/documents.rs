//! JSON topics are documents, and no result depends on their sample.

use fastrand::Rng;

use super::Cluster;
use crate::broker::{batches, record};
use crate::connectors::postgres::Postgres;

impl Cluster {
    /// Creates a topic in which no sample of a query has the `hidden` records.
    fn hide(&self, topic: &str, usual: &str, hidden: &[&str]) {
        self.broker.create(topic, 1);
        let values = [&[usual; 1500][..], hidden, &[usual; 1500][..]].concat();
        (self.broker).send(batches(topic, 0, values.into_iter().map(record)));
    }
}

#[test]
fn a_query_sees_what_its_sample_has_missed() {
    let cluster = Cluster::start("");
    let usual = r#"{"props":{"page":"/"},"amount":9,"code":"a","error":{"code":1},"n":1}"#;
    let late =
        r#"{"props":{"coupon":"x","page":"/"},"amount":"25","code":7,"error":"no","more":1}"#;
    cluster.hide("t", usual, &[r#"{"amount":100}"#, late]);
    for (sql, expected) in [
        ("SELECT count(props->>'coupon') FROM t", "1"),
        ("SELECT count(error->>'code') FROM t", "3000"),
        ("SELECT max(amount::numeric)::int FROM t", "100"),
        ("SELECT count(props.page) FROM t", "3001"),
        (
            "SELECT count(props->>'coupon') FROM t WHERE props.page = '/'",
            "1",
        ),
        (
            "SELECT props FROM t WHERE _offset = 1501",
            r#""{""page"": ""/"", ""coupon"": ""x""}""#,
        ),
    ] {
        let found = cluster.shell(sql).succeeds();
        assert_eq!(found.lines().nth(1), Some(expected), "{sql}");
    }
    let all = cluster
        .shell("SELECT * FROM t WHERE _offset = 1501")
        .succeeds();
    assert!(all.lines().next().unwrap().contains(",more,"), "{all}");
    for field in ["amount", "code"] {
        (cluster.shell(&format!("SELECT max({field}) FROM t"))).fails_with("x::numeric");
    }
}

#[test]
fn a_record_that_is_no_json_object_is_an_error_with_its_offset() {
    let cluster = Cluster::start("");
    for (at, bad) in [r#"{"n":1"#, "{\"n\":1,\"s\":\"\t\"}", r#"[{"n":1}]"#]
        .iter()
        .enumerate()
    {
        cluster
            .broker
            .produce(&format!("t{at}"), &[r#"{"n":2}"#, bad, ""]);
        let sum = format!("SELECT sum(n) FROM t{at}");
        (cluster.psql(&sum)).fails_with("offset 1: the record is not a JSON object");
        let others = format!("{sum} WHERE NOT (_partition = 0 AND _offset = 1)");
        assert_eq!(cluster.psql(&others).succeeds(), "2\n");
        let text = format!("SELECT _value FROM t{at} WHERE _offset = 1");
        assert_eq!(cluster.psql(&text).succeeds(), format!("{bad}\n"));
    }
}

#[test]
fn an_object_with_ids_as_keys_loses_no_value() {
    let cluster = Cluster::start("");
    let values = Vec::from_iter((0..1200).map(|it| format!(r#"{{"m":{{"u{it}":1}}}}"#)));
    let mut values = Vec::from_iter(values.iter().map(String::as_str));
    values.push(r#"{"m":{"last":0.10},"z":2}"#);
    cluster.broker.produce("t", &values);
    let row = cluster
        .psql("SELECT * FROM t WHERE _offset = 1200")
        .succeeds();
    assert!(row.starts_with(r#"{"last": 0.10}|2|"#), "{row}");
}

#[test]
fn a_view_follows_late_members_and_mixed_values() {
    let cluster = Cluster::start("");
    let first = r#"{"props":{"page":"/"},"amount":9,"at":"2025-03-10T09:00:00Z"}"#;
    cluster.broker.produce("t", &[first, r#"{"amount":100}"#]);
    let views = [
        ("count(props->>'coupon') AS n", "1\n"),
        (
            "count(props.page) AS a, count(props->>'coupon') AS b",
            "1|1\n",
        ),
        ("sum(amount::numeric)::int AS n", "134\n"),
        (
            "count(*) FILTER (WHERE at >= '2025-03-10 12:00') AS n",
            "1\n",
        ),
    ];
    for (at, (items, _)) in views.iter().enumerate() {
        cluster.view(&format!("v{at}"), &format!("SELECT {items} FROM t"));
    }
    let late = r#"{"props":{"coupon":"x"},"amount":"25","at":"2025-03-10T08:00:00.5-05:00"}"#;
    cluster.broker.produce("t", &[late]);
    for (at, (items, expected)) in views.iter().enumerate() {
        cluster.becomes(&format!("SELECT * FROM v{at}"), expected);
        cluster.becomes(&format!("SELECT {items} FROM t"), expected);
    }
    cluster.becomes("SELECT max(at) FROM t", "2025-03-10 13:00:00.5+00\n");
    cluster.becomes("SELECT substr(at, 12, 2) FROM t WHERE _offset = 2", "08\n");
}

#[test]
fn no_statement_takes_mixed_values_or_times_for_text() {
    let cluster = Cluster::start("");
    cluster.broker.produce(
        "t",
        &[
            r#"{"mix":[9,"25"],"code":"abc","geo":{"alt":9,"at":"2025-03-10T09:00:00Z"}}"#,
            r#"{"code":7,"geo":{"alt":100,"at":"2025-03-10T08:00:00-05:00"}}"#,
            r#"{"geo":{"alt":"25"}}"#,
        ],
    );
    for (at, (items, remedy)) in [
        ("max(geo.alt)", "x::numeric"),
        ("max(coalesce(geo.alt, '0'))", "x::numeric"),
        ("max(mix)", "x::numeric"),
        ("max(code)", "x::numeric"),
        ("count(*) FILTER (WHERE code LIKE 'a%')", "#>> '{}'"),
        ("max(upper(code))", "#>> '{}'"),
    ]
    .into_iter()
    .enumerate()
    {
        let query = format!("SELECT {items} AS x FROM t");
        cluster.psql(&query).fails_with(remedy);
        let view = format!("CREATE MATERIALIZED VIEW v{at} AS {query}");
        cluster.psql(&view).fails_with(remedy);
    }
    let query =
        "SELECT max(geo.alt::int) AS alt, count(*) FILTER (WHERE code #>> '{}' LIKE 'a%') AS a,
        count(*) FILTER (WHERE geo.at >= '2025-03-10 12:00') AS late FROM t";
    cluster.view("v", query);
    cluster.becomes(query, "100|1|1\n");
    cluster.becomes("SELECT * FROM v", "100|1|1\n");
}

#[test]
fn a_time_is_one_wherever_it_is_and_however_it_is_compared() {
    let cluster = Cluster::start("");
    let times = ["09:00:00Z", "08:00:00-05:00", "10:00:00+01:00"].map(|it| {
        let at = format!(r#""2025-03-10T{it}""#);
        format!(r#"{{"at":{at},"geo":{{"seen":{at}}},"ts":[{at}]}}"#)
    });
    cluster
        .broker
        .produce("t", &times.each_ref().map(String::as_str));
    let latest = "2025-03-10 13:00:00+00";
    for (at, (query, expected)) in [
        (
            "count(*) AS n FROM t WHERE (at = '2025-03-10 09:00') AND at::date = '2025-03-10'",
            "2",
        ),
        ("count(DISTINCT geo.seen) AS n FROM t", "2"),
        ("max(x) AS x FROM (SELECT geo.seen AS x FROM t) u", latest),
        ("max(coalesce(at, '2000-01-01')) AS x FROM t", latest),
        ("max(ts[1]) AS x FROM t", latest),
        (
            "max(date_trunc('day', at, 'America/New_York')) AS x FROM t",
            "2025-03-10 04:00:00+00",
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let (query, expected) = (format!("SELECT {query}"), format!("{expected}\n"));
        assert_eq!(cluster.psql(&query).succeeds(), expected, "{query}");
        cluster.view(&format!("v{at}"), &query);
        cluster.has(&format!("v{at}"), &expected);
    }
}

#[test]
fn a_view_gets_late_fields_and_the_late_members_of_elements() {
    let cluster = Cluster::start("");
    cluster.broker.produce("t", &[r#"{"id":1}"#]);
    cluster.view("whole", "SELECT * FROM t");
    cluster.view("narrow", "SELECT count(*) AS n FROM (SELECT * FROM t) u");
    cluster.broker.admin("topic delete-records t --all --yes");
    cluster.broker.produce("t", &[r#"{"id":2,"more":{"a":1}}"#]);
    // The last column is `_key`.
    cluster.becomes("SELECT * FROM whole ORDER BY id", "1||\n2|{\"a\": 1}|\n");
    cluster.becomes("SELECT * FROM narrow", "2\n");

    cluster.broker.produce("u", &[r#"{"items":[{"sku":"a"}]}"#]);
    cluster.view("members", "SELECT count(items[1]->>'n') AS n FROM u");
    cluster
        .broker
        .produce("u", &[r#"{"items":[{"sku":"b","n":2}]}"#]);
    cluster.becomes("SELECT * FROM members", "1\n");
}

#[test]
fn the_functions_of_json_give_the_results_of_postgres() {
    let cluster = Cluster::start("");
    let server = Postgres::start(
        "CREATE TABLE t (id bigint, s text, at timestamptz, p jsonb, items jsonb, tags jsonb)",
    );
    let records = [
        r#"{"id":1,"s":"a\"b","at":"2025-03-10T09:00:00.5Z","p":{"bb":{"x":[1,2.50]},"c":null},"items":[{"sku":"A","n":2},{"sku":"B"}],"tags":["x","y"]}"#,
        r#"{"id":2,"p":{"c":"x"},"items":[],"tags":["y",null]}"#,
        r#"{"id":3}"#,
    ];
    cluster.broker.produce("t", &records);
    let all = records.join(",");
    server.sql(&format!(
        "INSERT INTO t SELECT * FROM jsonb_populate_recordset(NULL::t, '[{all}]')"
    ));
    for (at, query) in [
        r#"SELECT id, jsonb_array_length(items) AS n, jsonb_typeof(p->'c') AS kind, p ? 'c' AS a, tags ? 'x' AS b,
            p @> '{"bb":{"x":[2.5]}}' AS c, items @> '[{"sku":"B"}]' AS d, tags @> '"y"' AS e, '{"c":"x"}' <@ p AS f,
            jsonb_build_object('id', id, 's', s, 'p', p, 'at', at, 7, NULL) AS g, json_build_array(id > 1, s, 1.50)::text AS h,
            json_build_object('k', ARRAY[id, NULL])::text AS i, to_jsonb(s) AS j, jsonb_build_object() AS k FROM t"#,
        "SELECT jsonb_agg(p ORDER BY id) AS a, json_agg(s ORDER BY id DESC)::text AS b, jsonb_agg(id) FILTER (WHERE id > 3) AS c FROM t",
        "SELECT jsonb_array_elements(items)->>'sku' AS sku, id FROM t",
        "SELECT jsonb_object_keys(p) || id AS name FROM t",
        "SELECT e->>'sku' AS sku, (e->'n')::int AS n FROM t, jsonb_array_elements(items) AS e",
        "SELECT id || coalesce(e.value, '-') AS tag FROM t CROSS JOIN LATERAL jsonb_array_elements_text(t.tags) e",
    ].into_iter().enumerate() {
        let order = if at == 1 { "" } else { "ORDER BY 1" };
        let expected = format!("{}\n", server.sql(&format!("{query} {order}")).trim_end());
        assert_eq!(cluster.psql(&format!("{query} {order}")).succeeds(), expected, "{query}");
        cluster.view(&format!("v{at}"), query);
        cluster.becomes(&format!("SELECT * FROM v{at} {order}"), &expected);
    }
}

fn value(rng: &mut Rng, depth: usize) -> String {
    let scalars = ["null", "7", "-0.10", "true", r#""25""#, r#""é\n""#];
    match rng.u8(..if depth < 2 { 4 } else { 2 }) {
        2 => format!("[{},{}]", value(rng, depth + 1), value(rng, depth + 1)),
        3 => object(rng, depth + 1),
        _ => scalars[rng.usize(..scalars.len())].to_owned(),
    }
}

fn object(rng: &mut Rng, depth: usize) -> String {
    let members = (0..rng.u8(..4)).map(|_| {
        let name = ["a", "b", "ab"][rng.usize(..3)];
        format!(r#""{name}":{}"#, value(rng, depth))
    });
    format!("{{{}}}", Vec::from_iter(members).join(","))
}

/// The views are planned from one record, and the others come later, in any partition.
#[test]
fn generated_documents_give_the_results_of_postgres() {
    let (cluster, server) = (
        Cluster::start(""),
        Postgres::start("CREATE TABLE t (doc jsonb)"),
    );
    let rng = &mut Rng::with_seed(7);
    let first = r#"{"id":0,"p":{"a":1},"n":1}"#;
    cluster.broker.create("t", 12);
    (cluster.broker).send(batches("t", 0, [record(first)]));
    let queries = [
        "SELECT id, p, p->'a' AS a, p->>'b' AS b, p#>>'{ab,0}' AS c FROM t",
        "SELECT count(p->'ab'->>'a') AS a, sum(n::numeric)::int AS n FROM t",
    ];
    for (at, query) in queries.iter().enumerate() {
        cluster.view(&format!("v{at}"), query);
    }

    let mut records = vec![first.to_owned()];
    for id in 1..200 {
        let (p, n) = (
            value(rng, 0),
            ["3", "\"25\"", "0.25", "null"][rng.usize(..4)],
        );
        let mut members = [
            format!(r#""id":{id}"#),
            format!(r#""p":{p}"#),
            format!(r#""n":{n}"#),
        ];
        rng.shuffle(&mut members);
        records.push(format!("{{{}}}", members.join(",")));
    }
    for (partition, part) in records[1..].chunks(17).enumerate() {
        let part = part.iter().map(|it| record(it));
        cluster.broker.send(batches("t", partition as i32, part));
    }
    server.sql(&format!(
        "INSERT INTO t VALUES ('{}')",
        records.join("'), ('")
    ));
    let columns =
        "SELECT (doc->>'id')::int AS id, nullif(doc->'p', 'null') AS p, doc->>'n' AS n FROM t";
    for (at, query) in queries.iter().enumerate() {
        let expected = server.sql(&format!("WITH t AS ({columns}) {query} ORDER BY 1"));
        let expected = format!("{}\n", expected.trim_end());
        cluster.becomes(&format!("{query} ORDER BY 1"), &expected);
        cluster.becomes(&format!("SELECT * FROM v{at} ORDER BY 1"), &expected);
    }
}
