//! The file of a recording, in JSON lines: a header, one line per request with its response, and
//! their count.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use thalweg_text::encoding::without_mark;

use crate::batches::Summary;

const FORMAT: &str = "thalweg-recording";
const VERSION: u64 = 1;

/// A replay holds the recording in memory.
pub(crate) const BYTES_MAX: usize = 1 << 30;

/// The broker settings that a replay copies from the source, because responses depend on them.
pub(crate) const SETTINGS: [&str; 9] = [
    "auto.create.topics.enable",
    "group.initial.rebalance.delay.ms",
    "group.max.session.timeout.ms",
    "group.min.session.timeout.ms",
    "log.cleanup.policy",
    "log.message.timestamp.type",
    "message.max.bytes",
    "num.partitions",
    "transaction.max.timeout.ms",
];

/// The cluster when the recording began.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) cluster_id: String,
    pub(crate) settings: BTreeMap<String, String>,
    pub(crate) topics: BTreeMap<String, Topic>,
    pub(crate) groups: BTreeSet<String>,
}

/// A topic that existed before the recording.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub(crate) id: String,
    pub(crate) partitions: i32,
    pub(crate) configs: BTreeMap<String, String>,
    /// The partitions whose end offset was not 0.
    pub(crate) written: Vec<i64>,
}

/// A request and its response. Both are null where only the API is recorded.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Exchange {
    pub(crate) connection: u64,
    pub(crate) client_id: String,
    pub(crate) api: String,
    pub(crate) version: i16,
    pub(crate) sent_us: u64,
    pub(crate) answered_us: u64,
    pub(crate) request: Box<RawValue>,
    /// For a Fetch request, this is a list of [`Fetched`].
    pub(crate) response: Box<RawValue>,
}

impl Exchange {
    /// The request and the response.
    pub(crate) fn bodies(&self) -> Result<(Value, Value)> {
        let parse = |raw: &RawValue| serde_json::from_str(raw.get());
        Ok((parse(&self.request)?, parse(&self.response)?))
    }
}

/// The batches that a fetch returned from one partition.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Fetched {
    /// Its name, or its id in newer versions.
    pub(crate) topic: String,
    pub(crate) partition: i64,
    pub(crate) batches: Vec<Summary>,
}

#[derive(Serialize, Deserialize)]
struct Header<S> {
    format: String,
    version: u64,
    start: S,
}

#[derive(Serialize, Deserialize)]
struct Trailer {
    requests: usize,
}

/// Writes a recording.
#[derive(Debug)]
pub(crate) struct Writer {
    file: BufWriter<File>,
    requests: usize,
    bytes: usize,
}

impl Writer {
    /// Creates a file that only its owner can read.
    pub(crate) fn create(path: &Path, start: &Start) -> Result<Self> {
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        let mut writer = Self {
            file: BufWriter::new(file),
            requests: 0,
            bytes: 0,
        };
        writer.line(&Header {
            format: FORMAT.to_owned(),
            version: VERSION,
            start,
        })?;
        Ok(writer)
    }

    fn line(&mut self, value: &impl Serialize) -> Result<()> {
        let line = serde_json::to_string(value)?;
        self.bytes += line.len() + 1;
        Ok(writeln!(self.file, "{line}")?)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    pub(crate) fn add(&mut self, exchange: &Exchange) -> Result<()> {
        self.requests += 1;
        self.line(exchange)
    }

    /// Completes the file, and returns the number of requests.
    pub(crate) fn finish(mut self) -> Result<usize> {
        let requests = self.requests;
        self.line(&Trailer { requests })?;
        self.file.into_inner()?.sync_all()?;
        Ok(requests)
    }
}

/// Reads a complete recording.
pub(crate) fn read(input: impl Read) -> Result<(Start, Vec<Exchange>)> {
    const TRUNCATED: &str =
        "it is truncated; end a recording with Ctrl-C or SIGTERM, and copy all of it";
    let mut input = BufReader::new(input.take(2 * BYTES_MAX as u64));
    let first = input.fill_buf()?;
    let text = without_mark(first);
    ensure!(
        text.starts_with(b"{") && String::from_utf8_lossy(text).contains(&format!("\"{FORMAT}\"")),
        "it is not a recording of `thalweg compat record`, which writes uncompressed JSON lines in UTF-8"
    );

    let mark = first.len() - text.len();
    input.consume(mark);
    let lines = input.split(b'\n');
    let mut lines =
        lines.filter(|line| !line.as_ref().is_ok_and(|line| line.trim_ascii().is_empty()));
    let header: Header<Value> = match serde_json::from_slice(&lines.next().context(TRUNCATED)??) {
        Ok(header) => header,
        Err(cause) if cause.is_eof() => bail!(TRUNCATED),
        Err(cause) => bail!("line 1 is damaged: {cause}"),
    };
    ensure!(
        header.version == VERSION,
        "it has format version {}, and this program reads version {VERSION}",
        header.version
    );

    let start = serde_json::from_value(header.start).context("line 1 is damaged")?;
    let mut exchanges = Vec::new();
    for line in lines {
        let line = line?;
        let cause = match serde_json::from_slice(&line) {
            Ok(exchange) => {
                exchanges.push(exchange);
                continue;
            }
            Err(cause) if cause.is_eof() => break,
            Err(cause) => cause,
        };

        let found = exchanges.len();
        let Ok(Trailer { requests }) = serde_json::from_slice(&line) else {
            bail!("line {} is damaged: {cause}", found + 2);
        };
        ensure!(found == requests, "it holds {found} of {requests} requests");
        return Ok((start, exchanges));
    }

    bail!(TRUNCATED)
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPLETE: &str = r#"{"format":"thalweg-recording","version":1,"start":{"cluster_id":"c","settings":{},"topics":{},"groups":[]}}
{"connection":0,"client_id":"a","api":"Heartbeat","version":4,"sent_us":1,"answered_us":2,"request":{},"response":null}
{"requests":1}"#;

    fn refusal(text: &str) -> String {
        read(text.as_bytes()).unwrap_err().to_string()
    }

    #[test]
    fn version_1_is_read_with_or_without_bom_and_crlf() {
        let saved = format!("\u{feff}{}\r\n", COMPLETE.replace('\n', "\r\n"));
        for text in [COMPLETE, &saved] {
            assert_eq!(read(text.as_bytes()).unwrap().1.len(), 1);
        }
    }

    #[test]
    fn every_truncation_is_refused() {
        for end in 0..COMPLETE.len() {
            let cause = if end < 29 {
                "not a recording"
            } else {
                "truncated"
            };
            assert!(refusal(&COMPLETE[..end]).contains(cause), "{end}");
        }
    }

    #[test]
    fn foreign_newer_and_damaged_files_are_refused() {
        for (from, to, cause) in [
            ("thalweg", "other", "not a recording"),
            ("\"version\":1", "\"version\":2", "format version 2"),
            ("\n", "\r", "line 1 is damaged"),
            ("\"api\"", "\"ipa\"", "line 2 is damaged"),
            ("\"requests\":1", "\"requests\":2", "1 of 2 requests"),
        ] {
            assert!(refusal(&COMPLETE.replace(from, to)).contains(cause), "{to}");
        }
    }
}
