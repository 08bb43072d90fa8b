//! `exclude-columns` of a `mysql-source`.

use crate::connectors::mysql::{Flavor, MySql};
use crate::connectors::rig::Rig;

#[test]
fn an_excluded_column_of_mariadb_never_reaches_the_topic() {
    let rig = Rig::new();
    let server = MySql::start(
        Flavor::MariaDb,
        "CREATE TABLE users (password text, id int PRIMARY KEY, name text); INSERT INTO users VALUES ('hidden', 1, 'a')",
    );
    let start = |column: &str| {
        let section = format!(
            "mysql: {{url: '{}', tables: [users], exclude-columns: [{column}]}}",
            server.url()
        );
        rig.file("shop", ["mysql-source", "shop"], "", &section);
        rig.flow("run shop.yaml --reset")
    };
    start("users.pasword").fails_with("no captured table has");
    start("user.password").fails_with("no captured table has");
    start("users.id").fails_with("is in the key");
    let running = start("shop.users.Password");
    rig.values("shop", 1);
    server.sql("UPDATE users SET password = 'hidden too', name = 'changed'");
    assert!(rig.values("shop", 2)[1].contains(r#""after":{"id":1,"name":"changed"}"#));

    server
        .sql("ALTER TABLE users RENAME COLUMN password TO secret; UPDATE users SET name = 'again'");
    running.fails_with("If it was renamed or dropped");
    let all = rig.broker.values("shop").concat();
    assert!(
        !all.contains("hidden") && !all.contains("password"),
        "{all}"
    );
}
