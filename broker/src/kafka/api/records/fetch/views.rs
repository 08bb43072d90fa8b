//! Fetches that want views: their records come from threads, so that such a fetch is never answered in its first turn.

use thalweg_model::acl::Operation;
use thalweg_model::{ErrorCode, Offset};
use thalweg_replica::Isolation;
use thalweg_wire::fetch::Piece;

use super::read::{self, Found};
use super::{Fetch, Short};
use crate::kafka::answer::Answer;
use crate::records::read::view::ViewReader;

/// First version that gets progress markers. kafka-go's reader (version 10) would hand them to the application, and rskafka (4) does
/// not advance past them; such clients are told a high watermark equal to their offset instead.
const PROGRESS_MARKER_FROM: i16 = 11;

/// The readers of a fetch's views, by their place among what is wanted.
type Readers = Vec<(usize, ViewReader)>;

impl Fetch {
    /// Whether one of the partitions is a view's.
    pub(super) fn wants_views(&self) -> bool {
        self.wanted.iter().any(|wanted| {
            read::route(&self.kafka, wanted, &self.limits).is_some_and(|route| route.is_view())
        })
    }

    /// Looks on in all views and reads everything else, until there is enough or the time is over.
    pub(super) async fn serve_views(self) -> Answer {
        let mut readers = self.readers();
        let mut may_wait = true;
        loop {
            let mut failed = Vec::new();
            let mut left = self.limits.bytes_max;
            for (place, reader) in &mut readers {
                let asked = self.wanted[*place].partition.partition_max_bytes;
                let most = usize::try_from(asked).unwrap_or(0).min(left);
                if let Err(error) = reader
                    .advance(&self.kafka.reader, most, self.deadline)
                    .await
                    && reader.bytes() == 0
                {
                    tracing::warn!(view = %reader.topic(), %error, "a view cannot be read");
                    failed.push((*place, error.code()));
                }
                left = left.saturating_sub(reader.bytes());
            }
            let found = read::all(&self.kafka, &self.wanted, &self.limits);
            let bytes: usize = found.iter().map(Found::bytes).sum();
            let viewed: usize = readers.iter().map(|(_, reader)| reader.bytes()).sum();
            let enough = bytes + viewed >= self.bytes_min
                || !may_wait
                || readers.iter().any(|(_, reader)| reader.is_full())
                || found.iter().all(Found::is_forbidden)
                || !failed.is_empty()
                || found.iter().any(Found::cannot_wait)
                || self.kafka.clock.tick() >= self.deadline;
            if enough {
                return self.finish_views(found, readers, &failed).await;
            }
            if !readers
                .iter()
                .all(|(_, reader)| reader.is_at_end(&self.kafka.reader))
            {
                continue;
            }
            let mut groups: Vec<_> = found.iter().filter_map(|found| found.group).collect();
            groups.extend(readers.iter().map(|(_, reader)| reader.group()));
            groups.sort_unstable();
            groups.dedup();
            // Any byte of a source may bring something.
            let short = Short {
                groups,
                bytes_missing: 1,
                awaited: Vec::new(),
                deadline: self.deadline,
            };
            may_wait = self.wait_for(short).await;
        }
    }

    fn readers(&self) -> Readers {
        let all = self.wanted.iter().enumerate();
        let readers = all.filter_map(|(place, wanted)| {
            let route =
                read::route(&self.kafka, wanted, &self.limits).filter(|route| route.is_view())?;
            if let Some(rights) = &self.limits.rights
                && !rights.named(Operation::Read, &wanted.topic.name, wanted.topic.id)
            {
                return None;
            }
            let group = route.group(wanted.partition.partition)?;
            let from = Offset::from_wire(wanted.partition.fetch_offset)?;
            let reader = self
                .kafka
                .reader
                .open_view(&route, group, from, self.limits.isolation)?;
            Some((place, reader))
        });
        readers.collect()
    }

    async fn finish_views(
        self,
        mut found: Vec<Found>,
        readers: Readers,
        failed: &[(usize, ErrorCode)],
    ) -> Answer {
        for (place, reader) in readers {
            let partition = &mut found[place].partition;
            // An offset outside of the log, or another leader, were found without the view.
            if partition.error_code == 0 && partition.diverging_epoch.is_none() {
                if self.limits.isolation == Isolation::Committed {
                    match reader.aborted(&self.kafka.reader).await {
                        Ok(found) => {
                            partition.aborted_transactions = Some(read::aborted(&found));
                        }
                        Err(error) => {
                            // Without them the reader would take what was aborted.
                            partition.error_code = error.code().code();
                            continue;
                        }
                    }
                }
                if let Some(marker) = reader.progress_marker() {
                    if self.header.version >= PROGRESS_MARKER_FROM {
                        partition.records = vec![Piece::Bytes(marker)];
                    } else if reader.next().value() >= partition.high_watermark {
                        let offset = self.wanted[place].partition.fetch_offset;
                        partition.high_watermark = offset;
                        partition.last_stable_offset = partition.last_stable_offset.min(offset);
                    }
                    continue;
                }
                let batches = reader.finish().into_iter();
                partition.records = batches
                    .map(|batch| Piece::Bytes(batch.bytes().clone()))
                    .collect();
            }
        }
        for &(place, error) in failed {
            let partition = &mut found[place].partition;
            if partition.error_code == 0 {
                partition.error_code = error.code();
                partition.records.clear();
            }
        }
        self.verify_and_finish(found).await
    }
}
