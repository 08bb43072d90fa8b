//! Files go into tables with `\copy` and `thalweg produce --csv`. PostgreSQL gives the right rows.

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

    cluster
        .psql(&format!("CREATE TABLE produced {COLUMNS}"))
        .succeeds();
    cluster.workspace.write("file", format!("\u{feff}{FILE}"));
    let path = cluster.workspace.path("file");
    for _ in 0..2 {
        let command = format!("produce produced --csv --file {}", path.display());
        cluster.broker.admin(&command);
    }
    assert_eq!(cluster.psql(&query("produced")).succeeds(), results[1].0);
    cluster
        .psql("INSERT INTO produced (id) VALUES (3)")
        .fails_with("duplicate key");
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
