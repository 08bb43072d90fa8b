//! Requests to a REST catalog, with a fixed token, OAuth's client credentials or AWS's signatures.

use std::time::Duration;

use flow_connector_api::http::client_builder as http_client_builder;
use flow_connector_api::{Error, Result};
use flow_model::Options;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, Method, RequestBuilder};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;
use url::Url;

use super::join;
use super::signing::Signer;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The metadata of a table with 100,000 snapshots has about 100 MiB.
const REPLY_BYTES_MAX: usize = 256 << 20;
const MESSAGE_CHARS_MAX: usize = 500;

pub(super) fn parse_url(key: &str, text: &str) -> Result<Url, String> {
    let is_valid = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.username().is_empty()
            && url.password().is_none()
    };
    let url = Url::parse(text).ok().filter(is_valid);
    url.ok_or_else(|| format!("option '{key}' must be an http:// or https:// URL without a user"))
}

fn new_client(url: &Url) -> Result<Client> {
    let client = http_client_builder(url)?.timeout(TIMEOUT).build();
    client.map_err(Error::unavailable("cannot create an HTTP client"))
}

/// An HTTP response of the catalog.
pub(super) struct Reply {
    pub(super) status: u16,
    /// Who has sent it, for messages.
    server: String,
    body: Vec<u8>,
}

impl Reply {
    async fn to(request: RequestBuilder, role: &str, url: &Url) -> Result<Self> {
        let server = format!("the {role} at {}", url.authority());
        let mut response = request.send().await.map_err(Error::unavailable(&server))?;

        let mut body = Vec::new();
        while let Some(chunk) = response
            .chunk()
            .await
            .map_err(Error::unavailable(&server))?
        {
            body.extend_from_slice(&chunk);
            if body.len() > REPLY_BYTES_MAX {
                return Err(format!("{server} sent more than {REPLY_BYTES_MAX} bytes").into());
            }
        }
        let status = response.status().as_u16();
        Ok(Self {
            status,
            server,
            body,
        })
    }

    fn is_unauthenticated(&self) -> bool {
        matches!(self.status, 401 | 419)
    }

    pub(super) fn succeeded(&self) -> Result<()> {
        if (200..300).contains(&self.status) {
            return Ok(());
        }

        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        // The message about a refused token can repeat it. OAuth's `error` is only a code.
        let part = if self.is_unauthenticated() {
            "type"
        } else {
            "message"
        };
        let mut message = format!("{} responded with status {}", self.server, self.status);
        let cause = body["error"][part].as_str().or(body["error"].as_str());
        // AWS's gateways use no envelope. After a wrong signature they quote the signed headers, with
        // the session token, in further lines.
        let plain = body["message"].as_str().or(body["Message"].as_str());
        let plain = plain.filter(|_| !self.is_unauthenticated());
        if let Some(cause) = cause.or(plain.and_then(|it| it.lines().next())) {
            message += &format!(": {cause:.MESSAGE_CHARS_MAX$}");
        }
        match self.status {
            408 | 429 | 500 | 502.. => Err(Error::Unavailable(message)),
            _ => Err(Error::Failed(message)),
        }
    }

    /// Also accepts the status which says that there was nothing to do.
    pub(super) fn succeeded_or(&self, status: u16) -> Result<()> {
        if self.status == status {
            Ok(())
        } else {
            self.succeeded()
        }
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T> {
        self.succeeded()?;
        let invalid = |cause| format!("{} sent an invalid response: {cause}", self.server).into();
        serde_json::from_slice(&self.body).map_err(invalid)
    }
}

/// A bearer token, with the time at which it is renewed.
struct Token {
    value: String,
    renew_at: Option<Instant>,
}

/// The request that exchanges the option `credential` for a token.
struct Login {
    url: Url,
    form: String,
}

impl Login {
    fn new(credential: &str, uri: &Url, properties: &Options) -> Result<Self, String> {
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("grant_type", "client_credentials");
        match credential.split_once(':') {
            Some((id, secret)) => form
                .append_pair("client_id", id)
                .append_pair("client_secret", secret),
            None => form.append_pair("client_secret", credential),
        };
        form.append_pair("scope", properties.get("scope").unwrap_or("catalog"));
        form.extend_pairs(
            properties
                .iter()
                .filter(|(key, _)| matches!(*key, "audience" | "resource")),
        );

        let url = match properties.get("oauth2-server-uri") {
            Some(text) => parse_url("oauth2-server-uri", text)?,
            None => join(uri, &["v1", "oauth", "tokens"]),
        };
        let form = form.finish();
        Ok(Self { url, form })
    }

    async fn token(&self, headers: &HeaderMap) -> Result<Token> {
        let request = new_client(&self.url)?
            .post(self.url.clone())
            .headers(headers.clone())
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(self.form.clone());
        let reply: Value = Reply::to(request, "OAuth server", &self.url)
            .await?
            .json()?;

        let value = reply["access_token"]
            .as_str()
            .ok_or("the OAuth server sent no access_token")?;
        let lifetime = reply["expires_in"].as_u64().map(Duration::from_secs);
        Ok(Token {
            value: value.to_owned(),
            renew_at: lifetime.and_then(|it| Instant::now().checked_add(it / 2)),
        })
    }
}

/// Sends authenticated requests to a catalog.
pub(super) struct Session {
    client: OnceCell<Client>,
    headers: HeaderMap,
    login: Option<Login>,
    signer: Option<Signer>,
    token: Mutex<Option<Token>>,
}

impl Session {
    pub(super) fn new(uri: &Url, properties: &Options) -> Result<Self, String> {
        let mut headers = HeaderMap::new();
        // A catalog without a token service refuses a request for credentials.
        if !flow_files::s3::Settings::parse(properties)?.has_keys() {
            headers.insert(
                "x-iceberg-access-delegation",
                HeaderValue::from_static("vended-credentials"),
            );
        }
        for (key, value) in properties.iter() {
            if let Some(name) = key.strip_prefix("header.") {
                let header = name.parse::<HeaderName>().ok().zip(value.parse().ok());
                let (name, value) =
                    header.ok_or(format!("option '{key}' is not an HTTP header"))?;
                headers.insert(name, value);
            }
        }

        let login = properties
            .get("credential")
            .map(|it| Login::new(it, uri, properties));
        let token = properties.get("token").map(|value| Token {
            value: value.trim().to_owned(),
            renew_at: None,
        });
        Ok(Self {
            client: OnceCell::new(),
            headers,
            login: login.transpose()?,
            signer: Signer::of(uri, properties)?,
            token: Mutex::new(token),
        })
    }

    async fn token(&self) -> Result<Option<String>> {
        let mut token = self.token.lock().await;
        let is_old = |token: &Token| token.renew_at.is_some_and(|at| at <= Instant::now());
        if let Some(login) = &self.login
            && token.as_ref().is_none_or(is_old)
        {
            *token = Some(login.token(&self.headers).await?);
        }
        Ok(token.as_ref().map(|it| it.value.clone()))
    }

    /// Repeats a request only if its token was refused, so that a commit is never applied twice.
    pub(super) async fn send(
        &self,
        method: Method,
        url: Url,
        body: Option<Value>,
    ) -> Result<Reply> {
        let reply = self.send_once(method.clone(), &url, body.as_ref()).await?;
        if !reply.is_unauthenticated() || self.login.is_none() {
            return Ok(reply);
        }
        *self.token.lock().await = None;
        self.send_once(method, &url, body.as_ref()).await
    }

    async fn send_once(&self, method: Method, url: &Url, body: Option<&Value>) -> Result<Reply> {
        let client = self
            .client
            .get_or_try_init(|| async { new_client(url) })
            .await?;
        let mut request = client
            .request(method, url.clone())
            .headers(self.headers.clone());
        let token = self.token().await?;
        if let Some(token) = &token {
            request = request.bearer_auth(token);
        }
        if let Some(body) = body {
            request = request
                .header(CONTENT_TYPE, "application/json")
                .body(body.to_string());
        }
        if let Some(signer) = &self.signer {
            request = signer.sign(request).await?;
        }
        let mut reply = Reply::to(request, "Iceberg catalog", url).await?;
        // A gateway that expects a signature quotes the header that it has got instead.
        if let Some(token) = token.filter(|it| reply.status == 403 && !it.is_empty()) {
            reply.body = String::from_utf8_lossy(&reply.body)
                .replace(&token, "***")
                .into();
        }
        Ok(reply)
    }
}
