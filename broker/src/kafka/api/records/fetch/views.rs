//! Fetches that include views. Other threads compute a view's records, so the response is always
//! deferred.

use thalweg_model::acl::Operation;
use thalweg_model::{ErrorCode, Offset};
use thalweg_wire::fetch::Piece;

use super::read::{self, PartitionRead};
use super::{Fetch, Shortfall};
use crate::kafka::call::Outcome;
use crate::records::read::view::ViewReader;

/// First version that gets progress markers. kafka-go's reader (version 10) would hand them to the
/// application, and rskafka (4) does not advance past them; such clients get a high watermark equal
/// to their offset instead.
const PROGRESS_MARKER_FROM: i16 = 11;

/// The view readers of a fetch, each with its index among the requested partitions.
type Readers = Vec<(usize, ViewReader)>;

impl Fetch {
    /// Whether any requested partition belongs to a view.
    pub(super) fn has_views(&self) -> bool {
        self.requested.iter().any(|requested| {
            read::route(&self.kafka, requested, &self.limits).is_some_and(|route| route.is_view())
        })
    }

    /// Advances the views and reads the other partitions, until there is enough data or the
    /// deadline passes.
    pub(super) async fn serve_views(self) -> Outcome {
        let mut readers = self.readers();
        let mut may_wait = true;
        let network = std::rc::Rc::clone(&self.kafka.network);
        let mut computed = network.response_charge();
        loop {
            let mut failed = Vec::new();
            let (mut bytes_left, mut is_full) = (self.limits.bytes_max, false);
            computed.set(0);
            for (index, reader) in &mut readers {
                bytes_left = bytes_left.min(network.room_for_records());
                let partition_max = self.requested[*index].partition.partition_max_bytes;
                let bytes_max = usize::try_from(partition_max).unwrap_or(0).min(bytes_left);
                // Other fetches run meanwhile, and must not take the same room.
                let before = computed.held();
                computed.set(before + bytes_max);
                if let Err(error) = reader
                    .advance(&self.kafka.reader, bytes_max, self.deadline)
                    .await
                    && reader.bytes() == 0
                {
                    tracing::warn!(view = %reader.topic(), %error, "a view cannot be read");
                    failed.push((*index, error.code()));
                }
                computed.set(before + reader.bytes());
                bytes_left = bytes_left.saturating_sub(reader.bytes());
                // A reader takes one batch whatever its limit, so 500 more would add 500 batches.
                is_full = bytes_left == 0 && reader.bytes() > 0;
                if is_full {
                    break;
                }
            }

            let pass = read::Pass::begin(&self).complete(&self).await;
            let (is_outdated, found) = (pass.is_outdated(&self.kafka), pass.found);
            let bytes: usize = found.iter().map(PartitionRead::bytes).sum();
            let view_bytes: usize = readers.iter().map(|(_, reader)| reader.bytes()).sum();
            let enough = bytes + view_bytes >= self.bytes_min
                || !may_wait
                || is_full
                || readers.iter().any(|(_, reader)| reader.is_full())
                || found.iter().all(PartitionRead::is_refused)
                || !failed.is_empty()
                || found.iter().any(PartitionRead::cannot_wait)
                || self.kafka.clock.tick() >= self.deadline;
            if enough {
                return self.finish_views(found, readers, &failed).await;
            }

            if is_outdated
                || !readers
                    .iter()
                    .all(|(_, reader)| reader.is_at_end(&self.kafka.reader))
            {
                continue;
            }

            let mut groups: Vec<_> = found.iter().filter_map(|found| found.group).collect();
            groups.extend(readers.iter().map(|(_, reader)| reader.group()));
            groups.sort_unstable();
            groups.dedup();
            // Any new byte in a source topic may yield view records.
            let shortfall = Shortfall {
                groups,
                bytes_missing: 1,
                isolation: self.awaited_isolation(&found),
                downloads: Vec::new(),
                deadline: self.deadline,
            };
            may_wait = self.wait_for(shortfall).await;
        }
    }

    fn readers(&self) -> Readers {
        let all = self.requested.iter().enumerate();
        let readers = all.filter_map(|(index, requested)| {
            let route = read::route(&self.kafka, requested, &self.limits)
                .filter(|route| route.is_view())?;
            if let Some(rights) = &self.limits.rights
                && !rights.topic_by_name_or_id(
                    Operation::Read,
                    &requested.topic.name,
                    requested.topic.id,
                )
            {
                return None;
            }
            let group = route.group(requested.partition.partition)?;
            let from = Offset::from_wire(requested.partition.fetch_offset)?;
            let isolation = self.limits.isolation_of(&self.kafka, &route);
            let reader = self
                .kafka
                .reader
                .open_view(&route, group, from, isolation)?;
            Some((index, reader))
        });
        readers.collect()
    }

    async fn finish_views(
        self,
        mut found: Vec<PartitionRead>,
        readers: Readers,
        failed: &[(usize, ErrorCode)],
    ) -> Outcome {
        for (index, reader) in readers {
            let read = &mut found[index];
            // The ordinary read has already detected an out-of-range offset or a leader change.
            if read.partition.error_code == 0 && read.partition.diverging_epoch.is_none() {
                if read.is_committed {
                    match reader.aborted(&self.kafka.reader).await {
                        Ok(aborted) => read.set_aborted(aborted, self.limits.isolation),
                        Err(error) => {
                            // Without the aborted transactions, the consumer would accept aborted
                            // records.
                            read.partition.error_code = error.code().code();
                            continue;
                        }
                    }
                }
                let partition = &mut read.partition;
                if let Some(marker) = reader.progress_marker() {
                    if self.header.version >= PROGRESS_MARKER_FROM {
                        partition.records = vec![Piece::Bytes(marker)];
                    } else if reader.next().value() >= partition.high_watermark {
                        let offset = self.requested[index].partition.fetch_offset;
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

        for &(index, error) in failed {
            let partition = &mut found[index].partition;
            if partition.error_code == 0 {
                partition.error_code = error.code();
                partition.records.clear();
            }
        }

        self.verify_and_finish(found).await
    }
}
