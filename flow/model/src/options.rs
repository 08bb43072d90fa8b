//! The `WITH` clause of a table.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc;

/// Table options. Reading one marks it, so that those that no connector or format knows can be
/// reported.
#[derive(Default)]
pub struct Options(
    BTreeMap<String, (String, AtomicBool)>,
    Option<mpsc::Sender<String>>,
);

impl Options {
    /// Adds or replaces an option.
    pub fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        self.0
            .insert(key.into(), (value.into(), AtomicBool::new(false)));
    }

    /// The value of `key`.
    pub fn get(&self, key: &str) -> Option<&str> {
        let Some((value, read)) = self.0.get(key) else {
            self.1.as_ref()?.send(key.to_owned()).ok();
            return None;
        };
        read.store(true, Relaxed);
        Some(value)
    }

    /// The value of an option that must be set.
    pub fn required(&self, key: &str) -> Result<&str, String> {
        self.get(key)
            .ok_or_else(|| format!("option '{key}' is required"))
    }

    /// One of `choices`, matched in any case. The first is the default.
    pub fn choice(&self, key: &str, choices: &[&'static str]) -> Result<&'static str, String> {
        let value = self.get(key).unwrap_or(choices[0]);
        let found = choices
            .iter()
            .find(|choice| choice.eq_ignore_ascii_case(value));
        found.copied().ok_or_else(|| {
            format!(
                "option '{key}' is '{value}', expected one of: {}",
                choices.join(", ")
            )
        })
    }

    /// A boolean option.
    pub fn flag(&self, key: &str, default: bool) -> Result<bool, String> {
        Ok(self.choice(
            key,
            if default {
                &["true", "false"]
            } else {
                &["false", "true"]
            },
        )? == "true")
    }

    /// All options, without marking them.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(key, (value, _))| (key.as_str(), value.as_str()))
    }

    /// Returns a channel that gets each key which is looked up from now on, and is not set.
    pub fn report_missing(&mut self) -> mpsc::Receiver<String> {
        let (sender, receiver) = mpsc::channel();
        self.1 = Some(sender);
        receiver
    }

    /// The keys that were never read.
    pub fn unread(&self) -> Vec<&str> {
        self.0
            .iter()
            .filter(|(_, (_, read))| !read.load(Relaxed))
            .map(|(key, _)| key.as_str())
            .collect()
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Options {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        let mut options = Self::default();
        pairs
            .into_iter()
            .for_each(|(key, value)| options.set(key, value));
        options
    }
}

/// A clone starts with no option marked.
impl Clone for Options {
    fn clone(&self) -> Self {
        self.iter().collect()
    }
}

impl PartialEq for Options {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

/// Keys only: values may be passwords.
impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// Parses a duration as Flink writes it (`500`, `10 s`, `5min`, `1 d`) into milliseconds.
pub fn parse_duration_ms(text: &str) -> Result<i64, String> {
    let trimmed = text.trim();
    let (number, unit) = trimmed.split_at(
        trimmed
            .find(|c: char| !c.is_ascii_digit())
            .unwrap_or(trimmed.len()),
    );
    let factor = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "ms" | "milli" | "millis" | "millisecond" | "milliseconds" => Some(1),
        "s" | "sec" | "secs" | "second" | "seconds" => Some(1_000),
        "m" | "min" | "minute" | "minutes" => Some(60_000),
        "h" | "hour" | "hours" => Some(3_600_000),
        "d" | "day" | "days" => Some(86_400_000),
        _ => None,
    };
    factor
        .and_then(|factor| number.parse::<i64>().ok()?.checked_mul(factor))
        .ok_or_else(|| {
            format!("'{text}' is not a duration such as '500 ms', '10 s', '5 min', '1 h' or '7 d'")
        })
}
