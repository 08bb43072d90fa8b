//! `kafka-console-producer`.

use std::io::{BufRead, IsTerminal, Write, stderr, stdin};

use thalweg_model::compression::Compression;
use tokio::sync::mpsc;

use super::exception::{JavaException, log_line};
use super::options::{OptionSpec, flag, optional, value};
use super::properties;
use super::tool::ToolContext;
use crate::client::Acks;
use crate::commands::produce::{SendOptions, Sender};
use crate::limits::{BATCH_BYTES_MAX, LINES_AHEAD_MAX};
use crate::record::Draft;

pub(super) const OPTIONS: &[OptionSpec] = &[
    value("broker-list"),
    value("topic"),
    optional("compression-codec"),
    value("property"),
    value("reader-property"),
    value("reader-config"),
    value("line-reader"),
    value("producer-property"),
    value("command-property"),
    value("producer.config"),
    value("request-required-acks"),
    value("request-timeout-ms"),
    value("batch-size"),
    value("message-send-max-retries"),
    value("retry-backoff-ms"),
    value("timeout"),
    value("metadata-expiry-ms"),
    value("max-block-ms"),
    value("max-memory-bytes"),
    value("max-partition-memory-bytes"),
    value("socket-buffer-size"),
    flag("sync"),
];

/// Parses lines into records, like Kafka's `LineMessageReader`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LineReader {
    key: Option<String>,
    headers: Option<String>,
    header_separator: String,
    header_key_separator: String,
    null: Option<String>,
    ignores_errors: bool,
}

impl LineReader {
    fn new(pairs: &[(String, String)]) -> Self {
        let text = |key: &str, default: &str| {
            let found = properties::last(pairs, key).unwrap_or(default);
            found.replace("\\t", "\t")
        };
        let is = |key: &str| text(key, "false").eq_ignore_ascii_case("true");
        Self {
            key: is("parse.key").then(|| text("key.separator", "\t")),
            headers: is("parse.headers").then(|| text("headers.delimiter", "\t")),
            header_separator: text("headers.separator", ","),
            header_key_separator: text("headers.key.separator", ":"),
            null: properties::last(pairs, "null.marker").map(str::to_owned),
            ignores_errors: is("ignore.error"),
        }
    }

    /// Parses headers, key and value, in this order.
    fn read(&self, number: usize, line: impl AsRef<[u8]>) -> Result<Draft, String> {
        let mut rest = line.as_ref();
        let mut headers = Vec::new();
        if let Some(delimiter) = &self.headers {
            let found = self.part(rest, delimiter, "headers delimiter", number)?;
            if let Some((text, after)) = found {
                headers = self.headers(text, number)?;
                rest = after;
            }
        }
        let mut key = None;
        if let Some(separator) = &self.key
            && let Some((text, after)) = self.part(rest, separator, "key separator", number)?
        {
            key = self.bytes(text);
            rest = after;
        }
        Ok(Draft {
            key,
            value: self.bytes(rest),
            headers,
            timestamp: None,
            is_copy: false,
            schemas: [None, None],
        })
    }

    fn part<'l>(
        &self,
        line: &'l [u8],
        end: &str,
        separator_name: &str,
        number: usize,
    ) -> Result<Option<Halves<'l>>, String> {
        match split_once(line, end) {
            Some(parts) => Ok(Some(parts)),
            None if self.ignores_errors => Ok(None),
            None => Err(format!(
                "No {separator_name} found on line number {number}: '{}'",
                String::from_utf8_lossy(line)
            )),
        }
    }

    fn headers(&self, mut rest: &[u8], number: usize) -> Result<Headers, String> {
        let mut headers = Headers::new();
        while !rest.is_empty() {
            let (header, after) = split_once(rest, &self.header_separator).unwrap_or((rest, &[]));
            rest = after;
            match split_once(header, &self.header_key_separator) {
                Some((name, value)) => headers.push((name.to_vec(), self.bytes(value))),
                None if header.is_empty() => {}
                None if self.ignores_errors => headers.push((header.to_vec(), None)),
                None => {
                    let header = String::from_utf8_lossy(header);
                    return Err(format!(
                        "No header key separator found in pair '{header}' on line number {number}"
                    ));
                }
            }
        }
        Ok(headers)
    }

    fn bytes(&self, text: &[u8]) -> Option<Vec<u8>> {
        let is_null = self.null.as_deref().map(str::as_bytes) == Some(text);
        (!is_null).then(|| text.to_vec())
    }
}

type Halves<'a> = (&'a [u8], &'a [u8]);

/// Splits bytes, so that a line which is not UTF-8 is stored as it is.
fn split_once<'a>(bytes: &'a [u8], separator: &str) -> Option<Halves<'a>> {
    let mut windows = bytes.windows(separator.len().max(1));
    let at = windows.position(|window| window == separator.as_bytes())?;
    Some((&bytes[..at], &bytes[at + separator.len()..]))
}

type Headers = Vec<(Vec<u8>, Option<Vec<u8>>)>;

pub(super) async fn run(context: &mut ToolContext) -> Result<u8, JavaException> {
    let options = &context.options;
    let Some(topic) = options.get("topic") else {
        let text = "Missing required argument \"[topic]\"";
        context.session.out.notice_lines(text);
        return Ok(1);
    };

    let mut producer = Vec::new();
    for file in ["producer.config", "command-config"] {
        if let Some(path) = options.get(file) {
            producer.extend(properties::read(path).map_err(JavaException::illegal_argument)?);
        }
    }
    producer.extend(options.pairs("producer-property"));
    producer.extend(options.pairs("command-property"));
    let mut reader = match options.get("reader-config") {
        Some(path) => properties::read(path).map_err(JavaException::illegal_argument)?,
        None => Vec::new(),
    };
    reader.extend(options.pairs("property"));
    reader.extend(options.pairs("reader-property"));
    let get = |key| properties::last(&producer, key);

    let codec = match options.get("compression-codec") {
        None if options.has("compression-codec") => Some("gzip"),
        codec => codec.or_else(|| get("compression.type")),
    };
    let acks = options.get("request-required-acks").or_else(|| get("acks"));
    let send = SendOptions {
        compression: compression(codec)?,
        acks: match acks {
            None | Some("all" | "-1") => Acks::All,
            Some("1") => Acks::Leader,
            Some("0") => Acks::None,
            Some(other) => {
                return Err(JavaException::illegal_argument(format!(
                    "invalid value for acks: {other}"
                )));
            }
        },
        partition: None,
    };

    let client = &context.session.client;
    let mut sender = Sender::open(client, topic, send).await?;
    let mut lines = read(LineReader::new(&reader));

    let mut drafts = Vec::new();
    let mut code = 0;
    while let Some(first) = lines.recv().await {
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(read) = next {
            match read {
                Ok(draft) => {
                    bytes += draft.byte_len();
                    drafts.push(draft);
                }
                Err(error) => {
                    let class = "org.apache.kafka.tools.ConsoleProducer";
                    let text = format!("org.apache.kafka.common.KafkaException: {error}");
                    context
                        .session
                        .out
                        .notice_lines(log_line("ERROR", &text, class));
                    code = 1;
                }
            }
            next = if bytes < BATCH_BYTES_MAX {
                lines.try_recv().ok()
            } else {
                None
            };
        }
        sender.send(std::mem::take(&mut drafts)).await?;
    }
    Ok(code)
}

fn compression(name: Option<&str>) -> Result<Compression, JavaException> {
    match name {
        None | Some("none") => Ok(Compression::None),
        Some("gzip") => Ok(Compression::Gzip),
        Some("snappy") => Ok(Compression::Snappy),
        Some("lz4") => Ok(Compression::Lz4),
        Some("zstd") => Ok(Compression::Zstd),
        Some(other) => Err(JavaException::illegal_argument(format!(
            "Unknown compression name: {other}"
        ))),
    }
}

/// Reads lines until the first invalid one. It uses a dedicated thread, because standard input only
/// supports blocking reads.
fn read(reader: LineReader) -> mpsc::Receiver<Result<Draft, String>> {
    let (read, lines) = mpsc::channel(LINES_AHEAD_MAX);
    std::thread::spawn(move || {
        let prompts = stdin().is_terminal();
        let prompt = || {
            if prompts {
                // A failure to show the prompt is harmless.
                drop(stderr().write_all(b">"));
            }
        };
        prompt();
        let mut line = Vec::new();
        let mut input = stdin().lock();
        for number in 1.. {
            line.clear();
            match input.read_until(b'\n', &mut line) {
                Ok(0) => return,
                Ok(_) => {}
                Err(error) => {
                    drop(read.blocking_send(Err(error.to_string())));
                    return;
                }
            }
            let text = line.strip_suffix(b"\n").unwrap_or(&line);
            let draft = reader.read(number, text.strip_suffix(b"\r").unwrap_or(text));
            let failed = draft.is_err();
            if read.blocking_send(draft).is_err() || failed {
                return;
            }
            prompt();
        }
    });
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(pairs: &[(&str, &str)]) -> LineReader {
        let pairs = pairs.iter();
        let pairs: Vec<(String, String)> = pairs
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect();
        LineReader::new(&pairs)
    }

    #[test]
    fn a_line_is_headers_key_and_value() {
        let plain = reader(&[]).read(1, "a\tb").unwrap();
        assert_eq!((plain.key, plain.value), (None, Some(b"a\tb".to_vec())));
        let all = reader(&[
            ("parse.key", "true"),
            ("parse.headers", "true"),
            ("null.marker", "NULL"),
        ]);
        let draft = all.read(1, "h1:v1,h2:v2\tkey\tNULL").unwrap();
        assert_eq!(draft.headers.len(), 2);
        assert_eq!((draft.key, draft.value), (Some(b"key".to_vec()), None));
        let latin = all.read(1, b"h:\xe4\t\xf6\t\xfc").unwrap();
        let parts = [latin.headers[0].1.clone(), latin.key, latin.value];
        assert_eq!(parts, [0xe4, 0xf6, 0xfc].map(|byte| Some(vec![byte])));
        let keyed = reader(&[("parse.key", "true"), ("key.separator", ":")]);
        assert_eq!(
            keyed.read(7, "x"),
            Err("No key separator found on line number 7: 'x'".to_owned())
        );
    }
}
