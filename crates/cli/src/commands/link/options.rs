//! The options that name a link's source and select what it copies.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use thalweg_link::settings::{ACLS, BOOTSTRAP, EXCLUDED_TOPICS, GROUPS, QUOTAS, Settings, TOPICS};
use thalweg_wire::messages::describe_links_response::DescribedLink;

use crate::client::{Client, Security, parse_bootstrap};
use crate::commands::quantity;
use crate::failure::Failure;
use crate::{client_properties, properties};

pub(super) const CHECK_SOURCE: &str =
    "check --source, and pass its TLS and SASL settings with --source-config";

#[derive(Args, Debug)]
pub(super) struct SourceArgs {
    /// Bootstrap servers of the source cluster [default: bootstrap.servers of --source-config]
    #[arg(long, value_name = "HOST:PORT")]
    source: Option<String>,
    /// Kafka client properties file for the source, for TLS and SASL
    #[arg(long, value_name = "FILE")]
    source_config: Option<String>,
}

#[derive(Args, Debug)]
pub(super) struct SelectionArgs {
    /// Topics to copy; * matches any text. May be repeated [default: all but internal ones]
    #[arg(long = "topic", value_name = "PATTERN")]
    topics: Vec<String>,
    /// Topics to leave out; may be repeated
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Groups whose offsets are copied; may be repeated. '' selects none [default: all]
    #[arg(long = "group", value_name = "PATTERN")]
    groups: Vec<String>,
    /// Whether to copy ACLs [default: true]
    #[arg(long, value_name = "BOOL")]
    copy_acls: Option<bool>,
    /// Whether to copy client quotas [default: true]
    #[arg(long, value_name = "BOOL")]
    copy_quotas: Option<bool>,
}

pub(super) fn rate(text: &str) -> Result<u64, &'static str> {
    let text = text.strip_suffix("/s").unwrap_or(text);
    quantity::size(text).ok_or("expected bytes, such as 1000000 or 50MB")
}

fn invalid(reason: String) -> Failure {
    Failure::new("invalid settings for the source").why(reason)
}

impl SourceArgs {
    pub(super) fn is_given(&self) -> bool {
        self.source.is_some() || self.source_config.is_some()
    }

    /// The bootstrap servers and the client properties.
    fn read(&self, fallback: Option<&str>) -> Result<(String, Vec<(String, String)>), Failure> {
        let entries = self
            .source_config
            .as_ref()
            .map_or(Ok(Vec::new()), properties::read);
        let entries = client_properties::canonical(entries.map_err(invalid)?);
        let has_providers = properties::last(&entries, "config.providers").is_some();
        if has_providers && entries.iter().any(|(_, value)| value.contains("${")) {
            return Err(invalid("links do not resolve config providers".to_owned())
                .fix("put the values into the file; `link create --source-on-nodes` lets the nodes resolve them"));
        }

        let servers = self
            .source
            .as_deref()
            .or_else(|| client_properties::servers(&entries))
            .or(fallback);
        let servers = servers.ok_or_else(|| {
            Failure::new("no source cluster is specified")
                .fix("pass --source HOST:PORT, or set bootstrap.servers in --source-config")
        })?;
        Ok((servers.to_owned(), entries))
    }

    /// The connection settings for the brokers, which cannot read this machine's files.
    pub(super) fn required(&self) -> Result<Settings, Failure> {
        let (servers, entries) = self.read(None)?;
        let security = Security::to_portable(&entries).map_err(invalid)?;
        let all = security
            .into_iter()
            .chain([(BOOTSTRAP.to_owned(), servers)]);
        Ok(all.map(|(key, value)| (key.into(), value.into())).collect())
    }

    /// A client of the source. With a link, it must reach that link's cluster.
    pub(super) async fn connect(
        &self,
        link: Option<&DescribedLink>,
        timeout: Duration,
    ) -> Result<Arc<Client>, Failure> {
        let known = link.and_then(|link| {
            link.settings
                .iter()
                .find(|setting| *setting.key == *BOOTSTRAP)
        });

        let (servers, entries) = self.read(known.map(|setting| setting.value.as_str()))?;
        let client = Client::new(
            parse_bootstrap(&servers).map_err(invalid)?,
            timeout,
            Security::of(&entries).map_err(invalid)?,
        );
        let metadata = client.metadata(Some(&[]), false).await.map_err(|error| {
            Failure::new("cannot read the source")
                .why(error.to_string())
                .fix(CHECK_SOURCE)
        })?;

        let found = metadata.cluster_id.unwrap_or_default();
        match link.filter(|link| link.source_cluster_id != found) {
            Some(link) => Err(invalid(format!(
                "{servers} belongs to cluster {found}, and the link copies {}",
                link.source_cluster_id
            ))),
            None => Ok(Arc::new(client)),
        }
    }
}

impl SelectionArgs {
    /// The settings that were given.
    pub(super) fn settings(&self) -> Settings {
        let lists = [
            (TOPICS, &self.topics),
            (EXCLUDED_TOPICS, &self.exclude),
            (GROUPS, &self.groups),
        ];
        let lists = lists
            .into_iter()
            .filter(|(_, list)| !list.is_empty())
            .map(|(key, list)| (key, list.join(",")));
        let flags = [(ACLS, self.copy_acls), (QUOTAS, self.copy_quotas)];
        let flags = flags
            .into_iter()
            .filter_map(|(key, flag)| Some((key, flag?.to_string())));
        lists
            .chain(flags)
            .map(|(key, value)| (key.into(), value.into()))
            .collect()
    }
}
