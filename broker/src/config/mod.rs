//! A node's static configuration: Kafka settings from a file, the environment and the command line,
//! on top of defaults that suffice for a single node.
//!
//! The result is a flat map with the origin of each value. Dynamic settings come from the
//! controller and override these; see `thalweg_metadata::config::ConfigLayers`.

use thalweg_text::encoding::{self, UTF_8};

mod auto_address;
mod classes;
pub(crate) mod compaction;
pub(crate) mod connections;
mod edge;
mod effects;
mod error;
mod free_ports;
mod host_name;
mod image_files;
mod image_tls;
mod image_users;
mod jaas_file;
mod join;
mod link_sources;
mod listeners;
mod node_security;
mod plugins;
mod providers;
mod replica_selector;
mod report;
pub(crate) mod shares;
mod streams;
mod support;
#[cfg(test)]
mod tests;
mod tiered;
mod unapplied;
mod volumes;
mod zookeeper;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use auto_address::HostNetwork;
use classes::UnsupportedClasses;
pub(crate) use error::ConfigError;
pub(crate) use link_sources::read_client_file;
pub(crate) use listeners::Listener;
use node_security::{Protection, Unprotected};
pub(crate) use report::ConfigReport;
pub(crate) use streams::StreamsSettings;
pub(crate) use support::SUPPORT;
use thalweg_cli::StartOptions;
use thalweg_coordinator::transaction::{ClientVersion, TransactionConfig};
use thalweg_coordinator::{GroupConfig, MigrationPolicy};
use thalweg_credentials::sasl::initial_users::InitialUser;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::config::{ConfigLayers, ConfigResource, StaticConfigs};
use thalweg_metadata::record::Role;
use thalweg_metadata::start::{
    DATA_DEFAULT, EdgeSettings, FLUVIO_DEFAULT_LISTENERS, FluvioListeners, HttpSettings,
    InitialTopic, METRICS_LISTENER, MetricsListener, Origin, Problem, QuorumSettings,
    ResourceSettings, Seed, Settings, TelemetrySettings, TieredSettings, cross_check,
    edge_settings, fluvio_listeners, http_settings, initial_topics, io_uring_enabled,
    metrics_listener, network_threads, quorum_settings, resource_settings, role,
    telemetry_settings, tiered_settings,
};
use thalweg_model::BrokerId;

use crate::memory::MemoryLimit;
use crate::security::{
    Authorizer, Certificates, ListenerSecurity, NodeSecurity, Windows, listener_security,
    named_certificates,
};

/// Thalweg's container images set the default metrics address with this variable, because a
/// container's loopback address is unreachable from outside.
const METRICS_VARIABLE: &str = "THALWEG_METRICS";

/// The settings of a node.
#[derive(Debug)]
pub(crate) struct BrokerConfig {
    id: BrokerId,
    static_configs: StaticConfigs,
    listeners: Vec<Listener>,
    /// TLS and SASL configuration by listener name.
    listener_security: BTreeMap<String, ListenerSecurity>,
    authorizer: Option<Authorizer>,
    unsupported_classes: UnsupportedClasses,
    host_network: HostNetwork,
    role: Role,
    quorum: QuorumSettings,
    has_join_flag: bool,
    has_automatic_id: bool,
    /// The listener for other nodes.
    peer_listener: Option<Listener>,
    node_security: NodeSecurity,
    /// Why the node starts without its controller listener.
    closed_peer_listener: Option<Problem>,
    is_secured: bool,
    metrics: Option<MetricsListener>,
    http: HttpSettings,
    http_certificates: Option<Certificates>,
    fluvio: Option<FluvioListeners>,
    fluvio_certificates: Option<Certificates>,
    data: PathBuf,
    unused_data_dirs: Vec<PathBuf>,
    extra_data_dirs: Vec<PathBuf>,
    cluster_id: Option<String>,
    tiered: Option<TieredSettings>,
    telemetry: TelemetrySettings,
    network_threads: Option<usize>,
    resources: ResourceSettings,
    io_uring_enabled: bool,
    memory: MemoryLimit,
    edge: Option<EdgeSettings>,
    first_topics: Vec<InitialTopic>,
    initial_users: Vec<InitialUser>,
    readiness_lines: &'static [&'static str],
    report: ConfigReport,
}

/// Whether the controller quorum names a node other than this one; none if `node.id` is invalid.
fn has_other_nodes(settings: &Settings, quorum: &QuorumSettings) -> Option<bool> {
    let id = i32::try_from(settings.valid_integer("node.id")?).ok()?;
    Some(quorum.has_others(BrokerId(id)))
}

fn read_file(path: &Path) -> Result<Vec<u8>, ConfigError> {
    std::fs::read(path).map_err(|cause| ConfigError::Unreadable {
        path: path.to_owned(),
        cause,
    })
}

fn read_text(path: &Path) -> Result<String, ConfigError> {
    let text = encoding::decode(&read_file(path)?).map(String::from);
    text.map_err(|cause| ConfigError::NoText {
        path: path.to_owned(),
        cause,
    })
}

/// Reads a JAAS file. Its parser refuses the bytes that are no text, unless they are in a comment.
fn read_jaas(path: &Path) -> Result<String, ConfigError> {
    let bytes = read_file(path)?;
    let (text, _) = encoding::decode_leniently(&bytes, UTF_8);
    Ok(text.into_owned())
}

impl BrokerConfig {
    /// Loads the settings. `environment` holds the process's variables.
    ///
    /// # Errors
    /// All invalid settings, not only the first.
    pub(crate) fn load(
        options: &StartOptions,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let mut environment: Vec<(String, String)> = environment.into_iter().collect();
        let expanded = image_files::expand(&mut environment);
        expanded.map_err(|problem| ConfigError::Invalid(vec![problem]))?;
        image_tls::rename(&mut environment);
        jaas_file::join_continued_lines(&mut environment);
        let jaas_file = jaas_file::find(&environment);

        let mut settings = Settings::with_defaults();
        if let Some(folder) = volumes::data_dir(&environment) {
            settings.set("log.dirs", &folder.display().to_string(), Origin::Default);
        }
        if let Some((_, address)) = environment
            .iter()
            .find(|(name, _)| name == METRICS_VARIABLE)
        {
            settings.set(METRICS_LISTENER, address, Origin::Default);
        }
        for (key, value) in &options.defaults {
            settings.set(key, value, Origin::Default);
        }

        if let Some(path) = &options.properties {
            let added = settings.add_file(path, &read_file(path)?);
            added.map_err(|cause| ConfigError::Malformed {
                path: path.clone(),
                cause,
            })?;
        }

        let cluster_id = settings.add_environment(environment.iter().cloned());
        for (key, value) in &options.overrides {
            settings.set(key, value, Origin::CommandLine("--override"));
        }
        if options.fluvio {
            for (key, value) in FLUVIO_DEFAULT_LISTENERS {
                if settings.given(key).is_none() {
                    settings.set(key, value, Origin::CommandLine("--fluvio"));
                }
            }
        }
        if let Some(data) = &options.data {
            let data = data.display().to_string();
            settings.set("log.dirs", &data, Origin::CommandLine("--data"));
        }

        let warnings = providers::resolve_for_node(&mut settings, &environment)
            .map_err(ConfigError::Invalid)?;
        if !options.join.is_empty() {
            join::join(&mut settings, &options.join);
        }
        free_ports::choose(&mut settings);
        let users = image_users::apply(&mut settings, &environment, jaas_file.is_some());
        let users = users.map_err(|problem| ConfigError::Invalid(vec![problem]))?;

        let mut config =
            Self::from_settings(settings, &environment, cluster_id, jaas_file.as_deref())?;
        // A new id needs a restart, at which a pipe would yield no settings.
        config.has_automatic_id &= options.properties.as_deref().is_none_or(Path::is_file);
        config.initial_users = users;
        config.report.notices.extend_from_slice(&options.notices);
        config.report.notices.extend(warnings);
        config.readiness_lines = options.awaited;
        Ok(config)
    }

    fn from_settings(
        mut settings: Settings,
        environment: &[(String, String)],
        cluster_id: Option<String>,
        jaas_file: Option<&Path>,
    ) -> Result<Self, ConfigError> {
        let mut problems = settings.check_values();
        problems.extend(cross_check(&settings));

        let host_network = HostNetwork::detect();
        let listeners = match listeners::all(&settings, host_network) {
            Ok(listeners) => listeners,
            Err(found) => {
                problems.extend(found);
                Vec::new()
            }
        };

        let has_sasl = listeners.iter().any(|listener| listener.protocol.has_login);
        let jaas = match jaas_file.filter(|_| has_sasl) {
            Some(path) => Some(read_jaas(path)?),
            None => None,
        };
        let protocols = listeners
            .iter()
            .map(|listener| (listener.bound.name.as_str(), listener.protocol));
        let mut security =
            listener_security(&settings, protocols, jaas.as_deref()).unwrap_or_else(|found| {
                problems.extend(found);
                BTreeMap::new()
            });
        let authorizer = Authorizer::from_settings(&settings).unwrap_or_else(|problem| {
            problems.push(problem);
            None
        });

        let metrics = metrics_listener(&settings).unwrap_or_else(|problem| {
            problems.push(problem);
            None
        });
        let http = http_settings(&settings).and_then(|http| {
            let has_tls = http.listeners.iter().any(|listener| listener.has_tls);
            let certificates = has_tls.then(|| named_certificates(&settings, "HTTP"));
            Ok((http, certificates.transpose()?))
        });
        let (http, http_certificates) = http.unwrap_or_else(|problem| {
            problems.push(problem);
            Default::default()
        });
        let fluvio = fluvio_listeners(&settings).unwrap_or_else(|problem| {
            problems.push(problem);
            None
        });
        let has_tls = fluvio.as_ref().is_some_and(|fluvio| fluvio.has_tls);
        let fluvio_certificates = has_tls
            .then(|| named_certificates(&settings, "FLUVIO"))
            .transpose()
            .unwrap_or_else(|problem| {
                problems.push(problem);
                None
            });

        let mut quorum = quorum_settings(&settings).unwrap_or_else(|found| {
            problems.extend(found);
            QuorumSettings::default()
        });
        let needs_login =
            !security.is_empty() && security.values().all(ListenerSecurity::needs_login);
        let checks_fluvio_clients = !settings.list("authorizer.class.name").is_empty()
            || (fluvio_certificates.as_ref()).is_some_and(Certificates::authenticates_clients);
        if needs_login && fluvio.is_some() && !checks_fluvio_clients {
            problems.push(settings.problem(
                "thalweg.fluvio.data.listener",
                "all Kafka clients need a login, but any Fluvio client could read, write and delete all topics",
                "set thalweg.fluvio.security.protocol=SSL and listener.name.fluvio.ssl.client.auth=required, or an authorizer, whose ACLs for User:ANONYMOUS then apply",
            ));
        }
        let mut closed = None;
        let protection = node_security::load(&settings, &quorum, needs_login, jaas_file);
        let protection = protection.unwrap_or_else(|reason| {
            match reason {
                Unprotected::Fatal(problem) => problems.push(problem),
                Unprotected::Closed(problem) => closed = Some(problem),
            }
            quorum = QuorumSettings::default();
            Protection::default()
        });
        let (role, node_security) = (role(&settings), protection.nodes);
        security.extend(protection.admins);
        let is_controller_guarded = node_security.authenticates() || protection.is_trusted;

        let first_topics = initial_topics(&settings).unwrap_or_else(|problem| {
            problems.push(problem);
            Vec::new()
        });
        let tiered = tiered_settings(&settings).unwrap_or_else(|found| {
            problems.extend(found);
            None
        });
        let telemetry = telemetry_settings(&settings).unwrap_or_else(|problem| {
            problems.push(problem);
            TelemetrySettings::default()
        });

        let edge = edge_settings(&settings).unwrap_or_else(|problem| {
            problems.push(problem);
            None
        });
        if edge.is_some() && has_other_nodes(&settings, &quorum) == Some(true) {
            problems.push(settings.problem(
                "thalweg.edge.name",
                "an edge is a single node, but the controller quorum names others",
                "remove the edge settings, and mirror this cluster with thalweg link",
            ));
        }

        let network_threads = network_threads(&settings).unwrap_or_else(|problem| {
            problems.push(problem);
            None
        });
        let io_uring_enabled = io_uring_enabled(&settings).unwrap_or_else(|problem| {
            problems.push(problem);
            false
        });
        let resources = resource_settings(&settings).unwrap_or_else(|problem| {
            problems.push(problem);
            ResourceSettings::default()
        });
        let zookeeper_notice = zookeeper::check(&settings).unwrap_or_else(|problem| {
            problems.push(problem);
            None
        });

        let peer_listener = quorum.listener.clone();
        let peer_listener =
            peer_listener.map(|found| listeners::complete(&settings, host_network, found));
        let all_listeners: Vec<&Listener> = listeners.iter().chain(&peer_listener).collect();
        problems.extend(unapplied::problems(&settings, environment, &all_listeners));

        if !problems.is_empty() {
            return Err(ConfigError::Invalid(problems));
        }

        let directories = settings.list("log.dirs");
        let extra_data_dirs = directories.iter().skip(1).map(PathBuf::from).collect();
        let unused_data_dirs = settings.given("metadata.log.dir").map(PathBuf::from);
        let unused_data_dirs = unused_data_dirs.into_iter().collect();

        let mut report = ConfigReport::new(&mut settings, &listeners);
        report.notices.extend(zookeeper_notice);
        report
            .notices
            .extend(unapplied::notices(&settings, &all_listeners));
        report.notices.extend(closed.as_ref().map(|problem| {
            format!("the controller listener stays closed, so no node can join: {problem}")
        }));
        if authorizer
            .as_ref()
            .is_some_and(Authorizer::has_no_super_user)
        {
            let notice = "an authorizer is configured without super.users, so no principal can create the first ACL";
            report.notices.push(notice.to_owned());
        }
        let is_partly_secured = authorizer.is_some()
            || listeners
                .iter()
                .any(|listener| listener.protocol.has_tls || listener.protocol.has_login);
        if is_partly_secured && peer_listener.is_some() && !is_controller_guarded {
            let notice = "a listener for clients needs no login, so the controller listener needs none either: any process that reaches it can join the cluster, whatever the ACLs say";
            report.notices.push(notice.to_owned());
        }

        let data = directories.first().map_or_else(default_data, PathBuf::from);
        let id = settings.integer("node.id");
        Ok(Self {
            id: BrokerId(i32::try_from(id).expect("the value was checked as an int")),
            unsupported_classes: UnsupportedClasses::from_settings(&settings),
            has_join_flag: join::is_given(&settings),
            has_automatic_id: join::has_set_id(&settings),
            static_configs: settings.into_static(),
            listeners,
            listener_security: security,
            authorizer,
            host_network,
            role,
            quorum,
            peer_listener,
            node_security,
            closed_peer_listener: closed,
            is_secured: needs_login || role == Role::Controller && is_controller_guarded,
            metrics,
            http,
            http_certificates,
            fluvio,
            fluvio_certificates,
            data,
            unused_data_dirs,
            extra_data_dirs,
            cluster_id,
            tiered,
            telemetry,
            network_threads,
            resources,
            io_uring_enabled,
            memory: MemoryLimit::find(resources.memory_bytes),
            edge,
            first_topics,
            initial_users: Vec::new(),
            readiness_lines: &[],
            report,
        })
    }

    /// `node.id`.
    pub(crate) fn node_id(&self) -> BrokerId {
        self.id
    }

    /// The startup settings, which dynamic configs are layered over.
    pub(crate) fn static_configs(&self) -> &StaticConfigs {
        &self.static_configs
    }

    /// The client listeners.
    pub(crate) fn listeners(&self) -> &[Listener] {
        &self.listeners
    }

    /// The TLS and SASL configuration of a listener.
    pub(crate) fn listener_security(&self, listener: &str) -> Option<&ListenerSecurity> {
        self.listener_security.get(listener)
    }

    /// How nodes authenticate each other.
    pub(crate) fn node_security(&self) -> &NodeSecurity {
        &self.node_security
    }

    /// Whether every listener for Kafka clients needs a login. A dedicated controller has none, and
    /// goes by the protection of its controller listener.
    pub(crate) fn is_secured(&self) -> bool {
        self.is_secured
    }

    /// Why the configured controller listener is not opened, if it cannot be protected.
    pub(crate) fn closed_peer_listener(&self) -> Option<&Problem> {
        self.closed_peer_listener.as_ref()
    }

    /// The authorizer, if authorization is enabled.
    pub(crate) fn authorizer(&self) -> Option<&Authorizer> {
        self.authorizer.as_ref()
    }

    /// The security classes that the settings name and that cannot run.
    pub(crate) fn unsupported_classes(&self) -> &UnsupportedClasses {
        &self.unsupported_classes
    }

    /// `delegation.token.secret.key`, from which token HMACs are derived. Without it, delegation
    /// tokens are disabled.
    pub(crate) fn delegation_key(&self) -> Option<&str> {
        let key = self.static_configs.get("delegation.token.secret.key");
        key.filter(|key| !key.is_empty())
    }

    /// The maximum lifetime and the renewal period of delegation tokens, in milliseconds.
    pub(crate) fn delegation_ms(&self) -> (i64, i64) {
        let max_lifetime = self.integer("delegation.token.max.lifetime.ms");
        (
            max_lifetime,
            self.integer("delegation.token.expiry.time.ms"),
        )
    }

    /// The TLS and SASL configuration of every listener.
    pub(crate) fn all_listener_security(&self) -> impl Iterator<Item = (&str, &ListenerSecurity)> {
        self.listener_security
            .iter()
            .map(|(name, security)| (name.as_str(), security))
    }

    /// `sasl.server.max.receive.size`: the largest request accepted before authentication.
    pub(crate) fn sasl_bytes_max(&self) -> usize {
        self.unsigned("sasl.server.max.receive.size")
    }

    /// `connection.failed.authentication.delay.ms`.
    pub(crate) fn failed_authentication_delay(&self) -> Duration {
        let ms = self.integer("connection.failed.authentication.delay.ms");
        Duration::from_millis(u64::try_from(ms).unwrap_or(0))
    }

    /// The windows of client quotas, and of the controller mutation quota.
    pub(crate) fn quota_windows(&self) -> [Windows; 2] {
        ["quota", "controller.quota"].map(|prefix| {
            let get =
                |key| u32::try_from(self.integer(&format!("{prefix}.window.{key}"))).unwrap_or(1);
            Windows {
                count: get("num"),
                size: Duration::from_secs(get("size.seconds").into()),
            }
        })
    }

    /// `process.roles`.
    pub(crate) fn role(&self) -> Role {
        self.role
    }

    /// Whether this is the name of the controller listener.
    pub(crate) fn is_controller_listener(&self, name: &str) -> bool {
        self.peer_listener()
            .is_some_and(|listener| listener.bound.name == name)
    }

    /// `broker.session.timeout.ms`.
    pub(crate) fn broker_session_timeout(&self) -> Duration {
        self.millis("broker.session.timeout.ms")
    }

    /// Whether the quorum settings come from `--join`.
    pub(crate) fn has_join_flag(&self) -> bool {
        self.has_join_flag
    }

    /// Whether the settings leave the choice of the node id to the cluster.
    pub(crate) fn has_automatic_id(&self) -> bool {
        self.has_automatic_id
    }

    /// The controller quorum settings.
    pub(crate) fn quorum(&self) -> &QuorumSettings {
        &self.quorum
    }

    /// The listener for other nodes, if one is configured.
    pub(crate) fn peer_listener(&self) -> Option<&Listener> {
        self.peer_listener.as_ref()
    }

    /// The address advertised to other nodes: this node's entry in the quorum settings, or else the
    /// listener's advertised address.
    pub(crate) fn peer_address(&self) -> Option<(String, u16)> {
        let listener = self.peer_listener()?;
        let is_this_node = |seed: &&Seed| seed.node == Some(self.id);
        let from_quorum = self.quorum.seeds.iter().find(is_this_node);
        let from_quorum = from_quorum.and_then(|seed| {
            let (host, port) = seed.address.rsplit_once(':')?;
            Some((host.to_owned(), port.parse().ok()?))
        });
        let advertised = (listener.advertised_host.clone(), listener.advertised_port);
        Some(from_quorum.unwrap_or(advertised))
    }

    /// The address to advertise to a client that connected from `peer` to `local` on an `auto`
    /// listener. `None` if the listener has a fixed advertised address.
    pub(crate) fn auto_advertised_address(
        &self,
        listener: &str,
        peer: SocketAddr,
        local: SocketAddr,
    ) -> Option<(String, u16)> {
        let mut all = self.listeners.iter();
        let found = all.find(|candidate| candidate.is_auto && candidate.bound.name == listener)?;
        let published = found.advertised_port;
        Some(
            self.host_network
                .advertised_address(peer.ip(), local, published),
        )
    }

    /// The metrics listener, if enabled.
    pub(crate) fn metrics(&self) -> Option<&MetricsListener> {
        self.metrics.as_ref()
    }

    /// The settings of the audit topic, the metrics topic and the OTLP export.
    pub(crate) fn telemetry(&self) -> &TelemetrySettings {
        &self.telemetry
    }

    /// `telemetry.max.bytes`: the largest push of client metrics.
    pub(crate) fn telemetry_max_bytes(&self) -> usize {
        self.unsigned("telemetry.max.bytes")
    }

    /// The `thalweg.http.*` settings.
    pub(crate) fn http(&self) -> &HttpSettings {
        &self.http
    }

    /// The TLS of the HTTPS listeners, if there are any.
    pub(crate) fn http_certificates(&self) -> Option<&Certificates> {
        self.http_certificates.as_ref()
    }

    /// The Fluvio listeners, if enabled.
    pub(crate) fn fluvio(&self) -> Option<&FluvioListeners> {
        self.fluvio.as_ref()
    }

    /// The TLS of the Fluvio listeners, if they have it.
    pub(crate) fn fluvio_certificates(&self) -> Option<&Certificates> {
        self.fluvio_certificates.as_ref()
    }

    /// The certificates of all listeners with TLS, each with a name for the log.
    pub(crate) fn certificates(&self) -> Vec<(&str, &Certificates)> {
        let clients = self
            .all_listener_security()
            .map(|(name, security)| (name, security.certificates.as_ref()));
        let others = [
            ("controller", self.node_security.certificates.as_deref()),
            (
                "inter-broker",
                self.node_security.between_brokers.as_deref(),
            ),
            ("FLUVIO", self.fluvio_certificates()),
            ("HTTP", self.http_certificates()),
        ];
        clients
            .chain(others)
            .filter_map(|(name, certificates)| Some((name, certificates?)))
            .collect()
    }

    /// The primary data directory.
    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    /// Additional directories for partitions.
    pub(crate) fn extra_data_dirs(&self) -> &[PathBuf] {
        &self.extra_data_dirs
    }

    /// Directories that the settings name but that are never written to.
    pub(crate) fn unused_data_dirs(&self) -> &[PathBuf] {
        &self.unused_data_dirs
    }

    /// The id for a new cluster; `None` to generate one.
    pub(crate) fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// The SCRAM users that the environment gives a new cluster.
    pub(crate) fn initial_users(&self) -> &[InitialUser] {
        &self.initial_users
    }

    /// Topics to create at startup if they do not exist.
    pub(crate) fn first_topics(&self) -> &[InitialTopic] {
        &self.first_topics
    }

    /// The log lines that the node's launcher waits for.
    pub(crate) fn readiness_lines(&self) -> &'static [&'static str] {
        self.readiness_lines
    }

    /// Notices about the settings for the operator.
    pub(crate) fn report(&self) -> &ConfigReport {
        &self.report
    }

    /// `broker.rack`.
    pub(crate) fn rack(&self) -> Option<&str> {
        self.static_configs
            .get("broker.rack")
            .filter(|rack| !rack.is_empty())
    }

    /// Whether clients that name their rack fetch from a replica in it: `replica.selector.class` is
    /// Kafka's rack-aware selector.
    pub(crate) fn prefers_near_replicas(&self) -> bool {
        let class = self.static_configs.get("replica.selector.class");
        class.is_some_and(replica_selector::is_rack_aware)
    }

    /// `auto.create.topics.enable`.
    pub(crate) fn auto_create_topics_enable(&self) -> bool {
        self.flag("auto.create.topics.enable")
    }

    /// `thalweg.network.threads`; `None` to derive it from the number of cores.
    pub(crate) fn network_threads(&self) -> Option<usize> {
        self.network_threads
    }

    /// The settings for memory and disks.
    pub(crate) fn resources(&self) -> ResourceSettings {
        self.resources
    }

    pub(crate) fn io_uring_enabled(&self) -> bool {
        self.io_uring_enabled
    }

    /// The memory limit at the start.
    pub(crate) fn memory(&self) -> MemoryLimit {
        self.memory
    }

    /// `socket.request.max.bytes`: the largest request that is read.
    pub(crate) fn socket_request_max_bytes(&self) -> usize {
        self.unsigned("socket.request.max.bytes")
    }

    /// `fetch.max.bytes`: the size limit of a fetch response.
    pub(crate) fn fetch_max_bytes(&self) -> usize {
        self.unsigned("fetch.max.bytes")
    }

    /// `connections.max.idle.ms`; a negative value never closes.
    pub(crate) fn connections_max_idle(&self) -> Duration {
        let ms = self.integer("connections.max.idle.ms");
        u64::try_from(ms).map_or(Duration::MAX, Duration::from_millis)
    }

    /// `max.incremental.fetch.session.cache.slots`.
    pub(crate) fn fetch_sessions_max(&self) -> usize {
        self.unsigned("max.incremental.fetch.session.cache.slots")
    }

    /// `log.retention.check.interval.ms`.
    pub(crate) fn retention_check_interval(&self) -> Duration {
        self.millis("log.retention.check.interval.ms")
    }

    /// How long a preferred replica must be in sync before it regains leadership:
    /// `leader.imbalance.check.interval.seconds`, unless `auto.leader.rebalance.enable` is off.
    pub(crate) fn leader_check_interval(&self) -> Option<Duration> {
        let seconds = self.integer("leader.imbalance.check.interval.seconds");
        let interval = Duration::from_secs(u64::try_from(seconds).unwrap_or(0).max(1));
        self.flag("auto.leader.rebalance.enable")
            .then_some(interval)
    }

    /// `replica.lag.time.max.ms`.
    pub(crate) fn replica_lag_max_ms(&self) -> u64 {
        let lag_max = self.millis("replica.lag.time.max.ms").as_millis();
        u64::try_from(lag_max).unwrap_or(u64::MAX)
    }

    /// `producer.id.expiration.ms` as it is now.
    pub(crate) fn producer_id_expiration_ms(&self, image: &MetadataImage) -> u64 {
        let ms = self
            .layers(image)
            .broker_integer("producer.id.expiration.ms");
        u64::try_from(ms).unwrap_or(0)
    }

    /// The current group coordinator settings.
    pub(crate) fn groups(&self, image: &MetadataImage) -> GroupConfig {
        let layers = self.layers(image);
        let int = |key| {
            let value = layers.broker_integer(key);
            i32::try_from(value).expect("the value was checked as an int")
        };
        let unsigned = |key| u64::try_from(layers.broker_integer(key)).unwrap_or(0);
        let size = |key| usize::try_from(layers.broker_integer(key)).unwrap_or(0);

        GroupConfig {
            session_timeout_ms_min: int("group.min.session.timeout.ms"),
            session_timeout_ms_max: int("group.max.session.timeout.ms"),
            initial_rebalance_delay_ms: unsigned("group.initial.rebalance.delay.ms"),
            members_max: size("group.max.size"),
            consumer_session_timeout_ms: unsigned("group.consumer.session.timeout.ms"),
            consumer_heartbeat_interval_ms: int("group.consumer.heartbeat.interval.ms"),
            consumers_max: size("group.consumer.max.size"),
            share_session_timeout_ms: unsigned("group.share.session.timeout.ms"),
            share_heartbeat_interval_ms: int("group.share.heartbeat.interval.ms"),
            sharers_max: size("group.share.max.size"),
            migration: layers
                .broker_value("group.consumer.migration.policy")
                .and_then(MigrationPolicy::from_name)
                .unwrap_or_default(),
            streams: self.streams_group(image, "").config,
            offsets_retention_ms: layers.broker_integer("offsets.retention.minutes") * 60_000,
            offsets_retention_check_interval_ms: unsigned("offsets.retention.check.interval.ms"),
            offsets_commit_timeout_ms: unsigned("offsets.commit.timeout.ms"),
            offset_metadata_max: size("offset.metadata.max.bytes"),
        }
    }

    /// The current transaction coordinator settings.
    pub(crate) fn transactions(&self, image: &MetadataImage) -> TransactionConfig {
        let layers = self.layers(image);
        let unsigned = |key| u64::try_from(layers.broker_integer(key)).unwrap_or(0);
        let timeout_ms_max = layers.broker_integer("transaction.max.timeout.ms");
        TransactionConfig {
            timeout_ms_max: i32::try_from(timeout_ms_max).expect("the value was checked as an int"),
            id_expiration_ms: layers.broker_integer("transactional.id.expiration.ms"),
            id_expiration_check_interval_ms: unsigned(
                "transaction.remove.expired.transaction.cleanup.interval.ms",
            ),
            append_timeout_ms: unsigned("request.timeout.ms"),
            level: ClientVersion::Second,
        }
    }

    /// The shortest time between two assignments of a group, whose `kind` is `consumer` or `share`.
    pub(crate) fn assignment_interval_ms(
        &self,
        image: &MetadataImage,
        kind: &str,
        group: &str,
    ) -> u64 {
        let key = format!("{kind}.assignment.interval.ms");
        let own = image
            .configs(&ConfigResource::Group(group.into()))
            .get(&*key);
        let own = own.and_then(|value| value.trim().parse().ok());
        let millis =
            own.unwrap_or_else(|| self.layers(image).broker_integer(&format!("group.{key}")));
        u64::try_from(millis).unwrap_or(0)
    }

    fn layers<'a>(&'a self, image: &'a MetadataImage) -> ConfigLayers<'a> {
        ConfigLayers::new(image, self.id, &self.static_configs)
    }

    /// A setting that only a restart changes.
    fn integer(&self, key: &str) -> i64 {
        self.layers(&MetadataImage::default()).broker_integer(key)
    }

    fn unsigned(&self, key: &str) -> usize {
        usize::try_from(self.integer(key)).unwrap_or(0)
    }

    fn millis(&self, key: &str) -> Duration {
        Duration::from_millis(u64::try_from(self.integer(key)).unwrap_or(0))
    }

    fn flag(&self, key: &str) -> bool {
        self.layers(&MetadataImage::default()).broker_flag(key)
    }
}

fn default_data() -> PathBuf {
    PathBuf::from(DATA_DEFAULT)
}
