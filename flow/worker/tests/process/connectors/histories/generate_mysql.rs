//! The statements of a history that are different in MySQL and MariaDB. Their DDL commits at once.

use super::generate::{Generator, PARTITIONS, Step, TABLES};

const COLUMNS: &str = "v int, big mediumtext, flag bit, data varbinary(4), \
    mood enum('sad', 'glad'), list varchar(20) CHARSET latin1, places text";

fn create(table: &str) -> String {
    format!("CREATE TABLE {table} (id int PRIMARY KEY, {COLUMNS});")
}

pub(super) fn schema(generator: &mut Generator) -> String {
    let ids: Vec<_> = (0..50).map(|id| format!("({id})")).collect();
    let partitions: Vec<_> = (0..PARTITIONS).map(partition).collect();
    let mut script = format!(
        "CREATE TABLE marks (id int PRIMARY KEY); CREATE TABLE series (i int); INSERT INTO series VALUES {};
CREATE TABLE pair (shop varchar(3) DEFAULT '1', id int, {COLUMNS}, PRIMARY KEY (shop, id));
{}
ALTER TABLE parted PARTITION BY RANGE (id) ({});",
        ids.join(","),
        ["plain", "child", "late_child", "parted", "extra"].map(create).join("\n"),
        partitions.join(", ")
    );
    for table in TABLES {
        script += &generator.insert(table, 0, 29);
    }
    script
}

fn partition(index: usize) -> String {
    format!(
        "PARTITION part{index} VALUES LESS THAN ({})",
        index * 10 + 10
    )
}

pub(super) fn insert(table: &str, [first, last]: [usize; 2], step: u8, n: u8) -> String {
    format!(
        "INSERT IGNORE INTO {table} (id, v, big, flag, data, mood, list) SELECT i, {n}, repeat('é{n}', i % 3 * 1000), \
        i % 2, char(i, 255), 1 + i % 2, '{{1,NULL}}' FROM series WHERE i BETWEEN {first} AND {last} AND i % {step} = 0;"
    )
}

pub(super) fn ddl(generator: &mut Generator) -> Vec<Step> {
    let (table, column) = (generator.table(), generator.pick(&["added0", "added1"]));
    let place = generator.pick(&["", "FIRST", "AFTER id", "AFTER `flag`"]);
    let index = generator.random.usize(..PARTITIONS);
    let alter = |action: &str| format!("ALTER TABLE {table} {action}");

    let sql = match generator.random.u8(..22) {
        0..4 => {
            let definition = generator.pick(&["int", "int DEFAULT 7", "smallint NOT NULL", "int AS (v % 7)"]);
            let add = |table| format!("ALTER TABLE {table} ADD IF NOT EXISTS added0 int, ADD IF NOT EXISTS added1 int;");
            let source = alter(&format!("ADD {column} {definition} {place}"));
            return vec![Step::Copy(TABLES.map(add).concat()), Step::Alter(source)];
        }
        4 => alter(&format!("DROP COLUMN {column}")),
        5 => alter("RENAME COLUMN added0 TO added1, RENAME COLUMN added1 TO added0"),
        6 => alter(&format!("CHANGE added0 added1 bigint {place}")),
        7..10 => {
            let to = generator.pick(&["bigint", "int unsigned", "mediumint NOT NULL", "decimal(1)"]);
            format!("SET sql_mode = ''; {}", alter(&format!("MODIFY v {to} {place}")))
        }
        10 => {
            let labels = generator.pick(&["'glad', 'sad'", "'blü', 'sad', 'glad'", "'SAD', 'glad'"]);
            alter(&format!("MODIFY mood enum({labels}) {place}"))
        }
        11 => alter(&format!("CONVERT TO CHARACTER SET {}", generator.pick(&["latin1", "utf16", "utf8mb4"]))),
        12 => alter(generator.pick(&["MODIFY id bigint", "MODIFY data binary(4)", "ENGINE InnoDB"])),
        13 => alter("MODIFY big mediumtext, DEFAULT CHARSET = latin1"),
        14 => "ALTER TABLE pair DROP PRIMARY KEY, ADD PRIMARY KEY (id, shop)".to_owned(),
        15 => format!("ALTER TABLE parted {} PARTITION part{index}", generator.pick(&["TRUNCATE", "DROP", "REBUILD"])),
        16 => format!(
            "DELETE FROM extra WHERE id DIV 10 <> {index}; ALTER TABLE parted EXCHANGE PARTITION part{index} WITH TABLE extra"
        ),
        17 => "RENAME TABLE extra TO spare, late_child TO extra, spare TO late_child".to_owned(),
        18 => format!("DROP TABLE extra; {} {}", create("extra"), generator.insert("extra", 30, 39)),
        19 => format!("SET binlog_format = STATEMENT; {}", generator.statement()),
        20 => "SET foreign_key_checks = 0; ALTER TABLE child ADD FOREIGN KEY (id) REFERENCES plain (id) \
            ON DELETE CASCADE ON UPDATE CASCADE".to_owned(),
        _ => "FLUSH LOGS".to_owned(),
    };
    vec![Step::Alter(sql)]
}

pub(super) fn breaking_dml(generator: &mut Generator) -> Step {
    Step::Break(format!(
        "SET binlog_row_image = MINIMAL; {}",
        generator.statement()
    ))
}
