//! Redpanda's commands, as far as compose files call them: `redpanda start` with its flags, and of `rpk` what checks and scripts
//! ask.

use thalweg_wire::messages::CreateTopicsRequest;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use tokio::time::{Instant, sleep};

use super::options::{Known, Options, flag, perhaps, value};
use super::thrown::Thrown;
use super::tool::{API_TIMEOUT, Outcome, arrive};
use crate::client::{Client, parse_bootstrap};
use crate::commands::cluster::health_report::{POLL_INTERVAL, POLL_TIMEOUT, Report};
use crate::output::Output;
use crate::session::block_on;
use crate::start::StartOptions;

/// Flags that have a counterpart here.
const USED: &[Known] = &[
    value("kafka-addr"),
    value("advertise-kafka-addr"),
    value("node-id"),
    value("rack"),
    value("set"),
    value("seeds"),
    value("advertise-rpc-addr"),
];

/// Flags of a server that is built otherwise, or of parts that are not here.
const WITHOUT_EFFECT: &[Known] = &[
    value("pandaproxy-addr"),
    value("advertise-pandaproxy-addr"),
    value("schema-registry-addr"),
    value("rpc-addr"),
    value("mode"),
    value("smp"),
    value("memory"),
    value("reserve-memory"),
    value("default-log-level"),
    value("logger-log-level"),
    value("config"),
    value("install-dir"),
    value("timeout"),
    value("well-known-io"),
    perhaps("check"),
    perhaps("overprovisioned"),
    perhaps("unsafe-bypass-fsync"),
    perhaps("lock-memory"),
];

/// Properties behind `--set redpanda.`, with Kafka's names.
const PROPERTIES: &[(&str, &str)] = &[
    ("auto_create_topics_enabled", "auto.create.topics.enable"),
    ("default_topic_partitions", "num.partitions"),
    ("default_topic_replications", "default.replication.factor"),
    ("log_retention_ms", "log.retention.ms"),
    ("log_segment_size", "log.segment.bytes"),
    ("kafka_batch_max_bytes", "message.max.bytes"),
    (
        "group_initial_rebalance_delay",
        "group.initial.rebalance.delay.ms",
    ),
];

/// What test containers for Redpanda wait for.
const AWAITED: &[&str] = &["Started Kafka API server", "Successfully started Redpanda!"];

/// `redpanda start …`: a node with the settings that the flags mean.
pub(super) fn start(out: &mut Output, words: &[String]) -> Outcome {
    // Compose files write a flag and its value as one word.
    let words: Vec<String> = words
        .iter()
        .flat_map(|word| word.split_whitespace().map(str::to_owned))
        .collect();
    let parsed = match words.split_first() {
        Some((word, flags)) if word == "start" => translate(flags),
        _ => Err("only redpanda start is supported".to_owned()),
    };
    match parsed {
        Ok((mut options, ignored)) => {
            if !ignored.is_empty() {
                let ignored = ignored.join(", --");
                let said = format!("ignored flags: --{ignored}");
                options.notices.push(said);
            }
            Outcome::Start(options)
        }
        Err(wrong) => {
            out.notice_lines(wrong);
            Outcome::Done(1)
        }
    }
}

/// Settings, and flags without effect.
fn translate(flags: &[String]) -> Result<(StartOptions, Vec<&'static str>), String> {
    let known: Vec<Known> = USED.iter().chain(WITHOUT_EFFECT).copied().collect();
    let options = Options::parse(&known, flags)?;
    let mut settings = Vec::new();
    let mut set = |key: &str, value: String| settings.push((key.to_owned(), value));
    let own = options.get("advertise-rpc-addr");
    if let Some(seed) = options
        .all("seeds")
        .iter()
        .find(|seed| Some(seed.as_str()) != own)
    {
        // Alone it would be a second cluster with the same name.
        return Err(format!(
            "--seeds {seed} names another node; start one node without it"
        ));
    }
    let listeners = listeners(options.get("kafka-addr").unwrap_or("0.0.0.0:9092"));
    let map = listeners
        .iter()
        .map(|(name, _)| format!("{name}:PLAINTEXT"));
    set(
        "listener.security.protocol.map",
        map.collect::<Vec<_>>().join(","),
    );
    set("listeners", joined(&listeners));
    if let Some(told) = options.get("advertise-kafka-addr") {
        set("advertised.listeners", joined(&self::listeners(told)));
    }
    for (flag, key) in [("node-id", "node.id"), ("rack", "broker.rack")] {
        if let Some(value) = options.get(flag) {
            set(key, value.to_owned());
        }
    }
    let mut ignored: Vec<&'static str> = WITHOUT_EFFECT.iter().map(|(name, _)| *name).collect();
    ignored.retain(|name| options.has(name));
    for (key, value) in options.pairs("set") {
        let name = key.strip_prefix("redpanda.").unwrap_or(&key);
        match PROPERTIES.iter().find(|(own, _)| *own == name) {
            Some((_, key)) => set(key, value),
            None if !ignored.contains(&"set") => ignored.push("set"),
            None => {}
        }
    }
    let options = StartOptions {
        overrides: settings,
        awaited: AWAITED,
        ..StartOptions::default()
    };
    Ok((options, ignored))
}

/// `internal://0.0.0.0:9092,…`, or an address without a name.
fn listeners(text: &str) -> Vec<(String, String)> {
    let one = |text: &str| match text.trim().split_once("://") {
        Some((name, address)) => (name.to_ascii_uppercase(), address.to_owned()),
        None => ("DEFAULT".to_owned(), text.trim().to_owned()),
    };
    text.split(',').map(one).collect()
}

fn joined(listeners: &[(String, String)]) -> String {
    let texts = listeners
        .iter()
        .map(|(name, address)| format!("{name}://{address}"));
    texts.collect::<Vec<_>>().join(",")
}

const RPK: &[Known] = &[
    value("brokers"),
    value("X"),
    value("partitions"),
    value("p"),
    value("replicas"),
    value("r"),
    value("topic-config"),
    value("c"),
    flag("exit-when-healthy"),
    flag("watch"),
];

/// `rpk cluster health|info`, `rpk topic create|list`, `rpk redpanda start`.
pub(super) fn rpk(out: &mut Output, words: &[String]) -> Outcome {
    if let Some((first, rest)) = words.split_first()
        && first == "redpanda"
    {
        return start(out, rest);
    }
    let options = match Options::parse(RPK, words) {
        Ok(options) => options,
        Err(wrong) => {
            out.notice_lines(wrong);
            return Outcome::Done(1);
        }
    };
    let mut done = Ok(String::new());
    let ran = block_on(async {
        done = ask(out, &options).await;
        Ok(())
    });
    let done = ran.map_err(|failure| failure.to_string()).and(done);
    Outcome::Done(match done {
        Ok(text)
            if out
                .bytes(text.as_bytes())
                .and_then(|()| out.flush())
                .is_ok() =>
        {
            0
        }
        Ok(_) => 1,
        Err(wrong) => {
            out.notice_lines(wrong);
            1
        }
    })
}

async fn ask(out: &mut Output, options: &Options) -> Result<String, String> {
    let pairs = options.pairs("X");
    let named = pairs.iter().find(|(key, _)| key == "brokers");
    let servers = options
        .get("brokers")
        .or_else(|| named.map(|(_, value)| value.as_str()));
    let variable = std::env::var(crate::connect::BOOTSTRAP_VARIABLE).ok();
    let servers = servers
        .or(variable.as_deref())
        .unwrap_or(crate::connect::DEFAULT_BOOTSTRAP);
    let client = Client::new(
        parse_bootstrap(servers)?,
        POLL_TIMEOUT,
        crate::client::Security::default(),
    );
    let words: Vec<&str> = options.words.iter().map(String::as_str).collect();
    if let ["cluster", "health" | "info"] | ["topic", "list" | "create", ..] = words[..] {
        arrive(&client, out)
            .await
            .map_err(|thrown| thrown.message)?;
    }
    let failed = |error: crate::client::ClientError| error.to_string();
    match words[..] {
        ["cluster", "health"] => health(&client, options.has("exit-when-healthy")).await,
        ["cluster", "info"] => {
            let metadata = client.metadata(Some(&[]), false).await.map_err(failed)?;
            let id = metadata.cluster_id.map(String::from).unwrap_or_default();
            let mut text =
                format!("CLUSTER\n=======\n{id}\n\nBROKERS\n=======\nID    HOST  PORT\n");
            for broker in metadata.brokers {
                text.push_str(&format!(
                    "{}     {}  {}\n",
                    broker.node_id, broker.host, broker.port
                ));
            }
            Ok(text)
        }
        ["topic", "list"] => {
            let topics = client.all_topics().await.map_err(failed)?;
            let mut text = "NAME  PARTITIONS  REPLICAS\n".to_owned();
            for topic in topics.iter().filter(|topic| !topic.internal) {
                let replicas = topic
                    .partitions
                    .first()
                    .map_or(0, |first| first.replicas.len());
                text.push_str(&format!(
                    "{}  {}  {replicas}\n",
                    topic.name,
                    topic.partitions.len()
                ));
            }
            Ok(text)
        }
        ["topic", "create", ref names @ ..] if !names.is_empty() => {
            create(&client, options, names).await
        }
        _ => Err(format!(
            "rpk {} is not supported; use cluster health, cluster info, topic create or topic list",
            words.join(" ")
        )),
    }
}

/// The report in rpk's layout. With `waits`, an unhealthy cluster is checked again, and is an error in the end.
async fn health(client: &Client, waits: bool) -> Result<String, String> {
    let deadline = Instant::now() + API_TIMEOUT;
    loop {
        let report = match Report::collect(client).await {
            Err(error) if waits && error.is_transient() => Report::unreachable(&error),
            result => result.map_err(|error| error.to_string())?,
        };
        if report.healthy || !waits {
            return Ok(overview(&report));
        }
        if Instant::now() >= deadline {
            return Err(overview(&report));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn overview(report: &Report) -> String {
    let names = |names: &[String]| format!("[{}]", names.join(", "));
    let partitions = |kind: &str, found: &[String]| {
        (format!("{kind} partitions ({})", found.len()), names(found))
    };
    let all = Vec::from_iter(report.brokers_up.union(&report.nodes_down));
    let down = Vec::from_iter(&report.nodes_down);
    let lines = [
        ("Healthy".to_owned(), report.healthy.to_string()),
        ("Unhealthy reasons".to_owned(), names(&report.reasons)),
        (
            "Controller ID".to_owned(),
            report.controller.unwrap_or(-1).to_string(),
        ),
        ("All nodes".to_owned(), format!("{all:?}")),
        ("Nodes down".to_owned(), format!("{down:?}")),
        partitions("Leaderless", &report.leaderless_partitions),
        partitions("Under-replicated", &report.under_replicated_partitions),
    ];
    let lines = lines.map(|(name, value)| format!("{:<33} {value}\n", name + ":"));
    format!(
        "CLUSTER HEALTH OVERVIEW\n=======================\n{}",
        lines.concat()
    )
}

async fn create(client: &Client, options: &Options, names: &[&str]) -> Result<String, String> {
    let first = |names: &[&'static str]| options.first_of(names);
    let partitions = first(&["partitions", "p"]).map(|name| options.number(name));
    let replicas = first(&["replicas", "r"]).map(|name| options.number(name));
    let mut configs = options.pairs("topic-config");
    configs.extend(options.pairs("c"));
    let config = |(name, value): &(String, String)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    };
    let (partitions, replicas) = (
        partitions.transpose()?.flatten().unwrap_or(-1),
        replicas.transpose()?.flatten().unwrap_or(-1),
    );
    let topic = |name: &&str| CreatableTopic {
        name: (*name).into(),
        num_partitions: partitions,
        replication_factor: replicas,
        configs: configs.iter().map(config).collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest {
        topics: names.iter().map(topic).collect(),
        timeout_ms: client.timeout_ms(),
        validate_only: false,
    };
    let answer = client
        .ask(&request)
        .await
        .map_err(|error| error.to_string())?;
    let mut text = "TOPIC  STATUS\n".to_owned();
    let mut failed = false;
    for result in answer.topics {
        let status = match Thrown::of(result.error_code, result.error_message.as_ref()) {
            Ok(()) => "OK".to_owned(),
            Err(thrown) => {
                failed = true;
                thrown
                    .code
                    .map_or(thrown.message, |code| code.name().to_owned())
            }
        };
        text.push_str(&format!("{}  {status}\n", result.name));
    }
    if failed { Err(text) } else { Ok(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_become_settings() {
        let flags = "--kafka-addr internal://0.0.0.0:9092,external://0.0.0.0:19092 --smp 1 --overprovisioned \
                     --advertise-kafka-addr internal://redpanda-0:9092,external://localhost:19092 --node-id 0 \
                     --set redpanda.auto_create_topics_enabled=false";
        let flags: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
        let (options, ignored) = translate(&flags).unwrap();
        let get = |key: &str| {
            let found = options.overrides.iter().find(|(own, _)| own == key);
            found.map(|(_, value)| value.as_str())
        };
        assert_eq!(
            get("listeners"),
            Some("INTERNAL://0.0.0.0:9092,EXTERNAL://0.0.0.0:19092")
        );
        assert_eq!(get("auto.create.topics.enable"), Some("false"));
        assert_eq!(get("node.id"), Some("0"));
        assert_eq!(ignored, ["smp", "overprovisioned"]);
    }

    #[test]
    fn a_node_of_a_larger_cluster_is_not_started_alone() {
        let flags = [
            "--seeds",
            "redpanda-0:33145",
            "--advertise-rpc-addr",
            "redpanda-1:33145",
        ];
        assert!(translate(&flags.map(str::to_owned)).is_err());
        let flags = ["--seeds", "a:33145", "--advertise-rpc-addr", "a:33145"];
        assert!(translate(&flags.map(str::to_owned)).is_ok());
    }
}
