//! Tokens that clients log in with: what is asked of them, and the keys that they are known by. A provider has those, and may change
//! them at any time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use thalweg_cli::http::{Server, UrlError};
use thalweg_credentials::jaas::Login as Module;
use thalweg_credentials::sasl::Mechanism;
use thalweg_credentials::token::{Bearer, Expected, KeySet, TokenError};
use thalweg_metadata::start::Problem;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::own::Own;
use crate::limits::{KEY_SET_BYTES_MAX, KEY_SET_PATIENCE, KEY_SET_PAUSE};

/// Who looks at tokens in Kafka; both names are in use.
const HANDLER: &str = "sasl.server.callback.handler.class";
const HANDLERS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];
/// Who takes them without a signature. In Kafka that is whoever is not named.
const CREDULOUS: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";
/// What options begin with that are about such tokens.
const UNSIGNED: &str = "unsecured";
/// How tokens with a signature are looked at.
const VALIDATOR: &str = "sasl.oauthbearer.jwt.validator.class";
const VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
];

const KEYS: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// What a login module is told, of which Kafka takes some settings.
const JAAS: &str = "oauthbearer.sasl.jaas.config";

const MECHANISM: Mechanism = Mechanism::OauthBearer;

/// Of a login module.
type Options = BTreeMap<String, String>;

/// What a listener knows of tokens.
pub(crate) struct Tokens {
    expected: Expected,
    keys: RefCell<KeySet>,
    /// None where nobody vouches for tokens.
    pub(crate) source: Option<Source>,
    /// A client came whose key is not there.
    pub(crate) missing: Notify,
    /// The keys were fetched, or could not be.
    looked: Notify,
}

/// Where the keys are.
pub(crate) struct Source {
    pub(crate) place: Place,
    /// How long they are good for.
    pub(crate) refresh: Duration,
    /// The first and the longest time to wait while nobody answers.
    pub(crate) backoff: (Duration, Duration),
}

pub(crate) enum Place {
    Provider(Server),
    File(PathBuf),
}

impl Place {
    /// Reads the keys.
    pub(crate) async fn fetch(&self) -> Result<KeySet, String> {
        let json = match self {
            Self::Provider(server) => server.get().await.map_err(|error| error.to_string())?,
            Self::File(path) => return read(path),
        };
        KeySet::read(&json).map_err(|error| error.to_string())
    }
}

fn read(path: &std::path::Path) -> Result<KeySet, String> {
    let mut json = Vec::new();
    let file =
        File::open(path).and_then(|file| file.take(KEY_SET_BYTES_MAX).read_to_end(&mut json));
    file.map_err(|error| format!("{}: {error}", path.display()))?;
    KeySet::read(&json).map_err(|error| format!("{}: {error}", path.display()))
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tokens")
            .field("expected", &self.expected)
            .finish_non_exhaustive()
    }
}

impl Tokens {
    /// As the settings say, and the login module for tokens.
    pub(super) fn of(own: &Own<'_>, module: Option<Module>) -> Result<Self, Problem> {
        let options = module.map(|module| module.options).unwrap_or_default();
        let get = |key: &str| own.of(MECHANISM, key);
        let is_unsigned = match get(HANDLER) {
            Some(class) => class == CREDULOUS,
            None => get(KEYS).is_none() && options.keys().any(|key| key.starts_with(UNSIGNED)),
        };
        if is_unsigned {
            return unsigned(own, &options);
        }
        for (key, known) in [(HANDLER, HANDLERS), (VALIDATOR, VALIDATORS)] {
            if let Some(class) = get(key).filter(|class| !known.contains(class)) {
                let why = format!("the authentication class {class} is not supported");
                let remedy = format!("use {}, or remove it", known[0]);
                return Err(own.problem_of(MECHANISM, key, &why, &remedy));
            }
        }
        let (place, keys) = place(own, &options)?;
        let needed = |key: &str, free: &str| {
            let found = get(key);
            if found.is_none() && get(free) != Some("true") {
                let why = "without it, tokens issued for other services would be accepted";
                let remedy = format!("set it, or {free}=true to skip this check");
                return Err(own.problem_of(MECHANISM, key, why, &remedy));
            }
            Ok(found.unwrap_or_default())
        };
        let audiences = needed(
            "sasl.oauthbearer.expected.audience",
            "sasl.oauthbearer.allow.unverified.audience",
        )?;
        let issuer = needed(
            "sasl.oauthbearer.expected.issuer",
            "sasl.oauthbearer.allow.unverified.issuer",
        )?;
        let audiences = audiences.split(',').map(str::trim);
        let claim = |key: &str| get(key).unwrap_or_default().to_owned();
        let skew = number(own, "sasl.oauthbearer.clock.skew.seconds")?;
        let millis = |key: &str| Ok(Duration::from_millis(u64::from(number(own, key)?)));
        let refresh = millis("sasl.oauthbearer.jwks.endpoint.refresh.ms")?;
        let refresh = match place {
            Place::Provider(_) => refresh.max(KEY_SET_PAUSE),
            Place::File(_) => KEY_SET_PAUSE,
        };
        let first = millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms")?;
        let longest = millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms")?;
        let expected = Expected {
            audiences: (audiences.filter(|name| !name.is_empty()))
                .map(str::to_owned)
                .collect(),
            issuer: Some(issuer.to_owned()).filter(|issuer| !issuer.is_empty()),
            skew_ms: i64::from(skew) * 1000,
            is_signed: true,
            scopes: Vec::new(),
            scope_claim: claim("sasl.oauthbearer.scope.claim.name"),
            name_claim: claim("sasl.oauthbearer.sub.claim.name"),
        };
        let source = Source {
            place,
            refresh,
            backoff: (
                first.max(Duration::from_millis(1)),
                longest.max(KEY_SET_PAUSE),
            ),
        };
        Ok(Self::new(expected, keys, Some(source)))
    }

    fn new(expected: Expected, keys: KeySet, source: Option<Source>) -> Self {
        Self {
            expected,
            keys: RefCell::new(keys),
            source,
            missing: Notify::new(),
            looked: Notify::new(),
        }
    }

    /// Whom a token is about, at a time in milliseconds since 1970.
    pub(super) fn check(&self, token: &str, now_ms: i64) -> Result<Bearer, TokenError> {
        self.keys.borrow().check(token, &self.expected, now_ms)
    }

    /// Whether a token's key would have to be fetched first.
    pub(super) fn lacks_key(&self, token: &str) -> bool {
        self.source.is_some() && !self.keys.borrow().knows(token)
    }

    /// Has the keys fetched again; waits until that was done or cannot be done.
    pub(crate) async fn look_again(&self) {
        let looked = self.looked.notified();
        self.missing.notify_one();
        // Whoever waits is told by the answer what came of it.
        let _late = timeout(KEY_SET_PATIENCE, looked).await;
    }

    /// The keys were fetched if there are any; whether they are others than before.
    pub(crate) fn learn(&self, keys: Option<KeySet>) -> bool {
        let is_other = keys.is_some_and(|keys| self.keys.replace(keys.clone()) != keys);
        self.looked.notify_waiters();
        is_other
    }
}

fn number(own: &Own<'_>, key: &str) -> Result<u32, Problem> {
    let text = own.of(MECHANISM, key).unwrap_or_default();
    let number = text.parse::<u64>().map_err(|_error| {
        let why = format!("{text} is not a valid number");
        own.problem_of(MECHANISM, key, &why, "use a non-negative integer")
    })?;
    Ok(u32::try_from(number).unwrap_or(u32::MAX))
}

/// Where the keys are, and those that are there at the start.
fn place(own: &Own<'_>, options: &Options) -> Result<(Place, KeySet), Problem> {
    let Some(url) = own.of(MECHANISM, KEYS) else {
        let why = "OAUTHBEARER needs a JWKS to verify token signatures";
        let remedy = format!(
            "set it to the provider's key set (jwks_uri), or to file:PATH; for tests, {HANDLER}={CREDULOUS} accepts unsigned tokens for any principal"
        );
        return Err(own.problem_of(MECHANISM, KEYS, why, &remedy));
    };
    if let Some(path) = url.strip_prefix("file:") {
        let path = PathBuf::from(path.strip_prefix("//").unwrap_or(path));
        let keys = read(&path).map_err(|why| {
            own.problem_of(
                MECHANISM,
                KEYS,
                &why,
                "save the provider's JWKS in that file",
            )
        })?;
        return Ok((Place::File(path), keys));
    }
    let server = Server::at(url, || trust(options)).map_err(|error| match error {
        UrlError::Trust(why) => {
            let remedy = "set it to `OAuthBearerLoginModule required ssl.truststore.location=\"FILE\";`, naming the provider's CA certificate";
            own.problem(&own.named(JAAS), &why, remedy)
        }
        UrlError::Scheme | UrlError::Host => {
            let why = format!("invalid JWKS URL: {error}");
            let remedy = "use the provider's jwks_uri, or file:PATH";
            own.problem_of(MECHANISM, KEYS, &why, remedy)
        }
    })?;
    Ok((Place::Provider(server), KeySet::default()))
}

/// By what the provider is known: the truststore of the login's own settings, as in Kafka, or else what the machine trusts.
fn trust(options: &Options) -> Result<Arc<ClientConfig>, String> {
    let options = options.iter().filter(|(key, _)| key.starts_with("ssl."));
    let options = options.map(|(key, value)| (key.clone(), value.clone()));
    thalweg_cli::trust(&options.collect::<Vec<_>>())
}

/// Tokens without a signature, for tests, with Kafka's options.
fn unsigned(own: &Own<'_>, options: &Options) -> Result<Tokens, Problem> {
    let option = |name: &str| {
        let value = options.get(&format!("{UNSIGNED}Validator{name}"));
        value
            .map(|value| value.trim())
            .filter(|value| !value.is_empty())
    };
    let skew = option("AllowableClockSkewMs").unwrap_or("0");
    let skew = skew.parse::<u32>().map_err(|_error| {
        let why = format!("{UNSIGNED}ValidatorAllowableClockSkewMs is {skew}");
        own.problem(JAAS, &why, "use a non-negative integer")
    })?;
    let scopes = option("RequiredScope").unwrap_or_default();
    let expected = Expected {
        audiences: Vec::new(),
        issuer: None,
        skew_ms: i64::from(skew),
        is_signed: false,
        scopes: scopes.split_whitespace().map(str::to_owned).collect(),
        scope_claim: option("ScopeClaimName").unwrap_or("scope").to_owned(),
        name_claim: option("PrincipalClaimName").unwrap_or("sub").to_owned(),
    };
    Ok(Tokens::new(expected, KeySet::default(), None))
}
