//! Reading the tables that other engines have written.

use std::process::Command;

use flow_iceberg::read::{Request, Selection, TableReader};
use flow_model::{DataType, Field, Options};
use tokio::runtime::Runtime;

use super::catalogs::{ident, open};
use super::lake::{Lake, java};
use super::scripts::{Scripts, sorted};
use crate::broker::Broker;
use crate::connectors::rig::output;
use crate::harness::wait_until;

/// Reads `n` with a new reader for each batch, which continues at the stored position.
async fn read_with_restarts(
    scripts: &Scripts,
    memory_bytes: usize,
) -> flow_connector_api::Result<Vec<String>> {
    let warehouse = scripts.workspace.path("warehouse").display().to_string();
    let catalog = open([("catalog-type", "hadoop".into()), ("warehouse", warehouse)].into());
    let (mut values, mut stored) = (Vec::new(), "null".to_owned());
    loop {
        let request = Request {
            ident: ident("t"),
            selection: Selection::from_options(&Options::default())?,
            fields: vec![Field::new("n", DataType::Int)],
            memory_bytes,
        };
        let mut reader = TableReader::open(
            catalog.clone(),
            request,
            serde_json::from_str(&stored).unwrap(),
        )
        .await?;
        let Some(rows) = reader.next().await? else {
            return Ok(sorted(values.into_iter()));
        };
        values.extend(rows.iter().map(|row| row[0].as_int().to_string()));
        stored = serde_json::to_string(reader.position()).unwrap();
    }
}

#[test]
fn equality_and_position_deletes_leave_the_rows_that_java_reads() {
    let scripts = Scripts::in_directory();
    let location = scripts.workspace.path("warehouse/db/t");
    let command = format!("{} {} 1", java("RandomChanges"), location.display());
    let expected = sorted(
        output(Command::new("sh").args(["-c", &command]))
            .lines()
            .map(str::to_owned),
    );
    assert!(
        (5000..10_000).contains(&expected.len()),
        "{}",
        expected.len()
    );
    assert!(scripts.rows("SELECT n FROM t") == expected);

    let runtime = Runtime::new().unwrap();
    assert!(
        runtime
            .block_on(read_with_restarts(&scripts, 1 << 20))
            .unwrap()
            == expected
    );
    let refusal = runtime
        .block_on(read_with_restarts(&scripts, 1000))
        .unwrap_err();
    assert!(refusal.to_string().contains("do not fit in memory"));
}

/// Four appends, between which a column is renamed and widened. Prints their ids and times.
const HISTORY: &str = "import pyarrow as pa
from pyiceberg.types import LongType
catalog.create_namespace('db')
t = catalog.create_table('db.t', pa.schema([('old', pa.int32())]))
t.append(pa.table({'old': pa.array([1], pa.int32())}))
t.update_schema().update_column('old', LongType()).rename_column('old', 'n').commit()
for n in [2, 3, 400]:
    t.append(pa.table({'n': [n]}))
second = t.snapshots()[1].snapshot_id
t.manage_snapshots().create_tag(second, 'two').create_branch(second, 'side').commit()
for snapshot in t.snapshots():
    print(snapshot.snapshot_id, snapshot.timestamp_ms)
t.append(pa.table({'n': [9]}), branch='side')";

#[test]
fn options_choose_the_snapshots() {
    let mut lake = Lake::local();
    let (scripts, history) = (Scripts::new(&lake.properties()), lake.python(HISTORY));
    let (ids, times): (Vec<_>, Vec<_>) = history
        .lines()
        .map(|it| it.split_once(' ').unwrap())
        .unzip();
    let query = |options: &str| format!("SELECT n FROM t /*+ OPTIONS({options}) */");

    for (options, expected) in [
        (format!("'snapshot-id' = '{}'", ids[0]), "1"),
        (format!("'as-of-timestamp' = '{}'", times[2]), "1 2 3"),
        ("'tag' = 'two'".to_owned(), "1 2"),
        ("'branch' = 'side'".to_owned(), "1 2 9"),
        ("'start-tag' = 'two'".to_owned(), "3 400"),
        (
            format!(
                "'start-snapshot-id' = '{}', 'end-snapshot-id' = '{}'",
                ids[0], ids[2]
            ),
            "2 3",
        ),
    ] {
        assert_eq!(
            scripts.rows(&query(&options)).join(" "),
            expected,
            "{options}"
        );
    }

    for (strategy, rows) in [
        ("LATEST_SNAPSHOT'".to_owned(), 1),
        ("EARLIEST_SNAPSHOT'".to_owned(), 4),
        (
            format!("SNAPSHOT_ID', 'start-snapshot-id' = '{}'", ids[1]),
            3,
        ),
        (
            format!(
                "SNAPSHOT_TIMESTAMP', 'start-snapshot-timestamp' = '{}'",
                times[2]
            ),
            2,
        ),
    ] {
        let options =
            format!("'streaming' = 'true', 'starting-strategy' = 'INCREMENTAL_FROM_{strategy}");
        let job = scripts.flow("run", &query(&options));
        wait_until("the last row is printed", || job.stdout().contains("400"));
        assert_eq!(job.stdout().lines().count(), rows, "{strategy}");
    }

    for (column, message) in [
        ("old INT", "has no column `old`"),
        ("n STRING", "has BIGINT, not STRING"),
    ] {
        scripts
            .flow(
                "run",
                &format!("CREATE TABLE t ({column}); SELECT * FROM t"),
            )
            .fails_with(message);
    }
    lake.catalog.kill();
    let verdict = scripts.flow("check", "SELECT n FROM t").succeeds();
    assert!(
        verdict.contains("its catalog does not respond"),
        "{verdict}"
    );
}

#[test]
fn a_stream_resumes_and_stops_rather_than_miss_rows() {
    let (lake, broker) = (Lake::local(), Broker::start());
    let scripts = Scripts::new(&lake.properties());
    scripts.rows("CREATE TABLE t (n BIGINT); INSERT INTO t VALUES (1), (2)");
    let change = |code: &str| {
        lake.python(&format!(
            "import pyarrow as pa\nt = catalog.load_table('db.t')\n{code}"
        ))
    };
    let start = |options: &str| {
        let hint = format!("OPTIONS('streaming' = 'true', 'monitor-interval' = '100 ms'{options})");
        let output = broker.table("out", "n BIGINT", "");
        scripts.job(
            &broker,
            &format!("{output} INSERT INTO `out` SELECT n FROM t /*+ {hint} */"),
        )
    };
    let has_rows = |count: usize| {
        wait_until("the rows are there", || broker.values("out").len() >= count);
        assert_eq!(
            broker.values("out"),
            Vec::from_iter((1..=count).map(|n| format!("{{\"n\":{n}}}")))
        );
    };

    let job = start("");
    has_rows(2);
    scripts.rows("INSERT INTO t VALUES (3)");
    has_rows(3);
    drop(job);

    scripts.workspace.wipe_state();
    change("t.append(pa.table({'n': [4]})); t.delete('n = 1'); t.append(pa.table({'n': [5]}))");
    start("").fails_with("overwrites rows");
    let job = start(", 'streaming-skip-overwrite-snapshots' = 'true'");
    has_rows(5);
    job.stops();

    change(
        "for n in [6, 7]: t.append(pa.table({'n': [n]}))
t.maintenance.expire_snapshots().by_id(t.current_snapshot().parent_snapshot_id).commit()",
    );
    start("").fails_with("later snapshots have expired");
}

/// Adds twelve files that have `n`, but not the columns by which the table is partitioned.
const WITHOUT_PARTITION_COLUMNS: &str = "import pyarrow as pa, pyarrow.parquet as pq
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat
from pyiceberg.typedef import Record
t = catalog.load_table('db.t')
schema = pa.schema([pa.field('n', pa.int32(), metadata={'PARQUET:field_id': '1'})])
with t.transaction() as change, change.update_snapshot().fast_append() as append:
    for n in range(12):
        path = Path(t.location(), 'data', f'{n}.parquet')
        pq.write_table(pa.table({'n': [n]}, schema), path)
        append.append_data_file(DataFile.from_args(
            content=DataFileContent.DATA, file_path=str(path), file_format=FileFormat.PARQUET,
            partition=Record('eu', -1), record_count=1, file_size_in_bytes=path.stat().st_size, spec_id=0))";

#[test]
fn a_column_that_a_file_lacks_comes_from_its_partition() {
    let lake = Lake::local();
    let scripts = Scripts::new(&lake.properties());
    let insert = "CREATE TABLE t (n INT, region STRING, born DATE) PARTITIONED BY (region, born);
        INSERT INTO t VALUES (99, 'eu', DATE '1969-12-31')";
    let query = "SELECT region, born FROM t";
    scripts.rows(insert);
    lake.python(WITHOUT_PARTITION_COLUMNS);
    assert_eq!(scripts.rows(query), ["eu, 1969-12-31"; 13]);

    // This commit compacts those files.
    scripts.rows(insert);
    let found = lake.python(
        "print(len(catalog.load_table('db.t').scan().plan_files()))
show(duck('db.t', 'SELECT region, born, count(*) FROM t GROUP BY ALL'))",
    );
    assert_eq!(found, "1\neu|1969-12-31|14");
}

#[test]
fn settings_are_the_defaults_of_read_options() {
    let scripts = Scripts::in_directory();
    let settings = "SET 'table.exec.iceberg.use-flip27-source' = 'true';
        SET 'connector.iceberg.streaming' = 'true';
        SET 'connector.iceberg.monitor-interval' = '100 ms';";
    scripts.rows("CREATE TABLE t AS SELECT 1 AS n");
    let bounded = format!("{settings} SELECT n FROM t /*+ OPTIONS('streaming' = 'false') */");
    assert_eq!(scripts.rows(&bounded), ["1"]);

    let job = scripts.flow("run", &format!("{settings} SELECT n FROM t"));
    wait_until("the first row is printed", || job.stdout() == "+I[1]\n");
    scripts.rows("INSERT INTO t VALUES (2)");
    wait_until("the appended row is printed", || {
        job.stdout() == "+I[1]\n+I[2]\n"
    });
}

#[test]
fn a_manifest_is_read_although_its_header_has_a_wrong_schema_and_spec() {
    let workspace = crate::harness::Workspace::new("");
    let warehouse = workspace.path("lake");
    let scripts = Scripts::new(
        &[
            ("catalog-type", "hadoop".into()),
            ("warehouse", warehouse.display().to_string()),
        ]
        .into(),
    );
    scripts
        .rows("CREATE TABLE t (n INT, p STRING) PARTITIONED BY (p); INSERT INTO t VALUES (1, 'a')");
    let files = std::fs::read_dir(warehouse.join("db/t/metadata")).unwrap();
    let mut paths = files.map(|it| it.unwrap().path());
    let path = paths
        .find(|it| it.to_str().unwrap().ends_with("-manifest.avro"))
        .unwrap();
    let bytes = std::fs::read(&path).unwrap();
    let mut rest = &bytes[..];
    let mut header = flow_format::AvroHeader::read(&mut rest).unwrap();
    header.set("schema", br#"{"type":"record"}"#.into());
    header.set("partition-spec", br#"{"spec-id":0,"fields":[]}"#.into());
    std::fs::write(path, [&header.into_bytes().unwrap(), rest].concat()).unwrap();

    scripts.rows("INSERT INTO t VALUES (2, 'b')");
    assert_eq!(scripts.rows("SELECT * FROM t"), ["1, a", "2, b"]);
}
