//! What strangers say to log in, and the files and texts that name who may.

use thalweg_credentials::keystore::{Passwords, identity, trusted};
use thalweg_credentials::sasl::{Mechanism, Plain, ScramClient, ScramFirst, ScramKeys, Shown};
use thalweg_credentials::token::{Expected, KeySet};
use thalweg_credentials::{jaas, keystore};

use super::{Target, leave};
use crate::{Dice, bounded};

/// A word of two letters becomes texts and a place in a map.
const EXPANSION: usize = 128;

pub(super) const LOGINS: Target = Target {
    name: "logins",
    make: make_login,
    repair: leave,
    take: take_login,
};

pub(super) const KEYSTORES: Target = Target {
    name: "keystores",
    make: make_keystore,
    repair: leave,
    take: take_keystore,
};

fn make_login(dice: &mut Dice) -> Vec<u8> {
    const GOOD: [&str; 7] = [
        "\0alice\0secret",
        "n,,n=alice=2C,r=fyko+d2lbbFgONRv9qkxdawL,tokenauth=true",
        "c=biws,r=xy,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
        "r=xy,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=1",
        "n,,\u{1}auth=Bearer eyJhbGciOiJSUzI1NiIsImtpZCI6ImEifQ.eyJzdWIiOiJhIn0.AAAA\u{1}\u{1}",
        "{\"keys\":[{\"kty\":\"RSA\",\"kid\":\"a\",\"n\":\"vgCh\",\"e\":\"AQAB\"}]}",
        "KafkaServer { a.B required user_a=\"b\\\"c\" /* d */ e='f'; // g\n h optional; };",
    ];
    GOOD[dice.below(GOOD.len())].as_bytes().to_vec()
}

fn take_login(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    bounded(EXPANSION * input.len(), || {
        let _plain = Plain::read(input);
        let _logins = jaas::logins(&text);
        let _sections = jaas::sections(&text);
        let _keys = KeySet::read(input);
    });
    if let Ok(shown) = Shown::read(input) {
        let expected = Expected {
            audiences: Vec::new(),
            issuer: None,
            skew_ms: 0,
            is_signed: true,
            scopes: Vec::new(),
            scope_claim: "scope".to_owned(),
            name_claim: "sub".to_owned(),
        };
        let checked = KeySet::default().check(&shown.token, &expected, 0);
        assert!(checked.is_err(), "nobody vouches for it");
    }
    let keys = ScramKeys {
        salt: Vec::new(),
        iterations: 4096,
        stored: vec![1; 32],
        server: vec![2; 32],
    };
    let first = ScramFirst::read(input).or_else(|_none| ScramFirst::read(b"n,,n=a,r=x"));
    if let Ok(first) = first {
        let (_said, server) = first.answer(Mechanism::ScramSha256, keys, "y");
        assert!(
            server.finish(input).is_err(),
            "nobody has a password for these keys"
        );
    }
    // More rounds take their time, which is no fault.
    if !text
        .split(',')
        .any(|part| part.starts_with("i=") && part.len() > 5)
    {
        let (_first, client) = ScramClient::begin(Mechanism::ScramSha256, "a", "b", "x");
        let _last = client.prove(input);
    }
}

fn make_keystore(dice: &mut Dice) -> Vec<u8> {
    let stores: [&[u8]; 2] = [
        include_bytes!("../../../credentials/tests/stores/key.jks"),
        include_bytes!("../../../credentials/tests/stores/trust.jks"),
    ];
    stores[dice.below(stores.len())].to_vec()
}

/// Those of Java's own format: the readers of the others are not ours.
fn take_keystore(input: &[u8]) {
    if !input.starts_with(&keystore::JKS) {
        return;
    }
    let passwords = Passwords {
        store: None,
        key: Some("other1"),
    };
    bounded(EXPANSION * input.len(), || {
        let _identity = identity(input, passwords);
        let _trusted = trusted(input, None);
    });
}
