//! The S3 client: sources of credentials, proxies and keys. `scripts/test-s3.sh` runs it against a
//! real server.

use std::fs;
use std::io::{BufReader, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use tempfile::TempDir;
use time::{Duration, OffsetDateTime};

use super::{
    EARLIEST_LOCAL, SMALL, TOPIC, assert_records, create, eventually, fill, offset_at, settings,
    start,
};
use crate::bucket::{Behavior, Bucket, Request, receive};
use crate::harness::{Broker, batch, next_port};

/// Starts a broker without static keys, and with no environment but `variables`.
fn start_with(dir: &TempDir, bucket: &Bucket, more: &[&str], variables: &[(&str, &str)]) -> Broker {
    let settings = settings(bucket);
    let mut settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    settings.retain(|setting| !setting.contains(".key="));
    settings.push("thalweg.metrics.listener=127.0.0.1:0");
    settings.extend(more);
    let data = dir.path().join("data");
    let port = next_port();
    let mut command = Broker::command(&data, port, &settings);
    command.env_clear().envs(variables.iter().copied());
    let broker = Broker::await_ready(command, &data, port).unwrap_or_else(|log| panic!("{log}"));
    assert_eq!(create(&mut broker.connect(), SMALL), 0);
    broker
}

const KEYS: [(&str, &str); 2] = [
    ("AWS_ACCESS_KEY_ID", "someone"),
    ("AWS_SECRET_ACCESS_KEY", "s3cr3t"),
];

/// Produces records, waits until some are only in the bucket, and reads the whole topic.
fn assert_tiers(broker: &Broker) {
    let mut client = broker.connect();
    let end = offset_at(&mut client, -1);
    fill(&mut client, end, end + 48);
    let is_tiered = eventually(|| offset_at(&mut client, EARLIEST_LOCAL) > end);
    assert!(is_tiered, "{}", broker.log());
    assert_records(&mut client, 0, end + 48);
}

/// STS, a container endpoint and instance metadata in one. It issues the key that the bucket
/// accepts, about to expire.
struct Issuer {
    url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Issuer {
    fn start(bucket: &Bucket) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let issuer = Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            requests: Arc::default(),
        };
        let (bucket, requests) = (bucket.clone(), Arc::clone(&issuer.requests));
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten().map(BufReader::new) {
                if let Some(request) = receive(&mut stream) {
                    let body = issue(&request, &bucket.access_key());
                    requests.lock().unwrap().push(request);
                    let _closed = write!(stream.get_mut(), "HTTP/1.0 200 OK\r\n\r\n{body}");
                }
            }
        });
        issuer
    }

    fn received(&self, matches: impl Fn(&Request) -> bool) -> bool {
        self.requests.lock().unwrap().iter().any(matches)
    }
}

fn issue(request: &Request, key: &str) -> String {
    let end = OffsetDateTime::now_utc() + Duration::minutes(2);
    let end = format!("{}T{:02}:{:02}:00Z", end.date(), end.hour(), end.minute());
    match &*request.path {
        "/latest/api/token" => "imds-token".to_owned(),
        "/latest/meta-data/iam/security-credentials/" => "role".to_owned(),
        _ if request.method == "POST" => format!(
            "<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{key}</AccessKeyId>\
             <SecretAccessKey>s3cr3t</SecretAccessKey><SessionToken>t</SessionToken><Expiration>{end}</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></Response>"
        ),
        _ => format!(
            r#"{{"AccessKeyId":"{key}","SecretAccessKey":"s3cr3t","Token":"t","Expiration":"{end}"}}"#
        ),
    }
}

#[test]
fn web_identity_credentials_are_renewed_with_the_current_token() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let (issuer, token) = (Issuer::start(&bucket), dir.path().join("token"));
    fs::write(&token, "first").unwrap();
    let variables = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap()),
        ("AWS_ROLE_ARN", "role"),
        ("AWS_ENDPOINT_URL_STS", &issuer.url),
    ];
    let broker = start_with(&dir, &bucket, &[], &variables);
    assert_tiers(&broker);
    fs::write(&token, "second").unwrap();
    bucket.accept_only("rotated");
    assert!(eventually(|| {
        assert_tiers(&broker);
        issuer.received(|request| request.query.contains("WebIdentityToken=second"))
    }));
}

#[test]
fn container_credentials_are_renewed_and_bypass_the_proxy() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let (issuer, token) = (Issuer::start(&bucket), dir.path().join("token"));
    fs::write(&token, "pod\n").unwrap();
    let variables = [
        (
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            token.to_str().unwrap(),
        ),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &issuer.url),
        ("HTTP_PROXY", &bucket.url()),
    ];
    let broker = start_with(&dir, &bucket, &[], &variables);
    assert_tiers(&broker);
    bucket.accept_only("rotated");
    assert_tiers(&broker);
    assert!(issuer.received(|request| request.headers["authorization"] == "pod"));
}

#[test]
fn instance_credentials_are_renewed_from_the_configured_endpoint() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let issuer = Issuer::start(&bucket);
    let setting = format!(
        "thalweg.tiered.s3.instance.metadata.endpoint={}",
        issuer.url
    );
    let broker = start_with(&dir, &bucket, &[&setting], &[]);
    assert_tiers(&broker);
    bucket.accept_only("rotated");
    assert_tiers(&broker);
    assert!(issuer.received(|request| request.headers.contains_key("x-aws-ec2-metadata-token")));
}

/// The bucket is also the proxy, so even a stray request would stay on loopback.
#[test]
fn without_credentials_requests_are_unsigned_and_instance_metadata_is_not_used() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let issuer = Issuer::start(&bucket);
    bucket.accept_only("");
    let variables = [
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &*issuer.url),
        ("AWS_METADATA_ENDPOINT", &issuer.url),
        ("ALL_PROXY", &bucket.url()),
    ];
    assert_tiers(&start_with(&dir, &bucket, &[], &variables));
    assert!(!issuer.received(|_| true));
}

#[test]
fn a_rewritten_credentials_file_applies_without_a_restart() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let file = dir.path().join("credentials");
    let head = "[kafka]\naws_secret_access_key = s3cr3t\n";
    fs::write(&file, head).unwrap();
    let setting = format!("thalweg.tiered.s3.credentials.file={}", file.display());
    let broker = start_with(&dir, &bucket, &[&setting], &[("AWS_PROFILE", "kafka")]);
    fill(&mut broker.connect(), 0, 48);
    let error = "profile [kafka] has no aws_access_key_id";
    assert!(eventually(|| broker.log().contains(error)));
    for key in ["first", "second"] {
        bucket.accept_only(key);
        fs::write(&file, format!("{head}aws_access_key_id = {key}\n")).unwrap();
        assert_tiers(&broker);
    }
    assert!(!broker.log().contains("s3cr3t"));
}

#[test]
fn requests_go_through_the_proxy() {
    let (dir, endpoint, proxy) = (TempDir::new().unwrap(), Bucket::start(), Bucket::start());
    let variables = [KEYS[0], KEYS[1], ("HTTP_PROXY", &proxy.url())];
    assert_tiers(&start_with(&dir, &endpoint, &[], &variables));
    assert_eq!(endpoint.requests(), 0);
}

#[test]
fn uploads_follow_a_server_that_rejects_or_requires_checksums() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    bucket.set_behavior(Behavior::RejectsChecksums);
    let broker = start_with(&dir, &bucket, &[], &KEYS);
    assert_tiers(&broker);
    let warning = "InvalidArgument; retrying without x-amz-checksum-sha256";
    assert!(eventually(|| broker.log().contains(warning)));
    bucket.set_behavior(Behavior::Healthy);
    assert_tiers(&broker);
}

#[test]
fn the_prefix_is_used_verbatim() {
    for prefix in ["", "a//b-"] {
        let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
        let setting = format!("thalweg.tiered.s3.prefix={prefix}");
        let broker = start_with(&dir, &bucket, &[&setting], &KEYS);
        assert_tiers(&broker);
        let expected = format!("{prefix}{TOPIC}-");
        assert!(bucket.all().iter().all(|key| key.starts_with(&expected)));
        let mut client = broker.connect();
        assert_eq!(
            client.set_config(2, TOPIC, "remote.log.delete.on.disable", "true"),
            0
        );
        assert_eq!(
            client.set_config(2, TOPIC, "remote.storage.enable", "false"),
            0
        );
        assert!(eventually(|| bucket.all().is_empty()), "{:?}", bucket.all());
    }
}

#[test]
fn large_segment_uses_multipart_upload_and_failures_are_aborted() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    bucket.set_behavior(Behavior::Full);
    let broker = start(&dir, &bucket);
    let mut client = broker.connect();
    let configs = [SMALL[0], SMALL[2], ("segment.bytes", "9500000")];
    assert_eq!(create(&mut client, &configs), 0);
    let records: Vec<_> = (0..10_u8)
        .map(|at| (i64::from(at), vec![at; 1_000_000]))
        .collect();
    for (offset, value) in records.clone() {
        assert_eq!(
            client.produce(TOPIC, 0, batch(&[value], None)).unwrap(),
            (0, offset)
        );
    }

    assert!(eventually(|| broker.log().contains("SlowDown")));
    bucket.set_behavior(Behavior::Healthy);
    assert!(eventually(|| offset_at(&mut client, EARLIEST_LOCAL) >= 9));
    assert!(client.read_all(TOPIC, 0).unwrap() == records);
    assert_eq!(bucket.open_uploads(), 0);
}

#[test]
fn an_unused_bucket_costs_no_thread_and_no_request() {
    let (dir, bucket) = (TempDir::new().unwrap(), Bucket::start());
    let broker = start(&dir, &bucket);
    broker.connect().create_topic(TOPIC).unwrap();
    fill(&mut broker.connect(), 0, 48);
    for task in fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap() {
        let name = fs::read_to_string(task.unwrap().path().join("comm"));
        assert!(!name.unwrap_or_default().starts_with("tiered"));
    }
    assert_eq!(bucket.requests(), 0);
}
