//! The file of `thalweg apply`. Numbers are read as text, so that quotes make no difference.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_saphyr::Spanned;

use super::scope::Scope;
use crate::failure::Failure;

/// The topic configs whose values name other topics.
pub(super) const TOPIC_REFERENCES: [&str; 2] = ["view.source", DEAD_LETTER_TOPIC];
pub(super) const DEAD_LETTER_TOPIC: &str = "produce.errors.deadletterqueue.topic.name";

type Section<T> = Option<Vec<Spanned<T>>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    #[serde(default)]
    pub(super) scope: Scope,
    pub(super) topics: Section<Topic>,
    pub(super) users: Section<User>,
    pub(super) acls: Section<AclEntry>,
    pub(super) quotas: Section<Quota>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) partitions: Option<Spanned<String>>,
    pub(super) replicas: Option<Spanned<String>>,
    #[serde(default)]
    pub(super) configs: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct User {
    pub(super) name: String,
    /// A reference, such as `${env:NAME}`.
    pub(super) password: Option<Spanned<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct AclEntry {
    pub(super) user: Option<String>,
    /// A principal with its type, instead of `user`.
    pub(super) principal: Option<String>,
    #[serde(default)]
    pub(super) allow: Vec<String>,
    #[serde(default)]
    pub(super) deny: Vec<String>,
    pub(super) topic: Option<String>,
    pub(super) group: Option<String>,
    pub(super) transactional_id: Option<String>,
    pub(super) delegation_token: Option<String>,
    pub(super) token_owner: Option<String>,
    #[serde(default)]
    pub(super) cluster: bool,
    #[serde(default)]
    pub(super) prefix: bool,
    pub(super) host: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Quota {
    pub(super) user: Option<String>,
    pub(super) client_id: Option<String>,
    pub(super) ip: Option<String>,
    pub(super) limits: BTreeMap<String, String>,
}

impl File {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        // A snippet of the file could show a password.
        let options = serde_saphyr::options! {
            budget: serde_saphyr::budget! { max_nodes: 4_000_000, max_events: 8_000_000 },
            strict_booleans: true,
            with_snippet: false,
        };
        serde_saphyr::from_str_with_options(text, options)
            .map_err(|error| error.render_with_formatter(&serde_saphyr::UserMessageFormatter))
    }
}

pub(super) fn invalid<T>(at: &Spanned<T>, cause: impl std::fmt::Display) -> Failure {
    Failure::new(format!("line {}: {cause}", at.referenced.line()))
}
