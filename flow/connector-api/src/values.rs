//! Values that a connector file can spell in several ways.

use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use thalweg_model::backoff::Backoff;
use thalweg_text::size::{self, Units};
use url::Url;

/// Text that may refer to secrets: `${{ secrets.NAME }}`, or `{secret: {name: NAME}}` as a whole.
#[derive(Clone, Deserialize)]
#[serde(try_from = "Value")]
pub struct Text(pub String);

impl TryFrom<Value> for Text {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        Ok(Self(match (&value, &value["secret"]["name"]) {
            (Value::String(text), _) => text.clone(),
            (Value::Number(_) | Value::Bool(_), _) => value.to_string(),
            (_, Value::String(name)) => format!("${{{{ secrets.{name} }}}}"),
            _ => return Err("expected text, or `secret:` with a `name`"),
        }))
    }
}

impl Text {
    /// Applies a check, unless the text is incomplete without its secrets.
    pub fn check<T>(&self, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<(), String> {
        if self.0.contains("${{") {
            return Ok(());
        }
        parse(&self.0).map(drop)
    }
}

/// A duration: `10s`, or `{secs: 10, nanos: 0}`.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "Value")]
pub struct Span(pub Duration);

impl TryFrom<Value> for Span {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        const LONGEST: Duration = Duration::from_secs(366 * 86_400);
        let duration = match value {
            Value::String(text) => flow_yaml::parse_duration(&text)?,
            other => serde_json::from_value(other)
                .map_err(|_| "expected a duration such as 10s, or `secs` and `nanos`")?,
        };
        if duration > LONGEST {
            return Err("a duration must not exceed a year".to_owned());
        }
        Ok(Self(duration))
    }
}

impl Span {
    /// Returns the backoff that a section's `backoff-min` and `backoff-max` describe.
    pub fn backoff(min: Option<Self>, max: Option<Self>) -> Backoff {
        let min = Self::or_seconds(min, 1);
        Backoff::new(min, Self::or_seconds(max, 60).max(min))
    }

    /// Never zero, so that no loop spins.
    pub fn or_seconds(span: Option<Self>, seconds: u64) -> Duration {
        let duration = span.map_or(Duration::from_secs(seconds), |span| span.0);
        duration.max(Duration::from_millis(1))
    }
}

/// A number of bytes: `1024`, `16kb` or `1 MiB`.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "Value")]
pub struct Size(pub usize);

impl TryFrom<Value> for Size {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let text = value.as_str().map_or(value.to_string(), str::to_owned);
        size::parse(&text, Units::Fluvio)
            .and_then(|bytes| bytes.try_into().ok())
            .map(Self)
            .ok_or("expected a size such as 1024, 16kb or 1MiB")
    }
}

impl Size {
    /// Converts an optional size to the byte limit of a fetch.
    pub fn fetch_bytes(size: Option<Self>) -> i32 {
        size.map_or(1 << 20, |size| size.0.clamp(1, 64 << 20) as i32)
    }
}

/// Parses the URL in `key`, without quoting it in an error. While a script is planned, an address
/// that is a secret gives a placeholder.
pub fn parse_url(key: &str, text: &str, schemes: &[&str]) -> Result<Url, String> {
    let url = match schemes.first() {
        Some(scheme) if flow_state::secrets::hides_address(text) => {
            Url::parse(&format!("{scheme}://secret.invalid")).ok()
        }
        _ => Url::parse(text.trim()).ok(),
    };
    url.filter(|url| schemes.contains(&url.scheme()) && url.has_host())
        .ok_or_else(|| {
            let schemes = schemes.join(":// or ");
            format!("`{key}` must be a URL that starts with {schemes}://, with special characters in a password percent-encoded")
        })
}

/// The part of a URL that messages may show.
pub fn host_of(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.port()
        .map_or(host.to_owned(), |port| format!("{host}:{port}"))
}

/// Decodes the `%XX` escapes in a part of a URL.
pub fn percent_decode(text: &str) -> String {
    let decoded = percent_encoding::percent_decode_str(text);
    decoded.decode_utf8_lossy().into_owned()
}
