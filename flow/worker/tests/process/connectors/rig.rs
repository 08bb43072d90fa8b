//! A broker with connector files, the servers of other systems, and random kills of all of them.

use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::broker::{Broker, text};
use crate::harness::{Process, Workspace, free_port, wait_until};

/// The value of the secret `PASSWORD`.
pub(crate) const PASSWORD: &str = "hunter2-very-secret";
pub(crate) const DEAD_LETTERS: &str = ", dead-letter-topic: dead";
/// The worker's cache, which outlasts the test.
pub(super) const CACHE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/connectors");

/// What `scripts/setup.sh` has installed.
pub(crate) fn installed(path: &str) -> PathBuf {
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap()).join(".cache");
    let caches = std::env::var_os("XDG_CACHE_HOME").map_or_else(home, PathBuf::from);
    caches.join("thalweg").join(path)
}

/// Runs a program to its end, and returns its output without the last line end.
#[track_caller]
pub(crate) fn output(command: &mut Command) -> String {
    Process::spawn(command).succeeds().trim_end().to_owned()
}

pub(crate) fn duckdb(workspace: &Workspace, file: &str, query: &str) -> Command {
    let mut command = Command::new(installed("duckdb/bin/duckdb"));
    command
        .current_dir(workspace.path(""))
        .args(["-list", "-noheader", file, query]);
    command
}

/// Another system's server, with a directory of its own.
pub(crate) struct Server {
    pub(crate) port: u16,
    pub(crate) directory: Workspace,
    script: String,
    /// How it is killed.
    signal: &'static str,
    process: Option<Process>,
}

impl Server {
    /// `script` is for the shell, with the port in `$PORT`.
    pub(crate) fn start(script: &str, signal: &'static str) -> Self {
        let mut server = Self {
            port: free_port(),
            directory: Workspace::new(""),
            script: script.to_owned(),
            signal,
            process: None,
        };
        server.restart();
        server
    }

    pub(crate) fn kill(&mut self) {
        if let Some(mut process) = self.process.take()
            && process.is_running()
        {
            process.signal(self.signal);
            process.exit_code();
        }
    }

    pub(crate) fn restart(&mut self) {
        self.kill();
        let mut command = Command::new("sh");
        command.args(["-c", &format!("PATH=$PATH:/usr/sbin; {}", self.script)]);
        command
            .env("PORT", self.port.to_string())
            .current_dir(self.directory.path(""));
        let mut process = Process::spawn(&mut command);
        wait_until("the server listens", || {
            assert!(
                process.is_running(),
                "`{}` has ended; scripts/setup.sh installs the servers of the tests",
                self.script
            );
            TcpStream::connect(("127.0.0.1", self.port)).is_ok()
        });
        self.process = Some(process);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.process
                .iter()
                .for_each(|p| eprintln!("{}", p.stderr()));
        }
        self.kill();
    }
}

/// A system that is fed and killed while connectors run.
pub(crate) trait Counterpart {
    /// Adds input, and may return before it is read.
    fn feed(&mut self, rig: &Rig, round: usize);
    /// Grows as input arrives at its destination.
    fn progress(&mut self, rig: &Rig) -> usize;
    /// Kills it and starts it again.
    fn crash(&mut self);
}

pub(crate) struct Rig {
    pub(crate) broker: Broker,
    pub(crate) workspace: Workspace,
}

impl Rig {
    pub(crate) fn new() -> Self {
        Self {
            broker: Broker::start(),
            workspace: Workspace::new(""),
        }
    }

    /// Writes `NAME.yaml`, given its type and topic. `meta` has further keys, each after a comma.
    pub(crate) fn file(&self, name: &str, [kind, topic]: [&str; 2], meta: &str, sections: &str) {
        let shared = "secrets: [{name: PASSWORD}], consumer: {offset: {start: beginning}}";
        let meta = format!("meta: {{name: {name}, type: {kind}, topic: {topic}, {shared}{meta}}}");
        self.workspace
            .write(&format!("{name}.yaml"), format!("{meta}\n{sections}\n"));
    }

    pub(crate) fn flow(&self, arguments: &str) -> Process {
        let mut command = self.workspace.command(arguments);
        command
            .env("PATH", std::env::var_os("PATH").unwrap())
            .env("THALWEG_FLOW_CACHE", CACHE)
            .env("THALWEG_BOOTSTRAP", &self.broker.address)
            .env(
                "THALWEG_DUCKDB_LIBRARY",
                installed("duckdb/lib/libduckdb.so"),
            )
            .env("THALWEG_SECRET_PASSWORD", PASSWORD);
        // That build of DuckDB needs a newer C++ library than Debian has. Only its own tests need
        // it.
        let library = installed("duckdb/lib/libstdc++.so.6");
        if library.exists() {
            command.env("LD_PRELOAD", library);
        }
        Process::spawn(&mut command)
    }

    /// Runs the connector of this name, or a SQL file.
    pub(crate) fn spawn(&self, name: &str) -> Process {
        let extension = if name.ends_with(".sql") { "" } else { ".yaml" };
        self.flow(&format!("run {name}{extension}"))
    }

    /// Runs a connector, and waits until it is connected.
    #[track_caller]
    pub(crate) fn run(&self, name: &str) -> Process {
        let mut process = self.spawn(name);
        let sign = if name.ends_with(".sql") {
            "-changelog"
        } else {
            "connector: connected"
        };
        logs(&mut process, sign);
        process
    }

    /// Runs a sink until it has committed this many offsets.
    #[track_caller]
    pub(crate) fn drain(&self, name: &str, offsets: i64) {
        let mut process = self.spawn(name);
        wait_until("the sink has committed", || {
            assert!(process.is_running());
            self.broker.committed(&format!("thalweg-flow-{name}")) == offsets
        });
        process.stops();
    }

    /// The values of a topic, once there are at least `count`.
    #[track_caller]
    pub(crate) fn values(&self, topic: &str, count: usize) -> Vec<String> {
        wait_until("the records are there", || {
            self.broker.values(topic).len() >= count
        });
        self.broker.values(topic)
    }

    /// The origin and the cause of each dead letter.
    pub(crate) fn dead_letters(&self) -> Vec<String> {
        self.broker.read("dead", |record| {
            let mut headers: Vec<_> = record.headers.map(|header| text(header.value)).collect();
            headers.reverse();
            headers.join(": ")
        })
    }

    /// Runs connectors while they, the broker and the counterpart are killed in random order, at
    /// random moments of their work. Returns them running, and the number of rounds of input.
    pub(crate) fn disturb(
        &mut self,
        names: &[&str],
        other: &mut dyn Counterpart,
    ) -> (Vec<Process>, usize) {
        let kills = std::env::var("FLOW_KILLS").map_or(3, |text| text.parse().unwrap());
        let mut running: Vec<_> = names.iter().map(|name| self.run(name)).collect();
        let mut victims: Vec<_> = (0..kills).map(|round| round % 3).collect();
        fastrand::shuffle(&mut victims);
        for (round, victim) in victims.into_iter().enumerate() {
            let before = other.progress(self);
            other.feed(self, round * 2);
            wait_until("the connectors make progress", || {
                assert!(running.iter_mut().all(Process::is_running));
                other.progress(self) != before
            });
            other.feed(self, round * 2 + 1);
            std::thread::sleep(Duration::from_millis(fastrand::u64(..40)));
            match victim {
                0 => {
                    running.clear();
                    self.workspace.wipe_state();
                    running.extend(names.iter().map(|name| self.run(name)));
                }
                1 => self.broker.restart(),
                _ => other.crash(),
            }
        }
        (running, kills * 2)
    }
}

#[track_caller]
pub(crate) fn logs(process: &mut Process, text: &str) {
    wait_until(&format!("the process logs '{text}'"), || {
        let is_running = process.is_running();
        process.stderr().contains(text) || !is_running
    });
    let log = process.stderr();
    assert!(
        log.contains(text) && !log.contains(PASSWORD),
        "expected: {text}"
    );
}

pub(crate) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut encoder, bytes).unwrap();
    encoder.finish().unwrap()
}

/// The values `{"n":…}` of a round of input.
pub(crate) fn numbered(round: usize, size: usize) -> Vec<String> {
    let numbers = round * size..(round + 1) * size;
    numbers.map(|n| format!("{{\"n\":{n}}}")).collect()
}

/// Writes a round of them to the topic `in`.
pub(crate) fn produce(broker: &Broker, round: usize, size: usize) {
    let values = numbered(round, size);
    broker.produce("in", &values.iter().map(String::as_str).collect::<Vec<_>>());
}

/// A transform that inserts the number at `key` into the column `n` of the table `numbers`.
pub(crate) fn insert_number(key: &str) -> String {
    let column = format!("n: {{json-key: {key}, value: {{type: int, required: true}}}}");
    format!(
        "transforms:\n  - {{uses: infinyon/json-sql@0.2.1, with: {{mapping: {{table: numbers, map-columns: {{{column}}}}}}}}}"
    )
}
