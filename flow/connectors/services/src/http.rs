//! The options and response handling shared by the HTTP source, the webhook and the HTTP sink.

use flow_connector_api::values::Text;
use flow_connector_api::{Context, Result};
use reqwest::Method;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use serde::Deserialize;
use serde_json::map::Entry;
use serde_json::{Map, Value};

/// Whether a record has the status line and headers too.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OutputParts {
    #[default]
    Body,
    Full,
}

/// Whether a record is plain text or a JSON object.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OutputType {
    #[default]
    Text,
    Json,
}

/// An HTTP method, which a file may write in any case.
#[derive(Clone, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Verb(pub(crate) Method);

impl TryFrom<String> for Verb {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let method = text.to_uppercase().parse().map(Self);
        method.map_err(|_| "expected an HTTP method such as GET or POST")
    }
}

fn parse_header(text: &str) -> Result<(HeaderName, HeaderValue), String> {
    let header = text
        .split_once(':')
        .and_then(|(name, value)| Some((name.trim().parse().ok()?, value.trim().parse().ok()?)));
    header.ok_or_else(|| "each of `headers` must have the form \"Name: value\", on one line".into())
}

pub(crate) fn check_headers(headers: &[Text]) -> Result<(), String> {
    headers.iter().try_for_each(|text| text.check(parse_header))
}

pub(crate) fn headers(
    context: &Context,
    headers: &[Text],
    user_agent: Option<&Text>,
) -> Result<HeaderMap> {
    let mut map = HeaderMap::new();
    for text in headers {
        let (name, value) = parse_header(&context.resolve(text)?)?;
        map.append(name, value);
    }
    let agent = user_agent.map_or(Ok("thalweg-flow".to_owned()), |text| context.resolve(text))?;
    let agent = agent.parse().map_err(|_| "`user_agent` must be one line")?;
    map.entry(USER_AGENT).or_insert(agent);
    Ok(map)
}

/// Headers as an object, in which repeated ones are lists.
pub(crate) fn headers_as_json(headers: &HeaderMap) -> Value {
    let mut object = Map::new();
    for (name, value) in headers {
        let value = Value::from(String::from_utf8_lossy(value.as_bytes()));
        match object.entry(name.as_str()) {
            Entry::Vacant(entry) => drop(entry.insert(value)),
            Entry::Occupied(entry) => match entry.into_mut() {
                Value::Array(values) => values.push(value),
                first => *first = vec![first.take(), value].into(),
            },
        }
    }
    object.into()
}

/// A message as text: its first line, its headers, an empty line and its body.
pub(crate) fn message_as_text(first_line: &str, headers: &HeaderMap, body: &[u8]) -> Vec<u8> {
    let mut text = format!("{first_line}\n").into_bytes();
    for (name, value) in headers {
        text.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\n"].concat());
    }
    [&text, &b"\n"[..], body].concat()
}

/// Decodes a body in the charset of its `Content-Type`.
pub(crate) fn body_as_text(headers: &HeaderMap, body: &[u8]) -> Result<String, String> {
    let content_type = headers.get("content-type").and_then(|v| v.to_str().ok());
    let label = content_type.and_then(|text| text.split_once("charset=")?.1.split(';').next());
    let label = label.unwrap_or_default().trim_matches('"').as_bytes();
    let encoding = encoding_rs::Encoding::for_label(label).unwrap_or(encoding_rs::UTF_8);
    match encoding.decode(body) {
        (text, _, false) => Ok(text.into_owned()),
        (_, used, true) => Err(format!("the body is not valid {} text", used.name())),
    }
}
