//! Reads the settings from the config tables and from the source code that uses them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use regex::Regex;

pub(super) const EFFECTS: &str = "broker/src/config/effects.rs";

/// A line of `crates/metadata/configs`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) default: String,
    /// The update mode of a broker setting, or the broker synonyms of a topic config.
    pub(super) mode_or_synonyms: String,
    pub(super) check: String,
    pub(super) internal: bool,
}

pub(super) fn read_table(path: &str) -> Result<Vec<Setting>> {
    let text = super::read(path)?;
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| parse_setting(line).with_context(|| line.to_owned()))
        .collect()
}

fn parse_setting(line: &str) -> Option<Setting> {
    let columns: Vec<&str> = line.split(' ').collect();
    let [
        name,
        kind,
        default,
        _importance,
        mode_or_synonyms,
        check,
        ..,
    ] = columns[..]
    else {
        return None;
    };
    let default = match default {
        "!" | "null" => "none",
        "\"\"" => "empty",
        text => text,
    };
    Some(Setting {
        name: name.to_owned(),
        kind: kind.to_owned(),
        default: default.to_owned(),
        mode_or_synonyms: mode_or_synonyms.to_owned(),
        check: check.to_owned(),
        internal: columns.get(6) == Some(&"internal"),
    })
}

/// A setting that Kafka does not have.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct OwnSetting {
    pub(super) name: String,
    pub(super) default: String,
    pub(super) meaning: String,
}

/// The settings of `crates/metadata/src/start/own.rs`.
pub(super) fn own_settings() -> Result<Vec<OwnSetting>> {
    let source = ["own", "edge", "http", "resources", "telemetry", "tiered"]
        .into_iter()
        .map(|file| super::read(&format!("crates/metadata/src/start/{file}.rs")))
        .collect::<Result<String>>()?;

    let name = Regex::new(r#"const ([A-Z_]+): &str = "([^"]+)";"#)?;
    let names: BTreeMap<String, String> = name
        .captures_iter(&source)
        .map(|found| (found[1].to_owned(), found[2].to_owned()))
        .collect();

    let entry = Regex::new(
        r#"name: (?:(?:\w+::)?([A-Z_]+)|"([^"]+)"),\s+default: "([^"]*)",\s+meaning: "([^"]+)""#,
    )?;
    let found = entry.captures_iter(&source).map(|found| {
        let name = match found.get(2) {
            Some(literal) => literal.as_str(),
            None => names.get(&found[1])?,
        };
        Some(OwnSetting {
            name: name.to_owned(),
            default: found[3].to_owned(),
            meaning: found[4].to_owned(),
        })
    });
    found
        .collect::<Option<_>>()
        .context("a setting has no name")
}

/// The strings in a `const NAME: &[&str] = &[…];` of a source file.
pub(super) fn strings_in_const(path: &str, name: &str) -> Result<BTreeSet<String>> {
    let text = super::read(path)?;
    let rest = text.split_once(&format!("const {name}: &[&str] = &["));
    let (list, _) = rest
        .and_then(|(_, rest)| rest.split_once(']'))
        .with_context(|| format!("no list {name} in {path}"))?;
    Ok(list
        .split('"')
        .skip(1)
        .step_by(2)
        .map(str::to_owned)
        .collect())
}

/// The topic configs that have an effect: all but those that are listed as having none.
pub(super) fn topic_settings_in_use(topics: &[Setting]) -> Result<BTreeSet<String>> {
    let unused = strings_in_const(EFFECTS, "UNUSED_TOPIC_KEYS")?;
    let names = topics.iter().map(|topic| topic.name.clone());
    Ok(names.filter(|name| !unused.contains(name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_a_table_is_a_setting() {
        let read = parse_setting("a.b int null low read-only 1.. internal").unwrap();
        assert_eq!((read.default.as_str(), read.internal), ("none", true));
        assert_eq!(parse_setting("a.b int 1 low"), None);
    }

    #[test]
    fn own_settings_are_read() {
        let own = own_settings().unwrap();
        assert!(own.iter().any(|own| own.name == "thalweg.tiered.s3.bucket"));
        let source = crate::docs::read("crates/metadata/src/start/own.rs").unwrap();
        assert_eq!(own.len(), source.matches("meaning: \"").count());
        let listener = own
            .iter()
            .find(|own| own.name == "thalweg.metrics.listener");
        assert!(listener.unwrap().meaning.contains("/metrics"));
    }

    #[test]
    fn unclean_elections_are_documented_as_having_an_effect() {
        let topics = read_table("crates/metadata/configs/topic.txt").unwrap();
        let in_use = topic_settings_in_use(&topics).unwrap();
        assert!(in_use.contains("unclean.leader.election.enable"));
        assert!(!in_use.contains("preallocate"));
    }
}
