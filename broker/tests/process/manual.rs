//! Runs the `sh` blocks of the manual, page by page, with free ports in place of the default ones.

use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};

use crate::harness::{eventually_within, next_port};
use crate::trio_quickstart::three_ports;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn read(page: &str) -> String {
    fs::read_to_string(Path::new(ROOT).join(page)).unwrap()
}

fn pages() -> Vec<String> {
    let names = ["docs", "docs/reference"].into_iter().flat_map(|folder| {
        let entries = fs::read_dir(Path::new(ROOT).join(folder)).unwrap();
        entries.map(move |entry| format!("{folder}/{}", entry.unwrap().file_name().display()))
    });
    names
        .filter(|name| name.ends_with(".md"))
        .chain(["README.md".to_owned()])
        .collect()
}

/// The test `guide` of `thalweg-flow` runs the pages of the guide that need a worker.
fn needs_worker(page: &str, examples: &str) -> bool {
    let is_in_guide = Path::new(page).parent() == Some(Path::new("docs"));
    is_in_guide && (examples.contains("thalweg-flow ") || examples.contains("psql "))
}

fn uses_http(page: &str) -> bool {
    read(page).contains("curl -s localhost:9644")
}

/// The setup commands that a page's examples assume.
fn prelude(page: &str, bucket_port: u16, http_port: u16) -> String {
    let start = |settings: &[&str]| {
        let options: String = settings
            .iter()
            .flat_map(|setting| [" --override ", setting])
            .collect();
        format!("thalweg start{options} >&2 &\nthalweg cluster health --wait >&2\n")
    };

    match page {
        "README.md" | "docs/deploy.md" => String::new(),
        "docs/secure.md" | "docs/reference/security.md" => start(&[
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
        ]),
        "docs/reference/tiered-storage.md" => start(&[
            "remote.log.storage.system.enable=true",
            &format!("thalweg.tiered.s3.endpoint=http://127.0.0.1:{bucket_port}"),
            "thalweg.tiered.s3.bucket=manual",
            "thalweg.tiered.s3.access.key=a",
            "thalweg.tiered.s3.secret.key=b",
        ]),
        page if uses_http(page) => {
            start(&[&format!("thalweg.metrics.listener=127.0.0.1:{http_port}")])
        }
        "docs/troubleshoot.md" => {
            start(&[])
                + "echo 1 | thalweg produce orders\nthalweg consume orders -g g --from-beginning -n 1\nkill $!; wait\n"
        }
        _ => start(&[]),
    }
}

fn run(page: &str, examples: &str) {
    let folder = tempfile::tempdir().unwrap();
    let bucket = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = if examples.contains("thalweg up") {
        three_ports()
    } else {
        next_port()
    };
    let address = format!("127.0.0.1:{port}");
    let http_port = next_port();
    let mut script = prelude(page, bucket.local_addr().unwrap().port(), http_port);

    for line in examples
        .replace("localhost:9092", &address)
        .replace("localhost:9644", &format!("127.0.0.1:{http_port}"))
        .replace("thalweg up", &format!("thalweg up --port {port}"))
        .lines()
    {
        script += &match line.split_once("# prints: ") {
            Some((command, text)) => format!("{command} | grep -F -- '{text}'\n"),
            None => format!("{line}\n"),
        };
    }

    let programs = Path::new(env!("CARGO_BIN_EXE_thalweg")).parent().unwrap();
    let log = folder.path().join("output");
    let output = File::create(&log).unwrap();
    let mut shell = Command::new("bash")
        .args([
            "-exo",
            "pipefail",
            "-c",
            &format!("trap 'kill $(jobs -p) || true; wait' EXIT\n{script}"),
        ])
        .env_clear()
        .env(
            "PATH",
            format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()),
        )
        .env("HOME", folder.path())
        .env("THALWEG_BOOTSTRAP", &address)
        .env("KAFKA_LISTENERS", format!("PLAINTEXT://{address}"))
        .env("KAFKA_THALWEG_METRICS_LISTENER", "0")
        .env("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0")
        .current_dir(&folder)
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(output.try_clone().unwrap())
        .stderr(output)
        .spawn()
        .unwrap();

    if !eventually_within(Duration::from_secs(120), || {
        shell.try_wait().unwrap().is_some()
    }) {
        kill_process_group(Pid::from_child(&shell), Signal::KILL).unwrap();
    }
    assert!(
        shell.wait().unwrap().success(),
        "{page}:\n{}",
        fs::read_to_string(log).unwrap()
    );
}

#[test]
fn the_examples_work() {
    let mut tested = 0;
    for page in pages() {
        let examples: String = read(&page)
            .split("```")
            .filter_map(|block| block.strip_prefix("sh\n"))
            .collect();
        let is_built = (cfg!(feature = "tiered-storage")
            || page != "docs/reference/tiered-storage.md")
            && (cfg!(feature = "http-api") || !uses_http(&page));
        if is_built && !examples.is_empty() && !needs_worker(&page, &examples) {
            run(&page, &examples);
            tested += 1;
        }
    }
    assert!(tested >= 10, "only {tested} pages have examples");
}

#[test]
fn operators_find_their_terms_in_headings() {
    for (term, page) in [
        ("acl", "secure"),
        ("mtls", "reference/security"),
        ("sasl", "reference/security"),
        ("rolling restart", "upgrade"),
        ("reassignment", "reference/cluster"),
        ("consumer lag", "topics"),
        ("backup", "recover"),
    ] {
        let text = read(&format!("docs/{page}.md")).to_lowercase();
        assert!(
            text.lines()
                .any(|line| line.starts_with("## ") && line.contains(term)),
            "{page} has no section on {term}"
        );
    }
}
