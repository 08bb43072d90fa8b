//! Authentication for the HTTP API: credentials, sessions, certificates and origins.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use tempfile::tempdir;

use super::{curl, get, send, url};
use crate::certificates::{borrowed, file, presenting};
use crate::commands::{cli, run_ok, single_node};
use crate::harness::{Broker, eventually};
use crate::secure;
use crate::trio::free_port;

const SESSION: &str = "/api/v1/session";
const RECORDS: &str = "/api/v1/topics/t/records";

#[test]
fn a_metrics_port_that_is_open_to_a_network_exposes_no_data() {
    for (kafka_host, advice) in [
        ("127.0.0.1", "thalweg.metrics.listener=127.0.0.1:9644"),
        ("", "thalweg.http.anonymous=if-open"),
    ] {
        let (data, port) = (tempdir().unwrap(), free_port());
        let listeners = format!("listeners=PLAINTEXT://{kafka_host}:{port}");
        let advertised = format!("advertised.listeners=PLAINTEXT://127.0.0.1:{port}");
        let start = |more: &[&str]| {
            let open = [
                &*listeners,
                &*advertised,
                "thalweg.metrics.listener=0.0.0.0:0",
            ];
            Broker::start_on(data.path(), port, &[&open[..], more].concat()).unwrap()
        };
        let broker = start(&[]);
        run_ok(&broker, &["produce", "t"], b"secret\n");
        assert_eq!(get(&broker, "/metrics").status, 200);
        get(&broker, RECORDS).assert(401, advice);
        broker.kill();
        let broker = start(&[&advice.replace(":9644", ":0")]);
        get(&broker, RECORDS).assert(200, "secret");
    }
}

#[test]
fn a_secured_cluster_gives_no_advice_for_anonymous_access_and_can_still_allow_it() {
    let data = tempdir().unwrap();
    let secured = [
        "thalweg.metrics.listener=0.0.0.0:0",
        &format!("authorizer.class.name={AUTHORIZER}"),
        "super.users=User:ANONYMOUS",
    ];
    let broker = Broker::start_with(data.path(), &secured);
    get(&broker, "/subjects").assert(401, "\"credentials are required\"");
    broker.kill();
    let allowed = [&secured[..], &["thalweg.http.anonymous=true"]].concat();
    let broker = Broker::start_with(data.path(), &allowed);
    assert_eq!(get(&broker, "/subjects").status, 200);
}

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

#[test]
fn if_open_requires_credentials_beside_sasl_or_client_certificates() {
    let status = |protocol: &str, more: &[&str]| {
        let (data, port) = (tempdir().unwrap(), free_port());
        let mut settings = presenting("ip-san");
        settings.extend([
            format!("listeners=OPEN://:{port},OTHER://127.0.0.1:{}", free_port()),
            format!("listener.security.protocol.map=OPEN:PLAINTEXT,OTHER:{protocol}"),
            "thalweg.metrics.listener=0.0.0.0:0".to_owned(),
            "thalweg.http.anonymous=if-open".to_owned(),
        ]);
        let settings = [&borrowed(&settings)[..], more].concat();
        let broker = Broker::start_on(data.path(), port, &settings).unwrap();
        get(&broker, "/subjects").status
    };
    assert_eq!(status("SSL", &["ssl.client.auth=none"]), 200);
    assert_eq!(status("SSL", &["ssl.client.auth=required"]), 401);
    let scram = ["sasl.enabled.mechanisms=SCRAM-SHA-256"];
    assert_eq!(status("SASL_PLAINTEXT", &scram), 401);
}

#[test]
fn redpanda_start_serves_anonymous_http_only_beside_open_kafka_listeners() {
    let statuses = |host: &str, variables: &[(&str, &str)]| {
        let data = tempdir().unwrap();
        let [kafka, registry, proxy, admin] = [(); 4].map(|()| free_port());
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command
            .arg0("redpanda")
            .arg("start")
            .arg(format!("--kafka-addr={host}:{kafka}"))
            .arg(format!("--schema-registry-addr=0.0.0.0:{registry}"))
            .arg(format!("--pandaproxy-addr=0.0.0.0:{proxy}"))
            .env("THALWEG_METRICS", format!("0.0.0.0:{admin}"))
            .env("KAFKA_LOG_DIRS", data.path())
            .envs(variables.iter().copied())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let _broker = Broker::await_ready(command, data.path(), kafka).unwrap();
        [registry, proxy, admin]
            .map(|port| curl(&format!("http://127.0.0.1:{port}/subjects"), &[], None).status)
    };

    assert_eq!(statuses("0.0.0.0", &[]), [200; 3]);
    assert_eq!(statuses("127.0.0.1", &[]), [401; 3]);
    for variable in [
        ("KAFKA_AUTHORIZER_CLASS_NAME", AUTHORIZER),
        ("KAFKA_THALWEG_HTTP_ANONYMOUS", "false"),
    ] {
        assert_eq!(statuses("0.0.0.0", &[variable]), [401; 3], "{variable:?}");
    }
}

#[test]
fn the_users_of_the_kafka_listeners_sign_in() {
    let data = tempdir().unwrap();
    let settings = [
        "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_bob=pw;",
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=x;",
    ];
    let (broker, _) = secure::start(data.path(), "SASL_PLAINTEXT", &settings);
    let call = |options: &[&str]| curl(&url(&broker, SESSION), options, None);
    let refused = get(&broker, RECORDS);
    assert!(
        refused.status == 401 && refused.head.contains("Basic realm"),
        "{refused:?}"
    );
    call(&["-u", "bob:pw"]).assert(200, "User:bob");
    for wrong in ["bob:other", "bob:", "nobody:", "nobody:pw"] {
        call(&["-u", wrong]).assert(401, "invalid credentials");
    }
    // {"alg":"none"} and {"sub":"bob","exp":9999999999}
    let unsigned = "eyJhbGciOiJub25lIn0.eyJzdWIiOiJib2IiLCJleHAiOjk5OTk5OTk5OTl9.";
    call(&["--oauth2-bearer", unsigned]).assert(401, "invalid credentials");

    run_ok(&broker, &["user", "set", "alice"], "päss:word\n".as_bytes());
    call(&["-u", "alice:päss:word"]).assert(200, "User:alice");
    let sign_in = || {
        let user = r#"{"username":"alice","password":"päss:word"}"#;
        let head = send(&broker, "POST /api/v1/session", user, &[]).head;
        let (_, cookie) = head.split_once("Set-Cookie: ").unwrap();
        assert!(cookie.contains("HttpOnly; SameSite=Strict"), "{cookie}");
        cookie.split(';').next().unwrap().to_owned()
    };
    let (ended, kept) = (sign_in(), sign_in());
    call(&["-b", &ended]).assert(200, "User:alice");
    assert_eq!(call(&["-b", &ended, "-X", "DELETE"]).status, 204);
    assert_eq!(call(&["-b", &ended]).status, 401);
    assert_eq!(call(&["-b", &kept]).status, 200);
    cli(&broker, "user remove alice --yes");
    assert!(eventually(|| call(&["-b", &kept]).status == 401));
}

#[test]
fn a_client_certificate_names_the_caller() {
    let (data, port) = (tempdir().unwrap(), free_port());
    let mut settings = presenting("ip-san");
    settings.extend([
        format!("thalweg.http.listeners=https://127.0.0.1:{port}"),
        "thalweg.http.anonymous=false".to_owned(),
        "listener.name.http.ssl.client.auth=requested".to_owned(),
    ]);
    let _broker = Broker::start_with(data.path(), &borrowed(&settings));
    let [ca, certificate, key] =
        ["ca.pem", "no-san.pem", "leaf.key"].map(|name| file(name).display().to_string());
    let url = format!("https://127.0.0.1:{port}{SESSION}");
    assert_eq!(curl(&url, &["--cacert", &ca], None).status, 401);
    curl(
        &url,
        &["--cacert", &ca, "--cert", &certificate, "--key", &key],
        None,
    )
    .assert(200, "User:CN=");
}

#[test]
fn other_origins_can_neither_read_nor_write() {
    let (broker, _data) = single_node();
    cli(&broker, "topic create t");
    let own = format!("Origin: {}", url(&broker, ""));
    let post = |header: &str| {
        send(
            &broker,
            &format!("POST {RECORDS}"),
            r#"{"value":"a"}"#,
            &["-H", header],
        )
    };

    for header in [
        "Origin: http://other.example",
        "Origin: http://127.0.0.1:1",
        "Origin: null",
    ] {
        post(header).assert(403, "other origins");
    }
    post("Host: rebound.example").assert(403, "thalweg.http.hosts");
    post(&own).assert(200, r#""offset":0"#);
    post("Host: kafka:8081").assert(200, r#""offset":1"#);

    let read = get(&broker, RECORDS);
    assert!(
        !read.head.contains("Access-Control") && read.head.contains("nosniff"),
        "{read:?}"
    );
}

#[test]
fn password_needs_a_client_certificate_if_its_listener_requires_one() {
    let (data, port) = (tempdir().unwrap(), free_port());
    let mut settings = presenting("ip-san");
    settings.extend(
        [
            &format!("thalweg.http.listeners=https://127.0.0.1:{port}"),
            "listener.name.http.ssl.client.auth=requested",
            "listener.name.sasl_ssl.ssl.client.auth=required",
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required user_bob=pw;",
        ]
        .map(str::to_owned),
    );

    let (broker, _) = secure::start(data.path(), "SASL_SSL", &borrowed(&settings));
    run_ok(&broker, &["user", "set", "alice"], b"pw\n");
    let [ca, certificate, key] =
        ["ca.pem", "no-san.pem", "leaf.key"].map(|name| file(name).display().to_string());
    let https = format!("https://127.0.0.1:{port}{SESSION}");
    for name in ["alice", "bob"] {
        let user = format!("{name}:pw");
        let options = [
            "-u",
            &user,
            "--cacert",
            &ca,
            "--cert",
            &certificate,
            "--key",
            &key,
        ];
        curl(&https, &options, None).assert(200, &format!("User:{name}"));
        curl(&https, &options[..4], None).assert(401, "invalid credentials");
        curl(&url(&broker, SESSION), &options[..2], None).assert(401, "invalid credentials");
        let sign_in = format!(r#"{{"username":"{name}","password":"pw"}}"#);
        send(&broker, "POST /api/v1/session", &sign_in, &[]).assert(401, "invalid credentials");
    }
}

#[test]
fn a_long_poll_delivers_nothing_once_its_password_has_changed() {
    let data = tempdir().unwrap();
    let (broker, _) = secure::start(
        data.path(),
        "SASL_PLAINTEXT",
        &["sasl.enabled.mechanisms=SCRAM-SHA-512"],
    );
    run_ok(&broker, &["topic", "create", "t"], b"");
    run_ok(&broker, &["user", "set", "alice"], b"old\n");
    let (session, records) = (
        url(&broker, SESSION),
        url(&broker, &format!("{RECORDS}?wait=60000")),
    );
    let as_alice = |url: &str| curl(url, &["-u", "alice:old"], None);
    as_alice(&session).assert(200, "User:alice");

    std::thread::scope(|scope| {
        let poll = scope.spawn(|| as_alice(&records));
        run_ok(&broker, &["user", "set", "alice"], b"new\n");
        assert!(eventually(|| as_alice(&session).status == 401));
        run_ok(&broker, &["produce", "t"], b"secret\n");
        poll.join().unwrap().assert(401, "invalid credentials");
    });
}
