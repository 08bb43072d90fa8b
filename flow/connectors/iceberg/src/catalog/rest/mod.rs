//! The client of Iceberg's REST catalog protocol.

mod session;
mod signing;

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_connector_api::Result;
use flow_model::Options;
use iceberg::spec::TableMetadata;
use iceberg::{TableCreation, TableIdent};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::OnceCell;
use url::Url;

use self::session::{Reply, Session, parse_url};
use super::{Change, Config, Outcome, Table, dropped};
use crate::storage::{Grant, Renewal, Storage};

type Properties = BTreeMap<String, String>;

/// The response of the `config` endpoint.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ServerConfig {
    defaults: Properties,
    overrides: Properties,
}

/// The response that describes a table.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Loaded {
    metadata_location: String,
    metadata: TableMetadata,
    config: Option<Properties>,
    storage_credentials: Option<Vec<Credential>>,
}

/// Storage credentials that the catalog issues for the locations under a prefix.
#[derive(Deserialize)]
struct Credential {
    prefix: String,
    config: Properties,
}

/// The client of a REST catalog.
pub(super) struct Rest {
    uri: Url,
    own_properties: Options,
    /// The catalog's properties, with the defaults and overrides of the server.
    properties: OnceCell<Options>,
    session: Session,
}

fn pairs(properties: &Properties) -> impl Iterator<Item = (&str, &str)> {
    properties.iter().map(|(key, value)| (&**key, &**value))
}

/// `base` with further segments, which are escaped.
fn join(base: &Url, segments: &[&str]) -> Url {
    let mut url = base.clone();
    if let Ok(mut path) = url.path_segments_mut() {
        path.pop_if_empty().extend(segments);
    }
    url
}

fn namespace(ident: &TableIdent) -> String {
    ident.namespace.join("\u{1f}")
}

impl Rest {
    pub(super) fn new(config: &Config) -> Result<Self> {
        let uri = parse_url("uri", config.properties.required("uri")?)?;
        Ok(Self {
            session: Session::new(&uri, &config.properties)?,
            uri,
            own_properties: config.properties.clone(),
            properties: OnceCell::new(),
        })
    }

    async fn properties(&self) -> Result<&Options> {
        let fetch = || async {
            let mut url = join(&self.uri, &["v1", "config"]);
            if let Some(warehouse) = self.own_properties.get("warehouse") {
                url.query_pairs_mut().append_pair("warehouse", warehouse);
            }
            let server: ServerConfig = self.session.send(Method::GET, url, None).await?.json()?;
            let own = self.own_properties.iter();
            Ok(pairs(&server.defaults)
                .chain(own)
                .chain(pairs(&server.overrides))
                .collect())
        };
        self.properties.get_or_try_init(fetch).await
    }

    /// Whether the server announces itself as Nessie.
    pub(super) async fn is_nessie(&self) -> Result<bool> {
        Ok(self.properties().await?.get("nessie.is-nessie-catalog") == Some("true"))
    }

    /// Whether the tables are in a table bucket of Amazon S3 Tables, directly or through Glue.
    pub(super) fn is_s3_tables(&self) -> bool {
        let warehouse = self.own_properties.get("warehouse").unwrap_or_default();
        (warehouse.starts_with("arn:") && warehouse.contains(":s3tables:"))
            || warehouse
                .split([':', '/'])
                .any(|it| it == "s3tablescatalog")
    }

    async fn send(&self, method: Method, path: &[&str], body: Option<Value>) -> Result<Reply> {
        self.session.send(method, self.url(path).await?, body).await
    }

    async fn url(&self, path: &[&str]) -> Result<Url> {
        let properties = self.properties().await?;
        // The server can move its endpoints, but credentials go only to the host that the user
        // named.
        let moved = parse_url("uri", properties.required("uri")?).ok();
        let moved = moved.filter(|it| it.origin() == self.uri.origin());
        let mut base = join(moved.as_ref().unwrap_or(&self.uri), &["v1"]);
        // A prefix is escaped already, and can have several segments.
        if let Some(prefix) = properties.get("prefix") {
            base.set_path(&format!("{}/{prefix}", base.path()));
        }
        Ok(join(&base, path))
    }

    async fn send_to_table(
        &self,
        method: Method,
        ident: &TableIdent,
        body: Option<Value>,
    ) -> Result<Reply> {
        let path = ["namespaces", &namespace(ident), "tables", &ident.name];
        self.send(method, &path, body).await
    }

    async fn fetch(&self, ident: &TableIdent) -> Result<Option<Loaded>> {
        let reply = self.send_to_table(Method::GET, ident, None).await?;
        (reply.status != 404).then(|| reply.json()).transpose()
    }

    /// The access to a table's files, with the credentials that the catalog has vended.
    async fn grant(&self, loaded: &Loaded) -> Result<Grant> {
        let catalog = self.properties().await?.iter();
        let table = Options::from_iter(catalog.chain(loaded.config.iter().flat_map(pairs)));

        let mut grant = Grant::new(&table)?;
        for credential in loaded.storage_credentials.iter().flatten() {
            if credential.prefix.starts_with("s3") {
                let properties = table.iter().chain(pairs(&credential.config)).collect();
                grant.add(&credential.prefix, &properties)?;
            }
        }
        Ok(grant)
    }

    fn renewal(self: Arc<Self>, ident: TableIdent) -> Renewal {
        Box::new(move || {
            let (rest, ident) = (Arc::clone(&self), ident.clone());
            Box::pin(async move {
                let loaded = rest.fetch(&ident).await?.ok_or_else(|| dropped(&ident))?;
                rest.grant(&loaded).await
            })
        })
    }

    pub(super) async fn load(self: &Arc<Self>, ident: &TableIdent) -> Result<Option<Table>> {
        let Some(loaded) = self.fetch(ident).await? else {
            return Ok(None);
        };
        let renewal = Arc::clone(self).renewal(ident.clone());
        let storage = Storage::with_grant(self.grant(&loaded).await?, renewal);
        Ok(Some(Table::new(
            ident,
            loaded.metadata,
            loaded.metadata_location,
            &storage,
        )))
    }

    async fn create_namespace(&self, levels: &[String]) -> Result<()> {
        let path = ["namespaces", &levels.join("\u{1f}")];
        if self.send(Method::GET, &path, None).await?.status != 404 {
            return Ok(());
        }
        let body = json!({"namespace": levels, "properties": {}});
        self.send(Method::POST, &["namespaces"], Some(body))
            .await?
            .succeeded_or(409)
    }

    /// Returns a directory for the table under the location of its namespace, if that has one.
    async fn default_location(&self, ident: &TableIdent) -> Result<Option<String>> {
        let path = ["namespaces", &namespace(ident)];
        let described: Value = self.send(Method::GET, &path, None).await?.json()?;
        let parent = described["properties"]["location"]
            .as_str()
            .filter(|it| !it.is_empty());
        Ok(parent.map(|it| format!("{}/{}", it.trim_end_matches('/'), ident.name)))
    }

    pub(super) async fn create(
        &self,
        ident: &TableIdent,
        mut creation: TableCreation,
    ) -> Result<()> {
        for depth in 1..=ident.namespace.len() {
            self.create_namespace(&ident.namespace[..depth]).await?;
        }

        let version = (creation.format_version as u8).to_string();
        creation
            .properties
            .insert("format-version".to_owned(), version);
        // Java's parser requires the ids that only a bound specification has.
        let spec = creation
            .partition_spec
            .map(|it| it.bind(creation.schema.clone()));
        let mut body = json!({
            "name": ident.name,
            "location": creation.location,
            "schema": creation.schema,
            "partition-spec": spec.transpose().map_err(crate::storage::failure)?,
            "write-order": creation.sort_order,
            "stage-create": false,
            "properties": creation.properties,
        });
        let path = ["namespaces", &namespace(ident), "tables"];
        let mut reply = self.send(Method::POST, &path, Some(body.clone())).await?;
        // Glue assigns no location. Other catalogs choose a better one than a client can.
        if let Err(refusal) = reply.succeeded()
            && reply.status == 400
            && creation.location.is_none()
            && refusal.to_string().to_lowercase().contains("location")
        {
            let location = self.default_location(ident).await?.ok_or_else(|| {
                format!(
                    "{refusal}; give namespace {} a location, or the table the property 'location'",
                    ident.namespace.join(".")
                )
            })?;
            body["location"] = location.into();
            reply = self.send(Method::POST, &path, Some(body)).await?;
        }
        // This status means that another writer was first, or that the server refuses a property.
        if reply.status == 409 && self.fetch(ident).await?.is_some() {
            return Ok(());
        }
        reply.succeeded()
    }

    pub(super) async fn commit(&self, table: &Table, change: Change) -> Result<Outcome> {
        let ident = &table.ident;
        let body = json!({"identifier": ident, "requirements": change.requirements, "updates": change.updates});
        let reply = match self.send_to_table(Method::POST, ident, Some(body)).await {
            Ok(reply) => reply,
            Err(cause) => return Ok(Outcome::Unknown(cause)),
        };

        match (reply.status, reply.json::<Loaded>()) {
            (_, Ok(new)) => Ok(Outcome::Committed(Table::new(
                ident,
                new.metadata,
                new.metadata_location,
                &table.storage,
            ))),
            (409, _) => Ok(Outcome::Conflict),
            (404, _) => Err(dropped(ident)),
            (400..=407 | 410..=431, Err(refusal)) => Err(refusal),
            (_, Err(cause)) => Ok(Outcome::Unknown(cause)),
        }
    }

    pub(super) async fn drop_table(&self, ident: &TableIdent) -> Result<()> {
        let path = ["namespaces", &namespace(ident), "tables", &ident.name];
        let mut url = self.url(&path).await?;
        // S3 Tables drops a table only with its files, and Glue's own catalog only without them.
        url.set_query(self.is_s3_tables().then_some("purgeRequested=true"));
        self.session
            .send(Method::DELETE, url, None)
            .await?
            .succeeded_or(404)
    }
}
