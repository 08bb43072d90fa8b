//! Generates the configuration page: which settings are known, and which have an effect.

use std::collections::BTreeSet;
use std::fmt::Write;

use anyhow::Result;

use super::BANNER;
use super::settings::{
    EFFECTS, Setting, own_settings, read_table, strings_in_const, topic_settings_in_use,
};

const INTRODUCTION: &str = "\
Settings have the names, types, defaults and validation of Apache Kafka 4.4.0. In order of increasing precedence, they come from a properties file (`-f`),
environment variables (`KAFKA_LISTENERS` for `listeners`; `_` stands for `.`, `__` for `_`, `___` for `-`), `--override KEY=VALUE`, and dynamic configs.
A setting without effect is still validated, stored and returned by DescribeConfigs. An invalid value or an unsupported security setting stops the start.

A properties file may be UTF-8, UTF-16 or Latin-1, with or without a byte order mark. As in Java, a comment needs its own line, and quotation marks
are part of the value. Quotation marks around an environment variable's value are removed.

## Listeners

| setting | advertised address |
|---|---|
| `advertised.listeners=NAME://host:port` | that address |
| `advertised.listeners=auto` | the address that each client connected to |
| `advertised.listeners=NAME://auto:port` | the same; in a container, clients on the host get `localhost` and this published port |
| only `listeners=NAME://:port` | the host name if it resolves to this machine, else `localhost`; in a container, as with `auto` |
| only `listeners=NAME://host:port` | that address |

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
| `KAFKA_CONFLUENT_…`, `KAFKA_ZOOKEEPER_…` | nothing; see [several brokers with ZooKeeper](../../docker/README.md#several-brokers-with-zookeeper) |
| `KAFKA_HEAP_OPTS`, `KAFKA_JMX_PORT`, `KAFKA_LOG4J_…` and others of the JVM and of the images' scripts | nothing, and the log says so once |
";

const VALIDATION: &str = "
Confluent's `confluent.value.schema.validation` and its relatives [validate schemas](schema-registry.md#validation).

`record.validation` is specific to Thalweg. With `full`, compressed batches are decompressed and every record is validated, as in Kafka. `header` validates only
the header and CRC, which saves about half of the CPU time. A faulty or malicious producer can then store an unreadable batch, which stops consumers until they
seek past it; ListOffsets uses that batch's base offset and maximum timestamp. Validation is always full for uncompressed batches, compacted topics,
recompression and implausible headers.

`view.*` and `produce.*` are specific to Thalweg too: see [transforms and views](transforms.md).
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
    let topic_defaults = |topic: &Setting| in_use.contains(&topic.name);
    thalweg_section(&mut text)?;
    default_section(
        &mut text,
        topics.iter().filter(|topic| topic_defaults(topic)),
    )?;

    text.push_str("\n## Groups\n\nThese group configs have an effect: the two `consumer.` timeouts (from the next heartbeat), `errors.deadletterqueue.*`, `share.*` except for assignment, and `streams.*` except for assignors and warm-up. The others are only stored.\n\n");
    for group in groups {
        writeln!(
            text,
            "- `{}` ({}, {})",
            group.name, group.kind, group.default
        )?;
    }

    let defaults: BTreeSet<&str> = topics
        .iter()
        .filter(|topic| topic_defaults(topic))
        .flat_map(synonyms)
        .map(|(name, _)| name)
        .collect();
    no_effect_section(&mut text, &brokers, |name| {
        effective.contains(name) || defaults.contains(name)
    })?;
    Ok(text)
}

fn topic_section(text: &mut String, topics: &[Setting], in_use: &BTreeSet<String>) -> Result<()> {
    text.push_str("\n## Topics\n\n| setting | type | default | values | has an effect |\n|---|---|---|---|---|\n");
    for topic in topics.iter().filter(|topic| !topic.internal) {
        let effect = if in_use.contains(&topic.name) {
            "yes"
        } else {
            "no"
        };
        let Setting { name, kind, .. } = topic;
        let (default, values) = (default(topic), values(&topic.check));
        writeln!(
            text,
            "| `{name}` | {kind} | {default} | {values} | {effect} |"
        )?;
    }

    text.push_str(
        "\nEvery batch is synced before it is acknowledged, unless [`write.caching`](write-caching.md) is true. `flush.messages` and `flush.ms` limit that mode.\n\
         `cleanup.policy=compact` requires record keys.\n",
    );
    text.push_str(VALIDATION);
    Ok(())
}

fn broker_section(
    text: &mut String,
    brokers: &[Setting],
    effective: &BTreeSet<String>,
) -> Result<()> {
    text.push_str("\n## Broker\n\n| setting | type | default | values | update mode |\n|---|---|---|---|---|\n");
    let mut used: Vec<&Setting> = brokers
        .iter()
        .filter(|broker| effective.contains(&broker.name))
        .collect();
    used.sort_by(|one, other| one.name.cmp(&other.name));
    for broker in used {
        let Setting {
            name,
            kind,
            mode_or_synonyms,
            ..
        } = broker;
        let (default, values) = (default(broker), values(&broker.check));
        writeln!(
            text,
            "| `{name}` | {kind} | {default} | {values} | {mode_or_synonyms} |"
        )?;
    }

    text.push_str(
        "\nThe update mode is Kafka's, and decides whether a dynamic change is accepted. Unlike Kafka, Thalweg has defaults for `node.id` (1),\n\
         `process.roles` (`broker,controller`) and `log.dirs` (`./thalweg-data`). `--data DIR` overrides `log.dirs`.\n\n\
         The first of `log.dirs` holds the journal and all state, and must stay first. A new partition goes to the directory with the fewest,\n\
         with a symbolic link from the first. To move a partition, stop the node, move its folder and put a link to it in the first directory.\n\
         `cordoned.log.dirs` cordons the whole node, whichever directory it names.\n",
    );
    Ok(())
}

fn thalweg_section(text: &mut String) -> Result<()> {
    // The anchor keeps links to the section's former heading working.
    text.push_str("\n<a id=\"own-settings\"></a>\n");
    text.push_str("\n## Thalweg settings\n\nKafka does not have these settings.\n\n| setting | default | meaning |\n|---|---|---|\n");
    for setting in own_settings()? {
        let default = match setting.default.as_str() {
            "" => "none".to_owned(),
            default => format!("`{default}`"),
        };
        writeln!(
            text,
            "| `{}` | {default} | {} |",
            setting.name, setting.meaning
        )?;
    }
    Ok(())
}

fn default_section<'a>(text: &mut String, topics: impl Iterator<Item = &'a Setting>) -> Result<()> {
    text.push_str("\n## Defaults of topics\n\nA topic config defaults to the first of these broker settings that is set.\n\n| topic | broker |\n|---|---|\n");
    for topic in topics {
        let names: Vec<String> = synonyms(topic)
            .map(|(name, factor)| match factor {
                Some(factor) => format!("`{name}` (times {factor})"),
                None => format!("`{name}`"),
            })
            .collect();
        if !names.is_empty() {
            writeln!(text, "| `{}` | {} |", topic.name, names.join(", "))?;
        }
    }
    Ok(())
}

fn no_effect_section(
    text: &mut String,
    brokers: &[Setting],
    is_listed: impl Fn(&str) -> bool,
) -> Result<()> {
    text.push_str("\n## Known, without effect\n\nReported once at the start.\n\n");
    let unlisted = brokers
        .iter()
        .filter(|broker| !broker.internal && !is_listed(&broker.name));
    let mut names: Vec<&str> = unlisted.map(|broker| broker.name.as_str()).collect();
    names.sort_unstable();
    for name in names {
        writeln!(text, "- `{name}`")?;
    }
    Ok(())
}

/// The broker settings that supply a topic config's default, each with its unit conversion factor.
fn synonyms(topic: &Setting) -> impl Iterator<Item = (&str, Option<&str>)> {
    let names = topic
        .mode_or_synonyms
        .split('|')
        .filter(|name| *name != "-");
    names.map(|name| match name.split_once('*') {
        Some((name, factor)) => (name, Some(factor)),
        None => (name, None),
    })
}

fn default(setting: &Setting) -> String {
    match setting.default.as_str() {
        word @ ("none" | "empty") => word.to_owned(),
        text => format!("`{text}`"),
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
