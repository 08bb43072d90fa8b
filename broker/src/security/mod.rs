//! Authentication, authorization and quotas. Nothing here depends on sockets or requests.

pub(crate) mod authentication;
mod authorizer;
mod certificates;
pub(crate) mod jwks;
#[cfg_attr(not(feature = "kerberos"), path = "no_kerberos.rs")]
pub(crate) mod kerberos;
mod listener_settings;
mod node_sasl;
mod offered;
#[cfg(feature = "http-api")]
pub(crate) mod passwords;
mod quotas;
pub(crate) mod scram;
pub(crate) mod stored_credential;
mod token_validator;

use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) use authentication::{ANONYMOUS, Authentication, SaslSettings};
pub(crate) use authorizer::Authorizer;
pub(crate) use authorizer::INTERNAL;
pub(crate) use certificates::{Certificates, Expiry};
use listener_settings::ListenerSettings;
pub(crate) use node_sasl::NodeSasl;
pub(crate) use quotas::{QuotaType, Quotas, Windows};
use thalweg_metadata::start::{ClientListener, Problem, Protocol, Settings, client_listeners};
pub(crate) use token_validator::{JwksLocation, TokenValidator};

use crate::clock::Clock;
use crate::limits::CERTIFICATES_CHECK;

/// The TLS and SASL configuration of a listener.
#[derive(Debug, Default)]
pub(crate) struct ListenerSecurity {
    /// `None` without TLS.
    pub(crate) certificates: Option<Certificates>,
    /// `None` without SASL.
    pub(crate) sasl: Option<Rc<SaslSettings>>,
}

impl ListenerSecurity {
    /// Whether every client needs a password, a token, a ticket or a certificate.
    pub(crate) fn needs_login(&self) -> bool {
        let certificates = self.certificates.as_ref();
        self.sasl.is_some() || certificates.is_some_and(Certificates::authenticates_clients)
    }
}

/// The security configuration of each listener, by name. `jaas` is the text of the JAAS file.
///
/// # Errors
/// All settings that are incomplete, invalid or unsupported.
pub(crate) fn listener_security<'a>(
    settings: &Settings,
    listeners: impl Iterator<Item = (&'a str, Protocol)>,
    jaas: Option<&str>,
) -> Result<BTreeMap<String, ListenerSecurity>, Vec<Problem>> {
    let mut by_listener = BTreeMap::new();
    let mut problems = Vec::new();
    for (name, protocol) in listeners {
        let listener_settings = ListenerSettings::new(settings, name);
        let certificates = protocol
            .has_tls
            .then(|| Certificates::from_settings(&listener_settings, protocol.has_login));
        let sasl = protocol
            .has_login
            .then(|| SaslSettings::from_settings(&listener_settings, jaas));
        let certificates = certificates
            .transpose()
            .map_err(|problem| problems.push(problem));
        let sasl = sasl.transpose().map_err(|problem| problems.push(problem));
        if let (Ok(certificates), Ok(sasl)) = (certificates, sasl) {
            let sasl = sasl.map(Rc::new);
            by_listener.insert(name.to_owned(), ListenerSecurity { certificates, sasl });
        }
    }

    if problems.is_empty() {
        Ok(by_listener)
    } else {
        Err(problems)
    }
}

/// How nodes authenticate each other on the controller listener.
#[derive(Debug, Default)]
pub(crate) struct NodeSecurity {
    pub(crate) certificates: Option<Rc<Certificates>>,
    pub(crate) sasl: Option<Rc<NodeSasl>>,
    /// The certificates of the inter-broker listener, if it has TLS and the controller listener
    /// does not.
    pub(crate) between_brokers: Option<Rc<Certificates>>,
}

impl NodeSecurity {
    /// The controller listener's own settings. `jaas` is the text of the JAAS file.
    ///
    /// # Errors
    /// They are incomplete or invalid.
    pub(crate) fn from_settings(
        settings: &Settings,
        listener: &ClientListener,
        jaas: Option<&str>,
    ) -> Result<Self, Problem> {
        let between_brokers = inter_broker_listener(settings)
            .filter(|it| it.protocol.has_tls && !listener.protocol.has_tls)
            .map(|listener| {
                let settings = ListenerSettings::new(settings, &listener.bound.name);
                Certificates::between_brokers(&settings, listener.protocol.has_login)
            });
        Ok(Self {
            between_brokers: between_brokers.transpose()?.map(Rc::new),
            ..Self::of_listener(
                settings,
                listener,
                "sasl.mechanism.controller.protocol",
                jaas,
            )?
        })
    }

    /// The protocol and the credentials with which Kafka's brokers reach each other on `listener`.
    ///
    /// # Errors
    /// The settings have none that nodes can use.
    pub(crate) fn of_brokers(
        settings: &Settings,
        listener: &ClientListener,
        jaas: Option<&str>,
    ) -> Result<Self, Problem> {
        if listener.protocol.has_tls {
            // This refuses a truststore with which the nodes would reject each other.
            let settings = ListenerSettings::new(settings, &listener.bound.name);
            Certificates::between_brokers(&settings, listener.protocol.has_login)?;
        }
        Self::of_listener(
            settings,
            listener,
            "sasl.mechanism.inter.broker.protocol",
            jaas,
        )
    }

    fn of_listener(
        settings: &Settings,
        listener: &ClientListener,
        mechanism_key: &str,
        jaas: Option<&str>,
    ) -> Result<Self, Problem> {
        let settings = ListenerSettings::new(settings, &listener.bound.name);
        let Protocol { has_tls, has_login } = listener.protocol;
        let sasl = has_login.then(|| NodeSasl::from_settings(&settings, mechanism_key, jaas));
        let certificates = has_tls.then(|| Certificates::for_nodes(&settings, has_login));
        Ok(Self {
            sasl: sasl.transpose()?.map(Rc::new),
            certificates: certificates.transpose()?.map(Rc::new),
            between_brokers: None,
        })
    }

    /// Whether peers have principals.
    pub(crate) fn authenticates(&self) -> bool {
        self.certificates.is_some() || self.sasl.is_some()
    }
}

/// The listener that the settings name for traffic between brokers.
pub(crate) fn inter_broker_listener(settings: &Settings) -> Option<ClientListener> {
    let keys = [
        "inter.broker.listener.name",
        "security.inter.broker.protocol",
    ];
    let name = keys.into_iter().find_map(|key| settings.given(key))?.trim();
    let mut listeners = client_listeners(settings).ok()?.into_iter();
    listeners.find(|listener| listener.bound.name.eq_ignore_ascii_case(name))
}

/// The TLS of a controller listener without SASL, which needs a certificate from admin clients as
/// it does from nodes.
///
/// # Errors
/// The settings are incomplete or invalid.
pub(crate) fn mutual_certificates(
    settings: &Settings,
    name: &str,
) -> Result<Certificates, Problem> {
    Certificates::for_nodes(&ListenerSettings::new(settings, name), false)
}

/// The TLS of listeners that are not Kafka's, from the settings under a listener name.
///
/// # Errors
/// The settings are incomplete or invalid.
pub(crate) fn named_certificates(settings: &Settings, name: &str) -> Result<Certificates, Problem> {
    Certificates::from_settings(&ListenerSettings::new(settings, name), false)
}

/// Reloads the certificates of these listeners when their files change, and logs their expiry.
pub(crate) async fn watch_certificates(all: Vec<(&str, &Certificates)>, clock: Clock) {
    if all.is_empty() {
        return;
    }
    let mut logged = BTreeMap::new();
    loop {
        tokio::time::sleep(CERTIFICATES_CHECK).await;
        for (listener, certificates) in &all {
            match certificates.reload_if_changed() {
                Ok(true) => {
                    tracing::info!(%listener, "TLS certificate reloaded for new connections");
                }
                Err(why) => {
                    tracing::warn!(%listener, %why, "TLS certificate reload failed; keeping the previous certificate");
                }
                Ok(false) => {}
            }
            let expired = certificates
                .expiry()
                .own
                .filter(|&at| at < clock.now().wall);
            if expired.is_some() && logged.insert(listener, expired) != Some(expired) {
                tracing::error!(%listener, "the TLS certificate has expired, so new connections fail");
            }
        }
    }
}
