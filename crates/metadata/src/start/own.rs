//! The `thalweg.*` settings, which Kafka does not have.

use super::problem::Problem;
use super::settings::{Origin, Settings};
use super::{edge, http, resources, telemetry, tiered};

/// The definition of a `thalweg.*` setting.
struct OwnSetting {
    name: &'static str,
    default: &'static str,
    /// The description on the settings page, which is generated from this file.
    #[expect(dead_code, reason = "it documents the table")]
    meaning: &'static str,
}

/// The listener that serves metrics.
pub const METRICS_LISTENER: &str = "thalweg.metrics.listener";

/// The listener from which Fluvio clients get topics and data servers.
const FLUVIO_ADMIN: &str = "thalweg.fluvio.admin.listener";

/// The listener on which Fluvio clients produce and consume.
const FLUVIO_DATA: &str = "thalweg.fluvio.data.listener";

/// The advertised address of the Fluvio data listener.
const FLUVIO_ADVERTISED: &str = "thalweg.fluvio.advertised.listener";

/// Whether both Fluvio listeners use TLS.
const FLUVIO_PROTOCOL: &str = "thalweg.fluvio.security.protocol";

/// The listeners that `thalweg start --fluvio` opens. They bind to loopback because they do not
/// authenticate clients.
pub const FLUVIO_DEFAULT_LISTENERS: [(&str, &str); 2] = [
    (FLUVIO_ADMIN, "127.0.0.1:9003"),
    (FLUVIO_DATA, "127.0.0.1:9010"),
];

/// Threads for sockets, TLS and the inspection of batches.
const NETWORK_THREADS: &str = "thalweg.network.threads";

/// Accepts that custom security classes do not run.
pub const IGNORE_SECURITY_CLASSES: &str = "thalweg.ignore.security.classes";

/// Declares that nodes need no credentials on a plaintext controller listener.
pub const TRUSTED_NETWORK: &str = "thalweg.controller.network.trusted";

/// Holds the client properties of links whose credentials stay on the nodes.
pub const LINK_SOURCES_DIR: &str = "thalweg.link.sources.dir";

/// Topics to create at startup.
pub(super) const CREATE_TOPICS: &str = "thalweg.create.topics";

/// All `thalweg.*` settings.
const OWN: &[OwnSetting] = &[
    OwnSetting {
        name: telemetry::AUDIT,
        default: "false",
        meaning: "Whether the node records logins, denials and admin changes in the [audit topic](audit.md). Set it on every node, controllers included.",
    },
    OwnSetting {
        name: telemetry::AUDIT_BYTES,
        default: "-1",
        meaning: "`retention.bytes` of the audit topic. The controller's value applies.",
    },
    OwnSetting {
        name: telemetry::AUDIT_MS,
        default: "7776000000",
        meaning: "`retention.ms` of the audit topic: 90 days. The controller's value applies.",
    },
    OwnSetting {
        name: "thalweg.balancer.bytes.per.second",
        default: "33554432",
        meaning: "Rate at which one node sends existing records for the [balancer](balancing.md): 32 MiB/s. What producers write meanwhile comes on top.",
    },
    OwnSetting {
        name: "thalweg.balancer.dead.node.ms",
        default: "900000",
        meaning: "How long a node is down before the balancer replaces its replicas: 15 minutes.",
    },
    OwnSetting {
        name: "thalweg.balancer.disk.percent.max",
        default: "80",
        meaning: "The balancer moves replicas off a disk that is fuller than this, to disks that stay 5 points below it.",
    },
    OwnSetting {
        name: "thalweg.balancer.interval.ms",
        default: "30000",
        meaning: "Time between two plans of the balancer.",
    },
    OwnSetting {
        name: "thalweg.balancer.mode",
        default: "auto",
        meaning: "`off`, `repair` or `continuous`; see [balancing](balancing.md#modes). `auto`: `repair`, or `off` in some [upgraded clusters](upgrade-notes.md#clusters-of-earlier-releases). All balancer settings can change at run time, for the whole cluster.",
    },
    OwnSetting {
        name: "thalweg.balancer.moves.per.node",
        default: "4",
        meaning: "How many replicas above 1 MiB a node sends or receives at a time for the balancer. Repairs have as many slots again.",
    },
    OwnSetting {
        name: TRUSTED_NETWORK,
        default: "false",
        meaning: "Declares that only nodes can reach a plaintext controller listener, so that they need no [credentials](security.md#between-nodes) there although clients do. Any process that reaches it can then read all records.",
    },
    OwnSetting {
        name: CREATE_TOPICS,
        default: "",
        meaning: "Topics to create at the start, separated by commas: `NAME:PARTITIONS:REPLICAS`, optionally followed by `:compact` or `:delete`. `KAFKA_CREATE_TOPICS` is an alias.",
    },
    OwnSetting {
        name: resources::BULK_BYTES,
        default: "196608",
        meaning: "Bytes of one partition in a group commit from which they are [written once](sizing.md#disk), to their segment and not to the journal too. A lower value saves bandwidth, and costs syncs and CPU time. The node uses a sixth of it while the bandwidth of its disk is the limit. `0` turns it off.",
    },
    OwnSetting {
        name: resources::FREE_BYTES,
        default: "auto",
        meaning: "Free space of a log directory below which [producers are refused](failures.md#a-disk-is-full-hangs-or-is-slow). `auto`: 256 MiB, or a twentieth of a smaller volume. With `0`, writes go on until they fail.",
    },
    OwnSetting {
        name: resources::IO_URING,
        default: "true",
        meaning: "Whether several files are synced with one system call, through `io_uring`. With `false`, and where the kernel or a container forbids it, threads sync them.",
    },
    OwnSetting {
        name: edge::BUDGET,
        default: "1073741824",
        meaning: "Disk space of all topics that an [edge node](edge.md) forwards, at least 1048576.",
    },
    OwnSetting {
        name: edge::CORE,
        default: "",
        meaning: "Bootstrap servers of the core that this node forwards to. Empty: those of `thalweg.edge.core.config`, or this is no edge node.",
    },
    OwnSetting {
        name: edge::CORE_CONFIG,
        default: "",
        meaning: "Kafka client properties file for the core, for TLS and SASL.",
    },
    OwnSetting {
        name: edge::NAME,
        default: "",
        meaning: "Name of the edge node. Its topic `TOPIC` is `NAME.TOPIC` at the core.",
    },
    OwnSetting {
        name: edge::TOPICS,
        default: "*",
        meaning: "Topics to forward, separated by commas; `*` matches any text.",
    },
    OwnSetting {
        name: edge::WHEN_FULL,
        default: "refuse",
        meaning: "What happens when unsent records fill the budget: `refuse` further writes, or `drop` the oldest records.",
    },
    OwnSetting {
        name: FLUVIO_ADMIN,
        default: "",
        meaning: "`HOST:PORT` of the Fluvio admin listener (SC), which client profiles name. Empty: none, unless the data listener is set. `thalweg start --fluvio` means `127.0.0.1:9003`.",
    },
    OwnSetting {
        name: FLUVIO_ADVERTISED,
        default: "",
        meaning: "Advertised `HOST:PORT` of the Fluvio data listener. Empty: the address that the client connected to, with the data listener's port.",
    },
    OwnSetting {
        name: FLUVIO_DATA,
        default: "",
        meaning: "`HOST:PORT` of the Fluvio data listener (SPU). Empty: port 9010 beside the admin listener, if there is one. `thalweg start --fluvio` means `127.0.0.1:9010`.",
    },
    OwnSetting {
        name: FLUVIO_PROTOCOL,
        default: "PLAINTEXT",
        meaning: "`PLAINTEXT` or `SSL`, for both Fluvio listeners. `SSL` uses the `ssl.*` settings, also with the prefix `listener.name.fluvio.`; see [security.md](security.md#fluvio-listeners).",
    },
    OwnSetting {
        name: http::ANONYMOUS,
        default: "auto",
        meaning: "Whether the [HTTP API](http.md) serves requests without credentials, as `User:ANONYMOUS`. `auto`: only on loopback addresses, and only if no Kafka listener requires authentication. `if-open`: on all addresses if the Kafka listeners are [open to anyone](http.md#access), otherwise as `auto`.",
    },
    OwnSetting {
        name: http::HOSTS,
        default: "",
        meaning: "Public host names under which clients without credentials reach the HTTP API, separated by commas. The advertised hosts need no entry.",
    },
    OwnSetting {
        name: http::LISTENERS,
        default: "",
        meaning: "Further HTTP listeners, such as `http://0.0.0.0:8081,https://0.0.0.0:8443`. HTTPS uses the `ssl.*` settings, also with the prefix `listener.name.http.`.",
    },
    OwnSetting {
        name: IGNORE_SECURITY_CLASSES,
        default: "false",
        meaning: "`true` starts the node although its settings name a custom callback handler, principal builder or policy class, whose checks do not apply; see [security.md](security.md).",
    },
    OwnSetting {
        name: LINK_SOURCES_DIR,
        default: "",
        meaning: "Directory with a client properties file `LINK.properties` for each link whose [credentials stay on the nodes](links.md#credentials).",
    },
    OwnSetting {
        name: resources::MEMORY_BYTES,
        default: "auto",
        meaning: "The memory that the node's [budgets](limits.md#memory) are shares of. `auto`: the lowest of the process's limits, its control group's limit and the machine's memory.",
    },
    OwnSetting {
        name: telemetry::INTERVAL,
        default: "10000",
        meaning: "How often the node sends its metrics to the metrics topic and the OTLP endpoint.",
    },
    OwnSetting {
        name: METRICS_LISTENER,
        default: "127.0.0.1:9644",
        meaning: "Address of the HTTP listener for `/metrics`, `/livez`, `/readyz` and the [HTTP API](http.md), as `HOST:PORT`; in the images `0.0.0.0:9644`. Empty or `0`: disabled. If the address is taken, an explicit setting stops the start, and the default only logs a warning.",
    },
    OwnSetting {
        name: telemetry::METRICS_TOPIC,
        default: "false",
        meaning: "Whether the node writes its metrics, and those of its clients, to the [metrics topic](observability.md#metrics-topic).",
    },
    OwnSetting {
        name: NETWORK_THREADS,
        default: "auto",
        meaning: "Threads for socket I/O, TLS, checksums and decompression, from 0 to 256; with 0 the shard thread does that work. `auto`: three quarters of the cores, rounded down, and at most 8. CPU affinity and container limits count. See [sizing.md](sizing.md#cpu).",
    },
    OwnSetting {
        name: telemetry::OTLP_CA_FILE,
        default: "",
        meaning: "PEM file with the CA certificates of the OTLP endpoint. Empty: the system's.",
    },
    OwnSetting {
        name: telemetry::OTLP_ENDPOINT,
        default: "",
        meaning: "Base URL of an [OTLP/HTTP receiver](observability.md#opentelemetry) for metrics and spans, such as `http://collector:4318`. Empty: no export.",
    },
    OwnSetting {
        name: telemetry::OTLP_HEADERS,
        default: "",
        meaning: "Headers of OTLP requests, as `NAME=VALUE` separated by commas, with percent-encoded values; never shown.",
    },
    OwnSetting {
        name: telemetry::OTLP_RATIO,
        default: "0.001",
        meaning: "Fraction of requests that are exported as spans, from 0 to 1.",
    },
    OwnSetting {
        name: resources::SCRUB_RATE,
        default: "8388608",
        meaning: "Rate at which the node reads its replicas to [find damage](failures.md#a-partitions-files-are-damaged). `0` turns that off.",
    },
    OwnSetting {
        name: tiered::CACHE_BYTES,
        default: "67108864",
        meaning: "Size of the cache for records fetched from tiered storage, at least 8388608.",
    },
    OwnSetting {
        name: tiered::ACCESS_KEY,
        default: "",
        meaning: "S3 access key. Empty: use another [source of credentials](tiered-storage.md#credentials).",
    },
    OwnSetting {
        name: tiered::BUCKET,
        default: "",
        meaning: "S3 bucket for topics with `remote.storage.enable=true`. Needs `remote.log.storage.system.enable=true`; see [tiered-storage.md](tiered-storage.md).",
    },
    OwnSetting {
        name: tiered::CA_FILE,
        default: "",
        meaning: "PEM file with the CA certificates of the S3 endpoint. Empty: those in `SSL_CERT_FILE`, or the system's.",
    },
    OwnSetting {
        name: tiered::CHECKSUM,
        default: "true",
        meaning: "Whether uploads carry `x-amz-checksum-sha256`, which Object Lock buckets need. If the server rejects it, the broker retries without it; `false` saves that attempt.",
    },
    OwnSetting {
        name: tiered::CREDENTIALS_FILE,
        default: "",
        meaning: "AWS shared credentials file, read for every request. The profile is `AWS_PROFILE`, or `default`.",
    },
    OwnSetting {
        name: tiered::ENDPOINT,
        default: "",
        meaning: "S3 endpoint, as `http://HOST:PORT` or `https://HOST`. Required with a bucket.",
    },
    OwnSetting {
        name: tiered::INSTANCE_METADATA,
        default: "",
        meaning: "URL of the instance metadata service (IMDSv2) that provides the instance role's credentials. Empty: it is never contacted.",
    },
    OwnSetting {
        name: tiered::PATH_STYLE,
        default: "true",
        meaning: "`true` for path-style requests, `false` for virtual-hosted-style requests.",
    },
    OwnSetting {
        name: tiered::PREFIX,
        default: "",
        meaning: "Prefix of all object keys, such as `kafka/`.",
    },
    OwnSetting {
        name: tiered::REGION,
        default: "us-east-1",
        meaning: "Region that requests are signed for.",
    },
    OwnSetting {
        name: tiered::SECRET_KEY,
        default: "",
        meaning: "S3 secret key; never shown.",
    },
];

/// A topic that is created at startup if it does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialTopic {
    /// Its name.
    pub name: String,
    /// How many partitions it gets.
    pub partitions: i32,
    /// How many replicas each of them gets.
    pub replicas: i16,
    /// `cleanup.policy`, unless the default is fine.
    pub policy: Option<String>,
}

/// The topics to create at startup.
///
/// # Errors
/// A topic specification is malformed.
pub fn initial_topics(settings: &Settings) -> Result<Vec<InitialTopic>, Problem> {
    let all = settings.get(CREATE_TOPICS).unwrap_or_default();
    let texts = all.split([',', '\n']).map(str::trim);
    texts
        .filter(|text| !text.is_empty())
        .map(|text| {
            parse_initial_topic(text).ok_or_else(|| {
                Problem::new(
                    CREATE_TOPICS,
                    settings.origin(CREATE_TOPICS).unwrap_or(&Origin::Default),
                    format!("{text} is not a valid topic specification"),
                    "write NAME:PARTITIONS:REPLICAS, as in orders:6:1",
                )
            })
        })
        .collect()
}

fn parse_initial_topic(text: &str) -> Option<InitialTopic> {
    let mut parts = text.split(':').map(str::trim);
    let name = parts.next().filter(|name| !name.is_empty())?.to_owned();
    let partitions = parts.next().map_or(Some(1), |text| text.parse().ok())?;
    let replicas = parts.next().map_or(Some(1), |text| text.parse().ok())?;
    Some(InitialTopic {
        name,
        partitions,
        replicas,
        policy: parts
            .next()
            .filter(|policy| !policy.is_empty())
            .map(str::to_owned),
    })
}

/// The default of a `thalweg.*` setting, or `None` for any other key.
#[must_use]
pub fn thalweg_default(key: &str) -> Option<&'static str> {
    let setting = OWN.iter().find(|setting| setting.name == key);
    setting.map(|setting| setting.default)
}

/// Whether a `thalweg.*` setting's value is never shown.
#[must_use]
pub fn is_thalweg_secret(key: &str) -> bool {
    key == tiered::SECRET_KEY || key == telemetry::OTLP_HEADERS
}

/// The listener that serves `/metrics`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsListener {
    /// A host or an address.
    pub host: String,
    /// A port; 0 lets the system choose.
    pub port: u16,
    /// Whether it was configured explicitly, in which case a failure to bind aborts startup.
    pub required: bool,
}

/// The metrics listener, or `None` if it is disabled.
///
/// # Errors
/// The address is malformed.
pub fn metrics_listener(settings: &Settings) -> Result<Option<MetricsListener>, Problem> {
    let address = address(
        settings,
        METRICS_LISTENER,
        "write an address such as 0.0.0.0:9644, or nothing for no metrics",
    )?;
    Ok(address.map(|Address { host, port }| MetricsListener {
        host,
        port,
        required: settings
            .origin(METRICS_LISTENER)
            .is_some_and(|origin| *origin != Origin::Default),
    }))
}

/// The number of network threads; `None` if it follows the available cores.
///
/// # Errors
/// It is neither `auto` nor a number in the range.
pub fn network_threads(settings: &Settings) -> Result<Option<usize>, Problem> {
    let text = settings.get(NETWORK_THREADS).unwrap_or_default().trim();
    if text.is_empty() || text.eq_ignore_ascii_case("auto") {
        return Ok(None);
    }
    let count = text.parse().ok().filter(|count| *count <= 256);
    count.map(Some).ok_or_else(|| {
        let remedy = "use auto or a number from 0 to 256";
        settings.problem(NETWORK_THREADS, format!("{text} is not valid"), remedy)
    })
}

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an address.
    pub host: String,
    /// A port; 0 lets the system choose.
    pub port: u16,
}

/// The listeners for Fluvio clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FluvioListeners {
    /// The admin (SC) listener, to which clients connect first.
    pub admin: Address,
    /// The data (SPU) listener.
    pub data: Address,
    /// The advertised address of the data listener, if configured.
    pub advertised: Option<Address>,
    /// Whether both use TLS.
    pub has_tls: bool,
}

/// The Fluvio listeners, or `None` if they are disabled.
///
/// # Errors
/// An address or the protocol is invalid.
pub fn fluvio_listeners(settings: &Settings) -> Result<Option<FluvioListeners>, Problem> {
    const REMEDY: &str =
        "write an address such as 127.0.0.1:9003, or nothing for no Fluvio clients";
    let [admin, data, advertised] =
        [FLUVIO_ADMIN, FLUVIO_DATA, FLUVIO_ADVERTISED].map(|key| address(settings, key, REMEDY));
    let (admin, data, advertised) = (admin?, data?, advertised?);

    let on_same_host = |other: &Address, port| Address {
        host: other.host.clone(),
        port,
    };
    let (admin, data) = match (admin, data) {
        (None, None) => return Ok(None),
        (Some(admin), None) => {
            let data = on_same_host(&admin, 9010);
            (admin, data)
        }
        (None, Some(data)) => (on_same_host(&data, 9003), data),
        (Some(admin), Some(data)) => (admin, data),
    };

    let protocol = settings.get(FLUVIO_PROTOCOL).unwrap_or_default();
    let has_tls = match protocol.trim().to_ascii_uppercase().as_str() {
        "PLAINTEXT" => false,
        "SSL" => true,
        _ => {
            let reason = format!("Fluvio clients do not support the protocol `{protocol}`");
            return Err(settings.problem(FLUVIO_PROTOCOL, reason, "use PLAINTEXT or SSL"));
        }
    };

    Ok(Some(FluvioListeners {
        has_tls,
        admin,
        data,
        advertised,
    }))
}

/// Parses a `HOST:PORT` setting. An empty value or `0` gives `None`.
fn address(settings: &Settings, key: &str, remedy: &str) -> Result<Option<Address>, Problem> {
    let text = settings.get(key).unwrap_or_default().trim();
    if matches!(text, "" | "0") {
        return Ok(None);
    }

    let parts = text
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let Some((host, port)) = parts else {
        let origin = settings.origin(key).unwrap_or(&Origin::Default);
        let reason = format!("{text} is not a valid HOST:PORT");
        return Err(Problem::new(key, origin, reason, remedy));
    };

    let host = match host.trim_start_matches('[').trim_end_matches(']') {
        "" => "0.0.0.0",
        host => host,
    };
    Ok(Some(Address {
        host: host.to_owned(),
        port,
    }))
}
