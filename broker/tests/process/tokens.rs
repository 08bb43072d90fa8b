//! Authentication with OAUTHBEARER and delegation tokens, and session expiry.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use base64ct::{Base64, Base64UrlUnpadded, Encoding};
use bytes::Bytes;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use tempfile::tempdir;
use thalweg_credentials::sasl::{Mechanism, ScramClient};
use thalweg_model::ErrorCode;
use thalweg_wire::Str;
use thalweg_wire::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    FetchRequest, MetadataRequest, RenewDelegationTokenRequest, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest,
};

use crate::commands::run;
use crate::harness::{Broker, Client, eventually, fetch_request, next_port};

/// A mock identity provider. It returns one configured response to every HTTP request, and records
/// the requests.
pub(crate) struct MockProvider {
    port: u16,
    response: Arc<Mutex<String>>,
    pub(crate) requests: Arc<Mutex<Vec<String>>>,
}

impl MockProvider {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Self {
            port: listener.local_addr().unwrap().port(),
            response: Arc::default(),
            requests: Arc::default(),
        };

        let (response, requests) = (Arc::clone(&server.response), Arc::clone(&server.requests));
        thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let mut request = Vec::new();
                let mut byte = [0];
                while !request.ends_with(b"\r\n\r\n") && stream.read(&mut byte).unwrap_or(0) > 0 {
                    request.push(byte[0]);
                }
                let request = String::from_utf8(request).unwrap();
                let mut lines = request.lines();
                let length = lines.find_map(|line| line.strip_prefix("Content-Length: "));
                let mut form = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                stream.read_exact(&mut form).unwrap();
                requests.lock().unwrap().push(request);
                let response = response.lock().unwrap().clone();
                // The client may have disconnected.
                let _gone = stream.write_all(response.as_bytes());
            }
        });
        server
    }

    /// A setting with this key and the server's URL.
    pub(crate) fn url_setting(&self, key: &str) -> String {
        format!("{key}=http://127.0.0.1:{}/", self.port)
    }

    pub(crate) fn respond_with(&self, status: &str, content: &Value) {
        *self.response.lock().unwrap() =
            format!("HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{content}");
    }
}

/// A signing key of the identity provider.
pub(crate) struct TokenSigner {
    id: &'static str,
    pair: EcdsaKeyPair,
}

fn encode(bytes: &[u8]) -> String {
    Base64UrlUnpadded::encode_string(bytes)
}

impl TokenSigner {
    pub(crate) fn new(id: &'static str) -> Self {
        let (kind, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let key = EcdsaKeyPair::generate_pkcs8(kind, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(kind, key.as_ref(), &random).unwrap();
        Self { id, pair }
    }

    pub(crate) fn keys(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({"keys": [{"kty": "EC", "crv": "P-256", "kid": self.id, "x": encode(x), "y": encode(y)}]})
    }

    /// Signs a token that expires after `seconds`.
    pub(crate) fn token(&self, name: &str, seconds: i64) -> String {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_secs();
        let now = i64::try_from(now).unwrap();
        let head = json!({"alg": "ES256", "kid": self.id});
        let claims = json!({"iss": "me", "aud": "kafka", "sub": name, "iat": now - 100, "exp": now + seconds});
        let message = [head, claims]
            .map(|part| encode(part.to_string().as_bytes()))
            .join(".");
        let signature = self
            .pair
            .sign(&SystemRandom::new(), message.as_bytes())
            .unwrap();
        format!("{message}.{}", encode(signature.as_ref()))
    }
}

/// Starts a broker with a SASL listener, and returns it with that listener's port.
pub(crate) fn start(data: &Path, settings: &[&str]) -> (Broker, u16) {
    let (plain, sasl_port) = (next_port(), next_port());
    let listeners =
        format!("listeners=PLAINTEXT://127.0.0.1:{plain},SASL_PLAINTEXT://127.0.0.1:{sasl_port}");
    let all = [&[listeners.as_str()], settings].concat();
    let broker = Broker::start_on(data, plain, &all).unwrap_or_else(|log| panic!("{log}"));
    (broker, sasl_port)
}

fn handshake(client: &mut Client, mechanism: &str) -> i16 {
    let mechanism = Str::from(mechanism);
    let response = client.call(&SaslHandshakeRequest { mechanism }, 1);
    response.unwrap().error_code
}

fn authenticate(client: &mut Client, message: impl Into<Bytes>) -> SaslAuthenticateResponse {
    let auth_bytes = message.into();
    client
        .call(&SaslAuthenticateRequest { auth_bytes }, 2)
        .unwrap()
}

fn send_bearer_token(client: &mut Client, token: &str) -> SaslAuthenticateResponse {
    authenticate(client, format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}"))
}

fn is_served(client: &mut Client) -> bool {
    client.call(&MetadataRequest::default(), 12).is_ok()
}

/// Runs the CLI with token authentication.
pub(crate) struct TokenClient<'a> {
    broker: &'a Broker,
    address: String,
    /// The file from which the CLI reads its token.
    file: PathBuf,
}

impl<'a> TokenClient<'a> {
    pub(crate) fn new(broker: &'a Broker, sasl_port: u16, folder: &Path) -> Self {
        Self {
            broker,
            address: format!("127.0.0.1:{sasl_port}"),
            file: folder.join("token"),
        }
    }

    /// Runs `topic create`. Returns whether it succeeded, and its output.
    pub(crate) fn create(&self, topic: &str, settings: &[&str]) -> (bool, String) {
        let mut args = vec!["topic", "create", topic, "-b", &self.address];
        for setting in [
            "security.protocol=SASL_PLAINTEXT",
            "sasl.mechanism=OAUTHBEARER",
        ]
        .iter()
        .chain(settings)
        {
            args.extend(["-X", setting]);
        }
        let output = run(self.broker, &args, b"");
        (output.code == Some(0), output.stdout + &output.stderr)
    }

    pub(crate) fn create_with(&self, token: &str, topic: &str) -> (bool, String) {
        std::fs::write(&self.file, token).unwrap();
        let source = self.file.display();
        let source = format!("sasl.oauthbearer.token.endpoint.url=file:{source}");
        self.create(topic, &[&source])
    }

    pub(crate) fn is_accepted(&self, token: &str, topic: &str) -> bool {
        self.create_with(token, topic).0
    }
}

pub(crate) const OAUTH_SETTINGS: [&str; 5] = [
    "sasl.enabled.mechanisms=OAUTHBEARER",
    "sasl.oauthbearer.expected.audience=kafka",
    "sasl.oauthbearer.expected.issuer=me",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:alice;User:ANONYMOUS",
];

#[test]
fn jwks_file_is_reloaded_and_unsigned_tokens_are_opt_in() {
    let dir = tempdir().unwrap();
    let (data, keys) = (dir.path().join("data"), dir.path().join("keys"));
    let head = json!({"alg": "none"}).to_string();
    let claims = json!({"sub": "alice", "exp": 4_000_000_000_u32}).to_string();
    let unsigned = format!("{}.{}.", encode(head.as_bytes()), encode(claims.as_bytes()));

    let (old, new) = (TokenSigner::new("old"), TokenSigner::new("new"));
    std::fs::write(&keys, old.keys().to_string()).unwrap();
    let url = format!("sasl.oauthbearer.jwks.endpoint.url=file:{}", keys.display());
    let (broker, sasl_port) = start(&data, &[&OAUTH_SETTINGS[..], &[&*url]].concat());
    let token_client = TokenClient::new(&broker, sasl_port, dir.path());
    assert!(token_client.is_accepted(&old.token("alice", 600), "one"));
    assert!(!token_client.is_accepted(&unsigned, "two"));
    std::fs::write(&keys, new.keys().to_string()).unwrap();
    assert!(eventually(
        || token_client.is_accepted(&new.token("alice", 600), "two")
    ));
    drop(broker);

    let sasl_port = next_port();
    let listeners = format!("listeners=SASL_PLAINTEXT://127.0.0.1:{sasl_port}");
    let refused = Broker::start_on(
        &data,
        sasl_port,
        &[&OAUTH_SETTINGS[..], &[&*listeners]].concat(),
    );
    let output = refused.err().unwrap();
    assert!(output.contains("OAUTHBEARER needs a JWKS"), "{output}");

    let unsecured = "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"node\";";
    let (broker, sasl_port) = start(&data, &[&OAUTH_SETTINGS[..], &[unsecured]].concat());
    let token_client = TokenClient::new(&broker, sasl_port, dir.path());
    assert!(token_client.is_accepted(&unsigned, "three"));
    assert!(!token_client.is_accepted(&new.token("alice", 600), "four"));
    assert!(broker.log().contains("OAUTHBEARER accepts unsigned tokens"));
}

/// Authenticates with the id and the secret of a delegation token.
fn authenticate_delegated(client: &mut Client, id: &str, secret: &str) -> SaslAuthenticateResponse {
    handshake(client, "SCRAM-SHA-256");
    let (first, scram) = ScramClient::begin_with_token(Mechanism::ScramSha256, id, secret, "x");
    let response = authenticate(client, first);
    match scram.prove(&response.auth_bytes) {
        Ok((last, _)) => authenticate(client, last),
        Err(_refused) => response,
    }
}

#[test]
fn delegation_token_authenticates_as_its_owner_until_it_expires() {
    let dir = tempdir().unwrap();
    let settings = [
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_alice=pw user_bob=pw;",
        "delegation.token.secret.key=secret",
        OAUTH_SETTINGS[3],
        OAUTH_SETTINGS[4],
    ];
    let (broker, sasl_port) = start(dir.path(), &settings);
    let create = CreateDelegationTokenRequest {
        max_lifetime_ms: -1,
        ..CreateDelegationTokenRequest::default()
    };
    let refused = ErrorCode::DelegationTokenRequestNotAllowed.code();
    let response = broker.connect().call(&create, 3).unwrap();
    assert_eq!(
        response.error_code, refused,
        "an anonymous client gets no token"
    );

    let log_in = |message: &'static str| {
        let mut client = Client::connect(sasl_port).unwrap();
        handshake(&mut client, "PLAIN");
        assert_eq!(authenticate(&mut client, message).error_code, 0);
        client
    };
    let (mut alice, mut bob) = (log_in("\0alice\0pw"), log_in("\0bob\0pw"));
    let token = alice.call(&create, 3).unwrap();
    assert_eq!((token.error_code, &*token.principal_name), (0, "alice"));
    let week = token.max_timestamp_ms - token.issue_timestamp_ms;
    assert_eq!(week, 7 * 24 * 3_600_000);
    let for_alice = CreateDelegationTokenRequest {
        owner_principal_type: Some(Str::from("User")),
        owner_principal_name: Some(Str::from("alice")),
        ..create.clone()
    };
    let response = bob.call(&for_alice, 3).unwrap();
    let unauthorized = ErrorCode::DelegationTokenAuthorizationFailed.code();
    assert_eq!(response.error_code, unauthorized);

    let seen = |client: &mut Client| {
        let all = DescribeDelegationTokenRequest { owners: None };
        client.call(&all, 3).unwrap().tokens
    };
    assert_eq!(seen(&mut bob), []);
    assert_eq!(seen(&mut alice)[0].hmac, token.hmac);

    // The token's holder acts as alice, but cannot create further tokens.
    let secret = Base64::encode_string(&token.hmac);
    let mut program = Client::connect(sasl_port).unwrap();
    let response = authenticate_delegated(&mut program, &token.token_id, &secret);
    assert_eq!(response.error_code, 0);
    let day = 24 * 3_600_000;
    assert!((1..=day).contains(&response.session_lifetime_ms));
    program.create_topic("orders").unwrap();
    assert_eq!(program.call(&create, 3).unwrap().error_code, refused);
    let token_client = TokenClient::new(&broker, sasl_port, dir.path());
    let module = format!(
        "sasl.jaas.config=ScramLoginModule required username=\"{}\" password=\"{secret}\" tokenauth=\"true\";",
        token.token_id
    );
    let (is_accepted, output) =
        token_client.create("more", &["sasl.mechanism=SCRAM-SHA-256", &module]);
    assert!(is_accepted, "{output}");
    let wrong = authenticate_delegated(
        &mut Client::connect(sasl_port).unwrap(),
        &token.token_id,
        "secret",
    );
    assert_ne!(wrong.error_code, 0);

    let renewed = RenewDelegationTokenRequest {
        hmac: token.hmac.clone(),
        renew_period_ms: 1000 * day,
    };
    let owner_mismatch = ErrorCode::DelegationTokenOwnerMismatch.code();
    assert_eq!(bob.call(&renewed, 2).unwrap().error_code, owner_mismatch);
    let response = alice.call(&renewed, 2).unwrap();
    assert_eq!(response.error_code, 0);
    assert!(response.expiry_timestamp_ms >= token.expiry_timestamp_ms);
    let expire = ExpireDelegationTokenRequest {
        hmac: token.hmac.clone(),
        expiry_time_period_ms: -1,
    };
    assert_eq!(alice.call(&expire, 2).unwrap().error_code, 0);
    let unknown = ErrorCode::DelegationTokenNotFound.code();
    assert_eq!(alice.call(&expire, 2).unwrap().error_code, unknown);
    let gone = authenticate_delegated(
        &mut Client::connect(sasl_port).unwrap(),
        &token.token_id,
        &secret,
    );
    assert_ne!(gone.error_code, 0);
}

#[test]
fn session_expires_unless_the_same_principal_reauthenticates() {
    let dir = tempdir().unwrap();
    let (provider, signer) = (MockProvider::start(), TokenSigner::new("one"));
    provider.respond_with("200 OK", &signer.keys());
    let url = provider.url_setting("sasl.oauthbearer.jwks.endpoint.url");
    let settings = [
        "sasl.enabled.mechanisms=OAUTHBEARER,PLAIN",
        url.as_str(),
        "sasl.oauthbearer.allow.unverified.audience=true",
        "sasl.oauthbearer.allow.unverified.issuer=TRUE",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_bob=pw;",
        "listener.name.sasl_plaintext.plain.connections.max.reauth.ms=300",
        "connections.max.reauth.ms=3600000",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:alice;User:bob",
    ];
    let (_broker, sasl_port) = start(dir.path(), &settings);

    // After the session expires, a client may still re-authenticate. Any other request closes the
    // connection.
    let mut client = Client::connect(sasl_port).unwrap();
    assert_eq!(handshake(&mut client, "PLAIN"), 0);
    assert_eq!(
        authenticate(&mut client, "\0bob\0pw").session_lifetime_ms,
        300
    );
    thread::sleep(std::time::Duration::from_millis(400));
    assert_eq!(handshake(&mut client, "PLAIN"), 0);
    assert_eq!(
        authenticate(&mut client, "\0bob\0pw").session_lifetime_ms,
        300
    );
    thread::sleep(std::time::Duration::from_millis(400));
    assert!(!is_served(&mut client));

    // The session ends at the token's expiry or the configured limit, whichever comes first.
    let mut client = Client::connect(sasl_port).unwrap();
    handshake(&mut client, "OAUTHBEARER");
    let lifetime = send_bearer_token(&mut client, &signer.token("alice", 7200)).session_lifetime_ms;
    assert_eq!(lifetime, 3_600_000);
    client.create_topic("orders").unwrap();
    // A request in flight keeps its principal during re-authentication.
    let waiting = FetchRequest {
        max_wait_ms: 500,
        ..fetch_request("orders", 0, 0)
    };
    client.send(&waiting, 11).unwrap();
    let mechanism = Str::from("OAUTHBEARER");
    client.send(&SaslHandshakeRequest { mechanism }, 1).unwrap();
    let response = client.receive_response::<FetchRequest>(11).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
    let response = client.receive_response::<SaslHandshakeRequest>(1).unwrap();
    assert_eq!(response.error_code, 0);
    let lifetime = send_bearer_token(&mut client, &signer.token("alice", 1800)).session_lifetime_ms;
    assert!((1..=1_800_000).contains(&lifetime), "{lifetime}");
    assert!(is_served(&mut client));

    // Re-authentication cannot change the principal or the mechanism.
    for (mechanism, message, reason) in [
        (
            "OAUTHBEARER",
            signer.token("carol", 1800),
            "Cannot change principals during re-authentication from User.alice: User.carol",
        ),
        (
            "PLAIN",
            String::new(),
            "SASL mechanism 'PLAIN' requested by client is not supported for re-authentication of mechanism 'OAUTHBEARER'",
        ),
    ] {
        let mut client = Client::connect(sasl_port).unwrap();
        handshake(&mut client, "OAUTHBEARER");
        send_bearer_token(&mut client, &signer.token("alice", 1800));
        assert_eq!(handshake(&mut client, mechanism), 0);
        let response = send_bearer_token(&mut client, &message);
        assert_eq!(
            response.error_code,
            ErrorCode::SaslAuthenticationFailed.code()
        );
        assert_eq!(response.error_message, Some(Str::from(reason)));
        assert!(!is_served(&mut client));
    }
}
