//! `rpk topic produce` and `rpk topic consume`, as options of this program's commands.

use std::borrow::Cow;

use serde::Serialize;
use thalweg_model::batch::Record;

use crate::failure::Failure;
use crate::kafka_tools::options::{OptionSpec, Options, flag, inline, value};
use crate::record::Origin;

pub(super) const CONSUME: &[OptionSpec] = &[
    value("offset"),
    value("o"),
    value("num"),
    value("n"),
    value("format"),
    value("f"),
    value("group"),
    value("g"),
    value("partitions"),
    value("p"),
    flag("read-committed"),
    inline("pretty-print"),
    inline("use-schema-registry"),
];

/// Translates to the arguments of `thalweg produce`. In rpk, headers are `KEY:VALUE`, `%v{json}` is
/// one JSON value, and an empty key means no key.
pub(super) fn produce(arguments: &[String]) -> Vec<String> {
    let mut words = vec!["produce".to_owned(), "--output=rpk".to_owned()];
    let mut previous = "";
    for word in arguments {
        if word.is_empty() && matches!(previous, "-k" | "--key") {
            words.pop();
            previous = "";
            continue;
        } else if word == "--key=" {
            continue;
        }
        let is_header = matches!(previous, "-H" | "--header") || word.starts_with("--header=");
        let is_format = matches!(previous, "-f" | "--format") || word.starts_with("--format=");
        let pair = word.trim_start_matches("--header=");
        words.push(match pair.find([':', '=']) {
            Some(index) if is_header && pair[index..].starts_with(':') => {
                word.replacen(':', "=", 1)
            }
            _ if is_format => word.replace("%v{json}", "%v"),
            _ => word.clone(),
        });
        if is_format && word.contains("%v{json}") {
            words.push("--json-values".to_owned());
        }
        previous = word;
    }
    words
}

/// Translates to the arguments of `thalweg consume`. rpk starts at the beginning, and keeps waiting
/// unless the offset ends in `:end`.
pub(super) fn consume(options: &Options) -> Result<Vec<String>, Failure> {
    let get = |long: &str, short: &str| options.get(long).or_else(|| options.get(short));
    let mut words = vec!["consume".to_owned()];

    let offset = get("offset", "o").unwrap_or("start");
    let (start, follows) = offset
        .strip_suffix(":end")
        .map_or((offset, true), |value| (value, false));
    let start = match start.trim_end_matches(':') {
        "" | "oldest" => "start",
        "newest" => "end",
        start => start,
    };

    if let Some(group) = get("group", "g") {
        words.push(format!("--group={group}"));
        match (start, follows) {
            ("start", true) => words.push("--from-beginning".to_owned()),
            ("end", true) => {}
            _ => return Err(Failure::new("with a group, --offset must be start or end")),
        }
    } else {
        words.push(match start.strip_prefix('@') {
            Some(time) => format!("--since={time}"),
            None => format!("--offset={start}"),
        });
        words.extend(follows.then(|| "--follow".to_owned()));
    }
    words.push(match get("format", "f").filter(|value| *value != "json") {
        Some(pattern) => {
            check_pattern(pattern)?;
            format!("--format={pattern}")
        }
        None if options.get("pretty-print") == Some("false") => "--output=rpk-line".to_owned(),
        None => "--output=rpk".to_owned(),
    });

    words.extend(
        get("num", "n")
            .filter(|value| *value != "0")
            .map(|value| format!("--count={value}")),
    );
    words.extend(get("partitions", "p").map(|value| format!("--partition={value}")));
    words.extend((!options.has("read-committed")).then(|| "--uncommitted".to_owned()));
    if options.has("use-schema-registry") {
        let parts = options.get("use-schema-registry").unwrap_or("value");
        words.push(format!("--decode={parts}"));
    }

    words.push("--".to_owned());
    words.extend_from_slice(super::names(options, "topic")?);
    Ok(words)
}

/// Rejects format fields that mean something else in Thalweg: `%T`, `%h`, and modifiers such as
/// `%v{hex}`.
fn check_pattern(pattern: &str) -> Result<(), Failure> {
    let pattern = pattern.replace("%%", "");
    let differs = |field: &str| field.starts_with(['T', 'h']) || field.chars().nth(1) == Some('{');
    match pattern.split('%').skip(1).any(differs) {
        true => Err(Failure::new(
            "--format supports %t %p %o %k %v %d %K %V %H, without modifiers",
        )),
        false => Ok(()),
    }
}

/// A record as rpk prints it: empty fields are omitted, and invalid UTF-8 is replaced.
#[derive(Serialize)]
pub(crate) struct JsonRecord<'a> {
    topic: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    value: Cow<'a, str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<JsonHeader<'a>>,
    timestamp: i64,
    partition: i32,
    offset: i64,
}

#[derive(Serialize)]
struct JsonHeader<'a> {
    key: Cow<'a, str>,
    value: Cow<'a, str>,
}

impl<'a> JsonRecord<'a> {
    pub(crate) fn of(origin: Origin<'a>, record: &Record<'a>) -> Self {
        let text = |bytes: Option<&'a [u8]>| String::from_utf8_lossy(bytes.unwrap_or_default());
        let headers = record.headers.map(|header| JsonHeader {
            key: text(Some(header.key)),
            value: text(header.value),
        });
        Self {
            topic: origin.topic,
            key: text(record.key),
            value: text(record.value),
            headers: headers.collect(),
            timestamp: record.timestamp.0,
            partition: origin.partition,
            offset: record.offset.value(),
        }
    }

    /// Whether any bytes were replaced.
    pub(crate) fn is_lossy(&self) -> bool {
        let headers = self.headers.iter().flat_map(|it| [&it.key, &it.value]);
        let mut texts = headers.chain([&self.key, &self.value]);
        texts.any(|it| matches!(it, Cow::Owned(_)))
    }
}
