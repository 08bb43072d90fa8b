//! `thalweg start --temporary`.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::eventually;
use crate::platforms::PLATFORMS;

const PROGRAM: &str = env!("CARGO_BIN_EXE_thalweg");

/// A shell in a process group of its own, with its own directory for temporary files.
struct Run {
    shell: Child,
    home: TempDir,
}

impl Run {
    /// `$0` in the line is the program.
    fn new(platform: &str, line: &str) -> Self {
        let home = TempDir::with_prefix("a test é ").unwrap();
        let mut shell = Command::new("sh");
        shell
            .args(["-c", line, PROGRAM])
            .current_dir(&home)
            .process_group(0);
        shell
            .env("TMPDIR", home.path())
            .env("THALWEG_PLATFORM", platform);
        // This is meant for another broker.
        shell.env("KAFKA_LOG_DIRS", "elsewhere");
        shell.stdout(Stdio::piped()).stderr(Stdio::piped());
        // The cluster must outlive the thread that has started it.
        let shell = std::thread::spawn(move || shell.spawn().unwrap())
            .join()
            .unwrap();
        Self { shell, home }
    }

    fn start(options: &str) -> Self {
        Self::new(
            "linux",
            &format!(r#"exec "$0" start --temporary {options}"#),
        )
    }

    fn addresses(&mut self) -> Value {
        let mut lines = BufReader::new(self.shell.stdout.take().unwrap()).lines();
        let line = lines
            .next()
            .unwrap_or_else(|| panic!("{}", self.errors()))
            .unwrap();
        assert!(
            line.starts_with(r#"{"bootstrap_servers":"127.0.0.1:"#),
            "{line}"
        );
        serde_json::from_str(&line).unwrap()
    }

    fn errors(&mut self) -> String {
        std::io::read_to_string(self.shell.stderr.take().unwrap()).unwrap()
    }

    /// Whether no file is left in the directory, and no process runs in it.
    fn is_clean(&self) -> bool {
        let home = self.home.path().canonicalize().unwrap();
        let processes = fs::read_dir("/proc").unwrap().flatten();
        let mut directories = processes.filter_map(|it| fs::read_link(it.path().join("cwd")).ok());
        directories.all(|it| it != home) && fs::read_dir(&home).unwrap().next().is_none()
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let _exited = self.shell.kill().and_then(|()| self.shell.wait());
    }
}

fn client(cluster: &Value, line: &str) -> Option<String> {
    let mut command = Command::new(PROGRAM);
    command
        .args(line.split(' '))
        .args(["-b", cluster["bootstrap_servers"].as_str().unwrap()]);
    let output = command.stderr(Stdio::inherit()).output().unwrap();
    output
        .status
        .success()
        .then(|| String::from_utf8(output.stdout).unwrap())
}

#[test]
fn nothing_remains_however_it_ends() {
    let (itself, parent) = (
        r#"exec "$0" start --temporary"#,
        r#""$0" --temporary & wait"#,
    );
    for platform in PLATFORMS {
        for (line, signal, is_for_group) in [
            (itself, Signal::TERM, false),
            (itself, Signal::KILL, false),
            (parent, Signal::KILL, false),
            (parent, Signal::KILL, true),
        ] {
            let mut run = Run::new(platform, line);
            client(&run.addresses(), "produce t --value 1").unwrap();
            assert!(!run.is_clean());
            let kill = if is_for_group {
                kill_process_group
            } else {
                kill_process
            };
            kill(Pid::from_child(&run.shell), signal).unwrap();
            if signal == Signal::TERM {
                assert!(run.shell.wait().unwrap().success() && run.is_clean());
            }
            assert!(
                eventually(|| run.is_clean()),
                "{platform}, {line}, {signal:?}"
            );
        }
    }
}

#[test]
fn it_ends_if_nobody_reads_its_addresses() {
    let mut run = Run::new(
        "linux",
        r#"while [ ! -e go ]; do sleep 0.1; done; rm go; "$0" --temporary"#,
    );
    drop(run.shell.stdout.take());
    fs::write(run.home.path().join("go"), "").unwrap();
    assert!(eventually(|| run.is_clean()));
}

#[test]
fn three_nodes_replicate_at_once_and_outlast_one() {
    let mut run = Run::start("--nodes 3 --fluvio");
    let cluster = run.addresses();
    client(&cluster, "topic create t --replicas 3").unwrap();
    client(&cluster, "produce t --value kept").unwrap();
    for node in cluster["nodes"].as_array().unwrap() {
        for listener in ["address", "http_url", "fluvio"] {
            TcpStream::connect(
                node[listener]
                    .as_str()
                    .unwrap()
                    .trim_start_matches("http://"),
            )
            .unwrap();
        }
    }
    let first = cluster["nodes"][0]["pid"]
        .as_i64()
        .unwrap()
        .try_into()
        .unwrap();
    kill_process(Pid::from_raw(first).unwrap(), Signal::KILL).unwrap();
    assert_eq!(
        client(&cluster, "consume t --group g --from-beginning -n 1").unwrap(),
        "kept\n"
    );
}

#[test]
fn overrides_win_over_its_defaults() {
    let key = "group.initial.rebalance.delay.ms";
    for (options, expected) in [(String::new(), "0"), (format!("--override {key}=7"), "7")] {
        let mut run = Run::start(&options);
        let row = client(
            &run.addresses(),
            &format!("config get broker 1 {key} -o json"),
        )
        .unwrap();
        assert!(row.contains(&format!(r#""{expected}""#)), "{row}");
    }
}

#[test]
fn a_failed_start_names_its_cause_and_leaves_nothing() {
    for (options, cause) in [
        ("--override num.partitions=many", "num.partitions"),
        ("--override log.dirs=mine", "chooses log.dirs itself"),
        ("--data mine", "cannot be used with"),
        ("--nodes 0", "1..=9"),
    ] {
        let mut run = Run::start(options);
        let errors = run.errors();
        assert!(errors.contains(cause), "{errors}");
        assert!(!run.shell.wait().unwrap().success() && run.is_clean());
    }
}
