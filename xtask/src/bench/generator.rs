//! The load generators: Kafka's own from the jars, and `bench-load` on franz-go.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::kafka::load_tool;
use crate::paths;

/// The figures that a generator reports for one run.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct LoadResult {
    pub(super) records: f64,
    pub(super) bytes: f64,
    pub(super) seconds: f64,
    pub(super) latency_ms: Option<LatencyMs>,
    pub(super) interference: Option<Interference>,
    /// The CPU time of a generator that is still running.
    pub(super) generator_cpu_seconds: Option<f64>,
}

/// Extra figures of a run that measures a producer's latency beside compaction or slow clients.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Interference {
    /// The baseline latency, without the interference.
    pub(super) quiet_ms: LatencyMs,
    /// Bytes that compaction kept.
    pub(super) retained_bytes: Option<f64>,
}

/// Latencies in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct LatencyMs {
    pub(super) p50: f64,
    pub(super) p99: f64,
    pub(super) p999: f64,
}

/// The topic a run works on.
#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) address: SocketAddr,
    pub(super) topic: String,
    pub(super) partitions: u32,
}

/// The compiled load generator.
#[derive(Debug)]
pub(super) struct Generators {
    bench_load: PathBuf,
}

impl Generators {
    /// Builds `bench-load` into the cache folder.
    pub(super) fn build() -> Result<Self> {
        let folder = paths::cache_dir()?.join("bench-load");
        std::fs::create_dir_all(&folder)?;
        let bench_load = folder.join("bench-load");
        let status = Command::new("go")
            .args(["build", "-o"])
            .arg(&bench_load)
            .arg(".")
            .current_dir(paths::workspace_root().join("xtask/bench-load"))
            .status()
            .context("cannot run go (https://go.dev/doc/install)")?;
        ensure!(status.success(), "bench-load does not build");
        Ok(Self { bench_load })
    }

    /// A command of `bench-load`, to be run by the caller.
    pub(super) fn command(&self, name: &str) -> Command {
        let mut command = Command::new(&self.bench_load);
        command.arg(name);
        command
    }

    /// Runs a command of `bench-load`.
    pub(super) fn run_bench_load(
        &self,
        target: &Target,
        command: &str,
        flags: &[String],
    ) -> Result<LoadResult> {
        parse_bench_load(&output(&mut self.command_for(target, command, flags))?)
    }

    /// Starts a command of `bench-load` that has a measured window, and waits until it has
    /// connected.
    pub(super) fn connect(
        &self,
        target: &Target,
        command: &str,
        flags: &[String],
    ) -> Result<ConnectedGenerator> {
        let mut run = self.command_for(target, command, flags);
        let mut child = run.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let stdout = BufReader::new(child.stdout.take().context("no pipe from bench-load")?);
        let mut connected = ConnectedGenerator { child, stdout };
        connected.read_line()?;
        Ok(connected)
    }

    fn command_for(&self, target: &Target, command: &str, flags: &[String]) -> Command {
        let mut run = self.command(command);
        run.args([
            "--brokers",
            &target.address.to_string(),
            "--topic",
            &target.topic,
        ])
        .arg(format!("--partitions={}", target.partitions))
        .args(flags);
        run
    }
}

/// A generator that waits for the start of its measured window.
#[derive(Debug)]
pub(super) struct ConnectedGenerator {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

impl ConnectedGenerator {
    /// Runs the window.
    pub(super) fn run(&mut self) -> Result<LoadResult> {
        self.begin()?;
        self.report()
    }

    /// Starts the window.
    pub(super) fn begin(&mut self) -> Result<()> {
        let input = self.child.stdin.as_mut().context("no pipe to bench-load")?;
        Ok(input.write_all(b"\n")?)
    }

    /// Waits for the end of the window.
    pub(super) fn report(&mut self) -> Result<LoadResult> {
        parse_bench_load(&self.read_line()?)
    }

    /// Lets the generator compare the counts of written, stored and read records.
    pub(super) fn verify(mut self) -> Result<()> {
        // Waiting closes the generator's input, which is its signal.
        ensure!(
            self.child.wait()?.success(),
            "the record counts could not be verified"
        );
        Ok(())
    }

    fn read_line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(self.stdout.read_line(&mut line)? > 0, "bench-load failed");
        Ok(line)
    }
}

impl Drop for ConnectedGenerator {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("cannot end bench-load: {error}");
        }
    }
}

/// Kafka's ProducerPerformance.
pub(super) fn java_produce(target: &Target, records: u64, size: u32) -> Result<LoadResult> {
    let mut run = load_tool("org.apache.kafka.tools.ProducerPerformance")?;
    run.args([
        "--bootstrap-server",
        &target.address.to_string(),
        "--topic",
        &target.topic,
    ])
    .args([
        "--num-records",
        &records.to_string(),
        "--record-size",
        &size.to_string(),
    ])
    .args(["--throughput", "-1", "--command-property", "acks=all"]);
    parse_producer_performance(&output(&mut run)?, f64::from(size))
}

/// Kafka's ConsumerPerformance.
pub(super) fn java_consume(target: &Target, records: u64) -> Result<LoadResult> {
    let mut run = load_tool("org.apache.kafka.tools.ConsumerPerformance")?;
    run.args([
        "--bootstrap-server",
        &target.address.to_string(),
        "--topic",
        &target.topic,
    ])
    .args([
        "--num-records",
        &records.to_string(),
        "--hide-header",
        "--timeout",
        "60000",
    ]);
    parse_consumer_performance(&output(&mut run)?)
}

/// Kafka's EndToEndLatency.
pub(super) fn java_end_to_end(target: &Target, records: u64) -> Result<LoadResult> {
    let mut run = load_tool("org.apache.kafka.tools.EndToEndLatency")?;
    run.args([
        "--bootstrap-server",
        &target.address.to_string(),
        "--topic",
        &target.topic,
    ])
    .args(["--num-records", &records.to_string()])
    .args(["--producer-acks", "all", "--record-size", "100"]);
    parse_end_to_end(&output(&mut run)?, records)
}

/// The standard output of a command that succeeds.
pub(super) fn output(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(
        output.status.success(),
        "{command:?} ended with {}\n{text}{}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(text)
}

fn parse_bench_load(text: &str) -> Result<LoadResult> {
    let report: Value = serde_json::from_str(text.trim()).with_context(|| text.to_owned())?;
    let number = |value: &Value| value.as_f64().context("a number is missing");
    let percentiles = |latency: &Value| -> Result<Option<LatencyMs>> {
        if latency.is_null() {
            return Ok(None);
        }
        let ms = |name: &str| number(&latency[name]).map(|micros| micros / 1000.0);
        Ok(Some(LatencyMs {
            p50: ms("p50")?,
            p99: ms("p99")?,
            p999: ms("p999")?,
        }))
    };

    let interference = percentiles(&report["quiet_us"])?.map(|quiet_ms| Interference {
        quiet_ms,
        retained_bytes: report["left"].as_f64(),
    });

    Ok(LoadResult {
        records: number(&report["records"])?,
        bytes: number(&report["bytes"])?,
        seconds: number(&report["seconds"])?,
        latency_ms: percentiles(&report["latency_us"])?,
        interference,
        generator_cpu_seconds: report["cpu_seconds"].as_f64(),
    })
}

/// Parses the last line of the form
/// `500000 records sent, 59213.6 records/sec (57.83 MB/sec), …, 285 ms 50th, …`.
fn parse_producer_performance(text: &str, size: f64) -> Result<LoadResult> {
    let line = text
        .lines()
        .rfind(|line| line.contains(" 99.9th"))
        .with_context(|| text.to_owned())?;
    let words: Vec<&str> = line.split_whitespace().collect();
    let number_before = |name: &str, back: usize| -> Result<f64> {
        let at = words
            .iter()
            .position(|word| word.trim_matches([',', '.']) == name);
        let at = at
            .and_then(|at| at.checked_sub(back))
            .with_context(|| line.to_owned())?;
        words[at].parse().with_context(|| line.to_owned())
    };

    let (records, rate) = (
        number_before("records", 1)?,
        number_before("records/sec", 1)?,
    );
    let latency_ms = LatencyMs {
        p50: number_before("50th", 2)?,
        p99: number_before("99th", 2)?,
        p999: number_before("99.9th", 2)?,
    };

    Ok(LoadResult {
        records,
        bytes: records * size,
        seconds: records / rate,
        latency_ms: Some(latency_ms),
        interference: None,
        generator_cpu_seconds: None,
    })
}

/// Parses `start, end, MB, MB.sec, records, records.sec, rebalance.ms, fetch.ms, …`. Only the fetch
/// time counts, not the time to join the group.
fn parse_consumer_performance(text: &str) -> Result<LoadResult> {
    let line = text.lines().rfind(|line| line.split(", ").count() >= 10);
    let line = line.with_context(|| text.to_owned())?;
    let field = |index: usize| -> Result<f64> {
        let text = line.split(", ").nth(index).context("a short line")?;
        text.trim().parse().with_context(|| line.to_owned())
    };
    Ok(LoadResult {
        records: field(4)?,
        bytes: field(2)? * 1024.0 * 1024.0,
        seconds: field(7)? / 1000.0,
        latency_ms: None,
        interference: None,
        generator_cpu_seconds: None,
    })
}

/// Parses `Avg latency: 1.7939 ms` and `Percentiles: 50th = 1, 99th = 8, 99.9th = 36`. The average
/// replaces the median, because the percentiles are whole milliseconds.
fn parse_end_to_end(text: &str, records: u64) -> Result<LoadResult> {
    let number = |start: &str| -> Result<f64> {
        let (_, rest) = text.rsplit_once(start).with_context(|| text.to_owned())?;
        let word = rest.split([',', ' ', '\n']).next().unwrap_or(rest);
        word.trim().parse().with_context(|| text.to_owned())
    };

    let average = number("Avg latency: ")?;
    let records = f64::from(u32::try_from(records)?);
    let latency_ms = LatencyMs {
        p50: average,
        p99: number(", 99th = ")?,
        p999: number("99.9th = ")?,
    };

    Ok(LoadResult {
        records,
        bytes: records * 100.0,
        seconds: records * average / 1000.0,
        latency_ms: Some(latency_ms),
        interference: None,
        generator_cpu_seconds: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_producer_summary_is_used() {
        let text = "290111 records sent, 57999.0 records/sec (56.64 MB/sec), 334.9 ms avg latency, \
                    979.0 ms max latency.\n500000 records sent, 50000.0 records/sec (57.83 MB/sec), \
                    316.15 ms avg latency, 979.00 ms max latency, 285 ms 50th, 864 ms 95th, \
                    949 ms 99th, 966 ms 99.9th.\n";
        let load = parse_producer_performance(text, 1024.0).unwrap();
        let latency = LatencyMs {
            p50: 285.0,
            p99: 949.0,
            p999: 966.0,
        };
        let expected = LoadResult {
            records: 5e5,
            bytes: 5.12e8,
            seconds: 10.0,
            latency_ms: Some(latency),
            interference: None,
            generator_cpu_seconds: None,
        };
        assert_eq!(load, expected);
    }

    #[test]
    fn consumer_duration_excludes_the_group_join() {
        let text = "2026-01-01 00:00:00:425, 2026-01-01 00:00:07:450, 488.75, 69.5, 500480, \
                    71242.7, 4908, 2000, 230.8, 236410.0\n";
        let load = parse_consumer_performance(text).unwrap();
        assert!((load.seconds - 2.0).abs() < 1e-9 && (load.records - 500_480.0).abs() < 1e-9);
    }

    #[test]
    fn end_to_end_percentiles_are_read() {
        let text = "0\t80.1\n1000\t0.99\nAvg latency: 1.7939 ms\n\
                    Percentiles: 50th = 1, 99th = 8, 99.9th = 36";
        let latency = parse_end_to_end(text, 2000).unwrap().latency_ms.unwrap();
        assert_eq!(
            latency,
            LatencyMs {
                p50: 1.7939,
                p99: 8.0,
                p999: 36.0
            }
        );
    }

    #[test]
    fn bench_load_report_may_include_latencies() {
        let text = r#"{"records":2,"bytes":2048,"seconds":1.5,
            "latency_us":{"p50":1500,"p90":1600,"p99":2000,"p999":3000,"max":4000}}"#;
        let load = parse_bench_load(text).unwrap();
        assert_eq!(
            load.latency_ms.unwrap(),
            LatencyMs {
                p50: 1.5,
                p99: 2.0,
                p999: 3.0
            }
        );
        assert!(parse_bench_load("{}").is_err());
        let text = r#"{"records":2,"bytes":2048,"seconds":1.5,"left":1000,
            "latency_us":{"p50":1500,"p99":2000,"p999":3000},
            "quiet_us":{"p50":500,"p99":1000,"p999":1500}}"#;
        let interference = parse_bench_load(text).unwrap().interference.unwrap();
        assert!(
            (interference.quiet_ms.p99 - 1.0).abs() < 1e-9
                && (interference.retained_bytes.unwrap() - 1000.0).abs() < 1e-9
        );
    }
}
