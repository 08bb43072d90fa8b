//! Fuzzes all parsing of settings: properties files, environment variables, command-line overrides,
//! listeners, the values of all keys, and dynamic config changes.

use std::path::Path;

use thalweg_metadata::MetadataImage;
use thalweg_metadata::config::{
    Check, ConfigKey, ConfigLayers, ConfigResource, ConfigTable, ConfigType, StaticConfigs,
    broker_keys, client_metrics_keys, group_keys, topic_keys,
};
use thalweg_metadata::controller::{
    AlterConfigs, ConfigChange, ConfigOp, ConfigUpdates, Controller, ResourceUpdate,
};
use thalweg_metadata::record::{MetadataRecord, TopicCreated};
use thalweg_metadata::start::{
    ClientListener, Endpoint, Origin, Settings, client_listeners, cross_check, fluvio_listeners,
    metrics_listener,
};
use thalweg_model::{BrokerId, Uuid};
use thalweg_text::properties::{self, Entry};

use super::{Target, no_checksum};
use crate::{Rng, with_memory_limit};

/// Memory per byte of a properties file. A 2-byte entry becomes a 56-byte struct with two strings,
/// in a vector that doubles. An invalid 2-byte listener becomes an error of about 200 bytes.
const START_EXPANSION: usize = 256;

/// Memory per byte of a value. A 2-byte list element becomes a 24-byte string plus its content, and
/// is copied for deduplication, in vectors that double.
const VALUE_EXPANSION: usize = 128;

/// Memory for describing all settings: about 600, each with its layers.
const DESCRIBED_BYTES: usize = 1 << 20;

/// Separates the sections of one input.
const SEPARATOR: char = '\u{1}';

const BROKER: BrokerId = BrokerId(1);
const TOPIC: &str = "topic";

pub(super) const PROPERTIES: Target = Target {
    name: "properties",
    make: |rng| file(rng).into_bytes(),
    repair: no_checksum,
    take: |input| {
        // A UTF-16 code unit takes up to three bytes as UTF-8.
        let limit = 3 * START_EXPANSION * input.len();
        let Ok(entries) = with_memory_limit(limit, || properties::parse(input)) else {
            return;
        };
        let written = to_properties(&entries);
        let again = properties::parse(written.as_bytes()).expect("the written file parses");
        let pairs = |entries: Vec<Entry>| -> Vec<(String, String)> {
            let pairs = entries.into_iter();
            pairs.map(|entry| (entry.key, entry.value)).collect()
        };
        assert_eq!(pairs(again), pairs(entries), "entries round-trip");
    },
};

pub(super) const START: Target = Target {
    name: "start-settings",
    make: generate_startup,
    repair: no_checksum,
    take: |input| check_startup(&String::from_utf8_lossy(input)),
};

pub(super) const CHANGES: Target = Target {
    name: "changed-settings",
    make: generate_changes,
    repair: no_checksum,
    take: |input| check_changes(&String::from_utf8_lossy(input)),
};

/// A properties text as `Properties.store` of Java writes it.
fn to_properties(entries: &[Entry]) -> String {
    let mut text = String::new();
    for entry in entries {
        escape(&mut text, &entry.key, true);
        text.push('=');
        escape(&mut text, &entry.value, false);
        text.push('\n');
    }
    text
}

fn escape(into: &mut String, text: &str, is_key: bool) {
    for (at, c) in text.chars().enumerate() {
        match c {
            ' ' if is_key || at == 0 => into.push_str("\\ "),
            '\t' => into.push_str("\\t"),
            '\n' => into.push_str("\\n"),
            '\r' => into.push_str("\\r"),
            '\u{c}' => into.push_str("\\f"),
            '\\' | '=' | ':' | '#' | '!' => into.extend(['\\', c]),
            ' '..='~' => into.push(c),
            _ => {
                let mut units = [0; 2];
                for unit in c.encode_utf16(&mut units) {
                    into.push_str(&format!("\\u{unit:04X}"));
                }
            }
        }
    }
}

fn pick_str<'t>(rng: &mut Rng, choices: &[&'t str]) -> &'t str {
    let picked: &&str = rng.pick(choices);
    picked
}

/// A plausible value for a key.
fn value(rng: &mut Rng, key: &ConfigKey) -> String {
    let candidates: Vec<&str> = match &key.check {
        Check::OneOf(words) | Check::OneOfAnyCase(words) => words.clone(),
        Check::List { elements, .. } => elements.clone(),
        Check::Range { min, max } => [*min, *max].into_iter().flatten().collect(),
        Check::QuorumVoters => vec!["1@localhost:9093", "1@[::1]:1"],
        Check::BootstrapServers => vec!["localhost:9092", "[::1]:1"],
        Check::ShareOffsetReset => vec!["latest", "by_duration:P1DT2H3M4.5S"],
        Check::ThrottledReplicas => vec!["*", "0:1", "1:1,2:1"],
        Check::GzipLevel => vec!["-1", "9"],
        Check::Any | Check::NonEmpty => Vec::new(),
    };

    if rng.below(2) == 0 && !candidates.is_empty() {
        return (*rng.pick(&candidates)).to_owned();
    }

    let common: &[&str] = match key.kind {
        ConfigType::Boolean => &["true", "FALSE", " true "],
        ConfigType::Int | ConfigType::Short => &["0", "1", "-1", "+5", "65535", "2147483647"],
        ConfigType::Long => &["0", "-1", "-2", "3600000", "9223372036854775807"],
        ConfigType::Double => &["0.5", "1e-7", "NaN", "1.5d", "-Infinity", "123456789"],
        ConfigType::List => &["a", "a, b ,c", "delete,compact", ",", "", "a,a,a"],
        ConfigType::String | ConfigType::Class | ConfigType::Password => &[
            "",
            "x",
            "org.example.Type",
            "A:PLAINTEXT,B:SSL",
            "\u{1f30a} ",
        ],
    };

    match (rng.below(3), key.default.text()) {
        (0, Some(default)) => default.to_owned(),
        _ => (*rng.pick(common)).to_owned(),
    }
}

const LISTENERS: &[&str] = &[
    "PLAINTEXT://:9092",
    "PLAINTEXT://0.0.0.0:9092,CONTROLLER://:9093",
    "A://[::1]:0,B://localhost:1",
    "SSL://h:65535",
    "PLAINTEXT://:1,PLAINTEXT://:1",
    "://",
];

/// A setting of the broker, often one about listeners.
fn setting(rng: &mut Rng) -> (String, String) {
    let pairs: &[(&str, &[&str])] = &[
        ("listeners", LISTENERS),
        ("advertised.listeners", LISTENERS),
        ("controller.listener.names", &["CONTROLLER", "a, B"]),
        (
            "listener.security.protocol.map",
            &["A:PLAINTEXT,B:plaintext", "A:SSL", "A"],
        ),
        (
            "thalweg.metrics.listener",
            &["0", ":9644", "[::1]:0", "h:99999"],
        ),
        ("log.dirs", &["a", "a, b ,c", ""]),
        ("node.id", &["1", "2", " 1 "]),
        ("broker.id", &["1", "-1"]),
        ("listener.name.a.ssl.key.password", &["secret"]),
    ];

    if rng.below(3) == 0 {
        let (key, values) = rng.pick(pairs);
        return ((*key).to_owned(), (*rng.pick(values)).to_owned());
    }

    let keys: Vec<&ConfigKey> = broker_keys().iter().collect();
    let key = rng.pick(&keys);
    (key.name.to_owned(), value(rng, key))
}

/// A properties file that uses all features of the syntax.
fn file(rng: &mut Rng) -> String {
    let mut text = String::new();
    for _ in 0..rng.below(12) {
        text.push_str(pick_str(
            rng,
            &["", "", "", "# a comment \\\n", "! = x\n", "\n", " \t\u{c}"],
        ));
        let (key, value) = setting(rng);
        text.push_str(&key);
        text.push_str(pick_str(rng, &["=", "=", ":", " ", " = ", "\t:\\\n  "]));
        if rng.below(3) == 0 {
            escape(&mut text, &value, false);
        } else {
            text.push_str(&value);
        }
        text.push_str(pick_str(
            rng,
            &["\n", "\n", "\r\n", "\r", " \n", "\\\n  \n", "\\u00e4\\q\n"],
        ));
    }
    text
}

/// Generates a properties file, environment variables and overrides, with one setting per line.
fn generate_startup(rng: &mut Rng) -> Vec<u8> {
    let mut text = file(rng);
    text.push(SEPARATOR);

    for _ in 0..rng.below(4) {
        let (key, value) = setting(rng);
        let name = key.replace('_', "__").replace('-', "___").replace('.', "_");
        let prefix = pick_str(
            rng,
            &[
                "KAFKA_",
                "KAFKA_",
                "KAFKA_CFG_",
                "kafka_",
                "KAFKA_CONFLUENT_",
            ],
        );
        text.push_str(&format!("{prefix}{}={value}\n", name.to_ascii_uppercase()));
    }
    text.push_str(pick_str(
        rng,
        &["", "CLUSTER_ID=c\n", "KAFKA_HEAP_OPTS=-Xmx1g\n"],
    ));

    text.push(SEPARATOR);
    for _ in 0..rng.below(4) {
        let (key, value) = setting(rng);
        text.push_str(&format!("{key}={value}\n"));
    }
    text.into_bytes()
}

/// Reads the settings as the broker does at startup.
fn check_startup(text: &str) {
    let mut texts = text.splitn(3, SEPARATOR).chain(["", ""]);
    let [file, variables, options] = [(); 3].map(|()| texts.next().unwrap_or_default());
    let pairs = |lines: &str| -> Vec<(String, String)> {
        let pairs = lines.lines().filter_map(|line| line.split_once('='));
        let owned = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        owned.collect()
    };
    let (variables, options) = (pairs(variables), pairs(options));

    let (settings, problems, listeners) = with_memory_limit(START_EXPANSION * text.len(), || {
        let mut settings = Settings::with_defaults();
        // A malformed file adds no settings.
        let _malformed = settings.add_file(Path::new("f"), file.as_bytes());
        drop(settings.add_environment(variables));
        for (key, value) in &options {
            settings.set(key.trim(), value.trim(), Origin::CommandLine("--override"));
        }

        let mut problems = settings.check_values();
        problems.extend(cross_check(&settings));
        problems.extend(metrics_listener(&settings).err());
        problems.extend(fluvio_listeners(&settings).err());
        let listeners = client_listeners(&settings);
        problems.extend(listeners.clone().err().into_iter().flatten());
        (settings, problems, listeners)
    });
    assert!(
        problems
            .iter()
            .all(|problem| !problem.to_string().is_empty())
    );

    for (key, setting) in settings.explicit() {
        if let Some(key) = broker_keys().get(key) {
            assert_round_trip(key, &setting.value);
        }
    }

    if let Ok(listeners) = &listeners {
        assert_eq!(
            listeners,
            &reparse_listeners(&settings, listeners),
            "listeners round-trip"
        );
    }

    if problems.is_empty() {
        let start = settings.into_static();
        let empty_image = MetadataImage::default();
        let layers = ConfigLayers::new(&empty_image, BROKER, &start);
        assert_usable(&layers, START_EXPANSION * text.len());
        let topic = layers.topic_config(TOPIC);
        let (min_lag, max_lag) = (topic.min_compaction_lag_ms, topic.max_compaction_lag_ms);
        assert!(max_lag.is_none_or(|max_lag| min_lag <= max_lag));
    }
}

/// Writes parsed listeners into new settings, and parses them again.
fn reparse_listeners(settings: &Settings, listeners: &[ClientListener]) -> Vec<ClientListener> {
    let text = |endpoint: &Endpoint| {
        let Endpoint { name, host, port } = endpoint;
        format!("{name}://[{host}]:{port}")
    };

    let mut again = Settings::with_defaults();
    let map = "listener.security.protocol.map";
    if let Some(protocols) = settings.given(map) {
        again.set(map, protocols, Origin::CommandLine("again"));
    }

    let bound: Vec<String> = listeners
        .iter()
        .map(|listener| text(&listener.bound))
        .collect();
    let advertised = listeners
        .iter()
        .filter_map(|listener| listener.advertised.as_ref());
    let advertised: Vec<String> = advertised.map(text).collect();
    again.set("listeners", &bound.join(","), Origin::CommandLine("again"));
    again.set(
        "advertised.listeners",
        &advertised.join(","),
        Origin::CommandLine("again"),
    );

    client_listeners(&again).unwrap_or_default()
}

/// Checks that a parsed value, once displayed, parses to the same value.
fn assert_round_trip(key: &ConfigKey, text: &str) {
    let Ok(value) = with_memory_limit(VALUE_EXPANSION * text.len(), || key.parse(text)) else {
        return;
    };
    let displayed = value.to_string();
    let again = key.parse(&displayed).map(|again| again.to_string());
    assert_eq!(again, Ok(displayed), "{} from {text:?}", key.name);
}

/// Checks that accepted settings can be read and described for every kind of resource.
fn assert_usable(layers: &ConfigLayers<'_>, bytes: usize) {
    let numbers = broker_keys().iter().filter(|key| {
        let default = key.default.text().map(str::parse::<i32>);
        key.kind == ConfigType::Int && default.is_some_and(|default| default.is_ok())
    });
    for key in numbers {
        let number = layers.broker_integer(key.name);
        assert!(i32::try_from(number).is_ok(), "{} is {number}", key.name);
    }
    let bytes = DESCRIBED_BYTES + bytes;
    with_memory_limit(bytes, || drop(layers.describe_broker()));
    with_memory_limit(bytes, || drop(layers.describe_all_brokers()));
    with_memory_limit(bytes, || drop(layers.describe_topic(TOPIC)));
    with_memory_limit(bytes, || drop(layers.describe_group("g")));
    with_memory_limit(bytes, || drop(layers.describe_client_metrics("m")));
    with_memory_limit(bytes, || drop(layers.topic_config(TOPIC)));
}

/// Config resources: the wire type, the table of keys, and a name.
fn resources() -> [(u8, &'static ConfigTable, &'static str); 5] {
    [
        (2, topic_keys(), TOPIC),
        (4, broker_keys(), ""),
        (4, broker_keys(), "1"),
        (16, client_metrics_keys(), "m"),
        (32, group_keys(), "g"),
    ]
}

/// Generates one change per line: resource type, resource name, operation, key and value.
fn generate_changes(rng: &mut Rng) -> Vec<u8> {
    let mut text = String::new();
    for _ in 0..=rng.below(12) {
        let (kind, table, name) = *rng.pick(&resources());
        let keys: Vec<&ConfigKey> = table.iter().collect();
        let key = rng.pick(&keys);
        let op = rng.pick(&[0, 0, 0, 1, 2, 3, 9, 10, 77]);
        let value = value(rng, key);
        text.push_str(&format!("{kind} {name} {op} {} {value}\n", key.name));
    }
    text.into_bytes()
}

/// A pseudo-operation that replaces all configs of a resource.
const REPLACE_ALL: i8 = 9;

fn parse_update(line: &str) -> Option<ResourceUpdate> {
    let mut words = line.splitn(5, ' ');
    let kind = words.next()?.parse().ok()?;
    let name = words.next()?.to_owned();
    let op = words.next()?.parse().ok()?;
    let key = words.next()?.to_owned();
    let value = words.next().map(str::to_owned);
    let updates = if op == REPLACE_ALL {
        ConfigUpdates::ReplaceAll(vec![(key, value)])
    } else {
        let op = ConfigOp::from_wire(op);
        ConfigUpdates::Incremental(vec![ConfigChange { key, op, value }])
    };
    Some(ResourceUpdate {
        kind,
        name,
        updates,
    })
}

/// Alters configs as a client does, applies the records of accepted changes, and checks the
/// resulting image.
fn check_changes(text: &str) {
    let start = StaticConfigs::default();
    let topic = MetadataRecord::TopicCreated(TopicCreated {
        name: TOPIC.into(),
        id: Uuid::from_bytes([7; 16]),
    });

    let empty = MetadataImage::default();
    let (mut image, _) = empty.apply([&topic]).expect("the topic is new");
    for update in text.lines().filter_map(parse_update) {
        for table in [
            topic_keys(),
            broker_keys(),
            client_metrics_keys(),
            group_keys(),
        ] {
            if let Some((key, value)) = first_entry(&update, table) {
                assert_round_trip(key, value);
            }
        }
        let command = AlterConfigs {
            resources: vec![update.clone()],
            validate_only: false,
        };
        let controller = Controller::new(&image, BROKER, &start);
        // The limit covers the whole input, because a change is validated together with its
        // resource's existing configs.
        let bytes = VALUE_EXPANSION * text.len();
        let outcome = with_memory_limit(bytes, || controller.alter_configs(&command, &[].into()));
        let is_accepted = outcome.reply.iter().all(|reply| reply.result.is_ok());
        assert!(is_accepted || outcome.records.is_empty());
        let (next, _) = image
            .apply(&outcome.records)
            .expect("the records apply to this image");
        image = next;
        if is_accepted {
            assert_usable(&ConfigLayers::new(&image, BROKER, &start), bytes);
            assert_reapplies(&update, &image, &start);
        }
    }
}

/// The key and the value that a change names, if the table has the key.
fn first_entry<'u>(
    update: &'u ResourceUpdate,
    table: &'static ConfigTable,
) -> Option<(&'static ConfigKey, &'u str)> {
    let (key, value) = match &update.updates {
        ConfigUpdates::Incremental(changes) => changes.first().map(|c| (&c.key, &c.value))?,
        ConfigUpdates::ReplaceAll(all) => all.first().map(|(key, value)| (key, value))?,
    };
    Some((table.get(key)?, value.as_deref()?))
}

/// Checks that replacing a resource's configs with their current values is accepted and changes
/// nothing.
fn assert_reapplies(update: &ResourceUpdate, image: &MetadataImage, start: &StaticConfigs) {
    let resource =
        ConfigResource::from_wire(update.kind, &update.name).expect("the resource is valid");
    let current = image.configs(&resource).iter();
    let again = current.map(|(key, value)| ((**key).to_owned(), Some((**value).to_owned())));
    let command = AlterConfigs {
        resources: vec![ResourceUpdate {
            updates: ConfigUpdates::ReplaceAll(again.collect()),
            ..update.clone()
        }],
        validate_only: false,
    };
    let outcome = Controller::new(image, BROKER, start).alter_configs(&command, &[].into());
    assert!(outcome.records.is_empty(), "nothing changes");
    let result = &outcome.reply[0].result;
    assert!(result.is_ok(), "{resource} is refused: {result:?}");
}
