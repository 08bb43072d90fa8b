//! The authentication settings of the controller listener.

use std::path::Path;

use thalweg_metadata::record::Role;
use thalweg_metadata::start::{Problem, QuorumSettings, Settings};

use super::{has_other_nodes, read_jaas};
use crate::security::{ListenerSecurity, NodeSecurity, listener_security};

/// Why the controller listener cannot be protected as configured.
pub(super) enum Unprotected {
    /// The node has peers, and cannot start.
    Fatal(Problem),
    /// The node is alone, and starts without the listener.
    Closed(Problem),
}

/// Reads the settings, and the JAAS file if they need it.
pub(super) fn load(
    settings: &Settings,
    quorum: &QuorumSettings,
    jaas_file: Option<&Path>,
) -> Result<NodeSecurity, Unprotected> {
    let Some(listener) = &quorum.listener else {
        return Ok(NodeSecurity::default());
    };

    let jaas = jaas_file
        .filter(|_| listener.protocol.has_login)
        .map(read_jaas)
        .transpose();
    let security = jaas
        .map_err(|error| {
            settings.problem(
                "KAFKA_OPTS",
                error.to_string(),
                "correct java.security.auth.login.config",
            )
        })
        .and_then(|jaas| {
            NodeSecurity::from_settings(
                settings,
                &listener.bound.name,
                listener.protocol,
                jaas.as_deref(),
            )
        });

    security.map_err(|problem| {
        if has_other_nodes(settings, quorum).unwrap_or(true) {
            Unprotected::Fatal(problem)
        } else {
            Unprotected::Closed(problem)
        }
    })
}

/// The controller listener's security for admin clients; `None` if it serves none.
///
/// With TLS, only a controller-only node serves them. On other nodes, that would open a listener
/// whose users expect it to require certificates.
pub(super) fn for_clients(
    settings: &Settings,
    quorum: &QuorumSettings,
    role: Role,
    jaas_file: Option<&Path>,
) -> Option<(String, ListenerSecurity)> {
    let listener = quorum.listener.as_ref().filter(|listener| match role {
        Role::Controller => true,
        Role::Combined => !listener.protocol.has_tls,
        Role::Broker => false,
    })?;
    let jaas = jaas_file.and_then(|path| read_jaas(path).ok());
    let named = [(listener.bound.name.as_str(), listener.protocol)];
    listener_security(settings, named.into_iter(), jaas.as_deref())
        .ok()?
        .pop_first()
}
