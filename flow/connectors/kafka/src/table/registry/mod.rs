//! The schema registry of a table's key or value: its options, and a client for its REST API.

mod client;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flow_format::{Binding, REGISTRY_FORMATS, registry_option};
use flow_model::Options;
use flow_plan::Table;
use flow_state::cluster::ClusterConfig;
use percent_encoding::percent_decode_str;
use reqwest::Url;

pub use client::SchemaRegistry;

use super::scan::Topics;
use client::Endpoint;

/// Confluent's clients accept it before the name of each property.
const PROPERTY_PREFIX: &str = "schema.registry.";
const URL_PROPERTY: &str = "schema.registry.url";
const USER_INFO: &str = "basic.auth.user.info";
const TOKEN: &str = "bearer.auth.token";
/// The value that stands in place of a URL for the registry of the table's brokers.
pub const OF_CLUSTER: &str = "cluster";
/// Among the topics whose schemas may be used: all subjects that are not named as a key or a value.
pub const OTHER_SUBJECTS: &str = "*";
/// Precedes the Kafka client's properties among those of that registry.
const KAFKA_PREFIX: &str = "kafka.";
/// A property with the only topics whose schemas a table may use.
const TOPICS: &str = "thalweg.topics";
/// The property that [`reuse_schemas`] sets.
const REUSES_SCHEMAS: &str = "thalweg.reuses.schemas";
/// Flink's options. Each stands for the property that has dots for its hyphens.
const OPTIONS: [&str; 8] = [
    "basic-auth.credentials-source",
    "basic-auth.user-info",
    "bearer-auth.credentials-source",
    "bearer-auth.token",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.truststore.location",
    "ssl.truststore.password",
];

/// The prefixes of the options of a table's formats that use a registry.
fn prefixes(options: &Options) -> impl Iterator<Item = String> {
    let scopes = ["", "key.", "value."].into_iter();
    scopes.filter_map(|scope| {
        let name = options.get(&format!("{scope}format"))?;
        REGISTRY_FORMATS
            .contains(&name)
            .then(|| format!("{scope}{name}."))
    })
}

/// The topic whose ACLs apply to a subject, and whether the subject is named as its key or its
/// value.
pub fn topic_of(subject: &str) -> (&str, bool) {
    let name = thalweg_registry::split_context(subject).1;
    let stem = name.strip_suffix("-value").or(name.strip_suffix("-key"));
    (stem.unwrap_or(name), stem.is_some())
}

/// Whether an option says where a registry is, or how to connect to it.
pub fn is_connection_option(key: &str) -> bool {
    let name = key.split_once("-confluent.").map_or("", |(_, name)| name);
    name.starts_with("properties")
        || ["url", "schema-registry.url"].contains(&name)
        || OPTIONS.contains(&name)
}

/// The name of an option that holds a password, a token or a key of a registry.
pub fn secret_option(options: &Options) -> Option<&str> {
    let is_secret = |&(key, value): &(&str, &str)| {
        let text = if key.ends_with(".properties") {
            value
        } else {
            key
        };
        let marks = [
            "password",
            "user-info",
            "user.info",
            "auth.token",
            "keystore.key",
            "secret",
        ];
        is_connection_option(key)
            && flow_state::secrets::references(value).is_empty()
            && (marks.iter().any(|mark| text.contains(mark))
                || (key.ends_with(".url") && value.contains('@')))
    };
    options.iter().find(is_secret).map(|(key, _)| key)
}

fn configured_url(properties: &[(String, String)]) -> Option<&str> {
    let found = properties.iter().rfind(|(key, _)| key == URL_PROPERTY);
    found.map(|(_, url)| url.as_str())
}

/// The registry that the process uses unless a table names one, without credentials.
pub fn url_of_process(properties: &[(String, String)]) -> String {
    match configured_url(properties).map(parse_urls) {
        None => OF_CLUSTER.to_owned(),
        Some(Ok(urls)) => Vec::from_iter(urls.iter().map(address)).join(","),
        // Binding reports it, and the text may hold a password.
        Some(Err(_)) => URL_PROPERTY.to_owned(),
    }
}

/// A client of that registry. With `readable`, it gives only the schemas of those topics.
pub fn of_process(
    cluster: &ClusterConfig,
    readable: Option<&BTreeSet<String>>,
) -> Result<SchemaRegistry, String> {
    let table = Table {
        name: String::new(),
        columns: Vec::new(),
        primary_key: Vec::new(),
        partition_keys: Vec::new(),
        options: Options::from_iter([("format", REGISTRY_FORMATS[0])]),
        position: Default::default(),
    };
    let registry = connect(
        &with_defaults(&table, cluster).options,
        &format!("{}.", REGISTRY_FORMATS[0]),
    )?;
    Ok(SchemaRegistry {
        topics: readable.cloned(),
        ..registry
    })
}

/// Gives each format the registry of the process unless it names one, and the process's credentials
/// for it.
pub(crate) fn with_defaults(table: &Table, process: &ClusterConfig) -> Table {
    let mut merged = table.clone();
    for prefix in prefixes(&table.options) {
        let named = registry_option(&table.options, &prefix, "url").map(str::to_owned);
        let url = named.unwrap_or_else(|| url_of_process(&process.properties));
        if url == OF_CLUSTER {
            let brokers = super::cluster_config(&table.options);
            let brokers = brokers.map_or_else(|_| process.clone(), |it| it.with_defaults(process));
            super::set_servers(&mut merged.options, &brokers);
            for (key, value) in brokers.properties {
                merged
                    .options
                    .set(format!("{prefix}properties.{KAFKA_PREFIX}{key}"), value);
            }
        }
        merged.options.set(format!("{prefix}url"), url);
    }
    with_credentials(&merged, &process.properties)
}

/// Adds the process's registry properties to the formats that name no other registry than its
/// `schema.registry.url`.
fn with_credentials(table: &Table, properties: &[(String, String)]) -> Table {
    let mut merged = table.clone();
    let Some((text, Ok(configured))) = configured_url(properties).map(|it| (it, parse_urls(it)))
    else {
        return merged;
    };
    for prefix in prefixes(&table.options) {
        let named =
            registry_option(&table.options, &prefix, "url").and_then(|it| parse_urls(it).ok());
        let is_known = |url: &Url| configured.iter().any(|it| address(it) == address(url));
        if !named.is_some_and(|urls| urls.iter().all(is_known)) {
            continue;
        }
        let in_url = user_info_of(&configured).map(|it| (USER_INFO.to_owned(), it));
        let of_registry = properties.iter().filter(|(key, value)| {
            let scopes = [PROPERTY_PREFIX, "basic.auth.", "bearer.auth."];
            value != text && scopes.iter().any(|scope| key.starts_with(scope))
        });
        let own = client_properties(&table.options, &prefix).unwrap_or_default();
        let has_login = own.contains_key(USER_INFO) || own.contains_key(TOKEN);
        for (key, value) in in_url.iter().chain(of_registry) {
            let key = key.trim_start_matches(PROPERTY_PREFIX);
            if !(own.contains_key(key) || (has_login && key.contains(".auth."))) {
                // A command may lack the secrets that the workers have.
                let value =
                    flow_state::secrets::substitute(value).unwrap_or_else(|_| value.clone());
                merged
                    .options
                    .set(format!("{prefix}properties.{key}"), value);
            }
        }
    }
    merged
}

/// For a table that another user has defined: only the process decides which registry it connects
/// to.
pub fn with_url_of_process(table: &Table, properties: &[(String, String)]) -> Table {
    let mut own = table.clone();
    let others = table.options.iter();
    own.options = others
        .filter(|(key, _)| !is_connection_option(key))
        .collect();
    for prefix in prefixes(&table.options) {
        let is_of_cluster = registry_option(&table.options, &prefix, "url") == Some(OF_CLUSTER);
        let url = url_of_process(if is_of_cluster { &[] } else { properties });
        // The ids of the records may be those of another registry, where they mean other schemas.
        if url == OF_CLUSTER && !is_of_cluster {
            let topics = super::list(table.options.get("topic").unwrap_or_default());
            own.options.set(
                format!("{prefix}properties.{TOPICS}"),
                Vec::from_iter(topics).join(","),
            );
        }
        own.options.set(format!("{prefix}url"), url);
    }
    own
}

/// Returns the table with the process's own registry and credentials. Those could read all schemas,
/// so `readable` names the topics whose schemas the table may use.
pub fn with_own_registry(
    table: &Table,
    process: &ClusterConfig,
    readable: Option<&BTreeSet<String>>,
) -> Table {
    let mut own = with_url_of_process(table, &process.properties);
    if let Some(readable) = readable {
        let topics = Vec::from_iter(readable.iter().map(String::as_str)).join(",");
        for key in prefixes(&table.options).map(|it| format!("{it}properties.{TOPICS}")) {
            if own.options.get(&key).is_none() {
                own.options.set(key, &topics);
            }
        }
    }
    with_defaults(&own, process)
}

/// Makes a sink write with the ids that its schemas already have, also in a deleted subject.
///
/// An `INSERT` may ask for the id just after another process has run `DROP TABLE t`. To register the
/// schema would bring `t-value` back, which then refuses the columns of the next `CREATE TABLE t`.
pub fn reuse_schemas(options: &mut Options) {
    for prefix in Vec::from_iter(prefixes(options)) {
        options.set(format!("{prefix}properties.{REUSES_SCHEMAS}"), "true");
    }
}

/// The property of [`register_nothing`].
const IS_TRIAL: &str = "thalweg.trial";

/// Makes a sink encode with a made-up id, and leave its subjects as they are.
pub(super) fn register_nothing(options: &mut Options) {
    for prefix in Vec::from_iter(prefixes(options)) {
        options.set(format!("{prefix}properties.{IS_TRIAL}"), "true");
    }
}

/// Errors do not quote the text, which may hold a password.
fn parse_urls(text: &str) -> Result<Vec<Url>, String> {
    let parse = |text: &str| {
        let url = Url::parse(text.trim()).ok();
        url.filter(|url| matches!(url.scheme(), "http" | "https"))
            .ok_or_else(|| "expected http:// or https:// URLs, separated by commas".to_owned())
    };
    text.split(',').map(parse).collect()
}

/// Returns a URL without its credentials.
fn address(url: &Url) -> String {
    url.origin().ascii_serialization() + url.path().trim_end_matches('/')
}

fn user_info_of(urls: &[Url]) -> Option<String> {
    let url = urls.iter().find(|url| !url.username().is_empty())?;
    let pair = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    Some(percent_decode_str(&pair).decode_utf8_lossy().into_owned())
}

/// The properties that Flink would give Confluent's client.
fn client_properties(options: &Options, prefix: &str) -> Result<BTreeMap<String, String>, String> {
    let map = format!("{prefix}properties");
    let mut pairs = Vec::new();
    for entry in options
        .get(&map)
        .into_iter()
        .flat_map(|text| text.split(','))
    {
        let (key, value) = entry
            .split_once(':')
            .ok_or_else(|| format!("option '{map}': expected KEY:VALUE,KEY:VALUE"))?;
        pairs.push((
            key.trim().to_owned(),
            value.trim().trim_matches(['\'', '"']),
        ));
    }
    for (key, _) in options.iter() {
        let name = key
            .strip_prefix(&map)
            .and_then(|rest| rest.strip_prefix('.'));
        pairs.extend(name.and_then(|name| Some((name.to_owned(), options.get(key)?))));
    }
    for name in OPTIONS {
        let value = options.get(&format!("{prefix}{name}"));
        pairs.extend(value.map(|value| (name.replace('-', "."), value)));
    }
    let plain = |(key, value): (String, &str)| {
        (
            key.trim_start_matches(PROPERTY_PREFIX).to_owned(),
            value.to_owned(),
        )
    };
    Ok(pairs.into_iter().map(plain).collect())
}

/// Checks the options that start with `prefix`, without any I/O. `part` is `key` or `value`.
pub(super) fn bind(options: &Options, prefix: &str, part: &str) -> Result<Binding, String> {
    let topics = Topics::parse(options).ok();
    Ok(Binding {
        registry: Arc::new(connect(options, prefix)?),
        default_subject: topics.and_then(|it| Some(format!("{}-{part}", it.single()?))),
    })
}

fn connect(options: &Options, prefix: &str) -> Result<SchemaRegistry, String> {
    let properties = client_properties(options, prefix)?;
    let topics = properties
        .get(TOPICS)
        .map(|names| names.split(',').map(str::to_owned).collect());
    let reuses_schemas = properties.contains_key(REUSES_SCHEMAS);
    let is_trial = properties.contains_key(IS_TRIAL);
    let endpoint = match registry_option(options, prefix, "url") {
        None | Some(OF_CLUSTER) => {
            let of_kafka = |(key, value): (String, _)| {
                Some((key.strip_prefix(KAFKA_PREFIX)?.to_owned(), value))
            };
            Endpoint::Cluster(ClusterConfig {
                properties: properties.into_iter().filter_map(of_kafka).collect(),
                ..super::any_cluster_config(options)?
            })
        }
        // This is a table that is being planned. Its job opens it with the address.
        Some(urls) if flow_state::secrets::hides_address(urls) => {
            http_endpoint("https://secret.invalid", properties, prefix)?
        }
        Some(urls) => http_endpoint(urls, properties, prefix)?,
    };
    let subject = registry_option(options, prefix, "subject");
    Ok(SchemaRegistry {
        endpoint,
        subject: subject.unwrap_or_default().to_owned(),
        topics,
        reuses_schemas,
        is_trial,
    })
}

fn http_endpoint(
    urls: &str,
    mut properties: BTreeMap<String, String>,
    prefix: &str,
) -> Result<Endpoint, String> {
    let urls = parse_urls(urls).map_err(|cause| format!("option '{prefix}url': {cause}"))?;
    for (scheme, sources) in [
        ("basic", &["USER_INFO", "URL"][..]),
        ("bearer", &["STATIC_TOKEN"]),
    ] {
        let source = properties.get(&format!("{scheme}.auth.credentials.source"));
        if source.is_some_and(|source| !sources.iter().any(|it| it.eq_ignore_ascii_case(source))) {
            return Err(format!(
                "option '{prefix}{scheme}-auth.credentials-source' must be {}",
                sources.join(" or ")
            ));
        }
    }
    properties.extend(user_info_of(&urls).map(|it| (USER_INFO.to_owned(), it)));
    if properties.contains_key(USER_INFO) && properties.contains_key(TOKEN) {
        return Err(format!(
            "the options '{prefix}basic-auth.*' and '{prefix}bearer-auth.*' exclude each other"
        ));
    }
    let used = [USER_INFO, TOKEN, "ssl.truststore.", "ssl.key"];
    properties.retain(|key, _| used.iter().any(|it| key.starts_with(it)));
    Ok(Endpoint::Http {
        urls: urls.iter().map(address).collect::<Vec<_>>().join(","),
        properties: properties.into_iter().collect(),
    })
}
