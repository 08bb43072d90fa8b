//! Who comes in, and what they may do: what each listener asks of those who connect, and the access rules. Nothing here knows a socket
//! or a request.

mod access;
mod certificates;
pub(crate) mod key_sets;
pub(crate) mod login;
mod nodes;
mod own;
#[cfg(feature = "http-api")]
pub(crate) mod passwords;
mod quotas;
pub(crate) mod scram;
mod tokens;

use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) use access::Access;
pub(crate) use access::INTERNAL;
pub(crate) use certificates::Certificates;
pub(crate) use login::{ANONYMOUS, Login, Rules};
pub(crate) use nodes::NodeSasl;
use own::Own;
pub(crate) use quotas::{Flow, Quotas, Windows};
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

/// How nodes authenticate each other on the controller listener.
#[derive(Debug, Default)]
pub(crate) struct NodeGuard {
    pub(crate) certificates: Option<Rc<Certificates>>,
    pub(crate) sasl: Option<Rc<NodeSasl>>,
}

impl NodeGuard {
    /// `jaas` is the text of the JAAS file.
    ///
    /// # Errors
    /// The listener's settings are incomplete or invalid.
    pub(crate) fn of(
        settings: &Settings,
        (listener, protocol): (&str, Protocol),
        jaas: Option<&str>,
    ) -> Result<Self, Problem> {
        let own = Own::new(settings, listener);
        let sasl = protocol.has_login.then(|| NodeSasl::of(&own, jaas));
        let certificates = protocol
            .has_tls
            .then(|| Certificates::of_nodes(&own, protocol.has_login));
        Ok(Self {
            sasl: sasl.transpose()?.map(Rc::new),
            certificates: certificates.transpose()?.map(Rc::new),
        })
    }

    /// Whether peers have principals.
    pub(crate) fn authenticates(&self) -> bool {
        self.certificates.is_some() || self.sasl.is_some()
    }
}

/// The TLS of listeners that are not Kafka's, from the settings under a listener name.
///
/// # Errors
/// The settings are incomplete or invalid.
pub(crate) fn named_certificates(settings: &Settings, name: &str) -> Result<Certificates, Problem> {
    Certificates::of(&Own::new(settings, name), false)
}

/// Reloads the certificates of these listeners when their files change.
pub(crate) async fn watch_certificates(all: Vec<(&str, &Certificates)>) {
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
