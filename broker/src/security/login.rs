//! How clients log in: SASL, whose messages come inside of requests, or by themselves from the oldest clients.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use thalweg_credentials::jaas::{self, Login as Module};
use thalweg_credentials::sasl::{
    Mechanism, Plain, REFUSED, SaslError, ScramFirst, ScramKeys, ScramServer, Shown, is_same,
};
use thalweg_metadata::start::Problem;
use thalweg_model::{Now, Tick};

use super::own::Own;
use super::tokens::Tokens;

/// What Java calls the login of each mechanism.
pub(super) const PLAIN_MODULE: &str = "PlainLoginModule";

const TOKEN_MODULE: &str = "OAuthBearerLoginModule";

/// Who did not have to say who it is.
pub(crate) const ANONYMOUS: &str = "User:ANONYMOUS";

/// How long a session is left alone before its client may log in again, as in Kafka.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How long a session lasts: `connections.max.reauth.ms`; for ever if that is 0.
const SESSION_MAX: &str = "connections.max.reauth.ms";

fn principal(name: &str) -> Rc<str> {
    Rc::from(format!("User:{name}"))
}

/// How clients log in at a listener.
pub(crate) struct Rules {
    /// Each with how long its sessions last at most.
    mechanisms: Vec<(Mechanism, Option<Duration>)>,
    /// Names and passwords for PLAIN.
    pub(super) plain: BTreeMap<String, String>,
    /// What is asked of tokens; none if there are none.
    tokens: Option<Rc<Tokens>>,
}

impl std::fmt::Debug for Rules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rules")
            .field("mechanisms", &self.mechanisms)
            .finish_non_exhaustive()
    }
}

impl Rules {
    pub(super) fn of(own: &Own<'_>, file: Option<&str>) -> Result<Self, Problem> {
        let key = "sasl.enabled.mechanisms";
        let mut mechanisms = Vec::new();
        for name in own.list(key) {
            let mechanism = Mechanism::of(&name).ok_or_else(|| {
                let all = Mechanism::ALL.map(Mechanism::name).join(", ");
                let why = format!("SASL mechanism {name} is not supported");
                own.problem(key, &why, &format!("use one or more of {all}"))
            })?;
            mechanisms.push((mechanism, session_max(own, mechanism)?));
        }
        let has = |wanted| mechanisms.iter().any(|(mechanism, _)| *mechanism == wanted);
        let mut plain = BTreeMap::new();
        if has(Mechanism::Plain) {
            let Some(module) = module(own, file, (Mechanism::Plain, PLAIN_MODULE))? else {
                let key = "plain.sasl.jaas.config";
                let remedy = format!(
                    "set {} to `{PLAIN_MODULE} required user_NAME=\"PASSWORD\";`",
                    own.named(key)
                );
                return Err(own.problem(
                    key,
                    "no client could authenticate: SASL/PLAIN has no users",
                    &remedy,
                ));
            };
            plain = plain_users(module);
        }
        let tokens = if has(Mechanism::OauthBearer) {
            let module = module(own, file, (Mechanism::OauthBearer, TOKEN_MODULE))?;
            Some(Tokens::of(own, module)?)
        } else {
            None
        };
        Ok(Self {
            mechanisms,
            plain,
            tokens: tokens.map(Rc::new),
        })
    }

    /// What is asked of tokens, where clients log in with them.
    pub(crate) fn tokens(&self) -> Option<&Rc<Tokens>> {
        self.tokens.as_ref()
    }

    #[cfg(feature = "http-api")]
    pub(super) fn offers(&self, mechanism: Mechanism) -> bool {
        self.mechanisms.iter().any(|it| it.0 == mechanism)
    }
}

/// The names and passwords in the `user_NAME` options.
pub(super) fn plain_users(module: Module) -> BTreeMap<String, String> {
    let options = module.options.into_iter();
    options
        .filter_map(|(key, password)| Some((key.strip_prefix("user_")?.to_owned(), password)))
        .collect()
}

/// What Java's login service would be told for a mechanism: in the listener's own setting, or in the file.
pub(super) fn module(
    own: &Own<'_>,
    file: Option<&str>,
    (mechanism, name): (Mechanism, &str),
) -> Result<Option<Module>, Problem> {
    let key = Own::key_of(mechanism, "sasl.jaas.config");
    let modules = match (own.only(&key), file) {
        (Some(text), _) => jaas::logins(text),
        (None, Some(text)) => section(own, text),
        (None, None) => Ok(Vec::new()),
    };
    let modules =
        modules.map_err(|error| own.problem(&key, &error.to_string(), "correct the value"))?;
    Ok(modules.into_iter().find(|module| module.name() == name))
}

fn session_max(own: &Own<'_>, mechanism: Mechanism) -> Result<Option<Duration>, Problem> {
    let text = own.of(mechanism, SESSION_MAX).unwrap_or("0");
    let ms: i64 = text.parse().map_err(|_error| {
        let why = format!("{text} is not a number of milliseconds");
        own.problem_of(
            mechanism,
            SESSION_MAX,
            &why,
            "use a whole number, or 0 for no limit",
        )
    })?;
    let ms = u64::try_from(ms).unwrap_or(0);
    Ok((ms > 0).then(|| Duration::from_millis(ms)))
}

/// The part of a file of Java's that is for a listener: `LISTENER.KafkaServer`, else `KafkaServer`.
fn section(own: &Own<'_>, text: &str) -> Result<Vec<Module>, jaas::JaasError> {
    let mut sections = jaas::sections(text)?;
    let named = format!("{}.KafkaServer", own.listener.to_ascii_lowercase());
    let found = sections.remove(&named);
    Ok(found
        .or_else(|| sections.remove("KafkaServer"))
        .unwrap_or_default())
}

/// What the node knows of users beside a listener's own.
pub(crate) trait Users {
    /// What is kept of a user's password. A name that nobody has gets keys, too, which no password has, so that nobody learns who
    /// there is.
    fn scram(&self, mechanism: Mechanism, name: &str) -> ScramKeys;
    /// By what somebody is known who logs in with a delegation token, by its id, and for whom he comes. None if it is not good.
    fn delegate(&self, mechanism: Mechanism, id: &str) -> Option<(ScramKeys, Delegate)>;
    /// Random text.
    fn nonce(&self) -> String;
    /// The time.
    fn now(&self) -> Now;
}

/// Somebody with a delegation token.
#[derive(Clone, Debug)]
pub(crate) struct Delegate {
    /// Whose that is.
    pub(crate) owner: Rc<str>,
    /// When it ends, in milliseconds since 1970.
    pub(crate) ends_ms: i64,
}

/// Where a client stands.
#[derive(Debug, Default)]
enum State {
    /// It has said nothing of itself.
    #[default]
    Unknown,
    Chosen(Mechanism),
    Proving(Mechanism, Box<ScramServer>, Option<Delegate>),
    /// Its token is not believed, and it was told so. It has to say that it has understood before it hears the same as an error.
    Told,
    In(Known),
    /// It has failed, and is told so; nothing else is heard from it.
    Out,
}

/// Somebody of whom it is known who it is.
#[derive(Clone, Debug)]
struct Known {
    principal: Rc<str>,
    /// How it logged in, if it did.
    mechanism: Option<Mechanism>,
    /// Whether it has somebody's delegation token, and not his password.
    is_delegate: bool,
}

impl Known {
    /// One that has proved its name.
    fn with_name(mechanism: Mechanism, name: &str) -> Self {
        Self {
            principal: principal(name),
            mechanism: Some(mechanism),
            is_delegate: false,
        }
    }

    /// One that says nothing of itself.
    fn by_others(principal: Rc<str>) -> Self {
        Self {
            principal,
            mechanism: None,
            is_delegate: false,
        }
    }
}

/// The login of one connection.
#[derive(Debug, Default)]
pub(crate) struct Login {
    rules: Option<Rc<Rules>>,
    state: RefCell<State>,
    /// Its messages come without requests around them.
    is_bare: Cell<bool>,
    /// When its session is over, and how long that was when it began; none if it lasts.
    session: Cell<Option<(Tick, Duration)>>,
    /// Who it was before it began to log in again, and when that was.
    before: RefCell<Option<(Known, Tick)>>,
    /// The mechanism of the latest attempt, and the user that the client has named in it.
    attempt: RefCell<Option<(Mechanism, Option<Rc<str>>)>>,
}

/// Why a request about the login is not followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Misstep {
    /// Nobody has to log in here, or this client has.
    NotNow,
    /// Not this way.
    Mechanism,
}

impl Login {
    pub(crate) fn new(rules: Option<Rc<Rules>>) -> Self {
        Self {
            rules,
            ..Self::default()
        }
    }

    /// Whether the client may ask for anything.
    pub(crate) fn is_over(&self) -> bool {
        self.rules.is_none() || matches!(*self.state.borrow(), State::In(_))
    }

    /// Whether the next frame is a message of the login and no request.
    pub(crate) fn is_bare(&self) -> bool {
        self.is_bare.get() && !self.is_over()
    }

    /// A client that another node knows.
    pub(crate) fn known(principal: &str) -> Self {
        Self {
            state: RefCell::new(State::In(Known::by_others(Rc::from(principal)))),
            ..Self::default()
        }
    }

    /// The client has shown who it is before its first word. Where clients log in, that counts.
    pub(crate) fn is_shown(&self, name: &str) {
        if self.rules.is_none() {
            let known = Known::by_others(principal(name));
            self.state.replace(State::In(known));
        }
    }

    /// Who it is, as `User:alice`.
    pub(crate) fn principal(&self) -> Rc<str> {
        if let State::In(known) = &*self.state.borrow() {
            return Rc::clone(&known.principal);
        }
        // Requests that wait while it logs in again are still those of whoever it was.
        match &*self.before.borrow() {
            Some((known, _)) => Rc::clone(&known.principal),
            None => Rc::from(ANONYMOUS),
        }
    }

    /// Who it is when it asks for delegation tokens: nobody, if it has one itself.
    pub(crate) fn delegator(&self) -> Rc<str> {
        if matches!(&*self.state.borrow(), State::In(known) if known.is_delegate) {
            return Rc::from(ANONYMOUS);
        }
        self.principal()
    }

    /// What is served here.
    pub(crate) fn mechanisms(&self) -> Vec<&'static str> {
        let rules = self.rules.iter().flat_map(|rules| &rules.mechanisms);
        rules.map(|(mechanism, _)| mechanism.name()).collect()
    }

    /// Whether the client would have had to log in again before this time.
    pub(crate) fn is_session_over(&self, now: impl FnOnce() -> Tick) -> bool {
        let session = self.session.get();
        session.is_some_and(|(end, _)| now() > end)
    }

    /// How long the session that has just begun lasts; none if it has no end.
    pub(crate) fn session(&self) -> Option<Duration> {
        self.session.get().map(|(_, length)| length)
    }

    /// What knows the key of the token that a client shows, if that is to be fetched first.
    pub(crate) fn lacks_key(&self, message: &[u8]) -> Option<Rc<Tokens>> {
        if !matches!(*self.state.borrow(), State::Chosen(Mechanism::OauthBearer)) {
            return None;
        }
        let tokens = self.rules.as_ref()?.tokens()?;
        let shown = Shown::read(message).ok()?;
        tokens.lacks_key(&shown.token).then(|| Rc::clone(tokens))
    }

    /// The client says how it logs in, and whether the messages come by themselves from now on. Who has a session with an end may do
    /// so again.
    pub(crate) fn choose(&self, name: &str, is_bare: bool, now: Tick) -> Result<(), Misstep> {
        let rules = self.rules.as_ref().ok_or(Misstep::NotNow)?;
        let again = match &*self.state.borrow() {
            State::Unknown => None,
            State::In(known) if self.session.get().is_some() => Some(known.clone()),
            State::Chosen(_) | State::Proving(..) | State::Told | State::In(_) | State::Out => {
                return Err(Misstep::NotNow);
            }
        };
        let mut before = self.before.borrow_mut();
        let last = before.as_ref().map(|(_, began)| *began);
        if last.is_some_and(|last| now.since(last) < AGAIN_AFTER) {
            return Err(Misstep::NotNow);
        }
        let mut mechanisms = rules.mechanisms.iter();
        let found = mechanisms.find(|(mechanism, _)| mechanism.name() == name);
        let (mechanism, _) = *found.ok_or(Misstep::Mechanism)?;
        if let Some(known) = again {
            *before = Some((known, now));
        }
        self.session.set(None);
        self.attempt.replace(Some((mechanism, None)));
        self.state.replace(State::Chosen(mechanism));
        self.is_bare.set(is_bare);
        Ok(())
    }

    /// The mechanism of the latest attempt, and the principal that the client claimed in it.
    pub(crate) fn attempt(&self) -> Option<(Mechanism, Option<Rc<str>>)> {
        self.attempt.borrow().clone()
    }

    /// Whether the client's token was rejected, which it has yet to acknowledge.
    pub(crate) fn is_token_rejected(&self) -> bool {
        matches!(*self.state.borrow(), State::Told)
    }

    /// Whether a message is awaited.
    pub(crate) fn is_awaited(&self) -> bool {
        matches!(
            *self.state.borrow(),
            State::Chosen(_) | State::Proving(..) | State::Told
        )
    }

    /// Takes a message of the login; what the client is told. Whoever fails stays out.
    pub(crate) fn take(&self, message: &[u8], users: &impl Users) -> Result<Vec<u8>, SaslError> {
        let state = self.state.replace(State::Out);
        let (next, answer) = self.step(state, message, users)?;
        self.state.replace(next);
        Ok(answer)
    }

    fn step(
        &self,
        state: State,
        message: &[u8],
        users: &impl Users,
    ) -> Result<(State, Vec<u8>), SaslError> {
        match state {
            State::Chosen(mechanism) => {
                let before = self.before.borrow();
                let before = before.as_ref().and_then(|(known, _)| known.mechanism);
                if let Some(before) = before.filter(|before| *before != mechanism) {
                    return Err(SaslError::OtherMechanism(mechanism.name(), before.name()));
                }
                self.begin(mechanism, message, users)
            }
            State::Proving(mechanism, server, delegate) => {
                let (name, answer) = server.finish(message)?;
                let known = Known {
                    principal: (delegate.as_ref())
                        .map_or_else(|| principal(&name), |of| Rc::clone(&of.owner)),
                    mechanism: Some(mechanism),
                    is_delegate: delegate.is_some(),
                };
                let ends = delegate.map(|of| of.ends_ms);
                Ok((self.enter(known, ends, users)?, answer.into_bytes()))
            }
            State::Told => Err(SaslError::Token),
            State::Unknown | State::In(_) | State::Out => Err(SaslError::Credentials),
        }
    }

    /// The first message.
    fn begin(
        &self,
        mechanism: Mechanism,
        message: &[u8],
        users: &impl Users,
    ) -> Result<(State, Vec<u8>), SaslError> {
        let rules = self.rules.as_ref().ok_or(SaslError::Credentials)?;
        let claim = |name: &str| {
            self.attempt
                .replace(Some((mechanism, Some(principal(name)))))
        };
        match mechanism {
            Mechanism::Plain => {
                let said = Plain::read(message)?;
                claim(&said.name);
                let known = rules.plain.get(&said.name);
                // An unknown name takes as long as a wrong password.
                let known = known.map_or("", String::as_str).as_bytes();
                if !is_same(known, said.password.as_bytes()) {
                    return Err(SaslError::Password);
                }
                let known = Known::with_name(mechanism, &said.name);
                Ok((self.enter(known, None, users)?, Vec::new()))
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
                let (answer, server) = first.answer(mechanism, keys, &users.nonce());
                let proving = State::Proving(mechanism, Box::new(server), delegate);
                Ok((proving, answer.into_bytes()))
            }
            Mechanism::OauthBearer => {
                let shown = Shown::read(message)?;
                let tokens = rules.tokens.as_ref().ok_or(SaslError::Credentials)?;
                let bearer = match tokens.check(&shown.token, users.now().wall.0) {
                    Ok(bearer) => bearer,
                    Err(why) => {
                        tracing::warn!(%why, "OAUTHBEARER token rejected");
                        return Ok((State::Told, REFUSED.into()));
                    }
                };
                if shown.other.is_some_and(|other| other != bearer.name) {
                    return Err(SaslError::OtherName);
                }
                let ends = Some(bearer.ends_ms);
                let known = Known::with_name(mechanism, &bearer.name);
                Ok((self.enter(known, ends, users)?, Vec::new()))
            }
        }
    }

    /// The client has proved who it is, which may end by itself at a time in milliseconds since 1970. Who logs in again has to be who it
    /// was.
    fn enter(
        &self,
        known: Known,
        ends_ms: Option<i64>,
        users: &impl Users,
    ) -> Result<State, SaslError> {
        if let Some((before, _)) = &*self.before.borrow()
            && before.principal != known.principal
        {
            let other = |principal: &str| principal.replacen(':', ".", 1);
            let (before, other) = (other(&before.principal), other(&known.principal));
            return Err(SaslError::OtherPrincipal(before, other));
        }
        let now = users.now();
        let left = ends_ms.map(|end| {
            let left = end.saturating_sub(now.wall.0);
            Duration::from_millis(u64::try_from(left).unwrap_or(0))
        });
        let rules = self.rules.as_ref();
        let mut most = rules.iter().flat_map(|rules| &rules.mechanisms);
        let most = most.find(|(found, _)| Some(*found) == known.mechanism);
        let most = most.and_then(|(_, most)| *most);
        let length = left.into_iter().chain(most).min();
        self.session
            .set(length.map(|length| (now.tick.after(length), length)));
        Ok(State::In(known))
    }
}
