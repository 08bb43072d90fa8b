//! Decides how nodes sign in on the controller listener.
//!
//! | controller listener | clients | nodes sign in with |
//! |---|---|---|
//! | TLS or SASL | any | its own settings |
//! | plaintext | some need no login, or the network is declared trusted | nothing |
//! | plaintext | all need a login | the settings of the inter-broker listener |
//!
//! Kafka's controller listener carries only metadata, so many secured clusters leave it plaintext.
//! Here it carries all records too.

use std::path::Path;

use thalweg_metadata::record::Role;
use thalweg_metadata::start::{
    ClientListener, Problem, Protocol, QuorumSettings, Settings, TRUSTED_NETWORK, client_listeners,
    role,
};

use super::{has_other_nodes, read_jaas};
use crate::security::{
    ListenerSecurity, NodeSecurity, inter_broker_listener, listener_security, mutual_certificates,
};

/// Why the controller listener cannot be protected as configured.
pub(super) enum Unprotected {
    /// The node has peers, and cannot start.
    Fatal(Problem),
    /// The node is alone, and starts without the listener.
    Closed(Problem),
}

/// The protection of the controller listener.
#[derive(Default)]
pub(super) struct Protection {
    pub(super) nodes: NodeSecurity,
    /// The listener's name, and its security for admin clients. `None` if it serves none.
    pub(super) admins: Option<(String, ListenerSecurity)>,
    /// The operator has declared that only nodes can reach it.
    pub(super) is_trusted: bool,
}

/// Reads the settings, and the JAAS file if they need it. `needs_login` says that all listeners for
/// clients do.
pub(super) fn load(
    settings: &Settings,
    quorum: &QuorumSettings,
    needs_login: bool,
    jaas_file: Option<&Path>,
) -> Result<Protection, Unprotected> {
    let is_trusted = settings
        .own_flag(TRUSTED_NETWORK)
        .map_err(Unprotected::Fatal)?;
    let Some(controller) = &quorum.listener else {
        return Ok(Protection::default());
    };

    let is_exposed = needs_login && !is_trusted && controller.protocol == Protocol::default();
    let found = if is_exposed {
        like_brokers(settings, jaas_file).map_err(|cause| exposed(settings, controller, &cause))
    } else {
        jaas_of(settings, controller, jaas_file).and_then(|jaas| {
            let nodes = NodeSecurity::from_settings(settings, controller, jaas.as_deref())?;
            Ok((controller.clone(), nodes))
        })
    };
    let (source, nodes) = found.map_err(|problem| {
        if has_other_nodes(settings, quorum).unwrap_or(true) {
            Unprotected::Fatal(problem)
        } else {
            Unprotected::Closed(problem)
        }
    })?;

    let admins = for_admins(settings, &source, jaas_file);
    Ok(Protection {
        nodes,
        admins: admins.map(|security| (controller.bound.name.clone(), security)),
        is_trusted,
    })
}

fn jaas_of(
    settings: &Settings,
    listener: &ClientListener,
    jaas_file: Option<&Path>,
) -> Result<Option<String>, Problem> {
    let text = jaas_file
        .filter(|_| listener.protocol.has_login)
        .map(read_jaas);
    text.transpose().map_err(|error| {
        let remedy = "correct java.security.auth.login.config";
        settings.problem("KAFKA_OPTS", error.to_string(), remedy)
    })
}

/// The inter-broker listener and its credentials, or why there are none.
fn like_brokers(
    settings: &Settings,
    jaas_file: Option<&Path>,
) -> Result<(ClientListener, NodeSecurity), String> {
    if role(settings) == Role::Broker {
        return Err("a dedicated controller does not use the brokers' credentials".to_owned());
    }
    let first = || client_listeners(settings).ok()?.into_iter().next();
    let listener = inter_broker_listener(settings).or_else(first);
    let listener = listener.ok_or("there is no inter-broker listener")?;
    let nodes = jaas_of(settings, &listener, jaas_file)
        .and_then(|jaas| NodeSecurity::of_brokers(settings, &listener, jaas.as_deref()));
    let nodes = nodes.map_err(|problem| {
        format!("the settings have no usable credentials for traffic between brokers [{problem}]")
    })?;
    Ok((listener, nodes))
}

/// Names the lines that protect the controller listener, and the one that declares it safe.
fn exposed(settings: &Settings, controller: &ClientListener, cause: &str) -> Problem {
    let name = &controller.bound.name;
    let clients = client_listeners(settings).unwrap_or_default();
    let entries = clients
        .iter()
        .map(|it| format!("{}:{},", it.bound.name, it.protocol.name()));
    let map = entries.collect::<Vec<_>>().concat();
    let prefix = format!("listener.name.{}", name.to_ascii_lowercase());
    let mut lines = vec![
        format!("listener.security.protocol.map={map}{name}:SASL_PLAINTEXT"),
        "sasl.mechanism.controller.protocol=SCRAM-SHA-512".to_owned(),
        format!("{prefix}.sasl.enabled.mechanisms=SCRAM-SHA-512"),
        format!(
            "{prefix}.scram-sha-512.sasl.jaas.config=ScramLoginModule required username=\"node\" password=\"PASSWORD\";"
        ),
    ];
    if !settings.list("authorizer.class.name").is_empty() {
        let users = settings.given("super.users").filter(|it| !it.is_empty());
        let users = users.map(|it| format!("{it};")).unwrap_or_default();
        lines.push(format!("super.users={users}User:node"));
    }

    let reason = format!(
        "all clients need a login, but any process could join the cluster on the listener {name}, and {cause}"
    );
    let remedy = format!(
        "give every node these lines, with a password of your own:\n    {}\n  or, if only the nodes can reach that listener, this one:\n    {TRUSTED_NETWORK}=true",
        lines.join("\n    ")
    );
    settings.problem("listener.security.protocol.map", reason, &remedy)
}

/// Admin clients sign in with the settings of `source`, as nodes do.
///
/// With TLS, only a controller-only node serves them. On other nodes, that would open a listener
/// whose users expect it to admit only nodes.
fn for_admins(
    settings: &Settings,
    source: &ClientListener,
    jaas_file: Option<&Path>,
) -> Option<ListenerSecurity> {
    let (name, protocol) = (source.bound.name.as_str(), source.protocol);
    match role(settings) {
        Role::Controller if protocol.has_tls && !protocol.has_login => Some(ListenerSecurity {
            certificates: Some(mutual_certificates(settings, name).ok()?),
            sasl: None,
        }),
        Role::Combined if protocol.has_tls => None,
        Role::Controller | Role::Combined => {
            let jaas = jaas_file.and_then(|path| read_jaas(path).ok());
            let named = [(name, protocol)].into_iter();
            listener_security(settings, named, jaas.as_deref())
                .ok()?
                .remove(name)
        }
        Role::Broker => None,
    }
}
