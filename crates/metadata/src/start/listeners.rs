//! Where clients come in: `listeners`, `advertised.listeners` and what protocol they speak.

use std::collections::{BTreeMap, BTreeSet};

use super::old_names::is_auto;
use super::problem::Problem;
use super::remedy::{comment, comments};
use super::settings::Settings;
use crate::record::Role;

/// Protocols by name, in the order of Kafka's numbers.
const PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// What is spoken at a listener.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Protocol {
    /// Everything is inside of TLS.
    pub has_tls: bool,
    /// Clients log in before they ask for anything.
    pub has_login: bool,
}

impl Protocol {
    fn of(name: &str) -> Option<Self> {
        PROTOCOLS.contains(&name).then(|| Self {
            has_tls: name.ends_with("SSL"),
            has_login: name.starts_with("SASL"),
        })
    }

    /// Kafka's number of it.
    #[must_use]
    pub fn number(self) -> i16 {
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
    /// Whether the host stands for every address of the machine.
    #[must_use]
    pub fn is_any(&self) -> bool {
        matches!(self.host.as_str(), "" | "0.0.0.0" | "::")
    }

    /// Whether every client is to be told the address that it came to.
    #[must_use]
    pub fn is_auto(&self) -> bool {
        self.host.eq_ignore_ascii_case("auto")
    }
}

/// A door for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientListener {
    /// What it is bound to.
    pub bound: Endpoint,
    /// What clients are told to connect to; `None` if nobody said.
    pub advertised: Option<Endpoint>,
    /// What is spoken there.
    pub protocol: Protocol,
}

/// What the node does. One with `process.roles=broker` and a controller listener, which Kafka refuses, has both roles.
#[must_use]
pub fn role(settings: &Settings) -> Role {
    let roles = settings.list("process.roles");
    let is_only = |role: &str| !roles.is_empty() && roles.iter().all(|of| of == role);
    let quorum = [
        "controller.quorum.voters",
        "controller.quorum.bootstrap.servers",
    ];
    let own = format!("{}@", settings.get("node.id").unwrap_or_default().trim());
    let mut controllers = quorum.into_iter().flat_map(|key| settings.list(key));
    if is_only("controller") {
        Role::Controller
    } else if is_only("broker")
        && peer_listener(settings).is_none()
        && controllers.any(|of| !of.starts_with(&own))
    {
        Role::Broker
    } else {
        Role::Combined
    }
}

/// The listeners for clients.
///
/// # Errors
/// Everything that is wrong with them.
pub fn client_listeners(settings: &Settings) -> Result<Vec<ClientListener>, Vec<Problem>> {
    let mut problems = Vec::new();
    let bound = endpoints(settings, "listeners", &mut problems);
    let advertised = if is_auto(settings) {
        let told = bound.iter().cloned();
        told.map(|told| Endpoint {
            host: "auto".to_owned(),
            ..told
        })
        .collect()
    } else {
        endpoints(settings, "advertised.listeners", &mut problems)
    };
    if !problems.is_empty() {
        // What else could be said of listeners would only follow from those that are missing now.
        return Err(problems);
    }
    let controllers = controller_names(settings);
    if role(settings) == Role::Controller {
        let has_controller = peer_listener(settings).is_some();
        return match bound.iter().find(|of| !controllers.contains(&of.name)) {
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
        let told = advertised.iter().find(|told| told.name == endpoint.name);
        listeners.push(ClientListener {
            advertised: told.cloned(),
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

/// Where other nodes come in: the listener of controllers, which in Kafka is for them, too.
#[must_use]
pub(super) fn peer_listener(settings: &Settings) -> Option<ClientListener> {
    let controllers = controller_names(settings);
    // What is wrong with them is said where clients' listeners are looked at.
    let find = |key| {
        let all = settings
            .list(key)
            .into_iter()
            .filter_map(|text| endpoint(&text));
        all.into_iter().find(|one| controllers.contains(&one.name))
    };
    let bound = find("listeners")?;
    Some(ClientListener {
        advertised: find("advertised.listeners"),
        protocol: controller_protocol(settings, &bound.name),
        bound,
    })
}

/// Where other nodes reach a broker-only node: at the address of its inter-broker listener, with the name and the security settings
/// of the controller listener.
pub(super) fn shared_peer_listener(settings: &Settings) -> Option<ClientListener> {
    let names = settings.list("controller.listener.names");
    let name = names.first()?.to_ascii_uppercase();
    let keys = [
        "inter.broker.listener.name",
        "security.inter.broker.protocol",
    ];
    let wanted = keys.into_iter().find_map(|key| settings.get(key))?;
    let all = client_listeners(settings).ok()?;
    let named = all
        .iter()
        .find(|of| of.bound.name.eq_ignore_ascii_case(wanted.trim()));
    let mut shared = named.or_else(|| all.first())?.clone();
    shared.protocol = controller_protocol(settings, &name);
    shared.bound.name = name;
    Some(shared)
}

/// A name that the map lacks stands for plaintext, as in Kafka.
fn controller_protocol(settings: &Settings, name: &str) -> Protocol {
    let named = protocols(settings).remove(name);
    named.and_then(|of| Protocol::of(&of)).unwrap_or_default()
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
            .filter(|origin| comment(&text, origin).is_some());
        match endpoint(&text) {
            Some(endpoint) => endpoints.push(endpoint),
            None => problems.push(settings.problem(
                key,
                format!("{text} is not a valid listener"),
                commented.map_or(
                    "write NAME://host:port, with [ ] around an IPv6 address",
                    comments,
                ),
            )),
        }
    }
    endpoints
}

fn endpoint(text: &str) -> Option<Endpoint> {
    let (name, address) = text.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let host = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    (!name.is_empty() && name.chars().all(good)).then_some(())?;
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
            let why = format!(
                "Each listener must have a different name, {} occurs twice",
                endpoint.name
            );
            problems.push(settings.problem("listeners", why, "rename one of the two"));
        }
        if endpoint.port != 0 && !addresses.insert((&endpoint.host, endpoint.port)) {
            let why = format!(
                "Each listener must have a different port, {} occurs twice",
                endpoint.port
            );
            problems.push(settings.problem("listeners", why, "give one of the two another port"));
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

/// Which protocol a listener of some name speaks; the names of the protocols stand for themselves.
fn protocols(settings: &Settings) -> BTreeMap<String, String> {
    let own = PROTOCOLS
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
        own.collect()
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
    Protocol::of(protocol).ok_or_else(|| {
        settings.problem(
            key,
            format!("listener {name} has the unknown protocol {protocol}"),
            &format!("use one of {}", PROTOCOLS.join(", ")),
        )
    })
}
