//! Logins with tokens of a provider, and sessions that end.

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
use crate::harness::{Broker, Client, becomes, fetch_request, next_port};

/// Answers every question with what it holds, and notes the questions.
pub(crate) struct Server {
    port: u16,
    says: Arc<Mutex<String>>,
    pub(crate) heard: Arc<Mutex<Vec<String>>>,
}

impl Server {
    pub(crate) fn start() -> Self {
        let door = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Self {
            port: door.local_addr().unwrap().port(),
            says: Arc::default(),
            heard: Arc::default(),
        };
        let (says, heard) = (Arc::clone(&server.says), Arc::clone(&server.heard));
        thread::spawn(move || {
            for stream in door.incoming() {
                let mut stream = stream.unwrap();
                let mut question = Vec::new();
                let mut byte = [0];
                while !question.ends_with(b"\r\n\r\n") && stream.read(&mut byte).unwrap_or(0) > 0 {
                    question.push(byte[0]);
                }
                let question = String::from_utf8(question).unwrap();
                let mut lines = question.lines();
                let length = lines.find_map(|line| line.strip_prefix("Content-Length: "));
                let mut form = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                stream.read_exact(&mut form).unwrap();
                heard.lock().unwrap().push(question);
                let says = says.lock().unwrap().clone();
                // Whoever asked may be gone.
                let _gone = stream.write_all(says.as_bytes());
            }
        });
        server
    }

    /// The setting that names it.
    pub(crate) fn named(&self, key: &str) -> String {
        format!("{key}=http://127.0.0.1:{}/", self.port)
    }

    pub(crate) fn say(&self, status: &str, content: &Value) {
        *self.says.lock().unwrap() =
            format!("HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{content}");
    }
}

/// A key of whoever makes tokens.
pub(crate) struct Maker {
    id: &'static str,
    pair: EcdsaKeyPair,
}

fn encode(bytes: &[u8]) -> String {
    Base64UrlUnpadded::encode_string(bytes)
}

impl Maker {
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

    /// A token that is good for so many seconds.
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

/// A broker whose clients log in, and where they do.
pub(crate) fn start(data: &Path, settings: &[&str]) -> (Broker, u16) {
    loop {
        let (plain, door) = (next_port(), next_port());
        let listeners =
            format!("listeners=PLAINTEXT://127.0.0.1:{plain},SASL_PLAINTEXT://127.0.0.1:{door}");
        let all = [&[listeners.as_str()], settings].concat();
        match Broker::start_on(data, plain, &all) {
            Ok(broker) => return (broker, door),
            Err(said) => assert!(said.contains("Address already in use"), "{said}"),
        }
    }
}

fn choose(client: &mut Client, mechanism: &str) -> i16 {
    let mechanism = Str::from(mechanism);
    let answer = client.ask(&SaslHandshakeRequest { mechanism }, 1);
    answer.unwrap().error_code
}

fn say(client: &mut Client, message: impl Into<Bytes>) -> SaslAuthenticateResponse {
    let auth_bytes = message.into();
    client
        .ask(&SaslAuthenticateRequest { auth_bytes }, 2)
        .unwrap()
}

fn show(client: &mut Client, token: &str) -> SaslAuthenticateResponse {
    say(client, format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}"))
}

fn is_served(client: &mut Client) -> bool {
    client.ask(&MetadataRequest::default(), 12).is_ok()
}

/// Logs in with tokens, and says what comes of it.
pub(crate) struct Person<'a> {
    broker: &'a Broker,
    door: String,
    /// Where the token is that is shown.
    file: PathBuf,
}

impl<'a> Person<'a> {
    pub(crate) fn new(broker: &'a Broker, door: u16, folder: &Path) -> Self {
        Self {
            broker,
            door: format!("127.0.0.1:{door}"),
            file: folder.join("token"),
        }
    }

    /// What the command that creates a topic says, and whether it did so.
    pub(crate) fn create(&self, topic: &str, settings: &[&str]) -> (bool, String) {
        let mut words = vec!["topic", "create", topic, "-b", &self.door];
        for setting in [
            "security.protocol=SASL_PLAINTEXT",
            "sasl.mechanism=OAUTHBEARER",
        ]
        .iter()
        .chain(settings)
        {
            words.extend(["-X", setting]);
        }
        let ended = run(self.broker, &words, b"");
        (ended.code == Some(0), ended.out + &ended.err)
    }

    pub(crate) fn create_with(&self, token: &str, topic: &str) -> (bool, String) {
        std::fs::write(&self.file, token).unwrap();
        let source = self.file.display();
        let source = format!("sasl.oauthbearer.token.endpoint.url=file:{source}");
        self.create(topic, &[&source])
    }

    pub(crate) fn is_in(&self, token: &str, topic: &str) -> bool {
        self.create_with(token, topic).0
    }
}

pub(crate) const RULES: [&str; 5] = [
    "sasl.enabled.mechanisms=OAUTHBEARER",
    "sasl.oauthbearer.expected.audience=kafka",
    "sasl.oauthbearer.expected.issuer=me",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:alice;User:ANONYMOUS",
];

#[test]
fn keys_may_be_in_a_file_and_tokens_without_a_signature_have_to_be_asked_for() {
    let dir = tempdir().unwrap();
    let (data, keys) = (dir.path().join("data"), dir.path().join("keys"));
    let head = json!({"alg": "none"}).to_string();
    let claims = json!({"sub": "alice", "exp": 4_000_000_000_u32}).to_string();
    let unsigned = format!("{}.{}.", encode(head.as_bytes()), encode(claims.as_bytes()));

    let (old, new) = (Maker::new("old"), Maker::new("new"));
    std::fs::write(&keys, old.keys().to_string()).unwrap();
    let url = format!("sasl.oauthbearer.jwks.endpoint.url=file:{}", keys.display());
    let (broker, door) = start(&data, &[&RULES[..], &[&*url]].concat());
    let person = Person::new(&broker, door, dir.path());
    assert!(person.is_in(&old.token("alice", 600), "one"));
    assert!(!person.is_in(&unsigned, "two"));
    std::fs::write(&keys, new.keys().to_string()).unwrap();
    assert!(becomes(|| person.is_in(&new.token("alice", 600), "two")));
    drop(broker);

    let door = next_port();
    let listeners = format!("listeners=SASL_PLAINTEXT://127.0.0.1:{door}");
    let refused = Broker::start_on(&data, door, &[&RULES[..], &[&*listeners]].concat());
    let said = refused.err().unwrap();
    assert!(said.contains("OAUTHBEARER needs a JWKS"), "{said}");

    let asked = "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"node\";";
    let (broker, door) = start(&data, &[&RULES[..], &[asked]].concat());
    let person = Person::new(&broker, door, dir.path());
    assert!(person.is_in(&unsigned, "three"));
    assert!(!person.is_in(&new.token("alice", 600), "four"));
    assert!(
        broker
            .said()
            .contains("OAUTHBEARER accepts unsigned tokens")
    );
}

/// Logs in with the id and the secret of a delegation token.
fn show_delegated(client: &mut Client, id: &str, secret: &str) -> SaslAuthenticateResponse {
    choose(client, "SCRAM-SHA-256");
    let (first, scram) = ScramClient::begin_with_token(Mechanism::ScramSha256, id, secret, "x");
    let said = say(client, first);
    match scram.prove(&said.auth_bytes) {
        Ok((last, _)) => say(client, last),
        Err(_refused) => said,
    }
}

#[test]
fn a_delegation_token_lets_a_program_in_for_its_owner_until_it_ends() {
    let dir = tempdir().unwrap();
    let settings = [
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_alice=pw user_bob=pw;",
        "delegation.token.secret.key=secret",
        RULES[3],
        RULES[4],
    ];
    let (broker, door) = start(dir.path(), &settings);
    let wanted = CreateDelegationTokenRequest {
        max_lifetime_ms: -1,
        ..CreateDelegationTokenRequest::default()
    };
    let refused = ErrorCode::DelegationTokenRequestNotAllowed.code();
    let answer = broker.connect().ask(&wanted, 3).unwrap();
    assert_eq!(answer.error_code, refused, "who is not known gets none");

    let log_in = |message: &'static str| {
        let mut client = Client::connect(door).unwrap();
        choose(&mut client, "PLAIN");
        assert_eq!(say(&mut client, message).error_code, 0);
        client
    };
    let (mut alice, mut bob) = (log_in("\0alice\0pw"), log_in("\0bob\0pw"));
    let token = alice.ask(&wanted, 3).unwrap();
    assert_eq!((token.error_code, &*token.principal_name), (0, "alice"));
    let week = token.max_timestamp_ms - token.issue_timestamp_ms;
    assert_eq!(week, 7 * 24 * 3_600_000);
    let for_alice = CreateDelegationTokenRequest {
        owner_principal_type: Some(Str::from("User")),
        owner_principal_name: Some(Str::from("alice")),
        ..wanted.clone()
    };
    let answer = bob.ask(&for_alice, 3).unwrap();
    let unauthorized = ErrorCode::DelegationTokenAuthorizationFailed.code();
    assert_eq!(answer.error_code, unauthorized);

    let seen = |client: &mut Client| {
        let all = DescribeDelegationTokenRequest { owners: None };
        client.ask(&all, 3).unwrap().tokens
    };
    assert_eq!(seen(&mut bob), []);
    assert_eq!(seen(&mut alice)[0].hmac, token.hmac);

    // Who has it is alice, and makes no further ones.
    let secret = Base64::encode_string(&token.hmac);
    let mut program = Client::connect(door).unwrap();
    let answer = show_delegated(&mut program, &token.token_id, &secret);
    assert_eq!(answer.error_code, 0);
    let day = 24 * 3_600_000;
    assert!((1..=day).contains(&answer.session_lifetime_ms));
    program.create("orders").unwrap();
    assert_eq!(program.ask(&wanted, 3).unwrap().error_code, refused);
    let person = Person::new(&broker, door, dir.path());
    let module = format!(
        "sasl.jaas.config=ScramLoginModule required username=\"{}\" password=\"{secret}\" tokenauth=\"true\";",
        token.token_id
    );
    let (is_in, said) = person.create("more", &["sasl.mechanism=SCRAM-SHA-256", &module]);
    assert!(is_in, "{said}");
    let wrong = show_delegated(
        &mut Client::connect(door).unwrap(),
        &token.token_id,
        "secret",
    );
    assert_ne!(wrong.error_code, 0);

    let renewed = RenewDelegationTokenRequest {
        hmac: token.hmac.clone(),
        renew_period_ms: 1000 * day,
    };
    let stranger = ErrorCode::DelegationTokenOwnerMismatch.code();
    assert_eq!(bob.ask(&renewed, 2).unwrap().error_code, stranger);
    let answer = alice.ask(&renewed, 2).unwrap();
    assert_eq!(answer.error_code, 0);
    assert!(answer.expiry_timestamp_ms >= token.expiry_timestamp_ms);
    let ended = ExpireDelegationTokenRequest {
        hmac: token.hmac.clone(),
        expiry_time_period_ms: -1,
    };
    assert_eq!(alice.ask(&ended, 2).unwrap().error_code, 0);
    let unknown = ErrorCode::DelegationTokenNotFound.code();
    assert_eq!(alice.ask(&ended, 2).unwrap().error_code, unknown);
    let gone = show_delegated(
        &mut Client::connect(door).unwrap(),
        &token.token_id,
        &secret,
    );
    assert_ne!(gone.error_code, 0);
}

#[test]
fn a_session_ends_unless_its_client_logs_in_again_as_the_same() {
    let dir = tempdir().unwrap();
    let (provider, maker) = (Server::start(), Maker::new("one"));
    provider.say("200 OK", &maker.keys());
    let url = provider.named("sasl.oauthbearer.jwks.endpoint.url");
    let settings = [
        "sasl.enabled.mechanisms=OAUTHBEARER,PLAIN",
        url.as_str(),
        "sasl.oauthbearer.allow.unverified.audience=true",
        "sasl.oauthbearer.allow.unverified.issuer=true",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_bob=pw;",
        "listener.name.sasl_plaintext.plain.connections.max.reauth.ms=300",
        "connections.max.reauth.ms=3600000",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:alice;User:bob",
    ];
    let (_broker, door) = start(dir.path(), &settings);

    // Who does not come again is cut off with the next request, and who does may go on.
    let mut client = Client::connect(door).unwrap();
    assert_eq!(choose(&mut client, "PLAIN"), 0);
    assert_eq!(say(&mut client, "\0bob\0pw").session_lifetime_ms, 300);
    thread::sleep(std::time::Duration::from_millis(400));
    assert_eq!(choose(&mut client, "PLAIN"), 0);
    assert_eq!(say(&mut client, "\0bob\0pw").session_lifetime_ms, 300);
    thread::sleep(std::time::Duration::from_millis(400));
    assert!(!is_served(&mut client));

    // The sooner end counts: the token's, or that of the settings.
    let mut client = Client::connect(door).unwrap();
    choose(&mut client, "OAUTHBEARER");
    let lifetime = show(&mut client, &maker.token("alice", 7200)).session_lifetime_ms;
    assert_eq!(lifetime, 3_600_000);
    client.create("orders").unwrap();
    // Who still waits for an answer is who he was.
    let waiting = FetchRequest {
        max_wait_ms: 500,
        ..fetch_request("orders", 0, 0)
    };
    client.send(&waiting, 11).unwrap();
    let mechanism = Str::from("OAUTHBEARER");
    client.send(&SaslHandshakeRequest { mechanism }, 1).unwrap();
    let answer = client.hear::<FetchRequest>(11).unwrap();
    assert_eq!(answer.responses[0].partitions[0].error_code, 0);
    let answer = client.hear::<SaslHandshakeRequest>(1).unwrap();
    assert_eq!(answer.error_code, 0);
    let lifetime = show(&mut client, &maker.token("alice", 1800)).session_lifetime_ms;
    assert!((1..=1_800_000).contains(&lifetime), "{lifetime}");
    assert!(is_served(&mut client));

    // Nobody becomes somebody else, nor comes in another way.
    for (mechanism, message, why) in [
        (
            "OAUTHBEARER",
            maker.token("carol", 1800),
            "Cannot change principals during re-authentication from User.alice: User.carol",
        ),
        (
            "PLAIN",
            String::new(),
            "SASL mechanism 'PLAIN' requested by client is not supported for re-authentication of mechanism 'OAUTHBEARER'",
        ),
    ] {
        let mut client = Client::connect(door).unwrap();
        choose(&mut client, "OAUTHBEARER");
        show(&mut client, &maker.token("alice", 1800));
        assert_eq!(choose(&mut client, mechanism), 0);
        let answer = show(&mut client, &message);
        assert_eq!(
            answer.error_code,
            ErrorCode::SaslAuthenticationFailed.code()
        );
        assert_eq!(answer.error_message, Some(Str::from(why)));
        assert!(!is_served(&mut client));
    }
}
