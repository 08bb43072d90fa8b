//! Who comes in, and what they may do: what each listener asks of those who connect, and the access rules. Nothing here knows a socket
//! or a request.

mod access;
mod certificates;
pub(crate) mod key_sets;
pub(crate) mod login;
mod own;
mod quotas;
mod tokens;

use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) use access::Access;
pub(crate) use certificates::Certificates;
pub(crate) use login::{ANONYMOUS, Login, Rules};
use own::Own;
pub(crate) use quotas::{Flow, Quotas};
use thalweg_metadata::start::{Problem, Protocol, Settings};
pub(crate) use tokens::{Place, Tokens};

use crate::limits::CERTIFICATES_CHECK;

/// What a listener asks of those who connect.
#[derive(Debug, Default)]
pub(crate) struct Guard {
    /// With what it proves itself; none without TLS.
    pub(crate) certificates: Option<Certificates>,
    /// How clients log in; none if nobody has to.
    pub(crate) rules: Option<Rc<Rules>>,
}

/// What all listeners ask, by their names. `jaas` is the text of the file that Java's own setting names.
///
/// # Errors
/// Everything that was asked for and cannot be had.
pub(crate) fn guards<'a>(
    settings: &Settings,
    listeners: impl Iterator<Item = (&'a str, Protocol)>,
    jaas: Option<&str>,
) -> Result<BTreeMap<String, Guard>, Vec<Problem>> {
    let mut guards = BTreeMap::new();
    let mut problems = Vec::new();
    for (name, protocol) in listeners {
        let own = Own::new(settings, name);
        let certificates = protocol
            .has_tls
            .then(|| Certificates::of(&own, protocol.has_login));
        let rules = protocol.has_login.then(|| Rules::of(&own, jaas));
        let certificates = certificates
            .transpose()
            .map_err(|problem| problems.push(problem));
        let rules = rules.transpose().map_err(|problem| problems.push(problem));
        if let (Ok(certificates), Ok(rules)) = (certificates, rules) {
            let rules = rules.map(Rc::new);
            guards.insert(
                name.to_owned(),
                Guard {
                    certificates,
                    rules,
                },
            );
        }
    }
    if problems.is_empty() {
        Ok(guards)
    } else {
        Err(problems)
    }
}

/// The certificates between nodes, which come in at this listener.
///
/// # Errors
/// They cannot be had.
pub(crate) fn between_nodes(settings: &Settings, listener: &str) -> Result<Certificates, Problem> {
    Certificates::of_nodes(&Own::new(settings, listener))
}

/// Has listeners take new certificates when their files change.
pub(crate) async fn watch_certificates<'a>(
    guards: impl Iterator<Item = (&'a str, &'a Guard)>,
    between_nodes: Option<&'a Certificates>,
) {
    let clients = guards.filter_map(|(name, guard)| Some((name, guard.certificates.as_ref()?)));
    let all: Vec<_> = clients
        .chain(between_nodes.map(|of| ("controller", of)))
        .collect();
    if all.is_empty() {
        return;
    }
    loop {
        tokio::time::sleep(CERTIFICATES_CHECK).await;
        for (listener, certificates) in &all {
            match certificates.look() {
                Ok(true) => {
                    tracing::info!(%listener, "TLS certificate reloaded for new connections");
                }
                Err(why) => {
                    tracing::warn!(%listener, %why, "TLS certificate reload failed; keeping the previous certificate");
                }
                Ok(false) => {}
            }
        }
    }
}
