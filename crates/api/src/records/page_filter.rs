//! Decompresses fetched batches, once each, and selects the records of a page.

use memchr::memmem::Finder;
use thalweg_client::{FetchError, Fetched};
use thalweg_model::batch::{HEADER_BYTES, Record, RecordError, StoredBatch, Unpacked};
use thalweg_model::compression::CompressionError;

use super::record_json::StoredRecord;
use crate::error::{ApiError, ApiResult};
use crate::limits::{SMALL_UNCOMPRESSED_BYTES_MAX, UNCOMPRESSED_BYTES_MAX};
use crate::registry::{Decoded, RecordDecoder};
use crate::responses::Buffer;

/// The search criteria and size limits of a page.
pub(super) struct PageFilter {
    pub(super) search: Option<Finder<'static>>,
    /// Whether a search also passes records with binary data that is not decoded.
    pub(super) passes_binary: bool,
    /// The offset at which reading ends.
    pub(super) until: Option<i64>,
    pub(super) limit: usize,
    pub(super) truncate: usize,
    pub(super) page_bytes: usize,
}

/// The records of a page so far.
pub(super) struct PartialPage {
    /// The start of the page, up to the end of its last record.
    pub(super) json: Buffer,
    pub(super) count: usize,
    /// Room that is kept for the end of the page.
    end_bytes: usize,
    /// Whether the next batch or record could not be read or did not fit. The next page starts with
    /// it.
    pub(super) ended_early: bool,
    /// Bytes that were decompressed for the current response.
    uncompressed_bytes: usize,
    pub(super) decoder: Option<RecordDecoder>,
}

/// The JSON that precedes the first record.
pub(super) const PAGE_START: &str = r#"{"records":["#;

impl PartialPage {
    pub(super) fn new(json: Buffer, end_bytes: usize, decoder: Option<RecordDecoder>) -> Self {
        Self {
            json,
            count: 0,
            end_bytes,
            ended_early: false,
            uncompressed_bytes: 0,
            decoder,
        }
    }

    /// Whether a failure must fail the request, because a new page would fail in the same way.
    fn is_failure_final(&self) -> bool {
        self.count == 0 && self.json.large.is_some()
    }
}

impl PageFilter {
    pub(super) fn is_full(&self, page: &PartialPage) -> bool {
        let waits = page.decoder.as_ref().is_some_and(RecordDecoder::is_waiting);
        waits
            || page.ended_early
            || page.count >= self.limit
            || page.json.bytes.len() >= self.page_bytes
    }

    pub(super) fn is_beyond(&self, offset: i64) -> bool {
        self.until.is_some_and(|until| offset >= until)
    }

    /// Adds the records of a response. Returns each partition's first unread offset, if there is
    /// one.
    pub(super) fn select(
        &self,
        polled: &[Fetched],
        page: &mut PartialPage,
    ) -> ApiResult<Vec<Option<i64>>> {
        page.uncompressed_bytes = 0;
        let mut with_records = polled.iter().filter(|it| !it.batches.is_empty()).count();
        let partitions = polled.iter().map(|fetched| {
            // A share for each, so that a busy partition does not starve the others.
            let share = (self.limit - page.count).div_ceil(with_records.max(1));
            with_records -= usize::from(!fetched.batches.is_empty());
            self.take(fetched, page.count + share, page)
        });
        partitions.collect()
    }

    fn take(
        &self,
        fetched: &Fetched,
        count_max: usize,
        page: &mut PartialPage,
    ) -> ApiResult<Option<i64>> {
        let is_full = |page: &PartialPage| page.count >= count_max || self.is_full(page);
        let large = page.json.large.as_ref();
        let uncompressed_bytes_max = large.map_or(SMALL_UNCOMPRESSED_BYTES_MAX, |it| {
            it.memory.uncompressed_batch()
        });
        for batch in &fetched.batches {
            let start = batch.header().base_offset.max(fetched.offset);
            if is_full(page)
                || page.uncompressed_bytes >= UNCOMPRESSED_BYTES_MAX
                || self.is_beyond(start)
            {
                return Ok(Some(start));
            }

            let unpacked = match Unpacked::with_limit(
                batch.header(),
                batch.bytes().slice(HEADER_BYTES..),
                uncompressed_bytes_max,
            ) {
                Ok(unpacked) => unpacked,
                Err(error) if page.is_failure_final() => {
                    return Err(unreadable(fetched, batch, &error, uncompressed_bytes_max));
                }
                Err(_) => {
                    page.ended_early = true;
                    return Ok(Some(start));
                }
            };

            page.uncompressed_bytes += unpacked.uncompressed().len();
            for record in unpacked.records() {
                let record = record
                    .map_err(|error| unreadable(fetched, batch, &error, uncompressed_bytes_max))?;
                if self.is_beyond(record.offset.value()) {
                    return Ok(Some(record.offset.value()));
                } else if record.offset.value() < fetched.offset {
                    continue;
                }
                let decoded = match &mut page.decoder {
                    Some(decoder) => decoder.decode(&record),
                    None => Some(Default::default()),
                };
                let Some(decoded) = decoded else {
                    return Ok(Some(record.offset.value()));
                };
                if !self.matches(&record, &decoded) {
                    continue;
                } else if is_full(page) {
                    return Ok(Some(record.offset.value()));
                }
                let stored = StoredRecord::of(
                    fetched.partition.partition,
                    &record,
                    &decoded,
                    self.truncate,
                );
                let separator = if page.count == 0 { PAGE_START } else { "," };
                if !page.json.append(separator, &stored, page.end_bytes) {
                    if page.is_failure_final() {
                        return Err(too_large(fetched, record.offset.value(), &page.json));
                    }
                    page.ended_early = true;
                    return Ok(Some(record.offset.value()));
                }
                page.count += 1;
            }
        }
        Ok(None)
    }

    fn matches(&self, record: &Record<'_>, [key, value]: &[Decoded; 2]) -> bool {
        self.search.as_ref().is_none_or(|finder| {
            let headers = record.headers.flat_map(|it| [Some(it.key), it.value]);
            let mut fields = [searched(record.key, key), searched(record.value, value)]
                .into_iter()
                .chain(headers)
                .flatten();
            fields
                .any(|bytes| finder.find(bytes).is_some() || self.passes_binary && is_binary(bytes))
        })
    }
}

/// A search sees what the response would show.
fn searched<'a>(data: Option<&'a [u8]>, decoded: &'a Decoded) -> Option<&'a [u8]> {
    match decoded {
        Decoded::Json { json, .. } => Some(json.as_bytes()),
        Decoded::Plain | Decoded::Failed(_) => data,
    }
}

/// Whether the bytes start with the magic byte of a schema id, or are not UTF-8.
fn is_binary(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0) || str::from_utf8(bytes).is_err()
}

fn too_large(fetched: &Fetched, offset: i64, json: &Buffer) -> ApiError {
    let (partition, bytes_max) = (fetched.partition.partition, json.bytes_max());
    let message = format!(
        "as JSON, the record at offset {offset} of partition {partition} exceeds {bytes_max} bytes: use truncate, or a Kafka client"
    );
    ApiError::new(413, message)
}

fn unreadable(
    fetched: &Fetched,
    batch: &StoredBatch,
    error: &RecordError,
    bytes_max: usize,
) -> ApiError {
    let (partition, offset) = (fetched.partition.partition, batch.header().base_offset);
    if matches!(
        error,
        RecordError::Compression(CompressionError::TooLarge { .. })
    ) {
        let message = format!(
            "the batch at offset {offset} of partition {partition} exceeds {bytes_max} bytes: read it with a Kafka client"
        );
        return ApiError::new(413, message);
    }
    FetchError::Corrupt(fetched.partition.clone(), offset, error.to_string()).into()
}
