//! Compares the settings of both clusters that clients and new topics depend on. A link does not
//! copy them.

use std::collections::BTreeMap;

use thalweg_link::rating::{Finding, Rating};
use thalweg_metadata::config::{ConfigSource, Synonym, broker_keys, topic_keys};
use thalweg_wire::messages::DescribeConfigsRequest;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;

use crate::client::{Client, ClientError, check_text};

/// Prefixes of the settings that are compared besides the defaults of topics. The others belong to
/// the machines, the listeners or the tuning of one cluster.
const COMPARED: &[&str] = &[
    "auto.create.topics.enable",
    "connections.max.",
    "default.replication.factor",
    "delegation.token.expiry.time.ms",
    "delegation.token.max.lifetime.ms",
    "delete.topic.enable",
    "errors.deadletterqueue.",
    "fetch.max.bytes",
    "group.consumer.",
    "group.initial.",
    "group.max.",
    "group.min.",
    "group.share.",
    "group.streams.",
    "log.cleaner.enable",
    "max.connection",
    "num.partitions",
    "offset.metadata.max.bytes",
    "offsets.retention.minutes",
    "producer.id.expiration.ms",
    "replica.selector.class",
    "sasl.kerberos.principal.to.local.rules",
    "socket.request.max.bytes",
    "ssl.principal.mapping.rules",
    "transaction.max.timeout.ms",
    "transactional.id.expiration.ms",
];

/// Prefixes of the topic configs whose defaults depend on a cluster's storage.
const OF_STORAGE: [&str; 3] = ["flush.", "local.", "remote."];

/// A broker's settings that have a value, each with the code of its layer.
type Described = BTreeMap<String, (String, i8)>;

/// The differences, and the lines of a properties file that remove them.
#[derive(Default)]
pub(super) struct Comparison {
    pub(super) findings: Vec<Finding>,
    pub(super) lines: Vec<String>,
}

/// The value that a broker uses for a setting with several keys.
struct Effective<'a> {
    /// The position of its key among those, which are in order of precedence.
    rank: usize,
    written: &'a str,
    /// The value in the unit of the first key.
    value: String,
    layer: i8,
}

fn effective<'a>(broker: &'a Described, keys: &[Synonym]) -> Option<Effective<'a>> {
    keys.iter().enumerate().find_map(|(rank, key)| {
        let (written, layer) = broker.get(key.name)?;
        let value = key.convert(&broker_keys().get(key.name)?.normal_form(written));
        Some(Effective {
            rank,
            written,
            value,
            layer: *layer,
        })
    })
}

async fn describe(client: &Client) -> Result<Vec<Described>, ClientError> {
    const BROKER: i8 = 4;

    let (mut brokers, mut all) = (client.metadata(Some(&[]), false).await?.brokers, Vec::new());
    brokers.sort_by_key(|broker| broker.node_id);
    for broker in brokers {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: BROKER,
                resource_name: broker.node_id.to_string().into(),
                configuration_keys: None,
            }],
            ..DescribeConfigsRequest::default()
        };
        let connection = client.broker(broker.node_id).await?;
        for result in connection.send(&request).await?.results {
            check_text(
                result.error_code,
                result.error_message.as_ref(),
                "DescribeConfigs",
            )?;
            let entries = result.configs.into_iter();
            let entries = entries
                .filter_map(|it| Some((it.name.into(), (it.value?.into(), it.config_source))));
            all.push(entries.collect());
        }
    }
    Ok(all)
}

/// Reads and compares the settings of all brokers. `is_ignored` tells the topic configs that have
/// no effect here.
pub(super) async fn compare(
    source: &Client,
    local: &Client,
    is_ignored: fn(&str) -> bool,
) -> Comparison {
    let (side, error) = match (describe(source).await, describe(local).await) {
        (Ok(source), Ok(local)) => return Comparison::of(&source, &local, is_ignored),
        (Err(error), _) => ("the source", error),
        (_, Err(error)) => ("this cluster", error),
    };
    Comparison {
        findings: vec![Finding {
            kind: "setting",
            name: "*".to_owned(),
            rating: Rating::Unknown,
            notes: vec![format!(
                "the broker settings of {side} cannot be read: {error}"
            )],
        }],
        lines: Vec::new(),
    }
}

impl Comparison {
    fn of(source: &[Described], local: &[Described], is_ignored: fn(&str) -> bool) -> Self {
        let is_among =
            |name: &str, prefixes: &[&str]| prefixes.iter().any(|it| name.starts_with(it));
        let mut comparison = Self::default();
        for key in topic_keys().iter() {
            if !is_ignored(key.name) && !is_among(key.name, &OF_STORAGE) {
                comparison.add(&key.synonyms, source, local);
            }
        }
        for name in broker_keys().iter().map(|key| key.name) {
            // Releases of Kafka differ in defaults that nobody has chosen.
            let mut entries = source.iter().chain(local).filter_map(|it| it.get(name));
            if is_among(name, COMPARED) && entries.any(|it| it.1 != ConfigSource::Default.wire()) {
                comparison.add(&[Synonym { name, factor: 1 }], source, local);
            }
        }
        comparison
    }

    fn add(&mut self, keys: &[Synonym], source: &[Described], local: &[Described]) {
        let mut at_source = source.iter().filter_map(|it| effective(it, keys));
        let Some(there) = at_source.next() else {
            return;
        };
        let other = at_source.find(|it| it.value != there.value);
        let differing = local.iter().map(|it| effective(it, keys));
        let here = differing
            .filter(|it| other.is_some() || it.as_ref().is_none_or(|it| it.value != there.value))
            .min_by_key(|it| it.as_ref().map(|it| it.rank));
        let Some(here) = here else {
            return;
        };

        // A line has no effect beside a key that takes precedence.
        let (name, value) = if here.as_ref().is_some_and(|it| it.rank < there.rank) {
            (keys[0].name, there.value.as_str())
        } else {
            (keys[there.rank].name, there.written)
        };
        let show = |it: &Effective<'_>| format!("{}={}", keys[it.rank].name, it.written);
        let obstacle = other
            .map(|it| {
                format!(
                    "another broker of the source has {}, so choose one",
                    show(&it)
                )
            })
            .or_else(|| obstacle(name, value, here.as_ref(), local.len()));
        if obstacle.is_none() {
            self.lines.push(format!(
                "{name}={}",
                value.replace('\\', "\\\\").replace('\n', "\\n")
            ));
        }
        let here = here.as_ref().map_or_else(|| "no value".to_owned(), show);
        let note = format!("the source has {}, and this cluster {here}", show(&there));
        self.findings.push(Finding {
            kind: "setting",
            name: name.to_owned(),
            rating: Rating::Differs,
            notes: [note].into_iter().chain(obstacle).collect(),
        });
    }
}

/// Returns why this line should not be added to the nodes' files.
fn obstacle(
    name: &str,
    value: &str,
    here: Option<&Effective<'_>>,
    brokers: usize,
) -> Option<String> {
    if let Err(error) = broker_keys().get(name)?.parse(value) {
        return Some(format!("this cluster does not accept that value: {error}"));
    }
    let is_count = matches!(name, "default.replication.factor" | "min.insync.replicas");
    let replicas = |text: &str| text.parse::<usize>().ok().filter(|_| is_count);
    let is_less_safe = replicas(value) < here.and_then(|it| replicas(&it.value))
        || matches!(
            (name, value),
            (
                "unclean.leader.election.enable" | "log.write.caching",
                "true"
            )
        );
    let is_class = name.ends_with("class") || name.ends_with("assignors");
    let dynamic = [
        ConfigSource::DynamicBroker,
        ConfigSource::DynamicDefaultBroker,
    ];

    let reason = if replicas(value) > Some(brokers) {
        "this cluster has too few brokers for that value"
    } else if is_less_safe {
        "the value here is safer"
    } else if is_class && value.contains('.') && !value.starts_with("org.apache.kafka.") {
        "this cluster cannot load Java classes"
    } else if dynamic.map(ConfigSource::wire).contains(&here?.layer) {
        "a dynamic setting overrides the nodes' files here, so change that"
    } else {
        return None;
    };
    Some(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A semicolon separates brokers, and `!` marks a dynamic setting.
    fn cluster(text: &str) -> Vec<Described> {
        let setting = |text: &str| {
            let (key, value) = text.trim_end_matches('!').split_once('=').unwrap();
            let layer = if text.ends_with('!') { 3 } else { 4 };
            (key.to_owned(), (value.to_owned(), layer))
        };
        text.split(';')
            .map(|it| it.split_whitespace().map(setting).collect())
            .collect()
    }

    #[test]
    fn a_line_is_offered_only_if_it_has_the_effect_of_the_source_and_is_safe() {
        // The columns are the source, this cluster, the line, and a part of the notes.
        let rows = r"log.retention.hours=-1 | log.retention.hours=168 | log.retention.hours=-1 | =168
            log.retention.hours=1 | log.retention.ms=3600000 log.retention.hours=168 | |
            log.retention.hours=1 | log.retention.minutes=5 | log.retention.ms=3600000 | minutes=5
            log.retention.ms=1 | log.retention.ms=2! | | dynamic
            num.partitions=6 | num.partitions=6; num.partitions=1 | num.partitions=6 | =1
            num.partitions=1; num.partitions=6 | num.partitions=1 | | choose one
            default.replication.factor=3 | default.replication.factor=1 | | too few
            min.insync.replicas=1 | min.insync.replicas=2 | | safer
            log.segment.bytes=1024 | log.segment.bytes=1048576 | | does not accept
            replica.selector.class=com.shop.Near | | | Java
            ssl.principal.mapping.rules=RULE:(\w+)/$1/ | | ssl.principal.mapping.rules=RULE:(\\w+)/$1/ | no value
            log.dirs=a node.id=1 num.io.threads=3 | log.dirs=b node.id=2 | |";
        for row in rows.lines() {
            let cells = Vec::from_iter(row.split('|').map(str::trim));
            let found = Comparison::of(&cluster(cells[0]), &cluster(cells[1]), |_| false);
            let notes: String = found.findings.iter().map(|it| it.notes.concat()).collect();
            assert_eq!(found.lines.concat(), cells[2], "{row}");
            assert_eq!(notes.is_empty(), cells[3].is_empty(), "{row}");
            assert!(notes.contains(cells[3]), "{row}: {notes}");
        }
    }
}
