//! Sends bulk requests one at a time, and repeats what the cluster could not take.

mod fence;
mod login;

use std::collections::HashSet;
use std::rc::Rc;
use std::time::Duration;

use flow_connector_api::http::{client_builder, retry_later};
use flow_connector_api::sink::Ownership;
use flow_connector_api::values::{host_of, parse_url};
use flow_connector_api::{Backoff, Error, Result, tls};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;
use serde_json::Value;
use url::Url;

use super::Actions;
use super::actions::{Action, Verb};
use fence::Fence;
pub(crate) use login::Login;

const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Leaves out most of a response.
const QUERY: &str =
    "filter_path=error,items.*.status,items.*.error,items.*._seq_no,items.*._primary_term";

/// A cluster, and how to write to it.
pub struct Settings {
    /// The bulk endpoint of each host.
    urls: Vec<Url>,
    /// The account for basic authentication.
    pub username: Option<String>,
    /// Its password.
    pub password: Option<String>,
    /// Replaces the basic authentication.
    pub(crate) login: Option<Login>,
    /// Whether no document ever changes, so that a data stream can take them.
    pub(crate) only_appends: bool,
    /// Whether certificates are checked.
    pub verifies: bool,
    /// The time limit of connecting.
    pub connect_timeout: Duration,
    /// The time limit of a request.
    pub timeout: Duration,
    /// The most actions in a request.
    pub actions_max: usize,
    /// A request takes no further action once it has this size.
    pub bytes_max: usize,
    /// How often a request is repeated without progress.
    pub retries: usize,
    /// The pauses between those.
    pub backoff: Backoff,
}

impl Settings {
    /// The defaults for these hosts, whose API is under the path `prefix`.
    pub fn new(hosts: &[&str], prefix: &str) -> Result<Self, String> {
        let endpoint = |host: &&str| {
            let mut url = parse_url("hosts", host, &["https", "http"])?;
            let parts = [url.path(), prefix, "_bulk"].map(|part| part.trim_matches('/'));
            let path = Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty())).join("/");
            url.set_path(&path);
            url.set_query(Some(QUERY));
            Ok(url)
        };
        if hosts.is_empty() {
            return Err("`hosts` must name a host".to_owned());
        }

        Ok(Self {
            urls: hosts.iter().map(endpoint).collect::<Result<_, String>>()?,
            username: None,
            password: None,
            login: None,
            only_appends: false,
            verifies: true,
            connect_timeout: Duration::from_secs(5),
            timeout: Duration::from_secs(90),
            actions_max: 1000,
            bytes_max: 2 << 20,
            retries: 8,
            backoff: Backoff {
                min: Duration::from_millis(50),
                max: Duration::from_secs(5),
            },
        })
    }
}

/// The body of a bulk response.
#[derive(Default, Deserialize)]
struct Response {
    #[serde(default)]
    items: Vec<Item>,
    error: Option<Cause>,
}

/// The entry of one action in a bulk response.
#[derive(Deserialize)]
struct Item {
    #[serde(rename = "index", alias = "create", alias = "update", alias = "delete")]
    outcome: Outcome,
}

/// The status of one action, with the document's new version.
#[derive(Deserialize)]
pub(super) struct Outcome {
    pub(super) status: u16,
    #[serde(rename = "_seq_no")]
    pub(super) sequence: Option<i64>,
    #[serde(rename = "_primary_term")]
    pub(super) term: Option<i64>,
    error: Option<Cause>,
}

/// An error as the cluster reports it.
#[derive(Default, Deserialize)]
struct Cause {
    r#type: String,
    reason: Option<String>,
}

impl Outcome {
    pub(super) fn reason(&self) -> Option<&str> {
        self.error.as_ref()?.reason.as_deref()
    }

    pub(super) fn lacks_source(&self) -> bool {
        self.error
            .as_ref()
            .is_some_and(|it| it.r#type == "document_source_missing_exception")
    }

    /// Whether the index is a data stream, which takes only `create`.
    fn needs_create(&self) -> bool {
        self.reason().is_some_and(is_about_data_stream)
    }

    pub(super) fn check(self, target: &[u8], verb: Verb) -> Result<()> {
        let status = self.status;
        if (200..300).contains(&status) || (status == 404 && verb == Verb::Delete) {
            return Ok(());
        }

        let Cause { r#type, reason } = self.error.unwrap_or_default();
        let (target, reason) = (String::from_utf8_lossy(target), reason.unwrap_or_default());
        let message = format!("document {target}: status {status}, {type}: {reason}");
        Err(match (status, &*r#type) {
            (408 | 409 | 429 | 500.., _)
            | (
                _,
                "cluster_block_exception" | "index_closed_exception" | "document_missing_exception",
            ) => Error::Unavailable(message),
            (400, _) if is_about_data_stream(&reason) => Error::Failed(format!(
                "{message}; a data stream takes only new documents, so write to an index, or write without keys"
            )),
            (400, _) if is_about_document(&r#type, &reason) => Error::Rejected(message),
            // An example is a cluster that has reached its limit of shards.
            (400, _) => Error::Unavailable(message),
            // Missing rights or a missing index would meet every document.
            _ => Error::Failed(message),
        })
    }
}

fn is_about_data_stream(reason: &str) -> bool {
    reason.contains("op_type of create")
}

/// Whether an error with status 400 would not meet other documents of the index too.
fn is_about_document(r#type: &str, reason: &str) -> bool {
    /// The clusters also call the faults of an index, an alias or a pipeline illegal arguments.
    const OF_INDEX: [&str; 5] = [
        "shards",
        "write index",
        "data stream",
        "pipeline with id",
        "has more than one ind",
    ];
    const OF_DOCUMENT: [&str; 7] = [
        "pars",
        "mapp",
        "x_content",
        "number_format",
        "script",
        "document",
        "invalid_index_name",
    ];

    match r#type {
        "illegal_argument_exception" => !OF_INDEX.iter().any(|it| reason.contains(it)),
        _ => OF_DOCUMENT.iter().any(|it| r#type.contains(it)),
    }
}

/// Writes to a cluster.
pub struct Client {
    settings: Settings,
    http: reqwest::Client,
    /// The host in use. A failed request moves on to the next.
    host: usize,
    ownership: Option<Rc<dyn Ownership>>,
    has_warned: bool,
    /// Whether documents are sent with `create`, because a data stream has refused `index`.
    creates: bool,
    /// Whether the last request was refused for its size.
    was_too_large: bool,
}

impl Client {
    /// Creates a client, which connects with its first request.
    pub fn new(settings: Settings) -> Result<Self> {
        let secure = settings.urls.iter().find(|url| url.scheme() == "https");
        let builder = match settings.verifies {
            true => client_builder(secure.unwrap_or(&settings.urls[0]))?,
            false => thalweg_client::http::client_builder(Some(&tls::unverified()?)),
        };
        let builder = builder
            .connect_timeout(settings.connect_timeout)
            .timeout(settings.timeout);
        Ok(Self {
            http: builder.build().map_err(|cause| cause.to_string())?,
            settings,
            host: 0,
            ownership: None,
            has_warned: false,
            creates: false,
            was_too_large: false,
        })
    }

    /// Notes that documents can replace earlier ones with their ids.
    pub(crate) fn expect_replacements(&mut self) {
        self.settings.only_appends = false;
    }

    /// Keeps later writes from replacing those of a successor. All their actions must have ids.
    pub fn fence_with(&mut self, ownership: Rc<dyn Ownership>) {
        self.ownership = Some(ownership);
    }

    /// Says once that a document was written without a condition.
    pub(super) fn warn_of_missing_version(&mut self) {
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                "the search cluster gave no version for an empty update, so a worker that was \
                 frozen can overwrite newer documents; the user may lack the right to update"
            );
        }
    }

    /// Applies the actions in their order. `rejected` gets the cause for each that the cluster
    /// will never take, and decides whether to go on.
    pub async fn write(
        &mut self,
        actions: &Actions,
        rejected: &mut dyn FnMut(String) -> Result<()>,
    ) -> Result<()> {
        let (mut request, mut bytes) = (Vec::new(), 0);
        for action in actions.iter() {
            request.push(action);
            bytes += action.lines.len();
            if request.len() >= self.settings.actions_max || bytes >= self.settings.bytes_max {
                self.apply_in_parts(std::mem::take(&mut request), rejected)
                    .await?;
                bytes = 0;
            }
        }
        self.apply_in_parts(request, rejected).await
    }

    /// Halves a request for as long as the cluster or its proxy finds it too large.
    async fn apply_in_parts(
        &mut self,
        request: Vec<Action<'_>>,
        rejected: &mut dyn FnMut(String) -> Result<()>,
    ) -> Result<()> {
        let mut parts = vec![request];
        while let Some(mut part) = parts.pop() {
            match self.apply(&mut part, rejected).await {
                Err(Error::Rejected(cause)) if self.was_too_large && part.len() == 1 => {
                    let (target, bytes) =
                        (String::from_utf8_lossy(part[0].target), part[0].lines.len());
                    rejected(format!("document {target} of {bytes} bytes: {cause}"))?;
                }
                Err(Error::Rejected(_)) if self.was_too_large => {
                    let bytes: usize = part.iter().map(|action| action.lines.len()).sum();
                    self.settings.bytes_max = self.settings.bytes_max.min(bytes / 2);
                    let second = part.split_off(part.len() / 2);
                    parts.extend([second, part]);
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// Sends the actions until none is pending.
    async fn apply(
        &mut self,
        pending: &mut Vec<Action<'_>>,
        rejected: &mut dyn FnMut(String) -> Result<()>,
    ) -> Result<()> {
        let (mut failures, backoff) = (0, self.settings.backoff);
        let mut fence = self.ownership.clone().map(Fence::new);
        while !pending.is_empty() {
            let before = pending.len();
            let error = match &mut fence {
                Some(fence) => fence.write(self, pending, rejected).await.err(),
                None => self.write_unfenced(pending, rejected).await.err(),
            };

            failures = if pending.len() < before || error.is_none() {
                0
            } else {
                failures + 1
            };
            let may_retry = failures <= self.settings.retries.max(self.settings.urls.len() - 1);
            let pause = match error {
                None => continue,
                Some(Error::Unavailable(_)) if may_retry => backoff.after_failures(failures),
                Some(Error::Throttled(_, asked)) if may_retry && asked <= backoff.max => asked,
                Some(error) => return Err(error),
            };
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }

    async fn write_unfenced(
        &mut self,
        pending: &mut Vec<Action<'_>>,
        rejected: &mut dyn FnMut(String) -> Result<()>,
    ) -> Result<()> {
        let mut lines = Vec::new();
        for action in &*pending {
            match action
                .lines
                .strip_prefix(br#"{"index":"#)
                .filter(|_| self.creates)
            {
                Some(rest) => lines.extend([br#"{"create":"#, rest].concat()),
                None => lines.extend_from_slice(action.lines),
            }
        }
        let mut outcomes = self.send(lines, pending.len()).await?;
        for outcome in outcomes.iter_mut().filter(|_| self.settings.only_appends) {
            if outcome.needs_create() {
                // This status makes `settle` repeat the action.
                (self.creates, outcome.status) = (true, 408);
            } else if self.creates && outcome.status == 409 {
                // An earlier attempt has created the document.
                outcome.status = 200;
            }
        }
        settle(pending, outcomes, rejected)
    }

    /// Returns an outcome for each of the `count` actions in the lines.
    pub(super) async fn send(&mut self, lines: Vec<u8>, count: usize) -> Result<Vec<Outcome>> {
        if count == 0 {
            return Ok(Vec::new());
        }
        let items = self.post(lines, count).await;
        self.was_too_large = matches!(items, Err(Error::Rejected(_)));
        if items.is_err() {
            self.host = (self.host + 1) % self.settings.urls.len();
        }
        Ok(items?.into_iter().map(|item| item.outcome).collect())
    }

    async fn post(&self, lines: Vec<u8>, count: usize) -> Result<Vec<Item>> {
        let url = &self.settings.urls[self.host];
        let request = self
            .http
            .post(url.clone())
            .header(CONTENT_TYPE, "application/x-ndjson")
            .body(lines);
        let (response, body) = self.exchange(request).await?;
        let Response { items, error } = serde_json::from_slice(&body).unwrap_or_default();
        let message = format!("{} responded with {}", host_of(url), response.status());
        match (response.status().as_u16(), error.and_then(|it| it.reason)) {
            (200..300, _) if items.len() == count => Ok(items),
            (200..300, _) => {
                Err(format!("{message}, but without the result of each document").into())
            }
            (408 | 429 | 500.., _) => Err(retry_later(message, response.headers())),
            (413, _) => Err(Error::Rejected(message)),
            (400, Some(reason)) => Err(format!("{message}: {reason}").into()),
            _ => Err(message.into()),
        }
    }

    /// Sends a request about an index, whose `path` starts with its name. Returns the status and the body.
    pub(crate) async fn call(
        &mut self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<(u16, Value)> {
        let url = self.settings.urls[self.host]
            .join(&format!("./{path}"))
            .map_err(|cause| cause.to_string())?;
        let (host, mut request) = (host_of(&url), self.http.request(method, url));
        if let Some(body) = body {
            request = request
                .header(CONTENT_TYPE, "application/json")
                .body(body.to_string());
        }
        let result = self.exchange(request).await;
        // Another host may be up.
        if result.is_err() {
            self.host = (self.host + 1) % self.settings.urls.len();
        }
        let (response, body) = result?;
        match response.status().as_u16() {
            408 | 429 | 500.. => Err(retry_later(
                format!("{host} responded with {}", response.status()),
                response.headers(),
            )),
            status => Ok((status, serde_json::from_slice(&body).unwrap_or_default())),
        }
    }

    /// Sends a request to the host in use, and reads the body of its response.
    async fn exchange(&self, mut request: RequestBuilder) -> Result<(reqwest::Response, Vec<u8>)> {
        if let Some(login) = &self.settings.login {
            request = login.authorize(request).await?;
        } else if let Some(username) = &self.settings.username {
            request = request.basic_auth(username, self.settings.password.as_ref());
        }

        let (host, mut body) = (host_of(&self.settings.urls[self.host]), Vec::new());
        let mut response = request.send().await.map_err(Error::unavailable(&host))?;
        while let Some(bytes) = response.chunk().await.map_err(Error::unavailable(&host))? {
            body.extend_from_slice(&bytes);
            if body.len() > RESPONSE_BYTES_MAX {
                return Err(format!("the response of {host} exceeds 64 MiB").into());
            }
        }

        Ok((response, body))
    }
}

/// Keeps the actions that have to be sent again, and fails if there are any. A repeated action
/// would undo the later ones of its document, so those are repeated too.
fn settle(
    pending: &mut Vec<Action<'_>>,
    outcomes: Vec<Outcome>,
    rejected: &mut dyn FnMut(String) -> Result<()>,
) -> Result<()> {
    let (mut delayed, mut result) = (HashSet::new(), Ok(()));
    for (action, outcome) in std::mem::take(pending).into_iter().zip(outcomes) {
        match outcome.check(action.target, action.verb) {
            _ if delayed.contains(action.target) => pending.push(action),
            Ok(()) => {}
            Err(Error::Rejected(cause)) => rejected(cause)?,
            Err(error @ Error::Failed(_)) => return Err(error),
            Err(error @ (Error::Unavailable(_) | Error::Throttled(..))) => {
                delayed.extend(action.has_id.then_some(action.target));
                pending.push(action);
                result = Err(error);
            }
        }
    }
    result
}
