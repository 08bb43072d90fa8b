//! A table stays small over many commits, and keeps every file that a snapshot has.
//! `FLOW_TABLE_COMMITS` sets their number.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use flow_connector_api::Error;
use flow_iceberg::catalog::{Catalog, Outcome};
use flow_iceberg::schema::Layout;
use flow_iceberg::write::{Definition, Partitioning, Settings, TableWriter};
use flow_model::{DataType, Field, Kind, Value};
use iceberg::TableUpdate;
use iceberg::spec::{SnapshotReference, SnapshotRetention};
use serde_json::json;
use walkdir::WalkDir;

use super::count_from;
use super::lossy::{Call, LossyProxy};
use crate::harness::Workspace;
use crate::iceberg::catalogs::{ident, open};
use crate::iceberg::lake::Lake;

/// Writes the columns `k` and `v` of `db.t`.
struct Pairs {
    writer: TableWriter,
    layout: Layout,
}

impl Pairs {
    async fn open(catalog: &Catalog, id: &str, definition: &Definition) -> Self {
        let settings = Settings {
            writer_id: id.to_owned(),
            memory_bytes: 1 << 20,
            key: definition.key.clone(),
        };
        if catalog.load(&ident("t")).await.unwrap().is_none() {
            definition.create(catalog, &ident("t")).await.unwrap();
        }
        let writer = TableWriter::open(catalog.clone(), ident("t"), settings);
        let mut writer = writer.await.unwrap().unwrap();
        Self {
            layout: writer.bind(&definition.fields).unwrap(),
            writer,
        }
    }

    fn write(&mut self, kind: Kind, key: i64, value: i64) {
        self.writer
            .write(&self.layout, kind, &[Value::Int(key), Value::Int(value)])
            .unwrap();
    }

    async fn commit(&mut self, offset: i64) {
        self.writer.commit([(0, offset)].into()).await.unwrap();
        self.writer.maintain().await.unwrap();
    }
}

fn keyed(snapshots: usize) -> Definition {
    let retention = [
        ("min-snapshots-to-keep", snapshots),
        ("max-snapshot-age-ms", 0),
    ];
    Definition {
        fields: ["k", "v"]
            .map(|name| Field::new(name, DataType::BigInt))
            .into(),
        key: vec!["k".to_owned()],
        properties: retention
            .map(|(key, it)| (format!("history.expire.{key}"), it.to_string()))
            .into(),
        ..Definition::default()
    }
}

fn catalog_in(directory: &Path) -> Catalog {
    open(
        [
            ("catalog-type", "hadoop".to_owned()),
            ("warehouse", directory.display().to_string()),
        ]
        .into(),
    )
}

fn serve(directory: &Path) -> Lake {
    Lake::before(
        &format!("type=hadoop warehouse={}", directory.display()),
        None,
    )
}

fn files(directory: &Path) -> impl Iterator<Item = walkdir::DirEntry> {
    WalkDir::new(directory)
        .into_iter()
        .flatten()
        .filter(|it| it.file_type().is_file())
}

/// What the time of a commit and of a query grows with.
async fn measure(catalog: &Catalog, directory: &Path) -> [(&'static str, u64); 4] {
    let table = catalog.load(&ident("t")).await.unwrap().unwrap();
    let snapshot = table.metadata.current_snapshot().unwrap();
    let total = |name: &str| {
        snapshot.summary().additional_properties[name]
            .parse::<u64>()
            .unwrap()
    };
    let bytes = |path: &str| std::fs::metadata(path).unwrap().len();
    [
        (
            "live files",
            total("total-data-files") + total("total-delete-files"),
        ),
        ("stored files", files(directory).count() as u64),
        ("bytes of metadata", bytes(&table.metadata_location)),
        (
            "bytes of the manifest list",
            bytes(snapshot.manifest_list()),
        ),
    ]
}

async fn name_current_snapshot(catalog: &Catalog, name: &str, retention: SnapshotRetention) {
    let table = catalog.load(&ident("t")).await.unwrap().unwrap();
    let update = TableUpdate::SetSnapshotRef {
        ref_name: name.to_owned(),
        reference: SnapshotReference::new(table.metadata.current_snapshot_id().unwrap(), retention),
    };
    assert!(matches!(
        catalog.commit(&table, Vec::new(), vec![update]).await,
        Ok(Outcome::Committed(_))
    ));
}

/// Makes all files a week old, and adds three that no snapshot has. Only the first is an orphan.
fn plant_strays(directory: &Path) {
    let own = files(&directory.join("db/t/data"))
        .next()
        .unwrap()
        .into_path();
    for path in [
        own.with_extension("old"),
        own.with_file_name("other.foreign"),
    ] {
        File::create(path).unwrap();
    }
    let long_ago = SystemTime::now() - Duration::from_hours(7 * 24);
    for file in files(directory) {
        File::open(file.path())
            .unwrap()
            .set_modified(long_ago)
            .unwrap();
    }
    File::create(own.with_extension("young")).unwrap();
}

#[tokio::test]
async fn a_table_does_not_grow_with_its_commits() {
    let commits = count_from("FLOW_TABLE_COMMITS", 100) as i64;
    let (workspace, window) = (Workspace::new(""), (commits / 10).max(25));
    let (directory, definition) = (workspace.path("lake"), keyed(window as usize / 5));
    let catalog = catalog_in(&directory);
    let (mut model, mut random) = (BTreeMap::new(), fastrand::Rng::with_seed(1));
    let mut pairs = Pairs::open(&catalog, "busy", &definition).await;
    let (mut expected, mut peaks) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    let mut times = Vec::new();

    for commit in 1..=commits {
        for key in (commit * 5..commit * 5 + 5).chain([random.i64(0..commit * 5)]) {
            pairs.write(Kind::UpdateAfter, key, commit);
            model.insert(key, commit);
        }
        let gone = random.i64(0..commit * 5 + 5);
        pairs.write(Kind::Delete, gone, 0);
        model.remove(&gone);
        let started = Instant::now();
        pairs.commit(commit).await;
        times.push(started.elapsed());

        match commit {
            2 => {
                name_current_snapshot(
                    &catalog,
                    "side",
                    SnapshotRetention::branch(None, None, None),
                )
                .await
            }
            5 => {
                name_current_snapshot(
                    &catalog,
                    "tag",
                    SnapshotRetention::Tag {
                        max_ref_age_ms: None,
                    },
                )
                .await
            }
            7 => {
                Pairs::open(&catalog, "idle", &definition)
                    .await
                    .commit(42)
                    .await
            }
            _ if commit == commits / 2 => {
                plant_strays(&directory);
                pairs = Pairs::open(&catalog, "busy", &definition).await;
            }
            _ => {}
        }
        if [2, 5, commits].contains(&commit) {
            expected.push(format!("{:?}", Vec::from_iter(&model)));
        }
        if commit <= window || commit > commits - window {
            for (name, value) in measure(&catalog, &directory).await {
                peaks.entry(name).or_default().push(value);
            }
        }
    }

    let means = times
        .chunks(window as usize)
        .map(|it| it.iter().sum::<Duration>() / it.len() as u32);
    println!(
        "time of a commit with its maintenance: {:.0?}",
        Vec::from_iter(means)
    );
    for (name, values) in peaks {
        let [first, last] =
            <[_; 2]>::from(values.split_at(window as usize)).map(|it| *it.iter().max().unwrap());
        println!("{name}: at most {first} in the first {window} commits, and {last} in the last");
        assert!(last <= 2 * first, "{name}");
    }
    assert_eq!(
        Pairs::open(&catalog, "idle", &definition)
            .await
            .writer
            .offsets()[&0],
        42
    );

    let found = serve(&directory).python(
        "table = catalog.load_table('db.t')
for name in ['side', 'tag', 'main']:
    print(sorted((it['k'], it['v']) for it in table.scan().use_ref(name).to_arrow().to_pylist()))
assert sorted(duck('db.t')) == sorted(scan('db.t'))
manifests = {it for snapshot in table.snapshots() for it in snapshot.manifests(table.io)}
named = {it.manifest_list for it in table.snapshots()} | {it.manifest_path for it in manifests}
named |= {entry.data_file.file_path for it in manifests for entry in it.fetch_manifest_entry(table.io)}
stored = {str(it) for it in Path(table.location()).glob('*/*') if it.suffix not in ['.json', '.text']}
print(named - stored, sorted(Path(it).suffix for it in stored - named))",
    );
    assert_eq!(
        found,
        expected.join("\n") + "\nset() ['.foreign', '.young']"
    );
}

#[tokio::test]
async fn a_backfill_beyond_memory_writes_one_file_for_each_partition() {
    let workspace = Workspace::new("");
    let directory = workspace.path("lake");
    let definition = Definition {
        key: Vec::new(),
        partitioning: vec![Partitioning::identity("k")],
        ..keyed(1)
    };
    let catalog = catalog_in(&directory);
    let mut pairs = Pairs::open(&catalog, "same", &definition).await;
    let mut predecessor = Pairs::open(&catalog, "same", &definition).await;

    // Half of the rows are in one partition, whose file gets several row groups.
    for n in 0..100_000 {
        pairs.write(Kind::Insert, (n % 2000 - 1000).max(0), n);
    }
    assert!(!pairs.writer.is_full());
    pairs.commit(1).await;
    predecessor.write(Kind::Insert, 0, 0);
    assert!(matches!(
        predecessor.writer.commit([(0, 1)].into()).await,
        Err(Error::Unavailable(_))
    ));

    assert_eq!(files(&directory.join("db/t/data")).count(), 1000);
    let query =
        "SELECT count(*), count(DISTINCT v), bool_and(k = greatest(v % 2000 - 1000, 0)) FROM t";
    assert_eq!(
        serve(&directory).python(&format!("show(duck('db.t', '{query}'))")),
        "100000|100000|True"
    );
}

#[tokio::test]
async fn a_rollback_is_noticed_after_one_foreign_commit_and_a_foreign_expiry() {
    let workspace = Workspace::new("");
    let (catalog, definition) = (catalog_in(&workspace.path("lake")), keyed(100));
    let mut stopped = Pairs::open(&catalog, "stopped", &definition).await;
    let mut snapshot_ids = Vec::new();
    for offset in 1..=2 {
        stopped.commit(offset).await;
        snapshot_ids.push(stopped.writer.last_commit().unwrap().snapshot_id);
    }
    let apply = async |update| {
        let table = catalog.load(&ident("t")).await.unwrap().unwrap();
        catalog
            .commit(&table, Vec::new(), vec![update])
            .await
            .unwrap();
    };

    let retention = SnapshotRetention::branch(None, None, None);
    apply(TableUpdate::SetSnapshotRef {
        ref_name: "main".to_owned(),
        reference: SnapshotReference::new(snapshot_ids[0], retention),
    })
    .await;
    Pairs::open(&catalog, "other", &definition)
        .await
        .commit(1)
        .await;
    apply(TableUpdate::RemoveSnapshots { snapshot_ids }).await;
    let error = stopped.writer.check_offsets().await.unwrap_err();
    assert!(error.to_string().contains("was rolled back"), "{error}");
}

#[tokio::test]
async fn an_expiry_does_not_hide_a_rollback_from_an_idle_writer() {
    // The idle writer's commits that stay, the other's commits after them, and the offsets left.
    for (kept, later, expected) in [(1, 1, "{0: 1}"), (0, 1, "{}"), (1, 15, "was rolled back")] {
        let workspace = Workspace::new("");
        let (catalog, definition) = (catalog_in(&workspace.path("lake")), keyed(1));
        let mut idle = Pairs::open(&catalog, "idle", &definition).await;
        let mut busy = Pairs::open(&catalog, "busy", &definition).await;
        for offset in 1..=kept {
            idle.commit(offset).await;
        }
        for offset in 0..later {
            busy.commit(offset).await;
        }
        idle.commit(kept + 1).await;

        let table = catalog.load(&ident("t")).await.unwrap().unwrap();
        let rollback = TableUpdate::SetSnapshotRef {
            ref_name: "main".to_owned(),
            reference: SnapshotReference::new(
                busy.writer.last_commit().unwrap().snapshot_id,
                SnapshotRetention::branch(None, None, None),
            ),
        };
        catalog
            .commit(&table, Vec::new(), vec![rollback])
            .await
            .unwrap();
        for offset in later..later + 25 {
            busy.commit(offset).await;
        }

        let settings = Settings {
            writer_id: "idle".to_owned(),
            memory_bytes: 1 << 20,
            key: definition.key,
        };
        let found = match TableWriter::open(catalog, ident("t"), settings).await {
            Ok(writer) => format!("{:?}", writer.unwrap().offsets()),
            Err(error) => error.to_string(),
        };
        assert!(found.contains(expected), "{found} lacks {expected}");
    }
}

#[tokio::test]
async fn a_row_whose_deletion_was_rolled_back_is_replaced_by_the_next_change() {
    let workspace = Workspace::new("");
    let directory = workspace.path("lake");
    let (catalog, definition) = (catalog_in(&directory), keyed(100));
    let mut first = Pairs::open(&catalog, "first", &definition).await;
    (1..=2).for_each(|key| first.write(Kind::Insert, key, 0));
    first.commit(1).await;
    let mut other = Pairs::open(&catalog, "other", &definition).await;
    other.write(Kind::Delete, 2, 0);
    other.commit(1).await;

    // This builds the index while the row is deleted.
    let mut writer = Pairs::open(&catalog, "first", &definition).await;
    assert_eq!(
        writer.writer.count_rows_without_arrival().await.unwrap(),
        Some(1)
    );
    let rollback = TableUpdate::SetSnapshotRef {
        ref_name: "main".to_owned(),
        reference: SnapshotReference::new(
            first.writer.last_commit().unwrap().snapshot_id,
            SnapshotRetention::branch(None, None, None),
        ),
    };
    let table = catalog.load(&ident("t")).await.unwrap().unwrap();
    catalog
        .commit(&table, Vec::new(), vec![rollback])
        .await
        .unwrap();

    writer.write(Kind::UpdateAfter, 2, 7);
    writer.commit(2).await;
    assert_eq!(serve(&directory).rows("db.t"), ["1|0", "2|7"]);
}

#[tokio::test]
async fn a_partition_field_may_have_a_name_that_avro_lacks() {
    let workspace = Workspace::new("");
    let directory = workspace.path("lake");
    let (catalog, definition) = (catalog_in(&directory), keyed(100));
    Pairs::open(&catalog, "only", &definition).await;
    let lake = serve(&directory);
    lake.python(
        "import pyarrow
from pyiceberg.transforms import IdentityTransform
table = catalog.load_table('db.t')
with table.update_spec() as spec: spec.add_field('v', IdentityTransform(), 'v.in-spec')
table.append(pyarrow.table({'k': [0, 1], 'v': [7, 8]}, schema=table.schema().as_arrow()))",
    );

    // Enough commits to merge PyIceberg's manifest with the writer's own.
    let mut pairs = Pairs::open(&catalog, "only", &definition).await;
    for key in 1..=14 {
        pairs.write(Kind::UpdateAfter, key, key % 2);
        pairs.commit(key).await;
    }
    let found = lake.python(
        "for v in [7, 8, 1]:
    print(sorted(scan('db.t', f'v = {v}')) == sorted(duck('db.t', f'FROM t WHERE v = {v}')), end=' ')
    print(sorted(row[0] for row in scan('db.t', f'v = {v}')))",
    );
    assert_eq!(found, "True [0]\nTrue []\nTrue [1, 3, 5, 7, 9, 11, 13]");
}

#[tokio::test]
async fn an_expiry_removes_the_statistics_of_its_snapshots() {
    let workspace = Workspace::new("");
    let catalog = catalog_in(&workspace.path("lake"));
    let mut pairs = Pairs::open(&catalog, "only", &keyed(1)).await;
    pairs.commit(0).await;
    let statistics = json!({
        "snapshot-id": pairs.writer.last_commit().unwrap().snapshot_id,
        "statistics-path": "a.stats", "file-size-in-bytes": 1, "file-footer-size-in-bytes": 1,
        "blob-metadata": [],
    });
    let statistics = serde_json::from_value(statistics).unwrap();
    let load = async || catalog.load(&ident("t")).await.unwrap().unwrap();
    let updates = vec![TableUpdate::SetStatistics { statistics }];
    catalog
        .commit(&load().await, Vec::new(), updates)
        .await
        .unwrap();
    assert_eq!(load().await.metadata.statistics_iter().count(), 1);

    for offset in 1..=12 {
        pairs.commit(offset).await;
    }
    assert_eq!(load().await.metadata.statistics_iter().count(), 0);
}

#[tokio::test]
async fn a_compaction_yields_to_a_deletion_that_it_has_not_seen() {
    let workspace = Workspace::new("");
    let (catalog, definition) = (catalog_in(&workspace.path("lake")), keyed(100));
    let mut pairs = Pairs::open(&catalog, "first", &definition).await;
    for key in 0..12 {
        pairs.write(Kind::Insert, key, 0);
        pairs.writer.commit([(0, key)].into()).await.unwrap();
    }
    let mut other = Pairs::open(&catalog, "second", &definition).await;
    other.write(Kind::Delete, 3, 0);
    other.writer.commit([(0, 1)].into()).await.unwrap();

    for expected in [["12", "12", "1"], ["1", "11", "0"]] {
        pairs.writer.maintain().await.unwrap();
        let table = catalog.load(&ident("t")).await.unwrap().unwrap();
        let summary = table.metadata.current_snapshot().unwrap().summary();
        let totals = ["total-data-files", "total-records", "total-delete-files"];
        assert_eq!(
            totals.map(|name| &*summary.additional_properties[name]),
            expected
        );
    }
}

#[tokio::test]
async fn an_expiry_yields_to_a_tag_that_it_has_not_seen() {
    let workspace = Workspace::new("");
    let catalog = catalog_in(&workspace.path("lake"));
    let mut pairs = Pairs::open(&catalog, "only", &keyed(100)).await;
    pairs.commit(1).await;
    let first = pairs.writer.last_commit().unwrap().snapshot_id;
    pairs.commit(2).await;

    let seen = catalog.load(&ident("t")).await.unwrap().unwrap();
    let retention = SnapshotRetention::Tag {
        max_ref_age_ms: None,
    };
    let tag = TableUpdate::SetSnapshotRef {
        ref_name: "tag".to_owned(),
        reference: SnapshotReference::new(first, retention),
    };
    catalog.commit(&seen, Vec::new(), vec![tag]).await.unwrap();
    let expiry = TableUpdate::RemoveSnapshots {
        snapshot_ids: vec![first],
    };
    let outcome = catalog.commit(&seen, Vec::new(), vec![expiry]).await;
    assert!(matches!(outcome, Ok(Outcome::Conflict)));
}

#[tokio::test]
async fn a_tag_that_a_rest_catalog_drops_with_an_expiry_is_restored() {
    let (lake, mut names) = (Lake::local(), ["seen", "interrupted"].into_iter());
    let (targets, target) = std::sync::mpsc::channel::<i64>();
    let proxy = LossyProxy::start(lake.uri(), move |call, _| {
        if !call.body.as_ref()?.contains("remove-snapshots") {
            return call.forward();
        }
        let Some(name) = names.next() else {
            return call.forward();
        };
        let update = json!({
            "action": "set-snapshot-ref", "type": "tag", "ref-name": name,
            "snapshot-id": target.recv().ok()?,
        });
        let body = Some(json!({"requirements": [], "updates": [update]}).to_string());
        Call {
            url: call.url.clone(),
            body,
        }
        .forward()?;
        let response = call.forward().filter(|_| name == "seen");
        response.or(Some((403, String::new())))
    });
    let mut properties = lake.properties();
    properties.insert("uri", proxy.uri.clone());
    let (catalog, definition) = (open(properties), keyed(1));

    let mut pairs = Pairs::open(&catalog, "only", &definition).await;
    for value in 1..=24 {
        pairs.write(Kind::UpdateAfter, 0, value);
        pairs.writer.commit([(0, value)].into()).await.unwrap();
        match value {
            2 | 14 => targets
                .send(pairs.writer.last_commit().unwrap().snapshot_id)
                .unwrap(),
            12 => {
                let table = catalog.load(&ident("t")).await.unwrap().unwrap();
                pairs.writer.maintain().await.unwrap();
                let lists = table.metadata.snapshots().map(|it| it.manifest_list());
                assert_eq!(lists.filter(|it| Path::new(it).exists()).count(), 1);
            }
            // This writer ends between its expiry and the check.
            24 => assert!(pairs.writer.maintain().await.is_err()),
            _ => {}
        }
    }
    // Other commits would push the expiry out of a metadata log of the usual length.
    for value in 25..50 {
        pairs.writer.commit([(0, value)].into()).await.unwrap();
    }
    Pairs::open(&catalog, "only", &definition)
        .await
        .commit(50)
        .await;

    let found = lake.python(
        "table = catalog.load_table('db.t')
for name in ['seen', 'interrupted', 'main']:
    print(table.scan().use_ref(name).to_arrow()['v'].to_pylist())",
    );
    assert_eq!(found, "[2]\n[14]\n[24]");
    let table = catalog.load(&ident("t")).await.unwrap().unwrap();
    assert_eq!(table.metadata.metadata_log().len(), 20);
}
