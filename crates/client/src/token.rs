//! The source of an OAUTHBEARER token: a file, or an endpoint for the client credentials grant.

use std::collections::BTreeMap;
use std::path::PathBuf;

use base64ct::{Base64, Encoding};

use crate::http::Server;
use crate::security::trust;

/// The settings that say it, in Kafka's names first. The last of each is that of Java's login module.
const ID: [&str; 3] = [
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.id",
    "clientId",
];
const SECRET: [&str; 3] = [
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.client.secret",
    "clientSecret",
];
const SCOPE: [&str; 2] = ["sasl.oauthbearer.scope", "scope"];
const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";

/// Where a token is.
pub(crate) enum TokenSource {
    File(PathBuf),
    Endpoint {
        maker: Server,
        /// Who asks, as the header has it.
        authorization: String,
        form: String,
    },
}

impl TokenSource {
    /// As the settings say, and the options of a login module.
    pub(crate) fn of<'a>(
        get: &dyn Fn(&str) -> Option<&'a str>,
        options: &BTreeMap<String, String>,
    ) -> Result<Self, String> {
        let find = |names: &[&str]| {
            let mut names = names.iter();
            let found = |name: &&str| {
                let own = options.get(*name).map(String::as_str);
                get(name).or(own).map(str::to_owned)
            };
            names.find_map(found)
        };
        let address = get(ENDPOINT).ok_or_else(|| {
            format!(
                "OAUTHBEARER needs a token: set {ENDPOINT} to the provider's token endpoint, or to file:PATH"
            )
        })?;
        if let Some(path) = address.strip_prefix("file:") {
            let path = path.strip_prefix("//").unwrap_or(path);
            return Ok(Self::File(PathBuf::from(path)));
        }
        let own = options.iter().filter(|(key, _)| key.starts_with("ssl."));
        let own: Vec<_> = own
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        let maker = Server::at(address, || trust(&own));
        let maker = maker.map_err(|error| format!("cannot use {ENDPOINT}: {error}"))?;
        let missing =
            |name: &str| format!("the token request needs client credentials: set {name}");
        let id = find(&ID).ok_or_else(|| missing(ID[0]))?;
        let secret = find(&SECRET).ok_or_else(|| missing(SECRET[0]))?;
        let scope = find(&SCOPE).map(|scope| format!("&scope={}", encoded(&scope)));
        Ok(Self::Endpoint {
            maker,
            authorization: format!(
                "Basic {}",
                Base64::encode_string(format!("{id}:{secret}").as_bytes())
            ),
            form: format!("grant_type=client_credentials{}", scope.unwrap_or_default()),
        })
    }

    /// Has a token made, or reads it.
    pub(crate) async fn token(&self) -> Result<String, String> {
        match self {
            Self::File(path) => {
                let text = std::fs::read_to_string(path);
                let text = text.map_err(|error| {
                    format!("cannot read token file {}: {error}", path.display())
                })?;
                Ok(text.trim().to_owned())
            }
            Self::Endpoint {
                maker,
                authorization,
                form,
            } => {
                let made = maker.post_form(authorization, form).await;
                let made = made
                    .map_err(|error| format!("the token request to {ENDPOINT} failed: {error}"))?;
                let made: serde_json::Value = serde_json::from_slice(&made).unwrap_or_default();
                let token = made.get("access_token").and_then(|token| token.as_str());
                token
                    .map(str::to_owned)
                    .ok_or_else(|| format!("the response from {ENDPOINT} has no access_token"))
            }
        }
    }
}

/// A text as forms have it.
fn encoded(text: &str) -> String {
    let mut all = String::new();
    for byte in text.bytes() {
        match byte {
            b' ' => all.push('+'),
            _ if byte.is_ascii_alphanumeric() || b"-._~*".contains(&byte) => {
                all.push(char::from(byte));
            }
            _ => all.push_str(&format!("%{byte:02X}")),
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_families_of_names_have_a_token_made() {
        for [id, secret] in [[ID[0], SECRET[0]], [ID[1], SECRET[1]], ["", ""]] {
            let options = [("clientId", "a"), ("clientSecret", "b"), ("scope", "x:y z")];
            let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
            let get = |key: &str| match key {
                ENDPOINT => Some("http://127.0.0.1:1/token"),
                _ if key == id => Some("a"),
                _ if key == secret => Some("b"),
                _ => None,
            };
            let source = TokenSource::of(&get, &options.into()).unwrap();
            let TokenSource::Endpoint {
                authorization,
                form,
                ..
            } = source
            else {
                panic!("it is no file");
            };
            assert_eq!(authorization, "Basic YTpi");
            assert_eq!(form, "grant_type=client_credentials&scope=x%3Ay+z");
        }
    }
}
