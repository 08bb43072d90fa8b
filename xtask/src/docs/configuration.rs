//! Generates the configuration page: which settings are known, and which have an effect.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use anyhow::Result;

use super::BANNER;
use super::settings::{
    EFFECTS, Setting, own_settings, read_table, strings_in_const, topic_settings_in_use,
};

const KAFKA_MANUAL: &str = "https://kafka.apache.org/44/configuration";

/// The settings in the tables that Kafka lacks start with one of these.
const OWN_PREFIXES: [&str; 8] = [
    "confluent.",
    "log.record.validation",
    "log.write.caching",
    "produce.",
    "record.validation",
    "thalweg.",
    "view.",
    "write.caching",
];

const INTRODUCTION: &str = "\
Settings have the names, types, defaults and validation of Apache Kafka 4.4.0, and each name below links to its description.
In order of increasing precedence, they come from a properties file (`-f`),
environment variables (`KAFKA_LISTENERS` for `listeners`; `_` stands for `.`, `__` for `_`, `___` for `-`), `--override KEY=VALUE`, and dynamic configs.
A setting without effect is still validated, stored and returned by DescribeConfigs. An invalid value or an unsupported security setting stops the start.

As in Java, a comment in a properties file needs its own line, and quotation marks are part of the value. Properties and JAAS files are UTF-8,
or UTF-16 with a byte order mark. Other bytes are harmless in a comment, and are refused in a value.

## Listeners

| setting | advertised address |
|---|---|
| `advertised.listeners=NAME://host:port` | that address |
| `advertised.listeners=auto` | the address that each client connected to |
| `advertised.listeners=NAME://auto:port` | the same; in a container, clients on the host get `localhost` and this published port |
| only `listeners=NAME://:port` | the host name if it resolves to this machine, else `localhost`; in a container, as with `auto` |
| only `listeners=NAME://host:port` | that address |

With port 0 in `listeners`, the node takes a free port, prints it and advertises it, also in place of an advertised port 0.

Clients that reach a container's published port from another machine need an explicit `advertised.listeners`.

If only the variable `KAFKA_ADVERTISED_LISTENERS` is set, the node listens on its ports, as Kafka's images do. In a file,
`advertised.listeners` does not change `listeners`.

## Variables of container images

| variable | stands for |
|---|---|
| `KAFKA_CFG_…` (Bitnami) | the setting without `CFG_` |
| `CLUSTER_ID`, `KAFKA_CLUSTER_ID`, `KAFKA_KRAFT_CLUSTER_ID` | the id of a new cluster |
| `KAFKA_ADVERTISED_HOST_NAME`, `KAFKA_ADVERTISED_PORT`, `KAFKA_HOST_NAME`, `KAFKA_PORT` (wurstmeister; also as settings in a file) | `advertised.listeners` and `listeners`, where these are not set |
| `KAFKA_CREATE_TOPICS` (wurstmeister) | `thalweg.create.topics` |
| `KAFKA_SSL_KEYSTORE_FILENAME`, `…_TRUSTSTORE_FILENAME` (Apache, Confluent) | the store of that name in `/etc/kafka/secrets` |
| `KAFKA_SSL_KEYSTORE_CREDENTIALS`, `…_KEY_CREDENTIALS`, `…_TRUSTSTORE_CREDENTIALS` | the password in that file of `/etc/kafka/secrets` |
| `KAFKA_CONFLUENT_…`, `KAFKA_ZOOKEEPER_…` | nothing; see [several brokers with ZooKeeper](containers.md#several-brokers-with-zookeeper) |
| `KAFKA_HEAP_OPTS`, `KAFKA_JMX_PORT`, `KAFKA_LOG4J_…` and others of the JVM and of the images' scripts | nothing, and the log says so once |
";

const VALIDATION: &str = "
`record.validation=header` checks only the header and CRC of compressed batches, which saves about half of the CPU time. A faulty producer can then store an
unreadable batch, which stops consumers until they seek past it. Compacted topics and recompression always validate in full. `view.*` and `produce.*` are for
[transforms](transforms.md), and `confluent.*` for [schema validation](schema-registry.md#validation).
";

pub(super) fn page() -> Result<String> {
    let topics = read_table("crates/metadata/configs/topic.txt")?;
    let brokers = read_table("crates/metadata/configs/broker.txt")?;
    let groups = read_table("crates/metadata/configs/group.txt")?;
    let in_use = topic_settings_in_use(&topics)?;
    let effective = strings_in_const(EFFECTS, "EFFECTIVE")?;

    let mut text = format!("# Configuration\n\n{BANNER}\n{INTRODUCTION}");
    topic_section(&mut text, &topics, &in_use)?;
    broker_section(&mut text, &brokers, &effective)?;
    thalweg_section(&mut text)?;

    text.push_str("\n## Groups\n\nThese group configs have an effect: the `consumer.` times (from the next heartbeat), `errors.deadletterqueue.*`, `share.*` except for assignors, and `streams.*` except for assignors and warm-up. The others are only stored.\n\n");
    let groups = Vec::from_iter(groups.iter().map(name_and_default));
    writeln!(text, "{}.", groups.join(",\n"))?;

    text.push_str("\n## Known, without effect\n\nKafka's other broker settings have no effect. A node logs those that are set when it starts, and refuses [custom Java classes](security.md#custom-java-classes).\n");
    Ok(text)
}

fn topic_section(text: &mut String, topics: &[Setting], in_use: &BTreeSet<String>) -> Result<()> {
    text.push_str("\n## Topics\n\nEach config has its default, its valid values, and the broker settings that change the default.\n\n");
    let (used, unused): (Vec<&Setting>, Vec<&Setting>) = topics
        .iter()
        .filter(|topic| !topic.internal)
        .partition(|topic| in_use.contains(&topic.name));
    for topic in used {
        write!(text, "- {}", describe(topic, "topic"))?;
        let brokers = Vec::from_iter(synonyms(topic));
        if !brokers.is_empty() {
            write!(text, "; `{}`", brokers.join("`, `"))?;
        }
        text.push('\n');
    }

    let unused = Vec::from_iter(unused.iter().map(|topic| topic.name.as_str()));
    writeln!(text, "\nThese have no effect: `{}`.", unused.join("`, `"))?;
    text.push_str(VALIDATION);
    Ok(())
}

fn broker_section(
    text: &mut String,
    brokers: &[Setting],
    effective: &BTreeSet<String>,
) -> Result<()> {
    text.push_str(
        "\n## Broker\n\nUnlike Kafka, Thalweg has defaults for `node.id` (1), `process.roles` (`broker,controller`) and `log.dirs` (`./thalweg-data`).\n\
         `--data DIR` overrides `log.dirs`. `cordoned.log.dirs` cordons the whole node. The headings give Kafka's update modes, of which\n\
         `read-only` needs a restart. So do all settings of TLS, SASL and authorization.\n",
    );
    let mut modes: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for broker in brokers {
        if effective.contains(&broker.name) {
            let mode = modes.entry(&broker.mode_or_synonyms).or_default();
            mode.insert(describe(broker, "broker"));
        }
    }
    for (mode, settings) in modes {
        writeln!(text, "\n### {mode}\n")?;
        for setting in settings {
            writeln!(text, "- {setting}")?;
        }
    }
    Ok(())
}

fn thalweg_section(text: &mut String) -> Result<()> {
    text.push_str("\n## Thalweg settings\n\n");
    for setting in own_settings()? {
        let default = match setting.default.as_str() {
            "" => String::new(),
            default => format!(" (`{default}`)"),
        };
        writeln!(text, "- `{}`{default}: {}", setting.name, setting.meaning)?;
    }
    Ok(())
}

/// The broker settings that supply a topic config's default.
fn synonyms(topic: &Setting) -> impl Iterator<Item = &str> {
    let names = topic.mode_or_synonyms.split('|');
    // A name can be followed by the factor that converts its unit.
    names
        .filter(|name| *name != "-")
        .map(|name| name.split_once('*').map_or(name, |(name, _)| name))
}

fn name_and_default(setting: &Setting) -> String {
    match setting.default.as_str() {
        "none" | "empty" => format!("`{}`", setting.name),
        default => format!("`{}={default}`", setting.name),
    }
}

/// The setting with its default, and its valid values if they are restricted. One of Kafka's own
/// links to its description there.
fn describe(setting: &Setting, kind: &str) -> String {
    let (name, mut text) = (&setting.name, name_and_default(setting));
    if !setting.internal && !OWN_PREFIXES.iter().any(|it| name.starts_with(it)) {
        text = format!("[{text}]({KAFKA_MANUAL}/{kind}-configs/#{kind}configs_{name})");
    }
    match values(&setting.check).as_str() {
        "" => text,
        values => format!("{text} ({values})"),
    }
}

/// Describes the values that a validation rule accepts.
fn values(check: &str) -> String {
    if check == "-" {
        return String::new();
    }
    if let Some((min, max)) = check.split_once("..") {
        return match (min, max) {
            (min, "") => format!("{min} or more"),
            (min, max) => format!("{min} to {max}"),
        };
    }
    let listed = ["in:", "in-any-case:", "list:", "list!:"]
        .iter()
        .find_map(|prefix| check.strip_prefix(prefix));
    match listed {
        Some(words) => words.replace(',', ", "),
        None => check.replace("list!", "not empty").replace('-', " "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_are_readable() {
        assert_eq!(values("1.."), "1 or more");
        assert_eq!(values("-131072..22"), "-131072 to 22");
        assert_eq!(values("in:a,b"), "a, b");
        assert_eq!(values("-"), "");
        assert_eq!(values("gzip-level"), "gzip level");
    }
}
