//! `elasticsearch-sink` and `opensearch-sink`: a document for each record, or for each key.

use std::rc::Rc;

use async_trait::async_trait;
use flow_connector_api::sink::{
    Batch, ByKey, Deletions, HeldTable, Holding, Note, Ownership, Sink, TableRows, Writer,
};
use flow_connector_api::values::{Span, Text};
use flow_connector_api::{Backoff, Context, Endpoint, Error, Record, Result};
use flow_transforms::json;
use serde::Deserialize;

use crate::bulk::{Actions, Client, Login, Operation, Settings};
use crate::holding::Index;

/// The section `elasticsearch` or `opensearch` of a connector file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Search {
    hosts: Vec<Text>,
    index: String,
    username: Option<Text>,
    password: Option<Text>,
    api_key: Option<Text>,
    aws_service: Option<String>,
    aws_region: Option<String>,
    id: Option<Id>,
    backoff_min: Option<Span>,
    backoff_max: Option<Span>,
}

/// What identifies a record's document.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Id {
    Offset,
    Key,
}

/// The writer that sends each batch as bulk requests.
struct Documents<'a> {
    section: &'a Search,
    id: Id,
    context: &'a Context,
    client: Client,
    actions: Actions,
    /// Set if the topic holds a table.
    index: Option<Index<'a>>,
    /// The note that waits for the first document to create the index.
    unstored: Option<Note>,
}

impl Search {
    fn login(&self, api_key: Option<String>) -> Result<Option<Login>, String> {
        Login::of(
            api_key,
            self.aws_service.as_deref(),
            self.aws_region.as_deref(),
        )
    }
}

impl Endpoint for Search {
    fn guarantee(&self) -> &'static str {
        "at least once; a repeated document overwrites itself"
    }

    fn check(&self) -> Result<(), String> {
        let is_forbidden = |c: char| c.is_uppercase() || " \"*\\<|,>/?#:".contains(c);
        let index = &self.index;
        if index.is_empty() || index.starts_with(['_', '-', '+']) || index.contains(is_forbidden) {
            return Err("`index` must be the name of an index, in lower case".to_owned());
        } else if self.username.is_some() != self.password.is_some() {
            return Err("set both `username` and `password`, or neither".to_owned());
        } else if self.hosts.is_empty() {
            return Err("`hosts` must name a host".to_owned());
        }
        self.login(self.api_key.as_ref().map(|key| key.0.clone()))?;
        let check = |host: &Text| host.check(|url| Settings::new(&[url], ""));
        self.hosts.iter().try_for_each(check)
    }

    fn backoff(&self) -> Backoff {
        Span::backoff(self.backoff_min, self.backoff_max)
    }
}

#[async_trait(?Send)]
impl Sink for Search {
    fn table_rows(&self) -> Option<TableRows> {
        // A document for each offset is a log of the records.
        (!matches!(self.id, Some(Id::Offset))).then_some(TableRows::Documents)
    }

    fn destination(&self) -> String {
        format!(
            "{:?} {}",
            Vec::from_iter(self.hosts.iter().map(|it| &it.0)),
            self.index
        )
    }

    async fn open<'a>(&'a self, context: &'a Context) -> Result<Box<dyn Writer + 'a>> {
        let resolve = |text| context.resolve(text);
        let hosts = self
            .hosts
            .iter()
            .map(resolve)
            .collect::<Result<Vec<_>, _>>()?;
        let mut settings = Settings::new(&Vec::from_iter(hosts.iter().map(String::as_str)), "")?;
        settings.username = self.username.as_ref().map(resolve).transpose()?;
        settings.password = self.password.as_ref().map(resolve).transpose()?;
        settings.login = self.login(self.api_key.as_ref().map(resolve).transpose()?)?;
        let id = self.id.unwrap_or(Id::Offset);
        settings.only_appends = matches!(id, Id::Offset);
        // The runtime retries too, and logs why.
        settings.retries = 3;

        Ok(Box::new(Documents {
            section: self,
            id,
            context,
            client: Client::new(settings)?,
            actions: Actions::default(),
            index: None,
            unstored: None,
        }))
    }
}

/// Returns the document of a record, or `None` for a tombstone.
fn document(record: &Record) -> Result<Option<Vec<u8>>, String> {
    let Some(value) = &record.value else {
        return Ok(None);
    };
    match json::compact(json::parse(&json::decode(value)?)?) {
        object if object.starts_with(b"{") => Ok(Some(object)),
        _ => Err("the record is not a JSON object".to_owned()),
    }
}

impl Documents<'_> {
    fn collect(&mut self, batch: &Batch<'_>) -> Result<(), String> {
        // A transform can make several records of one.
        let groups = batch.records.chunk_by(|a, b| a.offset == b.offset);
        for (number, record) in groups.flat_map(|group| group.iter().enumerate()) {
            let document = document(record)?;
            let id = match self.id {
                Id::Offset if document.is_none() => continue,
                Id::Offset => {
                    let (topic, offset) =
                        (&self.context.topic_id, record.offset.unwrap_or(batch.from));
                    &format!("{topic}-{}-{offset}-{number}", batch.partition)
                }
                Id::Key => {
                    let key = record.key.as_deref().ok_or("the record has no key")?;
                    str::from_utf8(key).map_err(|cause| format!("the key is not text: {cause}"))?
                }
            };
            let operation = document
                .as_deref()
                .map_or(Operation::Delete, Operation::Index);
            self.actions
                .push(&self.section.index, Some(id), operation)?;
        }
        Ok(())
    }
}

#[async_trait(?Send)]
impl Writer for Documents<'_> {
    fn replace_by_key(&mut self) {
        self.id = Id::Key;
        self.client.expect_replacements();
    }

    fn fence_with(&mut self, ownership: Rc<dyn Ownership>) {
        // The document of an offset is the same whoever writes it.
        if matches!(self.id, Id::Key) {
            self.client.fence_with(ownership);
        }
    }

    async fn hold(&mut self, table: &HeldTable) -> Result<Holding> {
        let index = self
            .index
            .insert(Index::new(&self.section.index, table.origin));
        index.inspect(&mut self.client).await
    }

    async fn note(&mut self, note: Note) -> Result<()> {
        if let Some(index) = &self.index {
            self.unstored = (!index.note(&mut self.client, note).await?).then_some(note);
        }
        Ok(())
    }

    async fn clear(&mut self, own_rows: u64) -> Result<bool> {
        match &self.index {
            Some(index) => index.clear(&mut self.client, own_rows).await,
            None => Ok(false),
        }
    }

    fn deletions(&self) -> Option<Box<dyn Deletions>> {
        matches!(self.id, Id::Key).then(|| Box::new(ByKey) as _)
    }

    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        self.actions.clear();
        self.collect(&batch).map_err(Error::Rejected)?;
        self.client
            .write(&self.actions, &mut |cause| Err(Error::Rejected(cause)))
            .await?;
        match self.unstored {
            Some(note) => self.note(note).await,
            None => Ok(()),
        }
    }
}
