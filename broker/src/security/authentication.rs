//! The authentication state of a client connection. SASL messages arrive in SaslAuthenticate
//! requests, or as raw frames from the oldest clients.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use thalweg_credentials::jaas::{self, Login as LoginModule};
use thalweg_credentials::sasl::{
    BearerMessage, Mechanism, Plain, REFUSED, SaslError, ScramFirst, ScramKeys, ScramServer,
    constant_time_eq,
};
use thalweg_metadata::start::Problem;
use thalweg_model::{Now, Tick};

use super::kerberos::{self, Acceptor, ReplayCache};
use super::listener_settings::ListenerSettings;
use super::offered::Offered;
use super::stored_credential::StoredCredential;
use super::token_validator::TokenValidator;

/// The JAAS login module of each mechanism.
pub(super) const PLAIN_MODULE: &str = "PlainLoginModule";

const TOKEN_MODULE: &str = "OAuthBearerLoginModule";

/// The principal of an unauthenticated client.
pub(crate) const ANONYMOUS: &str = "User:ANONYMOUS";

/// The minimum time between re-authentications, as in Kafka.
const REAUTH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The setting for the maximum session lifetime; 0 means unlimited.
const SESSION_MAX: &str = "connections.max.reauth.ms";

fn principal(name: &str) -> Rc<str> {
    Rc::from(format!("User:{name}"))
}

/// The SASL settings of a listener.
pub(crate) struct SaslSettings {
    /// The enabled mechanisms, each with its maximum session lifetime.
    mechanisms: Vec<(Offered, Option<Duration>)>,
    /// Names and passwords for PLAIN.
    pub(super) plain: BTreeMap<String, String>,
    /// The token validator, if OAUTHBEARER is enabled.
    tokens: Option<Rc<TokenValidator>>,
    /// The keytab and the name rules, if GSSAPI is enabled.
    kerberos: Option<Acceptor>,
}

impl std::fmt::Debug for SaslSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rules")
            .field("mechanisms", &self.mechanisms)
            .finish_non_exhaustive()
    }
}

impl SaslSettings {
    pub(super) fn from_settings(
        settings: &ListenerSettings<'_>,
        file: Option<&str>,
    ) -> Result<Self, Problem> {
        let key = "sasl.enabled.mechanisms";
        let mut mechanisms = Vec::new();
        for name in settings.list(key) {
            let mechanism = Offered::all().find(|it| it.name() == name).ok_or_else(|| {
                let all = Vec::from_iter(Offered::all().map(Offered::name)).join(", ");
                let reason = format!("SASL mechanism {name} is not supported");
                settings.problem(key, &reason, &format!("use one or more of {all}"))
            })?;
            mechanisms.push((mechanism, session_max(settings, mechanism)?));
        }

        let has = |wanted| mechanisms.iter().any(|(mechanism, _)| *mechanism == wanted);
        let mut plain = BTreeMap::new();
        if has(Mechanism::Plain.into()) {
            let Some(module) = jaas_module(settings, file, Mechanism::Plain, PLAIN_MODULE)? else {
                let key = "plain.sasl.jaas.config";
                let remedy = format!(
                    "set {} to `{PLAIN_MODULE} required user_NAME=\"PASSWORD\";`",
                    settings.prefixed_key(key)
                );
                return Err(settings.problem(
                    key,
                    "no client could authenticate: SASL/PLAIN has no users",
                    &remedy,
                ));
            };
            plain = plain_users(module);
        }

        let tokens = if has(Mechanism::OauthBearer.into()) {
            let module = jaas_module(settings, file, Mechanism::OauthBearer, TOKEN_MODULE)?;
            Some(TokenValidator::from_settings(settings, module)?)
        } else {
            None
        };

        let kerberos = has(Offered::Gssapi).then(|| Acceptor::from_settings(settings, file));
        Ok(Self {
            kerberos: kerberos.transpose()?,
            mechanisms,
            plain,
            tokens: tokens.map(Rc::new),
        })
    }

    /// The token validator, if OAUTHBEARER is enabled.
    pub(crate) fn tokens(&self) -> Option<&Rc<TokenValidator>> {
        self.tokens.as_ref()
    }

    #[cfg(feature = "http-api")]
    pub(super) fn offers(&self, mechanism: Mechanism) -> bool {
        self.mechanisms.iter().any(|it| it.0 == mechanism.into())
    }
}

/// The names and passwords in the `user_NAME` options.
pub(super) fn plain_users(module: LoginModule) -> BTreeMap<String, String> {
    let options = module.options.into_iter();
    options
        .filter_map(|(key, password)| Some((key.strip_prefix("user_")?.to_owned(), password)))
        .collect()
}

/// The JAAS login module for a mechanism, from the listener's `sasl.jaas.config` or else from the
/// JAAS file.
pub(super) fn jaas_module(
    settings: &ListenerSettings<'_>,
    file: Option<&str>,
    mechanism: impl Into<Offered>,
    name: &str,
) -> Result<Option<LoginModule>, Problem> {
    let key = ListenerSettings::mechanism_key(mechanism, "sasl.jaas.config");
    let modules = match (settings.get_prefixed(&key), file) {
        (Some(text), _) => jaas::logins(text),
        (None, Some(text)) => section(settings, text),
        (None, None) => Ok(Vec::new()),
    };
    let modules =
        modules.map_err(|error| settings.problem(&key, &error.to_string(), "correct the value"))?;
    Ok(modules.into_iter().find(|module| module.name() == name))
}

fn session_max(
    settings: &ListenerSettings<'_>,
    mechanism: Offered,
) -> Result<Option<Duration>, Problem> {
    let text = settings
        .get_for_mechanism(mechanism, SESSION_MAX)
        .unwrap_or("0");
    let ms: i64 = text.parse().map_err(|_error| {
        let reason = format!("{text} is not a number of milliseconds");
        settings.mechanism_problem(
            mechanism,
            SESSION_MAX,
            &reason,
            "use a whole number, or 0 for no limit",
        )
    })?;
    let ms = u64::try_from(ms).unwrap_or(0);
    Ok((ms > 0).then(|| Duration::from_millis(ms)))
}

/// The JAAS file's section for a listener: `LISTENER.KafkaServer`, else `KafkaServer`.
fn section(
    settings: &ListenerSettings<'_>,
    text: &str,
) -> Result<Vec<LoginModule>, jaas::JaasError> {
    let mut sections = jaas::sections(text)?;
    let named = format!("{}.KafkaServer", settings.listener.to_ascii_lowercase());
    let found = sections.remove(&named);
    Ok(found
        .or_else(|| sections.remove("KafkaServer"))
        .unwrap_or_default())
}

/// The cluster-wide credentials, randomness and time that authentication needs.
pub(crate) trait Users {
    /// A user's SCRAM keys. An unknown user gets keys that match no password, so that clients
    /// cannot enumerate users.
    fn scram(&self, mechanism: Mechanism, name: &str) -> ScramKeys;
    /// The SCRAM keys and the owner of the delegation token with this id. `None` if it is unknown
    /// or expired.
    fn delegate(&self, mechanism: Mechanism, id: &str) -> Option<(ScramKeys, TokenOwner)>;
    /// Whether the credential is still valid.
    fn is_valid(&self, credential: &StoredCredential) -> bool;
    /// A random SCRAM nonce.
    fn nonce(&self) -> String;
    /// The Kerberos authenticators that this node has accepted.
    fn replays(&self) -> &RefCell<ReplayCache>;
    fn now(&self) -> Now;
}

/// The owner and expiry of a delegation token.
#[derive(Clone, Debug)]
pub(crate) struct TokenOwner {
    /// The owner's principal.
    pub(crate) owner: Rc<str>,
    /// The token's expiry time, in milliseconds since the Unix epoch.
    pub(crate) expiry_ms: i64,
}

/// The progress of a connection's authentication.
#[derive(Debug, Default)]
enum State {
    /// No handshake has been received.
    #[default]
    Initial,
    MechanismChosen(Offered),
    /// The Kerberos ticket is valid, and the rest of the GSSAPI exchange follows.
    TicketAccepted(Box<kerberos::Login>),
    AwaitingProof(Mechanism, Box<ScramServer>, Option<TokenOwner>),
    /// The client was sent an OAUTHBEARER error challenge. It must acknowledge that before it gets
    /// the final error.
    TokenRejected,
    Authenticated(Identity),
    /// Authentication has failed, and no further attempt is accepted.
    Failed,
}

/// An authenticated client.
#[derive(Clone, Debug)]
struct Identity {
    principal: Rc<str>,
    /// The SASL mechanism, if one was used.
    mechanism: Option<Offered>,
    /// Whether it authenticated with a delegation token rather than the principal's own
    /// credentials.
    is_delegate: bool,
}

impl Identity {
    /// A user authenticated by SASL.
    fn with_name(mechanism: impl Into<Offered>, name: &str) -> Self {
        Self {
            principal: principal(name),
            mechanism: Some(mechanism.into()),
            is_delegate: false,
        }
    }

    /// A principal established by a TLS certificate or by another node.
    fn without_sasl(principal: Rc<str>) -> Self {
        Self {
            principal,
            mechanism: None,
            is_delegate: false,
        }
    }
}

/// The authentication of one connection.
#[derive(Debug, Default)]
pub(crate) struct Authentication {
    sasl: Option<Rc<SaslSettings>>,
    state: RefCell<State>,
    /// Whether SASL messages arrive as raw frames (SaslHandshake version 0).
    is_raw: Cell<bool>,
    /// The session's expiry time and full lifetime; `None` if it never expires.
    session: Cell<Option<(Tick, Duration)>>,
    /// The identity before the latest re-authentication, and when that started.
    previous: RefCell<Option<(Identity, Tick)>>,
    /// The mechanism of the latest attempt, and the user that the client has named in it.
    attempt: RefCell<Option<(Offered, Option<Rc<str>>)>>,
    /// The credential of the last successful attempt, if the cluster stores it.
    credential: RefCell<Option<StoredCredential>>,
}

/// The reason that a SaslHandshake request is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SaslHandshakeError {
    /// The listener has no SASL, or a handshake is not allowed in the connection's current state.
    IllegalState,
    /// The listener does not enable this mechanism.
    UnsupportedMechanism,
}

impl Authentication {
    pub(crate) fn new(sasl: Option<Rc<SaslSettings>>) -> Self {
        Self {
            sasl,
            ..Self::default()
        }
    }

    /// Whether the client has authenticated, or does not need to.
    pub(crate) fn is_complete(&self) -> bool {
        self.sasl.is_none() || matches!(*self.state.borrow(), State::Authenticated(_))
    }

    /// Whether the next frame is a raw SASL message rather than a request.
    pub(crate) fn is_raw(&self) -> bool {
        self.is_raw.get() && !self.is_complete()
    }

    /// A client whose principal is already established, for example by the node that forwarded its
    /// request.
    pub(crate) fn preauthenticated(principal: &str) -> Self {
        Self {
            state: RefCell::new(State::Authenticated(Identity::without_sasl(Rc::from(
                principal,
            )))),
            ..Self::default()
        }
    }

    /// Takes the principal from the client's TLS certificate. On a SASL listener, SASL decides
    /// instead.
    pub(crate) fn set_certificate_principal(&self, name: &str) {
        if self.sasl.is_none() {
            let identity = Identity::without_sasl(principal(name));
            self.state.replace(State::Authenticated(identity));
        }
    }

    /// The principal, such as `User:alice`.
    pub(crate) fn principal(&self) -> Rc<str> {
        if let State::Authenticated(identity) = &*self.state.borrow() {
            return Rc::clone(&identity.principal);
        }
        // Requests in flight during re-authentication keep the previous principal.
        match &*self.previous.borrow() {
            Some((identity, _)) => Rc::clone(&identity.principal),
            None => Rc::from(ANONYMOUS),
        }
    }

    /// The principal for delegation token requests: anonymous if the client itself authenticated
    /// with a token.
    pub(crate) fn delegator(&self) -> Rc<str> {
        if matches!(&*self.state.borrow(), State::Authenticated(identity) if identity.is_delegate) {
            return Rc::from(ANONYMOUS);
        }
        self.principal()
    }

    /// Whether the listener has SASL.
    pub(crate) fn has_sasl(&self) -> bool {
        self.sasl.is_some()
    }

    /// The credential that the client has signed in with, if the cluster stores it.
    pub(crate) fn credential(&self) -> Option<StoredCredential> {
        self.credential.borrow().clone()
    }

    /// The names of the enabled mechanisms.
    pub(crate) fn mechanisms(&self) -> Vec<&'static str> {
        let sasl = self.sasl.iter().flat_map(|sasl| &sasl.mechanisms);
        sasl.map(|(mechanism, _)| mechanism.name()).collect()
    }

    /// Whether the session has expired without re-authentication.
    pub(crate) fn is_session_expired(&self, now: impl FnOnce() -> Tick) -> bool {
        let session = self.session.get();
        session.is_some_and(|(end, _)| now() > end)
    }

    /// The lifetime of the current session; `None` if it never expires.
    pub(crate) fn session_lifetime(&self) -> Option<Duration> {
        self.session.get().map(|(_, length)| length)
    }

    /// The token validator, if it must first fetch the signing key of the token in `message`.
    pub(crate) fn validator_missing_key(&self, message: &[u8]) -> Option<Rc<TokenValidator>> {
        if !matches!(
            *self.state.borrow(),
            State::MechanismChosen(Offered::Common(Mechanism::OauthBearer))
        ) {
            return None;
        }
        let tokens = self.sasl.as_ref()?.tokens()?;
        let initial = BearerMessage::read(message).ok()?;
        tokens.lacks_key(&initial.token).then(|| Rc::clone(tokens))
    }

    /// Selects the mechanism, and whether raw SASL frames follow. A client whose session has an
    /// expiry may do so again, to re-authenticate.
    pub(crate) fn handshake(
        &self,
        name: &str,
        is_raw: bool,
        now: Tick,
    ) -> Result<(), SaslHandshakeError> {
        let sasl = self.sasl.as_ref().ok_or(SaslHandshakeError::IllegalState)?;
        let current = match &*self.state.borrow() {
            State::Initial => None,
            State::Authenticated(identity) if self.session.get().is_some() => {
                Some(identity.clone())
            }
            State::MechanismChosen(_)
            | State::TicketAccepted(_)
            | State::AwaitingProof(..)
            | State::TokenRejected
            | State::Authenticated(_)
            | State::Failed => {
                return Err(SaslHandshakeError::IllegalState);
            }
        };

        let mut previous = self.previous.borrow_mut();
        let last = previous.as_ref().map(|(_, began)| *began);
        if last.is_some_and(|last| now.since(last) < REAUTH_INTERVAL_MIN) {
            return Err(SaslHandshakeError::IllegalState);
        }

        let mut mechanisms = sasl.mechanisms.iter();
        let found = mechanisms.find(|(mechanism, _)| mechanism.name() == name);
        let (mechanism, _) = *found.ok_or(SaslHandshakeError::UnsupportedMechanism)?;

        if let Some(identity) = current {
            *previous = Some((identity, now));
        }
        self.session.set(None);
        self.attempt.replace(Some((mechanism, None)));
        self.state.replace(State::MechanismChosen(mechanism));
        self.is_raw.set(is_raw);
        Ok(())
    }

    /// The mechanism of the latest attempt, and the principal that the client claimed in it.
    pub(crate) fn attempt(&self) -> Option<(Offered, Option<Rc<str>>)> {
        self.attempt.borrow().clone()
    }

    /// Whether the client has completed GSSAPI, in which the client sends the last message.
    pub(crate) fn has_completed_gssapi(&self) -> bool {
        let is_gssapi = |identity: &Identity| identity.mechanism == Some(Offered::Gssapi);
        matches!(&*self.state.borrow(), State::Authenticated(identity) if is_gssapi(identity))
    }

    /// Whether the client's token was rejected, which it has yet to acknowledge.
    pub(crate) fn is_token_rejected(&self) -> bool {
        matches!(*self.state.borrow(), State::TokenRejected)
    }

    /// Whether a SASL exchange is in progress.
    pub(crate) fn expects_message(&self) -> bool {
        matches!(
            *self.state.borrow(),
            State::MechanismChosen(_)
                | State::TicketAccepted(_)
                | State::AwaitingProof(..)
                | State::TokenRejected
        )
    }

    /// Processes one SASL message and returns the response. A failure is final.
    pub(crate) fn process(&self, message: &[u8], users: &impl Users) -> Result<Vec<u8>, SaslError> {
        let state = self.state.replace(State::Failed);
        let (next, response) = self.step(state, message, users)?;
        self.state.replace(next);
        Ok(response)
    }

    fn step(
        &self,
        state: State,
        message: &[u8],
        users: &impl Users,
    ) -> Result<(State, Vec<u8>), SaslError> {
        match state {
            State::MechanismChosen(mechanism) => {
                let previous = self.previous.borrow();
                let previous = previous
                    .as_ref()
                    .and_then(|(identity, _)| identity.mechanism);
                if let Some(previous) = previous.filter(|previous| *previous != mechanism) {
                    return Err(SaslError::OtherMechanism(mechanism.name(), previous.name()));
                }
                match mechanism {
                    Offered::Common(mechanism) => self.begin(mechanism, message, users),
                    Offered::Gssapi => self.accept_ticket(message, users),
                }
            }
            State::TicketAccepted(mut login) => match login.step(message)? {
                Some(challenge) => Ok((State::TicketAccepted(login), challenge)),
                None => {
                    // As in Kafka, the session may outlast the ticket.
                    let identity = Identity::with_name(Offered::Gssapi, login.name());
                    Ok((self.complete(identity, None, users)?, Vec::new()))
                }
            },
            State::AwaitingProof(mechanism, server, delegate) => {
                let (name, response) = server.finish(message)?;
                let identity = Identity {
                    principal: (delegate.as_ref())
                        .map_or_else(|| principal(&name), |token| Rc::clone(&token.owner)),
                    mechanism: Some(mechanism.into()),
                    is_delegate: delegate.is_some(),
                };
                let credential = match delegate {
                    Some(_) => StoredCredential::Token(name),
                    None => StoredCredential::Scram(mechanism, name),
                };
                // The keys are from the start of the exchange, which a client can prolong.
                if !users.is_valid(&credential) {
                    return Err(SaslError::Credentials);
                }
                let expiry_ms = delegate.map(|token| token.expiry_ms);
                let state = self.complete(identity, expiry_ms, users)?;
                self.credential.replace(Some(credential));
                Ok((state, response.into_bytes()))
            }
            State::TokenRejected => Err(SaslError::Token),
            State::Initial | State::Authenticated(_) | State::Failed => Err(SaslError::Credentials),
        }
    }

    /// Processes the first message of GSSAPI.
    fn accept_ticket(
        &self,
        message: &[u8],
        users: &impl Users,
    ) -> Result<(State, Vec<u8>), SaslError> {
        let acceptor = self.sasl.as_ref().and_then(|sasl| sasl.kerberos.as_ref());
        let acceptor = acceptor.ok_or(SaslError::Credentials)?;
        let (login, challenge) =
            acceptor.begin(message, &mut users.replays().borrow_mut(), users.now())?;
        self.attempt
            .replace(Some((Offered::Gssapi, Some(principal(login.name())))));
        Ok((State::TicketAccepted(Box::new(login)), challenge))
    }

    /// Processes the first message of the other mechanisms.
    fn begin(
        &self,
        mechanism: Mechanism,
        message: &[u8],
        users: &impl Users,
    ) -> Result<(State, Vec<u8>), SaslError> {
        let sasl = self.sasl.as_ref().ok_or(SaslError::Credentials)?;
        let claim = |name: &str| {
            self.attempt
                .replace(Some((mechanism.into(), Some(principal(name)))))
        };

        match mechanism {
            Mechanism::Plain => {
                let credentials = Plain::read(message)?;
                claim(&credentials.name);
                let password = sasl.plain.get(&credentials.name);
                // An unknown name takes as long as a wrong password.
                let password = password.map_or("", String::as_str).as_bytes();
                if !constant_time_eq(password, credentials.password.as_bytes()) {
                    return Err(SaslError::Password);
                }
                let identity = Identity::with_name(mechanism, &credentials.name);
                Ok((self.complete(identity, None, users)?, Vec::new()))
            }
            Mechanism::ScramSha256 | Mechanism::ScramSha512 => {
                let first = ScramFirst::read(message)?;
                claim(&first.name);
                let (keys, delegate) = if first.is_token {
                    let found = users.delegate(mechanism, &first.name);
                    let (keys, delegate) = found.ok_or(SaslError::Credentials)?;
                    (keys, Some(delegate))
                } else {
                    (users.scram(mechanism, &first.name), None)
                };
                let (response, server) = first.challenge(mechanism, keys, &users.nonce());
                let proving = State::AwaitingProof(mechanism, Box::new(server), delegate);
                Ok((proving, response.into_bytes()))
            }
            Mechanism::OauthBearer => {
                let initial = BearerMessage::read(message)?;
                let tokens = sasl.tokens.as_ref().ok_or(SaslError::Credentials)?;
                let bearer = match tokens.check(&initial.token, users.now().wall.0) {
                    Ok(bearer) => bearer,
                    Err(why) => {
                        tracing::warn!(%why, "OAUTHBEARER token rejected");
                        return Ok((State::TokenRejected, REFUSED.into()));
                    }
                };
                if initial.other.is_some_and(|other| other != bearer.name) {
                    return Err(SaslError::OtherName);
                }
                let expiry_ms = Some(bearer.ends_ms);
                let identity = Identity::with_name(mechanism, &bearer.name);
                Ok((self.complete(identity, expiry_ms, users)?, Vec::new()))
            }
        }
    }

    /// Starts the session of an authenticated client. `expiry_ms` is when its credential expires,
    /// in milliseconds since the Unix epoch. Re-authentication must not change the principal.
    fn complete(
        &self,
        identity: Identity,
        expiry_ms: Option<i64>,
        users: &impl Users,
    ) -> Result<State, SaslError> {
        if let Some((previous, _)) = &*self.previous.borrow()
            && previous.principal != identity.principal
        {
            let other = |principal: &str| principal.replacen(':', ".", 1);
            let (previous, other) = (other(&previous.principal), other(&identity.principal));
            return Err(SaslError::OtherPrincipal(previous, other));
        }

        let now = users.now();
        let remaining = expiry_ms.map(|end| {
            let remaining = end.saturating_sub(now.wall.0);
            Duration::from_millis(u64::try_from(remaining).unwrap_or(0))
        });
        let sasl = self.sasl.as_ref();
        let mut limit = sasl.iter().flat_map(|sasl| &sasl.mechanisms);
        let limit = limit.find(|(found, _)| Some(*found) == identity.mechanism);
        let limit = limit.and_then(|(_, limit)| *limit);
        let length = remaining.into_iter().chain(limit).min();
        self.session
            .set(length.map(|length| (now.tick.after(length), length)));

        Ok(State::Authenticated(identity))
    }
}
