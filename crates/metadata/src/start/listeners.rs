//! Parses and validates `listeners`, `advertised.listeners` and their security protocols.

use std::collections::{BTreeMap, BTreeSet};

use super::legacy::is_auto;
use super::problem::Problem;
use super::remedy::{comment_hint, split_comment};
use super::settings::Settings;
use crate::record::Role;

/// Security protocol names, indexed by Kafka's wire code.
const PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// A listener's security protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Protocol {
    /// Whether connections use TLS.
    pub has_tls: bool,
    /// Whether clients must authenticate with SASL first.
    pub has_login: bool,
}

impl Protocol {
    fn from_name(name: &str) -> Option<Self> {
        PROTOCOLS.contains(&name).then(|| Self {
            has_tls: name.ends_with("SSL"),
            has_login: name.starts_with("SASL"),
        })
    }

    /// Its name in `listener.security.protocol.map`.
    #[must_use]
    pub fn name(self) -> &'static str {
        PROTOCOLS[usize::from(self.wire_code().unsigned_abs())]
    }

    /// Kafka's wire code for the protocol.
    #[must_use]
    pub fn wire_code(self) -> i16 {
        i16::from(self.has_tls) + 2 * i16::from(self.has_login)
    }
}

/// `NAME://host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name, in capitals.
    pub name: String,
    /// A host or an address; it may be empty.
    pub host: String,
    /// A port; 0 lets the system choose.
    pub port: u16,
}

impl Endpoint {
    /// Whether the host is a wildcard address.
    #[must_use]
    pub fn is_wildcard(&self) -> bool {
        matches!(self.host.as_str(), "" | "0.0.0.0" | "::")
    }

    /// Whether the broker advertises to each client the address that the client connected to.
    #[must_use]
    pub fn is_auto(&self) -> bool {
        self.host.eq_ignore_ascii_case("auto")
    }
}

/// A listener for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientListener {
    /// The bind address.
    pub bound: Endpoint,
    /// The advertised address, if configured.
    pub advertised: Option<Endpoint>,
    /// The security protocol.
    pub protocol: Protocol,
}

/// The node's role. A node with `process.roles=broker` and a controller listener, which Kafka
/// rejects, gets both roles.
#[must_use]
pub fn role(settings: &Settings) -> Role {
    let roles = settings.list("process.roles");
    let is_only = |role: &str| !roles.is_empty() && roles.iter().all(|entry| entry == role);
    let quorum = [
        "controller.quorum.voters",
        "controller.quorum.bootstrap.servers",
    ];
    let own_prefix = format!("{}@", settings.get("node.id").unwrap_or_default().trim());
    let mut controllers = quorum.into_iter().flat_map(|key| settings.list(key));
    if is_only("controller") {
        Role::Controller
    } else if is_only("broker")
        && peer_listener(settings).is_none()
        && controllers.any(|entry| !entry.starts_with(&own_prefix))
    {
        Role::Broker
    } else {
        Role::Combined
    }
}

/// The listeners for clients.
///
/// # Errors
/// All problems in the listener settings.
pub fn client_listeners(settings: &Settings) -> Result<Vec<ClientListener>, Vec<Problem>> {
    let mut problems = Vec::new();
    let bound = endpoints(settings, "listeners", &mut problems);
    let advertised = if is_auto(settings) {
        let entry = bound.iter().cloned();
        entry
            .map(|entry| Endpoint {
                host: "auto".to_owned(),
                ..entry
            })
            .collect()
    } else {
        endpoints(settings, "advertised.listeners", &mut problems)
    };

    if !problems.is_empty() {
        // Further checks would only report consequences of the listeners that failed to parse.
        return Err(problems);
    }

    let controllers = controller_names(settings);
    if role(settings) == Role::Controller {
        let has_controller = peer_listener(settings).is_some();
        return match bound
            .iter()
            .find(|entry| !controllers.contains(&entry.name))
        {
            Some(other) if has_controller => Err(vec![settings.problem(
                "listeners",
                format!(
                    "a controller-only node has no client listener, but {} is one",
                    other.name
                ),
                "remove it, or set process.roles=broker,controller",
            )]),
            Some(_) | None => Ok(Vec::new()),
        };
    }

    check_names(settings, &bound, &advertised, &mut problems);
    let protocols = protocols(settings);
    let mut listeners = Vec::new();
    for endpoint in bound
        .into_iter()
        .filter(|endpoint| !controllers.contains(&endpoint.name))
    {
        let protocol = check_protocol(settings, &endpoint.name, &protocols);
        let entry = advertised.iter().find(|entry| entry.name == endpoint.name);
        listeners.push(ClientListener {
            advertised: entry.cloned(),
            bound: endpoint,
            protocol: protocol.unwrap_or_else(|problem| {
                problems.push(problem);
                Protocol::default()
            }),
        });
    }

    if listeners.is_empty() && problems.is_empty() {
        problems.push(settings.problem(
            "listeners",
            "no listener is left for clients: all are named in controller.listener.names",
            "add one such as PLAINTEXT://:9092",
        ));
    }

    if problems.is_empty() {
        Ok(listeners)
    } else {
        Err(problems)
    }
}

/// The listener for other nodes. As in Kafka, this is the controller listener.
#[must_use]
pub(super) fn peer_listener(settings: &Settings) -> Option<ClientListener> {
    let controllers = controller_names(settings);
    // `client_listeners` reports malformed entries.
    let find = |key| {
        let all = settings
            .list(key)
            .into_iter()
            .filter_map(|text| parse_endpoint(&text));
        all.into_iter()
            .find(|entry| controllers.contains(&entry.name))
    };
    let bound = find("listeners")?;
    Some(ClientListener {
        advertised: find("advertised.listeners"),
        protocol: controller_protocol(settings, &bound.name),
        bound,
    })
}

/// Where other nodes reach a broker-only node: at the address of its inter-broker listener, with
/// the name and the security settings of the controller listener.
pub(super) fn shared_peer_listener(settings: &Settings) -> Option<ClientListener> {
    let names = settings.list("controller.listener.names");
    let name = names.first()?.to_ascii_uppercase();
    let keys = [
        "inter.broker.listener.name",
        "security.inter.broker.protocol",
    ];
    let inter_broker = keys.into_iter().find_map(|key| settings.get(key))?;
    let all = client_listeners(settings).ok()?;
    let named = all
        .iter()
        .find(|entry| entry.bound.name.eq_ignore_ascii_case(inter_broker.trim()));
    let mut shared = named.or_else(|| all.first())?.clone();
    shared.protocol = controller_protocol(settings, &name);
    shared.bound.name = name;
    Some(shared)
}

/// A name that is not in the map defaults to plaintext, as in Kafka.
fn controller_protocol(settings: &Settings, name: &str) -> Protocol {
    let named = protocols(settings).remove(name);
    named
        .and_then(|entry| Protocol::from_name(&entry))
        .unwrap_or_default()
}

/// Names of the listeners that are for controllers alone, in capitals.
#[must_use]
pub fn controller_names(settings: &Settings) -> BTreeSet<String> {
    let names = settings.list("controller.listener.names").into_iter();
    names.map(|name| name.to_ascii_uppercase()).collect()
}

fn endpoints(settings: &Settings, key: &str, problems: &mut Vec<Problem>) -> Vec<Endpoint> {
    let mut endpoints = Vec::new();
    for text in settings.list(key) {
        let commented = settings
            .origin(key)
            .filter(|origin| split_comment(&text, origin).is_some());
        match parse_endpoint(&text) {
            Some(endpoint) => endpoints.push(endpoint),
            None => problems.push(settings.problem(
                key,
                format!("{text} is not a valid listener"),
                commented.map_or(
                    "write NAME://host:port, with [ ] around an IPv6 address",
                    comment_hint,
                ),
            )),
        }
    }
    endpoints
}

fn parse_endpoint(text: &str) -> Option<Endpoint> {
    let (name, address) = text.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let host = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    let is_valid_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    (!name.is_empty() && name.chars().all(is_valid_char)).then_some(())?;
    Some(Endpoint {
        name: name.to_ascii_uppercase(),
        host: host.to_owned(),
        port: port.parse().ok()?,
    })
}

fn check_names(
    settings: &Settings,
    bound: &[Endpoint],
    advertised: &[Endpoint],
    problems: &mut Vec<Problem>,
) {
    let mut names = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for endpoint in bound {
        if !names.insert(&endpoint.name) {
            let reason = format!(
                "Each listener must have a different name, {} occurs twice",
                endpoint.name
            );
            problems.push(settings.problem("listeners", reason, "rename one of the two"));
        }
        if endpoint.port != 0 && !addresses.insert((&endpoint.host, endpoint.port)) {
            let reason = format!(
                "Each listener must have a different port, {} occurs twice",
                endpoint.port
            );
            problems.push(settings.problem(
                "listeners",
                reason,
                "give one of the two another port",
            ));
        }
    }

    for endpoint in advertised {
        if matches!(endpoint.host.as_str(), "0.0.0.0" | "::") {
            problems.push(settings.problem(
                "advertised.listeners",
                format!("clients cannot connect to {}", endpoint.host),
                "name the host or address under which clients reach this node",
            ));
        }
        if !names.contains(&endpoint.name) {
            problems.push(settings.problem(
                "advertised.listeners",
                format!(
                    "the advertised listener {} is not in listeners",
                    endpoint.name
                ),
                "add it to listeners, or remove it here",
            ));
        }
    }
}

/// Maps listener names to security protocols. By default, each protocol name maps to itself.
fn protocols(settings: &Settings) -> BTreeMap<String, String> {
    let defaults = PROTOCOLS
        .iter()
        .map(|name| ((*name).to_owned(), (*name).to_owned()));
    let given = settings.given("listener.security.protocol.map");
    let pairs = given.unwrap_or_default().split(',').filter_map(|pair| {
        let (name, protocol) = pair.split_once(':')?;
        let upper = |text: &str| text.trim().to_ascii_uppercase();
        Some((upper(name), upper(protocol)))
    });
    if given.is_some() {
        pairs.collect()
    } else {
        defaults.collect()
    }
}

fn check_protocol(
    settings: &Settings,
    name: &str,
    protocols: &BTreeMap<String, String>,
) -> Result<Protocol, Problem> {
    let key = "listener.security.protocol.map";
    let Some(protocol) = protocols.get(name) else {
        return Err(settings.problem(
            key,
            format!("No security protocol defined for listener {name}"),
            &format!("add it to the map, as in {name}:PLAINTEXT"),
        ));
    };
    Protocol::from_name(protocol).ok_or_else(|| {
        settings.problem(
            key,
            format!("listener {name} has the unknown protocol {protocol}"),
            &format!("use one of {}", PROTOCOLS.join(", ")),
        )
    })
}
