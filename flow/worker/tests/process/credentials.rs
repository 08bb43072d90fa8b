//! Secrets by reference, and the guards of a worker's own credentials and files.

use std::net::TcpListener;

use thalweg_model::batch::NewRecord;

use crate::broker::{BOUNDED, Broker, EARLIEST, batches, record};
use crate::connectors::postgres::Postgres;
use crate::connectors::rig::{PASSWORD, logs};
use crate::harness::{ALLOWED_DIRECTORY, Process, Workspace, wait_until};

const LOGIN: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"alice\"";

/// A cluster with one worker, which has the file `secrets`.
struct Fleet {
    broker: Broker,
    workspace: Workspace,
}

impl Fleet {
    fn new(secrets: &str) -> Self {
        let workspace = Workspace::new("");
        workspace.write("secrets", secrets);
        Self {
            broker: Broker::start(),
            workspace,
        }
    }

    fn flow(&self, arguments: &str) -> Process {
        self.workspace
            .flow(&format!("{arguments} -b {}", self.broker.address))
    }

    /// Returns the log of the command, which has no secrets.
    fn deploy(&self, name: &str, script: &str) -> String {
        self.workspace.write(name, script);
        let mut deploy = self.flow(&format!("deploy {name}"));
        assert_eq!(deploy.exit_code(), Some(0));
        deploy.stderr()
    }

    fn shows(&self, job: &str, text: &str) {
        wait_until(&format!("job {job} shows '{text}'"), || {
            self.flow(&format!("describe {job}"))
                .succeeds()
                .contains(text)
        });
    }
}

#[test]
fn a_job_gets_its_passwords_from_the_worker_and_they_are_stored_nowhere() {
    let mut postgres = Postgres::start("CREATE TABLE totals (k int PRIMARY KEY, n bigint)");
    postgres.secure();
    let other = Broker::start();
    other.produce("events", &[r#"{"k":1}"#, r#"{"k":1}"#]);
    let fleet = Fleet::new(&format!("KAFKA=secret\n[other]\nDB={PASSWORD}\n"));
    let mut worker = fleet.flow("worker --secrets secrets");

    let options = format!(
        "{EARLIEST}, 'properties.security.protocol' = 'SASL_PLAINTEXT', 'properties.sasl.mechanism' = 'PLAIN',
        'properties.sasl.jaas.config' = '{LOGIN} password=\"${{{{ secrets.KAFKA }}}}\";'"
    );
    let script = other.table("events", "k INT", &options).replace(&other.address, &other.sasl_address)
        + &format!(
            "CREATE TABLE totals (k INT PRIMARY KEY NOT ENFORCED, n BIGINT) WITH ('connector' = 'jdbc', 'table-name' = 'totals',
                'url' = 'jdbc:postgresql://127.0.0.1:{}/postgres', 'username' = 'app', 'password' = '${{{{ secrets.DB }}}}');
            INSERT INTO totals SELECT k, COUNT(*) FROM events GROUP BY k;",
            postgres.0.port
        );
    fleet
        .workspace
        .write("plain.sql", script.replace("${{ secrets.DB }}", PASSWORD));
    fleet
        .flow("deploy plain.sql")
        .fails_with("has a password in option 'password' of table `totals`");
    fleet.deploy("job.sql", &script);

    logs(&mut worker, "job 'job' may not use secret 'DB'");
    fleet.workspace.write(
        "secrets",
        format!("KAFKA=secret\n[other, job]\nDB={PASSWORD}\n"),
    );
    fleet.flow("resume job").succeeds();
    postgres.shows("SELECT * FROM totals", "1|2");

    // A new password needs no new script, and an edit needs no secret where it is deployed.
    postgres.sql("ALTER USER app PASSWORD 'rotated-value'");
    fleet
        .workspace
        .write("secrets", "KAFKA=secret\nDB=rotated-value\n");
    postgres.restart();
    other.produce("events", &[r#"{"k":2}"#]);
    postgres.shows("SELECT * FROM totals ORDER BY k", "1|2\n2|1");
    fleet.deploy("job.sql", &script.replace("COUNT(*)", "COUNT(*) * 10"));
    postgres.shows("SELECT * FROM totals ORDER BY k", "1|20\n2|10");

    let mut texts = vec![worker.stderr(), fleet.flow("explain job").succeeds()];
    for topic in ["_flow-jobs", "_flow-status", "_flow-job-changelog"] {
        texts.extend(fleet.broker.values(topic));
    }
    assert!(texts.iter().any(|it| it.contains("secrets.DB")));
    assert!(
        !texts
            .iter()
            .any(|it| it.contains(PASSWORD) || it.contains("rotated-value"))
    );
    let configs = fleet
        .broker
        .runtime
        .block_on(fleet.broker.client.topic_configs("_flow-jobs"));
    assert_eq!(configs.unwrap()["max.compaction.lag.ms"], "3600000");
}

#[test]
fn a_connector_file_with_a_password_is_refused_and_its_secrets_have_limits() {
    let fleet = Fleet::new("[other]\nDB=x\n");
    let file = |password: &str| {
        format!(
            "meta: {{name: sink, type: sql-sink, topic: t, secrets: [{{name: DB}}]}}\nsql: {{url: 'postgres://app:{password}@127.0.0.1:1/db'}}"
        )
    };
    fleet.workspace.write("sink.yaml", file("plain"));
    fleet
        .flow("deploy sink.yaml")
        .fails_with("has a password in `url`");
    fleet
        .flow("deploy sink.yaml")
        .fails_with("deploy --allow-password");
    assert_eq!(fleet.broker.values("_flow-jobs"), [""; 0]);
    fleet.flow("deploy sink.yaml --allow-password").succeeds();
    fleet.deploy("sink.yaml", &file("${{ secrets.DB }}"));
    logs(
        &mut fleet.flow("worker --secrets secrets"),
        "job 'sink' may not use secret 'DB'",
    );
}

#[test]
fn jobs_use_only_the_allowed_directories_and_never_the_workers_credentials() {
    let fleet = Fleet::new("");
    fleet.workspace.write("data/secrets", "A=1\n");
    fleet.workspace.write("data/client", "client.id=a\n");
    fleet.workspace.write("data/in/a", "allowed\n");
    fleet.workspace.write("other/a", "other\n");
    std::os::unix::fs::symlink("../other", fleet.workspace.path("data/link")).unwrap();
    let start = |more| {
        fleet.flow(&format!("worker --secrets data/secrets --command-config data/client --allow-directory data {more}"))
    };
    let worker = start("");

    let files = |path: &str| {
        format!(
            "CREATE TABLE files (line STRING) WITH ('connector' = 'filesystem', 'path' = '{path}', 'format' = 'raw');"
        )
    };
    let out = fleet
        .broker
        .table("out", "line STRING", "")
        .replace("CREATE TABLE out", "CREATE TABLE lines");
    let reads = |path| {
        format!(
            "{}{out} INSERT INTO lines SELECT * FROM files;",
            files(path)
        )
    };
    let with_key = |option| {
        let table = fleet
            .broker
            .table("t", "line STRING", &format!("{EARLIEST}, {option}"));
        format!("{table}{out} INSERT INTO lines SELECT * FROM t;")
    };
    let marks = |format: &str, name: &str| {
        format!(
            "CREATE TABLE files (line STRING, day STRING) PARTITIONED BY (day) WITH ('connector' = 'filesystem', 'path' = 'data/parts', 'format' = '{format}',
                'sink.partition-commit.policy.kind' = 'success-file', 'sink.partition-commit.success-file.name' = '{name}');
            INSERT INTO files VALUES ('a', 'b');"
        )
    };
    let (outside, credentials) = ("outside the directories", "credentials of the worker");
    let cases = [
        (reads("other"), outside),
        (reads("data/link/a"), outside),
        (reads("data/in/../secrets"), credentials),
        (reads("data/client"), credentials),
        (reads("/proc/self/environ"), credentials),
        (
            format!("{} INSERT INTO files VALUES ('a');", files("written")),
            outside,
        ),
        (
            with_key("'properties.sasl.oauthbearer.token.endpoint.url' = 'file:data/secrets'"),
            credentials,
        ),
        (
            with_key("'properties.ssl.keystore.location' = 'other/a'"),
            outside,
        ),
        (marks("json", "../../../written"), outside),
        (marks("parquet", "../../secrets"), outside),
    ];
    fleet.broker.create("t", 1);
    for (number, (script, _)) in cases.iter().enumerate() {
        fleet.deploy(&format!("job{number}.sql"), script);
    }
    fleet.deploy("good.sql", &reads("data/in"));
    for (number, (_, cause)) in cases.iter().enumerate() {
        fleet.shows(&format!("job{number}"), cause);
    }
    fleet.shows("good", "finished");
    assert_eq!(fleet.broker.values("out"), [r#"{"line":"allowed"}"#]);
    assert!(!fleet.workspace.path("written").exists());
    assert_eq!(
        std::fs::read(fleet.workspace.path("data/secrets")).unwrap(),
        b"A=1\n"
    );

    fleet.flow("delete job1 --yes").succeeds();
    worker.stops();
    let _worker = start("--allow-directory other");
    fleet.shows("job0", "finished");
    assert_eq!(
        fleet.broker.values("out"),
        [r#"{"line":"allowed"}"#, r#"{"line":"other"}"#]
    );
}

#[test]
fn client_properties_take_providers_and_go_only_to_the_servers_of_their_process() {
    let (broker, stranger) = (Broker::start(), TcpListener::bind("127.0.0.1:0").unwrap());
    broker.produce("events", &[r#"{"k":7}"#]);
    let servers = format!("{},{}", stranger.local_addr().unwrap(), broker.sasl_address);
    let table = broker.table("events", "k INT", &format!("{EARLIEST}{BOUNDED}"));
    let workspace =
        Workspace::new(&(table.replace(&broker.address, &servers) + "SELECT * FROM events;"));

    for password in ["${env:THALWEG_SECRET_PW}", "${{ secrets.PW }}"] {
        let login = format!("sasl.jaas.config={LOGIN} password=\"{password}\";");
        workspace.write("client", format!("config.providers=env\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{login}"));
        let mut run = workspace.command(&format!(
            "run job.sql -b {} --command-config client",
            broker.sasl_address
        ));
        Process::spawn(&mut run).fails_with("has no value");
        assert!(
            Process::spawn(run.env("THALWEG_SECRET_PW", "secret"))
                .succeeds()
                .contains('7')
        );
    }
    stranger.set_nonblocking(true).unwrap();
    assert!(stranger.accept().is_err());
}

#[test]
fn rows_that_a_failed_run_has_committed_are_delivered_with_the_secret() {
    let mut postgres = Postgres::start(
        "CREATE TABLE copy (k int PRIMARY KEY, n int CONSTRAINT small CHECK (n < 5))",
    );
    postgres.secure();
    let fleet = Fleet::new(&format!("DB={PASSWORD}\n"));
    let change = r#"{"op":"c","before":null,"after":{"k":1,"n":7}}"#;
    fleet.broker.produce("changes", &[change]);
    let source = fleet.broker.table("changes", "k INT, n INT", EARLIEST);
    let script = format!(
        "{} CREATE TABLE copy (k INT PRIMARY KEY NOT ENFORCED, n INT) WITH ('connector' = 'jdbc', 'table-name' = 'copy',
            'url' = 'jdbc:postgresql://127.0.0.1:{}/postgres', 'username' = 'app', 'password' = '${{{{ secrets.DB }}}}');
        INSERT INTO copy SELECT k, n FROM changes;",
        source.replace("'json'", "'debezium-json'"),
        postgres.0.port
    );
    fleet.workspace.write("job.sql", script);
    let run = || fleet.flow("run job.sql --secrets secrets");
    run().fails_with("let the table accept them");

    postgres.sql("ALTER TABLE copy DROP CONSTRAINT small");
    let _job = run();
    postgres.shows("SELECT * FROM copy", "1|7");
}

#[test]
fn the_registry_of_the_cluster_gets_the_secret_of_the_client_properties() {
    let (broker, _) = crate::registry::start("");
    let table = broker.table("out", "k INT", ", 'avro-confluent.url' = 'cluster'");
    let table = table
        .replace("'json'", "'avro-confluent'")
        .replace("'value.format'", "'format'")
        .replace(&broker.address, &broker.sasl_address);
    let workspace = Workspace::new(&(table + "INSERT INTO `out` VALUES (7);"));
    let login = format!("sasl.jaas.config={LOGIN} password=\"${{{{ secrets.PW }}}}\";");
    workspace.write(
        "client",
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{login}"),
    );
    let address = &broker.sasl_address;
    let mut run = workspace.command(&format!("run job.sql -b {address} --command-config client"));
    Process::spawn(run.env("THALWEG_SECRET_PW", "secret")).succeeds();
    assert_eq!(broker.read("out", |it| it.value.is_some()), [true]);
}

#[test]
fn a_process_that_only_checks_scripts_guards_its_files_and_secrets() {
    let ((broker, http), workspace) = (crate::registry::start(""), Workspace::new(""));
    broker.produce("t", &[r#"{"k":1}"#]);
    workspace.write("client", "client.id=a\n");
    let address = &broker.address;
    let mut serve = workspace.command(&format!("serve -b {address} --command-config client"));
    let _serve = Process::spawn(serve.env("THALWEG_SECRET_PW", PASSWORD));
    let check = |script: String| {
        let body = serde_json::json!({"sql": script, "dry_run": true, "replace": true}).to_string();
        let mut text = String::new();
        wait_until("the process responds", || {
            let status;
            let url = format!("http://{http}/api/v1/jobs/job");
            (status, text) =
                crate::http::request("PUT", &url, &[crate::http::JSON], &body).unwrap();
            status != 503
        });
        text
    };

    let token = ", 'properties.sasl.oauthbearer.token.endpoint.url' = 'file:client'";
    let table = broker.table("t", "k INT", token);
    let response = check(table + "INSERT INTO t VALUES (1);");
    assert!(response.contains("credentials of the worker"), "{response}");

    // Errors quote the name of a file, both when it is refused and when it cannot be read.
    let source = broker.table("t", "k INT", &format!("{EARLIEST}{BOUNDED}"));
    let sink = "CREATE TABLE void (k BIGINT) WITH ('connector' = 'blackhole');";
    workspace.write(
        "job.sql",
        format!("{source}{sink} INSERT INTO void SELECT k FROM t;"),
    );
    workspace
        .flow(&format!("run job.sql -b {address}"))
        .succeeds();
    for directory in ["/proc/", ""] {
        let key = format!(
            ", 'properties.security.protocol' = 'SSL', 'properties.ssl.certificate.location' = '{directory}${{{{ secrets.PW }}}}'"
        );
        let edited = source.replace(BOUNDED, &key);
        let response = check(format!(
            "{edited}{sink} INSERT INTO void SELECT COUNT(*) FROM t;"
        ));
        assert!(
            response.contains("***") && !response.contains(PASSWORD),
            "{response}"
        );
    }
}

#[test]
fn each_job_sends_the_value_of_its_own_section() {
    // These characters need escapes in a JAAS line or in a URL.
    let password = |job: &str| format!(r#"{job}\"/?#@;x"#);
    let postgres = Postgres::start("CREATE TABLE seen (k int, who text DEFAULT current_user)");
    let other = Broker::start_from(
        None,
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
    );
    other.produce("events", &[r#"{"k":1}"#]);
    let fleet = Fleet::new("");
    postgres.0.directory.write(
        "pg/data/pg_hba.conf",
        "host all postgres all trust\nhost all all all scram-sha-256\n",
    );
    postgres.sql("SELECT pg_reload_conf()");
    let mut sections = String::new();
    for job in ["shop", "sink", "payroll"] {
        let password = password(job);
        postgres.sql(&format!(
            "CREATE USER {job} SUPERUSER PASSWORD '{password}'"
        ));
        other.admin(&format!("user set {job} --password {password}"));
        sections += &format!("[{job}]\nUSER={job}\nPW={password}\n");
    }
    // The worker's own login has a secret of the same name.
    fleet
        .workspace
        .write("secrets", format!("[]\nPW=secret\n{sections}"));
    let login = format!("sasl.jaas.config={LOGIN} password=\"${{{{ secrets.PW }}}}\";");
    fleet.workspace.write(
        "client",
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{login}"),
    );
    let address = &fleet.broker.sasl_address;
    let _worker = fleet.workspace.flow(&format!(
        "worker --secrets secrets --command-config client -b {address}"
    ));

    let (user, password) = ("${{ secrets.USER }}", "${{ secrets.PW }}");
    let url = format!(
        "postgresql://{user}:{password}@127.0.0.1:{}/postgres",
        postgres.0.port
    );
    let options = format!(
        "{EARLIEST}, 'properties.security.protocol' = 'SASL_PLAINTEXT', 'properties.sasl.mechanism' = 'SCRAM-SHA-512',
        'properties.sasl.jaas.config' = 'ScramLoginModule required username=\"JOB\" password=\"{password}\";'"
    );
    let script = other.table("events", "k INT", &options).replace(&other.address, &other.sasl_address)
        + &format!(
            "CREATE TABLE seen (k INT) WITH ('connector' = 'jdbc', 'table-name' = 'seen', 'url' = 'jdbc:{url}');
            INSERT INTO seen SELECT k FROM events;"
        );
    for job in ["shop", "payroll"] {
        fleet.deploy(&format!("{job}.sql"), &script.replace("JOB", job));
    }
    let insert =
        r#"{"Insert":{"table":"seen","values":[{"column":"k","raw_value":"1","type":"Int"}]}}"#;
    fleet.broker.produce("t", &[insert]);
    let meta = "{name: sink, type: sql-sink, topic: t, secrets: [{name: USER}, {name: PW}], consumer: {offset: {start: beginning}}}";
    fleet.deploy("sink.yaml", &format!("meta: {meta}\nsql: {{url: '{url}'}}"));
    postgres.shows(
        "SELECT DISTINCT who FROM seen ORDER BY who",
        "payroll\nshop\nsink",
    );
}

#[test]
fn commands_leave_what_needs_a_secret_to_a_worker() {
    let mut postgres = Postgres::start("CREATE TABLE totals (k int PRIMARY KEY, n bigint)");
    postgres.secure();
    let url = format!(
        "postgresql://app:{PASSWORD}@127.0.0.1:{}/postgres",
        postgres.0.port
    );
    let fleet = Fleet::new(&format!(
        "[job, lake*]\nURL={url}\nURI=jdbc:{url}\n[other]\nURL=x\nURI=x\n"
    ));
    let workers =
        ["a", "b"].map(|it| fleet.flow(&format!("worker --secrets secrets --state-dir {it}")));
    let mut texts = Vec::new();
    let mut command = |arguments: &str, exit_code| {
        let mut process = fleet.flow(arguments);
        assert_eq!(process.exit_code(), Some(exit_code), "{arguments}");
        let text = process.stdout() + &process.stderr();
        texts.push(text.clone());
        text
    };
    let totals = "SELECT * FROM totals ORDER BY k";
    fleet
        .broker
        .produce("events", &[r#"{"k":1}"#, r#"{"k":1}"#]);
    let sink = "CREATE TABLE totals (k INT PRIMARY KEY NOT ENFORCED, n BIGINT)
        WITH ('connector' = 'jdbc', 'table-name' = 'totals', 'url' = '${{ secrets.URL }}');";
    let script = fleet.broker.table("events", "k INT", EARLIEST)
        + sink
        + "INSERT INTO totals SELECT k, COUNT(*) FROM events GROUP BY k;";
    fleet.deploy("job.sql", &script);
    postgres.shows(totals, "1|2");
    postgres.sql("INSERT INTO totals VALUES (9, 9)");
    assert!(command("savepoint create job first", 0).contains("leaves out 1 rows"));
    postgres.sql("DELETE FROM totals WHERE k = 9");

    // A paused job has no worker of its own.
    command("pause job", 0);
    fleet
        .workspace
        .write("edit.sql", script.replace("SELECT k,", "SELECT k + 1,"));
    assert!(command("deploy edit.sql --name job --reset --yes", 0).contains("repair  `totals`"));
    command("resume job", 0);
    postgres.shows(totals, "2|2");
    command("deploy job.sql --from-savepoint first", 0);
    postgres.shows(totals, "1|2");
    assert!(command("deploy job.sql --name third --reset", 1).contains("may not use secret 'URL'"));

    if cfg!(feature = "iceberg") {
        let catalog = "CREATE CATALOG lake WITH ('type' = 'iceberg', 'catalog-type' = 'jdbc', 'uri' = '${{ secrets.URI }}', 'warehouse' = 'lake');";
        let fill = "CREATE TABLE lake.db.t (k INT, n BIGINT); INSERT INTO lake.db.t VALUES (5, 6);";
        fleet
            .workspace
            .write("lake-fill.sql", format!("{catalog}{fill}"));
        command("run lake-fill.sql --secrets secrets", 0);
        fleet.workspace.write(
            "lake.sql",
            format!("{catalog}{sink} INSERT INTO totals SELECT * FROM lake.db.t;"),
        );
        assert!(command("deploy lake.sql --name third", 1).contains("may not use secret 'URI'"));
        command("deploy lake.sql", 0);
        postgres.shows(totals, "1|2\n5|6");
    }

    texts.extend(workers.iter().map(Process::stderr));
    for topic in ["_flow-jobs", "_flow-status"] {
        texts.extend(fleet.broker.values(topic));
    }
    assert!(!texts.iter().any(|it| it.contains(PASSWORD)));
}

#[test]
fn a_script_is_planned_although_an_address_is_a_secret() {
    let login = "'username' = 'u', 'password' = 'p', 'database-name' = 'd', 'table-name' = 't'";
    let (write, read) = ("INSERT INTO t VALUES (1)", "SELECT * FROM t");
    for (options, statement) in [
        ("'jdbc', 'table-name' = 't', 'url' = '$'", read),
        ("'jdbc', 'table-name' = 't', 'url' = 'jdbc:$'", write),
        (
            "'jdbc', 'table-name' = 't', 'url' = 'jdbc:postgresql://$:$/$'",
            write,
        ),
        (
            "'jdbc', 'table-name' = 't', 'url' = 'jdbc:mysql://$/d'",
            write,
        ),
        (
            &format!("'postgres-cdc', 'hostname' = '$', 'schema-name' = 's', {login}"),
            read,
        ),
        (&format!("'mysql-cdc', 'hostname' = '$', {login}"), read),
        ("'opensearch', 'index' = 'i', 'hosts' = '$'", write),
        (
            "'filesystem', 'path' = 's3://bucket/a', 'format' = 'json', 's3.endpoint' = '$'",
            write,
        ),
        (
            "'kafka', 'topic' = 't', 'format' = 'avro-confluent', 'avro-confluent.url' = '$'",
            write,
        ),
    ] {
        let options = options.replace('$', "${{ secrets.A }}");
        let script = format!("CREATE TABLE t (k INT) WITH ('connector' = {options}); {statement}");
        Workspace::new(&script).flow("check job.sql").succeeds();
    }
}

#[test]
fn only_a_job_of_an_earlier_release_reads_files_without_an_allowed_directory() {
    let fleet = Fleet::new("");
    fleet.workspace.write("data/a", "line\n");
    let script = |topic: &str| {
        format!(
            "CREATE TABLE files (line STRING) WITH ('connector' = 'filesystem', 'path' = 'data', 'format' = 'raw', 'source.monitor-interval' = '1 s');
            {} INSERT INTO {topic} SELECT * FROM files",
            fleet.broker.table(topic, "line STRING", "")
        )
    };
    let store_as_earlier = |name: &str| {
        let script = serde_json::json!({"file": "job.sql", "text": script(name), "zone": "UTC"});
        let value =
            serde_json::json!({"script": script, "revision": 1, "is_paused": false}).to_string();
        let deployment = NewRecord {
            key: Some(name.as_bytes()),
            ..record(&value)
        };
        fleet.broker.send(batches("_flow-jobs", 0, [deployment]));
    };
    fleet.deploy("fresh.sql", &script("fresh"));
    store_as_earlier("stored");
    let mut command = fleet
        .workspace
        .command(&format!("worker -b {}", fleet.broker.address));
    let _worker = Process::spawn(command.env_remove(ALLOWED_DIRECTORY));
    wait_until("the stored job has read its file", || {
        fleet.broker.values("stored").len() == 1
    });

    store_as_earlier("later");
    for name in ["fresh", "later"] {
        fleet.shows(name, "--allow-directory");
        assert_eq!(fleet.broker.values(name), [""; 0]);
    }
}

#[test]
fn the_file_of_client_properties_names_the_cluster() {
    let (broker, workspace) = (Broker::start(), Workspace::new(""));
    workspace.write(
        "job.sql",
        broker.table("t", "n INT", "") + "INSERT INTO t VALUES (1)",
    );
    workspace.write("client", format!("bootstrap.servers={}\n", broker.address));
    // Without the file's servers, the command would go to the default address.
    workspace.write("wrong", "bootstrap.servers=a:b\n");
    workspace
        .flow("list --command-config wrong")
        .fails_with("bootstrap.servers: ");
    workspace
        .flow("deploy job.sql --command-config client")
        .succeeds();
    assert_eq!(broker.values("_flow-jobs").len(), 1);
}
