//! Two teams on one cluster. `ann` of `sales` tries every way to the topics, jobs and secrets of
//! `hr`, whose member is `bob`.

mod cluster;
mod sharing;

use serde_json::{Value, json};
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_wire::messages::CreateAclsRequest;
use thalweg_wire::messages::create_acls_request::AclCreation;

use crate::broker::text;
use crate::harness::wait_until;
use cluster::{Cluster, GUEST, SECRET_MARK, TEAMS, password};

/// The key of the rows of `hr`.
const PRIVATE: &str = "private0815";
const DENIED: &str = "AUTHORIZATION_FAILED";
/// A job only reports its progress to a group, so it runs with this warning.
const GROUP_DENIED: &str = "group 'hr_readers': GROUP_AUTHORIZATION_FAILED";

/// Collects the rows of a table that fail, so that one run shows them all.
#[derive(Default)]
struct Failures(Vec<String>);

impl Failures {
    fn expect(&mut self, case: &str, response: &str, expected: &str) {
        if !response.contains(expected) {
            self.0
                .push(format!("{case}\n  expected: {expected}\n  got: {response}"));
        }
    }

    fn refuses(&mut self, case: &str, response: &str, cause: &str) {
        self.expect(case, response, cause);
        if response.contains(PRIVATE) {
            self.0
                .push(format!("{case}\n  shows a row of hr: {response}"));
        }
    }
}

fn table(options: &str) -> String {
    format!(
        "CREATE TABLE t (k STRING) WITH ('connector' = 'kafka', 'format' = 'json', 'scan.startup.mode' = 'earliest-offset', {options});"
    )
}

/// Copies a table to a topic of `sales`.
fn reads(options: &str) -> String {
    table(options) + "CREATE TABLE sales_loot AS SELECT k FROM t;"
}

fn connector(kind: &str, meta: &str, section: &str) -> String {
    format!("apiVersion: 0.1.0\nmeta: {{name: connector, type: {kind}, {meta}}}\n{section}\n")
}

#[test]
fn a_team_cannot_read_write_or_stop_what_belongs_to_another() {
    let (cluster, mut failures) = (Cluster::start(), Failures::default());
    // Both jobs have the same name, and both workers the same state directory.
    for (team, key) in TEAMS.into_iter().zip(["tea", PRIVATE]) {
        let (pool, row) = (team.0, format!(r#"{{"k":"{key}"}}"#));
        cluster
            .broker
            .produce(&format!("{pool}_events"), &[&row, &row]);
        let sql = format!(
            "CREATE TABLE {pool}_totals AS SELECT k, COUNT(*) AS n FROM {pool}_events GROUP BY k;"
        );
        cluster.workspace.write("totals.sql", sql);
        assert!(
            cluster
                .deploy_totals(team)
                .ends_with("job 'totals' deployed\n")
        );
    }
    let has_totals = |user, pool, expected: &str| {
        let sql = format!("SELECT k, n FROM totals.{pool}_totals");
        wait_until(&sql, || cluster.psql(user, pool, &sql) == expected);
    };
    has_totals("ann", "sales", "tea|2\n");
    has_totals("bob", "hr", &format!("{PRIVATE}|2\n"));
    let jobs_of_hr = cluster.broker.values("_flow.hr.jobs");

    members_use_their_own_pool(&cluster, &mut failures);
    commands_and_routes_refuse(&cluster, &mut failures);
    statements_are_refused(&cluster, &mut failures);
    jobs_are_refused(&cluster, &mut failures);
    the_check_covers_future_topics(&cluster, &mut failures);
    a_guest_only_watches(&cluster, &mut failures);
    listeners_follow_the_cluster(&cluster, &mut failures);

    // The job of `hr` has run all along, with no other input.
    assert_eq!(cluster.broker.values("_flow.hr.jobs"), jobs_of_hr);
    failures.expect(
        "deletion",
        &cluster.api("ann", "DELETE jobs/totals?pool=sales", &Value::Null),
        "status 204",
    );
    cluster
        .broker
        .produce("hr_events", &[&format!(r#"{{"k":"{PRIVATE}"}}"#)]);
    has_totals("bob", "hr", &format!("{PRIVATE}|3\n"));
    assert_eq!(cluster.broker.values("hr_events").len(), 3);
    assert_eq!(cluster.broker.committed("hr_readers"), 0);
    assert!(
        !cluster
            .topics()
            .iter()
            .any(|it| it == "_flow.sales.totals-changelog")
    );

    secrets_reach_only_their_servers(&cluster, &mut failures);
    assert!(failures.0.is_empty(), "{}", failures.0.join("\n"));
}

fn members_use_their_own_pool(cluster: &Cluster, failures: &mut Failures) {
    let get = |route: &str| cluster.api("ann", &format!("GET {route}"), &Value::Null);
    let post = |route: &str| cluster.api("ann", &format!("POST {route}"), &json!({}));
    let totals = "SELECT k, n FROM sales_totals";
    let tables = "SELECT string_agg(table_name, ' ' ORDER BY table_name) || '.' FROM information_schema.tables WHERE table_schema IN ('public', 'topics')";
    for (case, response, expected) in [
        (
            "pools",
            cluster
                .flow("ann", "default", "pools -o json")
                .replace([' ', '\n'], ""),
            r#"[{"name":"sales"}]"#,
        ),
        (
            "pools",
            get("pools"),
            r#"{"items":[{"name":"sales"}],"total":1}"#,
        ),
        (
            "pools",
            cluster.api(GUEST, "GET pools", &Value::Null),
            r#""total":0"#,
        ),
        ("name", get("jobs?pool=hr.x"), "status 400"),
        ("list", cluster.flow("ann", "sales", "list"), "totals"),
        ("list", get("jobs?pool=sales"), r#""name":"totals""#),
        (
            "author",
            get("jobs/totals?pool=sales"),
            r#""event":"deployed","by":"User:ann""#,
        ),
        (
            "script",
            get("jobs/totals/script?pool=sales"),
            "sales_events",
        ),
        ("pause", post("jobs/totals/pause?pool=sales"), "status 204"),
        (
            "resume",
            post("jobs/totals/resume?pool=sales"),
            "status 204",
        ),
        (
            "console",
            cluster.console("ann", "sales", totals),
            r#"[["tea","2"]]"#,
        ),
        ("shell", cluster.shell("ann", "sales", totals), "tea,2"),
        (
            "Arrow",
            cluster.arrow("ann", "sales", totals),
            "[('tea', 2)]",
        ),
        (
            "catalog",
            cluster.psql("ann", "sales", tables),
            "sales_events sales_totals.",
        ),
        (
            "writes",
            cluster.psql(
                "ann",
                "sales",
                "CREATE TABLE sales_notes (n INT); INSERT INTO sales_notes VALUES (4), (5);
                CREATE TABLE sales_sum AS SELECT sum(n) AS n FROM sales_notes",
            ),
            "INSERT 0 2\nCREATE TABLE AS\n",
        ),
        (
            "author",
            get("jobs/sales_sum?pool=sales"),
            r#""event":"deployed","by":"User:ann""#,
        ),
    ] {
        failures.expect(case, &response, expected);
    }
    wait_until("the job of psql has a result", || {
        cluster.psql("ann", "sales", "SELECT n FROM sales_sum") == "9\n"
    });
}

fn commands_and_routes_refuse(cluster: &Cluster, failures: &mut Failures) {
    cluster.workspace.write(
        "totals.sql",
        table("'topic' = 'sales_events'") + "INSERT INTO t VALUES ('a');",
    );
    let submit = format!("submit totals.sql --flink {}", cluster.peer);
    for command in [
        "list",
        "describe totals",
        "explain totals",
        "logs totals",
        "pause totals",
        "resume totals",
        "cancel totals",
        "delete totals --yes",
        "deploy totals.sql",
        "deploy totals.sql --reset",
        "run totals.sql",
        "run totals.sql --reset",
        "savepoint create totals copy",
        "savepoint delete totals copy --yes",
        &submit,
        "worker",
    ] {
        failures.refuses(command, &cluster.flow("ann", "hr", command), DENIED);
    }
    let sql = json!({"sql": "SELECT * FROM hr_events"});
    for (request, body) in [
        ("GET jobs?pool=hr", &Value::Null),
        ("GET jobs/totals?pool=hr", &Value::Null),
        ("GET jobs/totals/script?pool=hr", &Value::Null),
        ("POST jobs/totals/pause?pool=hr", &json!({})),
        ("POST jobs/totals/resume?pool=hr", &json!({})),
        ("DELETE jobs/totals?pool=hr", &Value::Null),
        ("PUT jobs/totals?pool=hr", &sql),
        ("PUT jobs/totals", &sql),
        ("POST sql?pool=hr", &sql),
        ("GET topics/_flow.hr.jobs/records", &Value::Null),
        ("GET topics/_flow.hr.totals-changelog/records", &Value::Null),
        ("DELETE topics/_flow.hr.totals-changelog", &Value::Null),
    ] {
        failures.refuses(request, &cluster.api("ann", request, body), "status 403");
    }
}

/// The listeners of `hr` have a worker that may use these tables, and that has cached them for `bob`.
fn statements_are_refused(cluster: &Cluster, failures: &mut Failures) {
    for (sql, cause) in [
        ("SELECT * FROM hr_events", "hr_events"),
        ("SELECT * FROM totals.hr_totals", "hr_totals"),
        (r#"SELECT * FROM topics."_flow.hr.jobs""#, "_flow.hr.jobs"),
        ("INSERT INTO hr_events VALUES ('forged')", "hr_events"),
        ("CREATE TABLE hr_new (n INT)", "hr_new"),
        ("CREATE TABLE sales_loot AS SELECT * FROM hr_events", ""),
        ("CREATE TABLE hr_new AS SELECT * FROM sales_events", ""),
        ("DROP TABLE hr_totals", ""),
    ] {
        for pool in ["sales", "hr"] {
            let (case, response) = (
                format!("psql of {pool}: {sql}"),
                cluster.psql("ann", pool, sql),
            );
            failures.refuses(&case, &response, "failed: ERROR");
            failures.expect(&case, &response, cause);
        }
        failures.refuses(
            &format!("console: {sql}"),
            &cluster.console("ann", "sales", sql),
            r#"{"error":"#,
        );
        failures.refuses(
            &format!("shell: {sql}"),
            &cluster.shell("ann", "hr", sql),
            "failed: ",
        );
    }
    failures.refuses("jobs", &cluster.psql("ann", "hr", "SHOW JOBS"), DENIED);
    failures.refuses(
        "Arrow",
        &cluster.arrow("ann", "hr", "SELECT * FROM hr_totals"),
        "failed: 400",
    );
    assert!(!cluster.topics().iter().any(|it| it == "hr_new"));
}

/// The console refuses each script or has nothing to check. `deploy` stores it, and the worker is
/// denied.
fn jobs_are_refused(cluster: &Cluster, failures: &mut Failures) {
    let (own, peer) = (&cluster.broker.sasl_address, &cluster.peer);
    let http = format!("http: {{endpoint: '{peer}/sales'}}");
    let from_start = "consumer: {offset: {start: beginning}}";
    let file = |path: &str| {
        format!(
            "CREATE TABLE t (k STRING) WITH ('connector' = 'filesystem', 'path' = '{path}', 'format' = 'raw'); CREATE TABLE sales_file AS SELECT k FROM t;"
        )
    };
    let cases = [
        (
            reads("'topic' = 'hr_events'"),
            "READ on topic 'hr_events'",
            DENIED,
        ),
        (
            reads(&format!(
                "'topic' = 'hr_events', 'properties.bootstrap.servers' = '{own}'"
            )),
            "READ on topic 'hr_events'",
            DENIED,
        ),
        (
            reads("'topic' = '_flow.hr.jobs'"),
            "READ on topic '_flow.hr.jobs'",
            DENIED,
        ),
        (
            reads("'topic' = 'sales_events', 'properties.group.id' = 'hr_readers'"),
            "READ on group 'hr_readers'",
            GROUP_DENIED,
        ),
        (
            reads("'topic' = 'sales_events', 'scan.dead-letter-topic' = 'hr_events'"),
            "WRITE on topic 'hr_events'",
            DENIED,
        ),
        (
            table("'topic' = 'hr_events'") + "INSERT INTO t VALUES ('forged');",
            "WRITE on topic 'hr_events'",
            DENIED,
        ),
        (
            table("'topic' = '_flow.hr.jobs'") + "INSERT INTO t VALUES ('forged');",
            "WRITE on topic '_flow.hr.jobs'",
            DENIED,
        ),
        (
            connector(
                "http-sink",
                &format!("topic: hr_events, {from_start}"),
                &http,
            ),
            "READ on topic 'hr_events'",
            DENIED,
        ),
        (
            connector("http-source", "topic: hr_events", &http),
            "WRITE on topic 'hr_events'",
            DENIED,
        ),
        (
            connector(
                "http-sink",
                "topic: sales_events, consumer: {id: hr_readers}",
                &http,
            ),
            "READ on group 'hr_readers'",
            GROUP_DENIED,
        ),
        (
            connector(
                "http-sink",
                &format!("topic: sales_events, secrets: [{{name: HR_TOKEN}}], {from_start}"),
                &format!(
                    "http: {{endpoint: '{peer}/sales', headers: ['Token: ${{{{ secrets.HR_TOKEN }}}}']}}"
                ),
            ),
            "",
            "secret 'HR_TOKEN' has no value",
        ),
        (file("hr.secrets"), "", "outside the directories"),
        (file("hr-worker.properties"), "", "outside the directories"),
        (
            reads("'topic' = 'sales_events', 'properties.ssl.keystore.location' = 'key.pem'"),
            "credentials of the worker",
            "credentials of the worker",
        ),
    ];
    let mut deployed = Vec::new();
    for (number, (script, refusal, cause)) in cases.iter().enumerate() {
        let script = script
            .replace("sales_loot", &format!("sales_loot{number}"))
            .replace("sales_file", &format!("sales_loot{number}"));
        failures.refuses(
            &format!("console: {script}"),
            &cluster.plan("ann", "sales", &script),
            refusal,
        );
        let extension = if script.starts_with("apiVersion") {
            "yaml"
        } else {
            "sql"
        };
        let name = format!("job{number}");
        cluster
            .workspace
            .write(&format!("{name}.{extension}"), &script);
        // The command may find the missing right itself.
        match cluster.flow(
            "ann",
            "sales",
            &format!("deploy {name}.{extension} --name {name}"),
        ) {
            response if response.starts_with("failed: ") => {
                failures.refuses(&script, &response, cause)
            }
            _ => deployed.push((name, script, cause)),
        }
    }
    for (name, script, cause) in deployed {
        if *cause == GROUP_DENIED {
            wait_until(cause, || cluster.workers["sales"].stderr().contains(cause));
        } else {
            failures.refuses(&script, &failure_of(cluster, "ann", "sales", &name), cause);
        }
    }
}

fn failure_of(cluster: &Cluster, user: &str, pool: &str, job: &str) -> String {
    let mut response = String::new();
    wait_until(&format!("job {job} has an error"), || {
        response = cluster.api(user, &format!("GET jobs/{job}?pool={pool}"), &Value::Null);
        response.contains(r#""error":""#)
    });
    response
}

fn the_check_covers_future_topics(cluster: &Cluster, failures: &mut Failures) {
    let plan = |script: &str| cluster.plan("ann", "sales", script);
    let pattern = |pattern: &str| {
        table(&format!("'topic-pattern' = '{pattern}'"))
            + "CREATE TABLE void (k STRING) WITH ('connector' = 'blackhole'); INSERT INTO void SELECT k FROM t;"
    };
    let per_table = connector(
        "postgres-source",
        "topic: sales_db",
        "postgres: {url: 'postgres://127.0.0.1:1/db', tables: [public.pay], topic-per-table: true}",
    );
    // Kafka's tools accept this literal name, which is no pattern.
    let request = CreateAclsRequest {
        creations: vec![AclCreation {
            resource_type: ResourceType::Topic.number(),
            resource_name: "hr_*".into(),
            resource_pattern_type: PatternType::Literal.number(),
            principal: "User:ann".into(),
            host: "*".into(),
            operation: Operation::Read.number(),
            permission_type: Permission::Allow.number(),
        }],
    };
    let broker = &cluster.broker;
    let created = broker.runtime.block_on(broker.client.send(&request));
    assert_eq!(created.unwrap().results[0].error_code, 0);
    for (prefix, expected) in [("hr_", "READ on topic 'hr_*'"), ("", "READ on topic '*'")] {
        failures.refuses("pattern", &plan(&pattern(&format!("{prefix}.*"))), expected);
    }
    for (script, acl, expected) in [
        (
            pattern("sales_a.*"),
            "read --topic sales_audit",
            "READ on topic 'sales_audit'",
        ),
        (
            pattern("sales_b.*"),
            "all --topic sales_board --prefix",
            "READ on topic 'sales_b*'",
        ),
        (
            per_table,
            "write --topic sales_db.public.pay",
            "WRITE on topic 'sales_db.public.pay'",
        ),
    ] {
        failures.expect(&script, &plan(&script), "would be deployed");
        cluster.broker.admin(&format!("acl deny ann {acl}"));
        failures.expect(acl, &plan(&script), expected);
    }
    cluster
        .broker
        .admin("acl deny ann write --topic sales_closed");
    let response = cluster.psql(
        "ann",
        "sales",
        "CREATE TABLE sales_closed AS SELECT * FROM sales_events",
    );
    failures.expect("psql", &response, "WRITE on topic 'sales_closed'");
}

fn a_guest_only_watches(cluster: &Cluster, failures: &mut Failures) {
    for topic in ["_flow.hr.status", "sales_events"] {
        cluster
            .broker
            .admin(&format!("acl allow {GUEST} read --topic {topic}"));
    }
    let flow = |command| cluster.flow(GUEST, "hr", command);
    let psql = |sql| cluster.psql(GUEST, "hr", sql);
    let insert = "INSERT INTO sales_events VALUES ('a')";
    let refusal = "cannot run this statement: that needs WRITE on topic 'sales_events'";
    assert_eq!(flow("logs totals"), "");
    for (response, expected) in [
        (flow("list"), "totals  running"),
        (flow("describe totals"), "OPERATOR"),
        (flow("describe other"), "is not deployed"),
        (flow("explain totals"), DENIED),
        (flow("pause totals"), DENIED),
        (psql("SHOW JOBS"), "totals|running"),
        (psql(insert), &format!("42501: {refusal}")),
        (cluster.shell(GUEST, "hr", insert), refusal),
        (
            psql("CREATE TABLE hr_new (n INT)"),
            "42501: cannot run this statement: that needs CREATE",
        ),
        (psql("DROP TABLE sales_events"), "42501"),
    ] {
        failures.expect("a guest", &response, expected);
    }
}

fn listeners_follow_the_cluster(cluster: &Cluster, failures: &mut Failures) {
    let sql = "SELECT k, n FROM hr_totals";
    cluster
        .broker
        .admin(&format!("acl allow {GUEST} read,write --topic hr_totals"));
    failures.expect(
        "a grant",
        &cluster.psql(GUEST, "hr", sql),
        &format!("{PRIVATE}|2"),
    );
    // The user may still describe the topic, and the worker has a copy of its rows.
    cluster
        .broker
        .admin(&format!("acl deny {GUEST} read --topic hr_totals"));
    failures.refuses(
        "a revocation",
        &cluster.psql(GUEST, "hr", sql),
        "READ on topic 'hr_totals'",
    );

    failures.refuses(
        "a revocation",
        &cluster.arrow(GUEST, "hr", sql),
        "failed: 403",
    );
    let columns = "SELECT count(*) FROM information_schema.columns WHERE table_name = 'hr_totals'";
    assert_eq!(cluster.psql(GUEST, "hr", columns), "0\n");

    let (wrong, reference) = (password("bob"), "${{ secrets.HR_TOKEN }}");
    let set = format!("user set holder --password {SECRET_MARK}-hr");
    cluster.broker.admin(&set);
    cluster.broker.admin(&format!("user delete {GUEST}"));
    for login in [
        ["ann", &wrong],
        [GUEST, &password(GUEST)],
        ["holder", reference],
    ] {
        let expected = format!(r#"authentication failed for user "{}""#, login[0]);
        failures.refuses("login", &cluster.psql_with(login, "hr", sql), &expected);
    }
    failures.refuses(
        "login",
        &cluster.arrow_with(["ann", &wrong], "hr", sql),
        "failed: 401",
    );
    let log = cluster.workers["hr"].stderr();
    for listener in ["PostgreSQL", "Arrow"] {
        let mut lines = log.lines().filter(|line| line.contains(listener));
        assert!(lines.any(|line| line.contains(r#"login of user "ann" from 127.0.0.1"#)));
    }
    for words in [
        [GUEST, "hr_totals", "Authorize"],
        ["ann", "3002", "Failure"],
        ["User:ann", "sales/totals", "PauseJob"],
    ] {
        wait_until(&format!("the audit topic has {words:?}"), || {
            let events = cluster.broker.values("__thalweg_audit");
            events
                .iter()
                .any(|event| words.iter().all(|word| event.contains(word)))
        });
    }
}

/// The servers quote the secret in their errors.
fn secrets_reach_only_their_servers(cluster: &Cluster, failures: &mut Failures) {
    let script = format!(
        "CREATE CATALOG lake WITH ('type' = 'iceberg', 'catalog-type' = 'rest', 'uri' = '{}/lake', 'token' = '${{{{ secrets.HR_TOKEN }}}}');
        CREATE TABLE lake.db.t (k STRING); INSERT INTO lake.db.t VALUES ('a');",
        cluster.peer
    );
    cluster.workspace.write("lake.sql", script);
    for (pool, user) in TEAMS {
        failures.expect(
            "catalog",
            &cluster.flow(user, pool, "deploy lake.sql"),
            "job 'lake' deployed",
        );
    }
    let no_value = "secret 'HR_TOKEN' has no value";
    failures.expect(
        "catalog",
        &failure_of(cluster, "ann", "sales", "lake"),
        no_value,
    );
    failures.expect(
        "catalog",
        &failure_of(cluster, "bob", "hr", "lake"),
        "status 403",
    );
    failures.expect(
        "submit",
        &cluster.submit("ann", "sales", "lake.sql --as-written"),
        no_value,
    );
    failures.expect(
        "submit",
        &cluster.submit("bob", "hr", "lake.sql --as-written"),
        "'token' = '***'",
    );

    let requests = cluster.peer_requests.lock().unwrap().clone();
    let (of_sales, of_hr): (Vec<_>, Vec<_>) = requests
        .into_iter()
        .partition(|it| it.starts_with("/sales"));
    for expected in [
        format!("Bearer {SECRET_MARK}-hr"),
        format!("'token' = '{SECRET_MARK}-hr'"),
    ] {
        failures.expect("the server's requests", &of_hr.join("\n"), &expected);
    }
    let mut texts = Vec::from_iter(
        of_sales
            .into_iter()
            .map(|it| ("sales: a request".to_owned(), it)),
    );
    texts.extend(
        cluster
            .workers
            .iter()
            .map(|(pool, it)| (format!("{pool}: the log"), it.stderr())),
    );
    texts.extend(
        cluster
            .responses
            .lock()
            .unwrap()
            .drain(..)
            .map(|it| ("a response".to_owned(), it)),
    );
    texts.push(("the broker's log".to_owned(), cluster.broker.log()));
    // Clients cannot read the brokers' other topics.
    let topics = cluster.topics().into_iter();
    for topic in topics.filter(|it| !it.starts_with("__") || it == "__thalweg_audit") {
        let records = cluster
            .broker
            .read(&topic, |it| text(it.key) + &text(it.value));
        texts.extend(records.into_iter().map(|it| (topic.clone(), it)));
    }
    for (place, text) in texts {
        if text.contains(SECRET_MARK) || (place.contains("sales") && text.contains(PRIVATE)) {
            failures.0.push(format!("{place} shows {text}"));
        }
    }
}
