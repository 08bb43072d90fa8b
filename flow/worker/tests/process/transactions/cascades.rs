//! MySQL does not log what a foreign key does, so its readers lack that until a table is read again.

use super::reader::Reader;
use crate::connectors::mysql::{Flavor, MySql};
use crate::connectors::rig::{Rig, logs};
use crate::harness::watch_until;
use crate::serving::url;

const SCHEMA: &str = "CREATE TABLE shops (id int PRIMARY KEY);
    CREATE TABLE sales (id int PRIMARY KEY, shop int, FOREIGN KEY (shop) REFERENCES shops (id) ON DELETE SET NULL);
    INSERT INTO shops WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 100) SELECT n FROM r;
    INSERT INTO sales SELECT id, id FROM shops";
const VIEW: &str = r#"CREATE MATERIALIZED VIEW counts AS SELECT count(s.id) AS shops, count(t.shop) AS sales
    FROM typed."shop.shop.sales" t LEFT JOIN typed."shop.shop.shops" s ON s.id = t.shop"#;

#[test]
fn no_read_without_a_notice_has_a_sale_of_a_deleted_shop() {
    let (server, rig) = (MySql::start(Flavor::MariaDb, SCHEMA), Rig::new());
    let mut worker = rig.flow("worker --postgres-writes on");
    logs(&mut worker, "is ready");
    // Small chunks make each reading long, and the rest after it too.
    let section = format!(
        "mysql: {{url: '{}', tables: [shops, sales], topic-per-table: true, chunk-size: 1}}",
        server.url()
    );
    rig.file("source", ["mysql-source", "shop"], "", &section);
    let _source = rig.run("source");
    let mut reader = Reader::new(format!("{}?user=any", url(&worker, "postgresql")));
    reader.run(VIEW).unwrap();

    for count in (98..=100).rev() {
        server.sql(&format!("DELETE FROM shops WHERE id > {count}"));
        let [new, old] = [count, 100.min(count + 1)].map(|it| format!("{it},{it}"));
        watch_until("the view is current", || {
            let (rows, notices) = reader.run("SELECT * FROM counts").unwrap();
            assert!(rows == new || rows == old || !notices.is_empty(), "{rows}");
            rows == new && notices.is_empty()
        });
    }
}
