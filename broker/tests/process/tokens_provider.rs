//! OAuth tokens whose keys are fetched from an identity provider.

use serde_json::json;
use tempfile::tempdir;

use crate::harness::becomes;
use crate::tokens::{Maker, Person, RULES, Server, start};

#[test]
fn a_token_of_the_provider_lets_its_owner_in_and_new_keys_are_fetched() {
    let dir = tempdir().unwrap();
    let (provider, old) = (Server::start(), Maker::new("old"));
    provider.say("503 Service Unavailable", &json!({}));
    let url = provider.named("sasl.oauthbearer.jwks.endpoint.url");
    let settings = [&RULES[..], &[&*url]].concat();
    let (broker, door) = start(&dir.path().join("data"), &settings);
    let says = |what: &str| becomes(|| broker.said().contains(what));
    assert!(says("responded with status 503"));
    provider.say("302 Found", &json!({}));
    assert!(says("(status 302) is not followed"));
    provider.say("200 OK", &old.keys());

    let person = Person::new(&broker, door, dir.path());
    assert!(says("JWKS loaded"));
    let (is_in, said) = person.create_with(&old.token("alice", 600), "one");
    assert!(is_in, "{said}");
    for (token, why) in [
        (old.token("alice", -40), "invalid_token"),
        (Maker::new("old").token("alice", 600), "invalid_token"),
        ("no token".to_owned(), "Invalid OAUTHBEARER message"),
        (old.token("bob", 600), "AUTHORIZATION_FAILED"),
    ] {
        let (is_in, said) = person.create_with(&token, "two");
        assert!(!is_in && said.contains(why), "{why}: {said}");
    }
    #[cfg(feature = "http-api")]
    for (token, status, text) in [
        (old.token("bob", 600), 200, "User:bob"),
        (old.token("bob", -40), 401, "invalid credentials"),
        (
            Maker::new("old").token("bob", 600),
            401,
            "invalid credentials",
        ),
    ] {
        let bearer = ["--oauth2-bearer", &token];
        crate::http::send(&broker, "GET /api/v1/session", "", &bearer).assert(status, text);
    }
    // A token with a new key has the keys fetched, and the old ones are forgotten.
    let new = Maker::new("new");
    provider.say("200 OK", &new.keys());
    assert!(becomes(|| person.is_in(&new.token("alice", 600), "two")));
    assert!(!person.is_in(&old.token("alice", 600), "three"));

    // A token that is made when it is needed.
    let maker = Server::start();
    maker.say(
        "200 OK",
        &json!({"access_token": new.token("alice", 600), "expires_in": 600}),
    );
    let source = [
        &*maker.named("sasl.oauthbearer.token.endpoint.url"),
        "sasl.oauthbearer.client.id=id",
        "sasl.oauthbearer.client.secret=pw",
    ];
    let (is_in, said) = person.create("three", &source);
    assert!(is_in, "{said}");
    let heard = maker.heard.lock().unwrap();
    assert!(
        heard[0].contains("Authorization: Basic aWQ6cHc="),
        "{heard:?}"
    );
}
