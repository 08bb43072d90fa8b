//! The settings of a link: how it reaches the source, and what it copies.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_client::{Client, Security, parse_bootstrap};
use thalweg_metadata::record::Text;

/// The source's bootstrap servers.
pub const BOOTSTRAP: &str = "bootstrap.servers";
/// Patterns of the topics to copy, separated by commas.
pub const TOPICS: &str = "topics";
/// Patterns of the topics to leave out.
pub const EXCLUDED_TOPICS: &str = "topics.exclude";
/// Patterns of the groups whose offsets are copied.
pub const GROUPS: &str = "groups";
/// Whether ACLs are copied.
pub const ACLS: &str = "copy.acls";
/// Whether quotas are copied.
pub const QUOTAS: &str = "copy.quotas";
/// Bytes per second that each node may fetch; 0 for no limit.
pub const THROTTLE: &str = "throttle.bytes";

/// All other keys are about the connection.
const OPTIONS: [&str; 6] = [TOPICS, EXCLUDED_TOPICS, GROUPS, ACLS, QUOTAS, THROTTLE];

/// The connection settings that a response may show.
const PUBLIC: [&str; 3] = [BOOTSTRAP, "security.protocol", "sasl.mechanism"];

/// A link's settings by key.
pub type Settings = BTreeMap<Text, Text>;

/// Names in which `*` stands for any text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Patterns(Vec<String>);

impl Patterns {
    fn parse(list: &str) -> Self {
        let patterns = list
            .split(',')
            .map(str::trim)
            .filter(|pattern| !pattern.is_empty());
        Self(patterns.map(str::to_owned).collect())
    }

    /// Whether any of them matches the whole name.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|pattern| matches(pattern, name))
    }

    /// Those without a wildcard.
    pub fn literals(&self) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .map(String::as_str)
            .filter(|pattern| !pattern.contains('*'))
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((head, suffix)) = pattern.rsplit_once('*') else {
        return pattern == name;
    };
    let mut parts = head.split('*');
    let rest = name.strip_prefix(parts.next().unwrap_or_default());
    let rest = rest.and_then(|rest| rest.strip_suffix(suffix));
    rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

/// What a link copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// See [`TOPICS`].
    pub topics: Patterns,
    excluded: Patterns,
    /// See [`GROUPS`].
    pub groups: Patterns,
    /// See [`ACLS`].
    pub copies_acls: bool,
    /// See [`QUOTAS`].
    pub copies_quotas: bool,
    /// See [`THROTTLE`].
    pub throttle: Option<u64>,
}

impl Selection {
    /// Reads the settings. Without any, everything is copied.
    pub fn of(settings: &Settings) -> Result<Self, String> {
        let get = |key, default| settings.get(key).map_or(default, |value| &**value);
        let flag = |key| {
            get(key, "true")
                .parse()
                .map_err(|_other| format!("{key} must be true or false"))
        };
        let throttle = get(THROTTLE, "0")
            .parse()
            .map_err(|cause| format!("{THROTTLE}: {cause}"))?;
        Ok(Self {
            topics: Patterns::parse(get(TOPICS, "*")),
            excluded: Patterns::parse(get(EXCLUDED_TOPICS, "")),
            groups: Patterns::parse(get(GROUPS, "*")),
            copies_acls: flag(ACLS)?,
            copies_quotas: flag(QUOTAS)?,
            throttle: (throttle > 0).then_some(throttle),
        })
    }

    /// Whether a topic is copied. The logs of coordinators never are.
    #[must_use]
    pub fn has_topic(&self, name: &str) -> bool {
        !thalweg_model::is_internal_topic(name)
            && self.topics.matches(name)
            && !self.excluded.matches(name)
    }
}

/// A client of the source. It connects when it is first used.
pub fn source_client(settings: &Settings, timeout: Duration) -> Result<Client, String> {
    let bootstrap = settings.get(BOOTSTRAP).map_or("", |list| list);
    let addresses = parse_bootstrap(bootstrap).map_err(|why| format!("{BOOTSTRAP}: {why}"))?;
    let security = settings
        .iter()
        .filter(|(key, _)| ***key != *BOOTSTRAP && !OPTIONS.contains(&&***key));
    let security: Vec<_> = security
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect();
    Ok(Client::new(addresses, timeout, Security::of_portable(&security)?).named("thalweg-link"))
}

/// The settings after a change. Connection settings are replaced together, so that stored credentials cannot be sent elsewhere.
#[must_use]
pub fn altered(before: &Settings, changes: &Settings) -> Settings {
    let is_option = |key: &Text| OPTIONS.contains(&&**key);
    let keeps_connection = changes.keys().all(is_option);
    let mut after = before.clone();
    after.retain(|key, _| keeps_connection || is_option(key));
    after.extend(changes.clone());
    after
}

/// The settings that hold no secret.
pub fn described(settings: &Settings) -> impl Iterator<Item = (&Text, &Text)> {
    settings.iter().filter(|(key, _)| {
        PUBLIC
            .iter()
            .chain(&OPTIONS)
            .any(|public| ***key == **public)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        pairs
            .iter()
            .map(|&(key, value)| (key.into(), value.into()))
            .collect()
    }

    #[test]
    fn patterns_match_whole_names() {
        for (pattern, name) in [
            ("*", ""),
            ("a*", "a"),
            ("*b", "ab"),
            ("a*b*c", "abbc"),
            ("a.b", "a.b"),
        ] {
            assert!(matches(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [("a", "ab"), ("a*a", "a"), ("a*b*c", "ac"), ("a.b", "axb")] {
            assert!(!matches(pattern, name), "{pattern} {name}");
        }
    }

    #[test]
    fn coordinator_topics_and_excluded_ones_are_left_out() {
        let selection = Selection::of(&settings(&[(EXCLUDED_TOPICS, "tmp-*, x")])).unwrap();
        assert!(selection.has_topic("_schemas"));
        assert!(
            !["__consumer_offsets", "tmp-1", "x"]
                .iter()
                .any(|name| selection.has_topic(name))
        );
    }

    #[test]
    fn credentials_are_neither_described_nor_carried_to_another_address() {
        let before = settings(&[
            (BOOTSTRAP, "a:1"),
            ("sasl.password", "secret"),
            (THROTTLE, "5"),
        ]);
        assert_eq!(described(&before).count(), 2);
        assert!(altered(&before, &settings(&[(THROTTLE, "6")])).contains_key("sasl.password"));
        let moved = altered(&before, &settings(&[(BOOTSTRAP, "b:1")]));
        assert_eq!(moved, settings(&[(BOOTSTRAP, "b:1"), (THROTTLE, "5")]));
    }
}
