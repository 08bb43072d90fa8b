//! Finds the tables whose first records have expired.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flow_format::change_event::SourceTable;
use flow_format::json::parse_record;
use flow_state::{Error, Result, clock};
use futures::TryStreamExt;
use memchr::memmem;
use thalweg_client::{Client, OffsetAt};

use crate::catalog::lock;
use crate::catalog::records::{Extent, Records};

/// One check searches a topic for this long. The next one continues from there.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);

/// The search of one topic for a `TRUNCATE`, after which its table needs no earlier record.
#[derive(Clone, Default)]
struct Search {
    topic_id: String,
    next_offset: i64,
    truncation: Option<i64>,
    /// Whether one of our sources writes the topic, once a record has shown that.
    is_captured: Option<bool>,
}

/// Checks the topics of tables, and remembers what it has read of them.
#[derive(Default)]
pub struct Losses(Mutex<BTreeMap<String, Search>>);

impl Losses {
    /// Returns the notice for the readers of a topic's table, if that may lack rows.
    pub async fn notice(&self, client: &Arc<Client>, topic: &str) -> Result<Option<String>> {
        let records = Records::new(Arc::clone(client), 0);
        let extent = records.extent(topic, OffsetAt::Earliest).await?;
        let Some((&partition, range)) = extent.ranges.iter().find(|it| it.1.start > 0) else {
            return Ok(None);
        };
        let (start, mut remedy) = (range.start, "");
        if extent.ranges.values().filter(|it| it.end > 0).count() == 1 {
            let known = lock(&self.0).get(topic).cloned();
            let mut search = known
                .filter(|it| it.topic_id == extent.topic_id)
                .unwrap_or_default();
            search.topic_id.clone_from(&extent.topic_id);
            let ranges = [(partition, start.max(search.next_offset)..range.end)].into();
            match search
                .advance(&records, Extent { ranges, ..extent }, start)
                .await
            {
                // A job need not be allowed to read the topics that it writes.
                Err(Error::Failed(_) | Error::Denied(_)) => search.is_captured = Some(false),
                result => result?,
            }
            lock(&self.0).insert(topic.to_owned(), search.clone());
            if search.truncation >= Some(start) {
                return Ok(None);
            } else if search.is_captured == Some(true) {
                remedy = "; starting its source connector with --reset writes them again";
            }
        }
        Ok(Some(format!(
            "the first records of topic '{topic}' have expired or were deleted, so queries and new jobs may lack rows of its table{remedy}"
        )))
    }
}

impl Search {
    async fn advance(&mut self, records: &Arc<Records>, unread: Extent, start: i64) -> Result<()> {
        let (mut chunks, started) = (records.read(unread), clock::now());
        while self.truncation < Some(start)
            && self.is_captured != Some(false)
            && started.elapsed() < SEARCH_TIME_MAX
            && let Some(chunk) = chunks.try_next().await?
        {
            chunk.for_each(|record| {
                if let Some(value) = record.value {
                    let is_captured =
                        || SourceTable::of(value).is_some_and(|it| it.is_of_own_source);
                    self.is_captured.get_or_insert_with(is_captured);
                    if memmem::find(value, br#""op":"t""#).is_some() && empties_topic(value) {
                        self.truncation = Some(record.offset.value());
                    }
                }
                Ok::<_, Error>(())
            })?;
            self.next_offset = chunk.next_offset;
        }
        Ok(())
    }
}

/// Whether an event makes all earlier records needless. A reset source reads all its tables again.
fn empties_topic(value: &[u8]) -> bool {
    let event = parse_record(value);
    event["op"] == "t" && (event["has_other_tables"] != true || event["precedes_snapshot"] == true)
}
