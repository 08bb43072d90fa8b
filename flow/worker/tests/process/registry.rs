//! The formats that use a schema registry, with Confluent's Python serializers as the other side.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use crate::broker::{BOUNDED, Broker, EARLIEST, text};
use crate::harness::{Process, Workspace, free_port, wait_until};
use crate::tools;

const ORDER: &str = r#"{"type": "record", "name": "Mine", "fields": [
    {"name": "id", "type": "long", "aliases": ["number"]},
    {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 8, "scale": 3}},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, "default": "NEW"},
    {"name": "at", "type": [{"type": "long", "logicalType": "timestamp-micros"}, "null"]},
    {"name": "places", "default": [], "type": {"type": "array", "items":
        {"type": "record", "name": "Place", "fields": [{"name": "city", "type": "string"}]}}},
    {"name": "extra", "type": "int", "default": 7}]}"#;

/// A broker, and the address of its registry.
pub(crate) fn start(settings: &str) -> (Broker, String) {
    let address = format!("127.0.0.1:{}", free_port());
    let settings =
        format!("thalweg.metrics.listener={address}\nthalweg.http.anonymous=true\n{settings}");
    // Apache Kafka has no registry.
    (Broker::start_from(None, &settings), address)
}

/// A `kafka` table whose values have `format` and use the registry at `url`.
fn table(
    broker: &Broker,
    name: &str,
    columns: &str,
    [format, url]: [&str; 2],
    options: &str,
) -> String {
    let options = format!(", 'value.{format}.url' = '{url}'{EARLIEST}{options}");
    broker
        .table(name, columns, &options)
        .replace("'json'", &format!("'{format}'"))
}

#[test]
fn confluents_serializers_and_jobs_read_each_others_records() {
    let (broker, address) = start("");
    let url = format!("http://{address}");
    let python = |action: &str, topics: &[&str]| {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/serializers.py");
        let mut command = tools::python();
        command.env("no_proxy", "*");
        Process::spawn(
            command
                .args([script, action, &broker.address, &url])
                .args(topics),
        )
        .succeeds()
    };
    python("write", &[]);
    let keyed = |name, format, columns: &str, options: &str| {
        let key = format!(
            "{BOUNDED}, 'key.format' = 'avro-confluent', 'key.avro-confluent.schema-registry.url' = '{url}',
            'key.fields' = 'k', 'value.fields-include' = 'EXCEPT_KEY'{options}"
        );
        table(
            &broker,
            name,
            &format!("k STRING, {columns}"),
            [format, &url],
            &key,
        )
    };
    let avro = "id BIGINT, price DECIMAL(8, 3), state STRING, `at` TIMESTAMP(6), places ARRAY<ROW<city STRING>>";
    let proto = "id BIGINT, note STRING, state STRING, total ROW<cents BIGINT>, `at` TIMESTAMP(6), sizes ARRAY<INT>,
        tags MAP<STRING, DOUBLE>, missing INT";
    let own = format!(", 'value.avro-confluent.schema' = '{ORDER}'");
    let second = ", 'key.avro-confluent.schema' = '\"string\"', 'value.protobuf-confluent.message-name' = 'B.C',
        'value.protobuf-confluent.schema' = 'syntax = \"proto3\"; message A {} message B { message C { sint64 id = 9; } }'";
    let script = [
        keyed("avro", "avro-confluent", avro, &own),
        keyed("proto", "protobuf-confluent", proto, ""),
        keyed("own", "avro-confluent", avro, &own),
        keyed("derived", "avro-confluent", &avro.replace("(6)", "(3)"), ""),
        keyed("changes", "debezium-avro-confluent", "n BIGINT", ""),
        keyed("messages", "protobuf-confluent", proto, ""),
        keyed("nested", "protobuf-confluent", "id BIGINT", second),
        "INSERT INTO own SELECT * FROM avro; INSERT INTO derived SELECT * FROM avro;
        INSERT INTO changes SELECT 'all', COUNT(*) FROM avro;
        INSERT INTO messages SELECT * FROM proto; INSERT INTO nested SELECT k, id FROM proto;"
            .to_owned(),
    ];
    let workspace = Workspace::new(&script.concat());
    workspace.run().succeeds();
    let read = python(
        "read",
        &["own", "derived", "changes", "messages:Record", "nested:B.C"],
    );
    let expected = r#"own [{"k": "a"}, {"id": 1, "price": "-0.050", "state": "NEW", "at": null, "places": [], "extra": 7}]
own [{"k": "b"}, {"id": 9223372036854775807, "price": "12.300", "state": "PAID", "at": "1969-12-31 23:59:59.123456+00:00", "places": [{"city": "é"}], "extra": 7}]
derived [{"k": "a"}, {"id": 1, "price": "-0.050", "state": "NEW", "at": null, "places": []}]
derived [{"k": "b"}, {"id": 9223372036854775807, "price": "12.300", "state": "PAID", "at": "1969-12-31 23:59:59.123000+00:00", "places": [{"city": "é"}]}]
changes [{"k": "all"}, {"before": null, "after": {"n": 1}, "op": "c"}]
changes [{"k": "all"}, {"before": {"n": 1}, "after": null, "op": "d"}]
changes [{"k": "all"}, {"before": null, "after": {"n": 2}, "op": "c"}]
messages [{"k": "a"}, {"id": "0", "state": "NEW"}]
messages [{"k": "b"}, {"id": "9223372036854775807", "note": "", "state": "PAID", "total": {"cents": "-7"}, "at": "1969-12-31T23:59:59.123456Z", "sizes": [1, -2], "tags": {"é": 1.5}}]
nested ["a", {}]
nested ["b", {"id": "9223372036854775807"}]
"#;
    assert_eq!(read, expected);

    #[cfg(feature = "query")]
    {
        let query = |options: &str| {
            let mut command =
                workspace.command(&format!("sql -b {} -o csv {options}", broker.address));
            Process::spawn(command.args(["-e", "SELECT * FROM job.changes"]))
        };
        assert_eq!(query("").succeeds(), "k,n\nall,2\n");
        assert_eq!(
            query(&format!("-X schema.registry.url={url}")).succeeds(),
            "k,n\nall,2\n"
        );
    }
}

#[test]
fn an_id_is_looked_up_in_the_context_of_the_subject() {
    let (broker, address) = start("");
    let format = ["avro-confluent", &format!("http://{address}")];
    let in_context = format!("{BOUNDED}, 'value.avro-confluent.subject' = ':.x:src-value'");
    let source = table(&broker, "src", "v BIGINT", format, &in_context);
    // Each context gives the id 1.
    let fill = table(&broker, "other", "w BIGINT", format, "")
        + &source
        + "INSERT INTO other VALUES (1); INSERT INTO src VALUES (2);";
    Workspace::new(&fill)
        .flow("run job.sql --name fill")
        .succeeds();
    let copy = source + &broker.table("dst", "v BIGINT", "") + "INSERT INTO dst SELECT * FROM src;";
    Workspace::new(&copy).run().succeeds();
    assert_eq!(broker.values("dst"), [r#"{"v":2}"#]);
}

#[cfg(feature = "query")]
#[test]
fn the_console_decodes_only_with_schemas_of_topics_that_its_user_may_read() {
    use thalweg_client::sql::{Request, Tunnel};
    let (broker, address) = start("");
    let url = format!("http://{address}");
    // The record in `own` has the id of a schema of `vault`.
    let options = format!("{BOUNDED}, 'value.avro-confluent.subject' = 'vault-value'");
    let own = table(
        &broker,
        "own",
        "v BIGINT",
        ["avro-confluent", &url],
        &options,
    );
    let workspace = Workspace::new(&format!("{own} INSERT INTO own VALUES (77);"));
    workspace.run().succeeds();

    let _server = workspace.flow(&format!(
        "serve -b {} -X schema.registry.url={url}",
        broker.address
    ));
    for (readable, expected) in [
        (&["own"][..], "belongs to no topic that you may read"),
        (&["own", "vault"], "77"),
    ] {
        let request = Request::Query {
            sql: format!("{own} SELECT v FROM own;"),
            zone: "UTC".to_owned(),
            readable: readable.iter().map(|name| (*name).to_owned()).collect(),
            options: Default::default(),
        };
        let connect = || {
            broker
                .runtime
                .block_on(Tunnel::connect(
                    broker.client.clone(),
                    &thalweg_client::Pool::default(),
                ))
                .ok()
        };
        let mut tunnel = None;
        wait_until("the server responds", || {
            tunnel = connect();
            tunnel.is_some()
        });
        let (mut tunnel, mut response) = (tunnel.unwrap(), Vec::new());
        broker.runtime.block_on(async {
            tunnel
                .send(serde_json::to_vec(&request).unwrap())
                .await
                .unwrap();
            while let Some(line) = tunnel.receive().await.unwrap() {
                response.extend(line);
            }
        });
        let response = text(Some(&response));
        assert!(response.contains(expected), "{response}");
    }
}

/// Passes connections on to a registry while it is up, and otherwise closes them.
struct Proxy {
    url: String,
    is_up: Arc<AtomicBool>,
    requests: Arc<Mutex<String>>,
}

impl Proxy {
    fn start(target: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            is_up: Arc::default(),
            requests: Arc::default(),
        };
        let (is_up, requests, target) = (
            Arc::clone(&proxy.is_up),
            Arc::clone(&proxy.requests),
            target.to_owned(),
        );
        std::thread::spawn(move || {
            for mut client in listener
                .incoming()
                .flatten()
                .filter(|_| is_up.load(Relaxed))
            {
                let mut server = TcpStream::connect(&target).unwrap();
                let (mut from, mut to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
                std::thread::spawn(move || std::io::copy(&mut from, &mut to));
                let mut buffer = [0; 8192];
                while let Ok(length @ 1..) = client.read(&mut buffer) {
                    let request = text(Some(&buffer[..length]));
                    *requests.lock().unwrap() += &request;
                    // The broker knows no such token.
                    server
                        .write_all(request.replace("authorization:", "x-seen:").as_bytes())
                        .unwrap();
                }
            }
        });
        proxy
    }
}

#[test]
fn a_job_waits_for_its_registry_and_sets_aside_only_bad_records() {
    let (broker, address) = start("");
    let url = format!("http://{address}");
    let avro = |name, url: &str, options: &str| {
        table(&broker, name, "v BIGINT", ["avro-confluent", url], options)
    };
    let fill = avro("src", &url, "") + "INSERT INTO src VALUES (1), (2);";
    Workspace::new(&fill)
        .flow("run job.sql --name fill")
        .succeeds();
    broker.produce("src", &["plain", "\0\0\0\0\x63\0", "\0\0\0\0\x01\x02"]);

    let (reading, writing) = (Proxy::start(&address), Proxy::start(&address));
    let options = format!(
        "{BOUNDED}, 'scan.dead-letter-topic' = 'bad', 'value.avro-confluent.bearer-auth.token' = 'hush'"
    );
    let script = avro("src", &reading.url, &options)
        + &avro("dst", &writing.url, "")
        + "INSERT INTO dst SELECT * FROM src;";
    let workspace = Workspace::new(&script);
    let mut job = workspace.run();
    for (proxy, operation) in [
        (&reading, "cannot get schema 1"),
        (&writing, "subject 'dst-value'"),
    ] {
        wait_until(operation, || job.stderr().contains(operation));
        proxy.is_up.store(true, Relaxed);
    }
    assert_eq!(job.exit_code(), Some(0));
    assert_eq!(broker.values("dst"), broker.values("src")[..2]);
    assert_eq!(broker.values("bad"), broker.values("src")[2..]);
    assert!(
        reading
            .requests
            .lock()
            .unwrap()
            .contains("authorization: Bearer hush\r\n")
    );
    assert!(!job.stderr().contains("hush"));

    let wrong_path = avro("src", &format!("{url}/nothing"), &options)
        + &broker.table("none", "v BIGINT", "")
        + "INSERT INTO none SELECT * FROM src;";
    Workspace::new(&wrong_path)
        .flow("run job.sql --name wrong")
        .fails_with("404");
    let incompatible = table(&broker, "dst", "v STRING", ["avro-confluent", &url], "")
        + "INSERT INTO dst VALUES ('a');";
    Workspace::new(&incompatible)
        .flow("run job.sql --name other")
        .fails_with("409");
    assert_eq!(broker.values("bad").len(), 3);
}

#[test]
fn credentials_go_over_tls_to_their_own_registry_and_nowhere_else() {
    let workspace = Workspace::new("");
    let certificate = workspace.certificate();
    let pem =
        ["key.pem", "cert.pem"].map(|name| std::fs::read_to_string(workspace.path(name)).unwrap());
    workspace.write("both.pem", pem.concat());
    let url = format!("https://127.0.0.1:{}", free_port());
    let (broker, address) = start(&format!(
        "thalweg.http.listeners={url}\nlistener.name.http.ssl.keystore.type=PEM\nlistener.name.http.ssl.keystore.location={}",
        workspace.path("both.pem").display()
    ));
    let flow = |arguments: &str, url: &str, options: &str| {
        let options = options.replace("'.", "'value.avro-confluent.");
        let sink = table(&broker, "dst", "v INT", ["avro-confluent", url], &options);
        workspace.write("job.sql", sink + "INSERT INTO dst VALUES (1);");
        workspace.flow(&format!("{arguments} job.sql -b {}", broker.address))
    };
    let trusting = format!(", '.ssl.truststore.location' = '{certificate}'");
    let basic = |password| {
        format!(
            "{trusting}, '.basic-auth.credentials-source' = 'USER_INFO', '.basic-auth.user-info' = 'alice:{password}'"
        )
    };
    let mut refused = flow("run", &url.replace("//", "//alice:hush@"), &trusting);
    assert_eq!(refused.exit_code(), Some(1));
    assert!(refused.stderr().contains("401") && !refused.stderr().contains("hush"));
    flow("run", &url, "").fails_with("certificate");
    flow("run", &url, &basic("secret")).succeeds();
    let changelog = broker.values("_flow-job-changelog").concat();
    assert!(changelog.contains("avro-confluent") && !changelog.contains("secret"));
    flow("deploy", &url, &basic("secret")).fails_with("holds a secret");

    // The password is wrong, so a job fails exactly if it sends it.
    let run = format!(
        "run --reset -X schema.registry.url={url} -X schema.registry.ssl.truststore.location={certificate} -X basic.auth.user.info=alice:hush"
    );
    flow(&run, &url, "").fails_with("401");
    flow(&run, &format!("http://{address}"), "").succeeds();
}
