//! The notes of the sinks of an index, which are in the `_meta` of its mapping.

use flow_connector_api::Result;
use flow_connector_api::sink::{Holding, Note};
use reqwest::Method;
use serde_json::{Value, json};

use crate::bulk::{Actions, Client, Operation};

const MEMBER: &str = "thalweg";
const NOT_FOUND: u16 = 404;
const NEXT_IDS: &str = "_search?size=5000&_source=false&allow_partial_search_results=false";

/// The index that holds a table. Its user needs no right beyond writing, but without those the sink cannot
/// tell its documents from others.
pub(crate) struct Index<'a> {
    name: &'a str,
    /// The name of the table's note.
    origin: String,
}

impl<'a> Index<'a> {
    pub(crate) fn new(name: &'a str, origin: u64) -> Self {
        Self {
            name,
            origin: format!("{origin:016x}"),
        }
    }

    async fn call(
        &self,
        client: &mut Client,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<(u16, Value)> {
        client
            .call(method, &format!("{}/{path}", self.name), body)
            .await
    }

    /// Returns the status, and the `_meta` as an object.
    async fn meta(&self, client: &mut Client) -> Result<(u16, Value)> {
        let (status, indexes) = self.call(client, Method::GET, "_mapping", None).await?;
        let all = indexes.as_object().into_iter().flat_map(|it| it.values());
        let meta = all
            .map(|it| &it["mappings"]["_meta"])
            .find(|it| it.is_object());
        Ok((status, meta.cloned().unwrap_or_else(|| json!({}))))
    }

    /// Returns the number of documents, if the user may refresh and count them.
    async fn count(&self, client: &mut Client) -> Result<Option<u64>> {
        let (refreshed, _) = self.call(client, Method::POST, "_refresh", None).await?;
        let (_, counted) = self.call(client, Method::GET, "_count", None).await?;
        Ok(counted["count"].as_u64().filter(|_| refreshed == 200))
    }

    pub(crate) async fn inspect(&self, client: &mut Client) -> Result<Holding> {
        let (status, meta) = self.meta(client).await?;
        if status == NOT_FOUND {
            return Ok(Holding::default());
        }
        let count = self.count(client).await?;
        let mut names = meta[MEMBER]
            .as_object()
            .into_iter()
            .flat_map(|it| it.keys());
        Ok(Holding {
            has_rows: count != Some(0),
            note: meta[MEMBER][&self.origin]
                .as_str()
                .and_then(|it| it.split_once(' '))
                .and_then(|(note, rows)| Note::decode(note.parse().ok()?, rows.parse().ok()?)),
            has_other_notes: names.any(|it| *it != self.origin),
        })
    }

    /// Returns false if the index does not exist yet.
    pub(crate) async fn note(&self, client: &mut Client, note: Note) -> Result<bool> {
        let ((status, mut meta), text) = (
            self.meta(client).await?,
            format!("{} {}", note.encode(), note.rows),
        );
        if status == 200 && meta[MEMBER][&self.origin] != text {
            if !meta[MEMBER].is_object() {
                meta[MEMBER] = json!({});
            }
            meta[MEMBER][&self.origin] = text.into();
            self.call(
                client,
                Method::PUT,
                "_mapping",
                Some(json!({"_meta": meta})),
            )
            .await?;
        }
        Ok(status != NOT_FOUND)
    }

    /// Deletes all documents if there are `own_rows`, and returns whether that has succeeded. Not every cluster can delete by a query.
    pub(crate) async fn clear(&self, client: &mut Client, own_rows: u64) -> Result<bool> {
        if self.count(client).await? != Some(own_rows) {
            return Ok(false);
        }
        loop {
            let (refreshed, _) = self.call(client, Method::POST, "_refresh", None).await?;
            let (_, found) = self.call(client, Method::GET, NEXT_IDS, None).await?;
            let hits = found["hits"]["hits"].as_array();
            let Some(hits) = hits.filter(|_| refreshed == 200) else {
                return Ok(false);
            };
            if hits.is_empty() {
                return Ok(true);
            }
            let mut deletions = Actions::default();
            for hit in hits {
                // That is another name than the index's if this is an alias.
                let index = hit["_index"].as_str().unwrap_or(self.name);
                deletions.push(index, hit["_id"].as_str(), Operation::Delete)?;
            }
            client
                .write(&deletions, &mut |cause| Err(cause.into()))
                .await?;
        }
    }
}
