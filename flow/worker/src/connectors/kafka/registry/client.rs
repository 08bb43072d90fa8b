//! Requests to a Confluent-compatible schema registry.

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::time::Duration;

use flow_format::{Fault, RecordError, Registered, Registry};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::json;
use thalweg_client::http::{client_builder, root_cause};

use crate::clock;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// After this, a job restarts from its last commit, which shows the outage in its status.
const RETRY_TIME: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const REFERENCES_MAX: usize = 1_000;
const SCHEMA_NOT_FOUND: u32 = 40403;

pub(super) enum Authorization {
    None,
    /// `USER:PASSWORD`
    Basic(String),
    Bearer(String),
}

pub(super) struct HttpRegistry {
    /// Without credentials. They are tried in order.
    addresses: Vec<String>,
    authorization: Authorization,
    /// Those of TLS count.
    properties: Vec<(String, String)>,
    http: OnceLock<Result<reqwest::Client, String>>,
}

impl std::fmt::Debug for HttpRegistry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.addresses.fmt(f)
    }
}

/// The members of all responses that are used.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Response {
    id: Option<i32>,
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    #[serde(rename = "error_code")]
    error_code: u32,
    message: String,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

fn versions_of(subject: &str) -> String {
    format!(
        "/subjects/{}/versions",
        utf8_percent_encode(subject, NON_ALPHANUMERIC)
    )
}

fn setup(cause: impl ToString) -> RecordError {
    RecordError::of(Fault::Setup, cause)
}

impl HttpRegistry {
    pub(super) fn new(
        addresses: Vec<String>,
        authorization: Authorization,
        properties: Vec<(String, String)>,
    ) -> Self {
        Self {
            addresses,
            authorization,
            properties,
            http: OnceLock::new(),
        }
    }

    fn http(&self) -> Result<&reqwest::Client, RecordError> {
        let built = self.http.get_or_init(|| {
            let has_tls = self.addresses.iter().any(|it| it.starts_with("https:"));
            let trust = has_tls.then(|| thalweg_client::trust(&self.properties));
            // A connection would outlive the runtime of its request.
            let builder = client_builder(trust.transpose()?.as_deref()).pool_max_idle_per_host(0);
            builder
                .timeout(REQUEST_TIMEOUT)
                .build()
                .map_err(|cause| root_cause(&cause))
        });
        built.as_ref().map_err(setup)
    }

    /// Formats are called inside and outside of Tokio, so each operation gets a thread and a runtime of its own.
    fn wait<T: Send>(
        operation: &str,
        work: impl Future<Output = Result<T, RecordError>> + Send,
    ) -> Result<T, RecordError> {
        let run = || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            runtime
                .map_err(|cause| RecordError::of(Fault::Outage, cause))?
                .block_on(work)
        };
        std::thread::scope(|scope| scope.spawn(run).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .map_err(|error| RecordError::of(error.fault, format!("cannot {operation}: {error}")))
    }

    /// A POST if there is a body, otherwise a GET.
    async fn request(&self, path: &str, body: Option<String>) -> Result<Response, RecordError> {
        let started = clock::now();
        loop {
            for (address, number) in self.addresses.iter().zip(1..) {
                let is_last = number == self.addresses.len();
                match self.attempt(address, path, body.clone()).await {
                    Err(error)
                        if error.fault == Fault::Outage
                            && (!is_last || started.elapsed() < RETRY_TIME) => {}
                    result => return result,
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(
        &self,
        address: &str,
        path: &str,
        body: Option<String>,
    ) -> Result<Response, RecordError> {
        let (http, url) = (self.http()?, format!("{address}{path}"));
        let request = match body {
            Some(body) => http
                .post(url)
                .header(CONTENT_TYPE, "application/vnd.schemaregistry.v1+json")
                .body(body),
            None => http.get(url),
        };
        let request = match &self.authorization {
            Authorization::None => request,
            Authorization::Basic(pair) => {
                let (user, password) = pair.split_once(':').unwrap_or((pair, ""));
                request.basic_auth(user, Some(password))
            }
            Authorization::Bearer(token) => request.bearer_auth(token),
        };
        let failed = |fault, what: String| {
            RecordError::of(fault, format!("the schema registry at {address} {what}"))
        };
        let broken = |error: reqwest::Error| {
            let is_malformed = error.is_builder();
            let cause = root_cause(&error.without_url());
            let is_lasting = is_malformed || cause.contains("invalid peer certificate");
            let fault = if is_lasting {
                Fault::Setup
            } else {
                Fault::Outage
            };
            failed(fault, format!("is not reachable: {cause}"))
        };
        let (mut response, mut bytes) = (request.send().await.map_err(broken)?, Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(broken)? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() > RESPONSE_BYTES_MAX {
                return Err(failed(
                    Fault::Setup,
                    format!("sent more than {RESPONSE_BYTES_MAX} bytes"),
                ));
            }
        }
        let parsed: Response = serde_json::from_slice(&bytes).unwrap_or_default();
        let status = response.status();
        let (fault, detail) = match status.as_u16() {
            200..300 => return Ok(parsed),
            // The server's own words may quote the credentials.
            401 | 403 => (Fault::Setup, "check the credentials and their rights"),
            408 | 429 | 500.. => (Fault::Outage, &*parsed.message),
            // A 404 without this code comes from a wrong URL, and must not make every record a bad one.
            404 if parsed.error_code == SCHEMA_NOT_FOUND => (Fault::Record, &*parsed.message),
            _ => (Fault::Setup, &*parsed.message),
        };
        let separator = if detail.is_empty() { "" } else { ": " };
        Err(failed(
            fault,
            format!("responded with {status}{separator}{detail}"),
        ))
    }

    /// Depth first, so that each schema follows those that it refers to.
    async fn resolve(&self, direct: Vec<Reference>) -> Result<Vec<(String, String)>, RecordError> {
        let (mut resolved, mut seen) = (Vec::new(), BTreeSet::new());
        let mut stack = vec![(None, direct.into_iter())];
        while let Some((source, remaining)) = stack.last_mut() {
            let Some(reference) = remaining.next() else {
                resolved.extend(source.take());
                stack.pop();
                continue;
            };
            if !seen.insert(reference.name.clone()) {
                continue;
            } else if seen.len() > REFERENCES_MAX {
                return Err(setup(format!(
                    "it has more than {REFERENCES_MAX} references"
                )));
            }
            let path = format!(
                "{}/{}?deleted=true",
                versions_of(&reference.subject),
                reference.version
            );
            let found = self.request(&path, None).await?;
            let source = (reference.name, found.schema.ok_or_else(not_a_registry)?);
            stack.push((
                Some(source),
                found.references.unwrap_or_default().into_iter(),
            ));
        }
        Ok(resolved)
    }
}

fn not_a_registry() -> RecordError {
    setup("the response is not that of a schema registry; check the URL")
}

impl Registry for HttpRegistry {
    fn schema(&self, id: i32) -> Result<Registered, RecordError> {
        // Registries differ in how they refuse it.
        if id < 0 {
            return Err(RecordError::of(
                Fault::Record,
                format!("the schema id {id} is negative"),
            ));
        }
        Self::wait(&format!("get schema {id}"), async {
            let found = self.request(&format!("/schemas/ids/{id}"), None).await?;
            Ok(Registered {
                schema_type: found.schema_type.unwrap_or_else(|| "AVRO".to_owned()),
                text: found.schema.ok_or_else(not_a_registry)?,
                references: self.resolve(found.references.unwrap_or_default()).await?,
            })
        })
    }

    fn register(&self, subject: &str, schema_type: &str, text: &str) -> Result<i32, RecordError> {
        let body = json!({"schemaType": schema_type, "schema": text}).to_string();
        Self::wait(
            &format!("register a schema for subject '{subject}'"),
            async {
                let response = self.request(&versions_of(subject), Some(body)).await?;
                response.id.ok_or_else(not_a_registry)
            },
        )
    }
}
