//! The allowlist of intended differences between Kafka's and Thalweg's responses, each with its
//! reason.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::compare::Difference;
use crate::lines;
use crate::pattern::matches_pattern;

/// A line: `step | path | Kafka's value | Thalweg's value | reason`, where `*` stands for any text.
/// One that begins with `? ` depends on timing and need not occur.
#[derive(Debug, Clone)]
struct Entry {
    line: String,
    patterns: [String; 4],
    reason: String,
    occurred: bool,
}

/// The allowlist, which tracks the entries that have matched.
#[derive(Debug)]
pub struct Allowed(Vec<Entry>);

impl Allowed {
    /// Loads an allowlist file.
    pub fn load(path: &Path) -> Result<Self> {
        Self::parse(&lines::read(path)?)
    }

    /// Parses the text of an allowlist file.
    pub fn parse(text: &str) -> Result<Self> {
        lines::entries(text, parse).map(Self)
    }

    /// Whether the difference is on the list.
    pub fn covers(&mut self, step: &str, difference: &Difference) -> bool {
        self.reason(step, difference).is_some()
    }

    /// The reason for the difference, if it is on the list.
    pub fn reason(&mut self, step: &str, difference: &Difference) -> Option<&str> {
        let texts = [
            step,
            &difference.path,
            &difference.kafka,
            &difference.thalweg,
        ];
        let covers = |entry: &&mut Entry| {
            let mut pairs = entry.patterns.iter().zip(texts);
            pairs.all(|(pattern, text)| matches_pattern(pattern, text))
        };
        let entry = self.0.iter_mut().find(covers)?;
        entry.occurred = true;
        Some(&entry.reason)
    }

    /// The entries that never matched, except the timing-dependent ones.
    pub fn unused(&self) -> impl Iterator<Item = &str> {
        let unused = self
            .0
            .iter()
            .filter(|entry| !entry.occurred && !entry.line.starts_with('?'));
        unused.map(|entry| entry.line.as_str())
    }
}

fn parse(line: &str) -> Result<Entry> {
    let text = line.strip_prefix("? ").unwrap_or(line);
    let mut parts = text.splitn(5, " | ").map(str::trim);
    let mut next = || {
        parts
            .next()
            .map(str::to_owned)
            .with_context(|| line.to_owned())
    };
    let patterns = [next()?, next()?, next()?, next()?];
    let reason = next()?;
    ensure!(!reason.is_empty(), "no reason: {line}");
    Ok(Entry {
        line: line.to_owned(),
        patterns,
        reason,
        occurred: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_is_unused_until_it_matches_a_difference() {
        let mut allowed = Allowed(vec![parse("a* | Port | * | * | each has its own").unwrap()]);
        let difference = |path: &str| Difference {
            path: path.to_owned(),
            kafka: "1".to_owned(),
            thalweg: "2".to_owned(),
        };
        assert!(!allowed.covers("a", &difference("Host")));
        assert_eq!(allowed.unused().count(), 1);
        assert!(allowed.covers("ab", &difference("Port")));
        assert_eq!(allowed.unused().count(), 0);
        assert!(parse("a | b | c | d").is_err(), "a reason is required");
    }
}
