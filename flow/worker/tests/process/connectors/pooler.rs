//! Jobs that share their connections to PostgreSQL through PgBouncer.

use super::postgres::{Connection, Postgres};
use super::rig::{Rig, Server};
use crate::broker::EARLIEST;

/// Returns all that a client can leave in a session.
const SESSION: &str = "SELECT name || '=' || setting FROM pg_settings
    UNION ALL SELECT statement FROM pg_prepared_statements
    UNION ALL SELECT mode FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()";

fn start_pooler(server: &Postgres, connections: usize) -> Server {
    // PgBouncer refuses to run as root.
    let script = format!(
        "printf '%s\\n' '[databases]' 'postgres = host=127.0.0.1 port={} user=postgres' '[pgbouncer]' \
            listen_addr=127.0.0.1 listen_port=$PORT unix_socket_dir= auth_type=any pool_mode=transaction \
            default_pool_size={connections} > pooler.ini
        exec pgbouncer $([ $(id -u) != 0 ] || echo -u nobody) pooler.ini",
        server.0.port
    );
    Server::start(&script, "KILL")
}

fn url(pooler: &Server) -> String {
    format!("postgresql://postgres@127.0.0.1:{}/postgres", pooler.port)
}

/// Declares a table of the schema `shop`.
fn declare(pooler: &Server, name: &str, columns: &str) -> String {
    format!(
        "CREATE TABLE {name} ({columns}) WITH ('connector' = 'jdbc', 'table-name' = '{name}', 'url' = 'jdbc:{}?currentSchema=shop');",
        url(pooler)
    )
}

#[test]
fn processes_behind_a_transaction_pooler_run_their_own_statements() {
    let rig = Rig::new();
    let server = Postgres::start(
        "CREATE TABLE customers AS SELECT n AS id, 'customer ' || n AS name FROM generate_series(1, 2) AS n;
        CREATE TABLE products AS SELECT n AS id, 'product ' || n AS name FROM generate_series(1, 2) AS n;
        CREATE TABLE found (id int, name text PRIMARY KEY)",
    );
    let pooler = start_pooler(&server, 1);
    let table = |name: &str, key: &str| {
        format!(
            "CREATE TABLE {name} (id INT, name STRING {key}) WITH ('connector' = 'jdbc', 'table-name' = '{name}',
            'url' = 'jdbc:postgresql://127.0.0.1:{}/postgres?prepareThreshold=0', 'username' = 'postgres');",
            pooler.port
        )
    };

    rig.broker.produce("orders", &[r#"{"k":1}"#]);
    let jobs = ["customers", "products"].map(|name| {
        let script = rig.broker.table("orders", "k INT, p AS PROCTIME()", EARLIEST)
            + &table(name, "")
            + &table("found", "PRIMARY KEY NOT ENFORCED")
            + &format!("INSERT INTO found SELECT t.* FROM orders o JOIN {name} FOR SYSTEM_TIME AS OF o.p AS t ON o.k = t.id");
        rig.workspace.write(&format!("{name}.sql"), script);
        rig.run(&format!("{name}.sql"))
    });
    let names = "SELECT string_agg(name, ', ' ORDER BY name) FROM found";
    server.shows(names, "customer 1, product 1");
    rig.broker.produce("orders", &[r#"{"k":2}"#]);
    server.shows(names, "customer 1, customer 2, product 1, product 2");
    jobs.into_iter().for_each(|job| job.stops());
}

#[test]
fn an_application_sees_none_of_our_settings_and_values_are_exact() {
    let server = Postgres::start_with(
        "-c extra_float_digits=0 -c bytea_output=escape -c TimeZone=Asia/Tokyo -c DateStyle=German",
        r"CREATE SCHEMA shop; SET search_path = shop;
        CREATE TABLE prices AS SELECT n AS id, 12345.67::real AS r, '\x00ff'::bytea AS b, date '2024-02-01' AS d FROM generate_series(1, 3) AS n;
        CREATE TABLE found (LIKE prices, PRIMARY KEY (id)); CREATE TABLE scanned (LIKE prices); CREATE TABLE sunk (id int)",
    );
    let (rig, pooler) = (Rig::new(), start_pooler(&server, 2));
    let applications = [(); 2].map(|()| Connection::open(&url(&pooler)));
    // Two open transactions have both connections of the pool.
    let sessions = || {
        let all = applications
            .each_ref()
            .map(|it| it.sql(&format!("BEGIN; {SESSION}")));
        applications.iter().for_each(|it| drop(it.sql("COMMIT")));
        all
    };
    let untouched = sessions();
    let table = |name| declare(&pooler, name, "id INT, r FLOAT, b BYTES, d DATE");
    let has_exact_rows = |name: &str, count: &str| {
        server.shows(
            &format!("SELECT count(*) FROM shop.{name} NATURAL JOIN shop.prices"),
            count,
        );
    };

    let script = rig
        .broker
        .table("orders", "k INT, p AS PROCTIME()", EARLIEST)
        + &table("prices")
        + &table("found")
        + "INSERT INTO found SELECT t.* FROM orders o JOIN prices FOR SYSTEM_TIME AS OF o.p AS t ON o.k = t.id";
    rig.workspace.write("lookup.sql", script);
    let look_up = |key: &str| {
        rig.broker
            .produce("orders", &[&format!(r#"{{"k":{key}}}"#)]);
        has_exact_rows("found", key);
    };
    rig.broker.create("orders", 1);
    let job = rig.run("lookup.sql");
    look_up("1");
    // This takes the connection that the job has used, and keeps it while the job restarts.
    applications[0].sql("BEGIN");
    look_up("2");
    job.stops();
    let job = rig.run("lookup.sql");
    look_up("3");
    applications[0].sql("COMMIT");
    assert_eq!(sessions(), untouched, "a lookup and a sink");
    job.stops();

    let run = |script: String| {
        rig.workspace.write("job.sql", script);
        rig.workspace.flow("run job.sql").succeeds()
    };
    run(table("prices") + &table("scanned") + "INSERT INTO scanned SELECT * FROM prices");
    has_exact_rows("scanned", "3");
    assert_eq!(sessions(), untouched, "a scan");

    let insert =
        r#"{"Insert":{"table":"sunk","values":[{"column":"id","raw_value":"7","type":"Int"}]}}"#;
    rig.broker.produce("operations", &[insert]);
    let section = format!(
        "sql: {{url: '{}?options=-csearch_path%3Dshop'}}",
        url(&pooler)
    );
    rig.file("sink", ["sql-sink", "operations"], "", &section);
    rig.drain("sink", 1);
    assert_eq!(server.sql("TABLE shop.sunk"), "7");
    assert_eq!(sessions(), untouched, "sql-sink");

    if cfg!(feature = "iceberg") {
        let catalog = format!(
            "CREATE CATALOG lake WITH ('type' = 'iceberg', 'catalog-type' = 'jdbc', 'uri' = 'jdbc:{}?currentSchema=shop', 'warehouse' = 'lake');",
            url(&pooler)
        );
        run(format!(
            "{catalog} CREATE TABLE lake.db.t (k INT); INSERT INTO lake.db.t VALUES (4711);"
        ));
        assert!(run(catalog + "SELECT * FROM lake.db.t").contains("4711"));
        assert_eq!(
            server.sql("SELECT table_name FROM shop.iceberg_tables"),
            "t"
        );
        assert_eq!(sessions(), untouched, "a catalog");
    }

    let capture = |url: String| {
        let section = format!("postgres: {{url: '{url}', tables: [shop.found]}}");
        rig.file("source", ["postgres-source", "changes"], "", &section);
        rig.spawn("source")
    };
    capture(url(&pooler)).fails_with("connect to PostgreSQL itself");
    assert_eq!(sessions(), untouched, "a source");
    let _source = capture(server.url("postgres"));
    assert!(rig.values("changes", 3)[0].contains("12345.67"));
}

#[test]
fn a_successor_ends_only_the_transaction_of_its_frozen_predecessor() {
    let server = Postgres::start(
        "CREATE SCHEMA shop; CREATE TABLE shop.counts (k int PRIMARY KEY, n bigint)",
    );
    let (rig, pooler) = (Rig::new(), start_pooler(&server, 3));
    let script = rig.broker.table("orders", "k INT", EARLIEST)
        + &declare(
            &pooler,
            "counts",
            "k INT PRIMARY KEY NOT ENFORCED, n BIGINT",
        )
        + "INSERT INTO counts SELECT k, COUNT(*) FROM orders GROUP BY k";
    rig.workspace.write("job.sql", script);
    let order = || rig.broker.produce("orders", &[r#"{"k":1}"#]);
    order();
    let predecessor = rig.run("job.sql");
    server.shows("TABLE shop.counts", "1|1");

    // The predecessor freezes after it has written the row, and before it commits.
    let application = Connection::open(&url(&pooler));
    application.sql("BEGIN; SAVEPOINT unlocked; SELECT FROM shop.counts FOR UPDATE");
    order();
    server.shows("SELECT count(*) FROM pg_locks WHERE NOT granted", "1");
    predecessor.signal("STOP");
    application.sql("ROLLBACK TO unlocked");

    order();
    let _successor = rig.flow("run job.sql --state-dir second");
    server.shows("TABLE shop.counts", "1|3");
    predecessor.signal("CONT");
    predecessor.fails_with("fenced");
    assert_eq!(application.sql("TABLE shop.counts; COMMIT"), "1|3");
}
