//! SASL between nodes: this node's credentials, and the check of those of its peers.
//!
//! A node always accepts its own credentials. SCRAM users are in the metadata log, which a node
//! cannot replicate before it has authenticated its peers.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use thalweg_credentials::sasl::{
    Mechanism, Plain, SaslError, ScramFirst, ScramKeys, ScramServer, constant_time_eq,
};
use thalweg_metadata::start::Problem;

use super::authentication::{PLAIN_MODULE, jaas_module, plain_users};
use super::listener_settings::ListenerSettings;
use super::scram::{DEFAULT_ITERATIONS, decoy_keys};
use crate::random::random_uuid;

const ENABLED: &str = "sasl.enabled.mechanisms";
const SCRAM_MODULE: &str = "ScramLoginModule";

/// Finds the keys of a SCRAM user.
type Users = Box<dyn Fn(Mechanism, &str) -> Option<ScramKeys>>;

/// The SASL settings between nodes.
pub(crate) struct NodeSasl {
    /// How this node authenticates to others.
    pub(crate) mechanism: Mechanism,
    pub(crate) name: String,
    pub(crate) password: String,
    /// `connection.failed.authentication.delay.ms`.
    pub(crate) failure_delay: Duration,
    enabled: Vec<Mechanism>,
    /// Names and passwords for PLAIN.
    plain: BTreeMap<String, String>,
    users: OnceCell<Users>,
    /// The keys of `password` under the last salt, which take milliseconds to derive.
    own_keys: RefCell<Option<ScramKeys>>,
}

impl std::fmt::Debug for NodeSasl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeSasl")
            .field("mechanism", &self.mechanism)
            .finish_non_exhaustive()
    }
}

/// A SCRAM exchange that awaits the peer's proof, with one state for each acceptable password.
#[derive(Debug)]
pub(crate) struct Challenge {
    pub(crate) message: String,
    candidates: Vec<ScramServer>,
}

impl NodeSasl {
    /// `mechanism_key` names the setting of this node's mechanism, and `file` is the text of the JAAS
    /// file.
    pub(super) fn from_settings(
        settings: &ListenerSettings<'_>,
        mechanism_key: &str,
        file: Option<&str>,
    ) -> Result<Self, Problem> {
        let supported = |name: &str| {
            Mechanism::of(name).filter(|mechanism| *mechanism != Mechanism::OauthBearer)
        };
        let configured = settings
            .settings
            .get(mechanism_key)
            .unwrap_or_default()
            .trim();
        let mechanism = supported(configured).ok_or_else(|| {
            let reason = format!("SASL mechanism {configured} is not supported between nodes");
            settings.problem(
                mechanism_key,
                &reason,
                "use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512",
            )
        })?;

        let enabled: Vec<_> = settings
            .list(ENABLED)
            .iter()
            .filter_map(|name| supported(name))
            .collect();
        if !enabled.contains(&mechanism) {
            let reason = format!("{mechanism_key} is {configured}, which is not enabled");
            return Err(settings.problem(
                ENABLED,
                &reason,
                &format!("add {configured} to {}", settings.prefixed_key(ENABLED)),
            ));
        }

        let class = if mechanism == Mechanism::Plain {
            PLAIN_MODULE
        } else {
            SCRAM_MODULE
        };
        let options = jaas_module(settings, file, mechanism, class)?
            .map(|module| module.options)
            .unwrap_or_default();
        let option = |key: &str| options.get(key).filter(|value| !value.is_empty()).cloned();
        let (name, password) = option("username").zip(option("password")).ok_or_else(|| {
            let key = ListenerSettings::mechanism_key(mechanism, "sasl.jaas.config");
            let remedy = format!(
                "set {} to `{class} required username=\"NAME\" password=\"PASSWORD\";`",
                settings.prefixed_key(&key)
            );
            settings.problem(
                &key,
                "this node has no credentials for other nodes",
                &remedy,
            )
        })?;

        let plain = jaas_module(settings, file, Mechanism::Plain, PLAIN_MODULE)?;
        let delay = settings
            .settings
            .integer("connection.failed.authentication.delay.ms");
        Ok(Self {
            mechanism,
            name,
            password,
            failure_delay: Duration::from_millis(u64::try_from(delay).unwrap_or(0)),
            enabled,
            plain: plain.map(plain_users).unwrap_or_default(),
            users: OnceCell::new(),
            own_keys: RefCell::default(),
        })
    }

    /// Sets the source of SCRAM users, once.
    pub(crate) fn find_users_with(
        &self,
        find: impl Fn(Mechanism, &str) -> Option<ScramKeys> + 'static,
    ) {
        self.users.get_or_init(|| Box::new(find));
    }

    /// The mechanism of this name, if peers may use it.
    pub(crate) fn enabled(&self, name: &[u8]) -> Option<Mechanism> {
        self.enabled
            .iter()
            .copied()
            .find(|mechanism| mechanism.name().as_bytes() == name)
    }

    /// Checks a PLAIN message, and returns its user.
    pub(crate) fn check_plain(&self, message: &[u8]) -> Result<String, SaslError> {
        let Plain { name, password } = Plain::read(message)?;
        // An unknown name takes as long as a wrong password, and no password is empty.
        let matches = |known: Option<&String>| {
            constant_time_eq(
                known.map_or("", String::as_str).as_bytes(),
                password.as_bytes(),
            )
        };
        let own = self
            .is_own(Mechanism::Plain, &name)
            .then_some(&self.password);
        if matches(self.plain.get(&name)) | matches(own) {
            Ok(name)
        } else {
            Err(SaslError::Password)
        }
    }

    /// Responds to the first SCRAM message.
    pub(crate) fn challenge(
        &self,
        mechanism: Mechanism,
        message: &[u8],
    ) -> Result<Challenge, SaslError> {
        let first = ScramFirst::read(message)?;
        let stored = self
            .users
            .get()
            .and_then(|find| find(mechanism, &first.name));
        let stored = stored.unwrap_or_else(|| decoy_keys(mechanism, &first.name));
        let own = self
            .is_own(mechanism, &first.name)
            .then(|| self.own_keys(&stored));
        let nonce = format!("{}{}", random_uuid(), random_uuid());
        let (message, server) = first.clone().challenge(mechanism, stored, &nonce);
        let own = own.map(|keys| first.challenge(mechanism, keys, &nonce).1);
        Ok(Challenge {
            message,
            candidates: own.into_iter().chain([server]).collect(),
        })
    }

    fn is_own(&self, mechanism: Mechanism, name: &str) -> bool {
        mechanism == self.mechanism && name == self.name
    }

    /// The keys of this node's password, with the salt and iterations of `like`.
    fn own_keys(&self, like: &ScramKeys) -> ScramKeys {
        let mut cached = self.own_keys.borrow_mut();
        cached.take_if(|keys| keys.salt != like.salt || keys.iterations != like.iterations);
        let iterations = NonZeroU32::new(like.iterations).unwrap_or(DEFAULT_ITERATIONS);
        let derive = || {
            ScramKeys::of(
                self.mechanism,
                self.password.as_bytes(),
                &like.salt,
                iterations,
            )
        };
        cached.get_or_insert_with(derive).clone()
    }
}

impl Challenge {
    /// Checks the peer's proof, and returns its user and this node's proof.
    pub(crate) fn finish(self, message: &[u8]) -> Result<(String, String), SaslError> {
        let mut candidates = self.candidates.into_iter();
        candidates
            .find_map(|server| server.finish(message).ok())
            .ok_or(SaslError::Credentials)
    }
}
