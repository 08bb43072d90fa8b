//! A source or sink of the user's own: a program that exchanges lines of JSON on its standard input
//! and output.

use std::process::Stdio;
use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::sink::{Batch, Batching, Sink, Writer};
use flow_connector_api::source::{Chunk, Output, Positions, Source};
use flow_connector_api::source_host::Host;
use flow_connector_api::values::Span;
use flow_connector_api::{Context, Endpoint, Error, RECORD_BYTES_MAX, Record, Result};
use flow_transforms::json;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};

/// The exit code with which a program asks not to be started again.
const EXIT_FAILED: i32 = 2;
const POSITION: &str = "program";
/// The rest of the environment may hold the secrets of other jobs.
const INHERITED: [&str; 6] = ["PATH", "HOME", "LANG", "TZ", "TMPDIR", "SSL_CERT_FILE"];

/// The section `program` of a `program-source` or `program-sink`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Program {
    command: Vec<String>,
    #[serde(default)]
    config: Value,
    timeout: Option<Span>,
}

/// A line from a source.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Emitted<'a> {
    key: Option<String>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    timestamp: Option<i64>,
    position: Option<Value>,
}

/// A sink's response to a batch.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Outcome {
    rejected: Option<String>,
}

/// The running program, with its pipes.
struct Process<'a> {
    context: &'a Context,
    child: Child,
    _watchdog: Option<Child>,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
    stderr: BufReader<ChildStderr>,
    timeout: Duration,
}

/// Appends to `line` up to a line end or the limit. Cancel safe.
async fn read_line(from: impl AsyncBufReadExt + Unpin, line: &mut Vec<u8>) -> bool {
    let mut limited = from.take(RECORD_BYTES_MAX.saturating_sub(line.len()) as u64);
    limited.read_until(b'\n', line).await.is_ok() && !line.is_empty()
}

/// Starts a shell in a new process group, which it kills when its input ends. That happens when it
/// is dropped, and also when the worker is killed. Returns `None` on a system without a shell.
fn start_watchdog() -> Option<Child> {
    Command::new("/bin/sh")
        .args(["-c", "read line; kill -s KILL 0"])
        .env_clear()
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()
        .ok()
}

impl Process<'_> {
    async fn send(&mut self, message: &Value) {
        // A program that has exited is reported when its output ends.
        let _ = self
            .stdin
            .write_all(format!("{message}\n").as_bytes())
            .await;
    }

    /// The next line of output, or none after a successful exit. Meanwhile, standard error goes to
    /// the log.
    async fn receive(&mut self) -> Result<Option<Vec<u8>>> {
        let (mut line, mut message) = (Vec::new(), Vec::new());
        let log = |message: &mut Vec<u8>| {
            let text = String::from_utf8_lossy(&std::mem::take(message)).into_owned();
            self.context.log(text.trim_end());
        };
        loop {
            tokio::select! {
                biased;
                true = read_line(&mut self.stderr, &mut message) => log(&mut message),
                _ = read_line(&mut self.stdout, &mut line) => break,
            }
        }
        if line.len() >= RECORD_BYTES_MAX {
            return Err("the program wrote a line of more than 16 MiB".into());
        } else if line.ends_with(b"\n") {
            return Ok(Some(line));
        }
        while read_line(&mut self.stderr, &mut message).await {
            log(&mut message);
        }
        let status = self.child.wait().await;
        let status = status.map_err(Error::unavailable("cannot wait for the program"))?;
        let message = format!("the program ended with {status}");
        match status.code() {
            Some(0) if line.is_empty() => Ok(None),
            Some(0) => Err("the program's last line has no line end".into()),
            Some(EXIT_FAILED) => Err(Error::Failed(message)),
            _ => Err(Error::Unavailable(message)),
        }
    }
}

impl Program {
    async fn start<'a>(
        &self,
        context: &'a Context,
        position: Option<&Value>,
    ) -> Result<Process<'a>> {
        let inherited = INHERITED.map(|name| Some((name, std::env::var_os(name)?)));
        let watchdog = start_watchdog();
        let group = watchdog.as_ref().and_then(Child::id).unwrap_or(0);
        let mut child = Command::new(&self.command[0])
            .args(&self.command[1..])
            .current_dir(&context.directory)
            .env_clear()
            .envs(inherited.into_iter().flatten())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Ctrl-C is for the worker, which commits first.
            .process_group(group.cast_signed())
            .kill_on_drop(true)
            .spawn()
            .map_err(|cause| format!("cannot start '{}': {cause}", self.command[0]))?;
        let mut config = self.config.clone();
        context.secrets.substitute_all(&mut config)?;
        let mut process = Process {
            context,
            stdin: child.stdin.take().expect("it is piped"),
            stdout: BufReader::new(child.stdout.take().expect("it is piped")),
            stderr: BufReader::new(child.stderr.take().expect("it is piped")),
            child,
            _watchdog: watchdog,
            timeout: Span::or_seconds(self.timeout, 300),
        };
        process
            .send(&json!({"config": config, "position": position}))
            .await;
        Ok(process)
    }
}

fn parse_line<'a, T: Deserialize<'a>>(line: &'a [u8]) -> Result<T, String> {
    serde_json::from_slice(line).map_err(|cause| {
        format!(
            "the program wrote an invalid line: {cause}; its own messages belong on standard error"
        )
    })
}

impl Endpoint for Program {
    fn guarantee(&self) -> &'static str {
        "a source that resumes at its position: exactly once; a sink: at least once"
    }

    fn check(&self) -> Result<(), String> {
        let empty = "`command` must list the program and its arguments";
        self.command.first().map(drop).ok_or(empty.to_owned())
    }

    fn runs_program(&self) -> bool {
        true
    }
}

#[async_trait(?Send)]
impl Source for Program {
    async fn read(
        &self,
        _: &dyn Host,
        context: &Context,
        positions: Positions,
        output: &Output,
    ) -> Result<()> {
        let mut process = self.start(context, positions.get(POSITION)).await?;
        output.set_connected();
        while let Some(line) = process.receive().await? {
            let emitted: Emitted<'_> = parse_line(&line)?;
            let value = emitted.value.map(json::scalar).transpose()?.flatten();
            let record = Record {
                key: emitted.key.map(String::into_bytes),
                value: value.map(|text| text.as_bytes().to_vec()),
                timestamp: emitted.timestamp,
                ..Record::default()
            };
            let has_record = record.key.is_some() || record.value.is_some();
            let records = Vec::from_iter(has_record.then_some(record));
            let mut chunk = Chunk::new("a record of the program", records);
            if let Some(position) = emitted.position {
                chunk = chunk.at(POSITION, position);
            }
            output.send(chunk).await;
        }
        Ok(())
    }
}

#[async_trait(?Send)]
impl Sink for Program {
    async fn open<'a>(&'a self, context: &'a Context) -> Result<Box<dyn Writer + 'a>> {
        Ok(Box::new(self.start(context, None).await?))
    }

    fn batching(&self) -> Batching {
        Batching::at_once(500)
    }
}

fn text(field: &Option<Vec<u8>>) -> Result<Option<&str>, String> {
    let text = field.as_deref().map(str::from_utf8).transpose();
    text.map_err(|_| "a program takes only keys and values in UTF-8".to_owned())
}

#[async_trait(?Send)]
impl Writer for Process<'_> {
    fn check(&self, record: &Record) -> Result<(), String> {
        text(&record.key).and(text(&record.value)).map(drop)
    }

    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        let mut records = Vec::new();
        for record in batch.records {
            records.push(json!({
                "key": text(&record.key)?,
                "value": text(&record.value)?,
                "timestamp": record.timestamp,
                "partition": batch.partition,
                "offset": record.offset,
            }));
        }
        let line = tokio::time::timeout(self.timeout, async {
            self.send(&json!({"records": records})).await;
            self.receive().await
        });
        let line = line
            .await
            .map_err(Error::unavailable("no response from the program"))??;
        let line = line.ok_or("the program ended without a response to its batch")?;
        let Outcome { rejected } = parse_line(&line)?;
        rejected.map_or(Ok(()), |cause| Err(Error::Rejected(cause)))
    }
}
