//! The schemas of a format, through the registry client that the command line uses too.

use std::collections::BTreeSet;
use std::time::Duration;

use flow_format::{Fault, RecordError, Registered, Registry};
use flow_state::cluster::ClusterConfig;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use thalweg_client::http::Method;
use thalweg_client::{Client, RegistryClient, RegistryError};
use thalweg_registry::{Code, Schema, split_context};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// After this, a job restarts from its last commit, which shows the outage in its status.
const RETRY_TIME: Duration = Duration::from_secs(2);
const OTHER_REGISTRY: &str = "to use another, start this process with -X schema.registry.url=URL";
const REFERENCES_MAX: usize = 1_000;
const OTHER_VERSIONS_MAX: usize = 100;

/// How a registry is reached.
pub(super) enum Endpoint {
    Http {
        /// The registry's URLs, without credentials and separated by commas.
        urls: String,
        /// The TLS properties and the credentials.
        properties: Vec<(String, String)>,
    },
    /// The registry of a cluster, which is reached through its Kafka listener.
    Cluster(ClusterConfig),
}

/// How the registry is reached: over HTTP, or through the brokers.
enum Connection {
    Http(RegistryClient),
    Cluster(Client),
}

impl Connection {
    fn open(endpoint: &Endpoint) -> Result<Self, String> {
        Ok(match endpoint {
            Endpoint::Http { urls, properties } => {
                let client = RegistryClient::new(urls, properties, &[], REQUEST_TIMEOUT)?;
                Self::Http(client.retrying(RETRY_TIME))
            }
            Endpoint::Cluster(cluster) => {
                let security = cluster.security().map_err(|error| error.to_string())?;
                Self::Cluster(Client::new(
                    cluster.bootstrap.clone(),
                    REQUEST_TIMEOUT,
                    security,
                ))
            }
        })
    }

    async fn send(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: Option<&Value>,
    ) -> Result<Value, RegistryError> {
        match self {
            Self::Http(client) => client.send(method, path, query, body).await,
            Self::Cluster(client) => client.call_registry(method, path, query, body).await,
        }
    }
}

/// The registry client of one format, with the subject under which it writes.
pub struct SchemaRegistry {
    pub(super) endpoint: Endpoint,
    /// The format's subject. Its context decides what an id means.
    pub(super) subject: String,
    /// If set, the only topics whose schemas may be used.
    pub(super) topics: Option<BTreeSet<String>>,
    /// See [`super::reuse_schemas`].
    pub(super) reuses_schemas: bool,
    /// Whether it registers nothing.
    pub(super) is_trial: bool,
}

impl std::fmt::Debug for SchemaRegistry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.endpoint {
            Endpoint::Http { urls, .. } => urls.fmt(f),
            Endpoint::Cluster(_) => super::OF_CLUSTER.fmt(f),
        }
    }
}

fn setup(cause: impl ToString) -> RecordError {
    RecordError::of(Fault::Setup, cause)
}

fn failure(error: RegistryError) -> RecordError {
    let fault = if error.is_transient {
        Fault::Outage
    } else if error.error_code == Some(Code::SchemaNotFound as u32) {
        Fault::Record
    } else {
        Fault::Setup
    };
    let cause = match error.status {
        _ if error.is_unsupported() => {
            format!("the brokers have no schema registry; {OTHER_REGISTRY}")
        }
        None => error.message,
        // The server's own words may quote the credentials.
        Some(status @ (401 | 403)) => format!(
            "the schema registry responded with {status}: check the credentials and their rights"
        ),
        Some(status) => format!("the schema registry responded with {status}: {error}"),
    };
    RecordError::of(fault, cause)
}

fn parse<T: DeserializeOwned>(response: Value) -> Result<T, RecordError> {
    serde_json::from_value(response)
        .map_err(|_| setup("the response is not that of a schema registry; check the URL"))
}

async fn get(
    client: &Connection,
    path: &[&str],
    query: &[(&str, &str)],
) -> Result<Schema, RecordError> {
    parse(
        client
            .send(Method::GET, path, query, None)
            .await
            .map_err(failure)?,
    )
}

/// The registry's own rule, for a user who has no login there: a subject of the id must belong to
/// one of their topics.
async fn check_visible(
    client: &Connection,
    id: i32,
    context: &[(&str, &str)],
    topics: &BTreeSet<String>,
) -> Result<(), RecordError> {
    let (path, query) = (
        ["schemas", "ids", &id.to_string(), "subjects"],
        [context, &[("deleted", "true")]].concat(),
    );
    let response = client.send(Method::GET, &path, &query, None).await;
    let subjects: Vec<String> = parse(response.map_err(failure)?)?;
    let is_visible = |subject: &String| {
        let (topic, has_suffix) = super::topic_of(subject);
        topics.contains(topic) || (!has_suffix && topics.contains(super::OTHER_SUBJECTS))
    };
    if subjects.iter().any(is_visible) {
        Ok(())
    } else {
        Err(setup(format!(
            "it belongs to no topic that you may read in this registry; {OTHER_REGISTRY}"
        )))
    }
}

/// Depth first, so that each schema follows those that it refers to.
async fn resolve(
    client: &Connection,
    subject: &str,
    root: &Schema,
) -> Result<Vec<(String, String)>, RecordError> {
    let (mut resolved, mut seen) = (Vec::new(), BTreeSet::new());
    let mut stack = vec![(
        None,
        subject.to_owned(),
        root.references.clone().into_iter(),
    )];
    while let Some((source, parent, remaining)) = stack.last_mut() {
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
        let subject = reference.subject_from(parent);
        let path = [
            "subjects",
            &subject,
            "versions",
            &reference.version.to_string(),
        ];
        let found = get(client, &path, &[("deleted", "true")]).await?;
        stack.push((
            Some((reference.name, found.schema)),
            subject,
            found.references.into_iter(),
        ));
    }
    Ok(resolved)
}

async fn with_references(
    client: &Connection,
    subject: &str,
    schema: Schema,
) -> Result<Registered, RecordError> {
    Ok(Registered {
        schema_type: schema.format().to_owned(),
        references: resolve(client, subject, &schema).await?,
        text: schema.schema,
    })
}

/// Returns the version of a subject that has a schema, even if it is deleted.
async fn look_up(
    client: &Connection,
    subject: &str,
    schema: &Value,
) -> Result<Option<Value>, RecordError> {
    let (path, query) = (["subjects", subject], [("deleted", "true")]);
    match client.send(Method::POST, &path, &query, Some(schema)).await {
        // The registry also searches the other contexts, whose ids mean other schemas.
        Ok(version) => Ok(Some(version).filter(|it| it["subject"] == subject)),
        Err(error) if error.status == Some(404) => Ok(None),
        Err(error) => Err(failure(error)),
    }
}

impl SchemaRegistry {
    /// The latest version of a subject; none also if there is no registry.
    pub fn latest(&self, subject: &str) -> Result<Option<Registered>, RecordError> {
        self.wait(
            &format!("get the schema of subject '{subject}'"),
            async |client| {
                let path = ["subjects", subject, "versions", "latest"];
                match client.send(Method::GET, &path, &[], None).await {
                    Err(error) if error.is_missing() || error.is_unsupported() => Ok(None),
                    found => with_references(client, subject, parse(found.map_err(failure)?)?)
                        .await
                        .map(Some),
                }
            },
        )
    }

    /// The latest other versions of a schema's subjects, each with whether it is an earlier one.
    /// Records may still carry a deleted version, so those count too.
    pub fn other_versions(&self, id: i32) -> Result<Vec<(Registered, bool)>, RecordError> {
        self.wait(
            &format!("get the versions of schema {id}"),
            async |client| {
                let get = async |path: &[&str]| {
                    let query = [("deleted", "true")];
                    match client.send(Method::GET, path, &query, None).await {
                        Err(error) if error.is_missing() => Ok(Value::Null),
                        found => found.map_err(failure),
                    }
                };
                let subjects = get(&["schemas", "ids", &id.to_string(), "subjects"]).await?;
                let mut found = Vec::new();
                for subject in parse::<Option<Vec<String>>>(subjects)?.unwrap_or_default() {
                    // The Kafka listeners serve no list of versions.
                    let latest = get(&["subjects", &subject, "versions", "latest"]).await?;
                    let versions = (1..=latest["version"].as_u64().unwrap_or(0)).rev();
                    let mut is_earlier = false;
                    for version in versions.take(OTHER_VERSIONS_MAX) {
                        let other =
                            get(&["subjects", &subject, "versions", &version.to_string()]).await?;
                        if other["id"] == id {
                            is_earlier = true;
                        } else if !other.is_null() {
                            let schema = with_references(client, &subject, parse(other)?).await?;
                            found.push((schema, is_earlier));
                        }
                    }
                }
                Ok(found)
            },
        )
    }

    /// Deletes a subject if it exists. The deletion is soft, so its schemas can still be read by
    /// id.
    pub fn delete(&self, subject: &str) -> Result<(), RecordError> {
        self.wait(&format!("delete subject '{subject}'"), async |client| {
            let path = ["subjects", subject];
            let is_absent = |error: &RegistryError| {
                let codes = [Code::SubjectNotFound, Code::SubjectSoftDeleted];
                error.is_unsupported()
                    || codes.iter().any(|it| error.error_code == Some(*it as u32))
            };
            match client.send(Method::DELETE, &path, &[], None).await {
                Err(error) if !is_absent(&error) => Err(failure(error)),
                Ok(_) | Err(_) => Ok(()),
            }
        })
    }

    /// Whether the registry exists, which it does not on brokers that have none.
    pub fn exists(&self) -> Result<bool, RecordError> {
        self.wait("reach the schema registry", async |client| {
            match client
                .send(Method::GET, &["schemas", "ids", "0"], &[], None)
                .await
            {
                Err(error) if error.is_unsupported() => Ok(false),
                Err(error) if error.status.is_none() => Err(failure(error)),
                Ok(_) | Err(_) => Ok(true),
            }
        })
    }

    /// Formats are called inside and outside of Tokio, so each operation gets a thread, a runtime
    /// and connections of its own.
    fn wait<T: Send>(
        &self,
        operation: &str,
        work: impl AsyncFnOnce(&Connection) -> Result<T, RecordError> + Send,
    ) -> Result<T, RecordError> {
        let run = || {
            let client = Connection::open(&self.endpoint);
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            runtime
                .map_err(|cause| RecordError::of(Fault::Outage, cause))?
                .block_on(work(&client.map_err(setup)?))
        };
        std::thread::scope(|scope| scope.spawn(run).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .map_err(|error| RecordError::of(error.fault, format!("cannot {operation}: {error}")))
    }
}

impl Registry for SchemaRegistry {
    fn schema(&self, id: i32) -> Result<Registered, RecordError> {
        // Registries differ in how they refuse it.
        if id < 0 {
            return Err(RecordError::of(
                Fault::Record,
                format!("the schema id {id} is negative"),
            ));
        }
        self.wait(&format!("get schema {id}"), async |client| {
            let context = split_context(&self.subject).0;
            let query = [("subject", context)];
            let query = if context.is_empty() { &[][..] } else { &query };
            if let Some(topics) = &self.topics {
                check_visible(client, id, query, topics).await?;
            }
            let found = get(client, &["schemas", "ids", &id.to_string()], query).await?;
            with_references(client, &self.subject, found).await
        })
    }

    fn id_of_guid(&self, guid: &str) -> Result<i32, RecordError> {
        self.wait(&format!("get schema {guid}"), async |client| {
            let path = ["schemas", "guids", guid, "ids"];
            let response = client.send(Method::GET, &path, &[], None).await;
            let ids: Vec<Value> = parse(response.map_err(failure)?)?;
            let context = match split_context(&self.subject).0.trim_matches(':') {
                "" => ".",
                name => name,
            };
            let own = ids
                .iter()
                .find(|it| it["context"] == context)
                .ok_or_else(|| {
                    RecordError::of(
                        Fault::Record,
                        format!("it is not in the context '{context}'"),
                    )
                })?;
            parse(own["id"].clone())
        })
    }

    fn register(&self, subject: &str, schema_type: &str, text: &str) -> Result<i32, RecordError> {
        if self.is_trial {
            return Ok(1);
        }
        let body = json!({"schemaType": schema_type, "schema": text});
        let operation = format!("register a schema for subject '{subject}'");
        self.wait(&operation, async |client| {
            if self.reuses_schemas
                && let Some(version) = look_up(client, subject, &body).await?
            {
                return parse(version["id"].clone());
            }
            let path = ["subjects", subject, "versions"];
            let response = client.send(Method::POST, &path, &[], Some(&body)).await;
            parse(response.map_err(failure)?.get("id").cloned().into())
        })
    }
}
