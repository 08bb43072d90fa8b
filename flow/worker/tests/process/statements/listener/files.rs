//! Files go into tables with `\copy` and `thalweg produce --csv`. PostgreSQL gives the right rows.

use crate::broker::thalweg;
use crate::connectors::postgres::Postgres;
use crate::harness::Process;
use crate::serving::{psql, python};
use crate::statements::Cluster;

const COLUMNS: &str = "(id INT PRIMARY KEY, zip TEXT, amount NUMERIC(10, 2), paid BOOLEAN, day DATE, share DOUBLE PRECISION)";
const FILE: &str = "ID,zip,amount,paid,day,share\r
1,00123,12.50,t,2026-01-31,0.25\r
2,\"it's \"\"a\"\", b\nc -- \\\",1204.25,FALSE,,-1e3\r
003,\"\",+7.05,yes,1999-12-31,.5\r
4,,,,,\r
";

const FORMATS: [&str; 2] = ["", "WITH ('value.format' = 'json')"];

fn produce(cluster: &Cluster, table: &str, file: &str) -> Process {
    cluster.workspace.write("file", file);
    let arguments = [
        "-b",
        &cluster.broker.address,
        "produce",
        table,
        "--csv",
        "--file",
    ];
    Process::spawn(
        thalweg()
            .args(arguments)
            .arg(cluster.workspace.path("file")),
    )
}

fn copy(cluster: &Cluster, url: &str, target: &str, options: &str, file: &str) -> Process {
    cluster.workspace.write("file", file);
    let path = cluster.workspace.path("file");
    psql(
        url,
        &format!("\\copy {target} from '{}' {options}", path.display()),
    )
}

#[test]
fn a_file_gives_the_rows_that_postgres_gives() {
    let (cluster, postgres) = (Cluster::start(""), Postgres::start("SELECT 1"));
    let urls = [cluster.postgres.clone(), postgres.url("postgres")];
    let query = |table: &str| format!("SELECT *, zip IS NULL FROM {table} ORDER BY id");
    let text = "5\ta\\tb\\\\\\101\\x42\\n\t\\N\t1\t2026-02-01\tNaN\n\\.\n";
    let results = urls.each_ref().map(|url| {
        psql(url, &format!("CREATE TABLE t {COLUMNS}")).succeeds();
        let load = |target, options, file| copy(&cluster, url, target, options, file).succeeds();
        assert_eq!(load("t", "csv header", FILE), "COPY 4\n");
        let first = psql(url, &query("t")).succeeds();
        assert_eq!(load("t", "", text), "COPY 1\n");
        assert_eq!(load("t", "", ""), "COPY 0\n");
        let options = "(format csv, delimiter ';', null 'NA', quote '~', escape '\\')";
        assert_eq!(
            load("t (zip, id)", options, "NA;6\n~NA~;7\n~a\\~;b~;8"),
            "COPY 3\n"
        );
        (first, psql(url, &query("t")).succeeds())
    });
    assert_eq!(results[0], results[1]);

    for format in FORMATS {
        let create = format!("CREATE TABLE produced {COLUMNS} {format}");
        cluster.psql(&create).succeeds();
        for _ in 0..2 {
            produce(&cluster, "produced", &format!("\u{feff}{FILE}")).succeeds();
        }
        assert_eq!(cluster.psql(&query("produced")).succeeds(), results[1].0);
        let insert = cluster.psql("INSERT INTO produced (id) VALUES (3)");
        insert.fails_with("duplicate key");
        cluster.psql("DROP TABLE produced").succeeds();
    }
}

#[test]
fn produce_stores_what_postgres_stores_or_nothing() {
    let (cluster, postgres) = (Cluster::start(""), Postgres::start("SELECT 1"));
    let create = "CREATE TABLE t (key CHAR(4), value SMALLINT, code VARCHAR(3), y BYTEA, d DATE, clock TIME(0),
        wall TIMESTAMP(0), instant TIMESTAMPTZ, n NUMERIC(4, 2), PRIMARY KEY (value, key))";
    let file = "key,value,code,y,d,clock,wall,instant,n
B7,-32768,abc  ,\\x00ff41,2024-02-29,9:05,2024-01-05,2024-01-05 00:10:00.25+05:30,-1.5e1
é,1,,,,,,,
x,2,\"\",\\x,0001-01-01,23:59:59,2024-01-05T10:00:00,2024-01-05 10:00:00+00,99.990
";
    let (url, query) = (
        postgres.url("postgres"),
        "SELECT *, code IS NULL FROM t ORDER BY value",
    );
    psql(&url, create).succeeds();
    copy(&cluster, &url, "t", "csv header", file).succeeds();
    let expected = psql(&format!("{url}?options=-c%20timezone%3DUTC"), query).succeeds();

    for format in FORMATS {
        cluster.psql(&format!("{create} {format}")).succeeds();
        produce(&cluster, "t", file).succeeds();
        produce(&cluster, "t", "value,key\n1,é  \n").succeeds();
        for (column, cell) in [
            ("code", "abcd"),
            ("y", "AP9B"),
            ("d", "20240229"),
            ("d", "2023-02-29"),
            ("clock", "100000"),
            ("wall", "2024-01-05 10:00:00.6"),
            ("wall", "2024-01-05 10:00:00+01"),
            ("instant", "1704448800"),
            ("n", "100"),
            ("n", "1.005"),
        ] {
            let file = format!("key,value,{column}\na,7,{cell}\n");
            produce(&cluster, "t", &file).fails_with(&format!("line 2: column '{column}'"));
        }
        for (file, message) in [
            ("key,value\na,40000\n", "does not fit SMALLINT"),
            ("key,value\na,\n", "NOT NULL"),
            ("value,code\n1,a\n", "column 'key' is NOT NULL"),
        ] {
            produce(&cluster, "t", file).fails_with(message);
        }
        assert_eq!(cluster.psql(query).succeeds(), expected, "{format}");
        cluster.psql("DROP TABLE t").succeeds();
    }
    cluster
        .psql("CREATE TABLE t (\"Order ID\" INT, n NUMERIC(4, 2))")
        .succeeds();
    produce(&cluster, "t", "order id,m\n1,2\n").fails_with("the table has no column 'm'");
    let file = "Order ID,n\n1,1.005\n";
    produce(&cluster, "t", file).fails_with("\\copy");
    copy(&cluster, &cluster.postgres, "t", "csv header", file).succeeds();
    assert_eq!(cluster.psql("SELECT * FROM t").succeeds(), "1|1.01\n");
}

#[test]
fn a_copy_writes_all_its_rows_or_none() {
    let cluster = Cluster::start("");
    let load = |table, file: &str| copy(&cluster, &cluster.postgres, table, "csv", file);
    let rows = String::from_iter((0..6000).map(|n| format!("{n},a text of some length\n")));
    for (table, key) in [("keyed", "PRIMARY KEY"), ("plain", "NOT NULL")] {
        let create = format!("CREATE TABLE {table} (n INT {key}, s VARCHAR(30))");
        cluster.psql(&create).succeeds();
        for (end, message) in [
            ("-1,\"a\nb\"\nx,y\n", "line 6003, column `n`"),
            ("-1,\"a\nb\"\n,y\n", "line 6003: column `n` is NOT NULL"),
        ] {
            load(table, &(rows.clone() + end)).fails_with(message);
        }
        assert_eq!(load(table, &rows).succeeds(), "COPY 6000\n");
        load(table, &format!("-1,{}", "x".repeat(31))).fails_with("too long");
    }
    load("keyed", &rows[rows.find("\n100,").unwrap() + 1..]).fails_with("duplicate key");
    load("plain", "1,a\n2,b\r3,c\n").fails_with("line 2: the line ends differently");
    load("plain", "1;a\n").fails_with("line 1: missing data for column `s`");
    load("plain", "1,a\n2,b,c\n").fails_with("line 2: extra data");
    load("plain", "1,a\n2,\"b\n3,c\n").fails_with("line 2: a quote is not closed");
    for table in ["keyed", "plain"] {
        let totals = cluster.psql(&format!("SELECT count(*), sum(n) FROM {table}"));
        assert_eq!(totals.succeeds(), "6000|17997000\n");
    }
}

#[test]
fn drivers_copy_in_text_and_in_binary() {
    let cluster = Cluster::start("");
    python(&["copying", &cluster.postgres]);
}
