//! Reads committed records of a topic, a page at a time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use memchr::memmem::Finder;
use serde::{Deserialize, Serialize};
use thalweg_client::{
    Client, FetchError, Fetched, Fetcher, FetcherConfig, OffsetAt, TopicPartition,
};
use thalweg_model::Timestamp;
use tokio::time::{Instant, timeout_at};
use utoipa::{IntoParams, ToSchema};

use super::cursor::Cursor;
use super::page_filter::{PAGE_START, PageFilter, PartialPage};
use super::record_json::StoredRecord;
use crate::admin::leaders::no_partition;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::limits::{RECORDS_MAX, SEARCH_TIME_MAX};
use crate::offload::offload;
use crate::registry::{Parts, RecordDecoder};
use crate::responses::{Buffer, Charge, Responses};

/// What to read. At most one of `cursor`, `offset`, `time` and `group` says where to start; by
/// default at the beginning.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Selection {
    /// Only this partition.
    partition: Option<i32>,
    /// Continue after an earlier response.
    cursor: Option<String>,
    /// `earliest`, `latest`, an offset, or `-N` for the last N offsets of each partition.
    offset: Option<String>,
    /// Start at this time, in milliseconds since 1970.
    time: Option<i64>,
    /// Start at this group's committed offsets. Reading commits nothing.
    group: Option<String>,
    /// Only records whose key, value or a header contains this text.
    search: Option<String>,
    /// Decode these parts to JSON if they have a schema id. `search` and `truncate` see the result.
    #[param(inline)]
    decode: Option<Parts>,
    /// With `search`: also return the records with bytes that start with a zero or are not UTF-8,
    /// for the client to decode and search.
    #[serde(default)]
    binary: bool,
    /// Stop before this offset. It needs one partition, and is repeated with each cursor. Not on a
    /// WebSocket.
    pub(super) until: Option<i64>,
    /// Most records in a response; 100 by default.
    limit: Option<usize>,
    /// Cut values to so many bytes.
    truncate: Option<usize>,
    /// Milliseconds to wait if there are no records yet.
    pub(super) wait: Option<u64>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Page {
    records: Vec<StoredRecord<'static>>,
    /// Where to continue.
    cursor: String,
    /// Whether the cursor is at the end of all partitions, or at `until`.
    end: bool,
}

pub(super) struct Reader {
    client: Arc<Client>,
    fetcher: Fetcher,
    topic: Arc<str>,
    cursor: Cursor,
    /// The end offsets that are known.
    ends: BTreeMap<i32, i64>,
    /// Whether records are known to exist after the cursor, so that a fetch will not wait.
    has_backlog: bool,
    filter: Arc<PageFilter>,
    responses: Arc<Responses>,
    /// What is decoded, and with whose rights.
    decoding: Option<(Parts, Caller)>,
}

impl Reader {
    pub(super) async fn open(
        caller: &Caller,
        topic: &str,
        selection: &Selection,
        page_bytes: usize,
    ) -> ApiResult<Self> {
        let client = caller.client();
        let limit = selection.limit.unwrap_or(100);
        if !(1..=RECORDS_MAX).contains(&limit) {
            return Err(ApiError::invalid(format!(
                "limit is from 1 to {RECORDS_MAX}"
            )));
        }
        let config = FetcherConfig {
            read_committed: true,
            bytes_max: 1 << 20,
            partition_bytes_max: 256 << 10,
        };
        let mut reader = Self {
            cursor: initial_cursor(&client, topic, selection).await?,
            fetcher: Fetcher::new(Arc::clone(&client), config),
            client,
            topic: topic.into(),
            ends: BTreeMap::new(),
            has_backlog: false,
            decoding: selection.decode.map(|parts| (parts, caller.clone())),
            responses: Arc::clone(&caller.guard.responses),
            filter: Arc::new(PageFilter {
                search: selection
                    .search
                    .as_ref()
                    .map(|text| Finder::new(text).into_owned()),
                passes_binary: selection.binary,
                until: selection.until,
                limit,
                page_bytes,
                truncate: selection.truncate.unwrap_or(usize::MAX),
            }),
        };
        reader.fetcher.wait_without_records();
        for (partition, offset) in reader.cursor.next.clone() {
            reader.seek(partition, offset);
        }
        reader.refresh_partitions().await?;
        if selection.until.is_some() && reader.cursor.next.len() != 1 {
            return Err(ApiError::invalid("until needs one partition"));
        }

        let partitions = Vec::from_iter(reader.cursor.next.keys().copied());
        let ends = reader
            .client
            .list_offsets(topic, &partitions, OffsetAt::LastStable)
            .await?;
        let is_behind =
            |(partition, next): (&i32, &i64)| ends.get(partition).copied().flatten() > Some(*next);
        reader.has_backlog = reader.cursor.next.iter().any(is_behind);
        Ok(reader)
    }

    fn seek(&mut self, partition: i32, offset: i64) {
        self.cursor.next.insert(partition, offset);
        self.fetcher.seek(
            TopicPartition::new(Arc::clone(&self.topic), partition),
            offset,
        );
    }

    /// Adds new partitions, and fails if the cursor does not fit the topic.
    pub(super) async fn refresh_partitions(&mut self) -> ApiResult<()> {
        let topic = self.client.refreshed(&self.topic, false).await?;
        if topic.id != self.cursor.topic {
            return Err(FetchError::Recreated(Arc::clone(&self.topic)).into());
        }

        let mut all: Vec<_> = topic.partitions.iter().map(|it| it.index).collect();
        if let Some(unknown) = self
            .cursor
            .next
            .keys()
            .find(|index| all.binary_search(index).is_err())
        {
            return Err(no_partition(&self.topic, *unknown));
        }

        all.retain(|index| self.cursor.is_whole_topic && !self.cursor.next.contains_key(index));
        for (partition, offset) in self
            .client
            .list_offsets(&self.topic, &all, OffsetAt::Earliest)
            .await?
        {
            self.seek(partition, offset.unwrap_or(0));
        }
        Ok(())
    }

    fn is_at_until(&self) -> bool {
        let mut next = self.cursor.next.values();
        next.any(|&next| self.filter.is_beyond(next))
    }

    fn is_at_end(&self) -> bool {
        let mut next = self.cursor.next.iter();
        next.all(|(partition, next)| self.ends.get(partition).is_some_and(|end| next >= end))
    }

    /// The next [`Page`], as JSON. At the end of the topic, waits up to `wait` for the first
    /// record.
    pub(super) async fn page(&mut self, wait: Duration, charge: Charge) -> ApiResult<Buffer> {
        // A partition and its offset take at most 32 bytes of the cursor.
        let end_bytes = 128 + 32 * self.cursor.next.len();
        let decoder = match self.decoding.clone() {
            Some((parts, caller)) => {
                Some(RecordDecoder::new(caller, Arc::clone(&self.topic), parts).await)
            }
            None => None,
        };
        let page = PartialPage::new(Buffer::new(charge, None), end_bytes, decoder);
        let mut page = self.fill(wait, page).await?;
        if page.ended_early {
            // Only a page without records has a reason to wait.
            page.json.large = if page.count > 0 {
                self.responses.try_large()
            } else {
                page.json.clear();
                Some(self.responses.large().await?)
            };
            page.ended_early = page.json.large.is_none();
            page = self.fill(Duration::ZERO, page).await?;
        }

        let empty = Page {
            records: Vec::new(),
            cursor: self.cursor.to_string(),
            end: self.is_at_end() || self.is_at_until(),
        };
        let empty =
            serde_json::to_string(&empty).map_err(|error| ApiError::new(500, error.to_string()))?;
        let written = if page.count == 0 { 0 } else { PAGE_START.len() };
        page.json
            .bytes
            .extend_from_slice(&empty.as_bytes()[written..]);
        Ok(page.json)
    }

    async fn fill(&mut self, wait: Duration, mut page: PartialPage) -> ApiResult<PartialPage> {
        let started = Instant::now();
        let mut search_end = started + SEARCH_TIME_MAX;
        while !self.filter.is_full(&page) && !self.is_at_until() {
            let is_waiting = self.is_at_end();
            let mut deadline = match (is_waiting, page.count) {
                (true, 0) => started + wait,
                (true, _) => break,
                (false, _) => search_end,
            };
            if deadline <= Instant::now() {
                break;
            }

            let mut permit = self.responses.try_fetch().filter(|_| self.has_backlog);
            if self.has_backlog && permit.is_none() {
                if page.count > 0 {
                    break;
                }
                let queued = Instant::now();
                permit = Some(self.responses.fetch().await?);
                search_end += queued.elapsed();
                deadline = search_end;
            }
            let Ok(polled) = timeout_at(deadline, self.fetcher.poll()).await else {
                break;
            };
            let polled = match polled {
                // Return the records so far: the cursor is already past them, and the next call
                // gets the error again.
                Err(_) if page.count > 0 => break,
                polled => polled?,
            };

            if is_waiting {
                search_end = Instant::now() + SEARCH_TIME_MAX;
            }

            // Records that arrive while no fetch permit is free are dropped, and fetched again with
            // a permit.
            let permit = permit.or_else(|| self.responses.try_fetch());
            if permit.is_some() || polled.iter().all(|it| it.batches.is_empty()) {
                page = self.add_fetched(polled, page).await?;
                if let Some(decoder) = page.decoder.as_mut().filter(|it| it.is_waiting()) {
                    drop(permit);
                    decoder.renew().await;
                    search_end = Instant::now() + SEARCH_TIME_MAX;
                }
            } else {
                for fetched in polled {
                    self.ends
                        .insert(fetched.partition.partition, fetched.end_offset);
                    self.seek(fetched.partition.partition, fetched.offset);
                }
                search_end = Instant::now() + SEARCH_TIME_MAX;
            }
            let is_behind =
                |(partition, end): (&i32, &i64)| self.cursor.next.get(partition) < Some(end);
            self.has_backlog = self.ends.iter().any(is_behind);
        }
        Ok(page)
    }

    /// Adds the records of a response, and advances the cursor past them.
    async fn add_fetched(
        &mut self,
        polled: Vec<Fetched>,
        mut page: PartialPage,
    ) -> ApiResult<PartialPage> {
        let (filter, is_empty) = (
            Arc::clone(&self.filter),
            polled.iter().all(|it| it.batches.is_empty()),
        );
        let select = move || Ok((filter.select(&polled, &mut page)?, polled, page));
        let (unread, polled, page) = if is_empty {
            select()?
        } else {
            offload(select).await?
        };

        for (fetched, unread) in polled.iter().zip(unread) {
            let partition = fetched.partition.partition;
            self.ends.insert(partition, fetched.end_offset);
            self.cursor.next.insert(partition, fetched.next_offset);
            if let Some(offset) = unread {
                self.seek(partition, offset);
            }
        }
        Ok(page)
    }
}

async fn initial_cursor(client: &Client, name: &str, selection: &Selection) -> ApiResult<Cursor> {
    let Selection {
        cursor,
        offset,
        time,
        group,
        ..
    } = selection;
    let given = [
        cursor.is_some(),
        offset.is_some(),
        time.is_some(),
        group.is_some(),
    ];
    if given.into_iter().filter(|&is_given| is_given).count() > 1 {
        return Err(ApiError::invalid(
            "give only one of cursor, offset, time and group",
        ));
    }

    if let Some(cursor) = cursor {
        return cursor.parse();
    }

    let topic = client.topic(name).await?;
    let mut partitions: Vec<_> = topic.partitions.iter().map(|it| it.index).collect();
    if let Some(only) = selection.partition {
        partitions
            .contains(&only)
            .then_some(())
            .ok_or_else(|| no_partition(name, only))?;
        partitions = vec![only];
    }
    let offsets = |at| client.list_offsets(name, &partitions, at);

    let (starts, ends) = (
        offsets(OffsetAt::Earliest).await?,
        offsets(OffsetAt::LastStable).await?,
    );
    let at_time = match time {
        Some(time) => Some(offsets(OffsetAt::Time(Timestamp((*time).max(0)))).await?),
        None => None,
    };
    let committed = match group {
        Some(group) => client.committed_offsets(group).await?,
        None => BTreeMap::new(),
    };

    let mut next = BTreeMap::new();
    for &partition in &partitions {
        let offset_in =
            |found: &BTreeMap<i32, Option<i64>>| found.get(&partition).copied().flatten();
        let (first, end) = (
            offset_in(&starts).unwrap_or(0),
            offset_in(&ends).unwrap_or(0),
        );
        let requested = match offset.as_deref() {
            None => match &at_time {
                Some(found) => offset_in(found).unwrap_or(end),
                None => committed
                    .get(&TopicPartition::new(name, partition))
                    .copied()
                    .unwrap_or(first),
            },
            Some("earliest") => first,
            Some("latest") => end,
            Some(number) => match number.parse::<i64>() {
                Ok(back @ ..0) => end.saturating_add(back),
                Ok(offset) => offset,
                Err(_) => return Err(ApiError::invalid("offset is earliest, latest or a number")),
            },
        };
        next.insert(partition, requested.min(end).max(first));
    }
    Ok(Cursor {
        topic: topic.id,
        is_whole_topic: selection.partition.is_none(),
        next,
    })
}
