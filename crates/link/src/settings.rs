//! The settings of a link: how it reaches the source, and what it copies.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_client::{Client, Security, parse_bootstrap};
use thalweg_metadata::record::Text;

/// The source's bootstrap servers.
pub const BOOTSTRAP: &str = "bootstrap.servers";
/// Present if each node has the connection settings in a file, and the link has none.
pub const ON_NODES: &str = "source.on.nodes";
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

/// The client id of a link's requests, to both clusters.
pub const CLIENT_ID: &str = "thalweg-link";

/// All other keys are about the connection.
const OPTIONS: [&str; 6] = [TOPICS, EXCLUDED_TOPICS, GROUPS, ACLS, QUOTAS, THROTTLE];

/// The connection settings that a response may show.
const PUBLIC: [&str; 4] = [BOOTSTRAP, ON_NODES, "security.protocol", "sasl.mechanism"];

/// A link's settings by key.
pub type Settings = BTreeMap<Text, Text>;

/// Names in which `*` stands for any text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Patterns(Vec<String>);

impl Patterns {
    /// Takes each text as one pattern.
    #[must_use]
    pub fn new(patterns: Vec<String>) -> Self {
        Self(patterns)
    }

    /// Reads a list with commas.
    #[must_use]
    pub fn parse(list: &str) -> Self {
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

    /// A warning for each pattern with a wildcard that selects none of `names`, as a regular
    /// expression would. `*` gets none.
    pub fn unmatched<'n>(
        &self,
        kind: &str,
        names: &(impl Iterator<Item = &'n str> + Clone),
    ) -> Vec<String> {
        let unmatched = self.0.iter().filter(|pattern| {
            pattern.contains('*')
                && *pattern != "*"
                && !names.clone().any(|name| matches(pattern, name))
        });
        let warning = |pattern| {
            format!("no {kind} at the source matches '{pattern}'; only * is special in a pattern")
        };
        unmatched.map(warning).collect()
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

/// The resources that a link copies.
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

/// Whether the connection settings are in the nodes' own files. A link cannot add to them, or it
/// could send their credentials to another host.
pub fn is_on_nodes(settings: &Settings) -> Result<bool, String> {
    let mut others = settings
        .keys()
        .filter(|key| ***key != *ON_NODES && !OPTIONS.contains(&&***key));
    match (settings.contains_key(ON_NODES), others.next()) {
        (true, Some(_)) => Err(format!("{ON_NODES} excludes other connection settings")),
        (is_on_nodes, _) => Ok(is_on_nodes),
    }
}

/// A client of the source, from settings that came over the network.
pub fn source_client(settings: &Settings, timeout: Duration) -> Result<Client, String> {
    let bootstrap = settings.get(BOOTSTRAP).map_or("", |list| list);
    let security = settings
        .iter()
        .filter(|(key, _)| ***key != *BOOTSTRAP && !OPTIONS.contains(&&***key));
    let security: Vec<_> = security
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect();
    client(bootstrap, Security::of_portable(&security)?, timeout)
}

/// A client of the source, from the entries of a node's own file.
pub fn client_of_node(entries: &[(String, String)], timeout: Duration) -> Result<Client, String> {
    let bootstrap = entries.iter().rfind(|(key, _)| key == BOOTSTRAP);
    let bootstrap = bootstrap.map_or("", |(_, list)| list);
    client(bootstrap, Security::of(entries)?, timeout)
}

fn client(bootstrap: &str, security: Security, timeout: Duration) -> Result<Client, String> {
    let addresses =
        parse_bootstrap(bootstrap).map_err(|reason| format!("{BOOTSTRAP}: {reason}"))?;
    Ok(Client::new(addresses, timeout, security).named(CLIENT_ID))
}

/// The settings after a change. Connection settings are replaced together, so that stored
/// credentials cannot be sent to another host.
#[must_use]
pub fn altered(before: &Settings, changes: &Settings) -> Settings {
    let is_option = |key: &Text| OPTIONS.contains(&&**key);
    let keeps_connection = changes.keys().all(is_option);
    let mut after = before.clone();
    after.retain(|key, _| keeps_connection || is_option(key));
    after.extend(changes.clone());
    after
}

/// Whether these settings hold a password or a private key.
#[must_use]
pub fn has_credentials(settings: &Settings) -> bool {
    let keys = ["sasl.password", "sasl.jaas.config", "ssl.keystore.key"];
    keys.iter().any(|key| settings.contains_key(*key))
}

/// Whether a setting holds no secret.
#[must_use]
pub fn is_public(key: &str) -> bool {
    PUBLIC.contains(&key) || OPTIONS.contains(&key)
}

/// The settings that hold no secret.
pub fn described(settings: &Settings) -> impl Iterator<Item = (&Text, &Text)> {
    settings.iter().filter(|(key, _)| is_public(key))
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
        let on_nodes = altered(&before, &settings(&[(ON_NODES, "true")]));
        assert_eq!(is_on_nodes(&on_nodes), Ok(true));
        assert!(is_on_nodes(&settings(&[(ON_NODES, "true"), (BOOTSTRAP, "b:1")])).is_err());
    }
}
